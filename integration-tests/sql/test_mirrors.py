"""Copies and results follow a table of PostgreSQL also where its log doesn't tell what has happened."""

from engines import answer, attempt, counted, folder, wait_until
from test_changes import PAIRS, UPSERTS, WithTables, postgres, query
from test_connectors import drop_slot, sql
from test_redis import WithRedis

OWNED = "'sink.owns-table' = 'true'"


def declare(name: str, columns: str, connector: str, table: str, *options: str) -> str:
    further = "".join(f", {option}" for option in options)
    return f"CREATE TABLE {name} ({columns}) {postgres(connector, table).removesuffix(');')}{further});"


class Mirrors(WithTables):
    def follow(self, script: str, question: str, expected: list[str], *options: str) -> None:
        """Runs a script until a query has its answer."""
        with self.running(script, "--parallelism=2", *options) as job:
            wait_until(lambda: job.poll() is not None or query(question) == expected)
            self.assertIsNone(job.poll(), self.log.read_text())
            self.wait_for_sweep()

    def resume(self) -> str:
        complete = (file.parent for file in self.state.glob("*/chk-*/_metadata"))
        return f"--restore={max(complete, key=lambda path: int(path.name.removeprefix('chk-')))}"

    def test_a_copy_a_count_and_a_topic_follow_a_truncation_and_a_lost_slot(self) -> None:
        source, copy, counts = (self.database(PAIRS) for _ in range(3))
        topic = self.topic("o", PAIRS, UPSERTS)
        both = f"(TABLE {copy} ORDER BY k) UNION ALL (TABLE {counts} ORDER BY k)"

        def script(request: int, *of_sinks: str) -> str:
            return f"""{declare("s", PAIRS, "postgres-cdc", source, f"'scan.read-again' = '{request}'")} {topic}
                {declare("c", PAIRS, "jdbc", copy, *of_sinks)} {declare("n", PAIRS, "jdbc", counts, *of_sinks)}
                INSERT INTO c SELECT * FROM s; INSERT INTO n SELECT v, count(*) FROM s GROUP BY v;
                INSERT INTO o SELECT v, count(*) FROM s GROUP BY v"""

        sql(f"INSERT INTO {source} VALUES (1, 7)")
        self.follow(script(0), both, ["1|7", "7|1"])

        sql(f"TRUNCATE {source}; INSERT INTO {source} VALUES (2, 8), (3, 8)")
        self.assertIn(OWNED, attempt(script(0), self.resume(), f"--checkpoint-dir={folder()}").stderr)
        self.follow(script(0, OWNED), both, ["2|8", "3|8", "8|2"], self.resume())

        drop_slot(source)
        sql(f"DELETE FROM {source} WHERE k = 2")
        self.follow(script(1, OWNED), both, ["3|8", "8|1"], self.resume())
        last = {message.key(): message.value() for message in self.broker.read([self.topics["o"]])}
        self.assertIsNone(last[b'{"k":7}'])

    def test_the_options_and_the_metadata_of_flink(self) -> None:
        source = self.database(PAIRS)
        sql(f"INSERT INTO {source} VALUES (1, 7), (2, 8), (3, 9)")
        parts = (f"'scan.partition.{name}' = '{value}'" for name, value in [("column", "v"), ("num", 4), ("lower-bound", 8), ("upper-bound", 9)])
        self.assertEqual(answer(declare("s", PAIRS, "jdbc", source, *parts) + "SELECT k FROM s"), counted([[2], [3]]))

        self.addCleanup(sql, f"DROP PUBLICATION IF EXISTS tidegate_{source}")
        self.addCleanup(drop_slot, f"tidegate_{source}")
        names = "".join(f", {part}_name STRING METADATA VIRTUAL" for part in ("database", "schema", "table"))
        script = f"""CREATE TABLE {source} ({PAIRS}{names}) WITH ('connector' = 'postgres-cdc', 'url' = '${{TIDEGATE_POSTGRES}}',
            'table-name' = '{source}', 'changelog-mode' = 'upsert', 'debezium.snapshot.mode' = 'initial'); SELECT * FROM {source}"""
        with self.running(script, "--format=csv") as job:
            self.wait_for_line(job, f"3,9,{query('SELECT current_database()')[0]},public,{source}")

    def test_a_new_column_is_filled_in_old_rows(self) -> None:
        wide = f"{PAIRS}, w BIGINT"
        source, copy = self.database(wide), self.database(wide)
        sql(f"INSERT INTO {source} VALUES (1, 2, 3)")

        def script(columns: str) -> str:
            followed = declare("s", columns, "postgres-cdc", source, "'scan.keep-dropped-partitions' = 'true'")
            return f"{followed} {declare('c', columns, 'jdbc', copy)} INSERT INTO c SELECT * FROM s"

        self.follow(script(PAIRS), f"TABLE {copy}", ["1|2|"])
        self.follow(script(wide), f"TABLE {copy}", ["1|2|3"], self.resume())

    def test_values_keep_their_meaning_and_no_key_is_rounded(self) -> None:
        source = self.database("k timestamp PRIMARY KEY, t timetz, j jsonb[]")
        sql(f"""ALTER TABLE {source} REPLICA IDENTITY FULL;
            INSERT INTO {source} VALUES ('2026-03-01 00:00:00.0001', '12:00+05', ARRAY['1.10', '"a"']::jsonb[])""")
        script = declare("s", "k TIMESTAMP(3) PRIMARY KEY, t TIME, j ARRAY<STRING>", "postgres-cdc", source) + "SELECT t, j FROM s"

        self.assertIn("would lose digits", attempt(script, f"--checkpoint-dir={folder()}").stderr)
        with self.running(script.replace("(3)", "(6)"), "--format=json") as job:
            self.wait_for_line(job, r'{"t":"07:00:00","j":["1.10","\"a\""]}')


