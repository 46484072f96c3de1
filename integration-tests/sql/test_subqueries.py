"""Subqueries, set operations and grouping sets: what random queries don't show.

Run as a program with a name, this writes a golden savepoint. Never replace one.
"""

import shutil
import sys
import unittest

from engines import HERE, answer, applied, attempt, counted, files, folder, run, run_through_kill, saved
from test_edits import AFTER, BEFORE, copy, run_until, savepoint, script

VIEWS = """CREATE VIEW a (k, v) AS VALUES (1, 10), (2, 20), (2, 20), (3, NULL), (NULL, 50);
    CREATE VIEW b (k, v) AS VALUES (1, 10), (2, 20), (2, 21), (NULL, 7);
"""
TOPIC = "'connector' = 'kafka', 'topic' = 't', 'properties.bootstrap.servers' = '127.0.0.1:9', 'format' = 'json'"
STREAMS = f"""CREATE TABLE s (k INT, v INT, t TIMESTAMP(3), WATERMARK FOR t AS t) WITH ({TOPIC});
    CREATE VIEW w AS SELECT * FROM TUMBLE(TABLE s, DESCRIPTOR(t), INTERVAL '1' HOUR);
    CREATE TABLE appended (k INT) WITH ({TOPIC.replace("'t'", "'o'")});
    INSERT INTO appended """
SAME_WINDOW = "r.window_start = l.window_start AND r.window_end = l.window_end"

ANSWERS: dict[str, list[tuple[object, ...]]] = {
    "SELECT k FROM a WHERE (k, v) IN (SELECT k, v FROM b)": [(1,), (2,), (2,)],
    "SELECT k, (k, v) NOT IN (SELECT k, v FROM b) FROM a WHERE k IS NULL OR k <> 2": [(1, False), (3, None), (None, True)],
    "SELECT (SELECT count(*) FROM b WHERE b.k = a.k AND a.v > 10) FROM a": [(0,), (2,), (2,), (0,), (0,)],
    "SELECT (SELECT b.v - a.v FROM b WHERE b.k = a.k) FROM a WHERE k <> 2": [(0,), (None,)],
    "SELECT EXISTS (SELECT max(v) FROM b WHERE FALSE), EXISTS (SELECT 1 FROM b WHERE FALSE)": [(True, False)],
    "SELECT k FROM a WHERE k IN (SELECT k FROM b WHERE v > (SELECT min(v) FROM a))": [(2,), (2,)],
    "SELECT a.k FROM a JOIN b ON a.k = b.k AND b.v = (SELECT max(v) FROM b)": [(2,), (2,)],
    "SELECT sum(CASE WHEN k IN (SELECT 1) THEN v END), sum(CASE WHEN k IN (SELECT 2) THEN v END) FROM a": [(10, 40)],
    "SELECT v FROM a ORDER BY (SELECT count(*) FROM b WHERE b.k = a.k) DESC, k LIMIT 1": [(20,)],
    "SELECT 2e0 < ANY (SELECT x FROM (VALUES (3e0), (CAST('NaN' AS DOUBLE))) t (x))": [(True,)],
    "SELECT * FROM a, a c WHERE a.k = 1 AND c.k = 1 EXCEPT SELECT * FROM b, b c WHERE b.k = 2": [(1, 10, 1, 10)],
    "SELECT k FROM a EXCEPT ALL SELECT k FROM b INTERSECT SELECT 2": [(1,), (2,), (3,), (None,)],
    "SELECT k, count(*), sum(1) FROM a WHERE FALSE GROUP BY ROLLUP (k)": [(None, 0, None)],
    "SELECT count(*) FROM a GROUP BY GROUPING SETS ((), ())": [(5,), (5,)],
    "SELECT k, GROUPING_ID(k, v) FROM b WHERE v = 10 GROUP BY GROUPING SETS (ROLLUP (k), (v))": [(1, 1), (None, 3), (None, 2)],
    "SELECT k, rank() OVER (ORDER BY sum(v) DESC) FROM b GROUP BY k": [(2, 1), (1, 2), (None, 3)],
    "SELECT k, sum(v) * 100 / sum(sum(v)) OVER () FROM b GROUP BY k HAVING k > 0": [(1, 19), (2, 80)],
    "SELECT (SELECT 1 EXCEPT SELECT 9), (SELECT 2 EXCEPT SELECT 9)": [(1, 2)],
    "SELECT (SELECT count(*) FROM b WHERE b.k = a.k), count(*) FROM a GROUP BY (SELECT count(*) FROM b WHERE b.k = a.k)": [
        (0, 2), (1, 1), (2, 2),
    ],
    "SELECT k FROM a WHERE k = 1 OR 2 / (k - 1) IN (SELECT k FROM b)": [(1,), (2,), (2,), (3,)],
    "SELECT k FROM a WHERE EXISTS (SELECT 1 FROM b WHERE a.k <> 1 AND b.k = 2 / (a.k - 1))": [(2,), (2,), (3,)],
    "SELECT sum(CASE k WHEN 1 THEN 0 ELSE (SELECT count(*) FROM b WHERE b.k = 2 / (a.k - 1)) END) FROM a": [(5,)],
    "SELECT k FROM a WHERE EXISTS (SELECT DISTINCT v FROM b WHERE b.k > a.k LIMIT 1)": [(1,)],
    "SELECT k FROM a WHERE ROW(k, v) IN (SELECT k, v FROM b)": [(1,), (2,), (2,)],
    "SELECT k, (k, v - 43) IN (SELECT k, v FROM b) FROM a WHERE v <> 20": [(1, False), (None, None)],
    "SELECT (3, 7) IN (SELECT k, v FROM b), (3, 8) IN (SELECT k, v FROM b)": [(None, False)],
    "SELECT (SELECT CARDINALITY(COLLECT(v)) FROM b WHERE b.k = a.k) FROM a WHERE k = 3": [(0,)],
}

