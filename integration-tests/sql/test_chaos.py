"""Random queries give DuckDB's rows through a kill and a rescale. Those over random changes are edited too.

One job runs a round of queries. QUERIES and SEED in the environment choose other rounds than the one of each run.
"""

import importlib
import os
import random
import re
import subprocess
import unittest
from collections import Counter
from contextlib import AbstractContextManager
from dataclasses import dataclass
from unittest import mock

from engines import ROOT, SQL, applied, attempt, counted, files, folder, run_through_kill, saved, wait_until
from random_clauses import Files, for_duckdb, random_select
from random_queries import Hole, Query, random_query
from random_tables import COLUMNS, FIRST_MARK, Broker, Row, Sources, Table, Target, read_all
from random_times import Chain, Input
from test_connectors import sql

QUERIES_OF_A_ROUND = 20
CHAINS_OF_A_ROUND = 10

# Each round begins with what chance finds too rarely: a copy, a new last condition, and a column that wasn't stored.
FIRST_QUERIES = [
    Query("SELECT k, g, v, w FROM d", ()),
    Query("SELECT k, g, v, w FROM u WHERE {0}", (Hole(("TRUE", "v > 5"), "TRUE", judges_once=False),)),
    Query(
        "SELECT l.k, l.g, l.v, {0} AS w FROM u l JOIN a r ON l.g = r.k",
        (Hole(("0", "COALESCE(r.w, 77)"), "0", judges_once=False),),
    ),
]

BATCH = "SET 'execution.runtime-mode' = 'batch';"
# The manual must list each reason for which a random SELECT is refused, in these words.
LISTED_REASONS = ("can only compare its columns with those of the outer query by =",)
# These only stop it from running as a stream.
REASONS_ON_STREAMS = ("OVER can't take rows that change",)
MAX_REFUSED_SHARE = 0.05

# The target of the copy has a row with this key from the start, and its topic begins with the row's deletion.
OLD_KEY = 77


@dataclass
class Statement:
    target: Target
    first: Query
    present: Query


class Oracle:
    """DuckDB, with the rows of the sources at one moment."""

    def __init__(self, tables: dict[str, Table], early_keys: set[int | None]) -> None:
        self.database = importlib.import_module("duckdb").connect()
        self.database.sql("SET default_null_order = 'nulls_first_on_asc_last_on_desc'")
        for name, table in tables.items():
            self.database.sql(f"CREATE TABLE {name} ({COLUMNS}, is_early BOOLEAN)")
            rows = [(*row, key in early_keys) for key, row in table.items()]
            self.database.executemany(f"INSERT INTO {name} VALUES (?, ?, ?, ?, ?)", rows)

    def rows(self, query: object) -> Table:
        return {row[0]: row for row in self.database.sql(str(query)).fetchall()}


def is_right_or_null(found: Row | None, expected: Row | None) -> bool:
    if found is None or expected is None:
        return found == expected
    return all(value in (None, right) for value, right in zip(found, expected, strict=True))


