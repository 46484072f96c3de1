"""The steps of `make check`, `test`, `test-slow` and `test-long`. The Makefile prepares their environment."""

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
from parts import BY_NAME, LANES, PACKAGE, PARTS, QUICK, SLOW, SUITES, Part, Stage, select, servers_of
from report import Action, Report, Step, StepFailed, together
from selection import Selection, Tests

ALL_TESTS = [*cargo.WORKSPACE, "--tests"]

# The step `build` has made these. Asking cargo again would wait for a compiler that runs meanwhile.
MADE = ["--assume-old=setup", "--assume-old=sql-programs"]


def make(machine: Machine, part: Part, prefix: Sequence[str] = ()) -> Action:
    command = [*prefix, "make", "--no-print-directory", *MADE, part.name]
    return lambda step: step.run(command, env=machine.environment if part.servers else None)


def suites(machine: Machine, parts: Sequence[Part], left_out: Sequence[Tests]) -> Action:
    def run(step: Step) -> None:
        options = [f"--test-threads={part.threads}" for part in parts if part.threads]
        cargo.run_tests(step, machine, ALL_TESTS, select(parts, left_out), options)

        unmatched = [part.name for part in parts if not any(select([part]).matches(*test) for test in step.tests)]
        if unmatched and not step.errors and not left_out:
            raise StepFailed(f"no test of {', '.join(unmatched)} ran; correct the patterns in .ci/loop/parts.py")

    return run


def build(machine: Machine, parts: Sequence[Part]) -> Action:
    def run(_: Step) -> None:
        # Installing a server mostly waits for the network.
        with ThreadPoolExecutor() as background:
            provided = background.submit(machine.provide, [server for part in parts for server in part.servers])
            if any(part.tests for part in parts):
                cargo.build([*ALL_TESTS, *cargo.started_programs()])
            if BY_NAME["test-sql"] in parts:
                cargo.output("make", "--assume-old=setup", "sql-programs")
            provided.result()

    return run


def plan(machine: Machine, parts: Sequence[Part], left_out: Sequence[Tests] = ()) -> dict[str, Action]:
    """Returns the steps that run some parts. Tests are compiled first, as a compiler would starve those beside it."""

    def of(stage: Stage) -> list[Part]:
        return [part for part in PARTS if part.stage == stage and part in parts]

    def one_by_one(stage: Stage) -> dict[str, Action]:
        return {part.name: suites(machine, [part], left_out) for part in of(stage)}

    def lane(stage: Stage) -> dict[str, Action]:
        prefix = [] if stage == Stage.CHECKS else ["nice", "-n", "19"]
        return {part.name: make(machine, part, prefix) for part in of(stage)}

    lanes = [lane(stage) for stage in LANES if of(stage)]
    systems = of(Stage.SYSTEMS)
    return {
        "build": build(machine, parts),
        **one_by_one(Stage.QUICK),
        **({"checks": together(*lanes)} if lanes else {}),
        **({"systems": suites(machine, systems, left_out)} if systems else {}),
        **one_by_one(Stage.ALONE),
        **one_by_one(Stage.LONG),
    }


def plan_changed(machine: Machine, report: Report) -> dict[str, Action]:
    changes = find_changes()
    left_out = changes.left_out()
    report.notes += [f"Left out by CHANGED=1: {description}" for description in left_out]

    patterns = [tests for group in left_out.values() for tests in group]
    return plan(machine, QUICK + changes.slow_parts(), patterns)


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
        machine.provide(server for program in programs for server in servers_of(program.binary_id()))

        cargo.run_tests(step, machine, targets, Selection([Tests("*", f"*{text}*")], []), options)
        if not step.passed and not step.errors:
            raise not_found

    return {"tests": run}


def plan_check(machine: Machine) -> dict[str, Action]:
    changes = find_changes()
    packages = changes.packages()
    targets = [*cargo.only(packages), "--lib", "--test=house_rules"]
    if "tidegate" in packages:
        targets.append("--bins")

    def run(step: Step) -> None:
        if "tidegate-connectors" in packages:
            machine.provide(["postgres"])
        cargo.run_tests(step, machine, targets, Selection([Tests("*")], []))

    steps = {name: make(machine, BY_NAME[name]) for name in ("format", "clippy")}
    steps["unit, house"] = run

    # The unit tests of SQL run with its other tests, because only those compile DataFusion.
    if "sql" in changes.folders():
        steps |= plan(machine, [BY_NAME["test-sql"]])
    return steps


def plan_command(command: str, machine: Machine, report: Report) -> dict[str, Action]:
    if command == "check":
        return plan_check(machine)
    if command == "test-slow":
        return plan(machine, [part for part in SLOW if part != PACKAGE])
    if command == "test-long":
        return plan(machine, [*SUITES, PACKAGE, BY_NAME["doc-examples"]])

    if text := os.environ.get("TEST"):
        return plan_named(machine, text)
    if names := os.environ.get("SUITE"):
        if unknown := set(names.split(",")) - BY_NAME.keys():
            raise StepFailed(f"invalid suite '{unknown.pop()}': expected some of {', '.join(BY_NAME)}")
        return plan(machine, [BY_NAME[name] for name in names.split(",")])
    if os.environ.get("CHANGED", "") not in ("", "0"):
        return plan_changed(machine, report)
    return plan(machine, QUICK)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("command", choices=["check", "test", "test-slow", "test-long"])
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
