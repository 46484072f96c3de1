"""Finds the tests and the slow steps that a change concerns. A path that no rule knows concerns all of `make test`."""

import os
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path

from cargo import output
from report import StepFailed
from suites import Tests, integration

PACKAGES = {
    "engine": "tidegate-engine",
    "actors": "tidegate-actors",
    "connectors": "tidegate-connectors",
    "cluster": "tidegate-cluster",
    "src": "tidegate",
}

# For each top folder, the crates whose unit tests can't notice a change in it.
UNAFFECTED = {
    "actors": {"engine", "connectors"},
    "connectors": {"engine", "actors", "cluster"},
    "cluster": {"engine", "actors", "connectors"},
    "src": {"engine", "actors", "connectors", "cluster"},
    "integration-tests": {"engine", "actors", "connectors", "cluster"},
}

PACKAGING = r"Cargo\.(toml|lock)$|new_project|/tidegate/new|^\.ci/release/"

# For each step of `make test-slow`, the paths that add it. Those of its own tests are among them.
SLOW_STEPS = {
    "scripts": r"\.py$|^\.ci/scripts|^\.config/",
    "page": r"^actors/(dashboard|src/http)|^\.ci/page",
    "package": PACKAGING + r"|^\.ci/package",
    "deny": PACKAGING + r"|deny",
    "dist-check": PACKAGING,
    "new-crates": PACKAGING + r"|compile_errors|rocksdb_command|/tidegate/rocksdb|tutorial",
    "whole-year": r"^examples/flights/|/programs/flights",
    "regions": r"^cluster/src/(regions|copier|raft|jobmanager/(.*region|relay))|^integration-tests/.*/(regions|wan)",
    "browser": r"^actors/src/http|/dashboard/",
    "registry": r"^connectors/src/(format|mapping)|/formats",
    "test-sql": r"(^|/)sql[/.]",
    "alerts": r"alerts",
    "lakes": r"^connectors/(object-storage|src/(bucket|bundle|columns|files|iceberg))|lake",
    "changes": r"^connectors/src/(postgres|mapping|format|kafka/source)|/changes/|debezium|shop",
    "azure": r"object-storage|/checkpoint_storage/(bucket|object)|/clouds",
    "broker-faults": r"^connectors/src/kafka/sink|/kafka/(broker_faults|topics|worker)",
    "platforms": r"orchestrator/|jobmanager/pool|kubernetes|/docker\.rs|^\.ci/platforms",
    "timing": r"^actors/src/pressure|^engine/src/exchange"
    r"|^integration-tests/tests/(cluster|dashboard|jobs|kafka|recovery)/",
}


@dataclass(frozen=True)
class Changes:
    paths: list[str]
    has_doc_comments: bool = False

    def folders(self) -> set[str]:
        folders = {path.partition("/")[0] for path in self.paths}
        # The unit tests of the clients for buckets are among those of checkpoints.
        return folders | {"actors" for path in self.paths if path.startswith("connectors/object-storage/")}

    def packages(self) -> list[str]:
        return [package for folder, package in PACKAGES.items() if folder in self.folders()]

    def left_out(self) -> dict[str, list[Tests]]:
        """Returns the tests that can't notice the changes, by their description."""
        if not self.paths:
            return {}

        crates = set.intersection(*(UNAFFECTED.get(folder, set()) for folder in self.folders()))
        tests = {f"the unit tests of {crate}/": [Tests(f"{PACKAGES[crate]}*")] for crate in sorted(crates)}
        if all(path.startswith(("cluster/", "src/bin/tidegate/cluster/")) for path in self.paths):
            tests["whole jobs that start no `tidegate` command"] = tests_without_command()
        return tests

    def slow_steps(self) -> set[str]:
        steps = {step for step, pattern in SLOW_STEPS.items() if any(re.search(pattern, path) for path in self.paths)}
        if self.has_doc_comments or any(path.endswith(".md") for path in self.paths):
            steps |= {"docs", "doc-examples"}
        return steps


def tests_without_command() -> list[Tests]:
    tests = []
    for program in ("connectors", "jobs", "kafka", "programs", "recovery"):
        for module in Path("integration-tests/tests", program).glob("*.rs"):
            files = [module, *module.with_suffix("").rglob("*.rs")]
            if not any(re.search(r"\bcommand\(\)|\bCluster::", file.read_text()) for file in files):
                tests += integration(program, f"{module.stem}::")
    return tests


def merge_base() -> str:
    branches = [os.environ["BASE"]] if os.environ.get("BASE") else ["origin/main", "main"]
    for branch in branches:
        found = subprocess.run(["git", "merge-base", "HEAD", branch], capture_output=True, text=True, check=False)
        if found.returncode == 0:
            return found.stdout.strip()
    raise StepFailed(f"could not compare the checkout with {' or '.join(branches)}; name a commit with BASE=")


def find_changes() -> Changes:
    """Returns the changes since the merge base, with untracked files."""
    base = merge_base()
    tracked = output("git", "diff", "--name-only", "--no-renames", base).splitlines()
    untracked = output("git", "ls-files", "--others", "--exclude-standard").splitlines()
    documented = output("git", "diff", "--name-only", "-G^ *//[/!]", base, "--", "*.rs")
    print(f"paths that have changed since {base[:8]}: {len(tracked) + len(untracked)}")

    # Each new source file opens with a doc comment.
    has_doc_comments = bool(documented) or any(path.endswith(".rs") for path in untracked)
    return Changes(tracked + untracked, has_doc_comments)
