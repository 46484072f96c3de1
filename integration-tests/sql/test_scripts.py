"""The statements around a query: settings, names, LIKE, hints, reports, and jobs in turn."""

import re
import unittest

from engines import answer, attempt, counted, files, folder, run, saved
from test_edits import run_until


def numbers(name: str, end: int = 3, start: int = 1) -> str:
    return f"""CREATE TABLE {name} (n INT) WITH ('connector' = 'datagen',
        'fields.n.kind' = 'sequence', 'fields.n.start' = '{start}', 'fields.n.end' = '{end}');"""


T = numbers("t")
OUT = "CREATE TABLE o (n BIGINT) WITH ('connector' = 'print');"
TOPIC = "'connector' = 'kafka', 'topic' = 't', 'properties.bootstrap.servers' = '127.0.0.1:9'"
INSERT = "INSERT INTO o VALUES (1);"
TTL = "SET table.exec.state.ttl"
FOLDERS = "SET table.exec.sink.partition-folders"


class Refusing(unittest.TestCase):
    def assert_refused(self, cases: dict[str, str], *options: str) -> None:
        for script, words in cases.items():
            with self.subTest(script):
                self.assertIn(words, attempt(script, "--check", *options).stderr.partition("error: ")[2])


class Settings(Refusing):
    def test_options_are_reset_and_names_filtered(self) -> None:
        limited = T + "ALTER TABLE t SET ('number-of-rows' = '1'); ALTER TABLE t RESET ('number-of-rows');"
        self.assertEqual(answer(limited + "SELECT count(*) FROM t"), counted([[3]]))

        for condition, names in {"LIKE 't%'": ["t"], "LIKE 'T'": [], "ILIKE 'T'": ["t"], "NOT LIKE 't'": ["o"]}.items():
            self.assertEqual(run(f"{T} {OUT} SHOW TABLES {condition}").splitlines()[2:], names)
        self.assertIn("generic_in_memory", run("DESCRIBE CATALOG EXTENDED default_catalog"))

    def test_they_reach_the_job_under_any_name(self) -> None:
        state = folder()
        script = f"""SET execution.type=batch; SET state.checkpoints.dir = file://{state}; SET pipeline.name=my job;
            SET 'state.backend' = 'filesystem'; SET 'execution.checkpointing.mode' = 'exactly_once';
            SET restart-strategy.type = fixed-delay; SET restart-strategy.fixed-delay.attempts = 2;
            SET restart-strategy.fixed-delay.delay = 10ms; SET taskmanager.memory.process.size = 1g; {T} {OUT}"""
        ended = attempt(script + "INSERT INTO o SELECT sum(n) FROM t; RESET")

        self.assertEqual(ended.stdout, "+I[6]\n", ended.stderr)
        self.assertIn("'taskmanager.memory.process.size' has no effect", ended.stderr)
        self.assertTrue(list(state.glob("my*job/chk-*")))

    def test_reset_takes_one_back(self) -> None:
        script = f"SET execution.type=batch; RESET 'execution.runtime-mode'; {T} {OUT} INSERT INTO o SELECT sum(n) FROM t"
        self.assertIn("+U[6]", run(script))

    def test_rows_without_a_required_value_can_be_dropped(self) -> None:
        script = f"{T} {OUT.replace('BIGINT', 'BIGINT NOT NULL')} INSERT INTO o SELECT NULLIF(n, 2) FROM t"
        self.assertIn("can't be NULL", attempt(script).stderr)
        self.assertCountEqual(run("SET table.exec.sink.not-null-enforcer=DROP;" + script).split(), ["+I[1]", "+I[3]"])

    def test_an_interval_without_a_folder(self) -> None:
        start = "SET 'execution.checkpointing.interval' = '1s';" + T
        ended = attempt(f"{start} {OUT} INSERT INTO o SELECT n FROM t WHERE n = 1")
        self.assertEqual(ended.stdout, "+I[1]\n")
        self.assertIn("temporary folder", ended.stderr)

        once = f"{TOPIC}, 'format' = 'json', 'sink.semantic' = 'exactly-once', 'sink.transactional-id-prefix' = 'x'"
        log = "'connector' = 'postgres-cdc', 'url' = 'postgresql://127.0.0.1:9/x', 'table-name' = 'x'"
        self.assert_refused({f"{start} CREATE TABLE o WITH ({once}) AS SELECT * FROM t": "'o' would lose or repeat"})
        self.assert_refused({f"{start} CREATE TABLE c (n INT PRIMARY KEY) WITH ({log}); SELECT * FROM c": "'c' would lose"})
        self.assert_refused({f"{start} SELECT 1": "all processes share"}, "--workers=1")

    def test_a_setting_after_a_query_gets_a_warning(self) -> None:
        for script in [
            f"{INSERT} {TTL} = 1h; {TTL} = 2h; {INSERT}",
            f"{TTL} = 7d; {INSERT} {TTL} = 0",
            f"SET table.exec.dead-letters.path = a; {INSERT} SET table.exec.dead-letters.path = b; {INSERT}",
            f"SET table.exec.join-plan = 'by-keys'; {INSERT} SET table.exec.join-plan = 'as-written'; {INSERT}",
            f"SET execution.runtime-mode = streaming; {INSERT} SET execution.runtime-mode = batch; {INSERT}",
        ]:
            ended = attempt(OUT + script, "--check")
            self.assertEqual((ended.returncode, ended.stderr.count("also applies to the queries before its SET")), (0, 1))

    def test_a_setting_that_no_query_sees_changes_nothing(self) -> None:
        for rest in [f"RESET; {TTL} = 7d; {INSERT}", f"{TTL} = 1s; RESET table.exec.state.ttl", "SET table.local-time-zone = CET; RESET"]:
            ended = attempt(f"{OUT} {TTL} = 7d; {INSERT} {rest}", "--check")
            self.assertEqual((ended.returncode, ended.stderr.count("ttl")), (0, 0), rest)

    def test_a_reset_between_two_queries_is_named(self) -> None:
        rest = f"{INSERT}\nRESET; SET pipeline.name = x; {INSERT}"
        self.assertRegex(attempt(f"{OUT} {TTL} = 7d; {rest}", "--check").stderr, "line 1, .* only one")
        self.assertIn("the RESET of", attempt(f"{OUT} SET execution.runtime-mode = batch; {rest}", "--check").stderr)

    def test_a_second_value_is_reported_once_at_its_line(self) -> None:
        for value, words in {"1s": "only one", "soon": "invalid"}.items():
            script = f"{OUT} {TTL} = 7d; {INSERT}\n{TTL} = {value};\nSET pipeline.name = x; {INSERT}"
            errors = attempt(script, "--check").stderr
            self.assertEqual(re.findall(r"line (\d+).*?(only one|invalid)", errors), [("2", words)])

    def test_what_would_change_answers_is_refused(self) -> None:
        def reading(options: str) -> str:
            return f"CREATE TABLE k (s STRING) WITH ({TOPIC}, {options}); SELECT * FROM k"

        self.assert_refused({
            "SET execution.checkpointing.intervall = 1s; SELECT 1": "did you mean 'execution.checkpointing.interval'",
            "SET table.exec.emit.early-fire.enabled = true; SELECT 1": "use CUMULATE",
            f"SET table.local-time-zone = Asia/Tokyo; {OUT} INSERT INTO o VALUES (1); RESET; SELECT 1": "only one time zone",
            "SET table.exec.source.cdc-events-duplicate = true;" + reading("'format' = 'debezium-json'"): "needs a PRIMARY KEY",
            "SET table.exec.future = true; SELECT 1": "unknown option",
            "SET execution.savepoint.path = /x; SELECT 1": "--restore",
            "SET s3.secret-key = x; SELECT 1": "AWS_",
            "SET execution.checkpointing.mode = twice; SELECT 1": "AT_LEAST_ONCE",
            "SET pipeline.name = x\nSELECT 1": "then a semicolon",
            "SET table.local-time-zone = Mars; SELECT 1": "America/New_York",
            "SELECT 1; SET table.local-time-zone = CET": "only one time zone",
            f"{OUT} {TTL} = 7d; {INSERT} {TTL} = 1s; {INSERT}": "only one 'table.exec.state.ttl'",
            f"{OUT} {FOLDERS} = true; {INSERT} {FOLDERS} = false; {INSERT}": "only one 'table.exec.sink.partition-folders'",
            "SELECT first_value(1) RESPECT NULLS OVER ()": "FIRST_VALUE doesn't take RESPECT NULLS",
            reading("'value.format' = 'csv', 'value.csv.quote-character' = '|'"): "read the lines as 'raw'",
            reading("'format' = 'raw', 'raw.charset' = 'GBK'"): "DECODE",
            reading("'format' = 'raw', 'properties.ssl.truststore.location' = 'a.jks'"): "keytool",
        })  # fmt: skip


