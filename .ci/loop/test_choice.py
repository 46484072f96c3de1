"""CI must run what a change concerns, keep its limit, give each step a turn, and name what it leaves out."""

import subprocess
import tempfile
import unittest
from contextlib import chdir
from pathlib import Path

from changes import NEWEST_COMMITS, Changes, newest_commits
from choice import BUDGET_SECONDS, Queue, by_urgency, recorded_seconds
from parts import BY_NAME, SLOW, Build, Part, Stage, select

REQUIRED = ["clippy", "deny", "format", "new-crates", "page", "scripts", "semver"]
COMMITS = [f"{number:040x}" for number in range(300)]

# From an empty cache, on the machine that gave the recorded times.
MAKE_TEST_SECONDS = 17 * 60


def part(name: str, minutes: int, builds: tuple[Build, ...] = (), is_required: bool = False) -> Part:
    return Part(name, Stage.ALONE, minutes * 60, builds=builds, paths=f"^{name}/", is_required=is_required)


def names(parts: list[Part]) -> list[str]:
    return [part.name for part in parts]


def simulate_slow_cores(waiting: list[Part]) -> tuple[list[str], Queue, float]:
    """Runs CI on cores that take twice the recorded times. Returns the steps that ran, the queue, and the end."""
    queue = Queue(waiting, slowness=2)
    elapsed = 2.0 * MAKE_TEST_SECONDS
    ran: list[Part] = []

    while parts := queue.take_round(elapsed):
        elapsed += 2 * recorded_seconds(parts, [build for part in ran for build in part.builds])
        ran += parts
    return names(ran), queue, elapsed


class Order(unittest.TestCase):
    def test_required_steps_come_first_and_then_those_of_the_newest_commits(self) -> None:
        parts = [part("untouched", 1), part("older", 1), part("newer", 1), part("lints", 1, is_required=True)]
        history = [Changes(["README"]), Changes(["newer/a.rs"]), Changes(["older/b.rs", "newer/c.rs"])]
        for commit in COMMITS[:20]:
            self.assertEqual(names(by_urgency(parts, history, commit)), ["lints", "newer", "older", "untouched"])

    def test_equal_steps_take_turns_and_a_commit_keeps_its_order(self) -> None:
        parts = [part(name, 1) for name in "abcde"]
        self.assertEqual({by_urgency(parts, [], commit)[0].name for commit in COMMITS[:40]}, set("abcde"))
        self.assertEqual(by_urgency(parts, [], COMMITS[0]), by_urgency(reversed(parts), [], COMMITS[0]))

    def test_the_history_has_the_newest_commits_with_their_paths_and_doc_comments(self) -> None:
        def commit(path: str, text: str) -> None:
            Path(path).write_text(text)
            subprocess.run(["git", "add", path], check=True)
            identity = ["-c", "user.name=test", "-c", "user.email=test@localhost", "-c", "commit.gpgsign=false"]
            subprocess.run(["git", *identity, "commit", "--quiet", "--message", path], check=True)

        with tempfile.TemporaryDirectory() as folder, chdir(folder):
            subprocess.run(["git", "init", "--quiet"], check=True, stderr=subprocess.DEVNULL)
            for number in range(NEWEST_COMMITS):
                commit("old.txt", str(number))
            commit("documented.rs", "/// Counts.\nfn count() {}\n")
            commit("with space.rs", "fn count() {}\n")
            history = list(newest_commits("HEAD").values())

        self.assertEqual(len(history), NEWEST_COMMITS)
        newest = [Changes(["with space.rs"]), Changes(["documented.rs"], True), Changes(["old.txt"])]
        self.assertEqual(history[:3], newest)


