"""Compares the 22 queries of TPC-H with DuckDB's answers, or with --speed their CPU time with Flink's streaming mode."""

import argparse
import atexit
import importlib
import json
import math
import os
import re
import statistics
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

import corpora
from engines import ROOT, SQL, Flink, applied, cell, files, folder, run, run_through_kill
from nexmark import MINI_BATCHES, cpu_seconds
from public_scripts import name_of_table

# Of so many rows, one first arrives with a wrong number, and one arrives twice and is deleted once.
CHANGE_EVERY = 50
OPTIONS = r"(?s)WITH \(.*"
KAFKA = "'connector' = 'kafka', 'properties.bootstrap.servers' = '${TIDEGATE_KAFKA}'"
TOPICS = f"tpch-{os.getpid()}-"

Answer = Sequence[Sequence[object]]


class Tables:
    def __init__(self, root: Path, scale: float) -> None:
        self.data = folder()
        generator = Path(sys.executable).with_name("tpchgen-cli")
        subprocess.run([generator, f"--scale-factor={scale}", f"--output-dir={self.data}"], check=True)
        self.text = (root / corpora.TPCH / "source.sql").read_text().replace("$TABLE_DIR", str(self.data))
        self.statements = {name_of_table(statement): statement for statement in corpora.statements_in(self.text)}

        self.oracle = importlib.import_module("duckdb").connect()
        for name, statement in self.statements.items():
            path = self.data / f"{name}.csv"
            path.write_text(path.with_suffix(".tbl").read_text().replace("|\n", "\n"))
            self.oracle.execute(f"{statement.partition('WITH')[0]}; COPY {name} FROM '{path}' (DELIMITER '|', HEADER false)")

    def as_changes(self) -> str:
        """Fills a topic with Debezium's changes for each table, and returns their declarations."""
        declarations = ""
        for name, statement in self.statements.items():
            rows = self.oracle.execute(f"SELECT to_json({name}) FROM {name}").fetchall()
            path = self.data / f"{name}.json"
            with path.open("w") as output:
                for number, (row,) in enumerate(rows):
                    output.writelines(changes_of(row, number))

            # With one key, the changes stay in their order.
            topic = f"{KAFKA}, 'topic' = '{TOPICS}{name}'"
            keyed = "'format' = 'raw', 'key.format' = 'raw', 'key.fields' = 'k', 'value.fields-include' = 'EXCEPT_KEY'"
            tables = f"CREATE TABLE f (v STRING) {files(path, 'raw')} CREATE TABLE t (k STRING, v STRING) WITH ({topic}, {keyed});"
            run(f"{tables} INSERT INTO t SELECT 'k', v FROM f", "--parallelism=1")

            reading = "'format' = 'debezium-json', 'scan.startup.mode' = 'earliest-offset', 'scan.bounded.mode' = 'latest-offset'"
            declarations += re.sub(OPTIONS, f"WITH ({topic}, {reading});", statement)
        return declarations


def delete_topics() -> None:
    tool = [f"{ROOT}/.ci/kafka", "tool", "org.apache.kafka.tools.TopicCommand", "--bootstrap-server", os.environ["TIDEGATE_KAFKA"]]
    subprocess.run([*tool, "--delete", "--if-exists", "--topic", f"{TOPICS}.*"], check=True, capture_output=True)


def changes_of(row: str, number: int) -> list[str]:
    def change(operation: str, before: str, after: str) -> str:
        return f'{{"op":"{operation}","before":{before},"after":{after}}}\n'

    if number % CHANGE_EVERY == 0:
        wrong = json.dumps({name: value + 1 if isinstance(value, int | float) else value for name, value in json.loads(row).items()})
        return [change("c", "null", wrong), change("u", wrong, row)]
    if number % CHANGE_EVERY == 1:
        return [change("c", "null", row), change("c", "null", row), change("d", row, "null")]
    return [change("c", "null", row)]