MISTAKES = {
    "SELECT (SELECT v FROM b WHERE b.k = a.k) FROM a": "line 3, column 9 stands for one value, but has 2 rows",
    "SELECT (SELECT count(*) FROM b WHERE b.k < a.k) FROM a": "line 3, column 9: a subquery with an aggregate can only compare",
    "SELECT (SELECT v FROM b WHERE b.k < a.k) FROM a": "write a LEFT JOIN",
    "SELECT (SELECT sum(b.v * a.v) FROM b) FROM a": "write a JOIN with a GROUP BY",
    "SELECT k FROM a WHERE EXISTS (SELECT 1 FROM b JOIN b c ON c.k = a.k)": "compare them in its last WHERE",
    "SELECT k FROM a WHERE EXISTS (SELECT 1 FROM b WHERE EXISTS (SELECT 1 FROM b c WHERE c.v = a.v))": "can't use 'v'",
    "SELECT k FROM a GROUP BY k HAVING EXISTS (SELECT 1 FROM b WHERE b.k = a.v)": "after a GROUP BY only the keys",
    "SELECT k FROM a WHERE k IN (SELECT k, v FROM b)": "has 2 columns, and is compared with 1",
    "SELECT 1, (SELECT k, v FROM b)": "line 3, column 12: a subquery that stands for a value has one column",
    "SELECT 1, (SELECT k FROM a EXCEPT SELECT 9)": "line 3, column 12 stands for one value",
    "SELECT * FROM a, b WHERE EXISTS (SELECT 1 FROM a JOIN b USING (k))": "give it another alias",
    "SELECT k FROM a WHERE k IN (SELECT ARRAY[k] FROM b)": "CAST",
    "SELECT a.k FROM a LEFT JOIN b ON b.k IN (SELECT 1)": "apply it to one side before the join",
    "SELECT x FROM a, UNNEST((SELECT ARRAY_AGG(k) FROM b)) u (x)": "select that as a column first",
    "SELECT k FROM a WHERE k = ANY (ARRAY[1])": "ARRAY_CONTAINS",
    "CREATE TABLE c (k INT, n AS (SELECT 1)) WITH ('connector' = 'datagen'); SELECT n FROM c": "a subquery can't be used here",
    "SELECT (VALUES (1)) FROM a": "write the value itself",
    "SELECT 1 FROM a GROUP BY GROUPING SETS (k, GROUPING SETS (v))": "list all sets in the outer one",
    "SELECT k FROM a EXCEPT SELECT k, v FROM b": "different numbers of columns",
    "SELECT 1 FROM a GROUP BY CUBE (" + "k, " * 10 + "v)": "at most 1024 grouping sets",
    "SELECT " + "1 NOT IN (SELECT 1 WHERE " * 12 + "TRUE" + ")" * 12: "200",
    "SELECT n, rank() OVER (ORDER BY k) FROM (SELECT k, count(*) n FROM a GROUP BY k) GROUP BY k": "not in GROUP BY",
}

