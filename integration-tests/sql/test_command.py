"""The command's answers, and its words for mistakes and bad rows."""

import itertools
import subprocess
import unittest

from engines import PROGRAMS, ROOT, answer, attempt, counted, files, folder, run, run_through_kill, saved
from test_edits import run_until

FLIGHTS = f"'{ROOT}/examples/data/flights-2013-01.csv'"
FOLLOWED = files("events", "csv", ", 'source.monitor-interval' = '1 s'")
TABLES = f"""CREATE TABLE e (k STRING, n INT, t TIMESTAMP(3)) {FOLLOWED} CREATE TABLE o (n BIGINT) {files("o", "csv")}
"""
ROWS = "'" + saved("n,s,t\n2,07,2024-01-01\n0,x,\n", "rows.csv") + "'"

MISTAKES = {
    "SELECT kk FROM e": "line 2, column 8: unknown column 'kk'",
    f"SELECT carier FROM {FLIGHTS}": "did you mean 'carrier'?",
    "SELECT * FROM events": "column 15: unknown table 'events'",
    "SELECT uper(k) FROM e": "unknown function 'uper'; did you mean 'UPPER'?",
    "SET 'table.exec.state.tll' = '1 h'; SELECT 1": "did you mean 'table.exec.state.ttl'?",
    "SELECT * FROM flights.csv": "the name of a file needs quotes",
    'SELECT * FROM e WHERE k = "a"': "write a text as 'a'",
    "SELECT k, FROM e": "invalid syntax",
    "SELECT k, count(*) FROM e": "'k' is not in GROUP BY",
    "SELECT k + 1 FROM e": "STRING + BIGINT is not defined",
    "SELECT sum(k) FROM e": "SUM takes a number, not (STRING)",
    "SELECT k FROM e WHERE count(*) > 1": "HAVING",
    "SELECT k FROM e ORDER BY k": "needs a LIMIT",
    "SELECT (SELECT 1, 2)": "has one column",
    "SELECT avg(n) OVER (ORDER BY t) FROM e": "a column with a WATERMARK",
    "SELECT GROUPING(n) FROM e GROUP BY ROLLUP (k)": "keys of its GROUP BY",
    "SELECT count(*) FROM e GROUP BY TUMBLE(t, INTERVAL '1' HOUR)": "add WATERMARK FOR t",
    "SELECT count(*) FROM e GROUP BY TUMBLE(t, INTERVAL '0' HOUR)": "size 0",
    "SELECT count(*) FROM e GROUP BY TUMBLE(t, INTERVAL '1' MONTH)": "FLOOR(time TO MONTH)",
    "INSERT INTO o SELECT count(*) FROM e": "'o' only appends",
    "INSERT INTO o SELECT n FROM o": "would read what 'o' writes",
    "SELECT 1" + " " * 1_000_000: "longer than 1 MB",
    "SELECT ARRAY[1]" + "[1]" * 5000: "50 levels",
    "SELECT " + "(" * 51 + "1" + ")" * 51: "50 levels",
    "SELECT " + "n + " * 1000 + "n FROM e": "200 operators",
    "SELECT " + "coalesce(" * 30 + "n" + ", 1)" * 30 + " FROM e": "operations",
    f"SELECT 1 / n FROM {ROWS}": "rows.csv:3",
    f"SELECT n * 9223372036854775807 FROM {ROWS}": "overflow",
    f"SELECT sum(9223372036854775807) FROM {ROWS}": "overflow",
    f"SELECT CAST(s AS INT) FROM {ROWS}": "'x' is not a valid INT",
    f"SELECT count(*) FROM {ROWS} GROUP BY TUMBLE(t, INTERVAL '1' DAY)": "the event time t is NULL",
    f"SELECT REPEAT(s, 99999999999) FROM {ROWS}": "16 MB",
}


def checkpoints(are_taken: bool) -> list[str]:
    return [f"--checkpoint-dir={folder()}"] if are_taken else []


