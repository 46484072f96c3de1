"""Parquet is read by columns, skipped by statistics and summed up in the source. None of that changes an answer."""

import importlib
import unittest
from pathlib import Path
from typing import Any

from engines import answer, applied, attempt, counted, files, folder, run, run_through_kill

ROWS = """SELECT n AS id, nullif(n % 7, 3)::INT AS small, nullif('é' || n % 5, 'é2') AS text, printf('%05d', n) AS code,
    n / 7 AS ratio, (n / 4)::DECIMAL(9, 2) AS price, DATE '1969-12-01' + (n // 100)::INT AS day,
    TIMESTAMP '1969-12-31 23:00:00.5' + to_seconds(n) AS moment, n % 3 = 0 AS flag FROM range(6000) numbers(n)"""


class Parquet(unittest.TestCase):
    def setUp(self) -> None:
        self.oracle: Any = importlib.import_module("duckdb").connect()
        self.path = self.written(ROWS)

    def written(self, query: str, options: str = "") -> Path:
        path = folder() / "rows.parquet"
        self.oracle.execute(f"COPY ({query}) TO '{path}' (FORMAT parquet, ROW_GROUP_SIZE 2048{options})")
        return path

    def assert_equals_duckdb(self, query: str, parallelism: int = 2) -> None:
        query = query.format(f"'{self.path}'")
        with self.subTest(query):
            self.assertEqual(answer(query, f"--parallelism={parallelism}"), counted(self.oracle.execute(query).fetchall()))

    def test_filters_at_the_bounds_of_row_groups(self) -> None:
        for condition in [
            "id IN (2047, 4096, NULL)",
            "id BETWEEN 2047 AND 2048 OR 5998 < id",
            "id = 1 OR ratio > 857",
            "code >= '04095' AND id <= 4096",
            "day = DATE '1969-12-21' AND small < 1",
            "moment <= '1969-12-31 23:34:08.5' AND NOT id < 2040",
        ]:
            self.assert_equals_duckdb(f"SELECT id, small, text, ratio, day, moment, flag FROM {{}} WHERE {condition}")
        self.assert_equals_duckdb("SELECT id FROM {0} WHERE id = 1 UNION ALL SELECT id FROM {0} WHERE id = 5000")

    def test_a_row_group_that_cannot_match_is_not_read(self) -> None:
        self.path = self.written("SELECT n AS id, make_timestamp_ns(n * 1000000007 + 1) AS fine FROM range(6000) numbers(n)")
        with self.path.open("r+b") as file:
            file.seek(4)
            file.write(b"\xff" * 100)
        self.assertEqual(answer(f"SELECT id FROM '{self.path}' WHERE id = 2048"), counted([[2048]]))
        self.assertEqual(answer(f"SELECT min(id) FROM '{self.path}' WHERE fine > '1970-01-01 01:00:00'"), counted([[3600]]))
        self.assertIn("as Parquet", attempt(f"SELECT id FROM '{self.path}' WHERE id = 2047").stderr)

    def test_bounds_of_text_count_only_if_the_file_names_their_order(self) -> None:
        self.path = self.written("SELECT unnest(['a', 'é']) AS s")
        content = self.path.read_bytes()
        start = -8 - int.from_bytes(content[-8:-4], "little")

        # Without its last field, `column_orders`, a footer may compare bytes with their signs. Then 'é' is the least value.
        footer = content[start:-8].removesuffix(b"\x19\x1c\x1c\0\0\0") + b"\0"
        footer = footer.replace("\2é\x18\1a".encode(), "\1a\x18\2é".encode())
        self.path.write_bytes(content[:start] + footer + len(footer).to_bytes(4, "little") + b"PAR1")
        self.assertEqual(answer(f"SELECT s FROM '{self.path}' WHERE s = 'a'"), counted([["a"]]))

    def test_groups(self) -> None:
        totals = "count(*), count(small), sum(id * 2), CAST(sum(price) AS DOUBLE), min(moment), max(ratio) FILTER (WHERE flag)"
        for keys in ["text", "small, day", "id % 2"]:
            self.assert_equals_duckdb(f"SELECT {keys}, {totals} FROM {{}} WHERE id <> 5 GROUP BY {keys}")
        self.assert_equals_duckdb("SELECT count(*) FROM {}")
        self.assert_equals_duckdb("SELECT count(*), sum(id) FROM {} WHERE id < 0")

    def test_groups_by_a_dictionary_that_differs_in_each_row_group(self) -> None:
        # The row groups have the same texts in another order, then only NULL, and then too many for a dictionary.
        name = "CASE n // 2048 WHEN 2 THEN NULL WHEN 3 THEN 'k' || n % 6144 ELSE nullif('k' || n % 5, 'k3') END"
        self.path = self.written(f"SELECT n, {name} AS name, if(n = 2500, 300, 1) AS small FROM range(10000) numbers(n)")
        for condition in ["true", "name <> 'k1'", "upper(name) = 'K2' OR n > 4000"]:
            self.assert_equals_duckdb(f"SELECT name, count(*), sum(n) FROM {{}} WHERE {condition} GROUP BY name", parallelism=1)
        self.assert_equals_duckdb("SELECT name, count(name), sum(char_length(name)) FROM {} GROUP BY name")

        # A value that doesn't fit makes the source read single rows.
        script = f"""SET 'execution.runtime-mode' = 'batch';
            SET 'table.exec.on-error' = 'dead-letters'; SET 'table.exec.dead-letters.path' = '{folder()}/bad.jsonl';
            CREATE TABLE t (name STRING, small TINYINT) {files(self.path, "parquet")}
            SELECT name, count(*), max(small) FROM t GROUP BY name"""
        expected = self.oracle.execute(f"SELECT name, count(*), max(small) FROM '{self.path}' WHERE n <> 2500 GROUP BY name").fetchall()
        for more in [[], [f"--checkpoint-dir={folder()}"]]:
            self.assertEqual(answer(script, "--parallelism=1", *more), counted(expected))

    def test_groups_by_a_column_of_json(self) -> None:
        self.path = self.written("SELECT ('[' || n % 3 || ']')::JSON AS tags FROM range(100) numbers(n)")
        self.assert_equals_duckdb("SELECT tags, count(*) FROM {} GROUP BY tags")

    def test_folders_give_columns_to_filters_and_groups(self) -> None:
        self.path = self.written(f"SELECT id, id % 3 AS part FROM ({ROWS})", ", PARTITION_BY part") / "*/*.parquet"
        self.assert_equals_duckdb("SELECT part, sum(id) FROM {} WHERE part >= 1 GROUP BY part")

    def test_more_groups_than_a_source_keeps(self) -> None:
        self.path = self.written("SELECT repeat('x', 2000) || n % 5000 AS name, n FROM range(10000) numbers(n)")
        self.assert_equals_duckdb("SELECT count(*), sum(n) FROM {} GROUP BY name")

    def test_a_bad_row_fails_alone_and_the_others_keep_their_order(self) -> None:
        query = f"SELECT flag, sum(ratio), last_value(id), sum(10 / (id - 3000)) FROM '{self.path}' WHERE id > 2100 GROUP BY flag"
        self.assertIn("rows.parquet:3001", attempt(query).stderr)

        # With checkpoints, the source sums up no floats.
        lenient = f"SET 'table.exec.on-error' = 'dead-letters'; SET 'table.exec.dead-letters.path' = '{folder()}/bad.jsonl'; {query}"
        summed, single = (run(lenient, "--parallelism=1", *more) for more in ([], [f"--checkpoint-dir={folder()}"]))
        self.assertCountEqual(summed.splitlines(), single.splitlines())

    def test_a_value_that_does_not_fit_its_column_is_still_refused(self) -> None:
        ended = attempt(f"CREATE TABLE t (id TINYINT) {files(self.path, 'parquet')} SELECT sum(id) FROM t")
        self.assertIn("rows.parquet:129", ended.stderr)

    def test_groups_through_a_kill(self) -> None:
        output = folder()
        script = f"""SET 'execution.runtime-mode' = 'batch'; CREATE TABLE o (n BIGINT, total BIGINT) {files(output, "debezium-json")}
            INSERT INTO o SELECT count(*), sum(id) FROM '{self.path}' WHERE id >= 2100"""
        run_through_kill(script, 200)
        self.assertEqual(applied(output), counted([[3900, sum(range(2100, 6000))]]))
