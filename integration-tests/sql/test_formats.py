"""Flink reads each type that we write, and we read what it writes. Run as a program, this asks Flink again."""

import base64
import json
import subprocess
import unittest
from collections.abc import Callable
from pathlib import Path

from engines import HERE, ROOT, Flink, answer, attempt, cell, counted, files, folder, run, saved

RECORD = HERE / "formats-of-flink.json"

INSTANT = "TO_TIMESTAMP_LTZ(1706696430450, 3)"
# Each type has two values. A third row has NULL, except in arrays and rows: Flink's CSV misreads even its own.
EVERYWHERE = {
    "BOOLEAN": ["TRUE", "FALSE"],
    "TINYINT": ["-128", "127"],
    "SMALLINT": ["-32768", "1"],
    "INT": ["2147483647", "0"],
    "BIGINT": ["9223372036854775807", "-1"],
    "FLOAT": ["0.1", "1e20"],
    "DOUBLE": ["-2.5e-9", "1e30"],
    "DECIMAL(22, 2)": ["'12345678901234567890.12'", "100"],
    "STRING": ["'a,\"ä'", "' b '"],
    "BYTES": ["'x?>'", "'ä'"],
    "DATE": ["'2024-02-29'", "'1900-01-01'"],
    "TIME(0)": ["'10:20:30'", "'00:00:00'"],
    "TIMESTAMP(0)": ["'2024-01-31 10:20:30'", "'9999-12-31 23:59:59'"],
    "TIMESTAMP(3)": ["'2024-01-31 10:20:30.450'", "'1969-12-31 23:59:00'"],
    "ARRAY<INT>": ["ARRAY[1, CAST(NULL AS INT), 3]", "ARRAY[4]", "ARRAY[5]"],
    "ARRAY<STRING>": ["ARRAY['a, b', 'c\"']", "ARRAY['d']", "ARRAY['e']"],
}
# Flink's Avro files have neither instants nor microseconds.
IN_TEXT = {
    "TIMESTAMP(6)": ["'2024-01-31 10:20:30.450123'", "'2024-01-31 10:20:00'"],
    "TIMESTAMP_LTZ(3)": [INSTANT, "TO_TIMESTAMP_LTZ(0, 0)"],
    "TIMESTAMP_LTZ(6)": ["'2024-01-31 10:20:30.450123'", INSTANT],
    "ARRAY<TIMESTAMP_LTZ(3)>": [f"ARRAY[{INSTANT}, {INSTANT}]", f"ARRAY[{INSTANT}]", f"ARRAY[{INSTANT}]"],
    "DOUBLE PRECISION": ["'NaN'", "'-Infinity'"],
    "ROW<n INT, t TIMESTAMP_LTZ(3)>": [f"ROW(1, {INSTANT})", f"ROW(CAST(NULL AS INT), {INSTANT})", f"ROW(2, {INSTANT})"],
}
# Its CSV has no maps, and only one level.
NESTED = {
    "MAP<STRING, INT>": ["MAP['a', 1]", "MAP['b', CAST(NULL AS INT)]"],
    "ROW<n INT, l ARRAY<DATE>>": ["ROW(1, ARRAY[DATE '2024-02-29'])", "ROW(2, CAST(NULL AS ARRAY<DATE>))"],
    "ARRAY<ROW<s STRING>>": ["ARRAY[ROW('a'), ROW('b')]", "ARRAY[ROW('')]"],
}
IN_JSON = EVERYWHERE | IN_TEXT | NESTED | {"MAP<STRING, TIMESTAMP_LTZ(3)>": [f"MAP['a', {INSTANT}]", f"MAP['b', {INSTANT}]"]}

# The types of each format, its options, and those that only our writer needs.
FORMATS = {
    "json": (IN_JSON, "", ""),
    "json in ISO-8601": (IN_JSON, ", 'json.timestamp-format.standard' = 'ISO-8601'", ""),
    "csv": (EVERYWHERE | IN_TEXT, ", 'csv.null-literal' = 'n/a'", ", 'csv.array-element-delimiter' = ';'"),
    "avro": (EVERYWHERE | NESTED, "", ""),
}

Engine = Callable[[str], object]
ZONE = "SET 'table.local-time-zone' = 'Europe/Berlin';"


def table(name: str, path: Path, more: str = "") -> str:
    types, options, _ = FORMATS[name]
    columns = ", ".join(f"c{number} {kind.removesuffix(' PRECISION')}" for number, kind in enumerate(types))
    return f"{ZONE} CREATE TABLE t (k INT, {columns}) {files(path, name.split()[0], options + more)}"


def values(name: str) -> str:
    types = FORMATS[name][0].items()
    rows = [", ".join(f"CAST({[*given, 'NULL'][k]} AS {kind}) AS c{n}" for n, (kind, given) in enumerate(types)) for k in range(3)]
    return " UNION ALL ".join(f"SELECT {k} AS k, {row}" for k, row in enumerate(rows))


def written(engine: Engine, name: str, more: str = "") -> bytes:
    output = folder()
    engine(f"{table(name, output, more)} INSERT INTO t {values(name)}")
    [part] = output.glob("part-*")
    return part.read_bytes()


