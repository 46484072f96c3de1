"""Sources with random changes, and targets that are read as their users would. Another client than ours does both."""

import importlib
import json
import os
import random
import subprocess
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from engines import files, folder, wait_until
from test_connectors import sql, unique

kafka = importlib.import_module("confluent_kafka")
admin = importlib.import_module("confluent_kafka.admin")

PARTITIONS = 2
COLUMNS = "k BIGINT, g BIGINT, v BIGINT, w BIGINT"
KEYED = f"{COLUMNS}, PRIMARY KEY (k) NOT ENFORCED"
SERVERS = "'properties.bootstrap.servers' = '${TIDEGATE_KAFKA}'"
FORMATS = {
    "a": "'connector' = 'kafka', 'format' = 'json'",
    "u": "'connector' = 'upsert-kafka', 'key.format' = 'json', 'value.format' = 'json'",
    "d": "'connector' = 'kafka', 'format' = 'debezium-json'",
}

# Rows from this key on are marks: once a job has read those of all partitions, it has read everything.
FIRST_MARK = 10_000

Row = tuple[int | None, ...]
Table = dict[int | None, Row]


def named(row: Row | None) -> dict[str, int | None] | None:
    return dict(zip("kgvw", row, strict=True)) if row else None


def unnamed(fields: dict[str, int | None]) -> Row:
    return tuple(fields[name] for name in "kgvw")


class Broker:
    """The topics of one round."""

    def __init__(self) -> None:
        self.settings = {"bootstrap.servers": os.environ["TIDEGATE_KAFKA"]}
        self.admin = admin.AdminClient(self.settings)
        self.producer = kafka.Producer({**self.settings, "enable.idempotence": True})
        self.prefix = unique()

    def create(self, name: str) -> str:
        topic = f"{self.prefix}_{name}"
        self.admin.create_topics([admin.NewTopic(topic, PARTITIONS)])[topic].result()
        wait_until(lambda: self.producer.list_topics(topic, timeout=10).topics[topic].partitions)
        return topic

    def send(self, topic: str, key: int, value: object) -> None:
        text = None if value is None else json.dumps(value)
        self.producer.produce(topic, text, json.dumps({"k": key}), partition=key % PARTITIONS)

    def read(self, topics: list[str]) -> Iterator[Any]:
        """Yields all committed messages, each partition in its order."""
        settings = {"group.id": unique(), "enable.partition.eof": True, "fetch.wait.max.ms": 10}
        consumer = kafka.Consumer({**self.settings, **settings, "enable.auto.commit": False})
        unread = {(topic, partition) for topic in topics for partition in range(PARTITIONS)}
        consumer.assign([kafka.TopicPartition(*place, kafka.OFFSET_BEGINNING) for place in unread])

        while unread:
            message = consumer.poll(60)
            assert message is not None, f"no end of {unread}"
            if not message.error():
                yield message
            elif message.error().code() == kafka.KafkaError._PARTITION_EOF:
                unread.discard((message.topic(), message.partition()))
        consumer.close()

    def clean(self) -> None:
        topics = [topic for topic in self.admin.list_topics(timeout=10).topics if self.prefix in topic]
        deletions = self.admin.delete_topics(topics) if topics else {}
        for deletion in deletions.values():
            deletion.result()


