"""Runs the jobs of integration-tests/benchmarks/real_jobs on Tidegate and its peers, in turns. Prints medians."""

import argparse
import contextlib
import os
import shutil
import statistics
import sys
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import astuple, replace

from real_engines import Case, Cost, DuckDb, Engine, Jvm, Rust, Sql, flink, kafka_streams, measure
from real_sql import FILE_QUERIES, FILL_FILE

PARTS = ["json", "avro", "sql", "wide", "small", "tls", "files", "parquet", "backlog", "latency"]

# A JVM is warm when a round takes at least this share of the fastest one before.
WARM = 0.97

# Ten seconds of orders.
LATENCY_RECORDS = 100_000


def row(*cells: str) -> None:
    job, engine, *figures = cells
    print(f"{job:<42}{engine:<11}" + "".join(f"{figure:>16}" for figure in figures), flush=True)


def report(title: str, engines: Sequence[Engine], rounds: list[list[Cost]]) -> None:
    medians = [Cost(*map(statistics.median, zip(*map(astuple, costs), strict=True))) for costs in rounds]
    for engine, cost in zip(engines, medians, strict=True):
        ratio = cost.cpu_seconds / medians[0].cpu_seconds
        figures = [f"{figure:.2f}" for figure in (cost.cpu_seconds, ratio, cost.seconds)]
        row(title, engine.name, *figures, f"{cost.peak_mb:.0f}")


