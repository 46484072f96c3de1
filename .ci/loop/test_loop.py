"""The scripts must not lose a test, or let a run pass that has failed."""

import io
import os
import time
import unittest
from contextlib import redirect_stdout
from unittest import mock

from cargo import read_results
from changes import Changes
from report import Action, Report
from suites import SUITES, select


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
            ("integration-tests::dashboard", "large::test", "timing"),
        ]:
            self.assertEqual([suite for suite in SUITES if select(suite, []).matches(program, name)], [expected])

    def test_the_engine_and_unknown_paths_leave_nothing_out(self) -> None:
        for path in ("engine/src/lib.rs", "Makefile", "sql/src/lib.rs"):
            self.assertEqual(Changes([path, "cluster/src/lib.rs"]).left_out(), {})

    def test_a_change_of_raft_keeps_the_tests_of_the_command_and_adds_regions(self) -> None:
        changes = Changes(["cluster/src/raft/node.rs"])
        left_out = [tests for group in changes.left_out().values() for tests in group]

        self.assertFalse(select("unit", left_out).matches("tidegate-engine::simulation", "test"))
        self.assertTrue(select("unit", left_out).matches("tidegate-cluster", "test"))
        self.assertFalse(select("jobs", left_out).matches("integration-tests::jobs", "windows::test"))
        self.assertTrue(select("jobs", left_out).matches("integration-tests::connectors", "s3::test"))
        self.assertEqual(changes.slow_steps(), {"regions"})
