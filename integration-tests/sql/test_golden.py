"""Savepoints of version 0.1.1 with the state that test_edits.py lacks. A missing one is written by the released program."""

import json
import os
import shutil
import subprocess
import unittest
from pathlib import Path

import test_edits
from engines import HERE, ROOT, attempt, files, folder, run, saved
from test_connectors import sql
from test_edits import copy, run_until

MINUTES = "TABLE e, DESCRIPTOR(p), INTERVAL '1' MINUTE"
BY = "GROUP BY window_start, window_end, k"

# The rows of the table `e` before and after the savepoint.
BEFORE = "a,1,2024-01-01 10:00:00.125\na,2,2024-01-01 10:00:00.125\nb,4,1969-12-31 23:59:59.999\n"
AFTER = "a,8,2024-01-01 10:00:00.125\nb,16,1969-12-31 23:59:59.999\n"

# Each query has a line that needs what it stored.
TIMES_IN_KEYS = {
    "SELECT CAST(t AS STRING), sum(v) FROM e GROUP BY t": "+U[2024-01-01 10:00:00.125, 11]",
    "SELECT max(k), count(DISTINCT t) + sum(v) FROM e GROUP BY CAST(t AS DATE), CAST(t AS TIME(3))": "+U[b, 21]",
    "SELECT l.k, l.v + r.v FROM e l JOIN e r ON l.t = r.t": "+I[b, 20]",
    "SELECT k, v FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY t ORDER BY v DESC) n FROM e) q WHERE n = 1": "-U[a, 2]",
}

# These windows ended long ago, so they fire when the job resumes. The join's bounds are a century apart.
PROCESSING_TIME = {
    f"SELECT k, sum(v) FROM TUMBLE({MINUTES}) {BY}": "+I[a, 3]",
    f"SELECT k, sum(v) FROM HOP({MINUTES}, INTERVAL '2' MINUTE) {BY}": "+I[b, 4]",
    "SELECT k, sum(v) FROM e GROUP BY k, SESSION(p, INTERVAL '1' MINUTE)": "+I[a, 3]",
    "SELECT l.k, l.v + r.v FROM e l JOIN e r ON l.k = r.k AND r.p BETWEEN l.p AND l.p + INTERVAL '36500' DAY(5)": "+I[b, 20]",
}

UPSERTS = {
    "SELECT 'all', sum(v) FROM u": "+U[all, 12]",
    "SELECT e.k, e.v + u.v FROM e JOIN u FOR SYSTEM_TIME AS OF e.p ON e.k = u.k WHERE e.v > 4": "+I[b, 18]",
}

UPSERT_TABLE = """CREATE TABLE u (k STRING PRIMARY KEY, v BIGINT) WITH ('connector' = 'upsert-kafka', 'topic' = 'golden',
    'key.format' = 'json', 'value.format' = 'json', 'properties.bootstrap.servers' = '${TIDEGATE_KAFKA}');"""

BLOCK_FORMATS = ("parquet", "avro")

KAFKA = """'connector' = 'kafka', 'properties.bootstrap.servers' = '${TIDEGATE_KAFKA}', 'scan.bounded.mode' = 'latest-offset'"""
MARKER_TOPIC = "tidegate-progress.golden-into-topic"
MARKERS = f"""CREATE TABLE markers (k STRING, v STRING) WITH ({KAFKA}, 'topic' = '{MARKER_TOPIC}',
    'format' = 'raw', 'key.format' = 'raw', 'key.fields' = 'k', 'value.fields-include' = 'EXCEPT_KEY');"""
WAITING_TABLES = f"""CREATE TABLE topic (k STRING, v BIGINT) WITH ({KAFKA}, 'topic' = 'golden-out', 'format' = 'json',
    'sink.delivery-guarantee' = 'exactly-once', 'sink.transactional-id-prefix' = 'golden');
    CREATE TABLE pg (k STRING, v BIGINT) WITH ('connector' = 'jdbc', 'url' = '${{TIDEGATE_POSTGRES}}', 'table-name' = 'golden_rows');"""


def script(rows: str, queries: dict[str, str]) -> str:
    followed = files(saved(rows, "rows.csv"), "csv", ", 'source.monitor-interval' = '50 ms'")
    text = f"CREATE TABLE e (k STRING, v BIGINT, t TIMESTAMP(3), p AS PROCTIME()) {followed} {UPSERT_TABLE}"
    for number, query in enumerate(("SELECT k, v FROM e", *queries)):
        options = f"'connector' = 'print', 'print-identifier' = 'q{number}'"
        text += f"CREATE TABLE q{number} (k STRING, n BIGINT) WITH ({options}); INSERT INTO q{number} {query};"
    return text


def released() -> str:
    return f"{os.environ['TIDEGATE_RELEASED']}/tidegate-sql"


