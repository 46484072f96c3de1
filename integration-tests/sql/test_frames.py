"""Functions with OVER equal DuckDB's, with ties, NULLs and shuffled rows."""

import importlib
import json
import random
import shutil
from collections.abc import Callable
from datetime import datetime, timedelta

import test_edits
from engines import HERE, applied, attempt, counted, files, folder, run, run_through_kill, saved
from test_changes import PLAIN, WithTables, postgres
from test_connectors import sql
from test_edits import copy, run_until
from test_scripts import Refusing

COLUMNS = "id BIGINT, k BIGINT, v BIGINT, f DOUBLE, d DECIMAL(8, 2), t TIMESTAMP(3)"
AGGREGATES = "count(*) OVER w, sum(v) OVER w, min(v) OVER w, max(-id) OVER w, count(DISTINCT v) OVER w, sum(f) FILTER (WHERE v > 9) OVER w"
BY_PLACE = "first_value(v) OVER w, last_value(v IGNORE NULLS) OVER w, lag(v RESPECT NULLS) OVER w, lag(v, 3, -id) OVER w, row_number() OVER w"
RANKS = "rank() OVER w, dense_rank() OVER w"
SECONDS = "INTERVAL '20' SECOND"

FRAMES = [
    ("PARTITION BY k ORDER BY t", f"{AGGREGATES}, {RANKS}"),
    (f"PARTITION BY k ORDER BY t RANGE BETWEEN {SECONDS} PRECEDING AND CURRENT ROW", AGGREGATES),
    (f"ORDER BY t RANGE BETWEEN INTERVAL '2' MINUTE PRECEDING AND {SECONDS} PRECEDING", AGGREGATES),
    ("PARTITION BY k ORDER BY t, id ROWS 2 PRECEDING", f"{AGGREGATES}, {BY_PLACE}"),
    ("ORDER BY t, id DESC ROWS BETWEEN 300 PRECEDING AND 100 PRECEDING", AGGREGATES),
    # These need input that ends.
    ("", AGGREGATES),
    ("PARTITION BY k ORDER BY v DESC RANGE BETWEEN 3 PRECEDING AND 5 FOLLOWING", f"{AGGREGATES}, {RANKS}"),
    ("ORDER BY d NULLS LAST RANGE BETWEEN 1 FOLLOWING AND 2 FOLLOWING", AGGREGATES),
    ("ORDER BY f RANGE BETWEEN 2 PRECEDING AND UNBOUNDED FOLLOWING", AGGREGATES),
    ("PARTITION BY k ORDER BY v, id ROWS BETWEEN 1 FOLLOWING AND 3 FOLLOWING", f"{BY_PLACE}, lead(v, 2, 77) OVER w"),
]
QUERIES = [f"SELECT id, {functions} FROM e WINDOW w AS ({frame})" for frame, functions in FRAMES]
QUERIES += ["SELECT id, sum(v) OVER (w ORDER BY t) FROM e WINDOW w AS (PARTITION BY k)"]


