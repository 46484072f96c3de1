"""A target equals the query over its sources, also where those change."""

import itertools
import json
import os
import subprocess
import unittest
from collections.abc import Iterator
from contextlib import contextmanager

from engines import ROOT, SQL, answer, attempt, counted, files, folder, newest_checkpoint, run, saved, wait_until
from random_tables import SERVERS, Broker
from test_connectors import BOUNDED, drop_slot, sql, unique

UPSERTS = "'connector' = 'upsert-kafka', 'key.format' = 'json', 'value.format' = 'json'"
DEBEZIUM = "'connector' = 'kafka', 'format' = 'debezium-json'"
PLAIN = "'connector' = 'kafka', 'format' = 'json'"
PAIRS = "k BIGINT PRIMARY KEY, v BIGINT"


def query(statement: str) -> list[str]:
    return subprocess.check_output(["psql", "-qXAt", "-c", statement, os.environ["TIDEGATE_POSTGRES"]], text=True).split()


class WithTables(unittest.TestCase):
    def setUp(self) -> None:
        self.broker = Broker()
        self.addCleanup(self.broker.clean)
        self.topics: dict[str, str] = {}

    def topic(self, name: str, columns: str, options: str) -> str:
        """Creates a topic, and returns the declaration of its table."""
        self.topics[name] = self.broker.create(name)
        place = f"{SERVERS}, 'topic' = '{self.topics[name]}', 'scan.startup.mode' = 'earliest-offset'"
        return f"CREATE TABLE {name} ({columns}) WITH ({options}, {place});"

    def send(self, name: str, *messages: tuple[int, object]) -> None:
        for key, value in messages:
            self.broker.send(self.topics[name], key, value)
        self.assertEqual(self.broker.producer.flush(60), 0)

    def upsert(self, name: str, *rows: tuple[int, object]) -> None:
        self.send(name, *((key, None if value is None else {"k": key, "v": value}) for key, value in rows))

    def database(self, columns: str) -> str:
        name = unique()
        sql(f"CREATE TABLE {name} ({columns})")
        self.addCleanup(sql, f"DROP TABLE {name}; DROP PUBLICATION IF EXISTS {name}")
        self.addCleanup(drop_slot, name)
        return name

    @contextmanager
    def running(self, script: str, *options: str) -> Iterator[subprocess.Popen[str]]:
        self.log = folder() / "log"
        self.state = folder()
        command = [SQL, saved(script), f"--checkpoint-dir={self.state}", "--checkpoint-interval=100", *options]
        with self.log.open("w") as log, subprocess.Popen(command, stdout=log, stderr=log, cwd=ROOT, text=True) as job:
            try:
                yield job
            finally:
                job.kill()

    def wait_for_sweep(self) -> None:
        """Waits until the job has forgotten what has expired, which it does more often than it takes five checkpoints."""
        last = newest_checkpoint(self.state) + 5
        wait_until(lambda: newest_checkpoint(self.state) >= last)

    def wait_for_line(self, job: subprocess.Popen[str], line: str) -> None:
        wait_until(lambda: job.poll() is not None or line in self.log.read_text())
        self.assertIn(line, self.log.read_text())


def postgres(connector: str, table: str) -> str:
    slot = f", 'slot.name' = '{table}'" if connector == "postgres-cdc" else ""
    return f"WITH ('connector' = '{connector}', 'url' = '${{TIDEGATE_POSTGRES}}', 'table-name' = '{table}'{slot});"


