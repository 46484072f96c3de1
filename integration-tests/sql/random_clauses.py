"""Random queries that have several clauses in one SELECT, over the files `a` and `b`.

Each has three columns of integers. Its functions with OVER give equal results to rows that tie, so it has one right answer.
"""

import importlib
import random
import re
from typing import Any

from engines import files, saved

ROWS = {"a": 120, "b": 40}
COLUMNS = "id BIGINT, k BIGINT, g BIGINT, v BIGINT, t TIMESTAMP(3)"
COMPARISONS = ("=", "<>", "<", "<=", ">", ">=")
WINDOWS = re.compile(r"TUMBLE\(TABLE (\w+), DESCRIPTOR\(t\), (INTERVAL '\d+' MINUTE)\)")


class Files:
    def __init__(self, dice: random.Random) -> None:
        def number(end: int) -> object:
            return dice.choice(["", *range(end)])

        def line(index: int, count: int) -> str:
            return f"{index},{number(6)},{number(3)},{number(12)},2024-01-01 00:{index * 60 // count:02}:00\n"

        self.paths = {name: saved("".join(line(n, count) for n in range(count)), "rows.csv") for name, count in ROWS.items()}

    def declarations(self) -> str:
        watermark = "WATERMARK FOR t AS t - INTERVAL '1' MINUTE"
        return "".join(f"CREATE TABLE {name} ({COLUMNS}, {watermark}) {files(path, 'csv')}\n" for name, path in self.paths.items())

    def oracle(self) -> Any:
        database = importlib.import_module("duckdb").connect()
        database.sql("SET default_null_order = 'nulls_first_on_asc_last_on_desc'")
        for name, path in self.paths.items():
            database.sql(f"CREATE TABLE {name} ({COLUMNS}); COPY {name} FROM '{path}' (HEADER false)")
        return database


def for_duckdb(query: str) -> str:
    return WINDOWS.sub(r"(SELECT *, time_bucket(\2, t) AS window_start, time_bucket(\2, t) + \2 AS window_end FROM \1)", query)


