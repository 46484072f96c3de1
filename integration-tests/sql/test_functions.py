"""Each function gives Flink's result. Run as a program, this asks Flink again."""

import json
import re
import unittest
from collections.abc import Callable

from engines import HERE, Flink, answer, applied, attempt, counted, files, folder, run, saved

ANSWERS = HERE / "answers-of-flink.json"
COLUMNS = "k INT, i INT, z INT, n INT, d DOUBLE, m DECIMAL(10, 2), s STRING, e STRING, j STRING, t TIMESTAMP(3)"
ROW = {"i": 7, "z": 0, "d": 2.675, "m": 12.55, "s": "Tide/gäte", "j": '{"a": [1, 2.5], "b": "x"}'}
ISO = "yyyy-MM-dd''T''HH:mm:ss"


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

    def test_the_listed_differences_from_flink(self) -> None:
        for expression, result in {
            "TO_TIMESTAMP('5.1.2024  9:05', 'dd.MM.yyyy HH:mm')": "2024-01-05 09:05:00",
            "TO_TIMESTAMP('31 jan 2024 13:20', 'dd MMM yyyy hh:mm')": "2024-01-31 13:20:00",
            "TO_TIMESTAMP('2024-01-31T10:20:30', 'dd.MM.yyyy')": "2024-01-31 10:20:30",
            "TO_TIMESTAMP('2024-01-31T10:20:30+02:00')": "2024-01-31 08:20:30",
            "TO_TIMESTAMP('30.02.2024', 'dd.MM.yyyy')": None,
            "TO_DATE('05.01.75', 'dd.MM.yyyy')": None,
            "UNIX_TIMESTAMP('x')": None,
            "TIMESTAMPDIFF(MILLISECOND, TIMESTAMP '2024-01-31 10:20:30', TIMESTAMP '2024-01-31 10:20:31.5')": 1500,
            "TIMESTAMPADD(MICROSECOND, 7, DATE '2024-01-31')": "2024-01-31 00:00:00.000007",
            "DATE '2024-01-31' - INTERVAL '1' HOUR": "2024-01-30 23:00:00",
            "REGEXP('a' || CHR(10), 'a$')": False,
            "UNIX_TIMESTAMP('1970-01-01 05:30+05:30', 'yyyy-MM-dd HH:mmX')": 0,
            "UNIX_TIMESTAMP('1970-01-01 02:00+02:00', 'yyyy-MM-dd HH:mmZ')": 0,
            "UNIX_TIMESTAMP('1970-01-01 02:00 GMT+2', 'yyyy-MM-dd HH:mm Z')": None,
            "UNIX_TIMESTAMP('20:30', 'mm:ss')": None,
            "TO_TIMESTAMP('15.03.2024 10:20:30', 'dd.MM.yyyy HH:mm:SS')": None,
            "DATE_FORMAT(TIMESTAMP '2024-01-31 10:20:30', 'yyyy-MM-dd[ XXX]')": "2024-01-31 Z",
            "TRUE IS DISTINCT FROM CAST('true' AS BOOLEAN)": False,
            "TRUE = 'true' AND 'no' = FALSE": True,
        }.items():
            self.assertEqual(answer(f"SELECT {expression}"), counted([[result]]), expression)

    def test_a_clear_text_is_read_although_it_is_not_exact(self) -> None:
        for text, pattern, result in [
            ("2024-03-15 10:20:30", "yyyy-MM-dd HH:mm:SS", "10:20:30"),
            ("2024-03-15 10:03:30", "yyyy-MM-dd HH:MM:ss", "10:03:30"),
            ("2024-03-15 00:03:30", "yyyy-mm-dd hh:mm:ss", "00:03:30"),
            ("2024-03-15", "yyyy-mm-dd", "00:00:00"),
            ("3/15/2024 1:20PM", "M/d/yyyy h:mm a", "13:20:00"),
            ("15.03.2024 23:59:60", "dd.MM.yyyy HH:mm:ss", "23:59:59"),
            ("20240315 102030", "yyyyMMddHHmmss", "10:20:30"),
            ("20240315102030123456", "yyyyMMddHHmmssSSS", "10:20:30.123"),
            ("202403159", "yyyyMMddHH", "09:00:00"),
            ("202475", "yyyyDDD", "00:00:00"),
            ("[15/Mar/2024:10:20:30 +0000]", "[dd/MMM/yyyy:HH:mm:ss Z]", "10:20:30"),
            ("15.03.2024]", "dd.MM.yyyy]", "00:00:00"),
            ("2024-03-15T10:20:30Z", f"{ISO}.SSS''Z''", "10:20:30"),
            ("2024-03-15T10:20:30Z", f"{ISO}.SSSXXX", "10:20:30"),
            ("2024-03-15 10:20:30+00", "yyyy-MM-dd HH:mm:ss", "10:20:30"),
        ]:
            query = f"SELECT TO_TIMESTAMP('{text}', '{pattern}'), TO_TIMESTAMP_LTZ('{text}', '{pattern}')"
            self.assertEqual(answer(query), counted([[f"2024-03-15 {result}"] * 2]), query)

    def test_all_rows_of_a_column_treat_their_offset_alike(self) -> None:
        for offset, pattern, zone, *hours in [
            ("+02:00", "", "UTC", 8, 8),
            ("+02:00", "Z", "UTC", 8, 8),
            ("+02:00", ".SSSXXX", "UTC", None, 10),
            ("Z", "", "Asia/Tokyo", None, None),
            ("Z", ".SSS''Z''", "Asia/Tokyo", 1, 1),
        ]:
            calls = [f"HOUR(TO_TIMESTAMP_LTZ('2024-01-31T10:20:30{part}{offset}', '{ISO}{pattern}', '{zone}'))" for part in ("", ".123")]
            self.assertEqual(answer(f"SELECT {', '.join(calls)}"), counted([hours]), calls)

    def test_words_of_other_dialects_are_names(self) -> None:
        query = "SELECT top, sample.top + 1 sort, 2 output FROM (SELECT 1 top) sample WHERE top IN (1) ORDER BY top"
        self.assertEqual(answer(query), counted([[1, 2, 2]]))

    def test_a_multiple_of_an_interval_can_be_a_window(self) -> None:
        windows = "TUMBLE(TABLE e, DESCRIPTOR(t), 2 * INTERVAL '0:45' HOUR TO MINUTE)"
        script = f"CREATE VIEW e AS SELECT TO_TIMESTAMP_LTZ(0, 0) AS t; SELECT window_end FROM {windows}"
        self.assertEqual(answer(script), counted([["1970-01-01 01:30:00"]]))

    def test_wrong_forms_get_advice(self) -> None:
        nested = "1"
        for _ in range(30):
            nested = f"CASE n WHEN 1, 2, 3 THEN {nested} END"

        for expression, words in {
            "DATE_FORMAT(t, 'yyyy VV')": "'VV' is not supported in the pattern",
            "DATE_FORMAT(t, 'yyyy-MM-DD')": "write 'dd' for the day of the month",
            "TO_TIMESTAMP('2024-03-15 10:20:30', 'yyyy-MM-DD HH:mm:ss')": "write 'dd' for the day of the month",
            "(n > 1) IS DISTINCT FROM 'true'": "not supported",
            "TO_TIMESTAMP_LTZ(n, 10)": "a literal from 0 to 9",
            "t + INTERVAL '1:60' HOUR TO MINUTE": "expected a text such as '1:02'",
            "t + INTERVAL '1' MINUTE TO HOUR": "expected YEAR TO MONTH, or",
            "n * INTERVAL '1' SECOND": "add a multiple to a time",
            "t + 1.5 * INTERVAL '1' SECOND": "takes (time, integer)",
            "t + 9000000000 * INTERVAL '1' DAY": "the INTERVAL is too long",
            "t + n * 9000000000 * INTERVAL '1' DAY": "not in the years 0 to 9999",
            "(n > 1) = 'maybe'": "'maybe' is not a valid BOOLEAN",
            "FROM_BASE64('Y')": "'Y' is not a valid BYTES",
            nested: "write CASE WHEN value IN (..) THEN",
        }.items():
            with self.subTest(expression[:60]):
                self.assertIn(words, attempt(f"SELECT {expression} FROM (VALUES (1, TO_TIMESTAMP_LTZ(0, 0))) v (n, t)").stderr)


if __name__ == "__main__":
    ANSWERS.write_text(json.dumps(evaluate(Flink("-Duser.language=en", "-Duser.country=US").run), indent=1) + "\n")