FINAL_ON_STREAMS = [
    "SELECT k FROM s WHERE k IN (SELECT v FROM s)",
    "SELECT k FROM s l WHERE EXISTS (SELECT 1 FROM s r WHERE r.k = l.k AND r.v > l.v)",
    "SELECT k FROM s l WHERE NOT EXISTS (SELECT 1 FROM s r WHERE r.k = l.v AND r.t BETWEEN l.t AND l.t + INTERVAL '1' HOUR)",
    f"SELECT k FROM w l WHERE k NOT IN (SELECT v FROM w r WHERE {SAME_WINDOW})",
    "SELECT k FROM w WHERE (k, v, window_start, window_end) NOT IN (SELECT v, k, window_start, window_end FROM w)",
    f"SELECT k FROM w l WHERE v = (SELECT max(v) FROM w r WHERE {SAME_WINDOW})",
    "SELECT k FROM s INTERSECT ALL SELECT v FROM s",
    "SELECT k FROM (SELECT k, window_start, window_end FROM w EXCEPT SELECT v, window_start, window_end FROM w)",
    "SELECT k FROM w GROUP BY window_start, window_end, CUBE (k, v)",
    "SELECT k FROM s GROUP BY TUMBLE(t, INTERVAL '1' HOUR), ROLLUP (k)",
]

EXCEPT = "SELECT k, v, v FROM e WHERE v < 3 EXCEPT ALL SELECT k, v - 3, v - 3 FROM e WHERE v = 4"
EXISTS = "SELECT k, v, w FROM e l WHERE EXISTS (SELECT 1 FROM e r WHERE r.k = l.k AND r.v > l.v + 2)"
ROLLUP = "SELECT k, count(*), sum(v) FROM e GROUP BY ROLLUP (k)"

# A query for each kind of state, and a line that needs what it stored.
STEPS = {
    EXISTS: "+I[a, 1, 7]",
    "SELECT k, v, w FROM e WHERE w NOT IN (SELECT v + 3 FROM e)": "-D[a, 1, 7]",
    "SELECT k, v, (SELECT sum(v) FROM e r WHERE r.k = l.k) FROM e l": "+U[a, 1, 7]",
    "SELECT k, v, (SELECT v FROM e r WHERE r.w = l.w - 2) FROM e l WHERE v = 4": "+I[a, 4, 1]",
    EXCEPT: "-D[a, 1, 1]",
    "SELECT k, v * 2, 0 FROM e INTERSECT SELECT k, v, 0 FROM e": "+I[a, 4, 0]",
    ROLLUP: "+U[NULL, 5, 12]",
}


def refusal(before: str, after: str) -> str:
    ended = attempt(script(AFTER, after), f"--restore={savepoint(before)}", f"--checkpoint-dir={folder()}")
    assert ended.returncode == 1, ended.stderr
    return ended.stderr