class Caches(WithRedis, WithTables):
    def test_redis_follows_a_truncation_once_it_is_owned(self) -> None:
        source = self.database(PAIRS)
        sql(f"INSERT INTO {source} VALUES (1, 7)")

        def script(options: str) -> str:
            cache = self.table(PAIRS, f", 'target.key_prefix' = 'pair:'{options}")
            return f"{declare('s', PAIRS, 'postgres-cdc', source)} {cache} INSERT INTO r SELECT * FROM s"

        with self.running(script("")) as job:
            wait_until(lambda: self.ask("KEYS pair:*") == "pair:1")
            self.wait_for_sweep()
            sql(f"TRUNCATE {source}; INSERT INTO {source} VALUES (2, 8)")
            self.wait_for_line(job, OWNED)

        with self.running(script(f", {OWNED}")) as job:
            wait_until(lambda: job.poll() is not None or self.ask("KEYS pair:*") == "pair:2")
            sql(f"TRUNCATE {source}; INSERT INTO {source} VALUES (3, 9)")
            wait_until(lambda: job.poll() is not None or self.ask("KEYS pair:*") == "pair:3")
            self.assertIsNone(job.poll(), self.log.read_text())

    def test_counts_in_redis_follow_a_truncation_without_being_owned(self) -> None:
        source = self.database(PAIRS)
        sql(f"INSERT INTO {source} VALUES (1, 7)")
        cache = self.table(PAIRS, ", 'target.key_prefix' = 'count:'")
        script = f"{declare('s', PAIRS, 'postgres-cdc', source)} {cache} INSERT INTO r SELECT v, count(*) FROM s GROUP BY v"

        with self.running(script) as job:
            wait_until(lambda: self.ask("KEYS count:*") == "count:7")
            sql(f"TRUNCATE {source}; INSERT INTO {source} VALUES (2, 8)")
            wait_until(lambda: job.poll() is not None or self.ask("KEYS count:*") == "count:8")
            self.assertIsNone(job.poll(), self.log.read_text())
