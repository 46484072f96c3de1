"""Compares NEXMark's rows with DuckDB's and Flink's, or with --speed the CPU time. We replace only the sinks."""

import argparse
import csv
import re
import resource
import statistics
import subprocess
from collections import Counter
from collections.abc import Callable
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path

from engines import PROGRAMS, SQL, Flink, Rows, applied, files, folder, run, run_through_kill, saved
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


def tables(events: int, stretch: int) -> str:
    """Generates the events, and stretches their times so that they fill several windows."""
    data = folder()
    generate = [PROGRAMS / "examples/nexmark", "--query=q2", f"--events={events}", f"--csv={data}"]
    subprocess.run(list(map(str, generate)), capture_output=True, check=True)

    script = ""
    for name, columns in TABLES.items():
        with (data / f"{name}s.csv").open() as generated, (data / name).open("w") as converted:
            rows = csv.reader(generated)
            times = [index for index, column in enumerate(next(rows)) if column in ("date_time", "expires")]
            for row in rows:
                for index in times:
                    row[index] = str(datetime(2024, 1, 1) + timedelta(milliseconds=int(row[index]) * stretch))[:23]
                converted.write(",".join(row) + "\n")
        watermark = "WATERMARK FOR `dateTime` AS `dateTime` - INTERVAL '4' SECOND"
        script += f"CREATE TABLE {name} ({columns}, extra STRING, {watermark}) {files(data / name, 'csv')}\n"
    return script


def query(queries: Path, number: int) -> str:
    side_input = saved("".join(f"{key},{key}\n" for key in range(10_000)), "side.csv")
    text = re.sub(r"--.*", "", (queries / f"q{number}.sql").read_text())
    return text.replace("${FLINK_HOME}/data/side_input.txt", side_input)


def program_for(number: int) -> str:
    return str(PROGRAMS / "examples/own_functions") if number == 14 else SQL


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


def cpu_seconds(script: str, program: str) -> float:
    before = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
    run(script, "--parallelism=1", program=program)
    return float(sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before)


def compare_speed(queries: Path, flink: Flink, numbers: list[int], events: int, rounds: int) -> None:
    """Takes the best run of each engine, in turns. Flink's time to plan and start a job is subtracted."""
    usual = tables(events, stretch=100)
    nearly_empty = tables(100, stretch=100)
    ratios = []

    for number in numbers:
        text = re.sub(SINK, r"\1 WITH ('connector' = 'blackhole');", query(queries, number))
        # A regular join keeps each bid, so with a lookup we would have less work than Flink.
        text = text.replace(LOOKUP, "")
        declared = tables(Q23_EVENTS, stretch=100) if number == 23 else usual
        # Mini-batches change nothing for a query without state.
        settings = ["", MINI_BATCHES] if re.search("GROUP BY|JOIN|OVER", text) else [""]
        peers = text if number == 12 else for_flink(text)
        scripts = [nearly_empty + peers, *(setting + declared + peers for setting in settings)]

        # A query without bids reads few events, so Flink's time would mostly be that of Java's compiler.
        count = rounds if re.search(r"\bbid\b", text) else 3 * rounds
        runs = [(cpu_seconds(declared + text, program_for(number)), *map(flink.run, scripts)) for _ in range(count)]
        own, start, *theirs = map(min, zip(*runs, strict=True))
        if min(theirs) <= start:
            print(f"q{number}: left out, because Flink takes no longer than without input; raise --events", flush=True)
            continue

        ratios.append((min(theirs) - start) / own)
        shown = ", with mini-batches ".join(f"{seconds - start:.2f}" for seconds in theirs)
        print(f"q{number}: {own:.2f} CPU-s, Flink {shown}: {ratios[-1]:.1f} times", flush=True)
    if ratios:
        print(f"geometric mean: {statistics.geometric_mean(ratios):.1f} times; slowest: {min(ratios):.1f}")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("checkout", type=Path, help="a copy of nexmark/nexmark")
    parser.add_argument("--speed", action="store_true", help="needs optimised programs")
    parser.add_argument("--only", type=int, nargs="+", default=QUERIES, help="the queries to time")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--events", type=int, default=2_000_000)
    arguments = parser.parse_args()

    found = arguments.checkout / "nexmark-flink/src/main/resources/queries"
    if arguments.speed:
        compare_speed(found, Flink(), arguments.only, arguments.events, arguments.rounds)
    elif not compare_rows(found, Flink()):
        raise SystemExit(1)