class Round:
    def __init__(self, seed: int, counts: Counter[str]) -> None:
        self.dice = random.Random(seed)
        self.counts = counts
        self.broker = Broker()
        self.sources = Sources(self.broker, self.dice)
        self.options = [f"--checkpoint-dir={folder()}", f"--savepoint-dir={folder()}", "--checkpoint-interval=300"]
        self.log = folder() / "log"

        self.statements = []
        for number in range(QUERIES_OF_A_ROUND):
            is_random = number >= len(FIRST_QUERIES)
            query = random_query(self.dice) if is_random else FIRST_QUERIES[number]
            target = Target(f"q{number}", self.dice.choice(Target.KINDS) if is_random else "jdbc", self.broker)
            self.statements.append(Statement(target, query, query))
        self.targets = [statement.target for statement in self.statements]

    def script(self) -> str:
        marks = " UNION ALL ".join(f"SELECT k FROM {name} WHERE k >= {FIRST_MARK}" for name in "aud")
        lines = [self.sources.declarations(), "CREATE TABLE marks (k BIGINT) WITH ('connector' = 'print');"]
        lines += [f"INSERT INTO marks {marks};"]
        lines += [f"{one.target.declaration()} INSERT INTO {one.target.name} {one.present};" for one in self.statements]
        return "\n".join(lines)

    def run_until(self, marks: list[int], restore: str | None, is_killed: bool = False) -> str | None:
        """Runs the job until it has read some marks. Returns its savepoint, unless it has failed or been killed."""
        command = [SQL, saved(self.script()), f"--parallelism={self.dice.choice([1, 3])}", *self.options]
        command += [f"--restore={restore}"] if restore else []

        def has_marks() -> bool:
            return all(f"[{mark}]" in self.log.read_text() for mark in marks)

        with self.log.open("w") as log, subprocess.Popen(command, stdout=log, stderr=log, cwd=ROOT) as job:
            try:
                wait_until(lambda: job.poll() is not None or has_marks())
                if is_killed:
                    self.change_until_checkpoint(job)
            finally:
                job.kill() if is_killed else job.terminate()

        stopped = re.search(r"savepoint: (\S+)", self.log.read_text())
        return stopped[1] if stopped and has_marks() else None

    def change_until_checkpoint(self, job: subprocess.Popen[bytes]) -> None:
        """Leaves the job with changes before and after its last checkpoint."""
        state = self.options[0].partition("=")[2]
        self.sources.change(100)
        wait_until(lambda: job.poll() is not None or any("_metadata" in names for _, _, names in os.walk(state)))
        assert job.poll() is None, self.log.read_text()
        self.sources.change(100)

    def run_through_kill(self) -> str:
        sql(f"INSERT INTO {self.targets[0].place} (k) VALUES ({OLD_KEY})")
        self.sources.put("d", OLD_KEY, None)
        self.sources.change(100)
        self.run_until(self.sources.mark(), None, is_killed=True)

        savepoint = self.run_until(self.sources.mark(), "latest")
        assert savepoint, self.log.read_text()
        return savepoint

    def run_edited(self, savepoint: str) -> None:
        """Edits all queries, and takes back those edits that the job refuses."""
        for statement in self.statements:
            # The old versions in files would be computed by the new text, so they cancel nothing.
            if statement.target.kind != "files":
                statement.present = statement.first.edited(self.dice)

        self.sources.change(100)
        marks = self.sources.mark()
        while not self.run_until(marks, savepoint):
            refusal = self.log.read_text().rpartition("error")[2]
            refused = [one for one in self.edited() if re.search(rf"\b{one.target.name}\b", refusal)]
            assert refused, self.log.read_text()

            self.counts["refused edits"] += len(refused)
            for statement in refused:
                statement.present = statement.first
        self.counts["accepted edits"] += len(self.edited())

    def edited(self) -> list[Statement]:
        return [statement for statement in self.statements if statement.present != statement.first]

    def faults(self) -> list[str]:
        savepoint = self.run_through_kill()
        early_keys = set(self.sources.tables["a"])
        early = Oracle(self.sources.tables, early_keys)
        before = read_all(self.targets, self.broker)
        faults = [
            f"{one.target.kind}: {one.first}\n  has {before[one.target.name]}\n  not {early.rows(one.first)}"
            for one in self.statements
            if before[one.target.name] != early.rows(one.first)
        ]

        self.run_edited(savepoint)
        late = Oracle(self.sources.tables, early_keys)
        after = read_all(self.targets, self.broker)
        for one in self.statements:
            text = one.present.after(one.first)
            name = one.target.name
            wrong = self.wrong_rows(name, (before[name], after[name]), (early.rows(text), late.rows(text)))
            faults += [f"{one.target.kind}: {one.first}\n  edited to {one.present}\n  {wrong}"] if wrong else []

        self.counts["queries"] += len(self.statements)
        return faults

    def wrong_rows(self, name: str, found: tuple[Table, Table], expected: tuple[Table, Table]) -> list[str]:
        """Compares a target with the edited query, each at the edit and at the end."""
        may_be_null = re.search(rf"\b{name}\b.*NULL", self.log.read_text())
        wrong = []
        for key in found[1].keys() | expected[1].keys():
            row, right = found[1].get(key), expected[1].get(key)
            is_untouched = row and right and right == expected[0].get(key) and row == found[0].get(key)
            if not (row == right or is_untouched or may_be_null and is_right_or_null(row, right)):
                wrong.append(f"{row} instead of {right}")
        return wrong

    def clean(self) -> None:
        for target in self.targets:
            target.drop()
        self.broker.clean()


def faults_in_event_time(seed: int) -> list[str]:
    dice = random.Random(seed)
    rows = Input(dice)
    outputs = {Chain(f"q{number}", dice): folder() for number in range(CHAINS_OF_A_ROUND)}

    lines = [rows.declarations()]
    for chain, output in outputs.items():
        lines += [*chain.ours, f"CREATE TABLE {chain.name} (k BIGINT, v BIGINT) {files(output, 'debezium-json')}"]
        lines += [f"INSERT INTO {chain.name} {chain.query};"]
    run_through_kill("\n".join(lines), 100, f"--state-backend={dice.choice(['memory', 'rocksdb'])}")

    oracle = rows.oracle()
    faults = []
    for chain, output in outputs.items():
        expected = counted(oracle.execute(" ".join([*chain.theirs, chain.query])).fetchall())
        found = applied(output)
        if found != expected:
            faults += [*chain.ours, f"  in {rows.zone} lacks {expected - found}", f"  and adds {found - expected}"]
    return faults


