"""Turns parts into the steps that run them."""

import os
import subprocess
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

import cargo
from changes import find_changes
from machine import Machine
from named import all_programs, find_programs
from parts import BUILDS, BY_NAME, LANES, PARTS, QUICK, SLOW, Part, Stage, select, servers_of
from report import Action, Report, Step, StepFailed, together
from selection import Selection, Tests

# The step `build` has made these. Asking cargo again would wait for a compiler that runs meanwhile.
MADE = [f"--assume-old={build.name}" for build in BUILDS]

# The exit code of `.ci/released` in a clone without the released commit.
NO_HISTORY = 3


def make(machine: Machine, part: Part, prefix: Sequence[str] = ()) -> Action:
    command = [*prefix, "make", "--no-print-directory", *MADE, part.name]
    return lambda step: step.run(command, env=machine.environment if part.servers else None)


def test_targets(selection: Selection) -> list[str]:
    """Returns the options that make cargo compile the test programs of a selection, and no others."""
    programs = [program for program in all_programs() if selection.needs_program(program.binary_id())]
    return [*cargo.WORKSPACE, *sorted({program.option() for program in programs})]


def suites(machine: Machine, parts: Sequence[Part], left_out: Sequence[Tests]) -> Action:
    def run(step: Step) -> None:
        options = [f"--test-threads={part.threads}" for part in parts if part.threads]
        selection = select(parts, left_out)
        cargo.run_tests(step, machine, test_targets(select(parts)), selection, options)

        unmatched = [part.name for part in parts if not any(select([part]).matches(*test) for test in step.tests)]
        if unmatched and not step.errors and not left_out:
            raise StepFailed(f"no test of {', '.join(unmatched)} ran; correct the patterns in .ci/loop/groups.py")

    return run


def build(machine: Machine, parts: Sequence[Part]) -> Action:
    def run(_: Step) -> None:
        # Installing a server mostly waits for the network.
        with ThreadPoolExecutor() as background:
            provided = background.submit(machine.provide, [server for part in parts for server in part.servers])
            for needed in BUILDS:
                if any(needed in part.builds for part in parts):
                    cargo.output("make", needed.name)

            if with_tests := [part for part in parts if part.tests]:
                cargo.build_tests(test_targets(select(with_tests)))
                cargo.build([*cargo.WORKSPACE, *cargo.started_programs()])
            provided.result()

    return run


def has_released_commit() -> bool:
    return subprocess.run([".ci/released", "source"], capture_output=True, check=False).returncode != NO_HISTORY


def without_released(parts: Sequence[Part], report: Report) -> list[Part]:
    """Leaves out the parts that need the released commit, if this clone lacks it."""
    needy = [part for part in parts if part.needs_history()]
    if not needy or has_released_commit():
        return list(parts)

    report.notes += [f"NOT TESTED (optional): {part.name}; fetch the whole history" for part in needy]
    return [part for part in parts if part not in needy]


def plan(machine: Machine, report: Report, wanted: Sequence[Part], left_out: Sequence[Tests] = ()) -> dict[str, Action]:
    """Returns the steps that run some parts. Tests are compiled first, as a compiler would starve those beside it."""
    parts = without_released(wanted, report)

    def of(stage: Stage) -> list[Part]:
        return [part for part in PARTS if part.stage == stage and part in parts]

    def alone(part: Part) -> Action:
        return suites(machine, [part], left_out) if part.tests else make(machine, part)

    def one_by_one(stage: Stage) -> dict[str, Action]:
        return {part.name: alone(part) for part in of(stage)}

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
    }


def plan_changed(machine: Machine, report: Report) -> dict[str, Action]:
    changes = find_changes()
    left_out = changes.left_out()
    report.notes += [f"Left out by CHANGED=1: {description}" for description in left_out]

    concerned = [part for part in SLOW if changes.concern(part)]
    if long := [part.name for part in concerned if part.is_long]:
        report.notes.append(f"Left out by CHANGED=1, although it concerns them: make test SUITE={','.join(long)}")

    patterns = [tests for group in left_out.values() for tests in group]
    return plan(machine, report, QUICK + [part for part in concerned if not part.is_long], patterns)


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

        cargo.run_tests(step, machine, targets, Selection.of(Tests("*", f"*{text}*")), options)
        if not step.passed and not step.errors:
            raise not_found

    return {"tests": run}


def plan_check(machine: Machine, report: Report) -> dict[str, Action]:
    changes = find_changes()
    packages = changes.packages()
    targets = [*cargo.only(packages), "--lib", "--test=house_rules"]
    if "tidegate" in packages:
        targets.append("--bins")

    def run(step: Step) -> None:
        if "tidegate-connectors" in packages:
            machine.provide(["postgres"])
        cargo.run_tests(step, machine, targets, Selection.of(Tests("*")))

    steps = {name: make(machine, BY_NAME[name]) for name in ("format", "clippy")}
    steps["unit, house"] = run

    # The unit tests of SQL run with its other tests, because only those compile DataFusion.
    if "sql" in changes.folders():
        steps |= plan(machine, report, [BY_NAME["test-sql"]])
    return steps
