"""The engines that real.py compares. Each runs a case, and measures its whole process."""

import contextlib
import dataclasses
import os
import pathlib
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator

import real_sql

# Flink's own scripts open these packages, too.
JAVA_OPENS = [f"--add-opens=java.base/java.{name}=ALL-UNNAMED" for name in ("lang", "util", "util.concurrent")]

DUCKDB_START = """
import duckdb, sys, time
database = duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False})
database.execute("SET enable_progress_bar = false")
"""

DUCKDB_QUERY = DUCKDB_START + "database.execute(sys.argv[1])"

# It prints the times of the query alone, without the start of Python.
DUCKDB_PROGRAM = f"""{DUCKDB_START}
cpu, clock = time.process_time(), time.monotonic()
orders = database.read_csv(sys.argv[1]) if sys.argv[3] == "csv-file" else database.read_json(sys.argv[1])
totals = database.sql('''SELECT customer, order_time - order_time % 900000 AS window_start, sum(cents) AS cents
                         FROM orders GROUP BY ALL''')
totals.write_csv(sys.argv[2] + "/totals.csv")
print(time.process_time() - cpu, time.monotonic() - clock)
"""


@dataclasses.dataclass(frozen=True)
class Case:
    """A job with its input and output. The fields are options of the example real_jobs."""

    broker: str
    records: int
    query: str = "totals"
    format: str = "json"
    input: str = "real-orders"
    output: str = "real-results"
    partitions: int = 8
    parallelism: int = 1
    skewed: bool = False
    all_fields: bool = False
    unbounded: bool = False
    no_transactions: bool = False
    authority: str | None = None
    input_batch_bytes: int | None = None

    def options(self) -> list[str]:
        options = []
        for field, value in dataclasses.asdict(self).items():
            name = "--" + field.replace("_", "-")
            if value is not False and value is not None:
                options += [name] if value is True else [name, str(value)]
        return options

    def script(self, batch_size: int | None = None) -> str:
        return real_sql.between_topics(self.query, self.broker, self.input, self.output, batch_size)

    @contextlib.contextmanager
    def job_options(self) -> Iterator[list[str]]:
        """Yields the options with an empty folder for checkpoints."""
        with tempfile.TemporaryDirectory() as folder:
            yield [*self.options(), "--checkpoint-dir", folder, "--checkpoint-interval", "1000", "--progress", "off"]


@dataclasses.dataclass
class Cost:
    cpu_seconds: float
    seconds: float
    peak_mb: float


def measure(command: list[str]) -> tuple[Cost, str]:
    """Runs a command, and returns its cost and its output. A failure ends the benchmark."""
    began = time.monotonic()
    with tempfile.TemporaryFile("w+") as output, tempfile.TemporaryFile("w+") as log:
        process = subprocess.Popen(command, stdout=output, stderr=log)
        _, status, usage = os.wait4(process.pid, 0)
        cost = Cost(usage.ru_utime + usage.ru_stime, time.monotonic() - began, usage.ru_maxrss * 1024 / 1e6)

        output.seek(0)
        log.seek(0)
        if status != 0:
            sys.exit(f"bench-real: {' '.join(command)} failed:\n{log.read()}")
        return cost, output.read()


@dataclasses.dataclass
class Rust:
    """Tidegate or the bare loop: a step of the example real_jobs."""

    name: str
    program: str
    step: str = "run"
    data_path: str = ""

    def command(self, options: list[str]) -> list[str]:
        return ["env", f"TIDEGATE_KAFKA_DATA_PATH={self.data_path}", self.program, self.step, *options]

    def run(self, case: Case) -> Cost:
        with case.job_options() as options:
            return measure(self.command(options))[0]

    @contextlib.contextmanager
    def running(self, case: Case) -> Iterator[None]:
        with (
            case.job_options() as options,
            subprocess.Popen(self.command(options), stderr=subprocess.DEVNULL) as process,
        ):
            try:
                yield
            finally:
                process.kill()


