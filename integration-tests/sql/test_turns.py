"""The order of statements and of VALUES, and the end of a script."""

import json
import os
import re
import signal
import subprocess
import threading
import unittest
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import urlsplit

from engines import (
    HERE,
    SQL,
    TIMEOUT_SECONDS,
    answer,
    attempt,
    counted,
    files,
    folder,
    newest_checkpoint,
    run,
    saved,
    wait_until,
)
from local_cluster import Cluster
from random_tables import SERVERS
from test_changes import PAIRS, PLAIN, UPSERTS, WithTables, postgres, query
from test_connectors import BOUNDED, sql, unique
from test_edits import copy
from test_scripts import OUT, T, numbers

SYNC = "SET 'table.dml-sync' = 'true';"
DESPITE = "despite 'table.dml-sync'"
FOLLOWED = ", 'source.monitor-interval' = '50 ms'"
LISTS = "".join(f"INSERT INTO o VALUES {', '.join(f'({n})' for n in range(start, start + 100))};" for start in (0, 100, 200))
ENDLESS = "CREATE TABLE e (n INT) WITH ('connector' = 'datagen', 'rows-per-second' = '50');"


def stored(name: str, place: Path, file_format: str = "csv") -> str:
    return f"CREATE TABLE {name} (n BIGINT) {files(place, file_format)}"


def written(place: Path) -> list[int]:
    return sorted(int(line) for part in place.glob("part-*") for line in part.read_text().split())


@contextmanager
def started(script: str, *options: str) -> Iterator[tuple[subprocess.Popen[bytes], Path]]:
    """Yields a process and its log, and kills it afterwards."""
    log = folder() / "log"
    command = ["env", "--default-signal=INT", SQL, saved(script), "--progress=off", *options]
    with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output) as job:
        try:
            yield job, log
        finally:
            job.kill()


