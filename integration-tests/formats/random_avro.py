"""Writes random Avro schemas and records with fastavro, or checks Tidegate's copies of them.

    random_avro.py write|check FOLDER SEED

Case N has the files N.avsc, N.avro, N.json with the values that Tidegate must read, and N.copy from Tidegate.
N.single has the schema and one record, for fuzzing.
"""

import json
import struct
import sys
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from itertools import count
from pathlib import Path
from random import Random
from typing import Any

import fastavro  # type: ignore[import-not-found, unused-ignore]

CASES = 150
RECORDS = 10
CODECS = ["null", "deflate", "snappy", "zstandard", "bzip2", "xz"]
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)

# A value as fastavro takes it, and as JSON.
Sample = tuple[Any, Any]


@dataclass
class Type:
    schema: Any
    sample: Callable[[], Sample]


def plain(schema: Any, draw: Callable[[], Any], convert: Callable[[Any], Any] = lambda value: value) -> Type:
    """Returns a type whose values are drawn as JSON, and converted for fastavro."""

    def sample() -> Sample:
        value = draw()
        return convert(value), value

    return Type(schema, sample)


def entries(samples: dict[str, Sample]) -> Sample:
    return {key: pair[0] for key, pair in samples.items()}, {key: pair[1] for key, pair in samples.items()}


class Types:
    def __init__(self, dice: Random) -> None:
        self.dice = dice
        self.names = (f"n{number}" for number in count())

    def integer(self, bits: int) -> int:
        limit = 1 << self.dice.choice([6, bits // 2, bits - 1])
        return self.dice.choice([-limit, limit - 1, self.dice.randrange(-limit, limit)])

    def text(self) -> str:
        return "".join(self.dice.choices('aZ "\\\n\0é€😀', k=self.dice.choice([0, 1, 5, 40])))

    def any(self, depth: int) -> Type:
        if depth == 0 or self.dice.random() < 0.3:
            return self.dice.choice([self.number, self.time, self.decimal, self.string, self.binary])()
        return self.dice.choice([self.record, self.record, self.array, self.map, self.union])(depth - 1)

    def number(self) -> Type:
        def double() -> float:
            return self.dice.uniform(-1, 1) * 10.0 ** self.dice.randint(-30, 30)

        return self.dice.choice([
            plain("boolean", lambda: self.dice.random() < 0.5),
            plain("int", lambda: self.integer(32)),
            plain("long", lambda: self.integer(64)),
            plain("float", lambda: struct.unpack("f", struct.pack("f", double()))[0]),
            plain("double", double),
        ])

    def time(self) -> Type:
        days = {"type": "int", "logicalType": "date"}
        micros = {"type": "long", "logicalType": "timestamp-micros"}
        return self.dice.choice([
            plain(days, lambda: self.integer(16), lambda number: date(1970, 1, 1) + timedelta(days=number)),
            plain(micros, lambda: self.integer(52), lambda number: EPOCH + timedelta(microseconds=number)),
        ])

    def decimal(self) -> Type:
        precision = self.dice.choice([1, 10, 38, 39, 77])
        scale = self.dice.randint(0, precision)
        schema = {"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale}
        if self.dice.random() < 0.3:
            schema |= {"type": "fixed", "name": next(self.names), "size": precision // 2 + 1}

        def draw() -> str:
            limit = 10 ** self.dice.randint(1, precision) - 1
            return format(Decimal(f"{self.dice.randint(-limit, limit)}E-{scale}"), "f")

        return plain(schema, draw, Decimal)

    def string(self) -> Type:
        symbols = ["String", "Null", "a"]
        enum = {"type": "enum", "name": next(self.names), "symbols": symbols}
        return self.dice.choice([plain("string", self.text), plain(enum, lambda: self.dice.choice(symbols))])

    def binary(self) -> Type:
        size = self.dice.randint(1, 70)
        fixed = {"type": "fixed", "name": next(self.names), "size": size}
        return plain(self.dice.choice(["bytes", fixed]), lambda: list(self.dice.randbytes(size)), bytes)

    def array(self, depth: int) -> Type:
        item = self.any(depth)

        def sample() -> Sample:
            items = [item.sample() for _ in range(self.dice.randrange(4))]
            return [pair[0] for pair in items], [pair[1] for pair in items]

        return Type({"type": "array", "items": item.schema}, sample)

    def map(self, depth: int) -> Type:
        item = self.any(depth)
        schema = {"type": "map", "values": item.schema}
        return Type(schema, lambda: entries({self.text(): item.sample() for _ in range(self.dice.randrange(3))}))

    def record(self, depth: int) -> Type:
        # The last name is unique, so each value has the fields of only one record in a union.
        common = self.dice.sample(["id", "text", "at", "weight", "cents", "kind"], self.dice.randrange(4))
        fields = {name: self.any(depth) for name in [*common, next(self.names)]}
        schema = {
            "type": "record",
            "name": next(self.names),
            "namespace": self.dice.choice(["shop", "shop.v2"]),
            "fields": [{"name": name, "type": field.schema} for name, field in fields.items()],
        }
        return Type(schema, lambda: entries({name: field.sample() for name, field in fields.items()}))

    def union(self, depth: int) -> Type:
        text = self.dice.choice([self.string, self.decimal])()
        choices = [plain("null", lambda: None), self.number(), text, self.record(depth), self.record(depth)]
        branches = self.dice.sample(choices, self.dice.randint(1, 4))

        def sample() -> Sample:
            branch = self.dice.choice(branches)
            value, expected = branch.sample()
            # Without its name, fastavro would try a record with the decimals of the other one, and fail.
            if isinstance(value, dict):
                value = ("{namespace}.{name}".format(**branch.schema), value)
            return value, expected

        return Type([branch.schema for branch in branches], sample)


def write(case: Path, schema: Any, samples: list[Sample], codec: str) -> None:
    case.with_suffix(".avsc").write_text(json.dumps(schema))
    case.with_suffix(".json").write_text(json.dumps([pair[1] for pair in samples]))
    with case.with_suffix(".avro").open("wb") as file:
        fastavro.writer(file, schema, [pair[0] for pair in samples], codec=codec, sync_interval=500)

    with case.with_suffix(".single").open("wb") as file:
        file.write(json.dumps(schema).encode() + b"\n")
        fastavro.schemaless_writer(file, schema, samples[0][0])


def read(path: Path) -> list[Any]:
    with path.open("rb") as file:
        return list(fastavro.reader(file, return_record_name=True))


def main(action: str, folder: Path, seed: int) -> None:
    dice = Random(seed)
    for number in range(CASES):
        case = folder / str(number)
        kind = Types(dice).record(number % 4)
        samples = [kind.sample() for _ in range(RECORDS)]

        if action == "write":
            write(case, kind.schema, samples, CODECS[number // 4 % len(CODECS)])
        else:
            assert read(case.with_suffix(".copy")) == read(case.with_suffix(".avro")), kind.schema


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]), int(sys.argv[3]))