def as_texts(engine: Engine, name: str, content: bytes | None) -> dict[str, list[str]]:
    """Returns the values of each type in a file, or without one those that it should have."""
    path = folder() / "rows"
    path.write_bytes(content or b"")
    types = FORMATS[name][0]
    output = folder()
    engine(f"""{table(name, path)} CREATE TABLE o (k INT, {", ".join(f"c{n} STRING" for n in range(len(types)))}) {files(output, "json")}
        INSERT INTO o SELECT k, {", ".join(f"CAST(c{n} AS STRING)" for n in range(len(types)))}
        FROM {"t" if content else f"({values(name)}) v"}""")

    rows = sorted((json.loads(line) for part in output.glob("part-*") for line in part.read_bytes().splitlines()), key=lambda row: row["k"])
    return {kind: [cell(row[f"c{number}"]) for row in rows] for number, kind in enumerate(types)}


def ours(script: str) -> None:
    run(script, "--parallelism=1")


def to_lines(name: str, content: bytes) -> list[str]:
    """Returns a file in a form that is the same for each run. An Avro file ends with its random marker of blocks."""
    if name == "avro":
        return [base64.b64encode(content.replace(content[-16:], bytes(16))).decode()]
    return sorted(content.decode().splitlines())


def from_lines(name: str, lines: list[str]) -> bytes:
    return base64.b64decode(lines[0]) if name == "avro" else "\n".join(lines).encode()


def record(flink: Engine, name: str) -> dict[str, object]:
    content = written(ours, name, FORMATS[name][2])
    return {
        "Flink writes": to_lines(name, written(flink, name)),
        "we write": to_lines(name, content),
        "Flink reads ours as": as_texts(flink, name, content),
    }


class Formats(unittest.TestCase):
    maxDiff = None

    def test_we_read_what_flink_writes(self) -> None:
        for name, recorded in json.loads(RECORD.read_text()).items():
            with self.subTest(name):
                self.assertEqual(as_texts(ours, name, from_lines(name, recorded["Flink writes"])), as_texts(ours, name, None))

    def test_flink_reads_what_we_write(self) -> None:
        for name, recorded in json.loads(RECORD.read_text()).items():
            with self.subTest(name):
                self.assertEqual(recorded["Flink reads ours as"], as_texts(ours, name, None))
                content = written(ours, name, FORMATS[name][2])
                if name != "avro":
                    self.assertEqual(to_lines(name, content), recorded["we write"])
                    continue

                # Rows of a union come in any order, so the schemas and the rows are compared apart.
                earlier = from_lines(name, recorded["we write"])
                self.assertEqual(content.partition(b"avro.codec")[0], earlier.partition(b"avro.codec")[0])
                self.assertEqual(as_texts(ours, name, content), as_texts(ours, name, earlier))

    def test_csv_has_two_forms_of_arrays(self) -> None:
        def read(text: str, more: str = "") -> str:
            return f"CREATE TABLE t (a ARRAY<STRING>) {files(saved(text, 'a.csv'), 'csv', more)} SELECT CARDINALITY(a), a[1] FROM t"

        self.assertEqual(answer(read('"[a;b, c]"\na;b;;c\nNULL\n')), counted([[2, "a;b"], [4, "a"], [None, None]]))
        for damaged in ("[a;b", "a, b]", "a;b]"):
            self.assertIn(f"'{damaged}' is not a valid ARRAY<STRING>", attempt(read(f'"{damaged}"\n')).stderr)
        self.assertIn("set 'csv.array-element-delimiter' = ';'", attempt(read("x;y[1]\n")).stderr)
        self.assertEqual(answer(read('"a, b]"\nx;y (z)\n', ", 'csv.ignore-parse-errors' = 'true'")), counted([[None, None], [2, "x"]]))

        bars = ", 'csv.array-element-delimiter' = '|'"
        self.assertEqual(answer(read("[a;b|c]\n", bars)), counted([[2, "[a;b"]]))
        refused = attempt(f"CREATE TABLE t (a ARRAY<STRING>) {files(folder(), 'csv', bars)} INSERT INTO t SELECT ARRAY['a|b']")
        self.assertIn("the item 'a|b' contains '|'", refused.stderr)

    def test_items_in_csv_are_no_header(self) -> None:
        for delimiter in ";|,":
            for more in ("", ", 'csv.header' = 'true'"):
                options = f", 'csv.array-element-delimiter' = '{delimiter}'{more}"
                created = f"CREATE TABLE t (a ARRAY<STRING>) {files(folder(), 'csv', options)}"
                ours(f"{created} INSERT INTO t VALUES (ARRAY['a', 'b']), (ARRAY['c', 'd'])")
                self.assertEqual(answer(f"{created} SELECT a[1], a[2] FROM t"), counted([["a", "b"], ["c", "d"]]), options)

    def test_the_delimiter_of_items_is_never_ambiguous(self) -> None:
        for options, words in {"'||'": "one character", "'/', 'csv.null-literal' = 'n/a'": "the item 'n/a' contains '/'"}.items():
            place = files(folder(), "csv", f", 'csv.array-element-delimiter' = {options}")
            self.assertIn(words, attempt(f"CREATE TABLE t (a ARRAY<STRING>) {place} INSERT INTO t SELECT ARRAY['a|', NULL]").stderr)


if __name__ == "__main__":
    subprocess.run([ROOT / ".ci/flink", "", "avro"], check=True)
    engine = Flink().run
    RECORD.write_text(json.dumps({name: record(engine, name) for name in FORMATS}, indent=1, ensure_ascii=False) + "\n")
