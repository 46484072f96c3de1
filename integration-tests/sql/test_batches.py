"""Batches give the rows, errors and dead letters that single rows give, in the same order."""

import json
import os
import random
import re
import subprocess
import unittest
from pathlib import Path
from unittest import mock

from engines import (
    SQL,
    answer,
    applied,
    attempt,
    counted,
    files,
    folder,
    newest_checkpoint,
    run,
    run_through_kill,
    saved,
    wait_until,
)

BATCH_MODE = "SET 'execution.runtime-mode' = 'batch';"
ROWS = 1500

# The type of each column, its usual fields, and rare ones. Some of those are bad.
COLUMNS = {
    "flag": ("BOOLEAN", ["true", "FALSE", ""], ["maybe"]),
    "tiny": ("TINYINT", ["1", "-7", "127", ""], ["128", "NA"]),
    "k": ("INT", ["1", "2", "3", "007", " 4", ""], ["0", "1.5"]),
    "big": ("BIGINT", ["9223372036854775", "-12", "40"], ["9223372036854775807", "x"]),
    "single": ("FLOAT", ["0.1", "-0.0", "16777217", "NaN", ""], ["1e99"]),
    "ratio": ("DOUBLE", ["0.1", "1e15", "-0.3", ""], ["Infinity", "-"]),
    "price": ("DECIMAL(7, 2)", ["1.005", "-3", "99999.99", ""], ["100000"]),
    "name": ("STRING", ["a/b/c", "é//", "/", "NULL", "x" * 90, ""], ['"a,b"', "a,b", "\udcff"]),
    "born": ("DATE", ["1969-12-31", "2024-2-9", ""], ["9999-12-31", "2023-02-29"]),
    "alarm": ("TIME(3)", ["00:00:00", "23:59:59.9999", ""], ["25:00:00"]),
    "whole": ("TIMESTAMP(0)", ["1969-12-31 23:59:59.5", "1700000000123", ""], ["noon"]),
    "fine": ("TIMESTAMP_LTZ(6)", ["2024-03-31 02:30:00.123456", "2024-01-01T10:00:00+05:30", ""], ["0000-01-01 00:00:00"]),
}
DECLARED = "id BIGINT, t TIMESTAMP(3), " + ", ".join(f"{name} {kind}" for name, (kind, _, _) in COLUMNS.items())
WATERMARK = ", WATERMARK FOR t AS t - INTERVAL '2' MINUTE"

QUERIES = [
    "SELECT * FROM rows_",
    "SELECT id, name, name AS copy, 'fixed' AS c FROM rows_ WHERE k > 1 AND flag",
    "SELECT id, 12 / k, big * 2, price * 0.908, single + ratio FROM rows_ WHERE tiny <> 1",
    "SELECT id FROM rows_ WHERE 6 / k > 2",
    "SELECT split_index(name, '/', 1), split_index(name, '//', 0), substr(name, -3, 2), left(name, k), right(name, 1) FROM rows_",
    "SELECT concat(name, '!'), upper(name), date_format(t, 'HH:mm'), born + INTERVAL '1' DAY, ARRAY[k] FROM rows_",
    "SELECT born + INTERVAL '1' DAY, CAST(fine AS STRING), CAST(single AS STRING), CAST(alarm AS STRING) FROM rows_",
    "SELECT name, count(*), sum(k), min(price), max(whole) FROM rows_ WHERE id % 5 > 0 GROUP BY name",
    "SELECT k, sum(ratio), first_value(id) FROM rows_ GROUP BY k",
    "SELECT id / 50, first_value(id), last_value(big), max(single), sum(12 / k) FROM rows_ GROUP BY id / 50",
    "SELECT count(*) FROM rows_",
]
IN_EVENT_TIME = "SELECT window_end, count(*), sum(tiny) FROM TUMBLE(TABLE rows_, DESCRIPTOR(t), INTERVAL '1' MINUTE) GROUP BY window_start, window_end"