class InTurn(unittest.TestCase):
    def setUp(self) -> None:
        self.a, self.b = folder(), folder()
        self.tables = T + OUT + stored("a", self.a) + stored("b", self.b)
        self.copies = "INSERT INTO a SELECT n FROM t; INSERT INTO b SELECT n * 10 FROM a;"

    def test_a_statement_reads_what_the_one_before_has_written(self) -> None:
        self.assertIn("SET 'table.dml-sync' = 'true'", attempt(self.tables + self.copies).stderr)
        self.assertIn("same job", attempt(f"{SYNC} RESET 'table.dml-sync'; {self.tables} {self.copies}").stderr)
        self.assertIn("same job", attempt(f"{SYNC} {self.tables} BEGIN STATEMENT SET; {self.copies} END").stderr)

        script = SYNC + self.tables + self.copies
        self.assertEqual(run(script, "--check"), "the script is valid\n")
        self.assertEqual(re.findall("into [ab]", run(script, "--plan")), ["into a", "into b"])
        self.assertEqual(run(script, "--plan=json").splitlines().count("{"), 2)

        ended = attempt(script, "--parallelism=4")
        self.assertEqual((ended.stderr, written(self.b)), ("", [10, 20, 30]))

    def test_a_mistake_in_a_later_statement_keeps_all_from_starting(self) -> None:
        for options in ([], ["--check"]):
            ended = attempt(f"{SYNC} {self.tables} INSERT INTO o VALUES (1); INSERT INTO b SELECT m FROM a", *options)
            self.assertEqual(ended.stdout, "")
            self.assertIn("unknown column 'm'", ended.stderr)

    def test_a_temporary_folder_of_checkpoints_keeps_the_order(self) -> None:
        ended = attempt(f"{SYNC} SET execution.checkpointing.interval = 1s; {self.tables} {self.copies}")
        self.assertEqual(written(self.b), [10, 20, 30], ended.stderr)

    def test_json_is_one_plan_if_one_job_is_possible(self) -> None:
        ended = attempt(f"{SYNC} {self.tables} INSERT INTO a VALUES (1); INSERT INTO b VALUES (2)", "--plan=json")
        self.assertIn("vertices", json.loads(ended.stdout))
        self.assertIn(DESPITE, ended.stderr)

    def test_a_failure_keeps_later_statements_from_starting(self) -> None:
        ended = attempt(f"{SYNC} {self.tables} INSERT INTO a SELECT 1 / (n - 2) FROM t; INSERT INTO o VALUES (7)")
        self.assertEqual((ended.returncode, ended.stdout), (1, ""))

    def test_each_statement_has_its_own_settings(self) -> None:
        total = "INSERT INTO o SELECT sum(n) FROM t;"
        modes = f"SET execution.runtime-mode = batch; {total} SET execution.runtime-mode = streaming; {total}"
        self.assertEqual(run(SYNC + self.tables + modes).split()[:2], ["+I[6]", "+I[1]"])

    def test_statements_that_cant_wait_share_a_job(self) -> None:
        late_mode = "INSERT INTO a SELECT sum(n) FROM t; SET execution.runtime-mode = batch; INSERT INTO a VALUES (1);"
        for statements, options, words, expected in [
            ("INSERT INTO a VALUES (1); INSERT INTO a VALUES (2); INSERT INTO b SELECT n FROM a", [], "could not add to the files", [1, 2]),
            ("INSERT INTO a VALUES (1); INSERT INTO b VALUES (2)", ["--workers=1"], "several processes", [2]),
            (late_mode + "INSERT INTO b VALUES (2)", [], "a separate job would fail", [2]),
            ("INSERT INTO o VALUES (1);" * 100 + "INSERT INTO b VALUES (2)", [], "at most 100 jobs", [2]),
            ("INSERT INTO b VALUES (2); SELECT 1", [f"--checkpoint-dir={folder()}"], "can't resume", [2]),
            ("INSERT INTO a VALUES (1); INSERT INTO b VALUES (2)", [f"--job-new-savepoint={folder() / 'new'}"], "saved state", []),
        ]:
            with self.subTest(words):
                self.setUp()
                ended = attempt(SYNC + self.tables + statements, *options)
                self.assertRegex(ended.stderr, f"{DESPITE}.*{words}")
                self.assertEqual((ended.returncode, written(self.b)), (0, expected), ended.stderr)

    def test_no_statement_waits_for_an_endless_one(self) -> None:
        rest = "INSERT INTO o SELECT n FROM e WHERE n IS NULL;\nINSERT INTO o SELECT n FROM b"
        with started(f"{SYNC} {ENDLESS} {self.tables} {self.copies} {rest}") as (job, log):
            wait_until(lambda: job.poll() is not None or "+I[30]" in log.read_text())
            self.assertRegex(log.read_text(), rf"(?s){DESPITE}.*never ends.*\+I\[30\]")

    def test_a_pipe_is_read_once_for_all_statements(self) -> None:
        fifo = folder() / "fifo"
        os.mkfifo(fifo)
        threading.Thread(target=fifo.write_text, args=["1\n2\n"], daemon=True).start()

        for path in ("/dev/stdin", fifo):
            self.setUp()
            table = f"CREATE TABLE p (n INT) {files(path, 'csv', ", 'csv.header' = 'false'")}"
            script = f"{SYNC} {self.tables} {table} INSERT INTO a SELECT n FROM p; INSERT INTO b SELECT n FROM p"
            ended = subprocess.run([SQL, script], input="1\n2\n", capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False)
            self.assertEqual((written(self.a), written(self.b)), ([1, 2], [1, 2]), ended.stderr)
            self.assertIn("only once", ended.stderr)

    def test_a_cluster_runs_all_statements(self) -> None:
        script = saved(f"{SYNC} {self.tables} INSERT INTO a VALUES (1); INSERT INTO b VALUES (2); INSERT INTO b VALUES (3)")
        ended = Cluster(self).attempt("admin", "run", script, "--parallelism=2")
        self.assertEqual((ended.returncode, written(self.a), written(self.b)), (0, [1], [2, 3]), ended.stderr)
        self.assertIn(DESPITE, ended.stderr)


