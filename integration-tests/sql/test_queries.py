"""Each kind of step gives DuckDB's rows: as a final answer, as changes, at several parallelisms and through a kill."""

import importlib
import random
import unittest
from datetime import datetime, timedelta

from engines import answer, applied, counted, files, folder, run, run_through_kill, saved

COLUMNS = "id BIGINT, k BIGINT, v BIGINT, t TIMESTAMP(3)"
MINUTE = "INTERVAL '1' MINUTE"
BOUNDS = "window_start, window_end"
TOTALS = "count(*), sum(v), min(v), count(DISTINCT v) FILTER (WHERE v > 3)"
NEAR = "b.t BETWEEN a.t - INTERVAL '4' SECOND AND a.t + INTERVAL '2' SECOND"
SAME_WINDOW = "a.window_start = b.window_start AND a.window_end = b.window_end"
SUMS = "(SELECT k, sum(v) AS s FROM a GROUP BY k) q"


def top(columns: str, over: str, rows: str, limit: int) -> str:
    return f"SELECT {columns} FROM (SELECT *, ROW_NUMBER() OVER ({over}) AS n FROM {rows}) WHERE n <= {limit}"


QUERIES = [
    "SELECT id, 100 % v FROM a WHERE v <> 0 AND 100 % v > 0 UNION ALL SELECT DISTINCT k, v FROM b",
    f"SELECT k, {TOTALS} FROM a GROUP BY k HAVING sum(v) % 2 = 0",
    f"SELECT s % 3, count(*), max(s), count(DISTINCT s) FROM {SUMS} GROUP BY s % 3",
    "SELECT count(*), sum(v) FROM a WHERE v > 99",
    "SELECT id FROM a WHERE v = 3 UNION ALL SELECT k FROM a UNION ALL SELECT v FROM a WHERE k = 2",
    "SELECT id FROM a WHERE v = 3 UNION ALL SELECT v FROM a WHERE k = 2",
    "SELECT v, count(*) FROM a GROUP BY k, k, v",
    *(f"SELECT k, {BOUNDS}, {TOTALS} FROM {rows} GROUP BY k, {BOUNDS}" for rows in ("ta", "hops", "steps", "visits")),
    "SELECT id, window_end FROM hops UNION ALL SELECT id, window_end FROM steps",
    f"SELECT {BOUNDS}, max(c) FROM (SELECT {BOUNDS}, count(*) c FROM hops GROUP BY k, {BOUNDS}) GROUP BY {BOUNDS}",
    top("id, n", "PARTITION BY k ORDER BY v DESC, id", "a", 3),
    top("id, n", f"PARTITION BY {BOUNDS} ORDER BY v, id", "ta", 2),
    top("k, s, n", "ORDER BY s DESC, k", SUMS, 4),
    *(top("id", f"PARTITION BY k ORDER BY t {order}", "a", 1) for order in ("ASC", "DESC")),
    f"SELECT k, s FROM {SUMS} ORDER BY s, k LIMIT 5",
    *(f"SELECT a.id, b.id FROM a {kind} JOIN b ON a.k = b.k AND {NEAR}" for kind in ("", "LEFT", "FULL")),
    f"SELECT a.id, b.id FROM ta a FULL JOIN tb b ON a.k = b.k AND {SAME_WINDOW} AND a.v > b.v",
    "SELECT a.id, b.id FROM a RIGHT JOIN b ON a.k = b.k AND a.v = b.v AND a.id < b.id",
    f"SELECT q.k, s, id FROM {SUMS} FULL JOIN b ON q.k = b.k AND s % 10 = b.v",
    "SELECT a.id, b.id FROM a LEFT JOIN b FOR SYSTEM_TIME AS OF a.t ON a.k = b.k",
    "SELECT a.id, b.id FROM a JOIN b FOR SYSTEM_TIME AS OF a.t ON a.k = b.k WHERE b.v > 4",
    "SELECT a.id, b.id FROM a LEFT JOIN b FOR SYSTEM_TIME AS OF PROCTIME() ON a.k = b.id AND b.v > 4",
]

