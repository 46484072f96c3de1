"""The connectors datagen and faker."""

import json
import re
import subprocess
from datetime import UTC, datetime, timedelta
from typing import Any

from engines import SQL, answer, attempt, counted, files, folder, run, run_through_kill, wait_until
from test_scripts import Refusing


def table(connector: str, columns: str, fields: dict[str, str], count: int = 300) -> str:
    options = "".join(", 'fields.{}' = '{}'".format(name, value.replace("'", "''")) for name, value in fields.items())
    return f"CREATE TABLE g ({columns}) WITH ('connector' = '{connector}', 'number-of-rows' = '{count}'{options});"


def columns_of(declaration: str) -> dict[str, list[Any]]:
    rows = [json.loads(line) for line in run(declaration + "SELECT * FROM g", "--format=json").splitlines()]
    return {name: [row[name] for row in rows] for name in rows[0]}


def hours_ago(times: list[str]) -> set[int]:
    return {(datetime.now(UTC) - datetime.fromisoformat(time + "Z")) // timedelta(hours=1) for time in times}


class Generated(Refusing):
    def test_datagen_keeps_to_its_options(self) -> None:
        columns = """n BIGINT, i TINYINT, m DECIMAL(3, 1), f FLOAT, s STRING, v VARCHAR(4), t TIMESTAMP(3), b BOOLEAN,
            r ROW<a ARRAY<INT>>, p MAP<INT, BYTES>, c MULTISET<BOOLEAN>"""
        fields = """n.kind=sequence n.start=-5 n.end=194 i.min=1 i.max=3 i.null-rate=0.5 m.min=99.8 f.min=1 f.max=2 s.length=2
            s.var-len=true t.max-past=150min r.a.length=2 r.a.element.min=7 r.a.element.max=7 p.key.min=0 p.key.max=0"""
        found = columns_of(table("datagen", columns, dict(field.split("=") for field in fields.split())))

        self.assertCountEqual(found["n"], range(-5, 195))
        self.assertEqual([set(found[name]) for name in "imb"], [{1, 2, 3, None}, {99.8, 99.9}, {True, False}])
        self.assertEqual([set(map(len, found[name])) for name in "svp"], [{1, 2}, {4}, {1}])
        self.assertEqual(set(map(int, found["f"])), {1})
        self.assertEqual(hours_ago(found["t"]), {0, 1, 2})
        self.assertEqual(found["r"][0], {"a": [7, 7]})
        self.assertEqual({sum(counts.values()) for counts in found["c"]}, {3})

    def test_a_kill_changes_no_row(self) -> None:
        source = table("datagen", "n BIGINT, s VARCHAR(8)", {}, 4000)
        target = f"CREATE TABLE f (n BIGINT, s STRING) {files(folder(), 'csv')}"
        run_through_kill(f"{source} {target} INSERT INTO f SELECT * FROM g", 200)

        rows = answer(source + "SELECT * FROM g")
        self.assertEqual(len(rows), 4000)
        self.assertEqual(answer(target + "SELECT * FROM f"), rows)

    def test_faker_follows_its_directives(self) -> None:
        expected = {
            r"#{regexify '(GET|PUT){1} /[a-c]{2}\d\.x.'}": r"(GET|PUT) /[a-c]{2}\d\.x[!-~]",
            "#{numerify 'a#.#'}-#{letterify '?#'}-#{bothify '?#'}": r"a\d\.\d-[a-z]#-[a-z]\d",
            "#{Options.option 'a,b', 'c')}": "a,b|c",
            "#{number.numberBetween '-1','2'}": "-1|0|1",
            "#{Number.randomDouble '2','1','9'} #{number.digits '3'} #{number.randomNumber '2','true'}": r"\d\.\d\d \d{3} \d\d",
            "#{Internet.emailAddress} #{Internet.publicIpV4Address}": r"\w+\.\w+@example\.\w+ \d+(\.\d+){3}",
            "#{date.birthday}": r"(19|20)\d\d-.*",
            "#{harry_potter.spell}": "[a-z]+",
        }
        fields = {f"c{number}.expression": expression for number, expression in enumerate(expected)}
        columns = "".join(f"c{number} STRING, " for number in range(len(expected)))
        fields |= {"p.expression": "#{date.past '150','60','MINUTES'}", "f.expression": "#{date.future '120','70','MINUTES'}"}
        fields |= {"a.expression": "7", "a.length": "2", "m.key.expression": "k", "m.value.expression": "true"}
        declaration = table("faker", columns + "p TIMESTAMP(3), f TIMESTAMP(3), a ARRAY<INT>, m MAP<STRING, BOOLEAN>", fields)
        found = columns_of(declaration)

        for pattern, values in zip(expected.values(), found.values(), strict=False):
            self.assertEqual([value for value in values if not re.fullmatch(pattern, value)], [])
            self.assertGreater(len(set(values)), 1)
        self.assertEqual([hours_ago(found["p"]), hours_ago(found["f"])], [{1, 2}, {-2}])
        self.assertEqual([found["a"][0], found["m"][0]], [[7, 7], {"k": True}])
        self.assertIn("words or numbers for harry_potter.spell", attempt(declaration + "SELECT 1").stderr)

        latitudes = columns_of(table("faker", "d DOUBLE", {"d.expression": "#{Address.latitude}"}))["d"]
        self.assertTrue(0 <= min(latitudes) < max(latitudes) < 90)

    def test_the_first_rows_of_a_slow_table_appear_before_its_end(self) -> None:
        slow = table("datagen", "n INT", {"n.kind": "sequence", "n.start": "4711", "n.end": "9999"}, 5000)
        command = [SQL, slow + "SELECT * FROM g WHERE n = 4711", "--format=csv", "--source-rate=5", "--progress=off"]
        output = folder() / "rows"
        with output.open("w") as rows, subprocess.Popen(command, stdout=rows) as job:
            try:
                wait_until(lambda: output.read_text() == "n\n4711\n")
            finally:
                job.kill()

    def test_a_lookup_in_faker_finds_each_key(self) -> None:
        declaration = table("faker", "s STRING, k INT", {"k.expression": "0", "s.expression": "#{Internet.uuid}"})
        join = "(VALUES (5), (5), (6)) v (k) JOIN g FOR SYSTEM_TIME AS OF PROCTIME() ON v.k = g.k"
        self.assertEqual(answer(f"{declaration} SELECT sum(g.k), count(DISTINCT s) FROM {join}"), counted([[16, 2]]))

    def test_mistakes(self) -> None:
        cases = {
            table("datagen", "n INT", {"n.mix": "1"}): "did you mean",
            table("datagen", "n INT", {"n.min": "2", "n.max": "1"}): "less than the minimum",
            table("datagen", "n TINYINT", {"n.kind": "sequence", "n.start": "1", "n.end": "300"}): "a value of TINYINT",
            table("datagen", "a ARRAY<STRING>", {"a.length": "1000000", "a.element.length": "1000000"}): "from 0 to 1",
            table("faker", "n INT", {}): "lacks the option 'fields.n.expression'",
            table("faker", "n INT", {"n.expression": "#{Internet.url}"}): "not a valid INT",
            table("faker", "s STRING", {"s.expression": "#{regexify '(a{9999}){9999}'}"}): "at most",
            table("faker", "t TIMESTAMP", {"t.expression": "#{date.past '1','2','DAYS'}"}): "greatest distance",
        }
        self.assert_refused({declaration + "SELECT * FROM g": words for declaration, words in cases.items()})
