"""Keys whose state continues in pages give the same answers, and tools show each of them as one entry."""

import importlib
import json
import subprocess
import unittest
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import Any

from engines import (
    HERE,
    PROGRAMS,
    Rows,
    applied,
    attempt,
    counted,
    files,
    folder,
    newest_checkpoint,
    run,
    run_through_kill,
    saved,
    wait_until,
)
from test_edits import run_until, script

LITTLE_MEMORY = ("--state-backend=rocksdb", "--state-memory=1")
COUNTS = "(SELECT k, count(*) c, min(v) v FROM e GROUP BY k)"

JOIN = "SELECT l.k, l.v, r.v FROM e l JOIN e r ON l.k = r.k WHERE l.w = 0 AND r.w = 1"
DISTINCT = "SELECT k, count(*), count(DISTINCT v) FROM e GROUP BY k"
JOINED, GROUPS = "q1/join/entries", "q2/entries"


def state(*arguments: object) -> str:
    return subprocess.check_output([PROGRAMS / "tidegate", "state", *map(str, arguments)], text=True)


def exported(savepoint: object, name: str) -> dict[str, Any]:
    path = folder() / "rows.jsonl"
    state("export", savepoint, name, "--to", path)
    return {row["key"]["Text"]: row for row in map(json.loads, path.read_text().splitlines())}


def imported(savepoint: object, name: str, row: object, *options: str) -> Path:
    new = folder() / "new"
    state("import", savepoint, name, saved(json.dumps(row), "rows.jsonl"), "--to", new, *options)
    return new


def printed_through_kill(example: str, *arguments: str) -> str:
    """Returns what the second run prints. By the kill, the first has enough rows for pages."""
    checkpoints = folder()
    command = [f"{PROGRAMS}/examples/{example}", *arguments, "--progress=off", f"--checkpoint-dir={checkpoints}", *LITTLE_MEMORY]
    with subprocess.Popen([*command, "--parallelism=2", "--source-rate=1000", "--checkpoint-interval=200"]) as job:
        try:
            wait_until(lambda: job.poll() is not None or newest_checkpoint(checkpoints) > 6)
        finally:
            job.kill()

    return subprocess.check_output([*command, "--parallelism=3", "--restore=latest"], text=True)


