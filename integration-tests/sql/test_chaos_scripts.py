"""Random scripts give the answers of a model that runs one statement after the other, as a file and in the shell.

QUERIES and SEED in the environment choose other scripts than those of each run.
"""

import json
import os
import random
import re
from collections.abc import Callable
from dataclasses import dataclass

from engines import attempt, files, folder
from test_changes import PAIRS, WithTables, postgres
from test_shell import InShell
from test_turns import SYNC

STEPS_OF_A_SCRIPT = 10
QUERIES_OF_A_SCRIPT = 20
KEYS = 5

Rows = list[tuple[int, int]]
Answer = tuple[int, int, int]


@dataclass
class Relation:
    """A table or a view of the model."""

    rows: Callable[[], Rows]
    # The rows of a table in PostgreSQL, by their keys.
    stored: dict[int, int] | None = None
    # The names that a view depends on, or None for a table.
    reads: set[str] | None = None
    is_temporary: bool = False
    # The tables in PostgreSQL from which its rows come at present.
    roots: frozenset[int] = frozenset()


class Script:
    """Draws statements, and applies each to the model."""

    def __init__(self, dice: random.Random, database: Callable[[str], str], waits: bool) -> None:
        self.dice = dice
        self.database = database
        # Without it, only a SELECT waits for the INSERTs before it.
        self.waits = waits
        self.relations: dict[str, Relation] = {}
        self.answers: list[Answer] = []
        self.count = 0
        self.statements = ["CREATE DATABASE d;", *self.keyed_table()]

        steps = [self.keyed_table, self.values, self.values, self.view, self.rename, self.drop, self.select]
        if waits:
            steps += [self.copy, self.copy, self.totals, self.totals, self.statement_set]
        for _ in range(STEPS_OF_A_SCRIPT):
            self.statements += dice.choice(steps)()
        for name in self.dice.sample(list(self.relations), min(3, len(self.relations))):
            self.statements += self.select(name)

    def new_name(self) -> str:
        self.count += 1
        return self.dice.choice(["", "d."]) + f"r{self.count}"

    def any_name(self, is_wanted: Callable[[Relation], bool] = lambda _: True) -> str | None:
        return self.dice.choice([name for name, relation in self.relations.items() if is_wanted(relation)] or [None])

    def create(self, kind: str, name: str, relation: Relation) -> str:
        relation.is_temporary = self.dice.random() < 0.3
        self.relations[name] = relation
        return f"CREATE {'TEMPORARY ' * relation.is_temporary}{kind} {name}"

    def keyed_table(self) -> list[str]:
        name = self.new_name()
        stored: dict[int, int] = {}
        start = self.create("TABLE", name, Relation(lambda: list(stored.items()), stored, roots=frozenset([self.count])))
        return [f"{start} ({PAIRS}) {postgres('jdbc', self.database(PAIRS))}", *self.values(name)]

    def values(self, name: str | None = None) -> list[str]:
        name = name or self.any_name(lambda relation: relation.stored is not None)
        stored = self.relations[name].stored if name else None
        if stored is None:
            return []

        rows = [(self.dice.randrange(KEYS), self.dice.randrange(100)) for _ in range(self.dice.randint(1, 8))]
        stored.update(rows)
        return [f"INSERT INTO {name} VALUES {', '.join(map(str, rows))};"]

    def statement_set(self) -> list[str]:
        inserts = " ".join(statement for _ in range(self.dice.randint(2, 4)) for statement in self.values())
        start = self.dice.choice(["BEGIN STATEMENT SET;", "EXECUTE STATEMENT SET BEGIN"])
        return [f"{start} {inserts} END;"] if inserts else []

    def shifted(self, source: str) -> tuple[str, Callable[[], Rows]]:
        step, rows = self.dice.randint(1, 9), self.relations[source].rows
        return f"SELECT k, v + {step} AS v FROM {source};", lambda: [(k, v + step) for k, v in rows()]

    def view(self) -> list[str]:
        if not (source := self.any_name()):
            return []
        query, rows = self.shifted(source)
        below = self.relations[source]
        view = Relation(rows, reads={source, *(below.reads or ())}, roots=below.roots)
        return [f"{self.create('VIEW', self.new_name(), view)} AS {query}"]

    def copy(self) -> list[str]:
        if not (source := self.any_name()):
            return []
        query, rows = self.shifted(source)
        options = files(folder(), self.dice.choice(["csv", "json", "parquet"]))[:-1]
        return [f"{self.create('TABLE', self.new_name(), Relation(rows().copy))} {options} AS {query}"]

    def totals(self) -> list[str]:
        target = self.any_name(lambda relation: relation.stored is not None)
        source = target and self.any_name(lambda relation: not relation.roots & self.relations[target].roots)
        if not target or not source or (stored := self.relations[target].stored) is None:
            return []

        rows = self.relations[source].rows()
        stored.update({k % 3: sum(v for other, v in rows if other % 3 == k % 3) for k, _ in rows})
        return [f"INSERT INTO {target} SELECT MOD(k, 3), sum(v) FROM {source} GROUP BY MOD(k, 3);"]

    def forget(self, name: str) -> Relation:
        for view in [view for view, relation in self.relations.items() if name in (relation.reads or ())]:
            del self.relations[view]
        return self.relations.pop(name)

    def rename(self) -> list[str]:
        if not (old := self.any_name(lambda relation: relation.reads is None)):
            return []
        new = self.new_name().removeprefix("d.")
        relation = self.forget(old)
        self.relations["d." * old.startswith("d.") + new] = relation
        return [f"ALTER TABLE {old} RENAME TO {new};"]

    def drop(self) -> list[str]:
        if not (name := self.any_name()):
            return []
        kind = "TABLE" if self.relations[name].reads is None else "VIEW"
        if self.relations[name].is_temporary:
            self.forget(name)
        return [f"DROP TEMPORARY {kind} IF EXISTS {name};"]

    def select(self, name: str | None = None) -> list[str]:
        if not (name := name or self.any_name()):
            return []
        self.count += 1
        self.answers += [(self.count, *row) for row in self.relations[name].rows()]
        return [f"SELECT {self.count} AS q, k, v FROM {name};"]


