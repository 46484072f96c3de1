"""Each connector shows its records on the dashboard, and a followed folder its backlog."""

import gzip
import json
import random
import re
import subprocess
import urllib.request
from typing import Any

from engines import files, folder, run, wait_until
from test_changes import PAIRS, UPSERTS, WithTables, postgres

FOLLOWED = ", 'source.monitor-interval' = '50 ms'"


class Samples(WithTables):
    def ask(self, job: subprocess.Popen[str], path: str) -> Any:
        self.wait_for_line(job, "/\n")
        address = re.findall(r"dashboard: (\S+)", self.log.read_text())[0]
        with urllib.request.urlopen(f"{address}tidegate/v1/jobs/current{path}") as answer:
            return json.load(answer)

    def test_a_row_is_seen_at_each_source_and_sink(self) -> None:
        table = self.database(PAIRS)
        script = self.topic("topic_in", PAIRS, UPSERTS) + self.topic("topic_out", PAIRS, UPSERTS)
        script += f"CREATE TABLE db_out ({PAIRS}) {postgres('jdbc', table)}"
        script += f"CREATE TABLE db_in ({PAIRS}) {postgres('postgres-cdc', table)}"
        script += "INSERT INTO db_out SELECT * FROM topic_in; INSERT INTO topic_out SELECT * FROM db_in;"
        self.upsert("topic_in", (1, 4242))

        formats = ["csv", "json", "parquet", "avro"]
        for name in formats:
            source, sink = (f"CREATE TABLE {name}_{end} (v STRING) {files(folder(), name)}" for end in ("in", "out"))
            run(f"{source} INSERT INTO {name}_in SELECT '4242'")
            script += f"{source} {sink} INSERT INTO {name}_out SELECT * FROM {name}_in;"
        unseen = {end for name in ["topic", "db", *formats] for end in (f"from {name}_in", f"into {name}_out")}

        def has_seen_all() -> bool:
            for vertex in self.ask(job, "")["plan"]["vertices"]:
                for shown in self.ask(job, f"/vertices/{vertex['id']}/records"):
                    if any("4242" in record["value"] for record in shown["records"] or []):
                        unseen.discard(shown["operator"])
            return not unseen

        with self.running(script, "--show-records", "--metrics=0", "--parallelism=1") as job:
            try:
                wait_until(has_seen_all)
            finally:
                self.assertEqual(unseen, set())

    def test_a_followed_folder_estimates_the_rows_that_wait(self) -> None:
        place = folder()
        for number in range(100, 300):
            (place / str(number)).write_text(f"{number}\n" * 100)
        script = f"CREATE TABLE a (v INT) {files(place, 'csv', FOLLOWED)} SELECT * FROM a WHERE v < 0"

        with self.running(script, "--metrics=0", "--parallelism=1", "--source-rate=200") as job:
            wait_until(lambda: any(10_000 < one.get("pending", 0) < 20_000 for one in self.ask(job, "/figures")["vertices"]))

    def test_the_backlog_of_a_followed_file_grows_while_a_slow_job_reads_one_block(self) -> None:
        log = folder() / "log.csv"
        log.write_text("1234567\n" * 1_000_000)
        script = f"CREATE TABLE a (v INT) {files(log, 'csv', FOLLOWED)} SELECT * FROM a WHERE v < 0"

        with self.running(script, "--metrics=0", "--parallelism=1", "--source-rate=10") as job, log.open("a") as file:

            def has_backlog(rows: int) -> bool:
                return any(rows - 2000 < one.get("pending", 0) < rows for one in self.ask(job, "/figures")["vertices"])

            wait_until(lambda: has_backlog(1_000_000))
            file.write("1234567\n" * 500_000)
            file.flush()
            wait_until(lambda: has_backlog(1_500_000))

    def test_the_backlog_of_a_followed_file_counts_the_rows_in_gzip(self) -> None:
        dice = random.Random(1)
        rows = "".join(f"{dice.randrange(10**6):031}\n" for _ in range(500_000))
        logs = folder()
        (logs / "1.csv.gz").write_bytes(gzip.compress(rows.encode(), 1))
        script = f"CREATE TABLE a (v INT) {files(logs, 'csv', FOLLOWED)} SELECT * FROM a WHERE v < 0"

        # As it is stored, the file has the size of 90,000 rows.
        with self.running(script, "--metrics=0", "--parallelism=1", "--source-rate=5000") as job:
            wait_until(lambda: any(300_000 < one.get("pending", 0) < 600_000 for one in self.ask(job, "/figures")["vertices"]))
