"""Runs steps, and ends with their times, their counts, and all that failed or was skipped."""

import os
import re
import subprocess
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path

SLOWEST_TESTS = 20

# Tests and scripts print this for a part that the machine can't run. An optional part is one that CI can't install.
SKIP = re.compile(r"NOT TESTED(?: \(optional\))?: .*")
CARGO_TEST_COUNTS = re.compile(r"^test result: \w+\. (\d+) passed; (\d+) failed")


class StepFailed(Exception):
    """Ends a step, with the reason."""


@dataclass
class Step:
    name: str
    seconds: float = 0
    passed: int = 0
    failed: int = 0
    errors: list[str] = field(default_factory=list)
    skips: list[str] = field(default_factory=list)
    test_seconds: dict[str, float] = field(default_factory=dict)

    def run(self, command: Sequence[str], cwd: Path | None = None, env: dict[str, str] | None = None) -> None:
        """Runs a command, shows its output, and collects the counts and skips in it."""
        with subprocess.Popen(
            command, cwd=cwd, env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace"
        ) as process:
            for line in process.stdout or []:
                print(line, end="", flush=True)
                self.skips += SKIP.findall(line)
                if counts := CARGO_TEST_COUNTS.match(line):
                    self.passed += int(counts[1])
                    self.failed += int(counts[2])

        if process.returncode != 0:
            self.errors.append(f"{Path(command[0]).name} exited with {process.returncode}; its output is above")


Action = Callable[[Step], None]


def minutes(seconds: float) -> str:
    return "{}:{:02}".format(*divmod(round(seconds), 60))


class Report:
    def __init__(self, began: float) -> None:
        self.began = began
        self.steps: list[Step] = []
        self.notes: list[str] = []

    def run(self, actions: dict[str, Action]) -> None:
        """Runs the steps, also those after a failed one. Only a failed build ends the run."""
        self.steps.append(Step("setup", seconds=time.time() - self.began))

        for number, (name, action) in enumerate(actions.items(), 1):
            print(f"\n==> {name}: step {number} of {len(actions)}, at {minutes(time.time() - self.began)}", flush=True)
            step = Step(name)
            self.steps.append(step)

            began = time.monotonic()
            try:
                action(step)
            except StepFailed as error:
                step.errors.append(str(error))
            except KeyboardInterrupt:
                step.errors.append("interrupted")
                return
            finally:
                step.seconds = time.monotonic() - began

            if step.errors and name == "build":
                return

    def finish(self) -> bool:
        """Prints the summary. Returns True if the run has passed."""
        self.print_slowest()
        self.print_steps()

        skips = sorted({skip for step in self.steps for skip in step.skips})
        errors = [f"FAILED: {step.name}: {error}" for step in self.steps for error in step.errors]
        if os.environ.get("CI") == "true" and any(skip.startswith("NOT TESTED:") for skip in skips):
            errors.append("FAILED: CI must not skip tests; provide what the lines above name")

        passed = sum(step.passed for step in self.steps)
        failed = sum(step.failed for step in self.steps)
        print("", f"{passed} passed, {failed} failed", *self.notes, *skips, *errors, sep="\n")
        return not errors

    def print_slowest(self) -> None:
        tests = [(seconds, name) for step in self.steps for name, seconds in step.test_seconds.items()]
        if len(tests) <= SLOWEST_TESTS:
            return

        print(f"\nThe {SLOWEST_TESTS} slowest tests:")
        for seconds, name in sorted(tests, reverse=True)[:SLOWEST_TESTS]:
            print(f"{seconds:6.1f} s  {name}")

    def print_steps(self) -> None:
        print(f"\n{'step':<16}{'time':>6}{'passed':>8}{'failed':>8}")
        for step in self.steps:
            counts = f"{step.passed:8}{step.failed:8}" if step.passed or step.failed else ""
            verdict = "FAILED" if step.errors else "ok"
            print(f"{step.name:<16}{minutes(step.seconds):>6}{counts:16}  {verdict}")
        print(f"{'total':<16}{minutes(time.time() - self.began):>6}")