class LargeKeys(unittest.TestCase):
    def test_answers_are_exact_through_a_kill_and_a_rescale(self) -> None:
        rows = [(number * number % 4001, number) for number in range(6000)]
        counts = Counter(key for key, _ in rows)
        least = dict(reversed(rows))
        expected = {
            f"SELECT k, c FROM {COUNTS} q ORDER BY c, k LIMIT 300": sorted(counts.items(), key=lambda row: row[::-1])[:300],
            f"SELECT q.k, c FROM {COUNTS} q JOIN (SELECT * FROM e WHERE v = 5000) r ON q.k / 9999 = r.k / 9999": counts.items(),
            f"SELECT count(DISTINCT c * v), max(v / c) FROM {COUNTS} q": [
                (len({counts[key] * least[key] for key in counts}), max(least[key] // counts[key] for key in counts))
            ],
        }

        text = "".join(f"{key},{value}\n" for key, value in rows)
        job = f"CREATE TABLE e (k BIGINT, v BIGINT) {files(saved(text, 'rows.csv'), 'csv')}"
        outputs = {query: folder() for query in expected}
        for number, (query, output) in enumerate(outputs.items()):
            job += f"CREATE TABLE q{number} (x BIGINT, y BIGINT) {files(output, 'debezium-json')} INSERT INTO q{number} {query};"

        run_through_kill(job, 200, *LITTLE_MEMORY)
        for query, output in outputs.items():
            self.assertEqual(applied(output), counted(expected[query]), query)

    def test_a_top_forgets_rows_only_if_none_can_fall(self) -> None:
        groups = "(SELECT k, count(*) c, min(v) lo, max(v) hi, sum(v) s FROM e GROUP BY k) q"
        ranked = f"SELECT k, c FROM (SELECT k, c, ROW_NUMBER() OVER (PARTITION BY {{}} ORDER BY c DESC, k) n FROM {groups}) WHERE n <= 3"
        rising = [
            f"SELECT k, c FROM {groups} ORDER BY c DESC, k LIMIT 3",
            f"SELECT k, c FROM {groups} WHERE k > 9 ORDER BY hi DESC NULLS LAST, lo NULLS LAST, k LIMIT 3",
            ranked.format("MOD(k, 2)"),
        ]
        falling = [
            f"SELECT k, c FROM {groups} ORDER BY c, k LIMIT 3",
            f"SELECT k, c FROM {groups} ORDER BY lo NULLS FIRST, k LIMIT 3",
            f"SELECT k, c FROM {groups} ORDER BY c DESC, hi NULLS LAST, k LIMIT 3",
            f"SELECT k, c FROM {groups} ORDER BY s DESC NULLS LAST, k LIMIT 3",
            f"SELECT k, c FROM {groups} WHERE c < 9 ORDER BY c DESC, k LIMIT 3",
            f"SELECT c, count(*) n FROM {groups} GROUP BY c ORDER BY n DESC, c LIMIT 3",
            ranked.format("MOD(c, 2)"),
        ]

        dice = Random(1)
        text = "".join(f"{dice.randrange(60)},{dice.choice(['', dice.randrange(-99, 99)])}\n" for _ in range(600))
        path = saved(text, "rows.csv")
        table = f"CREATE TABLE e (k BIGINT, v BIGINT) {files(path, 'csv')}"
        outputs = {query: folder() for query in rising + falling}
        job = table + "".join(
            f"CREATE TABLE o{number} (x BIGINT, y BIGINT) {files(output, 'debezium-json')} INSERT INTO o{number} {query};"
            for number, (query, output) in enumerate(outputs.items())
        )
        run(job, "--parallelism=2")

        peer = importlib.import_module("duckdb").connect()
        peer.execute(f"CREATE TABLE e AS FROM read_csv('{path}', header = false, columns = {{k: BIGINT, v: BIGINT}})")
        for query, output in outputs.items():
            self.assertEqual(applied(output), counted(peer.execute(query).fetchall()), query)

    def test_a_top_of_counts_stores_only_its_result(self) -> None:
        rows = "".join(f"k{number},0,0,1000\n" for number in [*range(100), 99])
        top = "SELECT k, count(*) c, 0 FROM e GROUP BY k ORDER BY c DESC LIMIT 3"
        savepoint = run_until(script(rows, top), ["[k99, 2, 0]"])

        path = folder() / "rows.jsonl"
        state("export", savepoint, "q1/order/entries", "--to", path)
        self.assertEqual(len(json.loads(path.read_text())["value"]["content"]), 3)

        # A column that can fail is accepted until bad rows are skipped, even if that comes in a later run.
        edited = script("new,0,0,1000\n" * 3, top.replace("c, 0", "c, 100 / count(*)"))
        savepoint = run_until(edited, ["[new, 3, 33]"], f"--restore={savepoint}")
        letters = folder() / "letters.jsonl"
        skipping = f"SET 'table.exec.on-error' = 'dead-letters'; SET 'table.exec.dead-letters.path' = '{letters}'; {edited}"
        refused = attempt(skipping, f"--restore={savepoint}", f"--checkpoint-dir={folder()}")
        self.assertIn("has kept only its first rows", refused.stderr)

    def test_maps_in_rust_are_exact_through_a_kill_and_a_rescale(self) -> None:
        for kind in ("sorted-state", "map-state"):
            self.assertEqual(int(printed_through_kill("large_key", kind, "10000").split()[-1]), sum(range(10_000)), kind)

    def test_long_rows_are_exact_through_a_kill_and_a_rescale(self) -> None:
        """Their keys have tails behind much shorter heads than usual."""
        text = "".join(f"{number % 150},{number},{number * 7919 % 3001:x<1500}\n" for number in range(3000))
        job = f"""CREATE TABLE e (k BIGINT, v BIGINT, s STRING, t AS TO_TIMESTAMP_LTZ(v, 3), WATERMARK FOR t AS t - INTERVAL '1' DAY)
            {files(saved(text, "rows.csv"), "csv")}"""
        changing = "(SELECT MOD(v, 2400) id, max(k) k, max(s) s, sum(v) total FROM e GROUP BY MOD(v, 2400))"
        queries = [
            "SELECT a.v, a.s FROM e a JOIN (SELECT k FROM e WHERE v >= 2850) b ON a.k = b.k",
            f"SELECT total, s FROM {changing} a JOIN (SELECT k FROM e WHERE v >= 2850) b ON a.k = b.k",
            "SELECT a.v, a.s FROM e a JOIN e b ON a.k = b.k AND b.t BETWEEN a.t AND a.t + INTERVAL '0.2' SECOND",
            "SELECT v, min(s) OVER (PARTITION BY k ORDER BY t ROWS 3 PRECEDING) FROM e",
            f"SELECT total, s FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY k ORDER BY total) n FROM {changing}) WHERE n <= 3",
            f"SELECT count(DISTINCT s), min(s) FROM {changing} GROUP BY MOD(k, 20)",
        ]

        def results(run_job: Callable[[str], object]) -> list[Rows]:
            outputs = [folder() for _ in queries]
            targets = (f"CREATE TABLE q{number} (x BIGINT, y STRING) {files(output, 'debezium-json')}" for number, output in enumerate(outputs))
            run_job(job + "".join(targets) + "".join(f"INSERT INTO q{number} {query};" for number, query in enumerate(queries)))
            return [applied(output) for output in outputs]

        in_memory = results(lambda text: run(text, "--state-backend=memory"))
        self.assertTrue(all(in_memory))
        self.assertTrue(results(lambda text: run_through_kill(text, 1000, *LITTLE_MEMORY, after=12)) == in_memory)

    def test_maps_of_long_values_keep_their_lengths_through_a_kill_and_a_rescale(self) -> None:
        for kind in ("sorted-state", "map-state"):
            self.assertEqual(printed_through_kill("key_sizes", kind, "6000", "20", "1500"), "", kind)

    def test_tools_read_and_change_a_key_with_long_rows(self) -> None:
        rows = "".join(f"{key:x<1500},{value},0,1000\n" for value in range(400) for key in "ab")
        joined = "SELECT l.k, l.v, r.v FROM e l JOIN e r ON l.w = r.v WHERE r.w = 1"
        savepoint = run_until(script(rows + "last,0,0,1000\n", joined), ["[last, 0, 0]"], *LITTLE_MEMORY)
        self.assertIn(b'"name":"$heads of entries', (Path(savepoint) / "_metadata").read_bytes())
        self.assertNotIn("$heads", state("list", savepoint))

        other = {"key": {"Int": 7}, "value": {"due": None, "content": [[], []]}}
        self.assertNotIn(b'"name":"$heads', (imported(savepoint, JOINED, other) / "_metadata").read_bytes())
        changed = imported(savepoint, JOINED, other, "--merge")
        run_until(script("c,0,1,1000\n", joined), ["x, 399, 0]"], f"--restore={changed}", "--state-backend=memory")

    def test_order_by_merges_its_runs(self) -> None:
        lines = [f"{number * 7919 % 30011},{'x' * 500}" for number in range(30_000)]
        table = saved("\n".join(["n,text", *lines]), "rows.csv")

        printed = run(f"SELECT * FROM '{table}' ORDER BY n", "--format=csv", *LITTLE_MEMORY)
        self.assertTrue(printed.splitlines()[1:] == sorted(lines, key=lambda line: int(line.split(",")[0])))

    def test_tools_read_a_key_with_two_kinds_of_pages(self) -> None:
        history = exported(HERE / "golden/with-pages", "q4/join/entries")["a"]["value"]["content"]
        self.assertEqual((len(history["waiting"]), len(history["versions"])), (40, 40))

    def test_tools_read_and_change_a_key_with_its_pages(self) -> None:
        rows = "".join(f"{key},{value},0,1000\n" for key in "ab" for value in range(500))
        savepoint = run_until(script(rows, JOIN, DISTINCT), ["[a, 500, 500]", "[b, 500, 500]"], *LITTLE_MEMORY)
        self.assertIn(b"$pages of entries", (Path(savepoint) / "_metadata").read_bytes())
        self.assertNotIn("$pages", state("list", savepoint))

        for row in exported(savepoint, JOINED).values():
            left, _ = row["value"]["content"]
            self.assertEqual([stored["row"][1]["Int"] for stored in left], list(range(500)))

        row = exported(savepoint, GROUPS)["a"]
        values, count = row["value"]["content"]["accumulators"][1]["Distinct"]
        values.remove([{"Int": 300}, 1])
        count["Count"] -= 1
        self.assertEqual(len(values), 499)
        self.assertEqual(exported(imported(savepoint, GROUPS, row), GROUPS), {"a": row})

        changed = imported(savepoint, GROUPS, row, "--merge")
        later = script("a,300,1,1000\na,301,1,1000\nb,300,1,1000\n", JOIN, DISTINCT)
        awaited = ["q2> +U[a, 502, 500]", "q2> +U[b, 501, 500]", "q1> +I[b, 499, 300]"]
        run_until(later, awaited, f"--restore={changed}", "--parallelism=3", *LITTLE_MEMORY)
