"""Runs `make check`, `test`, `test-slow`, `test-long` and `test-chosen`. The Makefile prepares their environment."""

import argparse
import json
import os
import signal
import sys
import time
from contextlib import ExitStack
from pathlib import Path

from cargo import output
from changes import newest_commits
from choice import Queue, by_urgency
from machine import CACHE, Machine
from parts import BY_NAME, PARTS, QUICK, REFERENCE_SECONDS, SLOW, named
from plans import plan, plan_changed, plan_check, plan_named
from report import Action, Report, StepFailed, minutes

# The time of the suites in the last whole run of `make test`. It tells `make test-chosen` how fast this machine is.
TEST_SECONDS_FILE = CACHE / "test-seconds"


def plan_selection(machine: Machine, report: Report) -> dict[str, Action] | None:
    """Returns the steps that the variables of `make test` select; None if there is no such variable."""
    if text := os.environ.get("TEST"):
        return plan_named(machine, text)

    if names := os.environ.get("SUITE"):
        if unknown := [name for name in names.split(",") if not named(name)]:
            raise StepFailed(f"invalid suite '{unknown[0]}': expected some of {', '.join(BY_NAME)}")
        return plan(machine, report, [part for name in names.split(",") for part in named(name)])

    if os.environ.get("CHANGED", "") not in ("", "0"):
        return plan_changed(machine, report)
    return None


def run_test(machine: Machine, report: Report) -> None:
    if selected := plan_selection(machine, report):
        report.run(selected)
    elif report.run(plan(machine, report, QUICK)):
        # The time of the build says more about the cache than about the machine.
        seconds = sum(step.seconds for step in report.steps if step.name in BY_NAME)
        TEST_SECONDS_FILE.write_text(f"{seconds:.0f}\n")


def create_queue(revision: str) -> Queue:
    try:
        slowness = float(TEST_SECONDS_FILE.read_text()) / REFERENCE_SECONDS
    except (OSError, ValueError) as error:
        raise StepFailed(f"could not read this machine's speed: {error}; run `make test` first") from error

    # A copy of the sources has no history, and then no step is more urgent than another.
    is_clone = Path(".git").exists()
    history = list(newest_commits(revision).values()) if is_clone else []
    commit = output("git", "rev-parse", revision).strip() if is_clone else ""
    return Queue(by_urgency(SLOW, history, commit), slowness)


def run_chosen(machine: Machine, report: Report) -> None:
    queue = create_queue("HEAD")
    report.steps[0].name = "make test, setup"
    print(f"the suites of `make test` took {queue.slowness:.2f} times their recorded time")

    while parts := queue.take_round(report.elapsed()):
        chosen = f"Chosen at {minutes(report.elapsed())}: {', '.join(part.name for part in parts)}"
        print(f"\n{chosen}", flush=True)
        report.notes.append(chosen)
        if not report.run(plan(machine, report, parts)):
            break
    report.notes += queue.left_out()


def print_choice(revision: str, elapsed_minutes: float) -> None:
    queue = create_queue(revision)
    print("Chosen:", ", ".join(part.name for part in queue.take_round(elapsed_minutes * 60)))
    print("Only if those end early:", ", ".join(part.name for part in queue.waiting) or "none is left")


def run(command: str, began: float) -> bool:
    """Runs the steps of a command. Returns True if they have passed."""
    report = Report(began)
    with ExitStack() as cleanup:
        machine = Machine(cleanup)
        if command == "check":
            report.run(plan_check(machine, report))
        elif command == "test":
            run_test(machine, report)
        elif command == "test-slow":
            report.run(plan(machine, report, [part for part in SLOW if not part.is_long]))
        elif command == "test-long":
            report.run(plan(machine, report, PARTS))
        else:
            run_chosen(machine, report)
    return report.finish()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    began = "the start of make or of CI, in seconds since the epoch"
    parser.add_argument("--began", type=float, default=time.time(), help=began)

    commands = parser.add_subparsers(dest="command", required=True)
    for name in ("check", "test", "test-slow", "test-long", "test-chosen"):
        commands.add_parser(name)
    choice = commands.add_parser("choice", help="print the steps that CI would choose")
    choice.add_argument("revision")
    choice.add_argument("minutes", type=float, help="the time that CI has used before it chooses")
    commands.add_parser("steps", help="print the names of the slow steps as JSON")
    arguments = parser.parse_args()

    # Servers are stopped after SIGTERM, as they are after Ctrl-C.
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    try:
        if arguments.command == "steps":
            print(json.dumps([part.name for part in SLOW]))
        elif arguments.command == "choice":
            print_choice(arguments.revision, arguments.minutes)
        elif not run(arguments.command, arguments.began):
            return 1
    except StepFailed as error:
        print(f"error: {error}", file=sys.stderr)
        return 2
    return 0


if __name__ == "__main__":
    sys.exit(main())
