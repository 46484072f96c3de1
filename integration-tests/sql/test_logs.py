"""SQL's operators keep logs of changes, and resume from them."""

import subprocess
import unittest
from collections import Counter
from pathlib import Path

from engines import PROGRAMS, SQL, applied, counted, files, folder, saved, wait_until

KEYS = 400


class Logs(unittest.TestCase):
    def test_groups_and_joins_resume_from_their_logs(self) -> None:
        keys = [number % KEYS for number in range(3 * KEYS)]
        source, output, checkpoints = folder(), folder(), folder()
        (source / "rows.csv").write_text("".join(f"{key}\n" for key in keys))
        job = f"""
            CREATE TABLE e (k BIGINT) {files(source, "csv", ", 'source.monitor-interval' = '1 s'")}
            CREATE TABLE o (k BIGINT, c BIGINT) {files(output, "debezium-json")}
            CREATE VIEW g AS SELECT t, min(k) k, count(*) c FROM (SELECT k, lpad(CAST(k AS STRING), 500, '-') t FROM e) GROUP BY t;
            INSERT INTO o SELECT l.k, r.c FROM g l JOIN g r ON l.t = r.t;"""
        command = [SQL, saved(job), "--progress=off", f"--checkpoint-dir={checkpoints}", "--checkpoint-interval=20", "--restore=latest"]

        for parallelism in (1, 2):
            with subprocess.Popen([*command, f"--parallelism={parallelism}"]) as running:
                try:
                    wait_until(lambda: applied(output) == counted(Counter(keys).items()))
                    keys.append(7)
                    Path(saved("7\n", "more.csv")).rename(source / f"more-{parallelism}.csv")
                    wait_until(lambda: applied(output) == counted(Counter(keys).items()))
                finally:
                    running.kill()

            shown = subprocess.check_output([PROGRAMS / "tidegate", "checkpoint", "inspect", *checkpoints.iterdir()], text=True)
            self.assertGreaterEqual(shown.count("log of changes"), 3, shown)
