"""The shell, in a terminal."""

import os
import pty
import select
import socket
import subprocess
import unittest
from functools import partial
from pathlib import Path

from engines import SQL, TIMEOUT_SECONDS, answer, counted, files, folder, newest_checkpoint, saved, wait_until
from test_scripts import OUT, T

ENDLESS = "CREATE TABLE e (n INT) WITH ('connector' = 'datagen', 'rows-per-second' = '50', 'fields.n.min' = '77', 'fields.n.max' = '77');"


def has_part(place: Path) -> bool:
    return any(place.rglob("part-*"))


def has_text(file: Path) -> bool:
    return file.exists() and bool(file.read_text())


class InShell(unittest.TestCase):
    def start(self, *options: str, **variables: str) -> None:
        self.terminal, other_end = pty.openpty()
        self.unread = self.printed = ""
        command = ["setsid", "--ctty", SQL, "--progress=off", *options]
        environment = os.environ | variables | {"TERM": "xterm"}
        self.shell = subprocess.Popen(command, stdin=other_end, stdout=other_end, stderr=other_end, env=environment)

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
                new = os.read(self.terminal, 1 << 16).decode(errors="replace")
                self.unread += new
                self.printed += new
            self.unread = self.unread.partition(text)[2]

    def paste(self, text: str, *awaited: str) -> None:
        self.type(f"\x1b[200~{text}\x1b[201~\r", *awaited)

    def enter(self, text: str) -> str:
        """Runs statements that must succeed, and returns what the terminal has shown meanwhile."""
        start = len(self.printed)
        self.paste(text)
        self.type("SHOW MODULES;\r", "module name", "sql> ")
        self.assertNotIn("error: ", self.printed[start:])
        return self.printed[start:]

    def quit(self) -> None:
        self.type("quit\r")
        self.assertEqual(self.shell.wait(TIMEOUT_SECONDS), 0)


