"""State belongs to the tables of a statement, never to its place in the script."""

import subprocess
import unittest
from pathlib import Path

from engines import SQL, applied, attempt, counted, files, folder, newest_checkpoint, run, saved, wait_until

ROWS = 600
WINDOWS = "FROM TUMBLE(TABLE e, DESCRIPTOR(t), INTERVAL '1' DAY) GROUP BY window_start, window_end, k"
STATEMENTS = {
    "a": "SELECT k, sum(v) FROM e GROUP BY k",
    "b": "SELECT k, sum(v * 1000) FROM e GROUP BY k",
    "w": f"SELECT k, sum(v) {WINDOWS}",
    "x": f"SELECT k, sum(v * 1000) {WINDOWS}",
    "new": "SELECT k, sum(v) FROM other GROUP BY k",
    "p": "SELECT k, v FROM other",
}


class Job:
    """Runs scripts of some of the statements, with the same tables and the same folder of checkpoints."""

    def __init__(self) -> None:
        self.state = folder()
        self.outputs = {name: folder() for name in STATEMENTS if name != "p"}
        rows = files(saved("".join(f"{number % 3},{number}\n" for number in range(ROWS)), "rows.csv"), "csv")
        columns = "(k BIGINT, v BIGINT, t AS TO_TIMESTAMP_LTZ(v, 3), WATERMARK FOR t AS t)"
        self.tables = f"CREATE TABLE e {columns} {rows} CREATE TABLE other {columns} {rows}"
        for name, output in self.outputs.items():
            self.tables += f"CREATE TABLE `{name}` (k BIGINT, total BIGINT) {files(output, 'debezium-json')}"
        self.options = [f"--checkpoint-dir={self.state}", "--checkpoint-interval=50", "--restore=latest", "--parallelism=1"]

    def script(self, targets: str, setting: str = "") -> str:
        return setting + self.tables + "".join(f"INSERT INTO `{name}` {STATEMENTS[name]};" for name in targets.split())

    def kill_after_commits(self, targets: str, *more: str) -> None:
        before = newest_checkpoint(self.state)
        command = [SQL, saved(self.script(targets)), "--progress=off", "--source-rate=20", *self.options, *more]
        with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as job:
            try:
                wait_until(lambda: job.poll() is not None or newest_checkpoint(self.state) > before + 4)
                assert job.poll() is None, job.communicate()[1]
            finally:
                job.kill()

    def folders(self) -> set[str]:
        return {path.name for path in self.state.iterdir()}


def expected(name: str) -> object:
    factor = 1000 if "1000" in STATEMENTS[name] else 1
    return counted((key, factor * sum(range(key, ROWS, 3))) for key in range(3))


class Order(unittest.TestCase):
    def assert_exact(self, job: Job, targets: str, *more: str) -> None:
        run(job.script(targets), *job.options, *more)
        for name in targets.split():
            self.assertEqual(applied(job.outputs[name]), expected(name), name)

    def test_statements_resume_in_another_order_and_behind_a_third(self) -> None:
        job = Job()
        job.kill_after_commits("a b w x")
        job.kill_after_commits("x w b a")
        self.assert_exact(job, "new b a x w", "--workers=1")
        self.assertEqual(job.folders(), {"a"})

    def test_a_job_that_loses_its_first_statement_asks_for_its_name(self) -> None:
        job = Job()
        job.kill_after_commits("a b")
        refused = attempt(job.script("b"), *job.options)
        self.assertIn("add SET 'pipeline.name' = 'a' to continue that job, or SET 'pipeline.name' = 'b' to start", refused.stderr)

        run(job.script("b", "SET 'pipeline.name' = 'a';"), *job.options, "--allow-non-restored-state")
        self.assertEqual(applied(job.outputs["b"]), expected("b"))
        self.assertEqual(job.folders(), {"a"})

    def test_other_scripts_share_the_folder(self) -> None:
        job = Job()
        job.kill_after_commits("a")
        self.assert_exact(job, "new")

        self.assert_exact(job, "b")
        self.assert_exact(job, "a")
        self.assertEqual(job.folders(), {"a", "b", "new"})

    def test_a_target_under_a_new_name_asks_for_the_name_of_its_job(self) -> None:
        job = Job()
        job.kill_after_commits("a")
        renamed = job.script("a").replace("`a`", "`totals`")
        self.assertIn("the job 'totals' has no checkpoint, but 'a' has", attempt(renamed, *job.options).stderr)

    def test_a_namesake_of_a_target_elsewhere_continues_no_job(self) -> None:
        job = Job()
        job.kill_after_commits("a")
        elsewhere = folder()
        run(job.script("b a").replace(str(job.outputs["a"]), str(elsewhere)), *job.options)
        self.assertEqual(applied(elsewhere), expected("a"))
        self.assert_exact(job, "a")
        self.assertEqual(job.folders(), {"a", "b"})

    def test_the_newer_of_two_folders_with_the_same_targets_counts(self) -> None:
        """An earlier version has started such a script from nothing."""
        job = Job()
        job.kill_after_commits("w x")
        job.options.remove("--restore=latest")
        job.kill_after_commits("x w")
        stale = checkpoints_of(job.state / "w")

        self.assert_exact(job, "w x", "--restore=latest")
        self.assertEqual(checkpoints_of(job.state / "w"), stale)

    def test_targets_without_state_count_too(self) -> None:
        job = Job()
        job.tables += "CREATE TABLE p (k BIGINT, v BIGINT) WITH ('connector' = 'blackhole');"
        job.kill_after_commits("a p")
        self.assertIn("add SET 'pipeline.name' = 'a' to continue", attempt(job.script("p"), *job.options).stderr)

        # The folder of the first target is the newer one now.
        job.options.remove("--restore=latest")
        job.kill_after_commits("p a", f"--restore={max(job.state.glob('a/chk-*/_metadata'), key=number_of).parent}")
        stale = checkpoints_of(job.state / "a")
        self.assertNotIn("warning", attempt(job.script("p a"), *job.options, "--restore=latest").stderr)
        self.assertEqual((checkpoints_of(job.state / "a"), applied(job.outputs["a"])), (stale, expected("a")))

    def test_a_job_that_shares_only_a_source_warns(self) -> None:
        job = Job()
        job.kill_after_commits("a")
        self.assertIn("if it is an edit of 'a'", attempt(job.script("b new"), *job.options).stderr)

    def test_the_damage_of_another_job_stops_no_job_with_checkpoints(self) -> None:
        job = Job()
        job.kill_after_commits("a b")
        (job.state / "b/chk-1").mkdir(parents=True)
        (job.state / "b/chk-1/_metadata").write_text("?")
        self.assert_exact(job, "a b")


def number_of(metadata: Path) -> int:
    return int(metadata.parent.name.removeprefix("chk-"))


def checkpoints_of(job: Path) -> list[Path]:
    return sorted(job.glob("chk-*"))
