"""Each request that changes something is spoiled. It must be refused, or do exactly what the clean one does, once.

The description of the API names the requests and their fields. The state of the cluster is the judge, not the status.
"""

import copy
import json
import socket
import unittest
import urllib.error
import urllib.request
import uuid
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from typing import Any
from urllib.parse import urlencode

from engines import PROGRAMS, folder, wait_until
from local_cluster import JOBMANAGERS, PORT, Cluster

Path = tuple[str, ...]
HANDOVER = "jobs/{job}/handovers/{handover}"
ORDERS = "jobs/{job}/orders"
SCRIPT = """CREATE TABLE n (a INT) WITH ('connector' = 'datagen', 'rows-per-second' = '10');
    CREATE TABLE o (a INT) WITH ('connector' = 'blackhole'); INSERT INTO o SELECT a FROM n WHERE a > """


def new_id() -> str:
    return uuid.uuid4().hex


@dataclass
class Request:
    route: str
    parameters: dict[str, str] = field(default_factory=dict)
    # The options of the query are the fields below "?".
    fields: dict[str, Any] = field(default_factory=dict)
    method: str = "POST"

    def path(self) -> str:
        query = {name: json.dumps(value).strip('"') for name, value in self.fields.get("?", {}).items()}
        return f"/tidegate/v1/{self.route.format(**self.parameters)}?{urlencode(query)}"

    def body(self) -> bytes:
        return json.dumps(self.fields.get("body")).encode()


def described_fields(schema: dict[str, Any], above: Path) -> Iterator[Path]:
    for variant in schema.get("oneOf", []) + schema.get("anyOf", []):
        yield from described_fields(variant, above)
    for name, inner in schema.get("properties", {}).items():
        yield (*above, name)
        yield from described_fields(inner, (*above, name))


def moved(request: Request, old: Path, new: Path) -> Request | None:
    """Returns a request with a field in another place. One that the request lacks is added there."""
    fields: dict[str, Any] = {"?": {}, "body": {}} | copy.deepcopy(request.fields)
    levels: list[Any] = [fields, fields]
    for index, path in enumerate((old, new)):
        for name in path[:-1]:
            levels[index] = levels[index].get(name) if isinstance(levels[index], dict) else None
    if not all(isinstance(level, dict) for level in levels):
        return None

    levels[1][new[-1]] = levels[0].pop(old[-1], True)
    return replace(request, fields=fields)


def spoiled(request: Request, known: list[Path]) -> Iterator[tuple[str, Request | None]]:
    levels = {("?",), ("body",)} | {path[:-1] for path in known}
    for path in known:
        name = path[-1]
        for slip in {name + "s", name[1:], name[1::-1] + name[2:], name.upper(), name.replace("-", "_"), name.replace("_", "-")}:
            if (*path[:-1], slip) not in known:
                yield "misspelled", moved(request, path, (*path[:-1], slip))
        for level in levels:
            if (*level, name) not in known and level[: len(path)] != path:
                yield "moved", moved(request, path, (*level, name))