class Shell(InShell):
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
        self.quit()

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

    def test_its_rows_appear_in_files_while_it_runs(self) -> None:
        self.start()
        self.enter(ENDLESS)
        for name, clause in {"csv": "", "parquet": "", "json": "PARTITIONED BY (m)"}.items():
            output = folder()
            self.enter(f"CREATE TABLE `{name}` (n INT, m INT) {clause} {files(output, name)} INSERT INTO `{name}` SELECT n, 1 FROM e;")
            wait_until(partial(has_part, output))
            self.assertIn("77077", self.enter(f"SELECT max(n) * 1001 FROM `{name}`;"))

    def test_a_stop_finishes_its_files(self) -> None:
        slow = ", 'sink.rolling-policy.rollover-interval' = '1 d'"
        for setting in ("", "SET execution.checkpointing.interval = 1h;"):
            for name, stop in {"csv": "STOP JOB 1;\r", "parquet": "\x04"}.items():
                with self.subTest(name, setting=setting):
                    table = f"CREATE TABLE f (n INT) {files(folder(), name, slow)}"
                    witness = folder() / "letters"
                    letters = f"SET table.exec.on-error = dead-letters; SET table.exec.dead-letters.path = '{witness}';"
                    source = files(saved("1\n2\nwrong\n", "rows.csv"), "csv", ", 'source.monitor-interval' = '50 ms'")

                    self.start()
                    self.enter(f"{setting} {letters} {table} CREATE TABLE s (n INT) {source} INSERT INTO f SELECT * FROM s;")
                    wait_until(partial(has_text, witness))
                    if setting:
                        self.enter("")
                        self.assertIn("only with a checkpoint, every 3600 s", self.printed)

                    if stop == "\x04":
                        self.type(stop)
                        self.assertEqual(self.shell.wait(TIMEOUT_SECONDS), 0)
                    else:
                        self.enter(stop.strip())
                    self.assertEqual(answer(table + "SELECT * FROM f"), counted([[1], [2]]))

    def test_only_queries_of_a_view_need_its_file(self) -> None:
        file = Path(saved("a,b\n1,2\n", "a.csv"))
        self.start()
        self.enter(f"CREATE VIEW v AS SELECT b FROM '{file}'; CREATE VIEW w AS SELECT b * 111 AS c FROM v;")

        for cause, content in {"unknown column 'b'": "a\n1\n", f"can't read {file}": None}.items():
            file.unlink()
            if content:
                file.write_text(content)
            self.assertIn("42\r", self.enter("SELECT 40 + 2;"))
            for statement, view in {"SELECT * FROM v": "v", "SELECT * FROM w": "w", "DESCRIBE w": "w"}.items():
                self.type(f"{statement};\r", f"the view '{view}' as it was created: {cause}", "restore its input", "sql> ")

        file.write_text("b\n3\n")
        self.assertIn("333", self.enter("SELECT * FROM w;"))
        file.unlink()
        self.assertIn("42\r", self.enter("DROP VIEW v; CREATE VIEW v AS SELECT 6 * 7; SELECT * FROM v;"))

    def test_a_statement_set_has_its_own_prompt_and_takes_only_inserts(self) -> None:
        self.start("-i", saved(OUT))
        self.type("BEGIN STATEMENT SET;\r", "set> ")
        self.type("INSERT INTO o VALUES (1);\rSELECT 1;\r", "takes only INSERT INTO", "set> ")
        self.type("END;\r", "+I[1]", "sql> ")

        self.type("EXECUTE STATEMENT SET BEGIN INSERT INTO o VALUES (2);\r", "set> ")
        self.type("\x03", "dropped", "sql> ")
        self.assertNotIn("+I[2]", self.enter("END; INSERT INTO o VALUES (3);"))
        self.assertIn("+I[3]", self.printed)

    def test_a_table_from_a_failed_query_leaves_no_name(self) -> None:
        self.start("-i", saved(T + ENDLESS))
        for query in ("SELECT * FROM nothing", "SELECT 1 / (n - 2) FROM t", "SELECT 1 / (n - 77) FROM e"):
            self.paste(f"CREATE TABLE f {files(folder(), 'csv')[:-1]} AS {query};", "error: ")
            self.type("SHOW MODULES;\r", "module name", "sql> ")
            wait_until(lambda: "is running" not in self.enter("SHOW JOBS;"))
            self.type("SELECT * FROM f;\r", "unknown table 'f'", "sql> ")

    def test_a_table_from_a_query_outlasts_the_input_of_that(self) -> None:
        file, output = Path(saved("a,b\n1,2\n", "a.csv")), folder()
        others = "TO_TIMESTAMP_LTZ(0, 3) AS i, MAP['x', ARRAY[1.5]] AS m, ROW(TIME '10:00:00', DATE '2024-01-31') AS r, NULL AS z"
        self.start("-i", saved("SET table.local-time-zone = Asia/Tokyo"))
        self.enter(f"CREATE TABLE f {files(output, 'json')[:-1]} AS SELECT *, {others} FROM '{file}';")

        for spoil in (lambda: file.write_text("c\nx\n"), file.unlink):
            spoil()
            self.assertRegex(self.enter("SELECT b * 111, i, m['x'][1] FROM f;"), "222 +1970-01-01 09:00:00[.0]* +1.5")
        self.assertEqual(sum(len(part.read_text().splitlines()) for part in output.glob("part-*")), 1)

    def test_a_select_neither_restores_nor_saves_state(self) -> None:
        state = folder()
        config = saved(f"execution.checkpointing.dir: {state}\nexecution.checkpointing.interval: 1 s\n", "tidegate.yaml")
        for options, variables in [([f"--checkpoint-dir={state}"], {}), ([], {"TIDEGATE_CONFIG": config})]:
            self.start("--restore=latest", *options, **variables)
            self.enter(T)
            for query in ("count(*) * 111 FROM t", "count(*) * 111 FROM t", "n * 111 FROM t GROUP BY n"):
                self.assertIn("333", self.enter(f"SELECT {query};"))

            self.assertIn("333", self.enter("SET pipeline.name = totals; SELECT count(*) * 111 FROM t;"))
            self.assertEqual(list(state.iterdir()), [])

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
