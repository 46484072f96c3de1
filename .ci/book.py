"""A preprocessor for mdbook. A link that leaves docs/ would be dead in the book, so it becomes the path of its file."""

import json
import posixpath
import re
import sys
from typing import Any

LINK = re.compile(r"\[([^\]]+)\]\((\.\./[^)#]+)[^)]*\)")


def name_outside_files(chapter: dict[str, Any]) -> None:
    folder = posixpath.dirname(f"docs/{chapter['path']}")

    def replace(link: re.Match[str]) -> str:
        path = posixpath.normpath(posixpath.join(folder, link[2]))
        if path.startswith("docs/"):
            return link[0]
        return f"`{path}`" if path.endswith(link[1].strip("`")) else f"{link[1]} (`{path}`)"

    chapter["content"] = LINK.sub(replace, chapter["content"])


def visit(node: dict[str, Any]) -> dict[str, Any]:
    if "Chapter" in node:
        name_outside_files(node["Chapter"])
    return node


# mdbook first asks whether its renderer is supported, and takes the exit code 0 for a yes.
if sys.argv[1:2] != ["supports"]:
    _context, book = json.load(sys.stdin, object_hook=visit)
    json.dump(book, sys.stdout)
