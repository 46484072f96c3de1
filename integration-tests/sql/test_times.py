"""Instants are marked in each format, and a time beyond the calendar is an error of its row."""

import importlib
import json
import os
import shutil
import unittest
from pathlib import Path

from engines import HERE, ROOT, answer, attempt, counted, files, folder, run, saved
from test_connectors import topic
from test_edits import copy, run_until
from test_redis import WithRedis

ZONES = ["", "SET 'table.local-time-zone' = 'Asia/Tokyo';"]
AT = "TO_TIMESTAMP_LTZ(0, 0)"
LOCAL = "TIMESTAMP '1970-01-01 00:00:00'"
COLUMNS = """i TIMESTAMP_LTZ(3), t TIMESTAMP(3), r ROW<i TIMESTAMP_LTZ(3), t TIMESTAMP(3)>, a TIMESTAMP_LTZ(3) ARRAY,
    m MAP<TIMESTAMP_LTZ(3), TIMESTAMP_LTZ(3)>, s MULTISET<TIMESTAMP_LTZ(3)>"""
QUERY = f"""SELECT {AT} AS i, {LOCAL} AS t, CAST(ROW({AT}, {LOCAL}) AS ROW<i TIMESTAMP_LTZ(3), t TIMESTAMP(3)>) AS r,
    ARRAY[{AT}] AS a, MAP[{AT}, {AT}] AS m, COLLECT({AT}) AS s"""
BATCH = "SET 'execution.runtime-mode' = 'batch';"

PLAIN = "1970-01-01 00:00:00"
MARKED = PLAIN + "Z"
AS_JSON = {"i": MARKED, "t": PLAIN, "r": {"i": MARKED, "t": PLAIN}, "a": [MARKED], "m": {MARKED: MARKED}, "s": {MARKED: 1}}
ZONED = "TIMESTAMP WITH TIME ZONE"

BEYOND = "the time is not in the years 0 to 9999"


def outputs(file_format: str, more: str = "") -> list[Path]:
    """Writes the query in each zone, into a table with declared columns and into one with derived ones."""
    paths = []
    for zone in ZONES:
        for statements in [f"CREATE TABLE o ({COLUMNS}) {{}}; INSERT INTO o", "CREATE TABLE o {} AS"]:
            paths.append(folder())
            run(f"{BATCH} {zone} {statements.format(files(paths[-1], file_format, more)[:-1])} {QUERY}")
    return paths


def text_in(output: Path) -> str:
    return "".join(part.read_text() for part in output.rglob("part-*"))


def parquet_types(path: Path) -> list[str]:
    return [row[1] for row in importlib.import_module("duckdb").sql(f"DESCRIBE FROM '{path}'").fetchall()]


