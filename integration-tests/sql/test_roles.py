"""A script is code, so the role `submit` starts none that an admin hasn't started before."""

import json
import unittest
import uuid

from engines import files, folder, saved
from local_cluster import JOBMANAGERS, Cluster

REFUSAL = "requires the admin role"


def script(path: object) -> str:
    followed = files(path, "raw", ", 'source.monitor-interval' = '1 s'")
    return f"""CREATE TABLE f (line STRING) {followed} CREATE TABLE p (line STRING) WITH ('connector' = 'print');
        INSERT INTO p SELECT * FROM f"""


class Roles(unittest.TestCase):
    def test_no_route_of_any_jobmanager_starts_a_new_script(self) -> None:
        cluster = Cluster(self)
        program = cluster.upload()
        body = json.dumps({"programArgsList": [script(folder())]}).encode()

        for url in JOBMANAGERS:
            for route in ("plan", "run"):
                status, text = cluster.post("submit", f"{url}/v1/jars/{program}/{route}", body)
                self.assertEqual(status, 403, text)
                self.assertIn(REFUSAL, text)
            self.assertEqual(cluster.post("admin", f"{url}/jars/{program}/plan", body)[0], 200)

            unknown = {"name": "x", "artifact": "0" * 64, "arguments": [], "environment": [], "folder": ""}
            spec = json.dumps({**unknown, "slots": 1, "checkpoints": False}).encode()
            self.assertEqual(cluster.post("submit", f"{url}/tidegate/v1/jobs/{uuid.uuid4().hex}/submit", spec)[0], 400)

    def test_submit_manages_a_job_but_changes_none_of_it(self) -> None:
        cluster = Cluster(self)
        first, second, private = (saved(script(folder())) for _ in range(3))
        state = f"--checkpoint-dir={folder()}"
        job = cluster.run("admin", "run", "--detach", first, state)
        cluster.await_running(job)

        for words in [
            ["run", "--detach", private, state],
            ["run", "--detach", first, f"--checkpoint-dir={folder()}"],
            ["run", "--detach", first, state, "--env=HOME=/"],
            ["run", "--detach", first, state, f"--restore={folder()}"],
            ["upgrade", job, private, state],
            ["upgrade", "--check", job, private, state],
        ]:
            self.assertIn(REFUSAL, cluster.attempt("submit", *words).stderr, words)
        self.assertIn(REFUSAL, cluster.attempt("submit", "run", "--detach", first, state, cwd=folder()).stderr)

        cluster.run("admin", "upgrade", "--allow-slower", "--allow-non-restored-state", job, second, state)
        cluster.run("submit", "upgrade", "--allow-slower", "--allow-non-restored-state", "--rollback", job)
        cluster.run("submit", "rescale", job, "2")
        cluster.run("submit", "stop", job, f"--savepoint-path={folder()}")
        resumed = json.loads(cluster.run("submit", "resume", "--json", job))["resumed"]
        cluster.await_running(resumed)

    def test_submit_resumes_a_script_from_its_own_savepoint(self) -> None:
        cluster = Cluster(self)
        words = ["run", "--detach", saved(script(folder())), f"--checkpoint-dir={folder()}"]
        job = cluster.run("admin", *words)
        cluster.await_running(job)

        savepoint = cluster.run("submit", "stop", job, f"--savepoint-path={folder()}").split()[-1]
        cluster.await_running(cluster.run("submit", *words, f"--restore={savepoint}"))

    def test_a_setting_lets_submit_start_any_script(self) -> None:
        cluster = Cluster(self, TIDEGATE__SECURITY__SQL__ROLE="submit")
        cluster.upload()
        cluster.await_running(cluster.run("submit", "run", "--detach", saved(script(folder()))))
