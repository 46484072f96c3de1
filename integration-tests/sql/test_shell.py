"""The shell, in a terminal."""

import os
import pty
import select
import socket
import subprocess
import unittest

from engines import SQL, TIMEOUT_SECONDS, files, folder, newest_checkpoint, saved, wait_until
from test_scripts import OUT, T

ENDLESS = "CREATE TABLE e (n INT) WITH ('connector' = 'datagen', 'rows-per-second' = '50', 'fields.n.min' = '77', 'fields.n.max' = '77');"


class Shell(unittest.TestCase):
    def start(self, *options: str) -> None:
        self.terminal, other_end = pty.openpty()
        self.unread = ""
        command = ["setsid", "--ctty", SQL, "--progress=off", *options]
        self.shell = subprocess.Popen(command, stdin=other_end, stdout=other_end, stderr=other_end, env=os.environ | {"TERM": "xterm"})

        for end in (self.terminal, other_end):
            self.addCleanup(os.close, end)
        self.addCleanup(self.shell.wait)
        self.addCleanup(self.shell.kill)
        self.type("", "sql> ")

    def type(self, keys: str, *awaited: str) -> None:
        os.write(self.terminal, keys.encode())
        for text in awaited:
            while text not in self.unread:
                self.assertTrue(select.select([self.terminal], [], [], TIMEOUT_SECONDS)[0], f"no '{text}' in {self.unread}")
                self.unread += os.read(self.terminal, 1 << 16).decode(errors="replace")
            self.unread = self.unread.partition(text)[2]

    def paste(self, text: str, *awaited: str) -> None:
        self.type(f"\x1b[200~{text}\x1b[201~\r", *awaited)

    def test_declarations_outlast_errors_and_interrupted_queries(self) -> None:
        self.start("-i", saved(T))
        self.paste(f"-- It's a tutorial;\n{ENDLESS}\nSELECT sum(n) * 111\nFROM t;", "666", "sql> ")
        self.type("SELECT 40 + 4;\rSELECT\r50 + 5;\r", "44\r", "55\r", "sql> ")
        self.type("SELECT n,\r", "...> ")
        self.type("nn FROM e;\r", "error: line 2, column 1: unknown column 'nn'", "sql> ")

        self.paste("SELECT 1 / (n - 1) FROM t; DROP TABLE e;", "error: ", "sql> ")
        self.type("SELECT n * 1001 FROM e;\r", "77077")
        self.type("\x03", "sql> ")
        self.paste(f"{OUT} BEGIN STATEMENT SET; INSERT INTO o VALUES (5); INSERT INTO o VALUES (5); END;", "+I[5]", "+I[5]", "sql> ")
        self.type("quit\r")
        self.assertEqual(self.shell.wait(TIMEOUT_SECONDS), 0)

    def test_ctrl_c_ends_the_wait_for_a_sample(self) -> None:
        self.start()
        with socket.create_server(("127.0.0.1", 0)) as silent:
            silent.settimeout(TIMEOUT_SECONDS)
            self.type(f"SELECT * FROM 'kafka://127.0.0.1:{silent.getsockname()[1]}/none';\r")
            with silent.accept()[0]:
                self.type("\x03", "interrupted", "sql> ")

    def test_an_endless_insert_runs_in_the_background(self) -> None:
        output = folder()
        self.start()
        target = f"SET execution.checkpointing.interval = 100ms; CREATE TABLE f {files(output, 'csv')[:-1]}"
        self.paste(f"{ENDLESS} {target} AS SELECT * FROM e;", "job 1 runs in the background", "sql> ")

        wait_until(lambda: list(output.glob("part-*")))
        self.paste("SELECT max(n) * 1001 FROM f; SHOW JOBS; STOP JOB 1; SHOW JOBS;", "77077", "is running", "has ended", "sql> ")
        self.type("\x04")
        self.assertEqual(self.shell.wait(TIMEOUT_SECONDS), 0)

    def test_jobs_with_the_same_target_do_not_end_each_other(self) -> None:
        state = folder()
        self.start(f"--checkpoint-dir={state}", "--checkpoint-interval=50", "--restore=latest")
        targets = "".join(f"CREATE TABLE {name} (n INT) WITH ('connector' = 'blackhole');" for name in "ab")
        inserts = "".join(f"INSERT INTO {name} SELECT * FROM e;" for name in "aab")
        self.paste(f"{ENDLESS} {targets} {inserts}", "job 3 runs in the background", "sql> ")

        wait_until(lambda: all(newest_checkpoint(state / name) > 5 for name in ("a", "a-2", "b")))
        self.type("SHOW JOBS;\r", "1 into a is running", "2 into a is running", "3 into b is running")

    def test_a_job_that_has_resumed_under_another_name_keeps_running(self) -> None:
        state = folder()
        options = [f"--checkpoint-dir={state}", "--checkpoint-interval=50", "--restore=latest"]
        tables = ENDLESS + "".join(f"CREATE TABLE {name} (n INT) WITH ('connector' = 'blackhole');" for name in "ab")
        inserts = {name: f"INSERT INTO {name} SELECT * FROM e;" for name in "ab"}

        self.start(*options)
        self.paste(f"{tables} BEGIN STATEMENT SET; {inserts['b']} {inserts['a']} END;", "job 1 runs in the background", "sql> ")
        wait_until(lambda: newest_checkpoint(state / "b") > 2)
        self.type("STOP JOB 1;\r", "sql> ")
        self.paste(f"BEGIN STATEMENT SET; {inserts['a']} {inserts['b']} END; {inserts['b']}", "job 3 runs in the background", "sql> ")

        before = newest_checkpoint(state / "b")
        wait_until(lambda: newest_checkpoint(state / "b-2") > 5 and newest_checkpoint(state / "b") > before + 5)
        self.type("SHOW JOBS;\r", "2 into a is running", "3 into b is running")
