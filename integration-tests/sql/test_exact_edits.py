"""After an edit, each row that changes is right or NULL. Otherwise the edit is refused, and the message has the way out."""

from engines import attempt, files, folder
from test_changes import PAIRS, UPSERTS, WithTables
from test_edits import run_until

PRINT = "CREATE TABLE o (k BIGINT, x BIGINT, y BIGINT) WITH ('connector' = 'print');"
TOTALS = "INSERT INTO o SELECT k % 2, count(*), sum(v) FROM s GROUP BY k % 2"


class ExactEdits(WithTables):
    def setUp(self) -> None:
        super().setUp()
        self.tables = self.topic("s", PAIRS, UPSERTS) + PRINT
        self.upsert("s", (2, 10), (4, 20))

    def refusal(self, statements: str, savepoint: str) -> str:
        ended = attempt(self.tables + statements, f"--restore={savepoint}", f"--checkpoint-dir={folder()}")
        self.assertEqual(ended.returncode, 1)
        return ended.stderr

    def test_another_last_condition_is_refused(self) -> None:
        copy = "INSERT INTO o SELECT k, v, 0 FROM s"
        stopped = run_until(self.tables + copy, ["+I[4, 20, 0]"])
        self.assertIn("may never change again", self.refusal(copy + " WHERE v > 25", stopped))

        stopped = run_until(self.tables + TOTALS, ["+U[0, 2, 30]"])
        self.assertIn("may never change again", self.refusal(TOTALS + " HAVING max(v) > 0", stopped))

    def test_a_running_total_is_dropped_only_on_request(self) -> None:
        stopped = run_until(self.tables + TOTALS, ["+U[0, 2, 30]"])
        edited = TOTALS.replace("sum(v)", "max(v)")
        self.assertIn("drops the running totals of sum(v)", self.refusal(edited, stopped))

        self.upsert("s", (4, 21), (1, 5))
        lines = ["+U[0, 2, NULL]", "+I[1, 1, 5]"]
        run_until(self.tables + edited, lines, f"--restore={stopped}", "--allow-non-restored-state")

    def test_a_copy_of_a_stored_value_has_its_past(self) -> None:
        rows = "SELECT k, v AS x, 0 AS y FROM s"
        ranked = f"INSERT INTO o SELECT k, n, y FROM (SELECT *, ROW_NUMBER() OVER (ORDER BY x DESC) AS n FROM ({rows}) r) t WHERE n <= 2"
        summed = f"INSERT INTO o SELECT 0, sum(x), sum(y) FROM ({rows}) r"
        stopped = [run_until(self.tables + ranked, ["[2, 2, 0]", "[4, 1, 0]"]), run_until(self.tables + summed, ["[0, 30, 0]"])]

        self.upsert("s", (6, 15))
        run_until(self.tables + ranked.replace("0 AS y", "v AS y"), ["+U[6, 2, 15]"], f"--restore={stopped[0]}")
        allowed = [f"--restore={stopped[1]}", "--allow-non-restored-state"]
        run_until(self.tables + summed.replace("0 AS y", "v AS y"), ["+U[0, 45, 45]"], *allowed)

    def test_a_copy_has_that_past_behind_other_steps_too(self) -> None:
        rows = "SELECT k, v AS x, 0 AS y FROM s"
        joined = f"SELECT r.k, r.x, r.y FROM ({rows}) r JOIN s b ON r.k = b.k"
        united = f"{rows} WHERE k < 3 UNION ALL {rows} WHERE k >= 3"
        ranked = "INSERT INTO o SELECT k, n, y FROM (SELECT *, ROW_NUMBER() OVER (ORDER BY x DESC) AS n FROM ({}) j) t WHERE n <= 2"
        scripts = [self.tables + ranked.format(below) for below in (joined, united)]
        stopped = [run_until(script, ["[2, 2, 0]", "[4, 1, 0]"]) for script in scripts]

        self.upsert("s", (6, 15))
        for script, savepoint in zip(scripts, stopped, strict=True):
            run_until(script.replace("0 AS y", "v AS y"), ["[6, 2, 15]"], f"--restore={savepoint}")

    def test_equal_totals_are_two_keys_as_in_earlier_savepoints(self) -> None:
        totals = "SELECT sum(x) AS a, sum(y) AS b FROM (SELECT k, v AS x, v AS y FROM s) r GROUP BY k % 2"
        grouped = "INSERT INTO o SELECT {}, count(*) FROM (" + totals + ") g GROUP BY {}"
        stopped = run_until(self.tables + grouped.format("a, b", "a, b"), ["[30, 30, 1]"])
        self.assertIn("its key was (sum(v), sum(v))", self.refusal(grouped.format("a, a AS c", "a"), stopped))

    def test_another_value_with_the_same_name_is_refused(self) -> None:
        sizes = "SELECT c, count(*) AS n FROM (SELECT count(*) AS c FROM s GROUP BY k % 2) g GROUP BY c"
        totals = "INSERT INTO o SELECT 0, {} FROM (" + sizes + ") h"
        stopped = run_until(self.tables + totals.format("sum(c), max(n)"), ["[0, 2, 1]"])

        refusal = self.refusal(totals.format("sum(n), max(c)"), stopped)
        self.assertIn("its source of sum(count(*)) was level 2, level 4 and is level 3, level 4 now", refusal)
        self.upsert("s", (1, 5))
        run_until(self.tables + totals.format("max(n), sum(c)"), ["[0, 1, 3]"], f"--restore={stopped}")

    def test_a_namesake_in_an_order_or_a_condition_is_refused(self) -> None:
        sizes = "(SELECT c, count(*) AS n FROM (SELECT count(*) AS c FROM s GROUP BY k % 2) g GROUP BY c) h"
        for query in [
            f"SELECT 0, c, n FROM {sizes} ORDER BY ? DESC LIMIT 1",
            f"SELECT 0, c, n FROM {sizes} WHERE ? > 0",
            f"SELECT 0, c, n FROM {sizes} LEFT JOIN s z ON c = z.k AND ? > z.v",
            f"SELECT 0, c, n FROM {sizes} WHERE ? > 0 UNION ALL SELECT 1, k, v FROM s",
        ]:
            stopped = run_until(f"{self.tables} INSERT INTO o {query.replace('?', 'c')}", ["[0, 2, 1]"])
            self.assertIn("its source of", self.refusal(f"INSERT INTO o {query.replace('?', 'n')}", stopped))

    def test_a_total_takes_no_further_branch_over_a_table_that_was_read(self) -> None:
        place = folder()
        (place / "1").write_text("5\n")
        self.tables += "CREATE TABLE a (v BIGINT) " + files(place, "csv", ", 'source.monitor-interval' = '50 ms'")

        def total(branches: int) -> str:
            return f"INSERT INTO o SELECT 0, count(*), sum(v) FROM ({' UNION ALL '.join(['SELECT v FROM a'] * branches)}) r"

        stopped = run_until(self.tables + total(2), ["[0, 2, 10]"])
        self.assertIn("has a new input, and lacks the rows of 'a'", self.refusal(total(3), stopped))
        run_until(self.tables + total(1), ["keeps what it has of 'a' and 'a'"], f"--restore={stopped}")

    def test_columns_of_unions_with_one_name_are_told_apart(self) -> None:
        unions = ["SELECT v AS x, v AS y FROM s UNION ALL SELECT k, v FROM s", "SELECT v AS x, k AS y FROM s UNION ALL SELECT k, k FROM s"]
        rows = " UNION ALL ".join(f"SELECT * FROM ({union}) u{number}" for number, union in enumerate(unions))
        totals = "INSERT INTO o SELECT 0, {} FROM (" + rows + ") r"
        self.upsert("s", (6, 1))
        stopped = run_until(self.tables + totals.format("sum(x), max(y)"), ["[0, 86, 20]"])
        self.assertIn("its source of sum(v or k) was each branch", self.refusal(totals.format("sum(y), max(x)"), stopped))

    def test_a_union_of_windows_takes_a_further_branch(self) -> None:
        columns = "v BIGINT, t AS TO_TIMESTAMP_LTZ(v, 0), WATERMARK FOR t AS t"
        place = folder()
        followed = files(place, "csv", ", 'source.monitor-interval' = '50 ms'")
        tables = f"{PRINT} CREATE TABLE a ({columns}) {followed}"
        branch = "SELECT v, window_start, window_end FROM TUMBLE(TABLE a, DESCRIPTOR(t), INTERVAL '10' SECOND)"

        def script(branches: int) -> str:
            rows = " UNION ALL ".join([branch] * branches)
            return f"{tables} INSERT INTO o SELECT 0, count(*), max(v) FROM ({rows}) r GROUP BY window_start, window_end"

        (place / "1").write_text("1\n11\n")
        stopped = run_until(script(2), ["+I[0, 2, 1]"], "--parallelism=1")
        (place / "2").write_text("21\n31\n")
        run_until(script(3), ["+I[0, 3, 21]"], f"--restore={stopped}", "--parallelism=1")

    def test_state_that_is_left_behind_gets_a_warning(self) -> None:
        stopped = run_until(self.tables + TOTALS, ["+U[0, 2, 30]"])
        renamed = (self.tables + TOTALS).replace(" o ", " p ")
        run_until(renamed, ["is dropped; later operators"], f"--restore={stopped}", "--allow-non-restored-state")

    def test_a_total_over_a_column_that_was_not_stored_is_null(self) -> None:
        joined = "INSERT INTO o SELECT a.k % 2, count(*), 0 FROM s a JOIN s b ON a.v = b.k GROUP BY a.k % 2"
        self.upsert("s", (6, 2))
        stopped = run_until(self.tables + joined, ["+I[0, 1, 0]"])

        self.upsert("s", (7, 2))
        lines = ["+I[1, 1, NULL]", "didn't store"]
        run_until(self.tables + joined.replace("(*), 0", "(*), sum(b.v)"), lines, f"--restore={stopped}")

    def test_a_further_statement_reads_its_table_from_the_start(self) -> None:
        copy = "INSERT INTO o SELECT k, v, 0 FROM s;"
        stopped = run_until(self.tables + copy, ["+I[4, 20, 0]"])
        further = PRINT.replace(" o ", " p ") + TOTALS.replace(" o ", " p ")
        self.assertIn("declare 's' a second time", self.refusal(copy + further, stopped))

        again = self.tables.removesuffix(PRINT).replace("TABLE s ", "TABLE again ")
        further = further.replace("FROM s", "FROM again")
        run_until(self.tables + again + copy + further, ["+U[0, 2, 30]"], f"--restore={stopped}")
