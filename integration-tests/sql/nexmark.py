"""Compares NEXMark's rows with DuckDB's and Flink's, or with --speed the CPU time. We replace only the sinks."""

import argparse
import csv
import json
import re
import resource
import statistics
import subprocess
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path

from engines import PROGRAMS, Flink, Rows, applied, files, folder, run, run_through_kill, saved
from nexmark_duckdb import rows_in_duckdb

TIME = "`dateTime` TIMESTAMP(3)"
TABLES = {
    "person": f"id BIGINT, name STRING, emailAddress STRING, creditCard STRING, city STRING, state STRING, {TIME}",
    "auction": f"id BIGINT, itemName STRING, description STRING, initialBid BIGINT, reserve BIGINT, {TIME}, "
    "expires TIMESTAMP(3), seller BIGINT, category BIGINT",
    "bid": f"auction BIGINT, bidder BIGINT, price BIGINT, channel STRING, url STRING, {TIME}",
}

# Flink can't run q6 either.
QUERIES = sorted({*range(24)} - {6})
SINK = r"(?s)(TABLE nexmark_q.*?)(PARTITIONED BY|WITH) \(.*?;"

# Flink has no lookups in files, so it runs q13 as a regular join.
LOOKUP = "FOR SYSTEM_TIME AS OF B.p_time"

# From so many events, q23 makes 1.6 million rows.
Q23_EVENTS = 10_000

# The mini-batches with which NEXMark's own harness runs Flink. Updates of a group are then merged before they are emitted.
MINI_BATCHES = """SET 'table.exec.mini-batch.enabled' = 'true'; SET 'table.exec.mini-batch.allow-latency' = '2 s';
    SET 'table.exec.mini-batch.size' = '50000';"""


def tables(events: int, stretch: int, file_format: str = "csv") -> str:
    """Generates the events, and stretches their times so that they fill several windows."""
    data = folder()
    generate = [PROGRAMS / "examples/nexmark", "--query=q2", f"--events={events}", f"--csv={data}"]
    subprocess.run(list(map(str, generate)), capture_output=True, check=True)

    script = ""
    for name, columns in TABLES.items():
        declared = f"{columns}, extra STRING"
        line_of = ",".join if file_format == "csv" else json_writer(declared)
        with (data / f"{name}s.csv").open() as generated, (data / name).open("w") as converted:
            rows = csv.reader(generated)
            times = [index for index, column in enumerate(next(rows)) if column in ("date_time", "expires")]
            for row in rows:
                for index in times:
                    row[index] = str(datetime(2024, 1, 1) + timedelta(milliseconds=int(row[index]) * stretch))[:23]
                converted.write(line_of(row) + "\n")
        watermark = "WATERMARK FOR `dateTime` AS `dateTime` - INTERVAL '4' SECOND"
        script += f"CREATE TABLE {name} ({declared}, {watermark}) {files(data / name, file_format)}\n"
    return script


def json_writer(declared: str) -> Callable[[list[str]], str]:
    columns = [column.replace("`", "").split() for column in declared.split(",")]

    def line_of(row: list[str]) -> str:
        fields = {name: int(field) if kind == "BIGINT" else field for (name, kind), field in zip(columns, row, strict=True)}
        return json.dumps(fields, separators=(",", ":"))

    return line_of


def query(queries: Path, number: int) -> str:
    side_input = saved("".join(f"{key},{key}\n" for key in range(10_000)), "side.csv")
    text = re.sub(r"--.*", "", (queries / f"q{number}.sql").read_text())
    return text.replace("${FLINK_HOME}/data/side_input.txt", side_input)


def program_for(number: int, programs: Path = PROGRAMS) -> str:
    return str(programs / ("examples/own_functions" if number == 14 else "tidegate-sql"))


def rows_of(engine: Callable[[str], object], script: str) -> Rows:
    output = folder()
    engine(re.sub(SINK, rf"\1 {files(output, 'debezium-json')}", script))
    return comparable(applied(output), script)


def comparable(rows: Rows, script: str) -> Rows:
    if "nexmark_q12" not in script:
        return rows
    return Counter((bidder,) for bidder, count, *_ in rows.elements() for _ in range(int(count)))


def for_flink(script: str) -> str:
    """Flink drops the last window in processing time, and reserves the word dateTime."""
    script = script.replace("DESCRIPTOR(p_time)", "DESCRIPTOR(`dateTime`)").replace("A.dateTime", "A.`dateTime`")
    return script.replace(LOOKUP, "").replace("connector.path", "path").replace(".type'", "'")


def rows_in_flink(flink: Flink, script: str) -> Rows:
    rows = rows_of(flink.run, for_flink(script))
    # In q9, Flink 2.3 writes no deletions, so an auction's last row counts.
    return Counter({row[0]: row for row in rows}.values()) if "nexmark_q9" in script else rows