class Sources:
    def __init__(self, broker: Broker, dice: random.Random) -> None:
        self.broker = broker
        self.dice = dice
        self.topics = {name: broker.create(name) for name in FORMATS}
        self.tables: dict[str, Table] = {name: {} for name in FORMATS}
        self.next_mark = FIRST_MARK

    def declarations(self) -> str:
        return "\n".join(
            f"""CREATE TABLE {name} ({COLUMNS if name == "a" else KEYED}) WITH ({FORMATS[name]}, {SERVERS},
                'topic' = '{topic}', 'scan.startup.mode' = 'earliest-offset');"""
            for name, topic in self.topics.items()
        )

    def put(self, name: str, key: int, row: Row | None) -> None:
        """Sends a row, or without one a deletion."""
        before = self.tables[name].pop(key, None)
        if row:
            self.tables[name][key] = row
        if name != "d":
            return self.broker.send(self.topics[name], key, named(row))

        operation = "d" if not row else "u" if before else "c"
        envelope = {"before": named(before or (key, None, None, None)), "after": named(row), "op": operation}
        # Debezium delivers at least once, and follows a deletion with a tombstone.
        for _ in range(self.dice.choice([1, 1, 1, 2])):
            self.broker.send(self.topics[name], key, {**envelope, "source": {}})
        if not row:
            self.broker.send(self.topics[name], key, None)

    def change(self, count: int) -> None:
        for _ in range(count):
            name = self.dice.choice("auudd")
            key = len(self.tables[name]) if name == "a" else self.dice.randrange(30)
            values = [self.dice.choice([None, *range(10)]) for _ in range(3)]
            is_deleted = name != "a" and self.dice.random() < 0.2
            self.put(name, key, None if is_deleted else (key, *values))
        assert self.broker.producer.flush(60) == 0

    def mark(self) -> list[int]:
        """Ends each partition with a row, and returns their keys."""
        marks = []
        for name in list(FORMATS) * PARTITIONS:
            marks.append(self.next_mark)
            self.put(name, self.next_mark, (self.next_mark, None, None, None))
            self.next_mark += 1
        assert self.broker.producer.flush(60) == 0
        return marks


class Target:
    """A table of some kind, with the name of its statement."""

    KINDS = ("upsert-kafka", "debezium-json", "jdbc", "files")

    def __init__(self, name: str, kind: str, broker: Broker) -> None:
        self.name = name
        self.kind = kind
        self.broker = broker
        if kind == "files":
            self.place = str(folder())
        elif kind == "jdbc":
            self.place = f"{broker.prefix}_{name}"
            sql(f"CREATE TABLE {self.place} ({COLUMNS}, PRIMARY KEY (k))")
        else:
            self.place = broker.create(name)

    def declaration(self) -> str:
        if self.kind == "files":
            return f"CREATE TABLE {self.name} ({COLUMNS}) {files(self.place, 'debezium-json')}"

        if self.kind == "jdbc":
            options = f"'connector' = 'jdbc', 'url' = '${{TIDEGATE_POSTGRES}}', 'table-name' = '{self.place}'"
        else:
            once = f"'sink.delivery-guarantee' = 'exactly-once', 'sink.transactional-id-prefix' = '{self.place}'"
            options = f"{FORMATS[self.kind[0]]}, {SERVERS}, 'topic' = '{self.place}', {once}"
        return f"CREATE TABLE {self.name} ({KEYED}) WITH ({options});"

    def drop(self) -> None:
        if self.kind == "jdbc":
            sql(f"DROP TABLE {self.place}")


def rows_in_database(table: str) -> Table:
    command = ["psql", "-qXAt", "-c", f"SELECT row_to_json(t) FROM {table} t", os.environ["TIDEGATE_POSTGRES"]]
    rows = [unnamed(json.loads(line)) for line in subprocess.check_output(command).splitlines()]
    return {row[0]: row for row in rows}


def rows_in_files(path: str) -> Table:
    """Files have no order, so each old version must cancel a new one."""
    counts: Counter[Row] = Counter()
    for part in Path(path).glob("part-*"):
        for change in map(json.loads, part.read_bytes().splitlines()):
            counts.update([unnamed(change["after"])] if change["after"] else [])
            counts.subtract([unnamed(change["before"])] if change["before"] else [])

    rows = [row for row, count in counts.items() if count]
    assert all(counts[row] == 1 for row in rows) and len({row[0] for row in rows}) == len(rows), counts
    return {row[0]: row for row in rows}


def read_all(targets: list[Target], broker: Broker) -> dict[str, Table]:
    """Returns the rows of each target, after its changes have been applied in the order in which they arrive."""
    tables = {target.name: rows_in_files(target.place) for target in targets if target.kind == "files"}
    tables |= {target.name: rows_in_database(target.place) for target in targets if target.kind == "jdbc"}

    topics = {target.place: target for target in targets if target.name not in tables}
    tables |= {target.name: {} for target in topics.values()}
    for message in broker.read(list(topics)):
        target = topics[message.topic()]
        value = json.loads(message.value() or "null")
        fields = value["after"] if value and target.kind == "debezium-json" else value

        key = json.loads(message.key())["k"]
        tables[target.name].pop(key, None)
        if fields:
            tables[target.name][key] = unnamed(fields)
    return tables
