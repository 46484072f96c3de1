"""Each function gives Flink's result. Run as a program, this asks Flink again."""

import json
import re
import unittest
from collections.abc import Callable

from engines import HERE, Flink, answer, applied, counted, files, folder, run, saved

ANSWERS = HERE / "answers-of-flink.json"
COLUMNS = "k INT, i INT, z INT, n INT, d DOUBLE, m DECIMAL(10, 2), s STRING, e STRING, j STRING, t TIMESTAMP(3)"
ROW = {"i": 7, "z": 0, "d": 2.675, "m": 12.55, "s": "Tide/gäte", "j": '{"a": [1, 2.5], "b": "x"}'}


def evaluate(engine: Callable[[str], object]) -> dict[str, str]:
    data = saved("\n".join(json.dumps({"k": k, "t": "2024-01-31 10:20:30.450", **ROW}) for k in (1, 4)), "rows.json")
    results: dict[str, str] = {}

    for line in (HERE / "expressions.txt").read_text().splitlines():
        # A line may begin with a time zone.
        label = found[0] if (found := re.match(r"\w+/\w+: ", line)) else ""
        expressions = line.removeprefix(label).split(" ; ")
        output = folder()
        columns = ", ".join(f"c{number} STRING" for number in range(len(expressions)))
        values = ", ".join(f"CAST({expression} AS STRING)" for expression in expressions)
        try:
            engine(f"""SET 'table.local-time-zone' = '{label[:-2] or "UTC"}';
                CREATE TABLE given ({COLUMNS}) {files(data, "json")}
                CREATE TABLE results ({columns}) {files(output, "debezium-json")}
                INSERT INTO results SELECT {values} FROM given""")
        except AssertionError as error:
            results[expressions[0]] = str(error)
            continue

        [row] = applied(output)
        results.update(zip((label + expression for expression in expressions), row, strict=True))
    return results


class Functions(unittest.TestCase):
    def test_results_are_those_of_flink(self) -> None:
        self.assertEqual(set(evaluate(run).items()), set(json.loads(ANSWERS.read_text()).items()))

    def test_a_pattern_cuts_no_number(self) -> None:
        self.assertEqual(answer("SELECT TO_DATE('05/01/20245', 'dd/MM/yyyy')"), counted([[None]]))

    def test_a_literal_time_keeps_its_fraction(self) -> None:
        query = """SELECT CAST('2024-01-01T10:00:00,5' AS TIMESTAMP),
            TIMESTAMP '2024-01-01 10:00:00.123' = '2024-01-01 10:00:00.123456'"""
        self.assertEqual(answer(query), counted([["2024-01-01 10:00:00.500", False]]))


if __name__ == "__main__":
    ANSWERS.write_text(json.dumps(evaluate(Flink("-Duser.language=en", "-Duser.country=US").run), indent=1) + "\n")
