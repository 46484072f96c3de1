"""Three Kafka brokers, and the operations of their administrator."""

import importlib
import json
import subprocess
import time
from collections.abc import Callable
from typing import Any, NamedTuple

from engines import ROOT, TIMEOUT_SECONDS, saved

kafka = importlib.import_module("confluent_kafka")
kafka_admin = importlib.import_module("confluent_kafka.admin")

# The port of each broker, by its id.
PORTS = {1: 21092, 2: 21102, 3: 21112}
SERVERS = ",".join(f"127.0.0.1:{port}" for port in PORTS.values())
# The test's own clients reconnect quickly, and don't log each lost connection.
CLIENT = {"bootstrap.servers": SERVERS, "reconnect.backoff.max.ms": 500, "log_level": 0}
PARTITIONS = 3
POLL_INTERVAL_SECONDS = 0.2
REQUEST_TIMEOUT_SECONDS = 5

SETTINGS = {
    "auto.create.topics.enable": "false",
    # Only the test moves leaders, even on a busy machine.
    "auto.leader.rebalance.enable": "false",
    "broker.session.timeout.ms": 9000,
    # A quota applies after two seconds instead of eleven.
    "quota.window.num": 2,
    # These save CPU time.
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": PARTITIONS,
    "log.cleaner.dedupe.buffer.size": 2 << 20,
}


class Partition(NamedTuple):
    topic: str
    number: int


def wait_for(event: str, condition: Callable[[], object]) -> None:
    """Polls a condition. Its requests may fail for a while, because leaders can change at any time."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    cause = ""
    while time.monotonic() < deadline:
        try:
            if condition():
                return
        except kafka.KafkaException as error:
            cause = f"; last error: {error}"
        time.sleep(POLL_INTERVAL_SECONDS)
    raise AssertionError(f"timed out waiting for {event}{cause}")


def run_script(*arguments: str) -> None:
    ended = subprocess.run([ROOT / ".ci/kafka", *arguments], capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stdout + ended.stderr


def run_tool(name: str, *arguments: str) -> None:
    run_script("tool", name, "--bootstrap-server", SERVERS, *arguments)


def control_broker(broker: int, command: str, *options: str) -> None:
    run_script(command, "--port", str(PORTS[broker]), *options)


def remove_cluster() -> None:
    control_broker(1, "remove", "--cluster")


class Cluster:
    def __init__(self, *options: str) -> None:
        # A test that was killed has left its brokers behind.
        remove_cluster()
        settings = [word for name, value in SETTINGS.items() for word in ("--set", f"{name}={value}")]
        control_broker(1, "start", "--cluster", *settings, *options)

        self.admin = kafka_admin.AdminClient(CLIENT)
        wait_for("all brokers", lambda: self.metadata().brokers.keys() == PORTS.keys())

    def metadata(self) -> Any:
        responses = []

        def request() -> bool:
            responses.append(self.admin.list_topics(timeout=REQUEST_TIMEOUT_SECONDS))
            return True

        wait_for("metadata", request)
        return responses[0]

    def partitions(self, name: str = "") -> dict[Partition, Any]:
        """Returns the metadata of each partition whose topic contains `name`."""
        topics = [topic for topic in self.metadata().topics.values() if name in topic.topic]
        return {Partition(topic.topic, state.id): state for topic in topics for state in topic.partitions.values()}

    def leaders(self, name: str = "") -> dict[Partition, int]:
        return {partition: state.leader for partition, state in self.partitions(name).items()}

    def create_topic(self, name: str) -> None:
        self.admin.create_topics([kafka_admin.NewTopic(name, PARTITIONS)])[name].result()
        wait_for(f"the leaders of {name}", lambda: len(self.end_offsets(name, "READ_COMMITTED")) == PARTITIONS)

    def await_replicas(self) -> None:
        wait_for("all replicas", lambda: all(len(state.isrs) == len(PORTS) for state in self.partitions().values()))

    def reassign(self, replicas: dict[Partition, list[int]]) -> None:
        """Moves partitions to these brokers, and waits until the first of each list leads."""
        plan = [{"topic": topic, "partition": number, "replicas": ids} for (topic, number), ids in replicas.items()]
        file = saved(json.dumps({"version": 1, "partitions": plan}), "plan.json")
        tool = "org.apache.kafka.tools.reassign.ReassignPartitionsCommand"
        run_tool(tool, "--execute", "--reassignment-json-file", file)

        def is_moved() -> bool:
            states = self.partitions()
            return all(set(states[partition].isrs) == set(ids) for partition, ids in replicas.items())

        def elect() -> bool:
            self.admin.elect_leaders(kafka.ElectionType.PREFERRED).result()
            leaders = self.leaders()
            return all(leaders[partition] == ids[0] for partition, ids in replicas.items())

        wait_for("the new replicas", is_moved)
        wait_for("the new leaders", elect)

    def alter_quota(self, client: str, *change: str) -> None:
        run_tool("kafka.admin.ConfigCommand", "--alter", "--entity-type", "clients", "--entity-name", client, *change)

    def end_offsets(self, name: str, isolation: str) -> dict[Partition, int]:
        latest = kafka_admin.OffsetSpec.latest()
        request = {kafka.TopicPartition(*partition): latest for partition in self.partitions(name)}
        if not request:
            return {}

        level = kafka.IsolationLevel[isolation]
        futures = self.admin.list_offsets(request, isolation_level=level, request_timeout=REQUEST_TIMEOUT_SECONDS)
        return {Partition(key.topic, key.partition): future.result().offset for key, future in futures.items()}

    def has_open_transaction(self, name: str) -> bool:
        written = self.end_offsets(name, "READ_UNCOMMITTED")
        stable = self.end_offsets(name, "READ_COMMITTED")
        return any(stable[partition] < offset for partition, offset in written.items())
