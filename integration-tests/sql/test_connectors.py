"""All types come back from each format and server, and a query between topics is edited on a cluster."""

import json
import os
import socket
import subprocess
import unittest
import uuid
from pathlib import Path
from unittest.mock import patch
from urllib.request import urlopen

from engines import PROGRAMS, ROOT, answer, attempt, counted, files, folder, run, saved, wait_until
from test_edits import run_until

COLUMNS = "i INT, b BOOLEAN, f FLOAT, m DECIMAL(22, 2), s VARCHAR, d DATE, c TIME(3), t TIMESTAMP(6)"
VALUES = """1, true, 0.5, 12345678901234567890.12, 'a,"b', DATE '2024-02-29', TIME '10:20:30',
    TIMESTAMP '2024-02-29 10:20:30.450123'"""
BYTES = (", y BYTES", ", CAST('x' AS BYTES)")
NESTED = (BYTES[0] + ", r ROW<n BIGINT, l ARRAY<STRING>>", BYTES[1] + ", ROW(1, ARRAY['a', NULL, 'b, c]', ''])")
PROTO = """syntax = "proto2"; import "google/protobuf/timestamp.proto";
    message Row {
        optional int32 i = 1; optional bool b = 2; optional float f = 3; optional string m = 4; optional string s = 5;
        optional string d = 6; optional string c = 7; optional google.protobuf.Timestamp t = 8; optional bytes y = 9;
    }"""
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

    def registry(self) -> str:
        """Starts a schema registry, and returns its address."""
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        server = subprocess.Popen([ROOT / ".ci/formats", "registry", str(port)], stdout=subprocess.DEVNULL)
        self.addCleanup(server.wait)
        self.addCleanup(server.kill)

        url = f"http://127.0.0.1:{port}/apis/ccompat/v6"
        # The first registration is slow, and may time out on a busy machine.
        first = topic("kafka", f"'format' = 'avro-confluent', 'avro-confluent.url' = '{url}'")
        wait_until(lambda: attempt(f"CREATE TABLE x (n INT) {first} INSERT INTO x VALUES (1)").returncode == 0)
        return url

    def assert_types_come_back(self, place: str, more: tuple[str, str]) -> None:
        with self.subTest(place):
            table = f"CREATE TABLE x ({COLUMNS}{more[0]}) {place}"
            nulls = ", ".join(["NULL"] * (10 if more == NESTED else 9))
            rows = f"SELECT {VALUES}{more[1]} UNION ALL SELECT {nulls}"

            run(f"{table} INSERT INTO x {rows}")
            read, written = (run(text, "--format=csv").splitlines() for text in (f"{table} SELECT * FROM x", rows))
            self.assertCountEqual(read[1:], written[1:])

    def assert_changes_come_back(self, url: str) -> None:
        """Writes Debezium's envelopes under a subject of their own, and reads them without a key."""
        options = f"'avro-confluent.schema-registry.url' = '{url}', 'avro-confluent.subject' = 'own'"
        place = topic("kafka", f"'format' = 'avro-confluent', 'sink.partitioner' = 'fixed', {options}")
        run(f"CREATE TABLE x (`before` ROW<n INT>, `after` ROW<n INT>, op STRING) {place} INSERT INTO x SELECT ROW(1), ROW(2), 'u'")

        changes = f"CREATE TABLE x (n INT) {place.replace('avro-confluent', 'debezium-avro-confluent')} SELECT * FROM x"
        self.assertEqual(run(changes, "--format=csv").split(), ["op,n", "-U,1", "+U,2"])
        with urlopen(f"{url}/subjects") as subjects:
            self.assertIn("own", json.load(subjects))

    def test_types_come_back(self) -> None:
        places = [files(folder(), name) for name in ("csv", "json", "parquet", "avro")]
        places += [topic("kafka", f"'format' = '{name}'") for name in ("csv", "json", "avro", "msgpack")]

        for place in places:
            self.assert_types_come_back(place, NESTED)
        self.assert_types_come_back(self.database(f"{COLUMNS}, y BYTEA"), BYTES)

    def test_types_come_back_through_a_registry(self) -> None:
        url = self.registry()
        self.assert_changes_come_back(url)
        types = {"i": "integer", "b": "boolean", "f": "number", "m": "number", "r": "object"}
        properties = {name: {"type": [types.get(name, "string"), "null"]} for name in "ibfmsdctyr"}
        schema = json.dumps({"type": "object", "properties": properties})

        for name, more in [("avro-confluent", ""), ("json-confluent", f", 'json-confluent.schema' = '{schema}'")]:
            self.assert_types_come_back(topic("kafka", f"'format' = '{name}', '{name}.url' = '{url}'{more}"), NESTED)

    def test_types_come_back_from_protobuf(self) -> None:
        source = Path(saved(PROTO, "row.proto"))
        descriptors = source.with_suffix(".pb")
        options = [f"-I{source.parent}", "--include_imports", f"--descriptor_set_out={descriptors}"]
        subprocess.run([ROOT / ".ci/formats", "protoc", *options, source], check=True)

        protobuf = f"'format' = 'protobuf', 'protobuf.descriptor-set' = '{descriptors}', 'protobuf.message' = 'Row'"
        self.assert_types_come_back(topic("kafka", protobuf), BYTES)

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

    def test_the_lines_for_amazons_iam_give_a_token(self) -> None:
        """A client connects only once it has a token, and this broker then refuses its mechanism."""
        login = """'properties.security.protocol' = 'SASL_PLAINTEXT', 'properties.sasl.mechanism' = 'AWS_MSK_IAM',
            'properties.sasl.jaas.config' = 'software.amazon.msk.auth.iam.IAMLoginModule required;',
            'properties.aws.region' = 'eu-west-1', 'properties.bootstrap.servers' = '${TIDEGATE_KAFKA}'"""
        table = f"CREATE TABLE t (n INT) WITH ('connector' = 'kafka', 'topic' = 't', 'format' = 'json', {login});"
        keys = {"AWS_ACCESS_KEY_ID": "dummy", "AWS_SECRET_ACCESS_KEY": "dummy", "AWS_ENDPOINT": "http://127.0.0.1:1"}

        with patch.dict(os.environ, keys):
            ended = attempt(table + "INSERT INTO t VALUES (1)", "--workers=1")
        self.assertIn("OAUTHBEARER mechanism handshake failed", ended.stderr)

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

        edited = saved(query.replace("(*), 0", "(*), sum(v)"))
        self.assertIn("didn't store sum(v)", tidegate("upgrade", "--check", job, edited, *options))
        with self.assertRaisesRegex(AssertionError, r"drops the running totals of count\(\*\)"):
            tidegate("upgrade", "--check", job, saved(query.replace("count(*)", "max(v)")), *options)

        tidegate("upgrade", "--allow-slower", job, edited, *options)
        run(tables + "INSERT INTO e VALUES (1, 30), (2, 40)")
        wait_for("1,3,\n2,1,40\n")
