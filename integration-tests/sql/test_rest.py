"""The route that takes SQL, and the routes with which one looks into its job."""

import json
import re
import shutil
import subprocess
import unittest
import urllib.request
import uuid
from itertools import islice
from pathlib import Path
from typing import Any
from urllib.parse import quote

from engines import PROGRAMS, ROOT, TIMEOUT_SECONDS, files, folder, wait_until
from local_cluster import JOBMANAGERS, Cluster

FOLLOWED = ", 'source.monitor-interval' = '100 ms'"
TABLES = f"""-- The orders of a shop, once with 'password' = 'tulip'
CREATE TABLE orders (shop STRING, cents BIGINT, t TIMESTAMP(3), WATERMARK FOR t AS t) {files("${IN}", "csv", FOLLOWED)}
CREATE TABLE o (shop STRING, x BIGINT, y BIGINT) WITH ('connector' = 'print');
"""
TOTALS = "INSERT INTO o SELECT shop, sum(cents), 0 FROM orders GROUP BY shop"
NOON = "2026-01-01 12:00:00"


class Rest(unittest.TestCase):
    def setUp(self) -> None:
        self.cluster = Cluster(self)
        self.input = folder()
        (self.input / "1").write_text(f"north,5,{NOON}\nnorth,7,{NOON}\n")

    def request(self, action: str, statement: str, **fields: object) -> dict[str, object]:
        return {"action": action, "script": TABLES + statement, "variables": {"IN": str(self.input)}, **fields}

    def submit(self, statement: str, *options: str) -> str:
        request = self.request("submit", statement, arguments=["--parallelism=1", *options], folder=str(folder()))
        status, answer = self.cluster.call("sql", request)
        self.assertEqual(status, 200, answer)
        return str(answer["job"])

    def upgrade(self, job: str, request: dict[str, str]) -> None:
        status, answer = self.cluster.call("sql", request)
        self.assertEqual(status, 200, answer)

        handover = f"jobs/{job}/handovers/{request['id']}"
        wait_until(lambda: "running" not in self.cluster.get(handover))
        self.assertIn("done", self.cluster.get(handover))

    def await_table(self, job: str, step: str, expected: list[list[str]], key: str = "north") -> None:
        """Waits until the state of a step has these columns and rows for a key."""
        seen: list[Any] = []

        def has_it() -> bool:
            seen[:] = self.cluster.get(f"jobs/{job}/state") or []
            for state in [state for state in seen if state["operator_name"] == step and "columns" in state]:
                path = f"jobs/{job}/state/{quote(state['operator'], safe='')}/{state['state']}?key={quote(key)}"
                seen[:] = [state["columns"], *(self.cluster.get(path) or {}).get("table", [])]
            return seen == expected

        try:
            wait_until(has_it)
        finally:
            self.assertEqual(seen, expected)

    def test_mistakes_have_their_place_and_start_nothing(self) -> None:
        secret = "CREATE TABLE p (a INT) WITH ('connector' = 'jdbc', 'table-name' = 'p',\n'url' = 'jdbc:postgresql://a:b@localhost/c');"
        for statement, place, words in [
            (TOTALS.replace("cents", "cent"), [4, 32], "did you mean 'cents'"),
            ("\n  SELECT 1", [5, 3], "nobody would see"),
            (secret + TOTALS, [5, 1], "others could read"),
            (TOTALS.replace("GROUP", "WHERE shop = '${IN}' GROUP"), [4, 67], "${IN} would stay text"),
        ]:
            status, text = self.cluster.call("sql", self.request("submit", statement))
            self.assertEqual((status, [json.loads(text)[name] for name in ("line", "column")]), (422, place), text)
            self.assertIn(words, text)

        refusals: list[tuple[dict[str, object], int, str]] = [
            ({"arguments": ["--fast"]}, 422, "unexpected argument '--fast'"),
            ({"script": str(self.input / "1")}, 422, '"line":1'),
            ({"script": " " * 130_000}, 400, "128 KB"),
            ({"script": "\0"}, 400, "NUL"),
            ({"variables": {"LD_PRELOAD": "x"}}, 400, "other code"),
            ({"action": "upgrade"}, 400, "needs the id"),
            ({"action": "upgrade", "job": "none"}, 404, "none"),
            ({"job": "none"}, 400, "only an upgrade"),
            ({"options": {"check": True}}, 400, "send the action check"),
        ]
        for fields, expected, words in refusals:
            status, text = self.cluster.call("sql", self.request("submit", TOTALS) | fields)
            self.assertEqual((status, words in text), (expected, True), text)

        check = json.dumps(self.request("check", TOTALS)).encode()
        for url in JOBMANAGERS:
            statuses = [self.cluster.post(role, f"{url}/tidegate/v1/sql", check)[0] for role in self.cluster.tokens]
            self.assertEqual(statuses, [403, 403, 200])
        self.assertEqual(self.cluster.get("jobs"), [])

    def test_an_upgrade_keeps_state_options_and_size(self) -> None:
        job = self.submit(TOTALS, "--show-records", f"--checkpoint-dir={folder()}")
        self.await_table(job, "GROUP BY shop", [["shop", "sum(cents)"], ["north", "12"]])
        self.cluster.await_running(job)
        self.cluster.run("submit", "rescale", job, "2")

        script = TABLES + "SET 'pipeline.name' = 'other';" + TOTALS.replace("sum(cents), 0", "max(cents), sum(cents)")
        request = {"action": "upgrade", "job": "o", "script": script, "id": uuid.uuid4().hex}
        self.assertEqual(self.cluster.call("sql", request)[0], 200)
        self.upgrade(job, request)

        self.await_table(job, "GROUP BY shop", [["shop", "max(cents)", "sum(cents)"], ["north", "NULL", "12"]])
        info = self.cluster.get(f"jobs/{job}/info")
        self.assertEqual((info["summary"]["name"], info["summary"]["slots"]), ("o", 2))
        self.assertNotIn("tulip", str(info))
        self.assertEqual(self.cluster.get(f"jobs/{job}/scripts"), [script.replace("tulip", "******") + "\n"])
        self.assertRegex(self.cluster.get(f"jobs/{job}/explanations")[0], "(?s)^INSERT INTO .* uid +from ")

    def test_an_upgrade_changes_the_time_to_live_of_a_join(self) -> None:
        counts = "(SELECT shop, count(*) AS n FROM orders GROUP BY shop)"
        query = f"INSERT INTO o SELECT e.shop, sum(n), 0 FROM orders e JOIN {counts} c ON e.shop = c.shop GROUP BY e.shop"
        setting = "SET 'table.exec.state.ttl' = '{} h';"
        job = self.submit(setting.format(2) + query, "--show-records", f"--checkpoint-dir={folder()}")

        for script in (setting.format(1) + query, query):
            self.cluster.await_running(job)
            self.upgrade(job, {"action": "upgrade", "job": job, "script": TABLES + script, "id": uuid.uuid4().hex})

        (self.input / "2").write_text(f"north,9,{NOON}\n")
        wait_until(lambda: "+U[north, 9, 0]" in self.cluster.run("", "logs", job))

    def test_an_upgrade_keeps_the_plan_of_a_join(self) -> None:
        query = "INSERT INTO o SELECT a.shop, a.cents, b.cents FROM orders a JOIN orders b ON a.shop IS NOT DISTINCT FROM b.shop"
        options = [f"--checkpoint-dir={folder()}", "--checkpoint-interval=3600000"]
        job = self.submit("SET 'table.exec.join-plan' = 'as-written';" + query, *options)
        self.cluster.await_running(job)

        early = {"action": "upgrade", "job": job, "script": TABLES + query, "id": uuid.uuid4().hex}
        self.assertEqual(self.cluster.call("sql", early)[0], 200)
        handover = f"jobs/{job}/handovers/{early['id']}"
        wait_until(lambda: "running" not in self.cluster.get(handover))
        self.assertIn("try again", str(self.cluster.get(handover)))

        self.cluster.await_running(job)
        self.upgrade(job, {"action": "upgrade", "job": job, "script": TABLES + query, "id": uuid.uuid4().hex})

        (self.input / "2").write_text(f"north,9,{NOON}\n")
        wait_until(lambda: "+I[north, 5, 9]" in self.cluster.run("", "logs", job))

    def test_a_job_without_its_folder_gets_a_warning_and_flinks_client_cancels_it(self) -> None:
        missing = folder() / "missing"
        job = self.cluster.call("sql", self.request("submit", TOTALS, folder=str(missing)))[1]["job"]
        self.cluster.await_running(job)
        logs = Path(self.cluster.variables["XDG_STATE_HOME"]).rglob("*log")
        text = "".join(log.read_text(errors="replace") for log in logs if log.is_file())
        self.assertIn(f'the folder "{missing}" is missing here', text)

        headers = {"Authorization": f"Bearer {self.cluster.tokens['submit']}"}
        cancel = urllib.request.Request(f"{JOBMANAGERS[0]}/jobs/{job}?mode=CANCEL", headers=headers, method="PATCH")
        with urllib.request.urlopen(cancel) as answer:
            self.assertEqual(answer.status, 202)
        wait_until(lambda: self.cluster.get(f"jobs/{job}/info")["summary"]["status"] == "CANCELED")

    def test_each_kind_of_state_is_a_table(self) -> None:
        windows = "SELECT shop, sum(cents), 0 FROM orders GROUP BY shop, {}(t, INTERVAL '1' HOUR)"
        ranked = "SELECT *, ROW_NUMBER() OVER (PARTITION BY shop ORDER BY cents DESC) AS n FROM orders"
        queries = [
            windows.format("TUMBLE"),
            windows.format("SESSION"),
            f"SELECT shop, cents, n FROM ({ranked}) r WHERE n <= 2",
            "SELECT '', a.cents, b.cents FROM orders a JOIN orders b ON a.shop = b.shop AND a.cents < 6 AND b.cents > 6",
            "SELECT shop, cents, count(*) FROM orders GROUP BY shop, cents",
            "SELECT shop, 0, count(*) FROM orders GROUP BY shop, t",
        ]
        with (self.input / "1").open("a") as file:
            file.write(f'"a, b",1,{NOON}\n')
            file.write(f"O'Neil,1,{NOON}\n")
        job = self.submit("INSERT INTO o " + " UNION ALL ".join(queries), "--show-records")

        for step, *table in [
            ("GROUP BY shop, TUMBLE(1 h)", "shop,rows since,sum(cents)", f"north,{NOON},12"),
            ("GROUP BY shop, SESSION(1 h)", "shop,window_start,window_end,sum(cents)", f"north,{NOON},2026-01-01 13:00:00,12"),
            ("ROW_NUMBER() BY shop", "shop,cents", "north,7", "north,5"),
            ("JOIN orders ON shop", "shop,side of the join,left.cents,right.cents", "north,left,5,", "north,right,,7"),
        ]:
            self.await_table(job, step, [line.split(",") for line in table])
        self.await_table(job, "GROUP BY cents, shop", [["cents", "shop", "count(*)"], ["7", "north", "1"]], "7, 'north'")
        self.await_table(job, "GROUP BY shop, t", [["shop", "t", "count(*)"], ["a, b", NOON, "1"]], f"'a, b', {NOON}")
        self.await_table(job, "GROUP BY shop, t", [["shop", "t", "count(*)"], ["O'Neil", NOON, "1"]], f"O'Neil, {NOON}")

    def test_a_job_that_rejects_all_rows_says_so_without_showing_them(self) -> None:
        cast = "INSERT INTO o SELECT '', CAST(shop AS BIGINT), 0 FROM orders WHERE cents > 0"
        (self.input / "2").write_text(f"south,0,{NOON}\n" * 100)
        job = self.submit(f"SET 'table.exec.on-error' = 'dead-letters'; {cast}")
        wait_until(lambda: "rejects 100 % of its records, 2 so far" in self.cluster.run("read", "list"))

        figures, letters = (self.cluster.get(f"jobs/{job}/{path}") for path in ("figures", "dead-letters"))
        self.assertIn("is not a valid BIGINT", figures["diagnosis"]["text"])
        self.assertEqual((figures["vertices"][-1]["records_out"], letters["operators"][0]["count"]), (0, 2))
        self.assertNotIn("north", str([figures, letters]))
        self.assertEqual(self.cluster.call(f"jobs/{job}/vertices/0/records")[0], 403)

        name = "tidegate_vertex_rejected_ratio"
        self.assertIn(name, (ROOT / "actors/grafana/alerts.yaml").read_text())
        series = self.cluster.get(f"jobs/{job}/metrics?get={name}")[name]["series"]
        self.assertEqual(max(values["max"] for values in series.values()), 1)

        statuses = [self.cluster.call(f"jobs/{job}/dead-letters/retry", {}, role)[0] for role in ("read", "submit")]
        self.assertEqual(statuses, [403, 409])

    def test_a_job_that_fails_on_a_row_hides_its_variables_and_gets_its_fix(self) -> None:
        query = "SET 'restart-strategy' = 'exponential-delay'; INSERT INTO o SELECT shop, sum(35 / cents), 0 FROM orders {} GROUP BY shop"
        job = self.submit(query.format(""), "--show-records", f"--checkpoint-dir={folder()}", "--checkpoint-interval=3600000")
        wait_until(lambda: "[north, 12, 0]" in self.cluster.run("", "logs", job))
        self.cluster.run("", "checkpoint", job)
        (self.input / "2").write_text(f"north,0,{NOON}\n")
        wait_until(lambda: len(self.cluster.get(f"jobs/{job}/info")["restarts"]) > 1)

        for path in ("jobs", *(f"jobs/{job}/{route}" for route in ("summary", "info", "changes", "events", "report"))):
            shown = json.dumps(self.cluster.get(path))
            self.assertEqual(("${IN}/2" in shown, str(self.input) in shown), (True, False), path)
        self.assertNotIn(str(self.input), self.cluster.run("", "logs", job))

        self.upgrade(job, {"action": "upgrade", "job": job, "script": TABLES + query.format("WHERE cents > 0"), "id": uuid.uuid4().hex})
        (self.input / "3").write_text(f"north,35,{NOON}\n")
        wait_until(lambda: "+U[north, 13, 0]" in self.cluster.run("", "logs", job))

    def test_a_job_fails_for_good_beyond_its_limit_of_dead_letters(self) -> None:
        settings = "SET 'table.exec.on-error' = 'dead-letters'; SET 'pipeline.max-dead-letters' = '2';"
        job = self.submit(f"{settings} INSERT INTO o SELECT '', CAST(shop AS BIGINT), 0 FROM orders", f"--checkpoint-dir={folder()}")
        wait_until(lambda: "2 so far" in self.cluster.run("read", "list"))

        (self.input / "2").write_text(f"south,1,{NOON}\n")
        wait_until(lambda: self.cluster.get(f"jobs/{job}/end"))
        summary = self.cluster.get(f"jobs/{job}/summary")
        self.assertEqual((summary["status"], summary["attempt"]), ("FAILED", 1))
        self.assertRegex(summary["error"], "too many records: 3, .* pipeline.max-dead-letters is 2")

    def test_a_script_tunes_rocksdb_and_the_cluster_lists_its_backend(self) -> None:
        tuned = {"block.blocksize": "4096", "block.cache-size": "32 m", "bloom-filter.bits-per-key": "12.0"}
        tuned |= {"writebuffer.size": "8 mebibytes", "column-families": "own, other"}
        settings = "".join(f"SET 'state.backend.rocksdb.{name}' = '{value}';" for name, value in tuned.items())
        (self.input / "2").write_text("".join(f"{number},1,{NOON}\n" for number in range(50_000)))
        script = f"{settings} CREATE TABLE b (shop STRING, x BIGINT, y BIGINT) WITH ('connector' = 'blackhole'); {TOTALS}"
        job = self.submit(script.replace("INTO o", "INTO b"), "--state-backend=rocksdb", "--state-memory=1", f"--state-dir={folder()}")

        wait_until(lambda: "rocksdb" in [(backend["state"] or {}).get("kind") for backend in self.cluster.get("state-backends")])
        [backend] = self.cluster.get("state-backends")
        self.assertEqual((backend["job"], backend["taskmanager"]), (job, self.cluster.get("taskmanagers")[0]["id"]))
        self.assertGreater(backend["state"]["bytes"], 0)
        self.assertIn("estimated_keys", backend["state"]["rocksdb"])

        used = self.cluster.get(f"jobs/{job}")["settings"]["state"]["rocksdb"]
        names = ["write_buffer_size", "block_size", "cache_size", "bloom_bits_per_key", "column_families"]
        self.assertEqual([used[name] for name in names], [8 << 20, 4096, 32 << 20, 12, ["own", "other"]])
        with urllib.request.urlopen(f"{self.leader()}/metrics") as answer:
            series = [line for line in answer.read().decode().splitlines() if line.startswith("tidegate_state_")]
        self.assertEqual({'job_name="b"' in line for line in series}, {True})

    def leader(self) -> str:
        return str(next(member["url"] for member in self.cluster.get("members") if member["leader"]))

    def test_a_removed_token_loses_its_streams_and_the_audit_log_names_orders(self) -> None:
        job = self.submit(TOTALS)
        self.cluster.await_running(job)
        headers = {"Authorization": f"Bearer {self.cluster.tokens['submit']}"}
        urls = [f"{url}/tidegate/v1/{path}" for url in JOBMANAGERS for path in ("live", f"jobs/{job}/live")]
        streams = [urllib.request.urlopen(urllib.request.Request(url, headers=headers)) for url in urls]
        self.cluster.run("", "token", "remove", "submit")
        for stream in streams:
            with stream:
                self.assertLess(sum(line.startswith(b"data") for line in islice(stream, 180)), 50)

        self.cluster.call(f"jobs/{job}/orders", "cancel")
        logs = Path(self.cluster.variables["XDG_STATE_HOME"]).rglob("audit.log")
        lines = [json.loads(line) for log in logs for line in log.read_text().splitlines()]
        self.assertEqual([line["order"] for line in lines if "order" in line], ["submit", "cancel"])

    def test_the_commands_of_the_manual_print_what_it_says(self) -> None:
        self.assertTrue(shutil.which("jq"), "could not test the commands of the manual: install jq")
        page = (ROOT / "docs/cluster/curl.md").read_text().replace("http://127.0.0.1:8081", JOBMANAGERS[1])
        commands, printed = ("".join(re.findall(f"```{kind}\n(.*?)```", page, re.DOTALL)) for kind in ("sh", "text"))
        variables = {**self.cluster.variables, "PATH": f"{PROGRAMS}:{self.cluster.variables['PATH']}"}
        place = folder()
        (place / "bottlenecks").symlink_to(PROGRAMS / "examples/bottlenecks")

        for _ in range(2):
            output = subprocess.check_output(["bash", "-ec", commands], cwd=place, env=variables, timeout=TIMEOUT_SECONDS)
            self.assertEqual(output.decode(), printed)


class WithoutProgram(unittest.TestCase):
    def test_the_answer_says_how_to_install_it(self) -> None:
        alone = Path(shutil.copy(PROGRAMS / "tidegate", folder())).parent
        status, text = Cluster(self, alone).call("sql", {"action": "check", "script": TOTALS})
        self.assertEqual((status, "make install-sql" in text), (409, True), text)
