"""The scripts must not lose a test, or let a run pass that has failed."""

import io
import os
import time
import unittest
from contextlib import redirect_stdout
from unittest import mock

from cargo import read_results
from changes import Changes
from parts import BY_NAME, QUICK, SLOW, SUITES, select, servers_of
from report import Action, Report, together


def run(actions: dict[str, Action], ci: str = "") -> tuple[bool, str]:
    """Returns the verdict of a run, and its output."""
    with redirect_stdout(io.StringIO()) as printed, mock.patch.dict(os.environ, CI=ci):
        report = Report(time.time())
        report.run(actions)
        return report.finish(), printed.getvalue()


def shell(script: str) -> Action:
    return lambda step: step.run(["sh", "-c", script])


def one_test(content: str) -> Action:
    junit = f'<testsuite><testcase classname="jobs" name="sums" time="1">{content}</testcase></testsuite>'
    return lambda step: read_results(step, junit)


class Verdicts(unittest.TestCase):
    def test_a_failed_test_is_named_and_later_steps_run(self) -> None:
        has_passed, printed = run({"first": one_test("<failure/>"), "second": one_test("")})
        self.assertFalse(has_passed)
        self.assertIn("1 passed, 1 failed\nFAILED: first: jobs sums", printed)

    def test_a_failed_build_ends_the_run(self) -> None:
        has_passed, printed = run({"build": shell("exit 1"), "unit": one_test("")})
        self.assertFalse(has_passed)
        self.assertIn("0 passed, 0 failed", printed)

    def test_a_failure_or_a_skip_beside_another_step_counts(self) -> None:
        failing = {"clippy": shell("echo wrong; exit 1"), "docs": one_test("")}
        has_passed, printed = run({"checks": together({"page": one_test("")}, failing)})
        self.assertFalse(has_passed)
        self.assertIn("clippy: wrong\n", printed)
        self.assertIn("2 passed, 0 failed\nFAILED: clippy: sh exited with 1", printed)

        skipping = together({"platforms": shell("echo 'NOT TESTED: Docker'")}, {"docs": one_test("")})
        self.assertFalse(run({"containers": skipping}, ci="true")[0])

    def test_a_skip_is_the_last_line_and_fails_only_in_ci(self) -> None:
        skip = "NOT TESTED: Kafka; install maven"
        for action in (shell(f"echo '{skip}'"), one_test(f"<system-out>test sums ... {skip}\nok</system-out>")):
            has_passed, printed = run({"step": action})
            self.assertTrue(has_passed)
            self.assertEqual(printed.splitlines()[-1], skip)
            self.assertFalse(run({"step": action}, ci="true")[0])


class Selections(unittest.TestCase):
    def test_each_test_has_one_suite(self) -> None:
        for program, name, expected in [
            ("a-new-crate", "regions::test", "unit"),
            ("integration-tests::a_new_program", "test", "jobs"),
            ("integration-tests::cluster", "regions::test", "regions"),
            ("integration-tests::cluster", "regions::copies::copies_keep_up", "long-regions"),
            ("integration-tests::dashboard", "large::test", "load"),
            ("benchmarks::nexmark_parts", "test", "benchmarks"),
        ]:
            self.assertEqual([suite.name for suite in SUITES if select([suite]).matches(program, name)], [expected])

    def test_a_suite_keeps_its_tests_beside_any_other(self) -> None:
        test = ("integration-tests::dashboard", "large::test")
        self.assertTrue(select([BY_NAME["regions"], BY_NAME["load"]]).matches(*test))
        self.assertFalse(select([BY_NAME["browser"], BY_NAME["backlog"]]).matches(*test))

    def test_only_the_programs_of_a_selection_are_compiled(self) -> None:
        for program, expected in [("integration-tests::cluster", True), ("integration-tests::lakes", False)]:
            self.assertEqual(select(QUICK).needs_program(program), expected)

    def test_a_program_gets_the_servers_of_its_suites(self) -> None:
        self.assertEqual(set(servers_of("integration-tests::kafka")), {"kafka", "registry"})
        self.assertEqual(set(servers_of("integration-tests::connectors")), {"azure", "postgres", "s3"})

    def test_sql_is_tested_after_changes_of_what_it_is_built_on(self) -> None:
        for folder, expected in [("sql", True), ("engine", True), ("connectors", True), ("cluster", False)]:
            self.assertEqual(Changes([f"{folder}/src/lib.rs"]).concern(BY_NAME["test-sql"]), expected)

    def test_the_engine_and_unknown_paths_leave_nothing_out(self) -> None:
        for path in ("engine/src/lib.rs", "Makefile", "sql/src/lib.rs"):
            self.assertEqual(Changes([path, "cluster/src/lib.rs"]).left_out(), {})

    def test_a_change_of_raft_keeps_the_tests_of_the_command_and_adds_regions(self) -> None:
        changes = Changes(["cluster/src/raft/node.rs"])
        left_out = [tests for group in changes.left_out().values() for tests in group]
        unit, jobs = (select([BY_NAME[name]], left_out) for name in ("unit", "jobs"))

        self.assertFalse(unit.matches("tidegate-engine::simulation", "test"))
        self.assertTrue(unit.matches("tidegate-cluster", "test"))
        self.assertFalse(jobs.matches("integration-tests::jobs", "windows::test"))
        self.assertTrue(jobs.matches("integration-tests::connectors", "s3::test"))
        self.assertEqual([part.name for part in SLOW if changes.concern(part)], ["regions", "long-regions"])