class Subqueries(unittest.TestCase):
    def test_answers(self) -> None:
        for query, rows in ANSWERS.items():
            with self.subTest(query):
                self.assertEqual(answer(VIEWS + query), counted(rows))

    def test_mistakes_say_what_to_write(self) -> None:
        for query, words in MISTAKES.items():
            with self.subTest(query):
                ended = attempt(VIEWS + query)
                self.assertEqual(ended.returncode, 1)
                self.assertIn(words, ended.stderr)

    def test_results_are_final_where_they_can_be(self) -> None:
        for query in FINAL_ON_STREAMS:
            with self.subTest(query):
                run(STREAMS + query, "--check")

        changing = attempt(STREAMS + "SELECT k FROM s WHERE k NOT IN (SELECT v FROM s)", "--check")
        self.assertIn("only appends", changing.stderr)

    def test_a_list_before_not_in_has_a_key(self) -> None:
        self.assertNotIn("no key", attempt(VIEWS + "SELECT k FROM a WHERE (k, v) NOT IN (SELECT k, v FROM b)").stderr)

    def test_a_sum_of_floats_equals_itself_in_any_order(self) -> None:
        rows = saved("k,v\n" + "".join(f"{number % 3},{1 / number}\n" for number in range(1, 3000)), "rows.csv")
        other_order = f"(SELECT * FROM '{rows}' ORDER BY v LIMIT 5000)"
        query = f"SELECT count(*) FROM (SELECT sum(v) s FROM '{rows}' GROUP BY k) WHERE s IN (SELECT sum(v) FROM {other_order} GROUP BY k)"
        self.assertEqual(answer(query), counted([(3,)]))

    def test_a_hot_key_passes_a_kill_with_little_memory(self) -> None:
        rows = saved("".join(f"0,{number}\n" for number in range(6000)), "rows.csv")
        text = f"CREATE TABLE e (k BIGINT, v BIGINT) {files(rows, 'csv')}"
        queries = {
            "SELECT k FROM e l WHERE NOT EXISTS (SELECT 1 FROM e r WHERE r.k = l.k AND r.v % 2000 = 999 AND r.v > l.v)": 1001,
            "SELECT k FROM e WHERE k IN (SELECT k FROM e WHERE v > 5000)": 6000,
            "SELECT k FROM e EXCEPT ALL SELECT k FROM e WHERE v % 3 = 0": 4000,
        }

        outputs = [folder() for _ in queries]
        for number, (query, output) in enumerate(zip(queries, outputs, strict=True)):
            text += f"CREATE TABLE q{number} (k BIGINT) {files(output, 'debezium-json')} INSERT INTO q{number} {query};"
        run_through_kill(text, 1500, "--state-backend=rocksdb", "--state-memory=1", after=6)
        self.assertEqual([applied(output) for output in outputs], [{("0",): count} for count in queries.values()])

    def test_the_golden_savepoint_resumes(self) -> None:
        lines = [f"q{number}> {line}" for number, line in enumerate(STEPS.values(), 1)]
        run_until(script(AFTER, *STEPS), lines, f"--restore={copy(HERE / 'golden/with-subqueries')}", "--parallelism=3")

    def test_edits_that_would_misread_the_state_are_refused(self) -> None:
        first, _, second = EXCEPT.partition(" EXCEPT ALL ")
        for before, after, words in [
            (EXISTS, EXISTS.replace("+ 2", "+ 1"), "q1/subquery/join"),
            (EXISTS, EXISTS.replace("EXISTS", "NOT EXISTS"), "q1/subquery/join"),
            ("SELECT k, v, w FROM e", EXISTS, "lacks the rows of 'e'"),
            (EXCEPT, f"{second} EXCEPT ALL {first}", "q1/except"),
            (EXCEPT.replace(" - 3", ""), f"{second} EXCEPT ALL {first}".replace(" - 3", ""), "the first query, of 'e' where v < 3"),
            (EXCEPT, EXCEPT.replace(" ALL", ""), "q1/except"),
            (ROLLUP, ROLLUP.replace("ROLLUP (k)", "GROUPING SETS ((), (k))"), "grouping sets"),
        ]:
            with self.subTest(after):
                self.assertIn(words, refusal(before, after))

    def test_a_further_column_resumes(self) -> None:
        stopped = savepoint(EXISTS.replace("k, v, w", "k, v, 0"))
        run_until(script(AFTER, EXISTS), ["q1> +I[a, 1, NULL]", "didn't store"], f"--restore={stopped}")


if __name__ == "__main__":
    shutil.copytree(run_until(script(BEFORE, *STEPS), ["q0> +I[a, 2, 8]"], "--parallelism=2"), HERE / "golden" / sys.argv[1])