class Spoiled(unittest.TestCase):
    def setUp(self) -> None:
        self.cluster = Cluster(self)
        self.savepoints = folder()
        self.counts = Counter[str]()
        self.untried = {
            (method.upper(), path.removeprefix("/tidegate/v1/")): operation
            for path, operations in self.cluster.get("openapi.json")["paths"].items()
            for method, operation in operations.items()
            if path.startswith("/tidegate/") and method != "get"
        }
        self.operations = dict(self.untried)

    def headers(self) -> dict[str, str]:
        return {"Authorization": f"Bearer {self.cluster.tokens['admin']}", "Content-Type": "application/json"}

    def send(self, request: Request) -> tuple[int, str]:
        """Returns the status and the ignored fields. The JobManagers take turns."""
        url = JOBMANAGERS[self.counts.total() % 3] + request.path()
        try:
            with urllib.request.urlopen(urllib.request.Request(url, request.body(), self.headers(), method=request.method)) as answer:
                return answer.status, answer.headers.get("x-tidegate-ignored-fields", "")
        except urllib.error.HTTPError as refusal:
            with refusal:
                return self.send(request) if refusal.code == 503 else (refusal.code, "")

    def send_and_hang_up(self, request: Request) -> None:
        headers = self.headers() | {"Host": "localhost", "Content-Length": str(len(request.body()))}
        lines = [f"{request.method} {request.path()} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items())]
        with socket.create_connection(("127.0.0.1", PORT)) as connection:
            connection.sendall("\r\n".join([*lines, "", ""]).encode() + request.body())

    def read(self, path: str) -> Any:
        answer: Any = None

        def is_answered() -> bool:
            nonlocal answer
            status, answer = self.cluster.call(path)
            return status == 200

        wait_until(is_answered)
        return answer

    def elect(self) -> None:
        follower = next(member["id"] for member in self.read("members") if not member["leader"])
        wait_until(lambda: self.cluster.call(f"members/{follower}/lead", {})[0] == 200)

    def state(self) -> Counter[str]:
        """Returns the facts about the cluster with their counts, once nothing is in progress."""

        def is_settled(job: dict[str, Any]) -> bool:
            entries = self.read(f"jobs/{job['id']}/changes")
            is_stopping = any(entry["kind"] == "stop" for entry in entries)
            is_steady = job["ended"] or job["status"] == "RUNNING" and not job.get("handover") and not is_stopping
            is_replaced = job["ended"] is None and self.cluster.get(f"jobs/{job['id']}") is None
            runs = job["ended"] or is_replaced or self.parallelism(job) == job["slots"]
            return bool(is_steady and runs and not is_replaced) and all(entry["status"] != "running" for entry in entries)

        wait_until(lambda: all(is_settled(job) for job in self.read("jobs")))
        facts = Counter({"savepoints": len(list(self.savepoints.iterdir()))})
        facts.update(f"token {token['name']} {token['role']}" for token in self.read("tokens"))
        for job in self.read("jobs"):
            arguments = self.read(f"jobs/{job['id']}/info")["arguments"]
            release = next(word.split()[-1] for word in arguments if "--source-rate" in word or "INSERT" in word)
            facts.update({"attempts": job["attempt"], f"{job['name']} {job['status']} x{job['slots']} {release}": 1})
        return facts

    def parallelism(self, job: dict[str, Any]) -> int:
        plan = (self.cluster.get(f"jobs/{job['id']}") or {}).get("plan", {})
        return max((vertex["parallelism"] for vertex in plan.get("vertices", [])), default=0)

    def try_all(self, clean: Request, effect: dict[str, int], *others: dict[str, Any]) -> None:
        """`effect` has the facts that the clean request adds or removes. `others` are the fields of other requests with its id."""
        operation = self.operations[clean.method, clean.route]
        self.untried.pop((clean.method, clean.route), None)
        body = operation.get("requestBody", {}).get("content", {}).get("application/json", {}).get("schema", {})
        options = [("?", option["name"]) for option in operation["parameters"] if option["in"] == "query"]
        before = self.state()

        def assert_effect(expected: dict[str, int], cause: object) -> None:
            change = self.state()
            change.subtract(before)
            self.assertEqual({fact: count for fact, count in change.items() if count}, expected, cause)

        has_effect = False
        for kind, request in spoiled(clean, [*described_fields(body, ("body",)), *options]):
            if request:
                is_refused = self.send(request)[0] >= 400
                self.counts[f"{kind}, {'refused' if is_refused else 'taken'}"] += 1
                if not is_refused:
                    has_effect = True
                    assert_effect(effect, request)
        assert_effect(effect if has_effect else {}, "refused requests")

        self.send_and_hang_up(clean)
        self.send(clean)
        assert_effect(effect, "a lost answer")
        if effect:
            self.elect()
        self.send(clean)
        assert_effect(effect, "an election")
        self.counts["repeated"] += 2

        for fields in others:
            other = replace(clean, fields=clean.fields | fields)
            self.assertEqual(self.send(other)[0], 409, other)
            self.counts["used id, refused"] += 1
        assert_effect(effect, "used ids")

    def try_program(self) -> None:
        program = self.cluster.upload(PROGRAMS / "examples/bottlenecks")
        place = str(folder())
        job = {"job": new_id()}

        def spec(rate: int, **more: object) -> dict[str, object]:
            arguments = ["none", "--checkpoint-dir=state", "--checkpoint-interval=500", "--parallelism=1", f"--source-rate={rate}"]
            return {"artifact": program, "arguments": arguments, "folder": place, **more}

        def change(old: str, new: str) -> dict[str, int]:
            return {"attempts": 1, f"eu RUNNING {old}": -1, f"eu RUNNING {new}": 1}

        def hand_over(body: object, effect: dict[str, int], *others: object) -> None:
            request = Request(HANDOVER, job | {"handover": new_id()}, {"body": body})
            self.try_all(request, effect, *({"body": other} for other in others))

        first, second = "--source-rate=10", "--source-rate=20"
        submission = Request("jobs/{job}/submit", job, {"body": spec(10, name="eu")})
        others: list[dict[str, Any]] = [{"body": spec(20, name="eu")}, {"body": spec(10, name="us")}, {"?": {"by-name": True}}]
        self.try_all(submission, {"attempts": 1, f"eu RUNNING x1 {first}": 1}, *others)
        self.assertEqual(self.read(f"jobs/{job['job']}")["name"], "eu")

        upgrade = {"spec": spec(20), "options": {"trial": False}}
        hand_over(upgrade, change(f"x1 {first}", f"x1 {second}"), {"spec": spec(30)}, {"rollback": True})
        hand_over({"spec": spec(30), "options": {"check": True}}, {}, {"spec": spec(30)})
        for size, in_place in [(2, False), (3, True)]:
            rescale = Request("jobs/{job}/parallelism", job, {"body": size, "?": {"handover": new_id(), "in-place": in_place}})
            self.try_all(rescale, change(f"x{size - 1} {second}", f"x{size} {second}"), {"body": 1})
        hand_over({"rollback": True, "options": {"trial": False}}, change(f"x3 {second}", f"x3 {first}"), upgrade)

        self.try_orders(job, f"x3 {first}")

    def try_orders(self, job: dict[str, str], size: str) -> None:
        def order(body: object) -> Request:
            return Request(ORDERS, job, {"body": body, "?": {"id": new_id()}})

        place = {"folder": str(self.savepoints)}
        self.try_all(order({"savepoint": place}), {"savepoints": 1}, {"body": {"stop": place}}, {"body": {"savepoint": {}}})
        self.try_all(Request("jobs/{job}/dead-letters/retry", job, {"body": {"operator": "none"}}), {})
        stopped = {"savepoints": 1, f"eu RUNNING {size}": -1, f"eu FINISHED {size}": 1}
        stop = order({"stop": place | {"drain": False}})
        self.try_all(stop, stopped, {"body": "cancel"})

        job = {"job": new_id()}
        resumption = Request("jobs/{job}/resume", {"job": "eu"}, {"?": {"id": job["job"]}})
        self.try_all(resumption, {"attempts": 1, f"eu RUNNING {size}": 1})
        self.assertEqual(self.send(replace(stop, parameters={"job": "eu"}))[0], 409, "the name now means another job")
        self.try_all(order("cancel"), {f"eu RUNNING {size}": -1, f"eu CANCELED {size}": 1}, {"body": "checkpoint"})

    def try_script(self) -> None:
        def sql(action: str, limit: int, **more: object) -> dict[str, Any]:
            return {"body": {"action": action, "script": f"{SCRIPT}{limit}", **more}}

        start = {"id": new_id(), "arguments": ["--parallelism=1", f"--checkpoint-dir={folder()}", "--checkpoint-interval=500"]}
        submission = Request("sql", fields=sql("submit", 1, **start))
        self.try_all(submission, {"attempts": 1, "o RUNNING x1 1": 1}, sql("submit", 2, **start))

        check = {"id": new_id(), "job": "o"}
        self.try_all(Request("sql", fields=sql("upgrade", 2, **check, options={"check": True})), {}, sql("upgrade", 2, **check))
        upgrade = {"id": new_id(), "job": "o", "options": {"trial": False}}
        effect = {"attempts": 1, "o RUNNING x1 1": -1, "o RUNNING x1 2": 1}
        self.try_all(Request("sql", fields=sql("upgrade", 2, **upgrade)), effect, sql("upgrade", 3, **upgrade))
        self.try_all(Request("sql/preview", fields={"body": {"script": "SELECT 1"}}), {})

    def try_cluster(self) -> None:
        token = {"name": "ann", "role": "read"}
        self.try_all(Request("tokens", fields={"body": token}), {"token ann read": 1}, {"body": token | {"role": "admin"}})
        self.try_all(Request("tokens/{name}", {"name": "ann"}, method="DELETE"), {"token ann read": -1})

        # This cluster has neither regions nor an orchestrator, nor such a member or program.
        endpoint = {"host": "127.0.0.1", "port": PORT, "protocol": "http"}
        for method, route, body in [
            ("PUT", "regions/{region}", endpoint),
            ("POST", "regions/{region}/failover", None),
            ("POST", "regions/{region}/fail-back", None),
            ("POST", "taskmanagers/count", 2),
            ("POST", "members/{id}/lead", None),
            ("DELETE", "members/{id}", None),
            ("PUT", "artifacts/{hash}", None),
        ]:
            self.try_all(Request(route, {"region": "eu", "id": "99", "hash": "0" * 64}, {"body": body} if body else {}, method), {})

    def test_a_request_does_what_it_says_once_or_is_refused(self) -> None:
        self.try_cluster()
        self.try_program()
        self.try_script()
        self.assertEqual(list(self.untried), [], "each route needs a clean request here")
        print(dict(sorted(self.counts.items())))

    def test_fields_of_a_client_are_named_and_never_make_a_rollback(self) -> None:
        job = {"job": new_id()}
        spec = {"artifact": self.cluster.upload(PROGRAMS / "examples/bottlenecks"), "arguments": ["none"], "owner": "ann"}
        for _ in JOBMANAGERS:
            self.counts["sent"] += 1
            self.assertEqual(self.send(Request("jobs/{job}/submit", job, {"body": spec, "?": {"trace": 1}})), (200, "?trace, owner"))
        self.assertEqual(len(self.read("jobs")), 1)

        status, text = self.cluster.call(f"jobs/{job['job']}/handovers/{new_id()}", {"program": "orders"})
        self.assertEqual((status, "unknown field 'program'" in text), (400, True), text)
