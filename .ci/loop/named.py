"""Finds the test programs for `make test TEST=text` in the sources, so that no others are compiled."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from cargo import packages

TEST_FUNCTION = re.compile(r"#\[(?:\w+::)*test\b.*\n(?:\s*#\[.*\n)*\s*(?:pub )?(?:async )?fn (\w+)")
INCLUDED_FILE = re.compile(r'#\[path = "(\.\./.*)"\]')


@dataclass(frozen=True)
class Program:
    package: str
    kind: str
    name: str

    def binary_id(self) -> str:
        return self.package if self.kind == "lib" else f"{self.package}::{self.name}"

    def option(self) -> str:
        return "--lib" if self.kind == "lib" else f"--{self.kind}={self.name}"


def sources(root: Path) -> Iterator[Path]:
    """Yields the files of the program with this root."""
    files = [root] if root.parent.name == "tests" else root.parent.rglob("*.rs")
    for file in files:
        yield file
        yield from (file.parent / path for path in INCLUDED_FILE.findall(file.read_text()))


def may_contain(file: Path, text: str) -> bool:
    """Returns True if each part of the text occurs in the file's path, or in the name of one of its tests."""
    names = TEST_FUNCTION.findall(file.read_text())
    words = " ".join([str(file.relative_to(Path.cwd())), "tests", *names])
    return bool(names) and all(part in words for part in text.split("::"))


def all_programs() -> dict[Program, Path]:
    """Returns each test program of the workspace, with its root."""
    return {
        Program(package["name"], target["kind"][0], target["name"]): Path(target["src_path"])
        for package in packages()
        for target in package["targets"]
        if target["test"]
    }


def find_programs(text: str) -> list[Program]:
    return [program for program, root in all_programs().items() if any(may_contain(file, text) for file in sources(root))]