class Select:
    """Builds one SELECT. `values` has the expressions that the next clause may use."""

    def __init__(self, dice: random.Random) -> None:
        self.dice = dice
        self.values = ["x.k", "x.g", "x.v", "x.v % 3", "x.k + x.g"]
        self.window_keys: list[str] = []

    def happens(self, chance: float) -> bool:
        return self.dice.random() < chance

    def value(self) -> str:
        return self.dice.choice(self.values)

    def text(self) -> str:
        clauses = [f"FROM {self.tables()}"]
        if self.happens(0.6):
            clauses.append(f"WHERE {self.condition(self.values)}")

        correlated = self.values
        if self.happens(0.6):
            groups, correlated = self.groups()
            clauses.append(groups)
            if self.happens(0.4):
                clauses.append(f"HAVING {self.condition(correlated)}")

        columns = ", ".join(f"{self.column(correlated)} AS c{number}" for number in range(3))
        return f"SELECT {'DISTINCT ' if self.happens(0.2) else ''}{columns} {' '.join(clauses)}"

    def tables(self) -> str:
        tables = "a x"
        if self.happens(0.3):
            tables = f"TUMBLE(TABLE a, DESCRIPTOR(t), INTERVAL '{self.dice.choice([10, 20])}' MINUTE) x"
            self.window_keys = ["x.window_start", "x.window_end"]
        if self.happens(0.3):
            kind = self.dice.choice(["JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"])
            tables += f" {kind} b y ON x.v = y.v{self.dice.choice(['', ' AND x.k < y.k'])}"
            self.values += ["y.k", "y.g"]
        if self.happens(0.2):
            tables += " CROSS JOIN UNNEST(ARRAY[x.k, x.v]) AS u (e)"
            self.values += ["u.e"]
        return tables

    def groups(self) -> tuple[str, list[str]]:
        """Returns the clause, and the columns that a subquery may use after it."""
        keys = self.dice.sample([value for value in self.values if " " not in value], self.dice.randint(1, 2))
        listed = ", ".join(keys)
        sets = [f"ROLLUP ({listed})", f"CUBE ({listed})", f"GROUPING SETS (({keys[0]}), ({keys[-1]}), ({listed}))"]
        has_sets = self.happens(0.35)

        functions = ["sum({})", "min({})", "max({})", "count({})", "count(DISTINCT {})", "count(*)", "sum(COALESCE({}, 1))"]
        aggregates = [function.format(self.value()) for function in self.dice.sample(functions, 3)]
        self.values = keys + aggregates + [f"GROUPING({listed})"] * has_sets
        return f"GROUP BY {', '.join([*self.window_keys, self.dice.choice(sets) if has_sets else listed])}", keys

    def column(self, correlated: list[str]) -> str:
        if self.happens(0.2):
            return self.over()
        if self.happens(0.08):
            return self.scalar(correlated)
        if self.happens(0.08):
            condition = self.with_subquery(correlated)
            return f"CASE {condition} WHEN TRUE THEN 1 WHEN FALSE THEN 0 END"
        return self.value()

    def over(self) -> str:
        keys = self.dice.choice([[], [self.value()], self.window_keys])
        partition = f"PARTITION BY {', '.join(keys)}" if keys else ""
        order = f"ORDER BY {self.value()} {self.dice.choice(['ASC', 'DESC'])}"
        aggregate = f"{self.dice.choice(['sum', 'min', 'count'])}({self.value()})"

        calls = [f"rank() OVER ({partition} {order})", f"dense_rank() OVER ({partition} {order})"]
        return self.dice.choice([*calls, f"{aggregate} OVER ({partition} {order})", f"{aggregate} OVER ({partition})"])

    def condition(self, correlated: list[str]) -> str:
        def part() -> str:
            if self.happens(0.6):
                return self.with_subquery(correlated)
            return f"{self.value()} {self.dice.choice(COMPARISONS)} {self.dice.randrange(5)}"

        return self.dice.choice([part(), part(), f"{part()} AND {part()}", f"{part()} OR {part()}", f"NOT ({part()})"])

    def inner_rows(self, correlated: list[str], operators: tuple[str, ...]) -> str:
        conditions = [self.dice.choice(["s.v > 3", "s.v > 10", "s.v > 99", "s.k IS NOT NULL", "s.id < 6"])]
        for _ in range(self.dice.choice([0, 1, 1, 2])):
            outer = self.dice.choice([value for value in correlated if "(" not in value])
            conditions.append(f"s.{self.dice.choice('kgv')} {self.dice.choice(operators)} {outer}")
        return f"FROM b s WHERE {' AND '.join(conditions)}"

    def scalar(self, correlated: list[str]) -> str:
        rows = self.inner_rows(correlated, ("=",) * 30 + ("IS NOT DISTINCT FROM", "<"))
        aggregate = self.dice.choice(["count(*)", "count(s.k) + 1", "max(s.v)", "sum(s.g)", "COALESCE(min(s.k), 7)"])
        forms = [f"{aggregate} {rows}", f"{aggregate} {rows} HAVING count(*) < 3", f"s.k {rows} ORDER BY s.id DESC LIMIT 1"]
        return f"(SELECT {self.dice.choice(forms)})"

    def with_subquery(self, correlated: list[str]) -> str:
        rows = self.inner_rows(correlated, ("=", "=", "=", "<", "<>"))
        negation = self.dice.choice(["", "NOT "])
        column = f"s.{self.dice.choice('kgv')}"
        comparison = f"{self.value()} {self.dice.choice(COMPARISONS)}"

        forms = [
            f"{negation}EXISTS (SELECT 1 {rows})",
            f"{self.value()} {negation}IN (SELECT {column} {rows})",
            f"{self.value()} {negation}IN (SELECT count(*) {self.inner_rows(correlated, ('=',))} GROUP BY s.g)",
            f"{comparison} {self.dice.choice(['ANY', 'ALL'])} (SELECT {column} {rows})",
            f"{comparison} {self.scalar(correlated)}",
            f"{self.value()} {negation}IN (SELECT {column} FROM b s EXCEPT SELECT {self.dice.choice('kgv')} FROM a WHERE id < 4)",
        ]
        return f"({self.dice.choice(forms)})"


def random_select(dice: random.Random) -> str:
    query = Select(dice).text()
    if dice.random() < 0.25:
        operation = dice.choice(["INTERSECT", "EXCEPT", "UNION"]) + dice.choice(["", " ALL"])
        query += f" {operation} {dice.choice([Select(dice).text(), 'SELECT k, g, v FROM b', 'SELECT g, g, k FROM a'])}"
    if dice.random() < 0.2:
        query += f" ORDER BY c{dice.randrange(3)} DESC, c0, c1, c2 LIMIT {dice.randint(1, 30)}"
    return query