@dataclasses.dataclass
class Sql:
    name: str
    program: str

    def run(self, case: Case) -> Cost:
        with case.job_options() as options:
            of_engine = options[len(case.options()) :]
            return measure([self.program, case.script(), f"--parallelism={case.parallelism}", *of_engine])[0]

    def query(self, text: str, has_checkpoints: bool) -> tuple[Cost, str]:
        with tempfile.TemporaryDirectory() as folder:
            checkpoints = [f"--checkpoint-dir={folder}", "--checkpoint-interval=1000"] if has_checkpoints else []
            return measure([self.program, text, "--parallelism=1", "--format=csv", "--progress=off", *checkpoints])


class DuckDb:
    name = "DuckDB"

    def run(self, case: Case) -> Cost:
        cost, times = measure([sys.executable, "-c", DUCKDB_PROGRAM, case.input, case.output, case.format])
        cpu_seconds, seconds = map(float, times.split())
        return Cost(cpu_seconds, seconds, cost.peak_mb)

    def execute(self, statement: str) -> Cost:
        """Counts the start of Python, too."""
        return measure([sys.executable, "-c", DUCKDB_QUERY, statement])[0]

    def query(self, text: str, _has_checkpoints: bool) -> tuple[Cost, str]:
        with tempfile.TemporaryDirectory() as folder:
            answer = pathlib.Path(folder, "answer.csv")
            return self.execute(f"COPY ({text}) TO '{answer}'"), answer.read_text()


class Jvm:
    """One JVM, which runs job after job. Its heap is twice that of a TaskManager with Flink's default settings."""

    def __init__(self, name: str, arguments: list[str], batch_size: int = 0, uses_sql: bool = False) -> None:
        self.name = name
        self.uses_sql = uses_sql

        java = ["java", "-Xmx1g", *arguments]
        self.process = subprocess.Popen(java, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.proc = pathlib.Path(f"/proc/{self.process.pid}")
        self.batch_size = batch_size

    def close(self) -> None:
        self.process.terminate()
        self.process.wait()

    def run(self, case: Case) -> Cost:
        # This resets the peak of the memory.
        (self.proc / "clear_refs").write_text("5")
        cpu_before = self.cpu_seconds()
        began = time.monotonic()

        with case.job_options() as options:
            self.send([*options, "--script", case.script(self.batch_size)] if self.uses_sql else options)
            self.wait()

        peak_kb = (self.proc / "status").read_text().split("VmHWM:")[1].split()[0]
        return Cost(self.cpu_seconds() - cpu_before, time.monotonic() - began, int(peak_kb) * 1024 / 1e6)

    @contextlib.contextmanager
    def running(self, case: Case) -> Iterator[None]:
        with case.job_options() as options:
            self.send(options)
            yield
            self.send([])
            self.wait()

    def send(self, options: list[str]) -> None:
        print("--batch-size", self.batch_size, *options, sep="\t", file=self.process.stdin, flush=True)

    def wait(self) -> None:
        if "done\n" not in (self.process.stdout or []):
            sys.exit(f"bench-real: the job of {self.name} has failed")

    def cpu_seconds(self) -> float:
        user, system = (self.proc / "stat").read_text().rsplit(")", 1)[1].split()[11:13]
        return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


def flink(classpath: str, batch_size: int, uses_sql: bool) -> Jvm:
    arguments = [*JAVA_OPENS, "-Dlog4j2.level=OFF", "-cp", classpath, "RealJobs"]
    return Jvm("Flink SQL" if uses_sql else "Flink", arguments, batch_size, uses_sql)


def kafka_streams(classpath: str) -> Jvm:
    return Jvm("Streams", ["-XX:+UseParallelGC", "-cp", classpath, "Forward"])


Engine = Rust | Sql | DuckDb | Jvm
