"""Flink's options and metadata for topics, changes without a key, and a topic in FROM."""

import importlib
import json
import os
import struct
import subprocess
from typing import Any

from engines import ROOT, answer, applied, attempt, counted, files, folder, run, saved, wait_until
from test_connectors import BOUNDED, unique
from test_edits import run_until
from test_scripts import OUT, Refusing
from test_turns import started

SECURE_PORT = 9792
SOURCE = {"db": "shop", "schema": "public", "table": "orders", "ts_ms": 1000}


def change(operation: str, before: object, after: object) -> str:
    return json.dumps({"op": operation, "before": before, "after": after, "source": SOURCE, "ts_ms": 2000})


class Topics(Refusing):
    def setUp(self) -> None:
        self.name = unique()
        self.servers = os.environ["TIDEGATE_KAFKA"]

    def table(self, columns: str, options: str, end: str = BOUNDED) -> str:
        place = f"'connector' = 'kafka', 'topic' = '{self.name}', 'properties.bootstrap.servers' = '{self.servers}'"
        return f"CREATE TABLE k ({columns}) WITH ({place}, {options}{end});"

    def send(self, *values: str | bytes, **more: Any) -> None:
        producer = importlib.import_module("confluent_kafka").Producer({"bootstrap.servers": self.servers})
        for value in values:
            producer.produce(self.name, value, partition=0, **more)
        self.assertEqual(producer.flush(60), 0)

    def test_a_login_of_javas_client(self) -> None:
        def broker(command: str, *options: str) -> str:
            return subprocess.check_output([ROOT / ".ci/kafka", command, "--port", str(SECURE_PORT), *options], text=True).strip()

        self.addCleanup(broker, "remove")
        broker("start", "--secure")
        home = broker("dir")

        self.servers = f"localhost:{SECURE_PORT + 3}"
        module = "org.apache.flink.kafka.shaded.org.apache.kafka.common.security.plain.PlainLoginModule"
        table = self.table("n INT", f"""'format' = 'json', 'outage-timeout' = '30 s',
            'properties.security.protocol' = 'SASL_SSL', 'properties.sasl.mechanism' = 'PLAIN',
            'properties.sasl.jaas.config' = '{module} required username="tidegate" password="tidegate-secret";',
            'properties.ssl.truststore.type' = 'PEM', 'properties.ssl.truststore.location' = '{home}/ca.pem',
            'properties.enable.auto.commit' = 'true', 'properties.max.request.size' = '2000000'""")  # fmt: skip
        self.assertEqual(answer(f"{table} INSERT INTO k VALUES (7); SELECT * FROM k"), counted([[7]]))
        self.assertNotIn("tidegate-secret", run(table + "SHOW CREATE TABLE k"))

    def test_raw_numbers(self) -> None:
        self.send(struct.pack("<d", 2.5), key=struct.pack(">h", -2))
        options = """'key.format' = 'raw', 'key.fields' = 'i', 'value.fields-include' = 'EXCEPT_KEY',
            'value.format' = 'raw', 'value.raw.endianness' = 'little-endian', 'value.raw.charset' = 'UTF-8'"""
        table = self.table("i SMALLINT, d DOUBLE", options)
        self.assertEqual(answer(table + "INSERT INTO k VALUES (300, -1); SELECT * FROM k"), counted([[-2, 2.5], [300, -1]]))
        self.assertIn("has 4 bytes, not 2", attempt(table.replace("SMALLINT", "INT") + "SELECT * FROM k").stderr)

    def test_headers_prefixes_offsets_and_local_times(self) -> None:
        self.send('{"n": 0}', '{"n": 1}', key='{"n": 5}', headers={"b": b"2", "a": None})
        columns = "k_n INT, n INT, headers MAP<STRING, STRING> METADATA, `timestamp` TIMESTAMP(3) METADATA, `offset` BIGINT METADATA VIRTUAL"
        options = """'format' = 'json', 'key.format' = 'json', 'key.fields' = 'k_n', 'key.fields-prefix' = 'k_',
            'value.fields-include' = 'EXCEPT_KEY', 'sink.partitioner' = 'fixed',
            'scan.startup.mode' = 'specific-offsets', 'scan.startup.specific-offsets' = 'partition:0,offset:1'"""
        script = f"""SET table.local-time-zone = Asia/Tokyo; {self.table(columns, options)}
            INSERT INTO k VALUES (6, 2, MAP['c', '3'], NOW()); SELECT k_n, n, headers, `offset`,
            ABS(TIMESTAMPDIFF(HOUR, `timestamp`, LOCALTIMESTAMP)) FROM k"""
        self.assertEqual(answer(script), counted([[5, 1, {"a": None, "b": "2"}, 1, 0], [6, 2, {"c": "3"}, 2, 0]]))

    def test_changes_without_a_key(self) -> None:
        one, two = {"s": "a", "n": 1, "t": 1706696430450}, {"s": "b", "n": 2}
        self.send(*[change("c", None, one)] * 3, change("u", one, two), change("d", one, None))
        table = self.table("s STRING, n INT, t TIMESTAMP(3), `offset` BIGINT METADATA VIRTUAL", "'format' = 'debezium-json'")

        output = folder()
        target = f"CREATE TABLE o {files(output, 'debezium-json')[:-1]}"
        totals = "SELECT s, sum(n), max(t) FROM k GROUP BY s"
        expected = counted([["a", 1, "2024-01-31 10:20:30.450"], ["b", 2, None]])
        run(f"{table} {target} AS {totals}", "--parallelism=7")
        self.assertEqual(applied(output), expected)
        self.assert_refused({table + "SELECT max(`offset`) FROM k": "give 'k' a PRIMARY KEY"})

        following = f"{table.replace(BOUNDED, '')} {OUT} INSERT INTO o SELECT n FROM k WHERE n > 0"
        stopped = run_until(following, ["-D[1]"])
        edited = attempt(following.replace("> 0", "> 1"), f"--restore={stopped}", f"--checkpoint-dir={folder()}")
        self.assertIn("its next step was", edited.stderr)

        self.send(change("u", None, two))
        self.assertIn("REPLICA IDENTITY", attempt(table + totals).stderr)

    def test_the_metadata_of_changes(self) -> None:
        self.send(change("c", None, {"n": 1}), change("c", None, {"n": 2}), change("u", None, {"n": 1}), change("d", {"n": 2}, None))
        keys = {"offset": "BIGINT", "value.source.timestamp": "TIMESTAMP(3)", "value.ingestion-timestamp": "TIMESTAMP(3)"}
        keys |= {f"value.source.{name}": "STRING" for name in ("database", "schema", "table")}
        columns = "".join(f", `{key}` {kind} METADATA VIRTUAL" for key, kind in keys.items())

        found = answer(self.table("n INT PRIMARY KEY" + columns, "'format' = 'debezium-json'") + "SELECT * FROM k")
        self.assertEqual(found, counted([[1, 2, "1970-01-01 00:00:01", "1970-01-01 00:00:02", "shop", "public", "orders"]]))

        other_key = self.table("s STRING PRIMARY KEY" + columns, "'format' = 'debezium-json'")
        self.assertIn("lacks 's' of the PRIMARY KEY", attempt(other_key + "SELECT * FROM k").stderr)

    def test_a_topic_in_from(self) -> None:
        url = f"'kafka://{self.servers}/{self.name}'"
        self.send('{"n": 1, "at": "2024-01-31 10:00:00", "user": {"tags": ["a"]}, "none": null}', '{"n": 2.5}')
        query = "SELECT n, HOUR(`at`), `user`.tags[1] FROM {} LIMIT 2"
        expected = counted([[1, 10, "a"], [2.5, None, None]])

        self.assertEqual(answer(query.format(url)), expected)
        self.assertEqual(answer(run(f"DESCRIBE {url}") + query.format(self.name)), expected)
        self.assert_refused({query.format(url): "DESCRIBE", "SELECT * FROM 'kafka://x'": "expected"}, f"--checkpoint-dir={folder()}")

    def test_a_sample_expects_more_messages(self) -> None:
        url = f"'kafka://{self.servers}/{self.name}'"
        first = '{"id": 1, "n": null, "l": [], "r": {"a b": null, "e": {}, "ll": [[]]}, "": 1, "a`b": 1}'
        self.send(first)
        self.assertEqual(answer(run(f"DESCRIBE {url}") + f"SELECT id, n, l[1], r.`a b` FROM {self.name} LIMIT 1"), counted([[1, None, None, None]]))
        self.assertNotIn("NULL", run(f"DESCRIBE '{saved(first, 'a.json')}'"))

        with started(f"SELECT * FROM {url} LIMIT 2", "--format=json") as (job, log):
            wait_until(lambda: job.poll() is not None or '"id":1' in log.read_text())
            self.send('{"id": 2, "n": 5, "l": [6], "r": {"a b": true}, "late": 7}')
            wait_until(lambda: job.poll() is not None)

        for words in ('"id":2,"n":"5","l":["6"],"r":{"a b":"true"', "'n' of kafka://", "'late' is left out, because the rows that were sampled"):
            self.assertIn(words, log.read_text())