def golden(name: str, queries: dict[str, str], *awaited: str) -> Path:
    """Returns a copy of a savepoint."""
    kept = HERE / "golden" / name
    if not kept.exists():
        lines = ["q0> +I[b, 4]", *awaited]
        shutil.copytree(run_until(script(BEFORE, queries), lines, "--parallelism=2", program=released()), kept)
    return copy(kept)


def resume(savepoint: Path, queries: dict[str, str], *options: str) -> None:
    lines = [f"q{number}> {line}" for number, line in enumerate(queries.values(), 1)]
    run_until(script(AFTER, queries), lines, f"--restore={savepoint}", "--parallelism=3", *options)


def block_table(kept: Path, name: str) -> str:
    # A position names its file, so the path must be the same in each checkout.
    return f"CREATE TABLE in_{name} (v BIGINT) {files((kept / name).relative_to(ROOT), name)}"


def totals_of_files(kept: Path) -> str:
    text = ""
    for name in BLOCK_FORMATS:
        text += block_table(kept, name)
        text += f"CREATE TABLE out_{name} (n BIGINT, s BIGINT) WITH ('connector' = 'print', 'print-identifier' = '{name}');"
        text += f"INSERT INTO out_{name} SELECT count(*), sum(v) FROM in_{name};"
    return text


def write_positions(kept: Path) -> None:
    """Stops the released program in the middle of a file of each format."""
    numbers = saved("v\n" + "".join(f"{number}\n" for number in range(1, 1001)), "numbers.csv")
    for name in BLOCK_FORMATS:
        text = f"{block_table(kept, name)} INSERT INTO in_{name} SELECT v FROM '{numbers}'"
        run(text, "--parallelism=1", program=released())

    begun = [f"{name}> +U[" for name in BLOCK_FORMATS]
    savepoint = run_until(totals_of_files(kept), begun, "--source-rate=50", program=released())
    shutil.copytree(savepoint, kept / "savepoint")


def copying(rows: str) -> str:
    return script(rows, {}) + WAITING_TABLES + "INSERT INTO topic SELECT k, v FROM e; INSERT INTO pg SELECT k, v FROM e"


def empty_targets() -> None:
    """The savepoint names its targets, so each run of the test has the same ones."""
    sql("DROP TABLE IF EXISTS golden_rows; CREATE TABLE golden_rows (k text, v bigint)")
    sql("DO $$BEGIN DELETE FROM tidegate_commits WHERE sink LIKE '%q0/into pg%'; EXCEPTION WHEN undefined_table THEN END$$")

    tool = [f"{ROOT}/.ci/kafka", "tool", "org.apache.kafka.tools.TopicCommand", "--bootstrap-server", os.environ["TIDEGATE_KAFKA"]]
    subprocess.run([*tool, "--delete", "--if-exists", "--topic", f"golden-out|{MARKER_TOPIC}"], check=True, capture_output=True)


def write_waiting(kept: Path) -> None:
    """Stops the released program before its first checkpoint, and keeps all markers that it has written to Kafka."""
    empty_targets()
    options = ["--parallelism=1", "--checkpoint-interval=600000"]
    shutil.copytree(run_until(copying(BEFORE), ["q0> +I[b, 4]"], *options, program=released()), kept / "savepoint")

    markers = run(MARKERS + "SELECT * FROM markers", "--format=json", "--parallelism=1").splitlines()
    (kept / "markers.json").write_text(json.dumps([json.loads(marker) for marker in markers], indent=1))


def rows_of(table: str) -> str:
    _, *rows = run(f"{WAITING_TABLES} SELECT * FROM {table} ORDER BY v", "--format=csv").split()
    return " ".join(rows)


