"""Finds the tests and the slow steps that a change concerns. A path that no rule knows concerns all of `make test`."""

import os
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path

from cargo import output
from parts import Part
from report import StepFailed
from selection import Tests, integration

# CI regards the changes of so many commits as new.
NEWEST_COMMITS = 30

# Makes git list only the changes that add or remove a line of a doc comment.
DOC_COMMENTS = "-G^ *//[/!]"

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

    def concern(self, part: Part) -> bool:
        """Returns True if the changes may break a slow part."""
        if self.has_doc_comments and part.name.startswith("doc"):
            return True
        return part.paths is not None and any(re.search(part.paths, path) for path in self.paths)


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
    documented = output("git", "diff", "--name-only", DOC_COMMENTS, base, "--", "*.rs")
    print(f"paths that have changed since {base[:8]}: {len(tracked) + len(untracked)}")

    # Each new source file opens with a doc comment.
    has_doc_comments = bool(documented) or any(path.endswith(".rs") for path in untracked)
    return Changes(tracked + untracked, has_doc_comments)


def newest_commits(revision: str) -> dict[str, Changes]:
    """Returns the changes of the commits up to a revision by their hashes, newest first."""
    log = ["git", "log", "--format=%x00%H", "--name-only", "--no-renames", "--no-merges"]
    printed = output(*log, f"--max-count={NEWEST_COMMITS}", revision, "--")
    entries = [list(filter(None, entry.splitlines())) for entry in printed.split("\0")[1:]]

    hashes = [entry[0] for entry in entries]
    documented = output("git", "log", "--no-walk", "--format=%H", DOC_COMMENTS, *hashes, "--", "*.rs").split()
    return {commit: Changes(paths, commit in documented) for commit, *paths in entries}