class Bench:
    def __init__(self, arguments: argparse.Namespace) -> None:
        self.arguments = arguments
        self.case = Case(arguments.broker, arguments.records)
        others = [Rust(os.path.basename(program), program) for program in arguments.also]
        paths = [Rust(path, arguments.program, data_path=path) for path in ("batches", "librdkafka")]
        self.builds = [*paths, *others]
        self.builds_for_files = [Rust("Tidegate", arguments.program), *others]
        others_in_sql = [Sql(os.path.basename(program), program) for program in arguments.also_sql]
        self.builds_of_sql = [Sql("our SQL", arguments.sql), *others_in_sql]

    def step(self, name: str, case: Case) -> str:
        return measure([self.arguments.program, name, *case.options()])[1]

    def run(self, engine: Engine, case: Case) -> Cost:
        if case.format.endswith("-file"):
            shutil.rmtree(case.output, ignore_errors=True)
            os.mkdir(case.output)
        else:
            self.step("clear", case)
        return engine.run(case)

    @contextlib.contextmanager
    def engines(self, case: Case, in_sql: bool = False, with_streams: bool = False) -> Iterator[list[Rust | Jvm]]:
        """Yields the engines for topics, with JVMs that have run this case until their times no longer fall."""
        if self.arguments.alone:
            yield [*self.builds]
            return

        with contextlib.ExitStack() as cleanup:
            peers = [flink(self.arguments.classpath, self.arguments.flink_batch_size, in_sql)]
            if with_streams:
                peers.append(kafka_streams(self.arguments.streams_classpath))
            for peer in peers:
                cleanup.callback(peer.close)
            for peer in peers:
                self.warm_up(peer, case)

            bare = [] if in_sql else [Rust("bare loop", self.arguments.program, "bare")]
            yield [*self.builds, *peers, *bare]

    def warm_up(self, peer: Jvm, case: Case) -> None:
        times: list[float] = []
        while len(times) < 2 or times[-1] < WARM * min(times[:-1]):
            times.append(self.run(peer, case).cpu_seconds)
        print(f"{peer.name} warmed up, CPU-seconds:", *(f"{time:.1f}" for time in times), file=sys.stderr)

    def compare(self, title: str, case: Case, engines: Sequence[Engine]) -> None:
        rounds: list[list[Cost]] = [[] for _ in engines]
        for number in range(self.arguments.rounds):
            for engine, costs in zip(engines, rounds, strict=True):
                costs.append(self.run(engine, case))
                if number == 0:
                    self.step("check", case)
        report(title, engines, rounds)

    def topics(self, name: str) -> None:
        orders = replace(self.case, format=name)
        self.step("fill", orders)
        for query in ("totals", "forward"):
            case = replace(orders, query=query)
            with self.engines(case, with_streams=(name, query) == ("json", "forward")) as engines:
                for parallelism in self.arguments.parallelism:
                    title = f"{query}, {name}, parallelism {parallelism}"
                    self.compare(title, replace(case, parallelism=parallelism), engines)

    def sql(self) -> None:
        self.step("fill", self.case)
        for query in ("totals", "forward"):
            case = replace(self.case, query=query)
            with self.engines(case, in_sql=True) as engines:
                self.compare(f"{query}, json, in SQL", case, [*engines, *self.builds_of_sql])

    def parquet(self) -> None:
        engines: list[Sql | DuckDb] = [*self.builds_of_sql, DuckDb()]
        with tempfile.TemporaryDirectory() as folder:
            for title, ending, query, has_checkpoints in FILE_QUERIES:
                path = f"{folder}/orders.{ending}"
                if not os.path.exists(path):
                    DuckDb().execute(FILL_FILE.format(path))

                text = query.format(path)
                rounds = [[engine.query(text, has_checkpoints) for engine in engines] for _ in range(self.arguments.rounds)]
                if len({tuple(sorted(answer.splitlines())) for _, answer in rounds[0]}) > 1:
                    sys.exit(f"bench-real: the answers to {query} differ")
                report(title, engines, [[cost for cost, _ in runs] for runs in zip(*rounds, strict=True)])

    def variant(self, name: str, orders: Case) -> None:
        """Compares only our builds and paths, on both jobs."""
        self.step("fill", orders)
        for query in ("totals", "forward"):
            self.compare(f"{query}, json, {name}", replace(orders, query=query), self.builds)

    def wide(self) -> None:
        self.variant("64 partitions", replace(self.case, partitions=64))

    def small(self) -> None:
        self.variant("batches of 16 KB", replace(self.case, input_batch_bytes=16_384))
        # The broker takes long to store these.
        self.variant("batches of one, a tenth", replace(self.case, input_batch_bytes=1, records=self.case.records // 10))

    def tls(self) -> None:
        if not os.path.exists(self.arguments.authority):
            sys.exit("bench-real: the broker that runs has no TLS; end it with `.ci/kafka remove`")
        self.variant("TLS", replace(self.case, authority=self.arguments.authority))

    def files(self) -> None:
        for name in ("json-file", "csv-file"):
            with tempfile.TemporaryDirectory() as folder:
                case = replace(self.case, format=name, input=f"{folder}/orders", output=f"{folder}/totals")
                self.step("fill", case)
                self.compare(f"totals, {name}, 3 fields", case, [*self.builds_for_files, DuckDb()])
                self.compare(f"totals, {name}, 9 fields", replace(case, all_fields=True), self.builds_for_files)

    def backlog(self) -> None:
        print()
        row("a source with a backlog", "engine", "without input")
        for title, skewed in (("8 full partitions", False), ("1 full and 7 idle partitions", True)):
            case = replace(self.case, skewed=skewed, unbounded=True)
            self.step("fill", case)
            self.step("clear", case)
            for build in self.builds:
                shares = [self.starve(build, case) for _ in range(self.arguments.rounds)]
                row(title, build.name, f"{statistics.median(shares):.1%}")

    def starve(self, build: Rust, case: Case) -> float:
        with case.job_options() as options:
            return float(measure(replace(build, step="starve").command(options))[1])

    def latency(self) -> None:
        warm_up = replace(self.case, query="forward", records=5 * LATENCY_RECORDS)
        self.step("fill", warm_up)

        with self.engines(warm_up) as engines:
            print()
            row("forward, 10,000 records per second", "engine", "p50, ms", "p99, ms")
            for title, no_transactions in (("at least once", True), ("exactly once", False)):
                case = replace(warm_up, records=LATENCY_RECORDS, unbounded=True, no_transactions=no_transactions)
                for engine in engines:
                    self.step("fill", replace(case, records=0))
                    self.step("clear", case)
                    with engine.running(case):
                        row(title, engine.name, *self.step("latency", case).split())


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog=".ci/bench/real", description=__doc__)
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS, help="wide: 64 partitions; small: batches")
    parser.add_argument("--records", type=int, default=4_000_000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--parallelism", type=int, nargs="+", default=[1, 2])
    parser.add_argument("--also", nargs="+", default=[], metavar="PROGRAM", help="other builds of real_jobs")
    parser.add_argument("--also-sql", nargs="+", default=[], metavar="PROGRAM", help="other builds of tidegate-sql")
    parser.add_argument("--alone", action="store_true", help="leave out the peers and the bare loop")
    parser.add_argument("--flink-batch-size", type=int, default=16_384, help="batch.size of Flink's producer")
    for name in ("--program", "--sql", "--classpath", "--streams-classpath", "--broker", "--authority"):
        parser.add_argument(name, required=True, help=argparse.SUPPRESS)

    arguments = parser.parse_args()
    if min(arguments.records, arguments.rounds, *arguments.parallelism) < 1:
        parser.error("--records, --rounds and --parallelism must be 1 or more")
    return arguments


def main() -> None:
    arguments = parse_arguments()
    bench = Bench(arguments)

    print(f"{arguments.records:,} orders, exactly once, a checkpoint each second. A wrong answer ends the run.\n")
    row("job", "engine", "CPU-seconds", "of the first", "seconds", "peak MB")
    for name in ("json", "avro"):
        if name in arguments.only:
            bench.topics(name)
    variants = (bench.wide, bench.small, bench.tls)
    for part in (bench.sql, *variants, bench.files, bench.parquet, bench.backlog, bench.latency):
        if part.__name__ in arguments.only:
            part()


if __name__ == "__main__":
    main()
