"""Random queries over the tables `a` (new rows), `u` (upserts) and `d` (Debezium's changes), and edits of them.

Each relation has the columns k, g, v and w, of which k is unique and never NULL. A query is a text with holes, and an
edit fills one of them anew.
"""

import random
import re
from dataclasses import dataclass, replace

VALUES = ("v", "w", "v * w", "w * v", "v + 1", "COALESCE(w, 7)", "CASE WHEN w > 4 THEN v ELSE 0 END")
CONDITIONS = ("TRUE", "v > 2", "v > 5", "w < 7", "w IS NOT NULL", "v + w > 6")
AGGREGATES = ("0", "0", "count(*)", "sum(v)", "sum(w)", "sum(v * w)", "max(v)", "min(w)", "count(DISTINCT w)")
HAVING = ("TRUE", "TRUE", "count(*) > 2", "sum(v) % 2 = 0", "max(w) >= 0")
ARRAYS = ("ARRAY[v, w]", "CASE WHEN v > 5 THEN ARRAY[w, v, v] WHEN v > 2 THEN ARRAY[v] END")
MAY_CHANGE = re.compile(r"FROM [ud]\b|GROUP BY|OVER|LEFT JOIN")
JOINED = ("0", "l.v", "l.w", "r.v", "r.w", "l.v + r.w")

# In these, `l.` is the outer query, `r.` the subquery, and `@` its FROM.
WITH_SUBQUERY = (
    "l.v IN (SELECT r.w FROM @)",
    "l.v NOT IN (SELECT r.w FROM @ WHERE r.g = l.g)",
    "EXISTS (SELECT 1 FROM @ WHERE r.k = l.g)",
    "NOT EXISTS (SELECT 1 FROM @ WHERE r.k = l.g)",
    "EXISTS (SELECT 1 FROM @ WHERE r.g = l.g AND r.v > l.v)",
    "NOT EXISTS (SELECT 1 FROM @ WHERE r.g = l.g AND r.v > l.v)",
    "l.v >= ALL (SELECT r.v FROM @ WHERE r.g = l.g)",
    "l.v > (SELECT count(*) FROM @ WHERE r.g = l.w)",
    "l.v <= (SELECT max(r.w) FROM @)",
    "l.v <= (SELECT r.v FROM @ WHERE r.k = l.g)",
)
SET_OPERATIONS = ("INTERSECT", "INTERSECT ALL", "EXCEPT", "EXCEPT ALL")
GROUPING_SETS = ("ROLLUP (x, y)", "CUBE (x, y)", "GROUPING SETS ((x), (y))")


@dataclass(frozen=True)
class Hole:
    options: tuple[str, ...]
    chosen: str
    # A condition on the table of new rows. After an edit, the earlier rows stay as the earlier one has judged them.
    judges_once: bool


@dataclass(frozen=True)
class Query:
    template: str
    holes: tuple[Hole, ...]

    def __str__(self) -> str:
        return self.template.format(*(hole.chosen for hole in self.holes))

    def edited(self, dice: random.Random) -> Query:
        if not self.holes:
            return self

        index = dice.randrange(len(self.holes))
        hole = self.holes[index]
        other = dice.choice([option for option in hole.options if option != hole.chosen])
        return replace(self, holes=(*self.holes[:index], replace(hole, chosen=other), *self.holes[index + 1 :]))

    def after(self, earlier: Query) -> str:
        """Returns the text for an oracle, whose table `a` tells in `is_early` which rows came before the edit."""
        texts = [
            f"IF(is_early, {old.chosen}, {new.chosen})" if new.judges_once else new.chosen
            for old, new in zip(earlier.holes, self.holes, strict=True)
        ]
        return self.template.format(*texts)