class Names(Refusing):
    def test_databases_and_catalogs_divide_names(self) -> None:
        script = f"""{T} CREATE DATABASE d; USE d; {numbers("t", 10, 10)} CREATE CATALOG c WITH ('type' = 'hive');
            USE CATALOG c; {numbers("t", 100, 100)} CREATE VIEW v AS SELECT t.n FROM t; USE default_catalog.d;
            SELECT sum(n) FROM (SELECT * FROM t UNION ALL SELECT * FROM default_database.t UNION ALL SELECT * FROM c.`default`.v)"""
        self.assertEqual(answer(script), counted([[116]]))

    def test_default_parts_are_not_in_uids(self) -> None:
        def script(prefix: str, rows: str) -> str:
            followed = files(saved(rows, "rows.csv"), "csv", ", 'source.monitor-interval' = '50 ms'")
            return f"CREATE TABLE {prefix}e (n INT) {followed} {OUT} INSERT INTO {prefix}o SELECT sum(n) FROM {prefix}e"

        stopped = run_until(script("", "1\n"), ["+I[1]"])
        run_until(script("default_catalog.default_database.", "2\n"), ["+U[3]"], f"--restore={stopped}")

    def test_a_query_keeps_the_table_that_is_dropped_after_it(self) -> None:
        insert = "INSERT INTO o SELECT n FROM t;"
        script = f"DROP TABLE IF EXISTS t; {OUT} {numbers('t', 1)} {insert} DROP TABLE t; {numbers('t', 5, 5)} {insert}"
        self.assertCountEqual(run(script).split(), ["+I[1]", "+I[5]"])

    def test_like_alter_and_hints(self) -> None:
        for statements, total in {
            "CREATE TABLE u (m AS n * 10) WITH ('fields.n.end' = '4') LIKE t; SELECT sum(m) FROM u": 100,
            "CREATE TABLE u (m AS 1) LIKE t; CREATE TABLE v (m AS 2) LIKE u (OVERWRITING GENERATED); SELECT sum(m) FROM v": 6,
            f"CREATE TABLE u {files(saved('9', 'a.csv'), 'csv')[:-1]} LIKE t (EXCLUDING ALL); SELECT n FROM u": 9,
            "CREATE VIEW a AS SELECT 1; CREATE VIEW b AS SELECT 1; CREATE VIEW c AS SELECT * FROM b; DROP VIEW a; SELECT * FROM c": 1,
            "ALTER TABLE t SET ('fields.n.end' = '4'); ALTER TABLE t ADD m AS -n; ALTER TABLE t RENAME TO u; SELECT sum(m) FROM u": -10,
            "SELECT sum(t.n) FROM t /*+ OPTIONS('fields.n.start' = '3') */ JOIN t u ON t.n = u.n + 2": 3,
        }.items():
            self.assertEqual(answer(T + statements), counted([[total]]), statements)
        self.assertEqual(run(OUT + "INSERT INTO o /*+ OPTIONS('print-identifier' = 'x') */ VALUES (1)"), "x> +I[1]\n")

    def test_a_renamed_table_stays_in_its_database(self) -> None:
        start = f"CREATE DATABASE d; CREATE DATABASE e; {numbers('d.a')}"
        for new, name in {"b": "d.b", "e.b": "e.b", "default_catalog.default_database.b": "b"}.items():
            self.assertEqual(answer(f"{start} ALTER TABLE d.a RENAME TO {new}; SELECT sum(n) FROM {name}"), counted([[6]]))
        self.assert_refused({f"{start} ALTER TABLE d.a RENAME TO b; SELECT * FROM b": "unknown table"})

    def test_drop_temporary_leaves_other_names(self) -> None:
        drop = "DROP TEMPORARY TABLE IF EXISTS t;"
        temporary = numbers("t", 1).replace("TABLE", "TEMPORARY TABLE")
        for statements, total in {
            T + drop: 6,
            T + drop + temporary: 1,
            T + drop + temporary + drop + T + drop: 6,
            "CREATE VIEW t AS SELECT 2 AS n; DROP TEMPORARY VIEW IF EXISTS t;": 2,
        }.items():
            self.assertEqual(answer(statements + "SELECT sum(n) FROM t"), counted([[total]]), statements)

        changed = "ALTER TABLE t ADD m AS 1; ALTER TABLE t RENAME TO u; ALTER TABLE u RENAME TO t;"
        self.assert_refused({f"{temporary} {between} {drop} SELECT * FROM t": "unknown table" for between in ("", changed)})

    def test_user_functions_are_those_that_a_script_declares(self) -> None:
        declared = "CREATE FUNCTION upper AS 'x.Upper'; CREATE TEMPORARY FUNCTION lower AS 'x.Lower';"
        for statements, names in {
            "SHOW USER FUNCTIONS": [],
            declared + "SHOW USER FUNCTIONS": ["lower", "upper"],
            declared + "SHOW USER FUNCTIONS IN default_database LIKE 'u%'": ["upper"],
            declared + "DROP FUNCTION upper; SHOW USER FUNCTIONS": ["lower"],
        }.items():
            self.assertEqual(run(statements).splitlines()[2:], names)

    def test_quit_ends_a_script(self) -> None:
        for end in ("QUIT", "exit;", "QUIT; SELECT 2; nonsense"):
            self.assertEqual(answer(f"SELECT 1; {end}"), counted([[1]]))

    def test_mistakes(self) -> None:
        self.assert_refused({
            f"{T} CREATE TABLE u (n INT) LIKE t": "both tables have the column 'n'",
            f"{T} CREATE TABLE u WITH ('fields.n.end' = '4') LIKE t (INCLUDING OPTIONS)": "add (OVERWRITING OPTIONS)",
            f"{T} SELECT /*+ OPTIONS('a' = 'b') */ * FROM t": "belongs to no table",
            f"{T} SELECT * FROM t /*+ OPTIONS(a) */": "invalid hint",
            f"{T} DROP TABLE t; SELECT * FROM t": "unknown table 't'",
            f"CREATE DATABASE d; {numbers('d.t')} DROP DATABASE d CASCADE; SELECT * FROM d.t": "no such database",
            f"{OUT} INSERT OVERWRITE o VALUES (1)": "can't replace",
            f"{T} DROP VIEW t": "use DROP TABLE",
            f"{T} CREATE VIEW v AS SELECT * FROM t /*+ OPTIONS('fields.n.end' = '4') */; ALTER TABLE t ADD m AS 1; SELECT * FROM v": "create it again",
            "CREATE VIEW v AS SELECT 1; CREATE VIEW w AS SELECT * FROM v; DROP VIEW v; DESCRIBE w": "'w' reads 'v'",
            f"{T} ALTER TABLE t ADD n STRING": "have the column 'n'",
            "USE nowhere": "unknown database",
            "CREATE CATALOG c; DROP CATALOG c; USE CATALOG c": "unknown catalog",
            "CREATE CATALOG p WITH ('type' = 'paimon'); CREATE TABLE p.d.t (n INT); SELECT * FROM p.d.t": "can't store tables",
        })  # fmt: skip

    def test_all_statements_are_checked_and_consequences_left_out(self) -> None:
        script = f"""SET nothing = 1;
            CREATE TABLE broken (n INTT);
            CREATE VIEW v AS SELECT * FROM broken; {OUT} INSERT INTO o SELECT * FROM v;
            CREATE TABLE k (n INT) WITH ('connector' = 'mysql-cdc');
            INSERT INTO o VALUES ('text');
            SELECT * FROM k"""
        self.assertEqual(re.findall(r"error: line (\d)", attempt(script, "--check").stderr), list("1245"))


