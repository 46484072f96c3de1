"""Prints the licences of the C and C++ libraries in the sources of crates. Reads the output of `cargo metadata`."""

import json
import pathlib
import re
import sys

# Programs and tests in the sources of a library are not part of it.
UNUSED = {"contrib", "examples", "packaging", "programs", "test", "tests", "tools"}


def licences(crate):
    """Returns the files below the folder of a crate; cargo-about reads those in the folder itself."""
    for path in sorted(crate.glob("*/**/*")):
        inner = path.relative_to(crate)
        if re.match("(LICEN[CS]E|COPYING)", path.name) and path.is_file() and not UNUSED & set(inner.parts):
            yield inner, path.read_text(errors="replace")


for package in json.load(sys.stdin)["packages"]:
    if package["links"]:
        for name, text in licences(pathlib.Path(package["manifest_path"]).parent):
            # Libraries under two licences are used under the permissive one.
            if not re.search("GNU (AFFERO )?GENERAL PUBLIC LICENSE", text):
                print("=" * 80, f"{package['name']}: {name}", "=" * 80, text, sep="\n")