class Changes(WithTables):
    def test_totals_do_not_begin_again_without_their_checkpoints_in_any_order(self) -> None:
        first, second = self.database(PAIRS), self.database(PAIRS)
        tables = f"""{self.topic("s", "k BIGINT, v BIGINT", PLAIN)}
            CREATE TABLE a ({PAIRS}) {postgres("jdbc", first)} CREATE TABLE b ({PAIRS}) {postgres("jdbc", second)}"""
        inserts = [f"INSERT INTO {name} SELECT k, sum(v) FROM s GROUP BY k;" for name in "ab"]
        self.upsert("s", (1, 7), (1, 8))
        with self.running(tables + "".join(inserts)):
            wait_until(lambda: query(f"TABLE {first} UNION ALL TABLE {second}") == ["1|15", "1|15"])

        for ordered in (inserts, inserts[::-1]):
            with self.running(tables + "".join(ordered), "--restore=latest") as job:
                self.wait_for_line(job, "has no checkpoint, but an earlier run has committed output")

    def test_changing_rows_leave_their_windows_and_their_pairs(self) -> None:
        columns = "k BIGINT PRIMARY KEY, v BIGINT, t TIMESTAMP(3), WATERMARK FOR t AS t"
        tables = "SET 'table.exec.source.idle-timeout' = '1 s';" + self.topic("o", columns, UPSERTS) + self.topic("r", columns, UPSERTS)

        def put(table: str, key: int, value: int, time: str) -> None:
            self.send(table, (key, {"k": key, "v": value, "t": f"2024-01-01 {time}:00"}))

        put("r", 1, 10, "09:00")
        put("r", 1, 20, "10:15")
        put("r", 1, 30, "23:00")
        for key in (1, 2, 3):
            put("o", key, key, f"10:{key}0")

        inserts = """CREATE TABLE p (k BIGINT, v BIGINT) WITH ('connector' = 'print');
            INSERT INTO p SELECT o.k, o.v * r.v FROM o JOIN r FOR SYSTEM_TIME AS OF o.t ON r.k = SIGN(o.k);
            INSERT INTO p SELECT count(*), sum(v) FROM o GROUP BY TUMBLE(t, INTERVAL '1' HOUR)"""
        with self.running(tables + inserts, "--parallelism=1") as job:
            self.wait_for_line(job, "+I[2, 40]")
            put("o", 1, 5, "10:10")
            self.send("o", (2, None))
            for line in ("-U[1, 10]", "+U[1, 50]", "-D[2, 40]"):
                self.wait_for_line(job, line)

            put("o", 3, 3, "11:30")
            self.wait_for_line(job, "+I[1, 5]")

    def test_a_join_by_the_clock_waits_for_its_table(self) -> None:
        events = self.topic("e", "k BIGINT", PLAIN)
        self.send("e", *((key, {"k": key}) for key in range(1000)))
        upserts = self.topic("t", PAIRS, UPSERTS)
        self.upsert("t", *((key, 1) for key in range(1000)))
        table = self.database(PAIRS)
        sql(f"INSERT INTO {table} SELECT generate_series(0, 999), 1")

        join = "SELECT sum(v) AS n FROM e JOIN t FOR SYSTEM_TIME AS OF PROCTIME() ON e.k = t.k"
        for declared in (upserts, f"CREATE TABLE t ({PAIRS}) {postgres('postgres-cdc', table)}"):
            with self.running(events + declared + join, "--format=json", "--parallelism=3") as job:
                self.wait_for_line(job, '"after":{"n":1000}')

        bounded = (events + upserts).replace("');", f"'{BOUNDED});")
        self.assertEqual(answer(bounded + join, "--parallelism=3"), counted([[1000]]))

    def test_a_join_by_the_clock_begins_while_its_table_is_written(self) -> None:
        tables = self.topic("e", "k BIGINT", PLAIN) + self.topic("t", PAIRS, UPSERTS)
        self.send("e", (1, {"k": 1}))
        self.upsert("t", (1, 7))

        def has_joined() -> bool:
            self.upsert("t", (2, 0), (3, 0))
            return '"v":7' in self.log.read_text()

        with self.running(tables + "SELECT v FROM e JOIN t FOR SYSTEM_TIME AS OF PROCTIME() ON e.k = t.k", "--format=json"):
            wait_until(has_joined)

    def test_an_idle_timeout_ends_no_wait_for_a_table(self) -> None:
        tables = self.topic("e", "k BIGINT", PLAIN)
        self.send("e", (1, {"k": 1}))
        table = self.database(f"{PAIRS}, t TIMESTAMP(3)")
        sql(f"INSERT INTO {table} VALUES (1, 7, now())")
        tables += f"CREATE TABLE t ({PAIRS}, t TIMESTAMP(3), WATERMARK FOR t AS t) {postgres('postgres-cdc', table)}"

        join = "SELECT v FROM e LEFT JOIN t FOR SYSTEM_TIME AS OF PROCTIME() ON e.k = t.k"
        with self.running("SET 'table.exec.source.idle-timeout' = '1 ms';" + tables + join, "--format=json") as job:
            self.wait_for_line(job, '"v":')
            self.assertIn('"v":7', self.log.read_text())

    def test_a_time_to_live_invents_no_deletion(self) -> None:
        tables = self.topic("s", PAIRS, UPSERTS + BOUNDED) + self.topic("o", PAIRS, DEBEZIUM)
        self.upsert("s", (1, 10))

        run(f"SET 'table.exec.state.ttl' = '1 d'; {tables} INSERT INTO o SELECT * FROM s")
        written = [json.loads(message.value())["op"] for message in self.broker.read([self.topics["o"]])]
        self.assertEqual(written, ["c"])

    def test_a_coarser_key_keeps_its_row_while_any_has_it(self) -> None:
        tables = self.topic("s", "k TIMESTAMP(3) PRIMARY KEY, v BIGINT", UPSERTS + BOUNDED)
        tables += self.topic("o", "k TIMESTAMP(0) PRIMARY KEY, v BIGINT", UPSERTS + BOUNDED)
        self.upsert("s", (100, 1), (200, 2), (100, None))

        run(tables + "INSERT INTO o SELECT * FROM s")
        self.assertEqual(answer(tables + "SELECT v FROM o"), counted([[2]]))

    def test_microseconds_become_milliseconds_in_a_number(self) -> None:
        time = "TIMESTAMP '1970-01-01 00:00:01.000200'"
        table = self.database("t BIGINT")
        run(f"CREATE TABLE o (t TIMESTAMP) {postgres('jdbc', table)} INSERT INTO o SELECT {time}")
        self.assertEqual(query(f"SELECT t FROM {table}"), ["1000"])

        schema = json.dumps({"type": "record", "name": "r", "fields": [{"name": "t", "type": "long"}]})
        topic = self.topic("o", "t TIMESTAMP", f"'connector' = 'kafka', 'format' = 'avro', 'avro.schema' = '{schema}'")
        run(f"{topic} INSERT INTO o SELECT {time}")
        self.assertEqual([message.value() for message in self.broker.read([self.topics["o"]])], [b"\xd0\x0f"])

    def test_a_lookup_reports_the_error_of_a_view(self) -> None:
        view = unique()
        sql(f"CREATE VIEW {view} AS SELECT k, 10 / k AS v FROM generate_series(0, 1) AS k")
        self.addCleanup(sql, f"DROP VIEW {view}")
        script = f"""CREATE TABLE t ({PAIRS}) {postgres("jdbc", view)}
            SELECT v FROM (VALUES (0), (1)) AS e (x) LEFT JOIN t FOR SYSTEM_TIME AS OF PROCTIME() ON k = x"""
        self.assertIn("division by zero", attempt(script).stderr)

    def test_a_copy_loses_no_deletion_to_a_time_to_live(self) -> None:
        source, target = self.database(PAIRS), self.database(PAIRS)
        sql(f"INSERT INTO {source} VALUES (1, 10), (2, 20)")
        script = f"""SET 'table.exec.state.ttl' = '1 ms'; CREATE TABLE s ({PAIRS}) {postgres("postgres-cdc", source)}
            CREATE TABLE o ({PAIRS}) {postgres("jdbc", target)} INSERT INTO o SELECT * FROM s WHERE v > 5"""

        with self.running(script):
            wait_until(lambda: query(f"SELECT k FROM {target} ORDER BY k") == ["1", "2"])
            sql(f"DELETE FROM {source} WHERE k = 1; UPDATE {source} SET v = 0")
            wait_until(lambda: not query(f"SELECT k FROM {target}"))

    def test_a_time_to_live_counts_no_row_twice(self) -> None:
        table = self.topic("s", PAIRS, UPSERTS)
        script = f"SET 'table.exec.state.ttl' = '1 ms'; {table} SELECT count(*) AS n, sum(v) AS s FROM s"
        self.upsert("s", (1, 100), (2, 10))

        with self.running(script, "--format=json") as job:
            self.wait_for_line(job, '"after":{"n":2,"s":110}')
            self.wait_for_sweep()
            self.upsert("s", (1, 101))
            self.wait_for_line(job, '"after":{"n":2,"s":111}')

    def test_a_time_to_live_counts_no_result_twice(self) -> None:
        table = "SET 'table.exec.state.ttl' = '1 ms';" + self.topic("s", "k BIGINT, v BIGINT, p AS PROCTIME()", PLAIN)
        forgetting = "SET 'table.exec.state.ttl.counted-rows' = 'forget';"
        newest = "SELECT v FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY k ORDER BY p DESC) AS n FROM s) WHERE n = 1"
        values = itertools.count(100)

        for rows in (newest, "SELECT max(v) AS v FROM s GROUP BY k"):
            query = f"SELECT count(*) AS n, max(v) AS v FROM ({rows})"
            with self.running(table + query, "--format=json") as job:
                for _ in range(3):
                    self.wait_for_sweep()
                    value = next(values)
                    self.upsert("s", (1, value))
                    self.wait_for_line(job, f'"v":{value}}}')
                changes = [json.loads(line) for line in self.log.read_text().splitlines() if line.startswith("{")]
                self.assertEqual({change["after"]["n"] for change in changes}, {1})
                self.assertEqual(sum(change["before"] is None for change in changes), 1)

        self.assertIn("if their keys never end", attempt(table + query, "--check").stderr)
        self.assertIn("counts twice in the totals", attempt(forgetting + table + query, "--check").stderr)

    def test_a_time_to_live_counts_no_outer_row_twice(self) -> None:
        tables = "SET 'table.exec.state.ttl' = '1 ms';" + self.topic("s", PAIRS, UPSERTS) + self.topic("a", PAIRS, PLAIN)
        query = "SELECT count(*) AS n, sum(s.v) AS s, count(a.k) AS a FROM s LEFT JOIN a ON s.k = a.k"
        self.upsert("s", (1, 100))
        self.upsert("a", (1, 0))

        with self.running(tables + query, "--format=json") as job:
            self.wait_for_line(job, '"after":{"n":1,"s":100,"a":1}')
            self.wait_for_sweep()
            self.upsert("s", (1, 101))
            self.wait_for_line(job, '"after":{"n":1,"s":101,"a":1}')
        self.assertIn("neither side of an outer join", attempt(tables + query, "--check").stderr)
        chained = "SELECT count(*) FROM a x JOIN s ON x.k = s.k LEFT JOIN a y ON x.k = y.k"
        self.assertIn("pairs with forgotten partners", attempt(tables + chained, "--check").stderr)
        self.assertIn("no longer reach those pairs", attempt(tables + query.replace("LEFT ", ""), "--check").stderr)

    def test_a_time_to_live_warns_of_pairs_that_a_busy_key_keeps(self) -> None:
        table = "SET 'table.exec.state.ttl' = '1 d';" + self.topic("a", PAIRS, PLAIN)
        pairs = "FROM a x LEFT JOIN a y ON x.k = y.k"
        ranked = f"SELECT * FROM (SELECT y.v, ROW_NUMBER() OVER (ORDER BY y.v) AS n {pairs}) WHERE n = 1"

        for query in (ranked, f"SELECT max(y.v) {pairs}"):
            self.assertIn("keeps all rows of a key", attempt(table + query, "--check").stderr)
        for query in (ranked.replace("LEFT ", ""), f"SELECT sum(y.v) {pairs}"):
            self.assertNotIn("keeps all rows of a key", attempt(table + query, "--check").stderr)

    def test_a_time_to_live_warns_of_deletions_that_it_loses(self) -> None:
        tables = "SET 'table.exec.state.ttl' = '1 d';" + self.topic("s", PAIRS, UPSERTS) + self.topic("o", PAIRS, UPSERTS)
        self.assertIn("the deletion of a forgotten row", attempt(tables + "INSERT INTO o SELECT v, k FROM s", "--check").stderr)
        self.assertNotIn("warning", attempt(tables + "INSERT INTO o SELECT k, v FROM s", "--check").stderr)

    def test_upserts_warn_of_a_later_start(self) -> None:
        table = self.topic("s", PAIRS, UPSERTS).replace("earliest-offset", "latest-offset")
        self.assertIn("'s' ignores 'scan.startup.mode'", attempt(table + "SELECT * FROM s", "--check").stderr)

    def test_a_deletion_needs_its_key_which_may_be_null(self) -> None:
        table = self.topic("s", PAIRS, UPSERTS + BOUNDED)

        def send(key: str | None, value: str | None) -> None:
            self.broker.producer.produce(self.topics["s"], value, key, partition=0)
            self.assertEqual(self.broker.producer.flush(60), 0)

        send('{"k": null}', '{"k": null, "v": 1}')
        send('{"k": 1}', '{"k": 1, "v": 2}')
        send('{"k": null}', None)
        self.assertEqual(answer(table + "SELECT * FROM s"), counted([[1, 2]]))

        send('{"id": "k"}', None)
        self.assertIn("lacks 'k' of the PRIMARY KEY", attempt(table + "SELECT * FROM s").stderr)

        table = self.topic("t", PAIRS, UPSERTS + BOUNDED).replace("TABLE t", "TABLE s")
        self.topics["s"] = self.topics["t"]
        send(None, None)
        self.assertIn("the key is null", attempt(table + "SELECT * FROM s").stderr)

    def test_an_awaited_table_also_feeds_windows(self) -> None:
        tables = self.topic("e", "k BIGINT", PLAIN + BOUNDED)
        tables += self.topic("t", f"{PAIRS}, t AS TO_TIMESTAMP_LTZ(v, 3), WATERMARK FOR t AS t - INTERVAL '1' DAY", PLAIN + BOUNDED)
        self.send("e", *((key, {"k": key}) for key in range(100)))
        self.upsert("t", *((key, key * 100) for key in range(100)))

        joined = "SELECT 0, count(*) FROM e JOIN t FOR SYSTEM_TIME AS OF PROCTIME() ON e.k = t.k"
        windows = "SELECT 1, count(*) FROM t GROUP BY TUMBLE(t, INTERVAL '5' SECOND)"
        found = answer(f"{tables} {joined} UNION ALL {windows}", "--parallelism=3")
        self.assertEqual(found, counted([[0, 100], [1, 50], [1, 50]]))

    def test_a_key_that_is_not_that_of_the_source_is_an_error(self) -> None:
        table = self.topic("s", "k BIGINT, m STRING PRIMARY KEY", DEBEZIUM + BOUNDED)
        row = {"k": 1, "m": "a"}
        self.send("s", (1, {"op": "c", "after": row, "source": {}}), (1, {"op": "d", "before": row, "source": {}}))

        source = self.database("k bigint PRIMARY KEY, m int UNIQUE")
        sql(f"INSERT INTO {source} VALUES (1, 1)")
        followed = postgres("postgres-cdc", source)

        for declared in (table, f"CREATE TABLE s (k BIGINT, m INT PRIMARY KEY) {followed}"):
            ended = attempt(declared + "SELECT * FROM s", f"--checkpoint-dir={folder()}")
            self.assertEqual(ended.returncode, 1)
            self.assertRegex(ended.stderr, r"\(k\).*\(m\)|\(m\).*\(k\)")

    def test_an_update_renews_its_row_in_a_join_that_sees_no_change(self) -> None:
        tables = "SET 'table.exec.state.ttl' = '3 s';" + self.topic("s", PAIRS, UPSERTS) + self.topic("e", PAIRS, PLAIN)
        with self.running(tables + "SELECT e.v FROM e JOIN s ON e.k = s.k", "--format=json") as job:
            # Each round takes half a second at least.
            for value in range(9):
                self.upsert("s", (1, value))
                self.wait_for_sweep()
            self.upsert("s", (1, 9))
            self.upsert("e", (1, 77))
            self.wait_for_line(job, '"after":{"v":77}')

    def test_a_folder_that_is_empty_at_first_may_get_a_header(self) -> None:
        place = folder()
        followed = files(place, "csv", ", 'source.monitor-interval' = '50 ms'")
        with self.running(f"CREATE TABLE e (a INT, b INT) {followed} SELECT * FROM e", "--format=json") as job:
            wait_until(lambda: newest_checkpoint(self.state) > 0)
            (place / "1").write_text("b,a\n2,1\n")
            self.wait_for_line(job, '{"a":1,"b":2}')

    def test_microseconds_are_copied(self) -> None:
        columns = "k BIGINT, t TIMESTAMP(6), PRIMARY KEY (k, t)"
        source, target = self.database(columns), self.database(columns)
        times = [f"2024-01-01 10:00:00.{fraction}" for fraction in ("000100", "000200", "123456")]
        sql(f"INSERT INTO {source} SELECT 1, unnest(ARRAY{times})::timestamp")
        tables = f"""CREATE TABLE s ({columns}) {postgres("postgres-cdc", source)}
            CREATE TABLE o ({columns}) {postgres("jdbc", target)}"""

        with self.running(tables + "INSERT INTO o SELECT * FROM s"):
            wait_until(lambda: query(f"SELECT count(*) FROM {source} NATURAL JOIN {target}") == ["3"])
        self.assertEqual(answer(tables + "SELECT t FROM o ORDER BY t DESC LIMIT 1"), counted([[times[2]]]))

    def test_late_rows_count_in_batch_mode_and_get_a_warning_otherwise(self) -> None:
        rows = saved("".join(f"{(number * 7919) % 100_000 * 1000}\n" for number in range(100_000)), "rows.csv")
        script = f"""CREATE TABLE e (t TIMESTAMP(3), WATERMARK FOR t AS t) {files(rows, "csv")}
            SELECT sum(n) FROM (SELECT count(*) AS n FROM e GROUP BY TUMBLE(t, INTERVAL '1' HOUR))"""

        self.assertEqual(answer("SET 'execution.runtime-mode' = 'batch';" + script), counted([[100_000]]))
        self.assertIn("came later than the WATERMARK", attempt(script, "--source-rate=50000").stderr)

    def test_changes_that_we_write_are_read_back(self) -> None:
        table = self.topic("o", PAIRS, DEBEZIUM + BOUNDED)
        numbers = ", ".join(f"({number % 50})" for number in range(500))
        run(f"{table} INSERT INTO o SELECT n, count(*) FROM (VALUES {numbers}) AS v (n) GROUP BY n", "--parallelism=3")

        self.assertEqual(answer(table + "SELECT * FROM o"), counted([key, 10] for key in range(50)))
        places = {(message.key(), message.partition()) for message in self.broker.read([self.topics["o"]])}
        self.assertEqual(len(places), 50)

    def test_the_clock_stands_only_in_the_last_columns_of_changes(self) -> None:
        tables = self.topic("s", f"{PAIRS}, t TIMESTAMP(3)", UPSERTS + BOUNDED)
        tables += self.topic("o", "k BIGINT PRIMARY KEY, t TIMESTAMP(3)", UPSERTS + BOUNDED)
        self.upsert("s", (1, 2), (2, 2))

        refused = attempt(tables + "INSERT INTO o SELECT k, t FROM s WHERE t > NOW() - INTERVAL '3' SECOND")
        self.assertIn("can't be used on rows that change", refused.stderr)

        run(tables + "INSERT INTO o SELECT a.k, NOW() FROM s a JOIN s b ON a.v = b.k")
        self.assertEqual(answer(tables + "SELECT k, YEAR(t) > 2000 FROM o"), counted([[1, True], [2, True]]))

    def test_a_sum_of_floats_recovers(self) -> None:
        table = self.topic("s", "k BIGINT PRIMARY KEY, v DOUBLE", UPSERTS)
        self.upsert("s", (1, 1.5), (2, 1e20), (2, "NaN"), (2, 2.25))

        with self.running(table + "SELECT sum(v) AS s FROM s", "--format=json") as job:
            self.wait_for_line(job, '"after":{"s":3.75}')

    def test_half_an_update_fails_no_job(self) -> None:
        tables = self.topic("s", PAIRS, UPSERTS + BOUNDED) + self.topic("o", PAIRS, UPSERTS + BOUNDED)
        self.upsert("s", *((1, value) for value in range(100)))

        run(tables + "INSERT INTO o SELECT 0, 100 / count(*) FROM (SELECT v FROM s GROUP BY v)", "--parallelism=3")
        self.assertEqual(answer(tables + "SELECT v FROM o"), counted([[100]]))

    def test_updates_through_a_join_write_no_tombstones(self) -> None:
        tables = "".join(self.topic(name, PAIRS, UPSERTS + BOUNDED) for name in "sto")
        self.upsert("t", *((key, key) for key in range(7)))
        self.upsert("s", *((number % 750, number % 7) for number in range(5000)))

        run(tables + "INSERT INTO o SELECT s.k, t.v FROM s JOIN t ON s.v = t.k", "--parallelism=3")
        self.assertEqual(answer(tables + "SELECT * FROM o"), answer(tables + "SELECT * FROM s"))
        self.assertEqual([message.key() for message in self.broker.read([self.topics["o"]]) if not message.value()], [])

    def test_an_odd_key_has_no_partner_in_a_lookup(self) -> None:
        code = "123e4567-e89b-12d3-a456-426614174000"
        for stored, declared, present, found, odd in [
            ("varchar(3)", "STRING", "'EUR'", "'EUR'", "'EURO'"),
            ("varchar(3)", "STRING", "'EUR'", "'EUR'", "'EUR '"),
            ("numeric(5, 2)", "DECIMAL(10, 3)", "1.5", "1.500", "1.504"),
            ("integer", "DECIMAL(5, 1)", "2", "2.0", "2.5"),
            ("char(5)", "STRING", "'ab'", "'ab'", "'abcdefg'"),
            ("char(5)", "STRING", "'ab'", "'ab     '", "' ab'"),
            ("numeric(5, 0)", "STRING", "2", "'2'", "'1.6'"),
            ("numeric(5, 2)", "STRING", "1.5", "'1.5'", "'1.504'"),
            ("integer", "STRING", "7", "'007'", "'7.1'"),
            ("timestamp(0)", "STRING", "'2024-01-01 10:00'", "'2024-01-01 10:00:00'", "'2024-01-01 10:00:00.2'"),
            ("uuid", "STRING", f"'{code}'", f"'{code.upper()}'", "''"),
            ("integer", "BIGINT", "7", "7", "3000000000"),
            ("bytea", "BYTES", "'ab'", "CAST('ab' AS BYTES)", "CAST('YWI=' AS BYTES)"),
        ]:
            with self.subTest(stored):
                table = self.database(f"k {stored} PRIMARY KEY, v BIGINT")
                sql(f"INSERT INTO {table} VALUES ({present}, 1)")
                script = f"""CREATE TABLE t (k {declared} PRIMARY KEY, v BIGINT) {postgres("jdbc", table)}
                    SELECT n, v FROM (VALUES (1, {found}), (2, {odd})) AS e (n, x)
                    LEFT JOIN t FOR SYSTEM_TIME AS OF PROCTIME() ON k = x"""
                self.assertEqual(answer(script), counted([[1, 1], [2, None]]))

    def test_raw_writes_null_as_null(self) -> None:
        raw = "'connector' = 'kafka', 'format' = 'raw', 'key.format' = 'raw', 'key.fields' = 'k'"
        table = self.topic("o", "k STRING, v STRING", raw + ", 'value.fields-include' = 'EXCEPT_KEY'")

        run(table + "INSERT INTO o VALUES ('', CAST(NULL AS STRING)), (CAST(NULL AS STRING), '')")
        written = {(message.key(), message.value()) for message in self.broker.read([self.topics["o"]])}
        self.assertEqual(written, {(b"", None), (None, b"")})

    def test_debezium_has_its_default_units_of_time(self) -> None:
        cases = {
            "t TIMESTAMP(6)": (1718454896123456, "2024-06-15 12:34:56.123456"),
            "early TIMESTAMP(6)": (1_000_000, "1970-01-01 00:00:01"),
            "last TIMESTAMP(6)": (-1, "1969-12-31 23:59:59.999999"),
            "birthday TIMESTAMP(6)": (21_600_000_000, "1970-09-08 00:00:00"),
            "hired TIMESTAMP(6)": (-31_490_585_000, "1969-01-01 12:36:55"),
            "m TIMESTAMP(3)": (1718454896123, "2024-06-15 12:34:56.123"),
            "never TIMESTAMP": (32503593600000, "2999-12-31 00:00:00"),
            "always TIMESTAMP(6)": (253402300799000, "9999-12-31 23:59:59"),
            "born TIMESTAMP": (169948800000000, "1975-05-22 00:00:00"),
            "nanos TIMESTAMP(9)": (44582400000000000, "1971-06-01 00:00:00"),
            "whole TIME(0)": (37_230_000, "10:20:30"),
            "fine TIME(6)": (60_000_000, "00:01:00"),
            "finest TIME(7)": (60_000_000_000, "00:01:00"),
            "endless TIMESTAMP(6)": (9223372036825200000, "9999-12-31 23:59:59"),
            "ever TIMESTAMP(3)": (-9223372036832400000, "0001-01-01 00:00:00"),
            "zoned TIMESTAMP_LTZ(6)": ("-infinity", "0001-01-01 00:00:00"),
            "most TIMESTAMP(9)": (2**63 - 1, "9999-12-31 23:59:59"),
            "d DATE": (19889, "2024-06-15"),
            "c TIME": (36_001_000_000, "10:00:01"),
        }
        table = self.topic("s", f"k BIGINT PRIMARY KEY, {', '.join(cases)}", DEBEZIUM + BOUNDED)
        row = {column.split()[0]: number for column, (number, _) in cases.items()}
        self.send("s", (1, {"op": "c", "after": {"k": 1, **row}, "source": {}}))

        self.assertEqual(answer(table + "SELECT * FROM s"), counted([[1, *(text for _, text in cases.values())]]))

    def test_nested_times_of_debezium_have_their_own_digits(self) -> None:
        table = self.topic("s", "k BIGINT PRIMARY KEY, r ROW<a ARRAY<TIME(3)>, b TIME(6)>", DEBEZIUM + BOUNDED)
        self.send("s", (1, {"op": "c", "after": {"k": 1, "r": {"a": [60_000], "b": 60_000_000}}, "source": {}}))
        self.assertEqual(answer(table + "SELECT r.a[1], r.b FROM s"), counted([["00:01:00", "00:01:00"]]))

    def test_a_number_that_fits_two_units_gets_a_warning_unless_the_script_names_one(self) -> None:
        table = self.topic("s", "k BIGINT PRIMARY KEY, t TIMESTAMP(6)", DEBEZIUM + BOUNDED)
        for key, number in enumerate([-315_619_200_000, 169_948_800_000_000]):
            self.send("s", (key, {"op": "c", "after": {"k": key, "t": number}, "source": {}}))
        query = "SELECT CAST(t AS DATE) FROM s"

        self.assertEqual(answer(table + query), counted([["1960-01-01"], ["1975-05-22"]]))
        self.assertIn("in 't' fits two units", attempt(table + query).stderr)

        for unit, days in [
            ("milliseconds", ["1960-01-01", "7355-06-19"]),
            ("microseconds", ["1969-12-28", "1975-05-22"]),
            ("nanoseconds", ["1969-12-31", "1970-01-02"]),
        ]:
            named = table.replace(DEBEZIUM, f"{DEBEZIUM}, 'debezium-json.timestamp-unit' = '{unit}'")
            self.assertEqual(answer(named + query), counted([day] for day in days))
            self.assertNotIn("warning", attempt(named + query).stderr)

        coarse = table.replace(DEBEZIUM, f"{DEBEZIUM}, 'debezium-json.timestamp-unit' = 'microseconds'").replace("(6)", "(3)")
        self.assertEqual(answer(coarse + query), counted([["1960-01-01"], ["1975-05-22"]]))

    def test_a_database_gives_its_values_whole(self) -> None:
        table = self.database("n numeric, j json, l bytea[]")
        number, document = "12345678901234567890.123456789", r'{"z":1, "a":1.10, "s":"x\u0000y"}'
        sql(f"INSERT INTO {table} VALUES ({number}, '{document}', ARRAY['ab'::bytea])")

        declared = f"CREATE TABLE t (n STRING, j STRING, l ARRAY<BYTES>) {postgres('jdbc', table)}"
        self.assertEqual(answer(declared + "SELECT n, j, CAST(l[1] AS STRING) FROM t"), counted([[number, document, "ab"]]))