def random_csv(dice: random.Random, rare_rows: int) -> Path:
    rows = []
    for number in range(ROWS):
        seconds = number + dice.randrange(100)
        time = f"2024-01-01 00:{seconds // 60:02}:{seconds % 60:02}"
        rows.append([str(number), time, *(dice.choice(usual) for _, usual, _ in COLUMNS.values())])

    rare = [(1, ""), *((index, field) for index, (_, _, fields) in enumerate(COLUMNS.values(), 2) for field in fields)]
    for row in dice.sample(rows[1:], rare_rows):
        index, field = dice.choice(rare)
        row[index] = field

    path = folder() / "rows.csv"
    end = dice.choice(["\n", "\r\n"])
    path.write_bytes(end.join(map(",".join, rows)).encode(errors="surrogateescape"))
    return path


def outcome(script: str, batch_rows: int, letters: Path) -> tuple[object, ...]:
    with mock.patch.dict(os.environ, TIDEGATE_SQL_BATCH_ROWS=str(batch_rows)):
        ended = attempt(script, "--parallelism=1", "--format=json")

    written = [json.loads(line) for line in letters.read_text().splitlines()] if letters.exists() else []
    letters.unlink(missing_ok=True)
    # The source and an expression write their letters independently. How many rows precede an error is left to chance.
    rejected = sorted((letter["position"], letter["reason"]) for letter in written)
    return re.findall("error: .*", ended.stderr), rejected, ended.stdout if ended.returncode == 0 else ""


class Batches(unittest.TestCase):
    def assert_same(self, script: str, sizes: list[int]) -> tuple[object, ...]:
        letters = folder() / "bad.jsonl"
        script = f"SET 'table.exec.dead-letters.path' = '{letters}'; SET 'table.local-time-zone' = 'Europe/Berlin'; {script}"
        expected = outcome(script, 0, letters)
        for size in sizes:
            with self.subTest(script, batch_rows=size):
                self.assertEqual(outcome(script, size, letters), expected)
        return expected

    def test_all_types_and_bad_rows(self) -> None:
        dice = random.Random(int(os.environ.get("SEED") or 1))
        lenient = "SET 'table.exec.on-error' = 'dead-letters';"

        for query in [*QUERIES, IN_EVENT_TIME]:
            time = WATERMARK if query == IN_EVENT_TIME else dice.choice(["", "", WATERMARK])
            mode = BATCH_MODE if "GROUP BY" in query and query != IN_EVENT_TIME else ""
            for rare_rows in (0, 6):
                table = f"CREATE TABLE rows_ ({DECLARED}{time}) {files(random_csv(dice, rare_rows), 'csv')}"
                errors, _, printed = self.assert_same(f"{mode} {lenient} {table} {query}", [dice.choice([1, 7, 100]), 1024])
                self.assertTrue(printed and not errors, errors)

    def test_an_error_names_its_line(self) -> None:
        path = saved("".join(f"{n},{'' if n == 700 else 'x'}\n" for n in range(1000)), "rows.csv")
        tables = f"""CREATE TABLE t (n INT, s STRING) {files(path, "csv")} CREATE TABLE tiny (n TINYINT, s STRING) {files(path, "csv")}
            CREATE TABLE o (s STRING NOT NULL) WITH ('connector' = 'blackhole');"""

        for statement, line in [("SELECT 1 / (n - 500) FROM t", 501), ("INSERT INTO o SELECT s FROM t", 701), ("SELECT n FROM tiny", 129)]:
            errors, _, _ = self.assert_same(f"{tables} {statement}", [1024])
            self.assertIn(f"rows.csv:{line}", str(errors))

    def test_headers_comments_and_folders(self) -> None:
        root = folder()
        for part, header, line in [(1, "n,s", "{},x"), (2, "s,other,n", "y,?,{}"), (3, "n", "{}")]:
            (root / f"p={part}").mkdir()
            lines = [header, *map(line.format, range(100)), "", "#" + line.format(1), *map(line.format, range(100))]
            (root / f"p={part}/rows.csv").write_text("\n".join(lines) + "\n")

        options = ", 'csv.header' = 'true', 'csv.allow-comments' = 'true'"
        table = f"CREATE TABLE t (n INT, s STRING, p INT) PARTITIONED BY (p) {files(root, 'csv', options)}"
        _, _, printed = self.assert_same(f"{table} SELECT p, s, n FROM t WHERE n + p > 1", [10, 1024])
        self.assertEqual(len(str(printed).splitlines()), 598)

    def test_each_column_with_one_name_must_fit(self) -> None:
        path = saved("a,b,a\n" + "1,x,2\n" * 200 + "z,x,2\n", "rows.csv")
        table = f"CREATE TABLE t (a INT, b STRING) {files(path, 'csv', ", 'csv.header' = 'true'")}"
        errors, _, _ = self.assert_same(f"{table} SELECT count(a) FROM t", [1024])
        self.assertIn("rows.csv:202", str(errors))

    def test_metrics_count_the_rows_of_a_batch(self) -> None:
        path = saved("".join(f"{n}\n" for n in range(900)), "rows.csv")
        script = f"""CREATE TABLE t (n INT) {files(path, "csv")} CREATE TABLE o (n INT) WITH ('connector' = 'blackhole');
            INSERT INTO o SELECT n FROM t WHERE n % 3 > 0"""
        ended = subprocess.run([SQL, saved(script)], capture_output=True, text=True, check=True)
        self.assertRegex(ended.stderr, r"read 900 .* written 600")


