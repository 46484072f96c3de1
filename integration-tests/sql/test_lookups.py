"""A lookup in PostgreSQL finds the rows of a plain join. LOOKUPS sets the number of random tables, and SEED picks others."""

import os
import random
import subprocess
import unittest

from engines import answer, attempt, counted
from test_connectors import sql, unique

# Each has the type in the database, that in the script, and values for both.
TYPES = [
    ("int", "BIGINT", ["7", "-1", "0"]),
    ("needed", "INT", ["7", "0", "1"]),
    ("numeric(5, 2)", "DECIMAL(10, 3)", ["1.5", "2", "0.01"]),
    ("float8", "DOUBLE", ["0.1234567890123456", "1e300", "0"]),
    ("varchar(3)", "STRING", ["EUR", "ü", "a\\b"]),
    ("email", "STRING", ["a@b", "@", "A@b"]),
    ("boolean", "BOOLEAN", ["true", "false", "true"]),
    ("date", "DATE", ["2026-03-04", "1969-12-31", "2026-04-03"]),
    ("timestamp", "TIMESTAMP(3)", ["2026-03-29 02:30:00", "2026-03-29 03:30:00", "2026-10-25 02:30:00.001"]),
    ("timestamptz", "TIMESTAMP_LTZ(3)", ["2026-03-29 02:30:00", "2026-03-29 11:30:00", "2026-10-25 00:30:00"]),
    ("timestamptz", "STRING", ["2026-03-29T02:30:00+00:00", "2026-03-29T11:30:00+00:00", "2026-10-25T00:30:00+00:00"]),
    ("interval", "STRING", ["1 day", "02:00:00", "-1 days +02:00:00"]),
    ("jsonb", "STRING", ['{"a": 1}', "[1, 2]", "{}"]),
    ("bytea", "BYTES", ["ab", "", "c"]),
]
NAMES = ["id", "number", "content", "part0", "$key", "$row", "found", "line", "date", "Count"]
SETTINGS = [
    "timezone = 'Asia/Tokyo'",
    "datestyle = 'SQL, DMY'",
    "intervalstyle = sql_standard",
    "extra_float_digits = -3",
    "bytea_output = escape",
    "standard_conforming_strings = off",
    "quote_all_identifiers = on",
]
DOMAINS = "CREATE DOMAIN email AS text CHECK (VALUE IS NOT NULL AND VALUE LIKE '%@%'); CREATE DOMAIN needed AS int NOT NULL"
PEOPLE = "CREATE TABLE people (id int PRIMARY KEY, name text); INSERT INTO people VALUES (1, 'Ann'), (2, 'Bo')"
AS_OF = "FOR SYSTEM_TIME AS OF PROCTIME()"


