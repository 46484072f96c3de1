"""The planner finds the keys of joins, and a job keeps the plan of its saved state."""

import shutil
import sqlite3
import unittest

from engines import HERE, answer, attempt, counted, files, saved
from test_edits import copy, run_until, script
from test_golden import released

ROWS = [(None if number % 5 == 0 else number % 7, number % 4, number) for number in range(12)]
AS_WRITTEN = "SET 'table.exec.join-plan' = 'as-written';"
KEPT = "keeps the plan of its saved state"

# Each with the number of its joins that have no key.
JOINS = {
    "t a FULL JOIN t b ON a.i IS NOT DISTINCT FROM b.i": 0,
    "t a LEFT JOIN t b ON a.i IS NOT DISTINCT FROM b.i AND NULLIF(a.j, 0) = NULLIF(b.j, 0)": 0,
    "t a JOIN t b ON a.i = b.i OR (b.i IS NULL AND a.i IS NULL)": 0,
    "t a, t b WHERE (a.i = b.i AND a.j = 1) OR (b.j = 2 AND b.i = a.i)": 0,
    "t a, t b WHERE a.i = b.i OR a.i IS NULL": 1,
    "t a, t b, t c WHERE a.n = c.i AND b.n = c.j": 0,
    "t a, (SELECT j, count(*) n FROM t GROUP BY j) b, t c WHERE b.j = a.j + c.j AND a.i IS NOT DISTINCT FROM c.i": 0,
    "t a, t b, t c, t d WHERE a.n = c.j AND b.n = d.i AND a.n < b.n": 1,
    "t a, t b, t c WHERE b.n = c.i": 1,
    "t a JOIN t b ON a.i IS NOT DISTINCT FROM b.i + 1": 0,
    "t a LEFT JOIN t b ON a.j <> 0 AND (a.n / a.j) IS NOT DISTINCT FROM b.i": 1,
}

COMMAS = "SELECT a.k, a.v, b.v FROM e a, e b, e c WHERE a.v = c.v AND b.v = c.w"
NULLABLE = "SELECT a.k, a.v, b.v FROM e a JOIN e b ON a.v IS NOT DISTINCT FROM b.w"
DISTINCT = "SELECT k, count(*), count(DISTINCT v) FROM e GROUP BY k"
VERSIONS = "SELECT l.k, l.v, r.v FROM e l JOIN e FOR SYSTEM_TIME AS OF l.t r ON l.k = r.k"
QUERIES = (COMMAS, NULLABLE, DISTINCT, VERSIONS)

BEFORE = "".join(f"a,{value},-1,{value}\n" for value in range(40))
AFTER = "a,35,38,50\nz,0,0,99000\n"
RESULTS = ["q1> +I[a, 35, 38]", "q2> +I[a, 38, 35]", "q3> +U[a, 41, 40]", "q4> +I[a, 37, 37]"]

# The row after the savepoint changes one of 40 counts. Each query has a line that needs the others.
COUNTS = "(SELECT k, v, count(*) c FROM e GROUP BY k, v) q"
OVER_CHANGES = {
    f"SELECT k, v, c FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY k ORDER BY c, v) n FROM {COUNTS}) r WHERE n <= 36": "q5> +U[a, 36, 1]",
    f"SELECT k, max(v), min(v) FROM {COUNTS} WHERE c = 1 AND v <= 35 GROUP BY k": "q6> +U[a, 34, 0]",
    f"SELECT q.k, q.v, q.c FROM {COUNTS} JOIN (SELECT k FROM e WHERE v = 0) o ON q.k = o.k": "q7> -U[a, 35, 1]",
}


class JoinPlans(unittest.TestCase):
    def test_answers_stay_the_same_and_only_joins_without_a_key_get_a_warning(self) -> None:
        text = "".join(f"{'' if i is None else i},{j},{n}\n" for i, j, n in ROWS)
        table = f"CREATE TABLE t (i INT, j BIGINT, n BIGINT) {files(saved(text, 'rows.csv'), 'csv')}"
        peer = sqlite3.connect(":memory:")
        self.addCleanup(peer.close)
        peer.execute("CREATE TABLE t (i, j, n)").executemany("INSERT INTO t VALUES (?, ?, ?)", ROWS)

        for join, keyless in JOINS.items():
            query = f"SELECT a.n AS x, b.n AS y, b.j FROM {join}"
            self.assertEqual(answer(table + query, "--parallelism=2"), counted(peer.execute(query)), join)
            self.assertEqual(attempt(table + query, "--check").stderr.count("has no key"), keyless, join)

    def test_tables_keep_their_order_for_an_interval_or_a_condition_on_three(self) -> None:
        for condition in [
            "a.k = c.k AND b.t BETWEEN a.t AND a.t AND c.t BETWEEN b.t AND b.t",
            "a.v = c.v AND b.w = 1 OR a.v = c.v AND b.w = 2",
        ]:
            text = script("", f"SELECT a.k, b.v, c.w FROM e a, e b, e c WHERE {condition}")
            warnings = attempt(text, "--check").stderr
            self.assertEqual((warnings.count("has no key"), "of 'e' with 'e' has no key" in warnings), (1, True), warnings)

    def test_a_savepoint_of_the_plan_as_written_keeps_that(self) -> None:
        first = run_until(AS_WRITTEN + script(BEFORE, *QUERIES), ["[a, 40, 40]"])
        options = [f"--restore={first}", "--state-backend=rocksdb", "--workers=2", "--parallelism=2"]
        later = run_until(script(AFTER, *QUERIES), [*RESULTS, KEPT], *options)
        run_until(script("a,36,39,99000\n", *QUERIES), ["q1> +I[a, 36, 39]", KEPT], f"--restore={later}")

    def test_a_released_savepoint_keeps_its_plan_and_gets_pages(self) -> None:
        golden = HERE / "golden/0.1.1-large-keys"
        queries = (*QUERIES, *OVER_CHANGES)
        if not golden.exists():
            shutil.copytree(run_until(script(BEFORE, *queries), ["[a, 40, 40]", "q7> +I[a, 39, 1]"], program=released()), golden)

        options = [f"--restore={copy(golden)}", "--state-backend=rocksdb", "--parallelism=3"]
        run_until(script(AFTER, *queries), [*RESULTS, *OVER_CHANGES.values(), KEPT], *options)

    def test_a_savepoint_with_pages_keeps_the_plan_by_keys(self) -> None:
        golden = HERE / "golden/with-pages"
        if not golden.exists():
            shutil.copytree(run_until(script(BEFORE, *QUERIES), ["[a, 40, 40]"], "--state-backend=rocksdb"), golden)
        for kept in (golden, HERE / "golden/0.1.2-pages"):
            run_until(script(AFTER, *QUERIES), RESULTS, f"--restore={copy(kept)}", "--workers=2", "--parallelism=3")

        refused = attempt(AS_WRITTEN + script(AFTER, *QUERIES), f"--restore={copy(golden)}")
        self.assertRegex(refused.stderr, "(?s)'by-keys'.*could not resume.*matches NULL in 1 of its keys")
