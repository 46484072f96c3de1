"""A query that is edited in the middle of a window continues, or is refused with the difference.

Run as a program with the number of a version, this writes a golden savepoint. Never replace one.
"""

import shutil
import subprocess
import sys
import unittest
from pathlib import Path

from engines import HERE, ROOT, SQL, attempt, files, folder, saved, wait_until

BEFORE = "a,1,7,1000\na,2,8,2000\n"
AFTER = "a,4,9,3000\nb,5,9,4000\nz,0,0,99000\n"
WINDOWS = "FROM TUMBLE(TABLE e, DESCRIPTOR(t), INTERVAL '10' SECOND)"
BY = "GROUP BY window_start, window_end, k"
TOTALS = f"SELECT k, count(*), sum(v) {WINDOWS} {BY}"
JOIN = "SELECT l.k, l.v, r.v FROM e l JOIN e r ON l.k = r.k"
TOP = "SELECT k, v, n FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY k ORDER BY v DESC) n FROM e) q WHERE n <= 2"

# A query for each step with state, and a line that needs what it stored.
STEPS = {
    TOTALS: "+I[a, 3, 7]",
    "SELECT k, count(DISTINCT v), min(w) FROM e GROUP BY k, SESSION(t, INTERVAL '5' SECOND)": "+I[a, 3, 7]",
    "SELECT k, max(s), count(*) FROM (SELECT k, sum(v * 2) s FROM e GROUP BY k) q GROUP BY k": "+U[a, 14, 1]",
    JOIN: "+I[a, 1, 4]",
    JOIN + " AND r.t BETWEEN l.t AND l.t + INTERVAL '2' SECOND": "+I[a, 1, 4]",
    JOIN.replace("e r", "e FOR SYSTEM_TIME AS OF l.t r"): "+I[a, 1, 1]",
    TOP: "+U[a, 2, 2]",
}


def script(rows: str, *queries: str) -> str:
    followed = files(saved(rows, "rows.csv"), "csv", ", 'source.monitor-interval' = '50 ms'")
    text = f"""SET 'table.exec.source.idle-timeout' = '200 ms';
        CREATE TABLE e (k STRING PRIMARY KEY, v BIGINT, w BIGINT, t TIMESTAMP(3),
        WATERMARK FOR t AS t - INTERVAL '5' SECOND) {followed}"""
    for number, query in enumerate(("SELECT k, v, w FROM e", *queries)):
        options = f"'connector' = 'print', 'print-identifier' = 'q{number}'"
        text += f"CREATE TABLE q{number} (k STRING, x BIGINT, y BIGINT) WITH ({options});"
        text += f"INSERT INTO q{number} {query};"
    return text


def run_until(text: str, lines: list[str], *options: str, program: str = SQL) -> str:
    """Stops the job once it has printed some lines, and returns its savepoint."""
    log = folder() / "log"
    command = [program, text, f"--checkpoint-dir={folder()}", f"--savepoint-dir={folder()}", *options]

    def has_lines() -> bool:
        return all(line in log.read_text() for line in lines)

    with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output, cwd=ROOT) as job:
        try:
            wait_until(lambda: job.poll() is not None or has_lines())
        finally:
            job.terminate()
            assert has_lines(), log.read_text()
    return log.read_text().rpartition("savepoint: ")[2].split()[0]


def copy(golden: Path) -> Path:
    return Path(shutil.copytree(golden, folder() / "savepoint"))


def savepoint(*queries: str) -> str:
    return run_until(script(BEFORE, *queries), ["q0> +I[a, 2, 8]"])


class Edits(unittest.TestCase):
    def test_files_keep_their_partitions(self) -> None:
        text = f"""CREATE TABLE g (a INT, b INT) WITH ('connector' = 'datagen', 'rows-per-second' = '10');
            CREATE TABLE p (a INT) WITH ('connector' = 'print');
            CREATE TABLE f (a INT, b INT) PARTITIONED BY (a) {files(folder(), "csv")}
            INSERT INTO f SELECT * FROM g; INSERT INTO p SELECT a FROM g;"""
        stopped = run_until(text, ["+I["])

        # The rows that wait in the savepoint would be lost, so not even this option allows the edit.
        options = [f"--restore={stopped}", f"--checkpoint-dir={folder()}", "--allow-non-restored-state"]
        edited = attempt(text.replace("BY (a)", "BY (b)"), *options)
        self.assertIn("its layout was PARTITIONED BY (a) and is PARTITIONED BY (b) now", edited.stderr)
        flat = attempt(text.replace("PARTITIONED BY (a)", ""), f"--restore={stopped}", f"--checkpoint-dir={folder()}")
        self.assertIn("partition it as before", flat.stderr)

    def test_edits_that_continue(self) -> None:
        edits = [
            (TOTALS, TOTALS.replace("sum(v)", "max(v)"), ["+I[a, 3, NULL]", "+I[b, 1, 5]"]),
            (TOTALS, f"SELECT k, SUM(x.v) AS total, COUNT(*) {WINDOWS} x {BY} HAVING sum(v) > 1", ["+I[a, 7, 3]"]),
            (TOTALS, f"SELECT k, 0, sum(v) {WINDOWS} WHERE v > 4 {BY}", ["+I[a, 0, 3]"]),
            (JOIN, JOIN.replace("l.v", "l.w"), ["+I[a, NULL, 4]", "+I[a, 9, 1]"]),
            (TOP, TOP.replace("k, v", "k, w"), ["+U[a, 9, 1]", "-U[a, NULL, 1]"]),
        ]
        stopped = savepoint(*(old for old, _, _ in edits))
        lines = [f"q{number}> {line}" for number, (_, _, some) in enumerate(edits, 1) for line in some]
        edited = script(AFTER, *(new for _, new, _ in edits))
        run_until(edited, [*lines, "'q1' didn't store max(v)"], f"--restore={stopped}", "--parallelism=2")

    def test_edits_that_are_refused(self) -> None:
        stopped = savepoint(TOTALS, JOIN, TOP)
        for old, new, words in [
            (BY, BY + ", w", "its key was (k) and is (k, w) now"),
            ("'10' SECOND", "'20' SECOND", "its size was 10 s and is 20 s now"),
            ("v BIGINT", "v INT", "its type in sum(v) was BIGINT and is INT now"),
            (") q WHERE", ") p WHERE", "q3/q/top"),
            ("l.k = r.k", "l.k = r.k AND l.w < r.w", "its stored left row was"),
            ("BY v DESC", "BY w DESC", "its order was (v DESC) and is (w DESC) now"),
        ]:
            edited = script(AFTER, TOTALS, JOIN, TOP).replace(old, new)
            ended = attempt(edited, f"--restore={stopped}", f"--checkpoint-dir={folder()}")
            self.assertIn(words, ended.stderr)
            run_until(edited, ["q0> +I[z"], f"--restore={stopped}", "--allow-non-restored-state")

    def test_golden_savepoints(self) -> None:
        lines = [f"q{number}> {line}" for number, line in enumerate(STEPS.values(), 1)]
        for golden in (HERE / "golden").glob("*[0-9]"):
            run_until(script(AFTER, *STEPS), lines, f"--restore={copy(golden)}", "--parallelism=3")


if __name__ == "__main__":
    shutil.copytree(Path(savepoint(*STEPS)), HERE / "golden" / sys.argv[1])
