"""All types come back from each format and server, and a query between topics is edited on a cluster."""

import os
import subprocess
import unittest
import uuid

from engines import PROGRAMS, answer, attempt, counted, files, folder, run, saved, wait_until
from test_edits import run_until

COLUMNS = "i INT, b BOOLEAN, f FLOAT, m DECIMAL(22, 2), s VARCHAR, d DATE, c TIME(3), t TIMESTAMP(6)"
VALUES = """1, true, 0.5, 12345678901234567890.12, 'a,"b', DATE '2024-02-29', TIME '10:20:30',
    TIMESTAMP '2024-02-29 10:20:30.450123'"""
NESTED = (", y BYTES, r ROW<n BIGINT, l ARRAY<STRING>>", ", CAST('x' AS BYTES), ROW(1, ARRAY['a', NULL])")
TOTALS = "k BIGINT PRIMARY KEY, n BIGINT, s BIGINT"
BOUNDED = ", 'scan.bounded.mode' = 'latest-offset'"


def unique() -> str:
    return f"sql_{uuid.uuid4().hex}"


def topic(connector: str, more: str) -> str:
    servers = "'properties.bootstrap.servers' = '${TIDEGATE_KAFKA}'"
    return f"WITH ('connector' = '{connector}', 'topic' = '{unique()}', {servers}, {more}{BOUNDED});"


def sql(statement: str) -> None:
    subprocess.run(["psql", "-qX", "-c", statement, os.environ["TIDEGATE_POSTGRES"]], check=True)


def drop_slot(name: str) -> None:
    """Waits until the server has noticed that the slot's reader is gone."""
    drop = f"SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = '{name}'"
    command = ["psql", "-qX", "-c", drop, os.environ["TIDEGATE_POSTGRES"]]
    wait_until(lambda: subprocess.run(command, capture_output=True, check=False).returncode == 0)


