"""Writes the first inputs of each fuzz target into FOLDER/TARGET/, from the random records of the tests.

    seeds.py RECORDS FOLDER
"""

import json
import sys
from pathlib import Path

FIRST_ID = b"\n\0\0\0\0\1"
TIME = {"type": "integer", "title": "io.debezium.time.MicroTimestamp"}
JSON_SCHEMA = {"properties": {"at": {"oneOf": [{"type": "null"}, TIME]}, "list": {"items": {"$ref": "#"}}}}
JSON = b'{"ID": 3.0, "at": 5000, "text": "\\u00e9", "kind": {"Long": 1}, "map": {"1": "a"}, "list": [{"at": 1}]}'
PROTO = b"""package fuzz; message Nested { map<string, Value> fields = 1; } /* a */ enum E { A = 0; } \
message Value { oneof kind { E null_value = 1; Nested struct_value = 5 [(a) = {b: "c"}]; } }"""
MESSAGE_PACK = b"\n\x82\xa2ID\x01\xa2at\xd6\xff\0\0\0\1"
CSV = b'ID,text,at,weight,cents,kind\n3.0,"a""\nb",2024-01-01 10:00:00,"2,5",NA,String\r\n,,,,,\n'


def main(records: Path, folder: Path) -> None:
    schemas = [path.read_bytes() for path in sorted(records.glob("*.avsc"))]
    seeds = {
        "avro_schema": [path.read_bytes() for path in sorted(records.glob("*.single"))],
        "avro_data": [bytes(9), bytes(8) + b"\2" + bytes(10)],
        "avro_container": [path.read_bytes() for path in sorted(records.glob("*.avro"))],
        "registry_framing": [
            *(schema + FIRST_ID + bytes(4) for schema in [b'"bytes"', *schemas[:5]]),
            *(json.dumps(schema).encode() + FIRST_ID + JSON for schema in [JSON_SCHEMA, {}]),
            PROTO + FIRST_ID + b"\2\0\x0a\0",
            MESSAGE_PACK,
        ],
        "csv_rows": [bytes([options]) + text for options in range(16) for text in [CSV, CSV.replace(b",", b";")]],
    }

    for target, inputs in seeds.items():
        (folder / target).mkdir(parents=True, exist_ok=True)
        for number, content in enumerate(inputs):
            (folder / target / f"seed-{number}").write_bytes(content)


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]))
