"""Output stays exactly once through the faults of three brokers, on Kafka 3.9 and 4: `make chaos-brokers`."""

import time

import test_brokers
from kafka_cluster import PORTS, SERVERS, kafka, wait_for
from kafka_copy import PARALLELISM, CopyJob
from kafka_proxy import PROXIES, Api, HeldRequest, Proxy

ACCEPTED = 0
FENCED = (kafka.KafkaError.INVALID_PRODUCER_EPOCH, kafka.KafkaError.PRODUCER_FENCED)
# Longer than the time after which the sink reports an outage.
DELAY_SECONDS = 5
# About half of the job's traffic with each broker.
QUOTA_BYTES_PER_SECOND = 1000
MIN_THROTTLED_MS = 20_000
# With records of this size, the sink spills the output of each checkpoint, and a repeated commit reads it from files.
SPILLED_RECORD_BYTES = 10_000


class Kafka4(test_brokers.Brokers):
    def setUp(self) -> None:
        self.proxy = Proxy()
        self.addCleanup(self.proxy.close)

    def test_a_crash_of_each_broker(self) -> None:
        with self.copying(SERVERS, SPILLED_RECORD_BYTES) as job:
            for broker in PORTS:
                self.restart_broker(job, broker, "kill")

    def test_moved_partitions(self) -> None:
        with self.copying(SERVERS) as job:
            leaders = self.cluster.leaders(job.name)
            self.assertEqual(len({topic for topic, _ in leaders}), 3, "expected input, output and progress topic")

            # Each leader loses its replica. Then it copies the partition back, and leads again.
            others = {partition: sorted(PORTS.keys() - {leader}) for partition, leader in leaders.items()}
            self.cluster.reassign(others)
            job.await_progress()
            self.cluster.reassign({partition: [leader, *others[partition]] for partition, leader in leaders.items()})

    def move_coordinators(self, broker: int) -> None:
        replicas = [broker, *(PORTS.keys() - {broker})]
        partitions = self.cluster.partitions("__transaction_state") | self.cluster.partitions("__consumer_offsets")
        self.cluster.reassign(dict.fromkeys(partitions, replicas))

    def await_commits(self, *brokers: int) -> None:
        """Waits until these brokers have accepted the last commit of each subtask and of the consumer group."""
        coordinators = self.proxy.coordinators
        wait_for("all commits", lambda: len(coordinators) == PARALLELISM + 1)
        wait_for(f"commits at {brokers}", lambda: set(coordinators.values()) <= set(brokers))

    def test_moved_coordinators(self) -> None:
        with self.copying(PROXIES) as job:
            self.await_commits(*PORTS)
            for broker in PORTS:
                self.move_coordinators(broker)
                self.await_commits(broker)
                job.await_progress()

    def throttle_job(self, job: CopyJob, api: Api, quota: str) -> None:
        self.proxy.throttled_ms.clear()
        self.cluster.alter_quota(job.name, "--add-config", f"{quota}={QUOTA_BYTES_PER_SECOND}")
        wait_for(f"throttling of {api.name}", lambda: self.proxy.throttled_ms[api] >= MIN_THROTTLED_MS)
        self.cluster.alter_quota(job.name, "--delete-config", quota)
        job.await_progress()

    def test_a_quota(self) -> None:
        with self.copying(PROXIES) as job:
            self.throttle_job(job, Api.PRODUCE, "producer_byte_rate")
            self.throttle_job(job, Api.FETCH, "consumer_byte_rate")

    def first_subtask(self) -> str:
        """Returns the transactional id of subtask 0."""
        return next(name for name in list(self.proxy.coordinators) if name.endswith("-0"))

    def hold_commit(self) -> HeldRequest:
        held = self.proxy.hold_next_end(self.first_subtask())
        held.await_arrival()
        return held

    def assert_is_fenced(self, job: CopyJob, late: HeldRequest, successor: HeldRequest) -> None:
        """Delivers `late` while the transaction that `successor` ends is open."""
        successor.await_arrival()
        wait_for("an open transaction", lambda: self.cluster.has_open_transaction(job.output))
        self.assertIn(late.deliver(), FENCED)
        self.assertEqual(successor.deliver(), ACCEPTED)

    def test_a_late_commit_while_the_job_waits(self) -> None:
        with self.copying(PROXIES) as job:
            late = self.hold_commit()
            sent = job.rounds_sent
            time.sleep(DELAY_SECONDS)
            self.assertLessEqual(job.read_output(), sent)
            self.assertEqual(late.deliver(), ACCEPTED)

    def test_a_late_commit_at_a_former_coordinator(self) -> None:
        with self.copying(PROXIES):
            late = self.hold_commit()
            former = self.proxy.coordinators[self.first_subtask()]
            self.move_coordinators(min(PORTS.keys() - {former}))
            self.assertEqual(late.deliver(), kafka.KafkaError.NOT_COORDINATOR)

    def test_a_late_commit_in_the_next_transaction(self) -> None:
        # librdkafka repeats the request. Unless the sink takes a new epoch, the original ends the next transaction.
        with self.copying(PROXIES) as job:
            late = self.hold_commit()
            repeated = self.proxy.hold_next_end(self.first_subtask())
            late.disconnect_client()
            repeated.await_arrival()

            successor = self.proxy.hold_next_end(self.first_subtask())
            self.assertEqual(repeated.deliver(), ACCEPTED)
            self.assert_is_fenced(job, late, successor)

    def test_a_late_commit_after_a_kill(self) -> None:
        with self.copying(PROXIES) as job:
            late = self.hold_commit()
            job.kill()
            self.assertEqual(late.deliver(), ACCEPTED)
            job.start()

    def test_a_late_commit_in_a_transaction_of_the_next_run(self) -> None:
        with self.copying(PROXIES, SPILLED_RECORD_BYTES) as job:
            late = self.hold_commit()
            job.kill()
            successor = self.proxy.hold_next_end(self.first_subtask())
            job.start()
            self.assert_is_fenced(job, late, successor)


class Kafka3(Kafka4):
    options = ("--version", "3.9.1")