class Resuming(unittest.TestCase):
    def setUp(self) -> None:
        self.state, self.a, self.b = folder(), folder(), folder()
        self.options = [f"--checkpoint-dir={self.state}", "--checkpoint-interval=50"]
        self.tables = numbers("t", 500) + OUT + stored("a", self.a) + stored("b", self.b)
        self.statements = "INSERT INTO o VALUES (7); INSERT INTO a SELECT n FROM t; INSERT INTO b VALUES (8);"
        self.script = SYNC + self.tables + self.statements

    def interrupt(self, script: str, name: str, sent: signal.Signals, *options: str, after: str = "") -> str:
        """Sends a signal to the job with this name, some checkpoints after a text in the log. Returns the log."""
        with started(script, *self.options, "--source-rate=5", *options) as (job, log):
            wait_until(lambda: job.poll() is not None or after in log.read_text())
            last = newest_checkpoint(self.state / name) + 3
            wait_until(lambda: job.poll() is not None or newest_checkpoint(self.state / name) > last)
            self.assertIsNone(job.poll(), log.read_text())
            job.send_signal(sent)
            job.wait(TIMEOUT_SECONDS)
        return log.read_text()

    def assert_resumes(self, script: str, restore: str = "latest") -> str:
        ended = attempt(script, *self.options, f"--restore={restore}")
        self.assertEqual((ended.stdout, written(self.a), written(self.b)), ("", list(range(1, 501)), [8]), ended.stderr)
        return ended.stderr

    def test_a_script_with_checkpoints_is_one_job(self) -> None:
        log = self.interrupt(self.script, "o", signal.SIGKILL, after="+I[7]")
        self.assertRegex(log, f"{DESPITE}.*can't resume")

        self.assertRegex(self.assert_resumes(self.script), f"{DESPITE}.*saved state")
        self.assertNotIn(DESPITE, self.assert_resumes(self.tables + self.statements))

    def test_a_savepoint_has_all_statements(self) -> None:
        log = self.interrupt(self.script, "o", signal.SIGTERM, f"--savepoint-dir={folder()}", after="+I[7]")
        self.assert_resumes(self.script, log.rpartition("savepoint: ")[2].split()[0])

    def test_the_statements_of_a_set_may_be_swapped(self) -> None:
        inserts = ["INSERT INTO a SELECT n FROM t;", "INSERT INTO b VALUES (8);"]
        start = f"{SYNC} {self.tables} INSERT INTO o VALUES (7); BEGIN STATEMENT SET;"
        self.interrupt(f"{start} {inserts[0]} {inserts[1]} END", "o", signal.SIGKILL, after="+I[7]")
        self.assert_resumes(f"{start} {inserts[1]} {inserts[0]} END")

    def test_a_folder_that_is_set_late_holds_for_all_statements(self) -> None:
        self.options = []
        settings = f"SET execution.checkpointing.dir = '{self.state}'; SET execution.checkpointing.interval = 50ms;"
        script = SYNC + self.tables + self.statements.replace("(7);", f"(7); {settings}")
        self.interrupt(script, "o", signal.SIGKILL, after="+I[7]")
        self.assert_resumes(script)

    def test_values_keep_their_order_through_a_kill(self) -> None:
        script = self.tables + LISTS
        self.interrupt(script, "o", signal.SIGKILL, "--parallelism=4")
        printed = run(script, *self.options, "--restore=latest", "--parallelism=3")
        self.assertEqual(printed.splitlines(), [f"0> +I[{n}]" for n in range(300)])

    def test_the_golden_savepoint_has_values_that_wait_for_their_turn(self) -> None:
        printed = run(OUT + LISTS, *self.options, f"--restore={copy(HERE / 'golden/waiting-values')}", "--parallelism=3")
        self.assertEqual(printed.splitlines(), [f"0> +I[{n}]" for n in range(300)])