def mistake(dice: random.Random) -> str:
    """Returns a statement that fails, and after which the shell must be as before."""
    table = f"CREATE TABLE wrong {files(folder(), 'csv')[:-1]}"
    return dice.choice([f"{table} AS SELECT * FROM nothing;", f"{table} AS SELECT 1 / (n - 1) FROM (VALUES (1)) v (n);", "DROP TABLE wrong;"])


def answers_in(output: str) -> list[Answer]:
    rows = [json.loads(line) for line in re.findall(r'\{"q":.*?\}', output)]
    return sorted((row["q"], row["k"], row["v"]) for row in rows)


def seeds() -> range:
    first = int(os.environ.get("SEED") or 1)
    scripts = -(-int(os.environ.get("QUERIES") or 2 * QUERIES_OF_A_SCRIPT) // QUERIES_OF_A_SCRIPT)
    return range(first, first + scripts)


class RandomScripts(WithTables, InShell):
    def test_as_a_file(self) -> None:
        for seed in seeds():
            for waits in (True, False):
                with self.subTest(f"make chaos-sql QUERIES={QUERIES_OF_A_SCRIPT} SEED={seed}", waits=waits):
                    dice = random.Random(seed)
                    script = Script(dice, self.database, waits)
                    text = "\n".join([SYNC * waits, *script.statements, dice.choice(["", "QUIT;"])])

                    ended = attempt(text, "--format=json", f"--parallelism={dice.randint(1, 4)}")
                    self.assertEqual((ended.returncode, answers_in(ended.stdout)), (0, sorted(script.answers)), text + ended.stderr)
            self.doCleanups()

    def test_in_the_shell(self) -> None:
        for seed in seeds():
            with self.subTest(f"make chaos-sql QUERIES={QUERIES_OF_A_SCRIPT} SEED={seed}"):
                dice = random.Random(seed)
                script = Script(dice, self.database, waits=True)
                self.start("--format=json", f"--parallelism={dice.randint(1, 4)}")

                for statement in script.statements:
                    if dice.random() < 0.3:
                        self.paste(mistake(dice), "error: ", "sql> ")
                    self.enter(statement)
                self.quit()
                self.assertEqual(answers_in(self.printed), sorted(script.answers), self.printed)
            self.doCleanups()