def tidegate(*words: str) -> str:
    ended = subprocess.run([str(PROGRAMS / "tidegate"), *words], capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stderr
    return ended.stdout.strip()


class Connectors(unittest.TestCase):
    def database(self, columns: str) -> str:
        name = unique()
        sql(f"CREATE TABLE {name} ({columns})")
        self.addCleanup(sql, f"DROP TABLE {name}")
        return f"WITH ('connector' = 'jdbc', 'url' = '${{TIDEGATE_POSTGRES}}', 'table-name' = '{name}');"

    def test_types_come_back(self) -> None:
        places = [files(folder(), name) for name in ("csv", "json", "parquet", "avro")]
        places += [topic("kafka", f"'format' = '{name}'") for name in ("csv", "json", "avro", "msgpack")]

        for place in [*places, self.database(COLUMNS)]:
            with self.subTest(place):
                columns, values = ("", "") if "'csv'" in place or "'jdbc'" in place else NESTED
                nulls = ", ".join(["NULL"] * (10 if columns else 8))
                table = f"CREATE TABLE x ({COLUMNS}{columns}) {place}"
                rows = f"SELECT {VALUES}{values} UNION ALL SELECT {nulls}"

                run(f"{table} INSERT INTO x {rows}")
                read, written = (run(text, "--format=csv").splitlines() for text in (f"{table} SELECT * FROM x", rows))
                self.assertCountEqual(read[1:], written[1:])

    def test_upserts_and_lookups(self) -> None:
        table = f"CREATE TABLE x ({TOTALS}) {self.database(TOTALS)}"
        numbers = "(VALUES (1), (1), (2), (2), (2)) AS v (n)"
        run(f"{table} INSERT INTO x SELECT count(*), n, sum(n) FROM {numbers} GROUP BY n", "--parallelism=3")
        self.assertEqual(answer(f"{table} SELECT * FROM x"), counted([[2, 1, 2], [3, 2, 6]]))

        lookup = f"SELECT DISTINCT v.n, s FROM {numbers} LEFT JOIN x FOR SYSTEM_TIME AS OF PROCTIME() ON k = v.n"
        self.assertEqual(answer(table + lookup), counted([[1, None], [2, 2]]))

    def test_changes_of_a_database_are_summed(self) -> None:
        name = unique()
        sql(f"CREATE TABLE {name} ({TOTALS}); INSERT INTO {name} VALUES (1, 2, 3), (2, 5, 6)")
        self.addCleanup(sql, f"DROP TABLE {name}; DROP PUBLICATION IF EXISTS {name}")
        self.addCleanup(drop_slot, name)
        script = f"""CREATE TABLE x ({TOTALS}) WITH ('connector' = 'postgres-cdc', 'url' = '${{TIDEGATE_POSTGRES}}',
            'table-name' = '{name}', 'slot.name' = '{name}'); SELECT sum(n) AS total FROM x"""
        options = ["--format=json", "--checkpoint-interval=100"]

        stopped = run_until(script, ['"after":{"total":7}'], *options)
        sql(f"DELETE FROM {name} WHERE k = 1; UPDATE {name} SET n = 50")
        run_until(script, ['"after":{"total":50}'], f"--restore={stopped}", *options)

    def test_keys_metadata_and_envelopes(self) -> None:
        plain = "'format' = 'json', 'key.format' = 'json', 'key.fields' = 'k', 'value.fields-include' = 'EXCEPT_KEY'"
        place = topic("kafka", plain)
        table = f"""CREATE TABLE x (k INT, op STRING, after ROW<k INT, n INT>, source ROW<ts_ms BIGINT>,
            o BIGINT METADATA FROM 'offset' VIRTUAL, t AS TO_TIMESTAMP_LTZ(source.ts_ms, 3), WATERMARK FOR t AS t)
            {place}"""
        run(table + "INSERT INTO x VALUES (1, 'c', ROW(1, 5), ROW(1000)), (1, 'u', ROW(1, 6), ROW(2000))")

        query = "SELECT k, max(o), sum(after.n) FROM x GROUP BY k, TUMBLE(t, INTERVAL '1' DAY)"
        self.assertEqual(answer(table + query), counted([[1, 1, 11]]))
        changes = place.replace(plain, "'format' = 'debezium-json'")
        self.assertEqual(answer(f"CREATE TABLE x (k INT PRIMARY KEY, n INT) {changes} SELECT n FROM x"), counted([[6]]))

    def test_windows_fire_beside_quiet_partitions_between_checkpoints(self) -> None:
        place = topic("kafka", "'format' = 'json', 'key.format' = 'raw', 'key.fields' = 'k'")
        table = f"CREATE TABLE e (k STRING, t TIMESTAMP(3), WATERMARK FOR t AS t) {place}"
        run(table + "INSERT INTO e VALUES ('a', TIMESTAMP '2024-01-01 10:00:00'), ('a', TIMESTAMP '2024-01-01 12:00:00')")

        query = "SELECT count(*) AS n FROM e GROUP BY TUMBLE(t, INTERVAL '1' HOUR)"
        script = "SET 'table.exec.source.idle-timeout' = '3 s';" + table.replace(BOUNDED, "") + query
        run_until(script, ['"n":1'], "--format=json", "--parallelism=3", "--checkpoint-interval=200")

    def test_a_cluster_takes_no_literal_password(self) -> None:
        options = "'connector' = 'jdbc', 'url' = 'postgres://127.0.0.1/d', 'table-name' = 't', 'password' = 'ebb'"
        script = f"CREATE TABLE x (n INT) WITH ({options}); INSERT INTO x VALUES (1)"
        ended = attempt(script, "--jobmanager=http://127.0.0.1:18181")
        self.assertIn("write '${VARIABLE}'", ended.stderr)
        self.assertNotIn("ebb", ended.stderr)

    def test_an_upgrade_edits_a_running_query(self) -> None:
        os.environ.update(XDG_STATE_HOME=str(folder()), TIDEGATE_JOBMANAGER="http://127.0.0.1:18181")
        self.addCleanup(tidegate, "cluster", "stop")
        tidegate("cluster", "start", "--port=18181")

        once = f"'sink.delivery-guarantee' = 'exactly-once', 'sink.transactional-id-prefix' = '{unique()}'"
        events = topic("kafka", "'format' = 'json'")
        totals = topic("upsert-kafka", f"'key.format' = 'json', 'value.format' = 'avro', {once}")
        tables = f"CREATE TABLE e (k BIGINT, v BIGINT) {events} CREATE TABLE totals ({TOTALS}) {totals}"
        query = tables.replace(BOUNDED, "") + "INSERT INTO totals SELECT k, count(*), 0 FROM e GROUP BY k"
        options = [f"--checkpoint-dir={folder()}", "--checkpoint-interval=200"]

        def wait_for(rows: str) -> None:
            read = tables + "SELECT * FROM totals ORDER BY k"
            wait_until(lambda: attempt(read, "--format=csv").stdout == "k,n,s\n" + rows)

        run(tables + "INSERT INTO e VALUES (1, 10), (1, 20)")
        job = tidegate("run", "--detach", saved(query), *options)
        wait_for("1,2,0\n")

        tidegate("upgrade", "--allow-slower", job, saved(query.replace("(*), 0", "(*), sum(v)")), *options)
        run(tables + "INSERT INTO e VALUES (1, 30), (2, 40)")
        wait_for("1,3,\n2,1,40\n")
