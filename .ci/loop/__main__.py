"""The steps of `make check`, `make test` and `make test-slow`. The Makefile starts this, and prepares its environment."""

import argparse
import os
import signal
import sys
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import cargo
from changes import find_changes
from machine import Machine
from named import find_programs
from report import Action, Report, Step, StepFailed
from suites import SUITES, Selection, Tests, select

# A step is a suite of tests, or a target of the Makefile.
QUICK_STEPS = ["unit", "jobs", "kafka", "clusters"]
SLOW_STEPS = [
    "format",
    "scripts",
    "page",
    "alerts",
    "deny",
    "clippy",
    "package",
    "docs",
    "test-sql",
    "doc-examples",
    "dist-check",
    "new-crates",
    "whole-year",
    "regions",
    "browser",
    "broker-faults",
    "registry",
    "lakes",
    "changes",
    "azure",
    "platforms",
    "timing",
]

SERVERS_OF_SUITES = {
    "unit": ["postgres"],
    "jobs": ["postgres", "s3"],
    "kafka": ["kafka"],
    "clusters": ["kafka", "postgres"],
    "broker-faults": ["kafka"],
    "registry": ["kafka", "registry"],
    "lakes": ["kafka", "lake", "postgres"],
    "changes": ["kafka", "registry", "postgres", "debezium"],
    "azure": ["azure"],
    "test-sql": ["kafka", "postgres"],
    "timing": ["kafka", "postgres"],
}
SERVERS_OF_PROGRAMS = {
    "tidegate_connectors": ["postgres"],
    "connectors": ["postgres", "s3", "azure"],
    "kafka": ["kafka", "registry"],
    "lakes": ["kafka", "lake", "postgres"],
    "changes": ["kafka", "registry", "postgres", "debezium"],
    "cluster": ["kafka", "postgres"],
}

ALL_TESTS = [*cargo.WORKSPACE, "--tests"]


def make(target: str, environment: dict[str, str] | None = None) -> Action:
    return lambda step: step.run(["make", "--no-print-directory", "--assume-old=setup", target], env=environment)


def suite(machine: Machine, name: str, left_out: Sequence[Tests]) -> Action:
    def run(step: Step) -> None:
        options = ["--test-threads", "1"] if name == "timing" else []
        cargo.run_tests(step, machine, ALL_TESTS, select(name, left_out), options)
        if not step.passed and not step.errors and not left_out:
            raise StepFailed("no test ran; correct the patterns in .ci/loop/suites.py")

    return run


def plan(machine: Machine, names: list[str], programs: list[str], left_out: Sequence[Tests] = ()) -> dict[str, Action]:
    """Returns the steps with these names. All is compiled first, as a compiler would starve the tests beside it."""
    servers = [server for name in names for server in SERVERS_OF_SUITES.get(name, [])]

    def build(_: Step) -> None:
        # Installing a server mostly waits for the network.
        with ThreadPoolExecutor() as background:
            provided = background.submit(machine.provide, servers)
            cargo.build([*ALL_TESTS, *programs])
            provided.result()

    def action(name: str) -> Action:
        if name in SUITES:
            return suite(machine, name, left_out)
        return make(name, machine.environment if name in SERVERS_OF_SUITES else None)

    steps = {name: action(name) for name in names}
    return {"build": build, **steps}


def plan_changed(machine: Machine, report: Report) -> dict[str, Action]:
    changes = find_changes()
    left_out = changes.left_out()
    report.notes += [f"Left out by CHANGED=1: {description}" for description in left_out]

    slow_steps = sorted(changes.slow_steps(), key=SLOW_STEPS.index)
    patterns = [tests for group in left_out.values() for tests in group]
    return plan(machine, QUICK_STEPS + slow_steps, cargo.started_programs(), patterns)


def plan_named(machine: Machine, text: str) -> dict[str, Action]:
    not_found = StepFailed(f"no test has '{text}' in its name")
    programs = find_programs(text)
    if not programs:
        raise not_found

    targets = cargo.only([program.package for program in programs])
    targets += sorted({"--lib", *(program.option() for program in programs)})
    options = ["--stress-count", os.environ["TIMES"]] if os.environ.get("TIMES") else []

    def run(step: Step) -> None:
        if any(program.package == "integration-tests" for program in programs):
            cargo.build([*cargo.WORKSPACE, *cargo.started_programs()])
        machine.provide(server for program in programs for server in SERVERS_OF_PROGRAMS.get(program.name, []))

        cargo.run_tests(step, machine, targets, Selection([Tests("*", f"*{text}*")], []), options)
        if not step.passed and not step.errors:
            raise not_found

    return {"tests": run}


def plan_check(machine: Machine) -> dict[str, Action]:
    packages = find_changes().packages()
    targets = [*cargo.only(packages), "--lib", "--test=house_rules"]
    if "tidegate" in packages:
        targets.append("--bins")

    def run(step: Step) -> None:
        if "tidegate-connectors" in packages:
            machine.provide(["postgres"])
        cargo.run_tests(step, machine, targets, Selection([Tests("*")], []))

    return {"format": make("format"), "clippy": make("clippy"), "unit, house": run}


def plan_command(command: str, machine: Machine, report: Report) -> dict[str, Action]:
    if forgotten := SUITES.keys() - {*QUICK_STEPS, *SLOW_STEPS}:
        raise StepFailed(f"CI would not run {', '.join(sorted(forgotten))}; add a step in .ci/loop/__main__.py")

    if command == "check":
        return plan_check(machine)
    if command == "test-slow":
        return plan(machine, SLOW_STEPS, cargo.started_programs())
    if command == "tests":
        suites = [name for name in QUICK_STEPS + SLOW_STEPS if name in SUITES]
        return plan(machine, [*suites, "doc-examples"], cargo.started_programs())

    if text := os.environ.get("TEST"):
        return plan_named(machine, text)
    if name := os.environ.get("SUITE"):
        if name not in SUITES:
            raise StepFailed(f"invalid suite '{name}': expected one of {', '.join(SUITES)}")
        return plan(machine, [name], cargo.started_programs())
    if os.environ.get("CHANGED", "") not in ("", "0"):
        return plan_changed(machine, report)
    return plan(machine, QUICK_STEPS, cargo.started_programs())


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("command", choices=["check", "test", "test-slow", "tests"])
    parser.add_argument("--began", type=float, required=True, help="the start of make, in seconds since the epoch")
    arguments = parser.parse_args()

    # Servers are stopped after SIGTERM, as they are after Ctrl-C.
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    report = Report(arguments.began)
    with ExitStack() as cleanup:
        try:
            actions = plan_command(arguments.command, Machine(cleanup), report)
        except StepFailed as error:
            print(f"error: {error}", file=sys.stderr)
            return 2
        report.run(actions)
    return 0 if report.finish() else 1


if __name__ == "__main__":
    sys.exit(main())