class Summaries(unittest.TestCase):
    COUNT = 60_000

    def setUp(self) -> None:
        self.output = folder()
        path = saved("".join(f"{n % 7},{n},{n / 7}\n" for n in range(self.COUNT)), "rows.csv")
        self.tables = f"""{BATCH_MODE} CREATE TABLE t (k INT, n BIGINT, ratio DOUBLE) {files(path, "csv")}
            CREATE TABLE o (k INT, n BIGINT, total BIGINT) {files(self.output, "debezium-json")}"""
        self.script = f"{self.tables} INSERT INTO o SELECT k, count(*), sum(n) FROM t GROUP BY k"

    def test_each_row_counts_once_through_a_kill(self) -> None:
        run_through_kill(self.script, 20_000)
        groups = [range(key, self.COUNT, 7) for key in range(7)]
        self.assertEqual(applied(self.output), counted([group.start, len(group), sum(group)] for group in groups))

    def test_a_savepoint_resumes_without_batches(self) -> None:
        state = folder()
        options = [f"--checkpoint-dir={state}", f"--savepoint-dir={folder()}", "--checkpoint-interval=100"]
        with subprocess.Popen([SQL, saved(self.script), "--source-rate=20000", "--progress=off", *options], stdout=subprocess.PIPE, text=True) as job:
            wait_until(lambda: job.poll() is not None or newest_checkpoint(state) > 2)
            job.terminate()
            savepoint = re.findall(r"savepoint: (\S+)", job.communicate()[0])[0]

        with mock.patch.dict(os.environ, TIDEGATE_SQL_BATCH_ROWS="0"):
            run(self.script, f"--restore={savepoint}", *options)
        self.assertEqual(sum(int(count) for _, count, _ in applied(self.output)), self.COUNT)

    def test_checkpoints_do_not_change_how_floats_are_rounded(self) -> None:
        query = f"{self.tables} SELECT CAST(sum(ratio) AS STRING) FROM t"
        often = [f"--checkpoint-dir={folder()}", "--checkpoint-interval=10"]
        self.assertEqual(answer(query, "--parallelism=1", *often), answer(query, "--parallelism=1"))