class Instants(unittest.TestCase):
    maxDiff = None

    def test_text_formats_mark_them(self) -> None:
        for output in outputs("json"):
            self.assertEqual(json.loads(text_in(output)), AS_JSON)
        for output in outputs("debezium-json"):
            self.assertEqual(json.loads(text_in(output))["after"], AS_JSON)
        for output in outputs("json", ", 'json.timestamp-format.standard' = 'ISO-8601'"):
            self.assertEqual(json.loads(text_in(output))["r"], {"i": "1970-01-01T00:00:00Z", "t": "1970-01-01T00:00:00"})
        for output in outputs("csv"):
            self.assertEqual(text_in(output), f'{MARKED},{PLAIN},"({MARKED}, {PLAIN})",[{MARKED}],{{{MARKED}={MARKED}}},{{{MARKED}=1}}\n')

    def test_parquet_marks_them(self) -> None:
        expected = [ZONED, "TIMESTAMP", f"STRUCT(i {ZONED}, t TIMESTAMP)", f"{ZONED}[]", f"MAP({ZONED}, {ZONED})", f"MAP({ZONED}, INTEGER)"]
        for output in outputs("parquet"):
            self.assertEqual(parquet_types(output / "*.parquet"), expected)

    def test_they_come_back(self) -> None:
        for name in ("json", "csv", "avro", "parquet"):
            for output in outputs(name):
                script = f"{ZONES[1]} CREATE TABLE o ({COLUMNS}) {files(output, name)} SELECT * FROM o"
                self.assertEqual(answer(script), answer(ZONES[1] + QUERY), name)

    def test_older_output_is_read_as_before(self) -> None:
        rows = files(saved(f"{PLAIN}\n{MARKED}\n", "rows.csv"), "csv")
        self.assertEqual(answer(f"{ZONES[1]} CREATE TABLE o (i TIMESTAMP_LTZ(3)) {rows} SELECT HOUR(i) FROM o"), counted([[9], [9]]))

    def test_derived_columns_know_them_through_views_and_steps(self) -> None:
        output = folder()
        run(f"""{BATCH} CREATE TABLE e (i TIMESTAMP_LTZ(3), t TIMESTAMP(3)) {files(saved(f"{PLAIN},{PLAIN}", "e.csv"), "csv")}
            CREATE VIEW v AS SELECT i, CAST(t AS TIMESTAMP_LTZ(3)) AS c FROM e;
            CREATE TABLE o {files(output, "csv")[:-1]} AS
            SELECT window_start, max(i) AS m, min(c) + INTERVAL '0' DAY AS c, CAST(max(i) AS TIMESTAMP(3)) AS l
            FROM TUMBLE(TABLE v, DESCRIPTOR(i), INTERVAL '1' DAY) GROUP BY window_start, window_end""")
        self.assertEqual(text_in(output), f"{PLAIN},{MARKED},{MARKED},{PLAIN}\n")

    def test_folders_keep_their_form(self) -> None:
        output = folder()
        run(f"CREATE TABLE o (p TIMESTAMP_LTZ(3), i TIMESTAMP_LTZ(3)) PARTITIONED BY (p) {files(output, 'csv')} INSERT INTO o SELECT {AT}, {AT}")
        self.assertEqual([path.name.replace("%3A", ":").replace("%20", " ") for path in output.glob("p=*")], [f"p={PLAIN}"])
        self.assertEqual(text_in(output), MARKED + "\n")

    def test_keys_of_messages_keep_their_form(self) -> None:
        as_text = "'format' = 'raw', 'key.format' = 'raw', 'key.fields' = 'k', 'value.fields-include' = 'EXCEPT_KEY'"
        for connector, options, value in [
            ("upsert-kafka", "'key.format' = 'json', 'value.format' = 'json'", {"i": MARKED}),
            ("kafka", "'format' = 'debezium-json'", {"before": None, "after": {"i": MARKED}, "op": "c"}),
        ]:
            place = topic(connector, options)
            run(f"CREATE TABLE o (i TIMESTAMP_LTZ(3) PRIMARY KEY) {place} INSERT INTO o SELECT {AT}")
            [message] = answer(f"CREATE TABLE o (k STRING, v STRING) {place.replace('upsert-', '').replace(options, as_text)} SELECT * FROM o")
            self.assertEqual([json.loads(part) for part in message], [{"i": PLAIN}, value])

    def test_a_resumed_job_keeps_its_schema(self) -> None:
        # A sink's state names its folder, so the path must be the same in each checkout.
        target = Path("target/golden-instants")
        self.addCleanup(shutil.rmtree, ROOT / target, ignore_errors=True)

        def schemas_after(n: int, *options: str, **program: str) -> tuple[str, set[tuple[str, ...]]]:
            rows = files(saved(f"{n}\n", "rows.csv"), "csv", ", 'source.monitor-interval' = '50 ms'")
            script = f"""CREATE TABLE e (n BIGINT) {rows} CREATE TABLE p (n BIGINT) WITH ('connector' = 'print'); INSERT INTO p SELECT * FROM e;
                CREATE TABLE o {files(target, "parquet")[:-1]} AS SELECT TO_TIMESTAMP_LTZ(n, 0) AS i, ARRAY[{LOCAL}] AS a FROM e WHERE n > 0"""
            stopped = run_until(script, [f"+I[{n}]"], "--parallelism=1", *options, **program)
            return stopped, {tuple(parquet_types(part)) for part in (ROOT / target).glob("*.parquet")}

        shutil.rmtree(ROOT / target, ignore_errors=True)
        kept = HERE / "golden/unmarked-instants"
        if not kept.exists():
            shutil.copytree(schemas_after(0, program=f"{os.environ['TIDEGATE_RELEASED']}/tidegate-sql")[0], kept)

        stopped = str(copy(kept))
        for n in (1, 2):
            stopped, schemas = schemas_after(n, f"--restore={stopped}")
            self.assertEqual(schemas, {("TIMESTAMP", f"{ZONED}[]")})
        self.assertEqual(answer(f"SELECT count(*) FROM '{target}/*.parquet'"), counted([[2]]))

        shutil.rmtree(ROOT / target)
        self.assertEqual(schemas_after(2, f"--restore={schemas_after(1)[0]}")[1], {(ZONED, "TIMESTAMP[]")})