def compare_rows(queries: Path, flink: Flink) -> bool:
    declared = tables(5000, stretch=7000)
    are_equal = True
    for number in QUERIES:
        # In q23, a few persons have most bids and auctions, and so millions of pairs.
        script = (tables(300, stretch=1) if number == 23 else declared) + query(queries, number)
        program = program_for(number)

        def at(parallelism: int, script: str, program: str = program) -> None:
            run(script, f"--parallelism={parallelism}", program=program)

        kill = partial(run_through_kill, rate=100, program=program)
        try:
            expected = comparable(rows_in_duckdb(script), script)
            verdicts = [rows_of(partial(at, count), script) == expected for count in (1, 2, 7)]
            verdicts += [rows_of(kill, script) == expected, rows_in_flink(flink, script) == expected]
            print(f"q{number}: {expected.total()} rows in DuckDB; equal at 1, 2, 7, killed, Flink: {verdicts}")
        except AssertionError as error:
            verdicts = [False]
            print(f"q{number}: {error}", flush=True)
        are_equal &= all(verdicts)
    return are_equal


def cpu_seconds(script: str, program: str, *options: str) -> float:
    before = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
    run(script, *(options or ["--parallelism=1"]), program=program)
    return float(sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before)


@dataclass
class Contest:
    """Times queries in turns with a peer: Flink, or the programs of another build. Each engine's start is subtracted."""

    peer: Flink | Path
    parallelism: int
    has_checkpoints: bool

    def of_build(self, programs: Path, number: int, script: str) -> float:
        checkpoints = [f"--checkpoint-dir={folder()}", "--checkpoint-interval=1000"] if self.has_checkpoints else []
        return cpu_seconds(script, program_for(number, programs), f"--parallelism={self.parallelism}", *checkpoints)

    def of_peer(self, number: int, script: str) -> float:
        if isinstance(self.peer, Path):
            return self.of_build(self.peer, number, script)

        settings = f"SET 'parallelism.default' = '{self.parallelism}';"
        if self.has_checkpoints:
            settings += f"SET 'execution.checkpointing.interval' = '1 s'; SET 'execution.checkpointing.dir' = 'file://{folder()}';"
        return self.peer.run(settings + (script if number == 12 else for_flink(script)))

    def best_times(self, number: int, text: str, inputs: tuple[str, str], rounds: int) -> tuple[float, list[float]]:
        """Returns our time, and that of the peer with each of its settings. The first of `inputs` is nearly empty."""
        ours = [declared + text for declared in inputs]
        # Mini-batches change nothing for a query without state.
        may_merge = isinstance(self.peer, Flink) and re.search("GROUP BY|JOIN|OVER", text)
        theirs = [*ours, MINI_BATCHES + ours[1]] if may_merge else ours

        def one_round() -> list[float]:
            own = [self.of_build(PROGRAMS, number, script) for script in ours]
            return own + [self.of_peer(number, script) for script in theirs]

        own_start, own, start, *others = map(min, zip(*(one_round() for _ in range(rounds)), strict=True))
        return own - own_start, [seconds - start for seconds in others]


def compare_speed(queries: Path, contest: Contest, arguments: argparse.Namespace) -> None:
    generate = partial(tables, stretch=100, file_format=arguments.format)
    usual, nearly_empty = generate(arguments.events), generate(100)
    ratios = []

    for number in arguments.only:
        text = re.sub(SINK, r"\1 WITH ('connector' = 'blackhole');", query(queries, number))
        # A regular join keeps each bid, so with a lookup we would have less work than Flink.
        text = text.replace(LOOKUP, "")
        declared = generate(Q23_EVENTS) if number == 23 else usual

        # A query without bids reads few events, so Flink's time would mostly be that of Java's compiler.
        rounds = arguments.rounds * (1 if re.search(r"\bbid\b", text) else 3)
        own, theirs = contest.best_times(number, text, (nearly_empty, declared), rounds)
        if min(own, *theirs) <= 0:
            print(f"q{number}: left out, because an engine takes no longer than without input; raise --events", flush=True)
            continue

        ratios.append(min(theirs) / own)
        shown = ", with mini-batches ".join(f"{seconds:.2f}" for seconds in theirs)
        print(f"q{number}: {own:.2f} CPU-s, the peer {shown}: {ratios[-1]:.1f} times", flush=True)
    if ratios:
        print(f"geometric mean: {statistics.geometric_mean(ratios):.2f} times; slowest: {min(ratios):.2f}")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("checkout", type=Path, help="a copy of nexmark/nexmark")
    parser.add_argument("--speed", action="store_true", help="needs optimised programs")
    parser.add_argument("--only", type=int, nargs="+", default=QUERIES, help="the queries to time")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--events", type=int, default=2_000_000)
    parser.add_argument("--format", choices=["csv", "json"], default="csv")
    parser.add_argument("--parallelism", type=int, default=1)
    parser.add_argument("--checkpoints", action="store_true", help="takes one each second")
    parser.add_argument("--against", type=Path, metavar="FOLDER", help="the programs of another build, in place of Flink")
    given = parser.parse_args()

    found = given.checkout / "nexmark-flink/src/main/resources/queries"
    if given.speed:
        compare_speed(found, Contest(given.against or Flink(), given.parallelism, given.checkpoints), given)
    elif not compare_rows(found, Flink()):
        raise SystemExit(1)