def faults_of_clauses(seed: int, counts: Counter[str]) -> list[str]:
    """Runs each query in batch mode, and as a stream if it can be one."""
    dice = random.Random(seed)
    rows = Files(dice)
    oracle = rows.oracle()
    queries = [random_select(dice) for _ in range(QUERIES_OF_A_ROUND)]
    counts["queries"] += len(queries)

    faults = []
    for mode, reasons in [(BATCH, LISTED_REASONS), ("", REASONS_ON_STREAMS)]:
        outputs = {query: folder() for query in queries}
        inserts = {
            query: f"CREATE TABLE q{number} (x BIGINT, y BIGINT, z BIGINT) {files(output, 'debezium-json')} INSERT INTO q{number} {query};"
            for number, (query, output) in enumerate(outputs.items())
        }

        refusals = refusals_of(mode + rows.declarations(), inserts)
        faults += [f"{query}\n  {why}" for query, why in refusals.items() if not any(reason in why for reason in reasons)]
        counts["refused" if mode else "only in batch mode"] += len(refusals)
        queries = [query for query in outputs if query not in refusals]

        run_through_kill(mode + rows.declarations() + "\n".join(inserts[query] for query in queries), 25, after=2)
        for query in queries:
            expected, found = counted(oracle.execute(for_duckdb(query)).fetchall()), applied(outputs[query])
            if found != expected:
                faults.append(f"{mode}{query}\n  lacks {expected - found}\n  and adds {found - expected}")
    return faults


def refusals_of(declarations: str, inserts: dict[str, str]) -> dict[str, str]:
    """Returns the error of each refused query. Each has a line of its own."""
    checked = attempt(declarations + "\n".join(inserts.values()), "--check")
    errors = re.findall(r"error: .*?line (\d+), column \d+: (.*)", checked.stderr)
    assert errors or checked.returncode == 0, checked.stderr

    first_line = declarations.count("\n") + 1
    return {list(inserts)[int(line) - first_line]: why for line, why in errors}


def seeds() -> range:
    first = int(os.environ.get("SEED") or 1)
    rounds = -(-int(os.environ.get("QUERIES") or QUERIES_OF_A_ROUND) // QUERIES_OF_A_ROUND)
    return range(first, first + rounds)


def batches_for(seed: int) -> AbstractContextManager[object]:
    """Lets even the few rows of these files travel as batches, in three rounds of four."""
    return mock.patch.dict(os.environ, TIDEGATE_SQL_BATCH_ROWS=str([0, 1024, 1, 7][seed % 4]))


class Chaos(unittest.TestCase):
    def test_targets_equal_their_queries(self) -> None:
        counts: Counter[str] = Counter()

        for seed in seeds():
            with self.subTest(f"make chaos-sql QUERIES={QUERIES_OF_A_ROUND} SEED={seed}"):
                one = Round(seed, counts)
                try:
                    faults = one.faults()
                finally:
                    one.clean()
                self.assertFalse(faults, "\n" + "\n".join(faults))
        print(", ".join(f"{count:,} {what}" for what, count in sorted(counts.items())))

    def test_steps_in_event_time_equal_duckdb_behind_each_other(self) -> None:
        for seed in seeds():
            with self.subTest(f"make chaos-sql QUERIES={QUERIES_OF_A_ROUND} SEED={seed}"), batches_for(seed):
                faults = faults_in_event_time(seed)
                self.assertFalse(faults, "\n" + "\n".join(faults))
        print(f"{len(seeds()) * CHAINS_OF_A_ROUND:,} queries in event time")

    def test_clauses_equal_duckdb_in_one_select(self) -> None:
        counts: Counter[str] = Counter()
        pages = " ".join(page.read_text() for page in (ROOT / "docs/sql").glob("*.md"))
        manual = " ".join(pages.replace("`", "").split())
        self.assertEqual([reason for reason in LISTED_REASONS + REASONS_ON_STREAMS if reason not in manual], [])

        for seed in seeds():
            with self.subTest(f"make chaos-sql QUERIES={QUERIES_OF_A_ROUND} SEED={seed}"), batches_for(seed):
                faults = faults_of_clauses(seed, counts)
                self.assertFalse(faults, "\n" + "\n".join(faults))

        print("with several clauses: " + ", ".join(f"{count:,} {what}" for what, count in counts.items()))
        # A single round is too small for a share.
        self.assertLessEqual(counts["refused"], max(3, MAX_REFUSED_SHARE * counts["queries"]))