class InSystems(WithTables):
    def one_partition(self, columns: str, options: str) -> str:
        """Returns the declaration of `k`, whose topic the broker creates."""
        self.topics["k"] = f"{self.broker.prefix}_{unique()}"
        place = f"{SERVERS}, 'topic' = '{self.topics['k']}', 'sink.partitioner' = 'fixed'"
        return f"CREATE TABLE k ({columns}) WITH ({options}, {place});"

    def messages(self) -> list[int]:
        table = f"CREATE TABLE m (v INT) WITH ({PLAIN}, {SERVERS}, 'topic' = '{self.topics['k']}'{BOUNDED});"
        return [int(line) for line in run(table + "SELECT v FROM m", "--format=csv").split()[1:]]

    def test_the_last_version_of_a_key_stays(self) -> None:
        versions = "".join(f"INSERT INTO k VALUES (1, {v});" for v in (1, 3, 2, 1, 4))
        changing = f"{T} INSERT INTO k SELECT 2, sum(n) FROM t;"
        for script in (SYNC + versions, versions, changing + versions, versions + changing):
            with self.subTest(script):
                table = self.database(PAIRS)
                run(f"CREATE TABLE k ({PAIRS}) {postgres('jdbc', table)} {script}", "--parallelism=4")
                self.assertEqual(query(f"TABLE {table} ORDER BY k"), ["1|4", "2|6"] if changing in script else ["1|4"])

    def test_a_topic_gets_the_rows_as_they_are_written(self) -> None:
        rows = [f"({v % 5}, {v})" for v in range(1, 13)]
        one, several = f"INSERT INTO k VALUES {', '.join(rows)}", "".join(f"INSERT INTO k VALUES {row};" for row in rows)
        for options in (PLAIN, UPSERTS):
            for script in (one, several, SYNC + several):
                with self.subTest(options + script):
                    run(self.one_partition(PAIRS, options) + script, "--parallelism=4")
                    self.assertEqual(self.messages(), list(range(1, 13)))

    def test_a_select_sees_the_rows_under_any_name(self) -> None:
        for name in ("public.{}", "{}_view"):
            table = self.database(PAIRS)
            sql(f"CREATE VIEW {table}_view AS TABLE {table}")
            self.addCleanup(sql, f"DROP VIEW {table}_view")

            tables = f"CREATE TABLE w ({PAIRS}) {postgres('jdbc', table)} CREATE TABLE r ({PAIRS}) {postgres('jdbc', name.format(table))}"
            self.assertEqual(answer(tables + "INSERT INTO w VALUES (1, 1); SELECT count(*) FROM r"), counted([[1]]), name)

    def test_a_select_that_cant_wait_runs_with_a_warning(self) -> None:
        table, other = self.database("n INT"), unique()
        sql(f"CREATE DATABASE {other}")
        self.addCleanup(sql, f"DROP DATABASE {other} WITH (FORCE)")
        here = os.environ["TIDEGATE_POSTGRES"]
        there = urlsplit(here)._replace(path=f"/{other}").geturl()

        for url, name, warns in [(here, f"public.{table}", True), (there, f"public.{table}", False), (there, table, False)]:
            read = postgres("jdbc", name).replace("${TIDEGATE_POSTGRES}", url)
            tables = f"{ENDLESS} CREATE TABLE w (n INT) {postgres('jdbc', table)} CREATE TABLE r (n INT) {read}"
            for options in ([], [f"--checkpoint-dir={folder()}"]):
                with self.subTest(name, url=url, options=options):
                    ended = attempt(f"{tables} INSERT INTO w SELECT n FROM e; SELECT * FROM r", "--check", *options)
                    self.assertEqual((ended.returncode, "may miss those rows" in ended.stderr), (0, warns), ended.stderr)

    def test_a_script_that_cant_have_checkpoints_writes_nothing(self) -> None:
        first, second = self.database("n INT"), self.database("n INT")
        tables = f"{SYNC} {OUT} CREATE TABLE t (n INT) {postgres('jdbc', first)} CREATE TABLE u (n INT) {postgres('jdbc', second)}"
        copies = "INSERT INTO t VALUES (1); INSERT INTO u SELECT * FROM t"

        for statements, options, words in [
            (copies, [f"--checkpoint-dir={folder()}"], "no folder of checkpoints"),
            ("SET execution.checkpointing.interval = 1s; INSERT INTO o VALUES (1); INSERT INTO t VALUES (1)", [], "lose or repeat"),
        ]:
            for check in ([], ["--check"]):
                ended = attempt(tables + statements, *options, *check)
                self.assertEqual((ended.returncode, ended.stdout, query(f"TABLE {first}")), (1, "", []))
                self.assertIn(words, ended.stderr)

    def test_an_edit_resumes_as_it_does_without_the_setting(self) -> None:
        source = files(saved("1\n2\n", "rows.csv"), "csv")
        inserts = [f"INSERT INTO m SELECT k, {v} FROM a;" for v in (1, 2, 3)]

        for before, after in [(inserts[1:], inserts), (inserts, inserts[1:])]:
            table, options = self.database("k INT, v INT"), [f"--checkpoint-dir={folder()}", "--restore=latest"]
            start = f"{SYNC} CREATE TABLE a (k INT) {source} CREATE TABLE m (k INT, v INT) {postgres('jdbc', table)}"
            run(start + "".join(before), *options)
            rows = query(f"TABLE {table} ORDER BY k, v")

            run(start + "".join(after), *options)
            self.assertEqual((len(rows), query(f"TABLE {table} ORDER BY k, v")), (2 * len(before), rows))

    def test_a_script_starts_over_without_its_rows_and_checkpoints(self) -> None:
        table = self.database("v INT")
        script = f"{SYNC} CREATE TABLE m (v INT) {postgres('jdbc', table)} INSERT INTO m VALUES (1); INSERT INTO m VALUES (2)"
        for _ in range(2):
            sql(f"TRUNCATE {table}")
            run(script, f"--checkpoint-dir={folder()}", "--restore=latest")
            self.assertEqual(query(f"TABLE {table} ORDER BY v"), ["1", "2"])

    def test_a_limit_ends_a_script_after_its_inserts(self) -> None:
        script = self.topic("k", "v INT", PLAIN) + "INSERT INTO k VALUES (1), (2); SELECT * FROM k LIMIT 2"
        self.assertEqual(answer(script), counted([[1], [2]]))

    def test_statements_commit_to_one_target_exactly_once(self) -> None:
        once = f"{PLAIN}, 'sink.delivery-guarantee' = 'exactly-once', 'sink.transactional-id-prefix' = '{unique()}'"
        table = self.database("v INT")
        script = f"{SYNC} {self.one_partition('v INT', once)} CREATE TABLE p (v INT) {postgres('jdbc', table)}"
        script += "".join(f"INSERT INTO {name} VALUES ({v});" for name in "kp" for v in (1, 2))

        state = folder()
        for _ in range(2):
            run(script, f"--checkpoint-dir={state}", "--restore=latest")
            self.assertEqual((self.messages(), query(f"TABLE {table} ORDER BY v")), ([1, 2], ["1", "2"]))


