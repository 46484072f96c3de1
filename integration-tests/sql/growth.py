"""Measures the costs of one large key, with optimised programs. A figure beyond its limit is an error."""

import argparse
import json
import os
import re
import subprocess
from collections.abc import Callable
from contextlib import suppress
from functools import cache
from pathlib import Path
from random import Random
from typing import NamedTuple

from engines import PROGRAMS, SQL, Flink, files, folder, newest_checkpoint, wait_until

COUNTS = "(SELECT k, z, count(*) c, sum(v) s FROM e GROUP BY k, z) q"
BOUNDS = "GROUP BY window_start, window_end"
STEPS = "TABLE e, DESCRIPTOR(t), INTERVAL '10' SECOND, INTERVAL '1' HOUR"
# Every second row opens an earlier session, and the next one joins that with all others.
BACKWARDS = "TABLE reversed, DESCRIPTOR(r), INTERVAL '1' SECOND"

QUERIES = {
    "GROUP BY of small keys": f"SELECT k, c FROM {COUNTS}",
    # Flink is quick only if it sees that the counts never fall, which a subquery would hide.
    "top 10 of counts": "SELECT k, count(*) c FROM e GROUP BY k ORDER BY c DESC LIMIT 10",
    "join of counts": f"SELECT q.k, c FROM {COUNTS} JOIN (SELECT z FROM e WHERE v = 0) o ON q.z = o.z",
    "interval join": "SELECT a.k, b.v FROM e a JOIN e b ON a.z = b.z AND b.t BETWEEN a.t AND a.t",
    "temporal join": "SELECT a.k, b.v FROM e a JOIN newest FOR SYSTEM_TIME AS OF a.t b ON a.z = b.z",
    "OVER": "SELECT k, max(k) OVER (ORDER BY t RANGE INTERVAL '10' MINUTE PRECEDING) FROM e",
    "COUNT(DISTINCT)": "SELECT count(DISTINCT k), 1 FROM e",
    "MIN and MAX of sums": f"SELECT min(s), max(s) FROM {COUNTS}",
    "COUNT(DISTINCT) in CUMULATE": f"SELECT count(DISTINCT k), count(*) FROM CUMULATE({STEPS}) {BOUNDS}",
    "COUNT(DISTINCT) in HOP": f"SELECT count(DISTINCT k), count(*) FROM HOP({STEPS}) {BOUNDS}",
    "COUNT(DISTINCT) in SESSION": f"SELECT count(DISTINCT k), count(*) FROM SESSION({BACKWARDS}) {BOUNDS}",
    "IS NOT DISTINCT FROM": "SELECT a.v, b.k FROM e a JOIN e b ON a.k IS NOT DISTINCT FROM b.v",
    "FROM a, b, c": "SELECT a.k, b.k FROM e a, e b, e c WHERE a.v = c.k AND b.v = c.v",
}
ROLLING = {
    "a frame": "SELECT v, sum(v) OVER (PARTITION BY MOD(k, 1000) ORDER BY t ROWS 9 PRECEDING) FROM e",
    # 430,000 orders move between 10,000 customers, each of which changes once.
    "a join of tables": """SELECT k, total FROM (SELECT k, MOD(max(v), 10000) AS c FROM e GROUP BY k) orders
        JOIN (SELECT MOD(v / 50, 10000) AS id, sum(k) AS total FROM e WHERE MOD(v, 50) = 0 GROUP BY MOD(v / 50, 10000)) ON c = id""",
}
KINDS = ["sorted-state", "map-state", "in-order", "first", "interval-join", "as-of-join", "extremes", "distinct", "top", "sessions"]
KINDS += ["frames", "outer-join", "foreign-key"]
# Rows behind UNNEST share the arrays a and d, and the map m. The array n is NULL.
SHARED_READS = ["a[i]", "m[x]", "CARDINALITY(a)", "IF(a IS NULL, 0, 1)", "COALESCE(n, a)[i]", "IF(x < 0, b, a)[i]"]
SHARED_READS += ["(CASE WHEN x >= 0 THEN a END)[i]", "CASE WHEN i <= CARDINALITY(a) THEN a[i + 0] END", "d[1][i]"]
QUIET = ["--parallelism=1", "--progress=off"]