class Time(unittest.TestCase):
    def test_a_step_that_does_not_fit_gives_way_to_shorter_ones_and_is_named(self) -> None:
        queue = Queue([part("first", 10), part("long", 20), part("short", 2)], slowness=1)
        self.assertEqual(names(queue.take_round(60 * 60)), ["first", "short"])
        self.assertEqual(queue.take_round(72 * 60), [])
        self.assertEqual(queue.left_out(), ["NOT RUN: long; `make test SUITE=long` runs it"])

    def test_a_round_that_ends_early_leaves_time_for_another(self) -> None:
        queue = Queue([part("first", 20), part("second", 20)], slowness=1)
        self.assertEqual(names(queue.take_round(40 * 60)), ["first"])
        self.assertEqual(names(queue.take_round(50 * 60)), ["second"])
        self.assertEqual(queue.left_out(), [])

    def test_less_urgent_steps_do_not_use_up_the_time_of_one_that_may_still_fit(self) -> None:
        queue = Queue([part("lints", 20, is_required=True), part("urgent", 20), part("other", 10)], slowness=1)
        self.assertEqual(names(queue.take_round(40 * 60)), ["lints"])
        self.assertEqual(names(queue.take_round(50 * 60)), ["urgent"])

    def test_compilers_run_while_a_check_waits(self) -> None:
        check = Part("check", Stage.CHECKS, 1000)
        self.assertEqual(recorded_seconds([check, Part("short", Stage.COMPILERS, 500)]), 1000)
        self.assertEqual(recorded_seconds([check, Part("long", Stage.COMPILERS, 1000)]), 1350)
        self.assertEqual(recorded_seconds([check, Part("suite", Stage.SYSTEMS, 500)]), 1500)

    def test_slow_cores_get_fewer_steps_but_all_required_ones(self) -> None:
        parts = [part("lints", 10, is_required=True), part("first", 10), part("second", 10)]
        for slowness, expected in [(1, ["lints", "first", "second"]), (2, ["lints", "first"]), (9, ["lints"])]:
            self.assertEqual(names(Queue(parts, slowness).take_round(30 * 60)), expected)

    def test_a_shared_build_counts_once(self) -> None:
        shared = (Build("programs", 10 * 60),)
        parts = [part("first", 1, shared), part("second", 1, shared)]
        self.assertEqual(names(Queue(parts, slowness=1).take_round(60 * 60)), ["first", "second"])
        self.assertEqual(names(Queue(parts, slowness=1).take_round(62 * 60)), [])


class RealSteps(unittest.TestCase):
    def test_each_has_a_time_and_is_required_or_has_paths(self) -> None:
        self.assertEqual([part.name for part in SLOW if not part.seconds or not (part.paths or part.is_required)], [])
        self.assertEqual(sorted(part.name for part in SLOW if part.is_required), REQUIRED)
        self.assertTrue(select([BY_NAME["new-crates"]]).matches("integration-tests::programs", "tutorial::each_step"))

    def test_each_runs_or_is_named_on_cores_that_are_half_as_fast(self) -> None:
        for commit in COMMITS:
            ran, queue, end = simulate_slow_cores(by_urgency(SLOW, [], commit))
            self.assertLessEqual(end, BUDGET_SECONDS)
            self.assertEqual(sorted(ran + names(queue.waiting)), sorted(names(SLOW)))

    def test_each_fits_on_such_cores_if_it_is_the_most_urgent(self) -> None:
        required = [part for part in SLOW if part.is_required]
        optional = [part for part in SLOW if not part.is_required]
        too_long = [part.name for part in optional if part.name not in simulate_slow_cores([*required, part])[0]]
        self.assertEqual(too_long, [], "split these steps")

    def test_a_change_makes_its_tests_more_urgent_than_others(self) -> None:
        for path, step in [
            ("cluster/src/raft/node.rs", "regions"),
            ("sql/src/calc.rs", "test-sql"),
            ("actors/dashboard/src/App.svelte", "browser"),
        ]:
            for commit in COMMITS[:20]:
                order = names(by_urgency(SLOW, [Changes([path])], commit))
                self.assertIn(step, order[len(REQUIRED) :][:3])
