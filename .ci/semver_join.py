"""Joins the descriptions of Tidegate's crates into one, as rustdoc writes them in JSON.

    semver_join.py FOLDER OUTPUT

cargo-semver-checks judges what the root of one crate exports, and does not follow re-exports into other crates. Users write
`tidegate::stream::DataStream`, which `tidegate-engine` defines. In the joined description, all items are in one crate, whose
root is that of `tidegate`. So the same rules decide what is public: what no path leads to from there doesn't count.
`tidegate-sql` becomes a module of that root.
"""

import gc
import json
import pathlib
import sys

CRATES = ["tidegate", "tidegate_engine", "tidegate_actors", "tidegate_connectors", "tidegate_stores", "tidegate_sql"]
# The fields of rustdoc's format that contain ids of items. A tuple of types has a name from this list, too, but no numbers.
ID_LISTS = {"fields", "implementations", "impls", "items", "tuple", "variants"}
# What the format calls a local crate.
LOCAL = 0


class Joined:
    def __init__(self):
        self.index, self.paths, self.crates = {}, {}, {}
        self.ids = {}

    def id_of(self, key):
        """Returns the same new id for the same key."""
        return self.ids.setdefault(key, len(self.ids))

    def crate_of(self, name):
        if name in CRATES:
            return LOCAL
        known = [number for number, crate in self.crates.items() if crate["name"] == name]
        return known[0] if known else len(self.crates) + 1

    def add(self, name, description):
        """Adds a crate. Items with a path have the same id in all crates that mention them."""
        paths, external = description["paths"], description["external_crates"]
        drop_idle_impls(description["index"])

        def new_id(old):
            summary = paths.get(str(old))
            if summary is None:
                return self.id_of((name, old))
            return self.id_of((summary["kind"], *summary["path"]))

        def new_crate(number):
            if number == LOCAL:
                return LOCAL
            crate = external[str(number)]
            new = self.crate_of(crate["name"])
            if new != LOCAL:
                self.crates[new] = crate | {"path": "", "html_root_url": None}
            return new

        def renumber(value):
            if isinstance(value, list):
                return [renumber(one) for one in value]
            if not isinstance(value, dict):
                return value
            renumbered = {}
            for field, part in value.items():
                if field == "id" and isinstance(part, int):
                    part = new_id(part)
                elif field in ID_LISTS and isinstance(part, list):
                    part = [new_id(one) if isinstance(one, int) else renumber(one) for one in part]
                else:
                    part = renumber(part)
                renumbered[field] = part
            return renumbered

        for item in description["index"].values():
            is_own = item["crate_id"] == LOCAL
            item["links"] = {}
            item["docs"] = None
            # The description is stored, and must not have the paths of one machine.
            if item["span"] and item["span"]["filename"].startswith("/"):
                item["span"] = None
            item["crate_id"] = new_crate(item["crate_id"])
            if "module" in item["inner"]:
                item["inner"]["module"]["is_crate"] = False
            item = renumber(item)
            # Crates also describe some traits of others, with less than their own crate says.
            if is_own or item["id"] not in self.index:
                self.index[item["id"]] = item
        for old, summary in paths.items():
            self.paths[new_id(old)] = summary | {"crate_id": new_crate(summary["crate_id"])}
        return new_id(description["root"])


def is_idle_impl(item: dict) -> bool:
    impl = item["inner"].get("impl")
    if not impl:
        return False

    # The likes of `impl<T> Any for T` are most of a description, and no check reads them.
    if impl["blanket_impl"]:
        return True

    # No program can call these methods, and the check would take them for the real ones of the same name.
    return bool(item["span"]) and item["span"]["filename"] == "engine/src/api/mistakes.rs"


def drop_idle_impls(index: dict) -> None:
    idle = {item["id"] for item in index.values() if is_idle_impl(item)}
    for number in idle:
        del index[str(number)]

    for inner in (inner for item in index.values() for inner in item["inner"].values() if isinstance(inner, dict)):
        for field in inner.keys() & {"impls", "implementations"}:
            inner[field] = [number for number in inner[field] if number not in idle]


def resolve_aliases(index, paths):
    """Shows each alias of a struct as that struct. Programs that used a struct compile with such an alias in its place."""
    for item in index.values():
        target = item
        while target and "type_alias" in target["inner"]:
            path = target["inner"]["type_alias"]["type"].get("resolved_path", {})
            target = index.get(path.get("id"))
        if target is not item and target and "struct" in target["inner"]:
            generics = item["inner"]["type_alias"]["generics"]
            item["inner"] = {"struct": target["inner"]["struct"] | {"generics": generics}}
            if item["id"] in paths:
                paths[item["id"]]["kind"] = "struct"


def resolve_result(value, alias, target):
    """Replaces the uses of Tidegate's `Result` with that of the standard library.

    cargo-semver-checks finds no public path to this alias, and would take each trait that requires a method with it for sealed.
    """
    if isinstance(value, dict):
        if value.get("resolved_path", {}).get("id") == alias:
            value["resolved_path"]["id"] = target
        value = list(value.values())
    if isinstance(value, list):
        for part in value:
            resolve_result(part, alias, target)


def main():
    # Nothing here has cycles, and the search for them would take a third of the time.
    gc.disable()

    folder, output = map(pathlib.Path, sys.argv[1:])
    joined = Joined()
    for name in CRATES:
        path = folder / f"{name}.json"
        # Versions up to 0.1.1 had no stores.
        if name == "tidegate_stores" and not path.exists():
            continue
        description = json.loads(path.read_text())
        root = joined.add(name, description)
        if name == CRATES[0]:
            whole, first = description, root
        if name == "tidegate_sql":
            joined.index[first]["inner"]["module"]["items"].append(root)
    joined.index[first]["inner"]["module"]["is_crate"] = True
    resolve_aliases(joined.index, joined.paths)
    alias = joined.ids["type_alias", "tidegate_engine", "error", "Result"]
    resolve_result(joined.index, alias, joined.ids["enum", "core", "result", "Result"])
    whole |= {"root": first, "index": joined.index, "paths": joined.paths, "external_crates": joined.crates}
    output.write_text(json.dumps(whole))


main()