class Golden(unittest.TestCase):
    def test_partitioned_files_stay_flat(self) -> None:
        # A sink's state names its folder, so the path must be the same in each checkout.
        target = Path("target/golden-flat-files")
        shutil.rmtree(ROOT / target, ignore_errors=True)
        self.addCleanup(shutil.rmtree, ROOT / target, ignore_errors=True)
        inserts = "".join(
            f"CREATE TABLE {name} (k STRING, v BIGINT) PARTITIONED BY (k) {files(target / name, name)}"
            f"INSERT INTO {name} SELECT k, v FROM e WHERE v > 4;"
            for name in ("json", "parquet")
        )

        kept = HERE / "golden" / "0.1.1-flat-files"
        if not kept.exists():
            shutil.copytree(run_until(script(BEFORE, {}) + inserts, ["q0> +I[b, 4]"], program=released()), kept)
        stopped = run_until(script(AFTER, {}) + inserts, ["q0> +I[b, 16]"], f"--restore={copy(kept)}")
        run_until(script("c,32,\n", {}) + inserts, ["q0> +I[c, 32]", "keeps the plan"], f"--restore={stopped}")

        for name in ("json", "parquet"):
            table = f"CREATE TABLE f (k STRING, v BIGINT) {files(target / name / 'part-*', name)}"
            self.assertEqual(run(table + "SELECT max(k), sum(v) FROM f", "--format=csv").split()[1], "c,56")

    def test_times_in_keys(self) -> None:
        resume(golden("0.1.1-times-in-keys", TIMES_IN_KEYS), TIMES_IN_KEYS)

    def test_what_a_savepoint_does_not_tell_gets_a_notice(self) -> None:
        finer = AFTER.replace(".125", ".125999")
        for old, new, lines in [
            ("GROUP BY t;", "GROUP BY t HAVING sum(v) > 0;", ["can't tell whether version 0.1.1 wrote its rows"]),
            ("TIMESTAMP(3)", "TIMESTAMP(0)", ["declare the times as TIMESTAMP(3)"]),
            ("TIMESTAMP(3)", "TIMESTAMP(6)", ["keeps the times in its keys to milliseconds", "+U[2024-01-01 10:00:00.125, 11]"]),
        ]:
            savepoint = golden("0.1.1-times-in-keys", TIMES_IN_KEYS)
            run_until(script(finer, TIMES_IN_KEYS).replace(old, new), ["q0> +I[b, 16]", *lines], f"--restore={savepoint}")

    def test_a_null_from_an_earlier_edit_is_taken_back(self) -> None:
        groups = "SELECT k, count(*) AS n, max(v) AS m FROM e GROUP BY k"
        first = f"SELECT k, n, 0 FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY k ORDER BY n) AS r FROM ({groups}) g) q WHERE r = 1"
        edited = first.replace("n, 0", "n, m")

        kept = HERE / "golden/0.1.1-edited"
        if not kept.exists():
            stopped = run_until(test_edits.script("a,1,1,1\n", first), ["q1> +I[a, 1, 0]"], program=released())
            text = test_edits.script("a,2,2,2\n", edited)
            shutil.copytree(run_until(text, ["q1> +U[a, 2, NULL]"], f"--restore={stopped}", program=released()), kept)
        run_until(test_edits.script("a,3,3,3\n", edited), ["q1> +U[a, 3, NULL]"], f"--restore={copy(kept)}")

    def test_windows_and_a_join_in_processing_time(self) -> None:
        resume(golden("0.1.1-processing-time", PROCESSING_TIME), PROCESSING_TIME)

    def test_the_rows_of_an_upsert_table(self) -> None:
        if not (HERE / "golden/0.1.1-upserts").exists():
            run(UPSERT_TABLE + "INSERT INTO u VALUES ('a', 1), ('b', 2)")
        savepoint = golden("0.1.1-upserts", UPSERTS, "[all, 3]")

        # The topic has another id than that in the savepoint, so only the stored rows know the old version of 'a'.
        run(UPSERT_TABLE + "INSERT INTO u VALUES ('a', 10)")
        refused = attempt(script(AFTER, UPSERTS), f"--restore={savepoint}", f"--checkpoint-dir={folder()}")
        self.assertIn("could not continue at offset 2 of golden[7]", refused.stderr)
        resume(savepoint, UPSERTS, "--allow-non-restored-state")

    def test_positions_in_parquet_and_avro(self) -> None:
        kept = HERE / "golden/0.1.1-positions"
        if not kept.exists():
            write_positions(kept)

        restore = [f"--restore={copy(kept / 'savepoint')}", f"--checkpoint-dir={folder()}"]
        printed = run(totals_of_files(kept), *restore).splitlines()
        for name in BLOCK_FORMATS:
            changes = [line for line in printed if line.startswith(name)]
            self.assertTrue(changes[0].startswith(f"{name}> -U["), changes[0])
            self.assertEqual(changes[-1], f"{name}> +U[1000, 500500]")

    def test_rows_that_wait_for_kafka_and_postgres(self) -> None:
        kept = HERE / "golden/0.1.1-waiting"
        if not kept.exists():
            write_waiting(kept)
        *earlier, committed = json.loads((kept / "markers.json").read_text())

        def resume_after(markers: list[dict[str, str]]) -> None:
            values = ", ".join(f"('{marker['k']}', '{marker['v']}')" for marker in markers)
            run(f"{MARKERS} INSERT INTO markers VALUES {values}")
            run_until(copying("c,8,\n"), ["q0> +I[c, 8]"], f"--restore={copy(kept / 'savepoint')}")

        # A job without rows creates the topic of the markers.
        empty_targets()
        run(WAITING_TABLES + "INSERT INTO topic SELECT 'a', 1 WHERE false", f"--checkpoint-dir={folder()}")
        resume_after(earlier)
        self.assertEqual(rows_of("topic"), "a,1 a,2 b,4 c,8")
        self.assertEqual(rows_of("pg"), "a,1 a,2 b,4 c,8")

        # With this marker, the rows of the savepoint count as committed.
        resume_after([committed])
        self.assertEqual(rows_of("topic"), "a,1 a,2 b,4 c,8 c,8")
