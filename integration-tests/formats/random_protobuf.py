"""Writes random Protobuf messages with Google's library, or checks Tidegate's copies of them.

    random_protobuf.py write|check FOLDER SEED

All messages are in cases.proto and cases.desc. Case N has the message `cases.MN` and the files N.pb, N.json with the
values that Tidegate must read, and N.copy from Tidegate.
"""

import importlib
import json
import sys
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import Any

from google.protobuf import proto  # type: ignore[import-not-found, import-untyped, unused-ignore]
from grpc_tools import protoc  # type: ignore[import-not-found, unused-ignore]

CASES = 60
RECORDS = 10
INTEGERS = [f"{kind}{bits}" for kind in ["int", "uint", "sint", "fixed", "sfixed"] for bits in [32, 64]]
KEYS = [*INTEGERS, "bool", "string"]
SCALARS = [*KEYS, "float", "double", "bytes", "Size"]


@dataclass
class Field:
    number: int
    kind: str
    label: str
    key: str

    @property
    def name(self) -> str:
        return f"field_{self.number}"

    def text(self) -> str:
        kind = f"map<{self.key}, {self.kind}>" if self.label == "map" else self.kind
        definition = f"{kind} {self.name} = {self.number};"
        if self.label == "oneof":
            return f"oneof choice_{self.number} {{ {definition} }}"
        return definition if self.label == "map" else f"{self.label} {definition}"


class Messages:
    def __init__(self, dice: Random) -> None:
        self.dice = dice
        self.fields: dict[str, list[Field]] = {}
        for case in range(CASES):
            numbers = dice.sample([*range(1, 20), 2048, 2**29 - 1], dice.randint(1, 6))
            self.fields[f"M{case}"] = [self.field(number) for number in numbers]

    def field(self, number: int) -> Field:
        is_message = bool(self.fields) and self.dice.random() < 0.2
        kind = self.dice.choice(list(self.fields) if is_message else SCALARS)
        label = self.dice.choice(["", "optional", "repeated", "map", "oneof"])
        return Field(number, kind, label, self.dice.choice(KEYS))

    def text(self) -> str:
        lines = ['syntax = "proto3";', "package cases;", "enum Size { S = 0; L = 7; XS = -1; }"]
        for name, fields in self.fields.items():
            lines += [f"message {name} {{", *(field.text() for field in fields), "}"]
        return "\n".join(lines)

    def sample(self, kind: str) -> Any:
        if kind in self.fields:
            fields = self.fields[kind]
            present = [field for field in fields if field.label not in ("optional", "oneof") or self.sample("bool")]
            return {field.name: self.content(field) for field in present}

        if kind in INTEGERS:
            size = 2 ** int(kind[-2:])
            least = 0 if kind.startswith(("uint", "fixed")) else -size // 2
            return self.dice.choice([0, least, least + size - 1, least + self.dice.randrange(size)])

        return {
            "bool": self.dice.random() < 0.5,
            "string": "".join(self.dice.choices('1a "\0é😀', k=self.dice.randrange(5))),
            "float": self.dice.randint(-(2**23), 2**23) / 1024,
            "double": self.dice.uniform(-1, 1) * 10.0 ** self.dice.randint(-300, 300),
            "bytes": self.dice.randbytes(self.dice.randrange(20)),
            "Size": self.dice.choice(["S", "L", "XS"]),
        }[kind]

    def content(self, field: Field) -> Any:
        items = range(self.dice.randrange(3))
        if field.label == "repeated":
            return [self.sample(field.kind) for _ in items]
        if field.label == "map":
            return {self.sample(field.key): self.sample(field.kind) for _ in items}
        return self.sample(field.kind)


def main(action: str, folder: Path, seed: int) -> None:
    messages = Messages(Random(seed))
    (folder / "cases.proto").write_text(messages.text())
    outputs = [f"--python_out={folder}", f"--descriptor_set_out={folder}/cases.desc"]
    assert protoc.main(["protoc", f"-I{folder}", *outputs, "cases.proto"]) == 0
    sys.path.append(str(folder))
    generated = importlib.import_module("cases_pb2")

    for number, name in enumerate(messages.fields):
        case = folder / str(number)
        kind = getattr(generated, name)
        records = [messages.sample(name) for _ in range(RECORDS)]

        if action == "write":
            case.with_suffix(".json").write_text(json.dumps(records, default=list))
            with case.with_suffix(".pb").open("wb") as file:
                for record in records:
                    proto.serialize_length_prefixed(kind(**record), file)
            continue
        with case.with_suffix(".copy").open("rb") as copy:
            for record in records:
                assert proto.parse_length_prefixed(kind, copy) == kind(**record), (name, record)


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]), int(sys.argv[3]))
