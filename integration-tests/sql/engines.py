"""Runs scripts in Tidegate and in Flink, and reads the changes that they write."""

import json
import os
import subprocess
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterable
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
PROGRAMS = Path(os.environ["TIDEGATE_PROGRAMS"]).resolve()
SQL = str(PROGRAMS / "tidegate-sql")
WORK = tempfile.TemporaryDirectory(prefix="tidegate-sql-")
TIMEOUT_SECONDS = 120

Rows = Counter[tuple[str, ...]]


def folder() -> Path:
    return Path(tempfile.mkdtemp(dir=WORK.name))


def saved(text: str, name: str = "script.sql") -> str:
    path = folder() / name
    path.write_text(text, encoding="utf-8")
    return str(path)


def attempt(script: str, *options: str, program: str = SQL) -> subprocess.CompletedProcess[str]:
    command = [program, saved(script), "--progress=off", *options]
    return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, cwd=ROOT, check=False)


def run(script: str, *options: str, program: str = SQL) -> str:
    ended = attempt(script, *options, program=program)
    assert ended.returncode == 0, ended.stderr
    return ended.stdout


def wait_until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        assert time.monotonic() < deadline, "the condition has not come true"
        time.sleep(0.02)


def newest_checkpoint(state: Path) -> int:
    """Returns the number of the newest checkpoint that has begun; 0 if there is none."""
    numbers = [name.removeprefix("chk-") for _, names, _ in os.walk(state) for name in names]
    return max((int(number) for number in numbers if number.isdigit()), default=0)


def run_through_kill(script: str, rate: int, *more: str, program: str = SQL, after: int = 3) -> str:
    """Kills the job after some checkpoints, and resumes it with another parallelism."""
    state = folder()
    options = [f"--checkpoint-dir={state}", "--checkpoint-interval=100", *more]
    command = [program, saved(script), "--progress=off", "--parallelism=2", f"--source-rate={rate}", *options]

    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as job:
        try:
            wait_until(lambda: job.poll() is not None or newest_checkpoint(state) > after)
            assert job.poll() is None, "the job has ended before the kill"
        finally:
            job.kill()
    return run(script, "--parallelism=3", "--restore=latest", *options, program=program)


def cell(value: object) -> str:
    if isinstance(value, int | float):
        return f"{value:.15g}"
    # Engines differ in the zeros at the end of a time.
    text = str(value)
    return text.rstrip("0").rstrip(".") if text[19:20] == "." and text[4] == "-" else text


def counted(rows: Iterable[Iterable[object]]) -> Rows:
    return Counter(tuple(map(cell, row)) for row in rows)


def answer(script: str, *options: str) -> Rows:
    return counted(json.loads(line).values() for line in run(script, "--format=json", *options).splitlines())


def files(path: object, file_format: str, more: str = "") -> str:
    return f"WITH ('connector' = 'filesystem', 'path' = '{path}', 'format' = '{file_format}'{more});"


def applied(output: Path) -> Rows:
    """Returns the rows that are left after all changes in a folder. A wrong deletion shows as a negative count."""
    changes = [json.loads(line) for part in output.glob("part-*") for line in part.read_bytes().splitlines()]
    rows = counted(change["after"].values() for change in changes if change["after"])
    rows.subtract(counted(change["before"].values() for change in changes if change["before"]))
    return Counter({row: count for row, count in rows.items() if count})


class Flink:
    def __init__(self, *java_options: str, main: str = "Statements") -> None:
        home = subprocess.check_output([ROOT / ".ci/flink"], text=True).strip()
        classes = f"{home}/lib/*:{WORK.name}"
        subprocess.run(["javac", "-proc:none", "-cp", classes, "-d", WORK.name, HERE / f"{main}.java"], check=True)
        java = ["java", "-Xmx6g", *java_options, "-XX:+UseParallelGC", "-Dfile.encoding=UTF-8", "-cp", classes, main]
        self.process = subprocess.Popen(java, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def run(self, script: str) -> float:
        """Returns the CPU-seconds that the script took."""
        assert self.process.stdin and self.process.stdout
        self.process.stdin.write(script + "\0 ")
        self.process.stdin.flush()

        line = next(line for line in self.process.stdout if line.startswith(("done ", "failed ")))
        assert line.startswith("done"), line[:300]
        return float(line.split()[1])
