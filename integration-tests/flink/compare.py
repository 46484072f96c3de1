"""Runs the same queries on Apache Flink and on Tidegate, and prints the rows of the comparison in docs/benchmarks.md.

Arguments: the folder with Flink's libraries (`.ci/flink` prints it), and the one with Tidegate's programs. A third one,
`state`, compares only state that is larger than memory.
"""

import contextlib
import datetime
import json
import os
import pathlib
import signal
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request

HERE = pathlib.Path(__file__).resolve().parent
FLINK, PROGRAMS = pathlib.Path(sys.argv[1]), pathlib.Path(sys.argv[2]).resolve()
VERSION = FLINK.name.rsplit("-", 1)[1]
ROUNDS = 3
# Events of a run: enough for some seconds of each engine.
EVENTS = {"count": (20_000_000, 200_000_000), "q5": (5_000_000, 100_000_000), "q18": (3_000_000, 3_000_000)}
# The query whose state has only 64 MB of memory, and the milliseconds between its checkpoints.
SPILLING, CHECKPOINT_INTERVAL = "q18", 5000
KEYS, PER_SECOND = 1_000_000, 300_000
DEADLINE = 600
# What Flink's own scripts pass to Java 17, as far as these jobs need it.
OPENS = [f"--add-opens=java.base/java.{package}=ALL-UNNAMED" for package in ("lang", "util", "util.concurrent")]


def wait(what, condition):
    """Returns the first true answer of a condition."""
    end = time.monotonic() + DEADLINE
    while time.monotonic() < end:
        with contextlib.suppress(urllib.error.URLError, ConnectionError, TimeoutError):
            if answer := condition():
                return answer
        time.sleep(0.005)
    sys.exit(f"bench-flink: {what}: not within {DEADLINE} s")


def peak_mb(pid):
    """The most memory that a process has had, in MB."""
    status = pathlib.Path(f"/proc/{pid}/status").read_text()
    return int(status.split("VmHWM:")[1].split()[0]) / 1000


def cpu_seconds(pid):
    fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


class Rest:
    """The REST API, which both engines share."""

    def __init__(self, port):
        self.url = f"http://127.0.0.1:{port}"

    def call(self, path, method="GET", body=None, kind="application/json"):
        request = urllib.request.Request(self.url + path, body, {"Content-Type": kind}, method=method)
        with urllib.request.urlopen(request, timeout=30) as answer:
            return json.loads(answer.read() or b"null")

    def checkpoints(self, job):
        return self.call(f"/jobs/{job}/checkpoints")["counts"]

    def seconds_to_recover(self, job, lose_process):
        """Loses the process that runs a job's tasks, and waits until all run again with their state."""
        wait("five checkpoints", lambda: self.checkpoints(job)["completed"] >= 5)
        lost = time.monotonic()
        lose_process()

        def runs():
            tasks = self.call(f"/jobs/{job}")["vertices"]
            return self.checkpoints(job)["restored"] >= 1 and all(task["status"] == "RUNNING" for task in tasks)

        wait("the recovery", runs)
        return time.monotonic() - lost


class Flink:
    """A JobManager and a TaskManager with Flink's default memory, and two slots."""

    def __init__(self, folder):
        self.folder, port = folder, 18_311
        (folder / "config.yaml").write_text(
            f"jobmanager.rpc.address: localhost\njobmanager.rpc.port: {port + 1}\nrest.port: {port}\nrest.bind-address: 127.0.0.1\n"
            "jobmanager.memory.process.size: 1600m\ntaskmanager.memory.process.size: 1728m\ntaskmanager.numberOfTaskSlots: 2\n"
            f"execution.checkpointing.dir: file://{folder}/checkpoints\nio.tmp.dirs: {folder}\n"
            "restart-strategy.type: fixed-delay\nrestart-strategy.fixed-delay.attempts: 10\n")
        self.classpath, self.rest = f"{FLINK}/bin/bash-java-utils.jar:{FLINK}/lib/*", Rest(port)
        subprocess.run(["javac", "-nowarn", "-cp", self.classpath, "-d", folder / "classes", HERE / "Bench.java"], check=True)
        subprocess.run(["jar", "cfe", folder / "bench.jar", "Bench", "-C", folder / "classes", "."], check=True)
        self.jobmanager = self.start("JM", "entrypoint.StandaloneSessionClusterEntrypoint")
        self.start_taskmanager()
        jar = (folder / "bench.jar").read_bytes()
        body = b'--x\r\nContent-Disposition: form-data; name="jarfile"; filename="bench.jar"\r\n\r\n' + jar + b"\r\n--x--\r\n"
        uploaded = self.rest.call("/jars/upload", "POST", body, "multipart/form-data; boundary=x")
        self.jar = uploaded["filename"].rsplit("/", 1)[1]

    def start(self, role, main):
        """Starts a process with the memory that Flink's scripts would give it."""
        asked = ["java", "-cp", self.classpath, "org.apache.flink.runtime.util.bash.BashJavaUtils",
                 f"GET_{role}_RESOURCE_PARAMS", "--configDir", self.folder]
        lines = subprocess.run(asked, check=True, capture_output=True, text=True).stdout.splitlines()
        java, flink = (line.split("RESULT:")[1].split() for line in lines if "EXEC_RESULT:" in line)
        command = ["java", *java, *OPENS, "-cp", self.classpath, f"org.apache.flink.runtime.{main}", "--configDir", self.folder]
        return subprocess.Popen([*command, *flink], stdout=open(self.folder / f"{role}.log", "a"), stderr=subprocess.STDOUT)

    def start_taskmanager(self):
        self.taskmanager = self.start("TM", "taskexecutor.TaskManagerRunner")
        wait("Flink's slots", lambda: self.rest.call("/overview")["slots-available"] == 2)

    def submit(self, *arguments):
        body = json.dumps({"programArgsList": [str(argument) for argument in arguments]}).encode()
        return self.rest.call(f"/jars/{self.jar}/run", "POST", body)["jobid"]

    def rate(self, query):
        """Events per second of processor time."""
        events, before = EVENTS[query][0], cpu_seconds(self.taskmanager.pid)
        job = self.submit(query, events, 0, CHECKPOINT_INTERVAL if query == SPILLING else 0)
        wait(query, lambda: self.rest.call(f"/jobs/{job}")["state"] == "FINISHED")
        return events / (cpu_seconds(self.taskmanager.pid) - before)

    def memory(self):
        return peak_mb(self.jobmanager.pid) + peak_mb(self.taskmanager.pid)

    def recovery(self):
        job = self.submit("count", 10**12, KEYS, 1000)

        def lose():
            self.taskmanager.kill()
            self.taskmanager.wait()
            self.taskmanager = self.start("TM", "taskexecutor.TaskManagerRunner")

        return self.rest.seconds_to_recover(job, lose)

    def stop(self):
        for process in (self.taskmanager, self.jobmanager):
            process.kill()
            process.wait()