class InstantsInRedis(WithRedis):
    def test_only_the_value_is_marked(self) -> None:
        table = self.table("i TIMESTAMP_LTZ(3) PRIMARY KEY", ", 'format' = 'json'")
        run(f"{table} INSERT INTO r SELECT {AT}")
        self.assertEqual(json.loads(self.ask(f"GET '{PLAIN}'")), {"i": MARKED})

        rows = f"CREATE TABLE e (i TIMESTAMP_LTZ(3)) {files(saved(MARKED, 'e.csv'), 'csv')}"
        lookup = "SELECT r.i FROM e JOIN r FOR SYSTEM_TIME AS OF PROCTIME() ON e.i = r.i"
        self.assertEqual(answer(table + rows + lookup), counted([[PLAIN]]))


class Calendar(unittest.TestCase):
    days = f"CREATE TABLE e (d DATE) {files(saved('2024-01-31\n9999-12-31\n', 'days.csv'), 'csv')}"

    def test_a_time_beyond_it_fails_its_row(self) -> None:
        later = "d + INTERVAL '1' DAY"
        for value in [
            later,
            "d + INTERVAL '1' MONTH",
            "d - INTERVAL '9000' YEAR",
            "d + DAYOFMONTH(d) * INTERVAL '1' DAY",
            f"ARRAY[ROW({later})]",
            f"CAST({later} AS STRING)",
            f"CAST(ARRAY[{later}] AS STRING)",
            f"JSON_STRING({later})",
            f"PRINTF('%s', {later})",
            f"YEAR({later})",
            f"max({later})",
        ]:
            with self.subTest(value):
                self.assertIn(BEYOND, attempt(f"{self.days} SELECT {value} FROM e").stderr)

    def test_the_other_rows_are_written(self) -> None:
        output, letters = folder(), folder() / "letters"
        run(f"""SET 'table.exec.on-error' = 'dead-letters'; SET 'table.exec.dead-letters.path' = '{letters}';
            {self.days} CREATE TABLE o (d DATE) {files(output, "csv")} INSERT INTO o SELECT d + INTERVAL '1' DAY FROM e""")
        self.assertEqual(text_in(output), "2024-02-01\n")
        self.assertIn(f"could not compute the column 'd': {BEYOND}", letters.read_text())

    def test_sums_on_the_way_may_leave_it(self) -> None:
        query = """SELECT d + INTERVAL '1' DAY - INTERVAL '2' DAY, TRY_CAST(d + INTERVAL '1' DAY AS STRING) FROM e
            WHERE d < DATE '9999-12-31' + INTERVAL '1' DAY"""
        self.assertEqual(answer(self.days + query), counted([["2024-01-30", "2024-02-01"], ["9999-12-30", None]]))
        self.assertEqual(answer(f"{self.days} SELECT count(*) FROM e HAVING max(d + INTERVAL '1' DAY) > max(d)"), counted([[2]]))

    def test_an_instant_counts_in_the_zone_in_which_it_is_shown(self) -> None:
        zone = "SET 'table.local-time-zone' = 'America/New_York';"
        last = "SELECT CAST('9999-12-31 23:59:59' AS TIMESTAMP_LTZ(0))"
        self.assertEqual(answer(zone + last), counted([["9999-12-31 23:59:59"]]))
        self.assertIn(BEYOND, attempt(f"{zone} CREATE TABLE o (i TIMESTAMP_LTZ(0)) {files(folder(), 'csv')} INSERT INTO o {last}").stderr)