class Lookups(unittest.TestCase):
    def setUp(self) -> None:
        self.name = unique()
        sql(f"CREATE ROLE {self.name} LOGIN SUPERUSER")
        self.addCleanup(sql, f"DROP ROLE {self.name}")
        sql(f"CREATE DATABASE {self.name}")
        self.addCleanup(sql, f"DROP DATABASE {self.name} WITH (FORCE)")

        address = os.environ["TIDEGATE_POSTGRES"].split("@")[1].split("/")[0]
        self.url = f"postgres://{self.name}@{address}/{self.name}"
        self.execute(DOMAINS)

    def execute(self, statements: str) -> None:
        usual = "SET timezone = UTC; SET intervalstyle = postgres; SET standard_conforming_strings = on; SET client_min_messages = warning"
        subprocess.run(["psql", "-qX", "-c", usual, "-c", statements, self.url], check=True)

    def table(self, name: str, columns: str, stored: str) -> str:
        return f"CREATE TABLE {name} ({columns}) WITH ('connector' = 'jdbc', 'url' = '{self.url}', 'table-name' = '{stored}');"

    def compare_random_table(self, dice: random.Random) -> int:
        """Returns the number of rows with a partner."""
        key = [(name, dice.choice(TYPES)) for name in dice.sample(NAMES, dice.randint(1, 2))]
        relation = dice.choice(NAMES)
        names = ", ".join(f'"{name}"' for name, _ in key)
        stored = "".join(f'"{name}" {kind}, ' for name, (kind, _, _) in key)
        view = dice.choice(["TABLE stored", f"SELECT {names}, sum(n)::int AS n FROM stored GROUP BY {names}", None])
        owner = f"{dice.choice(['DATABASE', 'ROLE'])} {self.name}"

        def rows() -> str:
            values = ("".join(f"'{dice.choice(values)}', " for _, (_, _, values) in key) for _ in range(5))
            return ", ".join(f"({row}{number})" for number, row in enumerate(values))

        self.execute(f"""CREATE TABLE stored ({stored}n int, unread email DEFAULT '@', other needed DEFAULT 1);
            CREATE TABLE asked (LIKE stored INCLUDING DEFAULTS); CREATE INDEX ON stored ({names});
            INSERT INTO stored VALUES {rows()}; INSERT INTO asked VALUES {rows()};
            {f'CREATE VIEW "{relation}" AS {view}' if view else f'ALTER TABLE stored RENAME TO "{relation}"'};
            ALTER {owner} RESET ALL; {"".join(f"ALTER {owner} SET {setting};" for setting in dice.sample(SETTINGS, 3))}""")

        def declared(mixes_times: bool) -> str:
            kinds = [dice.choice(["TIMESTAMP(3)", "TIMESTAMP_LTZ(3)"]) if mixes_times and "TIME" in kind else kind for _, (_, kind, _) in key]
            return "".join(f"`{name}` {kind}, " for (name, _), kind in zip(key, kinds, strict=True)) + "n INT"

        zone = f"SET 'table.local-time-zone' = '{dice.choice(['UTC', 'Europe/Berlin'])}';"
        equal = " AND ".join(f"l.`{name}` = r.`{name}`" for name, _ in key)
        tables = zone + self.table("l", declared(True), "asked") + self.table("r", declared(False), relation)
        script = f"{tables} SELECT l.n AS a, r.n AS b FROM l LEFT JOIN r {AS_OF} ON {equal}"

        expected = answer(script.replace(AS_OF, ""), "--parallelism=1")
        self.assertEqual(answer(script, "--parallelism=1"), expected, script)
        self.execute(f'DROP TABLE asked, public."{"stored" if view else relation}" CASCADE')
        return sum(count for (_, partner), count in expected.items() if partner != "None")

    def test_random_lookups_equal_the_plain_join(self) -> None:
        count = int(os.environ.get("LOOKUPS", "25"))
        dice = random.Random(os.environ.get("SEED", ""))
        pairs = sum(self.compare_random_table(dice) for _ in range(count))
        self.assertGreater(pairs, 0)
        print(f"the lookups in {count} random tables find the {pairs} pairs of plain joins")

    def test_the_zone_of_the_database_changes_no_answer(self) -> None:
        self.execute(f"""CREATE TABLE t AS SELECT timestamptz '2026-01-01 10:00Z' AS k, 1 AS v;
            ALTER DATABASE {self.name} SET timezone = 'Asia/Tokyo'""")
        tables = "".join(self.table(name, "k TIMESTAMP_LTZ(3), v INT", "t") for name in "lr")
        self.assertEqual(answer(f"{tables} SELECT r.v FROM l JOIN r {AS_OF} ON l.k = r.k"), counted([[1]]))

    def test_an_instant_finds_its_local_times_also_one_that_the_clocks_skip(self) -> None:
        self.execute("CREATE TABLE t (k timestamp, v int); INSERT INTO t VALUES ('2026-03-29 02:30', 1), ('2026-03-29 03:30', 2)")
        asked = "SELECT CAST(TIMESTAMP '2026-03-29 03:30:00' AS TIMESTAMP_LTZ(3)) AS k"
        script = f"""SET 'table.local-time-zone' = 'Europe/Berlin'; {self.table("r", "k TIMESTAMP(3), v INT", "t")}
            SELECT v FROM ({asked}) AS l JOIN r {AS_OF} ON r.k = l.k"""
        self.assertEqual([answer(script), answer(script.replace(AS_OF, ""))], [counted([[1], [2]])] * 2)

    def test_a_missing_column_or_table_is_an_error(self) -> None:
        self.execute(PEOPLE)
        for column, table, words in [
            ("number", "people", "it has no column 'number', only id, name"),
            ("content", "people", "it has no column 'content'"),
            ("to_json", "people", "it has no column 'to_json'"),
            ("name", "nobody", "the table was not found"),
        ]:
            script = f"{self.table('r', f'id INT, {column} STRING', table)} SELECT r.* FROM (VALUES (1)) AS l (x) JOIN r {AS_OF} ON id = x"
            self.assertIn(words, attempt(script).stderr)

    def test_neither_other_columns_nor_the_name_of_the_table_matter(self) -> None:
        self.execute(f"{PEOPLE}; ALTER TABLE people ADD mail email DEFAULT '@'; CREATE TABLE line AS TABLE people")
        for table in ["people", "line"]:
            script = f"{self.table('r', 'id INT, name STRING', table)} SELECT name FROM (VALUES (1)) AS l (x) JOIN r {AS_OF} ON id = x"
            self.assertEqual(answer(script), counted([["Ann"]]))