def shuffled_rows() -> str:
    """Returns a file in which no row is more than ten seconds behind an earlier one."""
    dice = random.Random(1)
    lines = []
    for number in range(800):
        time = datetime(2024, 1, 1) + timedelta(seconds=number // 2 + dice.randrange(10))
        values = [dice.randrange(3), dice.randrange(60), dice.randrange(99) / 4, dice.randrange(900) / 100]
        lines.append(",".join(map(str, [number, *("" if dice.random() < 0.15 else value for value in values), time])))
    return saved("\n".join(lines) + "\n", "rows.csv")


# Each has a line that needs what it stored.
LAST_TWO = "OVER (PARTITION BY k ORDER BY t ROWS 1 PRECEDING)"
BY_CLOCK = "OVER (PARTITION BY k ORDER BY PROCTIME())"
NEWEST = "(SELECT * FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY k ORDER BY t DESC) AS n FROM e) WHERE n = 1)"
STEPS = {
    f"SELECT k, sum(v) {LAST_TWO}, min(w) {LAST_TWO} FROM e": "+I[a, 6, 8]",
    f"SELECT k, sum(v) {BY_CLOCK}, lag(v, 2) {BY_CLOCK} FROM e": "+I[a, 7, 1]",
    "SELECT k, v, rank() OVER (ORDER BY t) FROM e": "+I[a, 2, 2]",
    "SELECT k, v, w FROM e ORDER BY t": "+I[a, 1, 7]",
    f"SELECT k, count(*), sum(v) FROM {NEWEST} GROUP BY k, TUMBLE(t, INTERVAL '1' MINUTE)": "+I[a, 1, 4]",
    f"SELECT l.k, l.v, r.w FROM {NEWEST} l JOIN e FOR SYSTEM_TIME AS OF l.t r ON l.k = r.k": "+I[a, 4, 9]",
    f"SELECT l.k, l.v, r.n FROM {NEWEST} l JOIN r FOR SYSTEM_TIME AS OF PROCTIME() ON l.k = r.k": "-U[a, 2, 100]",
}


def script(rows: str, looked_up: int) -> str:
    return f"CREATE TABLE r (k STRING, n BIGINT) {files(saved(f'a,{looked_up}', 'r.csv'), 'csv')}" + test_edits.script(rows, *STEPS)


class Frames(Refusing):
    def test_frames_equal_duckdb(self) -> None:
        path = shuffled_rows()
        oracle = importlib.import_module("duckdb").connect()
        oracle.sql(f"SET default_null_order = 'nulls_first_on_asc_last_on_desc'; CREATE TABLE e ({COLUMNS}); COPY e FROM '{path}'")
        engines: list[Callable[[str], object]] = [
            lambda text: run(text, "--parallelism=7"),
            lambda text: run_through_kill(text, 100, "--state-backend=rocksdb"),
        ]

        for number, engine in enumerate(engines):
            outputs = {query: folder() for query in QUERIES}
            text = f"CREATE TABLE e ({COLUMNS}, WATERMARK FOR t AS t - INTERVAL '10' SECOND) {files(path, 'csv')}"
            for index, (query, output) in enumerate(outputs.items()):
                text += f"CREATE TABLE o{index} {files(output, 'debezium-json')[:-1]} AS {query};"
            engine(text)

            for query, output in outputs.items():
                with self.subTest(query, engine=number):
                    expected = counted(oracle.sql(query.replace("_value(v)", "_value(v IGNORE NULLS)")).fetchall())
                    self.assertEqual((applied(output) - expected, expected - applied(output)), ({}, {}))

    def test_a_stream_is_sorted_by_its_time(self) -> None:
        table = f"CREATE TABLE e ({COLUMNS}, WATERMARK FOR t AS t - INTERVAL '10' SECOND) {files(shuffled_rows(), 'csv')}"
        output = folder()
        run(f"{table} CREATE TABLE o {files(output, 'json')[:-1]} AS SELECT t, id FROM e ORDER BY t, id", "--parallelism=3")

        rows = [tuple(json.loads(line).values()) for part in output.glob("part-*") for line in part.read_text().splitlines()]
        self.assertEqual((len(rows), rows), (800, sorted(rows)))

    def test_rows_of_a_window_see_each_other(self) -> None:
        over = "OVER (PARTITION BY window_start, window_end"
        query = f"SELECT k, rank() {over} ORDER BY v DESC), sum(v) {over}) {test_edits.WINDOWS} WHERE k = 'a'"
        run_until(test_edits.script(test_edits.BEFORE + test_edits.AFTER, query), ["q1> +I[a, 3, 7]"])

    def test_the_golden_savepoint_and_its_edits(self) -> None:
        kept = HERE / "golden" / "with-frames"
        if not kept.exists():
            shutil.copytree(run_until(script(test_edits.BEFORE, 100), ["q0> +I[a, 2, 8]"], "--parallelism=1"), kept)
        resumed = script(test_edits.AFTER, 200)
        lines = [f"q{number}> {line}" for number, line in enumerate(STEPS.values(), 1)]
        for savepoint in (kept, HERE / "golden/0.1.2-frames"):
            run_until(resumed, lines, f"--restore={copy(savepoint)}", "--parallelism=3")
        run_until(resumed.replace("k, v, rank()", "k, w, rank()"), ["q3> +I[a, NULL, 2]"], f"--restore={copy(kept)}")

        for old, new, words in [("ROWS 1", "ROWS 2", "start was"), ("min(w)", "max(w)", "list of functions was")]:
            self.assertIn(words, attempt(resumed.replace(old, new), f"--restore={copy(kept)}", f"--checkpoint-dir={folder()}").stderr)

    def test_refusals(self) -> None:
        cases = {
            "SELECT sum(v) OVER (ORDER BY v) FROM e": "needs an ascending ORDER BY",
            "SELECT rank() OVER (ORDER BY v DESC) FROM e": "limit a ROW_NUMBER()",
            "SELECT lead(v) OVER (ORDER BY t) FROM e": "use LAG in place of LEAD",
            "SELECT lag(v, w) OVER (ORDER BY t) FROM e": "a literal number of rows",
            "SELECT lag() OVER (ORDER BY t) FROM e": "LAG takes a value",
            "SELECT sum(v) OVER w FROM e": "can't use the window 'w'",
            "SELECT rank() FROM e": "RANK needs an OVER",
            "SELECT ntile(2) OVER (ORDER BY t) FROM e": "NTILE with OVER is not supported",
            "SELECT sum(v) OVER (ORDER BY t GROUPS 1 PRECEDING) FROM e": "use ROWS or RANGE",
            "SELECT sum(v) OVER (ORDER BY t RANGE 5 PRECEDING) FROM e": "a time takes an INTERVAL",
            "SELECT sum(v) OVER (ORDER BY t RANGE INTERVAL '1' MONTH PRECEDING) FROM e": "of days or less",
            f"SELECT sum(v) OVER (ORDER BY t) FROM {NEWEST}": "can't take rows that change",
            f"SELECT count(*) FROM {NEWEST} GROUP BY SESSION(t, {SECONDS})": "can't be taken back from a SESSION",
            f"SELECT 1 FROM {NEWEST} l JOIN e FOR SYSTEM_TIME AS OF PROCTIME() ON l.k = e.k": "or a plain JOIN",
        }
        table = test_edits.script("").partition("CREATE TABLE q0")[0]
        self.assert_refused({table + query: words for query, words in cases.items()})


class QuietInput(WithTables):
    def test_the_last_window_of_a_followed_file_closes(self) -> None:
        text = test_edits.script(test_edits.BEFORE, test_edits.TOTALS)
        run_until(text.replace("'50 ms'", "'50 ms', 'scan.watermark.follow-clock' = '2 s'"), ["q1> +I[a, 2, 3]"], "--parallelism=2")

    def test_the_last_windows_of_a_topic_and_of_a_table_close(self) -> None:
        columns = "k BIGINT PRIMARY KEY, t TIMESTAMP(3)"
        table = self.database(columns)
        sql(f"INSERT INTO {table} VALUES (7, '2024-01-01')")
        columns += ", WATERMARK FOR t AS t"
        topic = self.topic("e", columns.replace("PRIMARY KEY", ""), PLAIN)
        self.send("e", (7, {"k": 7, "t": "2024-01-01 00:00:00"}))

        query = "SELECT sum(k) AS n FROM e /*+ OPTIONS('scan.watermark.follow-clock' = '1 s') */ GROUP BY TUMBLE(t, INTERVAL '1' DAY)"
        for declared in (topic, f"CREATE TABLE e ({columns}) {postgres('postgres-cdc', table)}"):
            with self.running(declared + query, "--format=json", "--parallelism=2") as job:
                self.wait_for_line(job, '{"n":7}')