class Usage(NamedTuple):
    seconds: float
    megabytes: int


def measure(*command: object, output: Path = Path(os.devnull)) -> Usage:
    with output.open("w") as printed:
        job = subprocess.Popen([*map(str, command), *QUIET], stdout=printed, env={**os.environ, "RUST_LOG": "error"})
    _, status, usage = os.wait4(job.pid, 0)
    assert status == 0, command
    return Usage(usage.ru_utime + usage.ru_stime, usage.ru_maxrss // 1000)


@cache
def tables(rows: int) -> str:
    """Declares an hour of rows with half as many values of k, and one of z. The watermark stays before all of them."""
    dice = Random(1)
    path = folder() / "rows.csv"
    with path.open("w") as output:
        for number in range(rows):
            minutes, millis = divmod(number * 3_600_000 // rows, 60_000)
            output.write(f"{dice.randrange(rows // 2)},{number},0,2026-01-01 00:{minutes:02}:{millis / 1000:06.3f}\n")

    return f"""CREATE TABLE e (k BIGINT, v BIGINT, z BIGINT, t TIMESTAMP(3), WATERMARK FOR t AS t - INTERVAL '1' DAY) {files(path, "csv")}
        CREATE TABLE reversed (k BIGINT, v BIGINT, z BIGINT, t TIMESTAMP(3), WATERMARK FOR r AS r - INTERVAL '30' DAY,
            r AS TO_TIMESTAMP_LTZ(2000000000000 - 800 * (v + 1 - 2 * MOD(v, 2)), 3)) {files(path, "csv")}
        CREATE VIEW newest AS SELECT z, v, t FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY z ORDER BY t DESC) n FROM e) WHERE n = 1;
        CREATE TABLE o (a BIGINT, b BIGINT) WITH ('connector' = 'blackhole');"""


def script(name: str, rows: int) -> str:
    return f"{tables(rows)} INSERT INTO o {QUERIES[name]}"


def operators() -> bool:
    """Takes the best of three runs at each size."""
    sizes = (100_000, 1_000_000)
    jobs = {f"SQL, {name}": [[SQL, script(name, rows)] for rows in sizes] for name in QUERIES}
    program = f"{PROGRAMS}/examples/large_key"
    for kind in KINDS:
        jobs[f"Rust, {kind}"] = [[program, kind, str(rows), f"--disorder={rows}"] for rows in sizes]

    worst = 0.0
    for name, commands in jobs.items():
        small, large = (min(measure(*command).seconds for _ in range(3)) for command in commands)
        print(f"growth: {name}: {small:.2f} and {large:.2f} CPU-s, {large / small:.1f} times", flush=True)
        worst = max(worst, large / small)
    return worst <= 15


def frames() -> bool:
    """Compares a frame of 100,000 rows with one of 10, by the best of three runs in turns."""
    query = "INSERT INTO o SELECT sum(k) OVER w, max(k) OVER w FROM e WINDOW w AS (ORDER BY t ROWS {} PRECEDING)"
    runs = [[measure(SQL, streaming(1_000_000) + query.format(rows - 1)).seconds for rows in (10, 100_000)] for _ in range(3)]
    small, large = map(min, zip(*runs, strict=True))
    print(f"growth: frames of 10 and 100,000 rows: {small:.2f} and {large:.2f} CPU-s, {large / small:.1f} times", flush=True)
    return bool(large <= 2 * small)


@cache
def shared_collections(items: int) -> str:
    """Declares a table with one row, each of whose collections has the numbers below `items`."""
    numbers = list(range(items))
    path = folder() / "row.json"
    path.write_text(json.dumps({"a": numbers, "b": numbers, "d": [numbers], "m": dict(enumerate(numbers))}))
    columns = "a ARRAY<INT>, b ARRAY<BIGINT>, d ARRAY<ARRAY<INT>>, m MAP<INT, INT>, n ARRAY<BIGINT>"
    return f"CREATE TABLE t ({columns}) {files(path, 'json', ", 'max-record-size' = '16 mb'")}"


def compare(name: str, baseline: str, script: str, *options: str) -> float:
    """Returns the higher of the ratios of CPU time and memory, by the best of three runs in turns."""
    runs = [[measure(SQL, text, *options) for text in (baseline, script)] for _ in range(3)]
    low, high = (Usage(min(run.seconds for run in usages), min(run.megabytes for run in usages)) for usages in zip(*runs, strict=True))
    time, memory = high.seconds / low.seconds, high.megabytes / low.megabytes
    print(f"growth: {name}: {high.seconds:.2f} CPU-s, {time:.1f} times; {high.megabytes} MB, {memory:.1f} times", flush=True)
    return max(time, memory)


def collections() -> bool:
    """Compares reads of a shared collection with none, a long frame of FIRST_VALUE with a short one, and COLLECT at two sizes."""
    ratios = []
    sink = "CREATE TABLE o (a BIGINT, b BIGINT) WITH ('connector' = 'blackhole');"
    for items in (8_000, 100_000):
        unnest = f"{shared_collections(items)} {sink} INSERT INTO o SELECT x, {{}} FROM t, UNNEST(b) WITH ORDINALITY AS u (x, i)"
        ratios += [compare(f"{read} of {items:,} items", unnest.format("i"), unnest.format(read)) for read in SHARED_READS]

    first = streaming(200_000) + "INSERT INTO o SELECT k, first_value(v) OVER (ORDER BY t ROWS {} PRECEDING) FROM e"
    for place, options in {"memory": [], "RocksDB": ["--state-backend=rocksdb", "--state-memory=16"]}.items():
        ratios.append(compare(f"FIRST_VALUE of 100,000 rows in {place}", first.format(10), first.format(100_000), *options))

    # The values are all different, and come in no order.
    collect = "SELECT CARDINALITY(COLLECT(MOD(v * 7654321, 1000003))) FROM e"
    growth = compare("COLLECT of 8 times the values", tables(50_000) + collect, tables(400_000) + collect)
    return max(ratios) <= 2 and growth <= 12


def streaming(rows: int) -> str:
    return tables(rows).replace("'1' DAY", "'1' SECOND")


def flink() -> bool:
    return against_flink({name: QUERIES[name] for name in ("top 10 of counts", "join of counts")}, tables) >= 3


def rolling() -> bool:
    return against_flink(ROLLING, streaming) >= 2


def against_flink(queries: dict[str, str], declare: Callable[[int], str]) -> float:
    """Returns the lowest ratio, by the best of three runs in turns. Flink's time to plan and start a job is subtracted."""
    # While its heap grows, Flink takes up to half as much time again.
    peer = Flink("-Xms6g", "-XX:+AlwaysPreTouch")
    ratios: list[float] = []
    for name, query in queries.items():
        text, tiny = (f"{declare(rows)} INSERT INTO o {query}" for rows in (1_000_000, 100))
        runs = [(measure(SQL, text).seconds, peer.run(text), peer.run(tiny)) for _ in range(3)]
        ours, theirs, start = map(min, zip(*runs, strict=True))
        ratios.append((theirs - start) / ours)
        print(f"growth: {name}: {ours:.2f} CPU-s, Flink {theirs - start:.2f}, {ratios[-1]:.1f} times", flush=True)
    return min(ratios)


def sorting() -> bool:
    rows = 10_000_000
    dice = Random(1)
    unsorted, output = folder() / "rows.csv", folder() / "sorted.csv"
    with unsorted.open("w") as lines:
        lines.write("n,text\n")
        lines.writelines(f"{number * 7_654_321 % rows},x{dice.randbytes(96).hex()}\n" for number in range(rows))

    options = ["--format=csv", "--state-backend=rocksdb", "--state-memory=128"]
    usage = measure(SQL, f"SELECT * FROM '{unsorted}' ORDER BY n", *options, output=output)
    assert output.stat().st_size == unsorted.stat().st_size
    with output.open() as lines:
        next(lines)
        assert all(line.startswith(f"{number},") for number, line in enumerate(lines))
    print(f"growth: ORDER BY of {output.stat().st_size // 10**6} MB: {usage.seconds:.0f} CPU-s, {usage.megabytes} MB", flush=True)
    return usage.megabytes <= 512


class StoringJoin:
    """A join that stores all rows of a folder under one key. A negative row is their partner, and has them counted."""

    def __init__(self) -> None:
        self.input, self.state, self.log = folder(), folder(), folder() / "log"
        self.megabytes = 0

    def add(self, numbers: range) -> None:
        hidden = folder() / "rows"
        with hidden.open("w") as lines:
            lines.writelines(f"0,{number}\n" for number in numbers)
        hidden.rename(self.input / f"from{numbers.start}.csv")

    def start(self, parallelism: int) -> None:
        text = f"""CREATE TABLE e (z BIGINT, v BIGINT) {files(self.input, "csv", ", 'source.monitor-interval' = '100 ms'")}
            CREATE TABLE o (a BIGINT, b BIGINT) WITH ('connector' = 'print');
            INSERT INTO o SELECT * FROM e WHERE v % 1000 = 999 UNION ALL
            SELECT count(*), sum(a.v) FROM e a JOIN e b ON a.z = b.z WHERE a.v >= 0 AND b.v < 0 HAVING count(*) % 1000 = 0"""
        options = ["--state-backend=rocksdb", "--state-memory=256", f"--checkpoint-dir={self.state}", "--restore=latest"]
        with self.log.open("w") as log:
            command = [SQL, text, f"--parallelism={parallelism}", "--checkpoint-interval=2000", *options]
            self.process = subprocess.Popen(command, stdout=log, stderr=log)

    def await_row(self, row: str) -> None:
        """Waits for a row, and for a complete checkpoint after it."""
        wait_until(lambda: self.process.poll() is not None or row in self.log.read_text())
        assert self.process.poll() is None, self.log.read_text()[-1000:]
        begun = newest_checkpoint(self.state)
        wait_until(lambda: newest_checkpoint(self.state) > begun + 1)

    def stored_files(self) -> dict[Path, int]:
        """Returns the sizes of all files, since the checkpoints of a small state share none."""
        sizes = {}
        for parent, _, names in os.walk(self.state):
            for path in (Path(parent, name) for name in names):
                with suppress(FileNotFoundError):
                    sizes[path] = path.stat().st_size
        return sizes

    def kill(self) -> None:
        for peak in re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{self.process.pid}/status").read_text()):
            self.megabytes = max(self.megabytes, int(peak) // 1000)
        self.process.kill()
        self.process.wait()


def size() -> bool:
    rows = 20_000_000
    job = StoringJoin()
    job.add(range(rows))
    job.start(parallelism=1)
    try:
        job.await_row(f"[0, {rows // 4 - 1}]")
        job.kill()
        job.start(parallelism=2)
        job.await_row(f"[0, {rows - 1}]")

        before = job.stored_files()
        job.add(range(rows, rows + 1000))
        job.await_row(f"[0, {rows + 999}]")
        added = sum(length for path, length in job.stored_files().items() if path not in before)

        job.add(range(-1, 0))
        job.await_row(f"[{rows + 1000}, {sum(range(rows + 1000))}]")
    finally:
        job.kill()
    print(f"growth: {rows:,} rows of one key, killed and rescaled: {job.megabytes} MB; 1,000 more add {added:,} bytes", flush=True)
    return 0 < added < 50_000_000


if __name__ == "__main__":
    figures = {figure.__name__: figure for figure in (operators, size, sorting, frames, collections, flink, rolling)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("figures", nargs="+", choices=figures)
    if missed := [name for name in parser.parse_args().figures if not figures[name]()]:
        raise SystemExit(f"beyond their limits: {', '.join(missed)}")
