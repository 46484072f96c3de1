"""A local cluster with a token for each role."""

import json
import os
import subprocess
import unittest
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

from engines import HERE, PROGRAMS, SQL, folder, wait_until

PORT = 18_191
JOBMANAGERS = [f"http://127.0.0.1:{PORT + number}" for number in range(3)]


class Cluster:
    def __init__(self, test: unittest.TestCase, programs: Path = PROGRAMS, /, **variables: str) -> None:
        self.programs = programs
        self.variables = {**os.environ, "XDG_STATE_HOME": str(folder()), "TIDEGATE_JOBMANAGER": JOBMANAGERS[0]}
        self.variables |= {"SSL_CERT_FILE": str(HERE.parent / "authority.pem"), "SSL_CERT_DIR": "", **variables}
        self.tokens: dict[str, str] = {}

        test.addCleanup(self.run, "", "cluster", "stop")
        self.run("", "cluster", "start", f"--port={PORT}", "--jobmanagers=3", "--taskmanagers=1", "--slots=8")
        for role in ("read", "submit", "admin"):
            self.tokens[role] = self.run("", "token", "create", role, f"--role={role}").split()[-1]

    def attempt(self, role: str, *words: str, cwd: Path | None = None) -> subprocess.CompletedProcess[str]:
        variables = {**self.variables, "TIDEGATE_TOKEN": self.tokens[role]} if role else self.variables
        command = [str(self.programs / "tidegate"), *words]
        return subprocess.run(command, env=variables, cwd=cwd, capture_output=True, text=True, check=False)

    def run(self, role: str, *words: str) -> str:
        ended = self.attempt(role, *words)
        assert ended.returncode == 0, ended.stderr
        return ended.stdout.strip()

    def post(self, role: str, url: str, body: bytes | None, kind: str = "application/json") -> tuple[int, Any]:
        headers = {"Authorization": f"Bearer {self.tokens[role]}", "Content-Type": kind}
        try:
            with urllib.request.urlopen(urllib.request.Request(url, body, headers)) as answer:
                return answer.status, json.loads(answer.read() or "null")
        except urllib.error.HTTPError as refusal:
            return refusal.code, refusal.read().decode()

    def call(self, path: str, body: object = None, role: str = "admin") -> tuple[int, Any]:
        """Sends JSON to one of Tidegate's own routes; without any, the method is GET."""
        content = None if body is None else json.dumps(body).encode()
        return self.post(role, f"{JOBMANAGERS[0]}/tidegate/v1/{path}", content)

    def get(self, path: str) -> Any:
        """Returns None while a route has no answer."""
        status, answer = self.call(path, role="read")
        return answer if status == 200 else None

    def upload(self, program: Path = Path(SQL)) -> str:
        head = b'--x\r\nContent-Disposition: form-data; name="jarfile"; filename="harmless"\r\n\r\n'
        body = head + program.read_bytes() + b"\r\n--x--\r\n"
        _, answer = self.post("admin", f"{JOBMANAGERS[0]}/jars/upload", body, "multipart/form-data; boundary=x")
        return str(answer["filename"])

    def await_running(self, job: str) -> None:
        wait_until(lambda: json.loads(self.run("", "info", "--json", job))["summary"]["status"] == "RUNNING")
