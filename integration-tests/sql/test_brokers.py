"""Output stays exactly once through a rolling restart of three brokers. chaos_brokers.py has the other faults."""

import sys
import unittest
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from kafka_cluster import PORTS, SERVERS, Cluster, control_broker, remove_cluster, wait_for
from kafka_copy import CopyJob


class Brokers(unittest.TestCase):
    cluster: Cluster
    options: tuple[str, ...] = ()

    @classmethod
    def setUpClass(cls) -> None:
        cls.addClassCleanup(remove_cluster)
        cls.cluster = Cluster(*cls.options)
        # The client would reconnect for as long as other tests run.
        cls.addClassCleanup(delattr, cls, "cluster")

    @contextmanager
    def copying(self, servers: str, padding: int = 0) -> Iterator[CopyJob]:
        """Runs a job from before the block until after it, and checks all of its output."""
        with ExitStack() as cleanup:
            job = CopyJob(self.cluster, servers, cleanup, padding)
            job.start()
            try:
                job.await_progress()
                self.cluster.await_replicas()
                yield job
                job.finish()
            except Exception:
                print(f"\nThe job's log:\n{job.log()}", file=sys.stderr)
                raise

    def restart_broker(self, job: CopyJob, broker: int, command: str) -> None:
        control_broker(broker, command)
        try:
            others = PORTS.keys() - {broker}
            wait_for("other leaders and coordinators", lambda: set(self.cluster.leaders().values()) <= others)
            job.await_progress()
        finally:
            control_broker(broker, "start")
        self.cluster.await_replicas()

    def test_a_rolling_restart(self) -> None:
        with self.copying(SERVERS) as job:
            for broker in PORTS:
                self.restart_broker(job, broker, "stop")