class Ends(unittest.TestCase):
    def test_a_limit_cuts_no_insert_short(self) -> None:
        for source in ("e", "t"):
            place = folder()
            script = f"{ENDLESS} {numbers('t', 400)} {stored('a', place)} INSERT INTO a SELECT n FROM t; SELECT 5 FROM {source} LIMIT 1"
            self.assertEqual(answer(script, "--source-rate=400"), counted([[5]]))
            self.assertEqual(written(place), list(range(1, 401)))

    def test_ctrl_c_finishes_the_files_without_open_windows(self) -> None:
        source = files(saved("1,1000\n2,2000\n4,61000\n", "rows.csv"), "csv", FOLLOWED)
        totals = "SELECT sum(n) FROM s GROUP BY TUMBLE(t, INTERVAL '1' MINUTE)"
        start = f"CREATE TABLE s (n INT, t TIMESTAMP(3), WATERMARK FOR t AS t) {source} {OUT}"

        for file_format in ("csv", "parquet"):
            for options in ([], [f"--checkpoint-dir={folder()}", "--checkpoint-interval=3600000"]):
                table = stored("a", folder(), file_format)
                script = f"{start} {table} INSERT INTO a {totals}; INSERT INTO o {totals}"
                with self.subTest(file_format, options=options), started(script, *options) as (job, log):
                    wait_until(lambda: job.poll() is not None or "+I[3]" in log.read_text())
                    job.send_signal(signal.SIGINT)

                    self.assertEqual(job.wait(TIMEOUT_SECONDS), -signal.SIGINT, log.read_text())
                    self.assertEqual(answer(table + "SELECT * FROM a"), counted([[3]]))
                    self.assertEqual("rows may not appear in 'a'" in log.read_text(), not options)