def are_equal(ours: Answer, theirs: Answer) -> bool:
    def is_same(own: object, other: object) -> bool:
        # Sums of floats depend on their order.
        return math.isclose(float(str(own)), other, rel_tol=1e-9) if isinstance(other, float) else cell(own) == cell(other)

    return len(ours) == len(theirs) and all(all(map(is_same, *rows, strict=True)) for rows in zip(ours, theirs, strict=True))


def in_any_order(rows: Answer) -> Answer:
    def rounded(value: object) -> str:
        return f"{float(text):.7g}" if re.fullmatch(r"-?\d+\.\d+", text := cell(value)) else text

    return sorted(rows, key=lambda row: [rounded(value) for value in row])


def insertion(root: Path, number: int, query: str, options: str) -> str:
    # A stream can't be sorted without a limit.
    unsorted = query if re.search(r"(?i)\blimit\b", query) else re.sub(r"(?is)order by[^)]*$", "", query)
    target = re.sub(OPTIONS, options, (root / corpora.TPCH / f"sink/q{number}.sql").read_text())
    return f"{target} INSERT INTO q{number} {unsorted};"


def compare_rows(root: Path, queries: dict[int, str], scale: float) -> bool:
    tables = Tables(root, scale)
    atexit.register(delete_topics)
    changes = tables.as_changes()
    verdicts = []

    for number, query in queries.items():
        expected = tables.oracle.execute(query).fetchall()
        printed = [list(json.loads(line).values()) for line in run(tables.text + query, "--format=json").splitlines()]

        output = folder()
        run_through_kill(changes + insertion(root, number, query, files(output, "debezium-json")), int(scale * 20_000))
        written = applied(output)

        has_no_wrong_deletion = all(count > 0 for count in written.values())
        from_changes = has_no_wrong_deletion and are_equal(in_any_order(list(written.elements())), in_any_order(expected))
        verdicts += [are_equal(printed, expected), from_changes]
        print(f"q{number}: {len(expected)} rows; equal from files: {verdicts[-2]}; from changes, killed: {from_changes}", flush=True)
    return all(verdicts)


def compare_speed(root: Path, queries: dict[int, str], scale: float, rounds: int) -> None:
    """Both run as streams. Takes the best run of each, in turns. Flink's time to plan and start a job is subtracted."""
    tables, nearly_empty = Tables(root, scale).text, Tables(root, 0.001).text
    flink = Flink()
    ratios = []

    for number, query in queries.items():
        unsorted = query if re.search(r"(?i)\blimit\b", query) else re.sub(r"(?is)order by[^)]*$", "", query)
        text = insertion(root, number, unsorted, "WITH ('connector' = 'blackhole');")
        scripts = [nearly_empty + text, tables + text, MINI_BATCHES + tables + text]

        runs = [(cpu_seconds(tables + text, SQL), *map(flink.run, scripts)) for _ in range(rounds)]
        own, start, *theirs = map(min, zip(*runs, strict=True))
        if min(theirs) <= start:
            print(f"q{number}: left out, because Flink takes no longer than without input; raise --scale", flush=True)
            continue

        ratios.append((min(theirs) - start) / own)
        shown = ", with mini-batches ".join(f"{seconds - start:.2f}" for seconds in theirs)
        print(f"q{number}: {own:.2f} CPU-s, Flink {shown}: {ratios[-1]:.1f} times", flush=True)
    print(f"geometric mean of {len(ratios)}: {statistics.geometric_mean(ratios):.1f} times; slowest: {min(ratios):.1f}")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("corpora", type=Path, help="a folder with a copy of apache/flink")
    parser.add_argument("--speed", action="store_true", help="needs optimised programs")
    parser.add_argument("--only", type=int, nargs="+", default=range(1, 23), help="the queries to run")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--scale", type=float, default=0.1)
    arguments = parser.parse_args()

    corpus = arguments.corpora.resolve()
    chosen = {number: query for number, query in corpora.tpch_queries(corpus).items() if number in arguments.only}
    if arguments.speed:
        compare_speed(corpus, chosen, arguments.scale, arguments.rounds)
    elif not compare_rows(corpus, chosen, arguments.scale):
        raise SystemExit(1)