# Each view of windows, and how DuckDB gets the same rows.
BUCKET = f"time_bucket({MINUTE}, t)"
VIEWS = {
    **{
        f"t{table}": (
            f"TUMBLE(TABLE {table}, DESCRIPTOR(t), {MINUTE})",
            f"SELECT *, {BUCKET} window_start, window_start + {MINUTE} window_end FROM {table}",
        )
        for table in "ab"
    },
    "hops": (
        f"HOP(TABLE a, DESCRIPTOR(t), {MINUTE}, INTERVAL '3' MINUTE)",
        f"SELECT *, {BUCKET} - range * {MINUTE} window_start, window_start + 3 * {MINUTE} window_end FROM a, range(3)",
    ),
    "steps": (
        f"CUMULATE(TABLE a, DESCRIPTOR(t), {MINUTE}, INTERVAL '3' MINUTE)",
        f"""SELECT *, time_bucket(3 * {MINUTE}, t) window_start, window_start + range * {MINUTE} window_end
            FROM a, range(4) WHERE t < window_end""",
    ),
    "visits": (
        "SESSION(TABLE a PARTITION BY k, DESCRIPTOR(t), INTERVAL '15' SECOND)",
        """SELECT *, min(t) OVER w window_start, max(t) OVER w + INTERVAL 15 SECOND window_end FROM (
            SELECT *, count(*) FILTER (gap > INTERVAL 15 SECOND) OVER (PARTITION BY k ORDER BY t) visit FROM (
            SELECT *, t - lag(t) OVER (PARTITION BY k ORDER BY t) gap FROM a)) WINDOW w AS (PARTITION BY k, visit)""",
    ),
}


def data(seed: str) -> str:
    """Returns rows that are up to 10 s out of order, with NULLs, and with times on all bounds."""
    dice = random.Random(seed)
    values = ["", *range(10)]
    return "".join(
        f"{id},{dice.choice(values)},{dice.choice(values)},{datetime(2024, 1, 1) + timedelta(seconds=2 * id)}\n"
        for id in sorted(range(1500), key=lambda id: id + 5 * dice.random())
    )


def for_duckdb(query: str) -> str:
    if "AS OF a.t" in query:
        return query.replace("FROM a", "FROM a ASOF").replace("FOR SYSTEM_TIME AS OF a.t ON", "ON a.t >= b.t AND")
    return query.replace("FOR SYSTEM_TIME AS OF PROCTIME()", "")


class Queries(unittest.TestCase):
    def setUp(self) -> None:
        oracle = importlib.import_module("duckdb").connect()
        oracle.sql("SET default_null_order = 'nulls_first_on_asc_last_on_desc'")
        self.tables = ""
        for table, key in (("a", ""), ("b", ", PRIMARY KEY (k) NOT ENFORCED")):
            path = saved(data(table), "rows.csv")
            oracle.sql(f"CREATE TABLE {table} ({COLUMNS}); COPY {table} FROM '{path}' (HEADER false)")
            watermark = "WATERMARK FOR t AS t - INTERVAL '10' SECOND"
            self.tables += f"CREATE TABLE {table} ({COLUMNS}, {watermark}{key}) {files(path, 'csv')}"
        for view, (ours, theirs) in VIEWS.items():
            oracle.sql(f"CREATE VIEW {view} AS {theirs}")
            self.tables += f"CREATE VIEW {view} AS SELECT * FROM TABLE({ours});"

        results = [oracle.sql(for_duckdb(query)) for query in QUERIES]
        self.expected = [counted(result.fetchall()) for result in results]
        self.types = [["BIGINT" if "INT" in str(kind) else "TIMESTAMP" for kind in result.types] for result in results]

    def test_final_answers(self) -> None:
        for query, expected in zip(QUERIES, self.expected, strict=True):
            with self.subTest(query):
                self.assertTrue(answer(self.tables + query, "--parallelism=2") == expected)

    def test_changes(self) -> None:
        for option in ("--parallelism=1", "--parallelism=7", "--state-backend=rocksdb", "--workers=2", "kill"):
            outputs = [folder() for _ in QUERIES]
            script = self.tables
            for number, query in enumerate(QUERIES):
                columns = ", ".join(f"c{index} {kind}" for index, kind in enumerate(self.types[number]))
                script += f"CREATE TABLE q{number} ({columns}) {files(outputs[number], 'debezium-json')}"
                script += f"INSERT INTO q{number} {query};"

            if option == "kill":
                run_through_kill(script, rate=40)
            else:
                run("SET 'parallelism.default' = '2';" + script, option)
            rows = zip(QUERIES, outputs, self.expected, strict=True)
            self.assertEqual([query for query, output, expected in rows if applied(output) != expected], [], option)
