"""Tables in Redis, with a server for each test."""

import json
import subprocess
import unittest

from engines import answer, attempt, counted, files, folder, run, run_through_kill, saved, wait_until
from test_connectors import COLUMNS, NESTED, VALUES

JOIN = "JOIN r FOR SYSTEM_TIME AS OF PROCTIME() ON"
PAIR = "k BIGINT PRIMARY KEY, v BIGINT"


def numbers(lines: list[int]) -> str:
    return "CREATE TABLE e (n BIGINT) " + files(saved("\n".join(map(str, lines)), "numbers.csv"), "csv")


class WithRedis(unittest.TestCase):
    def setUp(self) -> None:
        super().setUp()
        self.socket = folder() / "redis"
        command = ["redis-server", "--port", "0", "--unixsocket", str(self.socket), "--save", ""]
        server = self.enterContext(subprocess.Popen(command, stdout=subprocess.DEVNULL, cwd=self.socket.parent))
        self.addCleanup(server.kill)
        wait_until(lambda: self.ask("PING") == "PONG")

    def ask(self, commands: str) -> str:
        client = ["redis-cli", "-s", str(self.socket)]
        return subprocess.run(client, input=commands, capture_output=True, text=True, check=False).stdout.strip()

    def table(self, columns: str, more: str = "") -> str:
        return f"CREATE TABLE r ({columns}) WITH ('connector' = 'redis', 'address' = 'unix://{self.socket}'{more});"