class Tidegate:
    def __init__(self, folder):
        self.folder, self.port, self.peak = folder, 18_321, 0

    def rate(self, query):
        """Events per second of processor time, of a job in one process."""
        events = EVENTS[query][1]
        command = [PROGRAMS / "examples/nexmark", "--query", query, "--mode", "lean", "--events", str(events),
                   "--parallelism", "1" if query == SPILLING else "2", "--count-only", "--json"]
        if query == SPILLING:
            command += ["--state-backend", "rocksdb", "--state-memory", "64", "--state-dir", self.folder / "spilled",
                        "--checkpoint-dir", tempfile.mkdtemp(dir=self.folder), "--checkpoint-interval", str(CHECKPOINT_INTERVAL)]
        process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        line = json.loads(process.stdout.readline())
        self.peak = max(self.peak, line["peak_rss_bytes"] / 1e6)
        process.wait()
        return events / line["cpu_seconds"]

    def recovery(self):
        os.environ["XDG_STATE_HOME"] = str(self.folder / "state")
        command, url = PROGRAMS / "tidegate", f"http://127.0.0.1:{self.port}"
        cluster = ["--directory", self.folder / "cluster"]
        start = ["--port", str(self.port), "--jobmanagers", "1", "--taskmanagers", "1", "--slots", "2"]
        subprocess.run([command, "cluster", "start", *start, *cluster], check=True, stdout=subprocess.DEVNULL)
        try:
            job = subprocess.run(
                [PROGRAMS / "examples/recovery", "--keys", str(KEYS), "--rate", str(PER_SECOND), "--parallelism", "2",
                 "--checkpoint-interval", "1000", "--checkpoint-dir", self.folder / "checkpoints", "--detach", "--jobmanager", url],
                check=True, capture_output=True, text=True).stdout.split()[-1]
            return Rest(self.port).seconds_to_recover(job, kill_worker)
        finally:
            subprocess.run([command, "cluster", "stop", *cluster], check=True, stdout=subprocess.DEVNULL)


def kill_worker():
    """Kills the process that runs the tasks of the example `recovery`."""
    for process in pathlib.Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            runs_tasks = b"\0TIDEGATE_WORKER=" in b"\0" + (process / "environ").read_bytes()
            # The cluster starts a copy of the program, so only its options tell which one it is.
            if runs_tasks and b"\0--keys\0" in (process / "cmdline").read_bytes():
                return os.kill(int(process.name), signal.SIGKILL)
    sys.exit("bench-flink: the job has no process that runs tasks")


def compare(flink, ours, query):
    """Returns the ratio of the median rates of alternating runs."""
    # The first run warms up Java.
    flink.rate(query)
    rounds = [(flink.rate(query), ours.rate(query)) for _ in range(ROUNDS)]
    theirs, mine = (statistics.median(rates) for rates in zip(*rounds))
    print(f"{query}: {mine / 1e6:.2f} against {theirs / 1e6:.3f} million events per second of processor time", flush=True)
    return mine / theirs


def spilling_row(ratio):
    return f"| state larger than memory (NEXMark q18 with 64 MB) | {ratio:.0f} times as many | 1 |"


def main():
    with tempfile.TemporaryDirectory() as name:
        folders = [pathlib.Path(name) / engine for engine in ("flink", "tidegate")]
        for folder in folders:
            folder.mkdir()
        flink, ours = Flink(folders[0]), Tidegate(folders[1])
        try:
            if sys.argv[3:] == ["state"]:
                return print(spilling_row(compare(flink, ours, SPILLING)))
            ratios = {query: compare(flink, ours, query) for query in EVENTS if query != SPILLING}
            # The memory is that of the queries above.
            memory, peak = flink.memory(), ours.peak
            ratios[SPILLING] = compare(flink, ours, SPILLING)
            recovery = flink.recovery()
        finally:
            flink.stop()
        cores, today = os.cpu_count(), datetime.date.today()
        print(f"\nTidegate and Flink {VERSION} on {cores} cores, {today}:")
        print(f"| running count per key (NEXMark), events per second and core | {ratios['count']:.0f} times as many | 1 |")
        print(f"| busiest auctions in sliding windows (NEXMark q5) | {ratios['q5']:.0f} times as many | 1 |")
        print(f"| memory of these jobs | {peak:.0f} MB | {memory:.0f} MB |")
        print(spilling_row(ratios[SPILLING]))
        print(f"| from a killed process to all tasks running, with a million keys | {ours.recovery():.2f} s | {recovery:.0f} s |")


main()
