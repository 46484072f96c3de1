"""Compares the values of random_columns.py with those that a program has printed or read."""
# mypy: disable-error-code="import-not-found, import-untyped"

import base64
import json
import re
import struct
from datetime import date
from decimal import Decimal
from typing import Any
from uuid import UUID

import pyarrow as pa

from random_columns import DAY, FLOAT, Kind, unit_of

TIME = re.compile(r"(\d{4}-\d\d-\d\d)?[T ]?(?:(\d\d):(\d\d):([\d.]+))?(?:Z|\+00|\+00:00)?")


def of_json(text: str) -> Any:
    return json.loads(text, parse_float=Decimal)


def of_arrow(scalar: Any) -> Any:
    if not scalar.is_valid:
        return None
    if pa.types.is_temporal(scalar.type):
        return scalar.value * unit_of(scalar.type)
    if pa.types.is_struct(scalar.type):
        return {name: of_arrow(part) for name, part in scalar.items()}
    return [of_arrow(item) for item in scalar.values] if pa.types.is_nested(scalar.type) else scalar.as_py()


def nanos_of(text: str) -> int:
    found = TIME.fullmatch(text)
    assert found, f"{text!r} is no time"
    day, hours, minutes, seconds = found.groups("0")
    days = (date.fromisoformat(day) - date(1970, 1, 1)).days if found[1] else 0
    return days * DAY + (int(hours) * 60 + int(minutes)) * 60 * 10**9 + int(Decimal(seconds) * 10**9)


def plain(kind: Kind, value: Any, resolutions: dict[str, int]) -> Any:
    """Returns the same for a value and for its text. Times are cut to the nanoseconds in `resolutions`."""
    if value is None:
        return None
    if not kind.parts:
        leaf = plain_leaf(kind, value)
        return leaf // resolutions[kind.name] if kind.name in resolutions else leaf

    # SQL has maps only as JSON.
    value = of_json(value) if isinstance(value, str) else value
    if kind.name == "list":
        return [plain(kind.parts["item"], item, resolutions) for item in value]
    if kind.name == "struct":
        assert value.keys() == kind.parts.keys(), f"the fields are {list(value)}"
        return {name: plain(part, value[name], resolutions) for name, part in kind.parts.items()}

    keys, items = kind.parts.values()
    entries = value.items() if isinstance(value, dict) else (entry.values() for entry in value)
    return {plain_leaf(keys, key): plain(items, item, resolutions) for key, item in entries}


def plain_leaf(kind: Kind, value: Any) -> Any:
    is_text = isinstance(value, str)
    match kind.name:
        case "bool":
            return {"true": True, "false": False}.get(value, value)
        case "integer" | "decimal":
            return Decimal(value)
        case "float":
            form = "f" if kind == FLOAT else "d"
            return repr(struct.unpack(form, struct.pack(form, float(value))))
        case "bytes":
            return base64.b64decode(value) if is_text else bytes(value)
        case "uuid" if not is_text:
            return str(UUID(bytes=value))
        case "time" | "timestamp" if is_text:
            return nanos_of(value)
    return value


def difference(record: Kind, wanted: list[Any], found: list[Any], resolutions: dict[str, int]) -> str | None:
    if len(found) != len(wanted):
        return f"{len(found)} rows instead of {len(wanted)}"

    for rows in zip(wanted, sorted(found, key=lambda row: row["id"]), strict=True):
        theirs, ours = (plain(record, row, resolutions) for row in rows)
        for name, kind in record.parts.items():
            if ours[name] != theirs[name]:
                return f"{name!r} of {kind.in_arrow()} is {rows[1][name]!r:.200} instead of {rows[0][name]!r:.200}"
    return None
