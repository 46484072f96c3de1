"""A job that copies a topic exactly once, with a steady input and a reader that checks each record."""

import json
import subprocess
from contextlib import ExitStack
from threading import Event, Thread

from engines import SQL, TIMEOUT_SECONDS, folder, saved
from kafka_cluster import CLIENT, PARTITIONS, Cluster, kafka, wait_for
from test_connectors import unique

PARALLELISM = 2
# Each round of input has one record for each key, with the number of the round.
KEYS = 20
ROUND_INTERVAL_SECONDS = 0.1


class CopyJob:
    def __init__(self, cluster: Cluster, servers: str, cleanup: ExitStack, padding: int) -> None:
        self.cluster = cluster
        self.servers = servers
        self.cleanup = cleanup
        self.padding = padding
        self.folder = folder()

        # The client id and the consumer group. The names of all topics contain it, including the progress topic's.
        self.name = unique()
        self.input = f"{self.name}_in"
        self.output = f"{self.name}_out"
        cluster.create_topic(self.input)
        cluster.create_topic(self.output)

        self.rounds_read = [0] * KEYS
        options = {"group.id": unique(), "enable.auto.commit": False, "isolation.level": "read_committed"}
        self.reader = kafka.Consumer(CLIENT | options | {"auto.offset.reset": "error"})
        self.reader.assign([kafka.TopicPartition(self.output, number, 0) for number in range(PARTITIONS)])
        cleanup.callback(self.reader.close)

        self.rounds_sent = 0
        self.producer = kafka.Producer(CLIENT | {"enable.idempotence": True})
        self.input_stopped = Event()
        self.writer = Thread(target=self.write_input)
        self.writer.start()
        cleanup.callback(self.input_stopped.set)

    def write_input(self) -> None:
        while not self.input_stopped.wait(ROUND_INTERVAL_SECONDS):
            for key in range(KEYS):
                value = json.dumps({"k": key, "n": self.rounds_sent})
                self.producer.produce(self.input, value, partition=key % PARTITIONS)
            self.producer.poll(0)
            self.rounds_sent += 1

    def start(self) -> None:
        common = f"""'connector' = 'kafka', 'value.format' = 'json',
            'properties.bootstrap.servers' = '{self.servers}', 'properties.client.id' = '{self.name}'"""
        script = f"""CREATE TABLE i (k INT, n INT) WITH ({common}, 'topic' = '{self.input}',
                'properties.group.id' = '{self.name}', 'scan.startup.mode' = 'earliest-offset');
            CREATE TABLE o (k INT, n INT, padding STRING) WITH ({common}, 'topic' = '{self.output}',
                'key.format' = 'json', 'key.fields' = 'k',
                'sink.delivery-guarantee' = 'exactly-once', 'sink.transactional-id-prefix' = '{self.name}');
            INSERT INTO o SELECT k, n, REPEAT('x', {self.padding}) FROM i"""

        # A restart would hide that a fault has failed the job.
        options = [f"--parallelism={PARALLELISM}", "--restart=none", "--restore=latest", "--checkpoint-interval=300"]
        options += [f"--checkpoint-dir={self.folder}/checkpoints", f"--savepoint-dir={self.folder}/savepoints"]
        with (self.folder / "log").open("a") as log:
            self.process = subprocess.Popen([SQL, saved(script), *options], stdout=log, stderr=log)
        self.cleanup.callback(self.kill)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def log(self) -> str:
        return (self.folder / "log").read_text()

    def read_output(self) -> int:
        """Fails at a lost, repeated or reordered record. Returns the number of complete rounds."""
        assert self.process.poll() in (None, 0), "the job has failed"
        while (message := self.reader.poll(0)) is not None:
            if message.error():
                raise kafka.KafkaException(message.error())

            row = json.loads(message.value())
            assert row["padding"] == "x" * self.padding, f"record {row['n']} of key {row['k']} is damaged"
            expected = self.rounds_read[row["k"]]
            assert row["n"] == expected, f"key {row['k']} has record {row['n']} in place of {expected}"
            self.rounds_read[row["k"]] += 1
        return min(self.rounds_read)

    def await_progress(self) -> None:
        """Waits for the output of a round that starts after this call."""
        current = self.rounds_sent + 1
        wait_for("new output", lambda: self.read_output() > current)

    def finish(self) -> None:
        """Stops the input and then the job, and checks the output up to the end of the topic."""
        self.await_progress()
        self.input_stopped.set()
        self.writer.join()
        wait_for("all output", lambda: self.read_output() == self.rounds_sent)

        self.process.terminate()
        assert self.process.wait(TIMEOUT_SECONDS) == 0, "the job has failed to stop"
        # A forgotten transaction would expire only after 15 minutes.
        wait_for("the end of all transactions", lambda: not self.cluster.has_open_transaction(self.name))

        def read_to_end() -> bool:
            self.read_output()
            positions = {(at.topic, at.partition): at.offset for at in self.reader.position(self.reader.assignment())}
            ends = self.cluster.end_offsets(self.output, "READ_UNCOMMITTED")
            return all(positions[partition] >= end for partition, end in ends.items())

        wait_for("the end of the output", read_to_end)