class Jobs(Refusing):
    def test_queries_that_end_run_in_turn(self) -> None:
        script = f"""{T} CREATE TABLE f {files(folder(), "json")[:-1]} AS SELECT n, TO_TIMESTAMP_LTZ(0, 3) AS ts FROM t;
            INSERT INTO f (n) VALUES (4); SELECT sum(n) AS s FROM f;
            SET table.local-time-zone = Asia/Tokyo; SELECT FROM_UNIXTIME(0, 'H') AS h"""
        self.assertEqual(run(script, "--format=csv").split(), ["s", "10", "h", "9"])

        self.assert_refused({"CREATE TABLE e (n INT) WITH ('connector' = 'datagen'); SELECT * FROM e; SELECT 1": "never ends"})
        self.assert_refused({"SELECT 1; SELECT 2": "can't resume"}, f"--checkpoint-dir={folder()}")

    def test_partitions_become_folders(self) -> None:
        for name in ("csv", "json", "avro", "parquet"):
            place = folder()
            table = f"CREATE TABLE f (d DATE, n INT, s STRING) PARTITIONED BY (d, s) {files(place, name)}"
            run(f"""{table} INSERT INTO f VALUES (TIMESTAMP '2024-02-29 10:00:00', 1, 'a/b');
                INSERT INTO f PARTITION (d = '2024-03-01') VALUES (2, NULL)""")

            folders = sorted(str(part.parent.relative_to(place)) for part in place.rglob("part-*"))
            self.assertEqual(folders, ["d=2024-02-29/s=a%2Fb", "d=2024-03-01/s=__HIVE_DEFAULT_PARTITION__"])
            self.assertEqual(answer(f"CREATE TABLE f (n INT) {files(place / '*/*/part-*', name)} SELECT n FROM f"), counted([[1], [2]]))
            self.assertEqual(answer(table + "SELECT * FROM f"), counted([["2024-02-29", 1, "a/b"], ["2024-03-01", 2, None]]))
            self.assertEqual(answer(table + "SELECT count(s) FROM f"), counted([[1]]))

        flat = f"CREATE TABLE f (d INT, n INT) PARTITIONED BY (d) {files(saved('1', 'a.csv'), 'csv')} SELECT n FROM f"
        self.assertIn("none is named d=..", attempt(flat).stderr)

    def test_a_written_value_is_no_comment(self) -> None:
        place = files(folder(), "csv", ", 'csv.allow-comments' = 'true'")
        script = f"CREATE TABLE f (s STRING) PARTITIONED BY (s) {place} INSERT INTO f VALUES ('#1'); SELECT * FROM f"
        self.assertEqual(answer(script), counted([["#1"]]))
        self.assert_refused({script + "; INSERT INTO f VALUES ('b')": "next to each other"})

    def test_lists_and_texts_are_compared_by_value(self) -> None:
        query = """SELECT (a, b) = (1, b), (a, b) <> (2, 1), (a, b) NOT IN ((1, 2), (3, 4)), (a, a) IN ((0, 1), (1, 1)), s > a
            FROM (VALUES (1, CAST(NULL AS INT), '1.5')) v (a, b, s)"""
        self.assertEqual(answer(query), counted([[None, True, None, True, True]]))

    def test_each_joined_row_draws_its_own_number(self) -> None:
        for joined in ("t JOIN u ON t.n = SIGN(u.n) WHERE", "t JOIN u ON t.n = SIGN(u.n) AND", "t, UNNEST(SPLIT(REPEAT(',', 999), ',')) WHERE"):
            query = f"{numbers('t', 1)} {numbers('u', 1000)} SELECT count(*) BETWEEN 1 AND 999 FROM {joined} RAND() < 0.5"
            self.assertEqual(answer(query), counted([[True]]), joined)

    def test_an_edit_cant_unnest_what_was_not_stored(self) -> None:
        followed = files(saved('{"n":1,"tags":[2]}\n', "rows.json"), "json", ", 'source.monitor-interval' = '50 ms'")
        start = f"""CREATE TABLE e (n INT, tags ARRAY<INT>) {followed} {OUT}
            CREATE VIEW v AS SELECT a.n, b.tags FROM e a JOIN e b ON a.n = b.n; INSERT INTO o SELECT n FROM v"""
        stopped = run_until(start, ["+I[1]"])
        self.assertIn("stored right row", attempt(start + ", UNNEST(tags)", f"--restore={stopped}").stderr)

    def test_options_of_formats(self) -> None:
        commented = files(saved("# a, b\n1\x012\n", "a.csv"), "csv", r", 'csv.allow-comments' = 'true', 'csv.field-delimiter' = '\u0001'")
        self.assertEqual(answer(f"CREATE TABLE f (a INT, b INT) {commented} SELECT * FROM f"), counted([[1, 2]]))

        for mode, expected in {"DROP": '{"m":{}}\n', "LITERAL": '{"m":{"?":1}}\n'}.items():
            place = folder()
            options = f""", 'json.encode.ignore-null-fields' = 'true', 'json.fail-on-missing-field' = 'true',
                'json.map-null-key.mode' = '{mode}', 'json.map-null-key.literal' = '?'"""
            table = f"CREATE TABLE f (n INT, m MAP<STRING, INT>) {files(place, 'json', options)}"
            run(table + "INSERT INTO f VALUES (NULL, MAP[CAST(NULL AS STRING), 1])")
            self.assertEqual("".join(part.read_text() for part in place.glob("part-*")), expected)
        self.assertEqual(answer(table + "SELECT m['?'] FROM f"), counted([[1]]))
        self.assertIn("missing field `n`", attempt(table + "SELECT * FROM f").stderr)