class Generator:
    def __init__(self, dice: random.Random) -> None:
        self.dice = dice
        self.holes: list[Hole] = []
        self.aliases = 0

    def hole(self, options: tuple[str, ...], judges_once: bool = False) -> str:
        self.holes.append(Hole(options, self.dice.choice(options), judges_once))
        return f"{{{len(self.holes) - 1}}}"

    def subquery(self, depth: int) -> str:
        self.aliases += 1
        alias = f"s{self.aliases}"
        return f"({self.relation(depth - 1)}) {alias}"

    def relation(self, depth: int) -> str:
        if depth == 0:
            return self.table()
        kinds = [self.computed, self.groups, self.groups, self.join, self.join, self.ranks, self.first_rows, self.union]
        kinds += [self.unnest, self.filtered, self.filtered, self.set_operation, self.grouping_sets]
        return self.dice.choice(kinds)(depth)

    def table(self) -> str:
        name = self.dice.choice("auudd")
        if name != "a" and self.dice.random() < 0.7:
            return f"SELECT k, g, v, w FROM {name}"
        return f"SELECT k, g, v, w FROM {name} WHERE {self.hole(CONDITIONS, judges_once=name == 'a')}"

    def computed(self, depth: int) -> str:
        return f"SELECT k, g, {self.hole(VALUES)} AS v, w FROM {self.subquery(depth)}"

    def groups(self, depth: int) -> str:
        totals = f"count(*) % 5 AS g, {self.hole(AGGREGATES)} % 1000 AS v, {self.hole(AGGREGATES)} % 1000 AS w"
        rows = f"(SELECT g AS x, v, w FROM {self.subquery(depth)} WHERE g IS NOT NULL) g{self.aliases}"
        having = self.hole(HAVING)
        return f"SELECT x AS k, {totals} FROM {rows} GROUP BY x HAVING {having}"

    def join(self, depth: int) -> str:
        left, right = self.subquery(depth), self.subquery(self.dice.randint(1, depth))
        kind = self.dice.choice(["JOIN", "LEFT JOIN"])
        text = f"SELECT l.k, r.g, {self.hole(JOINED)} AS v, {self.hole(JOINED)} AS w FROM {left} {kind} {right} ON l.g = r.k"
        return self.with_aliases(text, left.split()[-1], right.split()[-1])

    def with_aliases(self, text: str, left: str, right: str) -> str:
        """Names the sides of a join, in its text and in its last two holes."""

        def named(words: str) -> str:
            return words.replace("l.", f"{left}.").replace("r.", f"{right}.")

        for index in (-2, -1):
            hole = self.holes[index]
            self.holes[index] = Hole(tuple(map(named, hole.options)), named(hole.chosen), judges_once=False)
        return named(text)

    def numbered(self, depth: int, partition: str) -> str:
        rows = self.subquery(depth)
        order = self.hole(("v DESC", "w ASC"))
        return f"(SELECT *, ROW_NUMBER() OVER ({partition} ORDER BY {order}, k) AS n FROM {rows}) t{self.aliases}"

    def ranks(self, depth: int) -> str:
        """The rank is the key, so two rows that swap their places delete each other's."""
        return f"SELECT n AS k, g, {self.hole(VALUES)} AS v, k AS w FROM {self.numbered(depth, '')} WHERE n <= 4"

    def first_rows(self, depth: int) -> str:
        return f"SELECT k, g, v, {self.hole(VALUES)} AS w FROM {self.numbered(depth, 'PARTITION BY g')} WHERE n <= 2"

    def unnest(self, depth: int) -> str:
        rows = self.subquery(depth)
        # The results of final rows stay as they are after an edit, so the oracle could not tell which keys those have.
        array = self.hole(ARRAYS) if MAY_CHANGE.search(rows) else self.dice.choice(ARRAYS)
        elements = f"UNNEST({array}) WITH ORDINALITY AS e{self.aliases} (x, n)"
        return f"SELECT k * 4 + n AS k, g, x AS v, w FROM {rows} CROSS JOIN {elements}"

    def filtered(self, depth: int) -> str:
        outer, inner = self.subquery(depth), self.subquery(depth)
        names = {"l.": outer.split()[-1] + ".", "r.": inner.split()[-1] + "."}

        # The subquery has holes of its own, so only the words around it can be one.
        before, _, after = re.sub(r"\b[lr]\.", lambda found: names[found[0]], self.dice.choice(WITH_SUBQUERY)).partition("@")
        negation = self.hole(("", "NOT"))
        return f"SELECT k, g, {self.hole(VALUES)} AS v, w FROM {outer} WHERE {negation} ({before}{inner}{after})"

    def set_operation(self, depth: int) -> str:
        first, second = self.subquery(depth), self.subquery(depth)
        rows = f"SELECT g % 3 AS x, v % 2 AS y FROM {first} {self.hole(SET_OPERATIONS)} SELECT g % 3, w % 2 FROM {second}"
        key = "COALESCE(x, 3) * 3 + COALESCE(y, 2)"
        return f"SELECT {key} AS k, x AS g, count(*) AS v, y AS w FROM ({rows}) o{self.aliases} GROUP BY x, y"

    def grouping_sets(self, depth: int) -> str:
        rows = f"(SELECT g % 3 AS x, v % 2 AS y, v, w FROM {self.subquery(depth)}) r{self.aliases}"
        key = "(COALESCE(x, 3) * 3 + COALESCE(y, 2)) * 4 + GROUPING(x, y)"
        return f"SELECT {key} AS k, x AS g, {self.hole(AGGREGATES)} % 1000 AS v, count(*) AS w FROM {rows} GROUP BY {self.hole(GROUPING_SETS)}"

    def union(self, depth: int) -> str:
        even, odd = self.subquery(depth), self.subquery(depth)
        return f"SELECT k * 2 AS k, g, v, w FROM {even} UNION ALL SELECT k * 2 + 1 AS k, g, v, w FROM {odd}"


def random_query(dice: random.Random) -> Query:
    generator = Generator(dice)
    template = generator.relation(dice.choice([0, 1, 1, 1, 2, 2, 3]))
    return Query(template, tuple(generator.holes))