class Command(unittest.TestCase):
    def test_the_longest_union_fits_the_stack(self) -> None:
        ended = attempt(" UNION ".join(f"SELECT {number} AS a" for number in range(195)), "--format=csv", "--parallelism=1")
        self.assertEqual((ended.returncode, len(ended.stdout.split())), (0, 196), ended.stderr)

    def test_each_mistake_gets_one_line(self) -> None:
        for mistake, words in MISTAKES.items():
            with self.subTest(mistake[:80]):
                ended = attempt(TABLES + mistake)
                self.assertIn(words, ended.stderr)
                self.assertEqual((ended.returncode, ended.stdout, ended.stderr.count("\n")), (1, "", 1))

    def test_formats_of_an_answer(self) -> None:
        query = f"SELECT n * 5 AS n, t FROM {ROWS} ORDER BY s DESC"
        self.assertEqual(run(query), " n  t\n--  ----------\n 0  NULL\n10  2024-01-01\n")
        self.assertEqual(run(query, "--format=csv"), "n,t\n0,\n10,2024-01-01\n")
        self.assertEqual(run(query, "--format=json"), '{"n":0,"t":null}\n{"n":10,"t":"2024-01-01"}\n')

    def test_the_longest_expression_runs(self) -> None:
        self.assertEqual(answer(f"SELECT {'n + ' * 199} n FROM {ROWS}"), counted([[400], [0]]))

    def test_a_bad_row_becomes_one_dead_letter(self) -> None:
        letters = folder() / "letters"
        settings = f"SET 'table.exec.on-error' = 'dead-letters'; SET 'table.exec.dead-letters.path' = '{letters}';"
        self.assertEqual(answer(f"{settings} SELECT 4 / n, 8 / n FROM {ROWS}"), counted([[2, 4]]))
        [letter] = letters.read_text().splitlines()
        self.assertIn("rows.csv:3", letter)

    def test_no_insert_deletes_the_output_of_another(self) -> None:
        for file_format in ("csv", "json", "raw", "avro", "parquet"):
            for first, second in itertools.product([False, True], repeat=2):
                with self.subTest(file_format, first=first, second=second):
                    table = f"CREATE TABLE x (s STRING) {files(folder(), file_format)}"
                    run(table + "INSERT INTO x VALUES ('1')", *checkpoints(first))

                    ended = attempt(table + "INSERT INTO x VALUES ('2')", *checkpoints(second))
                    self.assertIn("earlier run", ended.stderr)
                    self.assertEqual(ended.returncode, 1)
                    self.assertEqual(answer(table + "SELECT * FROM x"), counted([["1"]]))

    def test_a_statement_that_is_added_deletes_no_output(self) -> None:
        events = folder()
        (events / "first").write_text("7\n")
        tables = f"""CREATE TABLE e (n INT) {files(events, "csv", ", 'source.monitor-interval' = '1 s'")}
            CREATE TABLE p (n INT) WITH ('connector' = 'print'); CREATE TABLE x (n INT) {files(folder(), "csv")}"""
        run(tables + "INSERT INTO x VALUES (1)")
        script = tables + "INSERT INTO p SELECT * FROM e;"
        stopped = run_until(script, ["7"])

        ended = attempt(script + "INSERT INTO x SELECT * FROM e", f"--restore={stopped}", *checkpoints(True))
        self.assertIn("earlier run", ended.stderr)
        self.assertEqual(answer(tables + "SELECT * FROM x"), counted([[1]]))

    def test_an_answer_is_whole_after_a_kill(self) -> None:
        query = f"SELECT carrier, count(*) FROM {FLIGHTS} GROUP BY carrier ORDER BY 1"
        self.assertEqual(run_through_kill(query, rate=500), run(query))

    def test_a_program_uses_sql_for_a_part(self) -> None:
        lines = subprocess.check_output([PROGRAMS / "examples/long_haul"], cwd=ROOT, stderr=subprocess.DEVNULL)
        expected = answer(f"""SELECT carrier, ROUND(sum(distance_miles) * 1.609344) FROM {FLIGHTS}
            WHERE distance_miles > 2000 AND departed_at IS NOT NULL GROUP BY carrier, FLOOR(departed_at TO DAY)""")
        self.assertEqual(counted(line.split()[-3:-1] for line in lines.decode().splitlines()), expected)