class Redis(WithRedis):
    def test_all_types_come_back(self) -> None:
        columns = f"{COLUMNS}{NESTED[0]}, digits BYTES, code STRING, PRIMARY KEY (i, s, d) NOT ENFORCED"
        values = f"{VALUES}{NESTED[1]}, x'D76DF8', '1.50'"
        file = f"CREATE TABLE e ({columns}) {files(folder(), 'json')}"
        run(f"{file} INSERT INTO e SELECT {values}")

        for form in ["json", "hash"]:
            tables = file + self.table(columns, f", 'format' = '{form}', 'target.key_prefix' = '{form}:'")
            run(f"{tables} INSERT INTO r SELECT * FROM e")
            found = run(f"{tables} SELECT r.* FROM e {JOIN} e.d = r.d AND e.i = r.i AND e.s = r.s")
            self.assertEqual(found, run(f"{file} SELECT * FROM e"))
        self.assertEqual(self.ask("KEYS hash:*"), 'hash:1:a,"b:2024-02-29')

    def test_counts_are_set_and_deleted_through_a_kill(self) -> None:
        options = ", 'format' = 'raw', 'target.ttl_secs' = '9000', 'sink.wait-for-checkpoint' = 'false'"
        tables = numbers(list(range(3001))) + self.table(PAIR, options)
        counts = "SELECT n % 3, count(*) FROM e GROUP BY n % 3 HAVING count(*) <= 1000"
        run_through_kill(f"{tables} INSERT INTO r {counts}", rate=100)

        self.assertEqual(self.ask("EXISTS 0\nGET 1\nGET 2").split(), ["0", "1000", "1000"])
        self.assertGreater(int(self.ask("TTL 1")), 8000)

    def test_a_kill_leaves_no_key_of_an_earlier_top(self) -> None:
        other = numbers(list(range(1, 3000, 2))).replace("TABLE e", "TABLE f")
        tables = numbers(list(range(0, 3000, 2))) + other + self.table(PAIR, ", 'target.key_prefix' = 'top:'")
        ranked = "SELECT n, ROW_NUMBER() OVER (ORDER BY n DESC) AS p FROM (SELECT n FROM e UNION ALL SELECT n FROM f)"
        run_through_kill(f"{tables} INSERT INTO r SELECT n, n FROM ({ranked}) WHERE p <= 2", rate=100)

        self.assertEqual(sorted(self.ask("KEYS top:*").split()), ["top:2998", "top:2999"])

    def test_a_sink_that_writes_at_once_takes_over_waiting_rows(self) -> None:
        options = [f"--checkpoint-dir={folder()}", "--restore=latest"]
        copy = f"{numbers([7])} INSERT INTO r SELECT n, n FROM e"
        for waits in ["true", "false"]:
            run(self.table(PAIR, f", 'sink.wait-for-checkpoint' = '{waits}'") + copy, *options)
            self.assertEqual(self.ask("DEL 7"), "1")

    def test_the_waiting_rows_of_a_golden_checkpoint_are_written(self) -> None:
        self.ask("SET 1 old")
        restore = ["--restore=integration-tests/tests/golden/stores/chk-1", "--allow-non-restored-state"]
        run(self.table(PAIR) + "INSERT INTO r VALUES (9, 9)", *restore)

        self.assertEqual(self.ask("EXISTS 1\nGET 2").split(), ["0", '{"k":2,"v":1}'])

        other = self.table(PAIR, ", 'format' = 'hash', 'target.key_prefix' = 'new:'")
        run(other + "INSERT INTO r VALUES (9, 9)", *restore)
        self.assertEqual(self.ask("HGET new:2 v"), "1")

    def test_a_job_with_waiting_rows_refuses_another_table(self) -> None:
        options = [f"--checkpoint-dir={folder()}", "--restore=latest"]
        table = self.table(PAIR, ", 'sink.wait-for-checkpoint' = 'true', 'target.key_prefix' = 'old:'")
        script = f"{table} {numbers([7])} INSERT INTO r SELECT n, n FROM e"

        run(script, *options)
        self.assertIn("its table was 'old:'", attempt(script.replace("'old:'", "'new:'"), *options).stderr)

    def test_values_of_others_are_found_or_put_aside(self) -> None:
        self.ask("HSET 1 v 1\nHSET 2 v 007 more x\nHSET 3 v many")
        query = f"{numbers([1, 2, 3, 4])} SELECT k, v FROM e {JOIN} k = n"
        hashes = self.table(PAIR, ", 'format' = 'hash'")
        self.assertIn("'3' in Redis: field 'v'", attempt(hashes + query).stderr)

        letters = folder() / "letters"
        policy = f"SET 'table.exec.on-error' = 'dead-letters'; SET 'table.exec.dead-letters.path' = '{letters}';"
        self.assertEqual(answer(policy + hashes + query), counted([[1, 1], [2, 7]]))
        self.assertEqual(json.loads(letters.read_text())["raw"], '{"v":"many"}')
        self.assertEqual(answer(f"{policy} {hashes} {query} AND v = n"), counted([[1, 1]]))

    def test_the_cache_follows_the_options_of_flink(self) -> None:
        partial = "'lookup.cache' = 'PARTIAL', 'lookup.partial-cache.max-rows' = '100'"
        older = "'lookup.cache.max-rows' = '100', 'lookup.cache.ttl' = '1 h'"
        is_kept = {
            "'lookup.cache' = 'NONE', 'lookup.max-retries' = '0', 'outage-timeout' = '1 h'": False,
            "'lookup.cache' = 'FULL'": False,
            partial: True,
            f"{partial}, 'lookup.partial-cache.expire-after-write' = '0'": False,
            f"{partial}, 'lookup.partial-cache.expire-after-access' = '0'": False,
            f"{partial}, 'lookup.partial-cache.cache-missing-key' = 'false'": False,
            older: True,
            f"{older}, 'lookup.cache.caching-missing-key' = 'false'": False,
            "'lookup.cache.max-rows' = '-1'": False,
        }
        query = f"{numbers([1] * 3000)} SELECT v FROM e {JOIN} k = n"

        for options, expected in is_kept.items():
            self.ask("CONFIG RESETSTAT")
            run(self.table(PAIR, f", {options}") + query, "--parallelism=1")
            # The check before the start and the subtask's connection ask for one key each.
            self.assertEqual("cmdstat_get:calls=3," in self.ask("INFO commandstats"), expected, options)

    def test_mistakes_are_refused(self) -> None:
        insert = "INSERT INTO r VALUES (1, 2)"
        owner = self.table(PAIR, ", 'target.key_prefix' = 'a:', 'sink.owns-table' = 'true'")
        inner = self.table(PAIR, ", 'target.key_prefix' = 'a:b:'").replace("TABLE r", "TABLE s")
        refusals = {
            f"{owner} {inner} {insert}; INSERT INTO s VALUES (1, 2)": "would delete the keys of 'into s'",
            self.table("k INT, v INT") + insert: "needs a key",
            self.table(f"{PAIR}, w INT", ", 'format' = 'raw'") + insert: "a single column beside",
            self.table(PAIR, ", 'target.ttl_secs' = '0'") + insert: "from 1 on",
            self.table(PAIR, ", 'cluster.addresses' = 'x'") + insert: "either 'address' or",
            self.table(PAIR, ", 'username' = 'job', 'password' = 'x'") + insert: "check the user and the password",
            self.table(PAIR, ", 'ssl.certificate.location' = 'no.pem'") + insert: "no.pem: No such file",
            self.table(PAIR) + "SELECT * FROM r": "can only be read by its key",
            f"{self.table(PAIR)} {numbers([1])} SELECT k FROM e {JOIN} v = n": "its whole PRIMARY KEY (k)",
        }
        for script, words in refusals.items():
            self.assertIn(words, attempt(script).stderr)
