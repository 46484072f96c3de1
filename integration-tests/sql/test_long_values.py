"""Long frames, large numbers, and large collections that many rows share."""

import json
import shutil
import statistics
import unittest
from collections import Counter
from decimal import ROUND_HALF_UP, Decimal, localcontext
from fractions import Fraction
from math import isqrt
from random import Random

import test_edits
from engines import HERE, SQL, answer, attempt, counted, files, folder, run, saved
from growth import SHARED_READS, measure, shared_collections
from test_edits import copy, run_until

SPREADS = "VAR_POP({0}), VAR_SAMP({0}), STDDEV_POP({0}), STDDEV({0})"
RUNNING = "SELECT k, first_value(NULLIF(v, w)) OVER (PARTITION BY k ORDER BY PROCTIME() ROWS 99 PRECEDING), v FROM e"


def table(columns: str, *rows: object) -> str:
    return f"CREATE TABLE e ({columns}) {files(saved(''.join(f'{row}\n' for row in rows), 'rows.csv'), 'csv')}"


def exact_rows(script: str) -> list[list[Decimal | None]]:
    return [[Decimal(cell) if cell else None for cell in line.split(",")] for line in run(script, "--format=csv").splitlines()[1:]]


def spreads(numbers: list[int], scale: int | None) -> list[Decimal]:
    """Returns the results for integers, or for decimals with these digits."""
    variances = [variance(map(Fraction, numbers)) for variance in (statistics.pvariance, statistics.variance)]
    if scale is None:
        return [Decimal(whole) for whole in (*map(int, variances), *(isqrt(int(variance)) for variance in variances))]
    with localcontext(prec=100):
        exact = [Decimal(variance.numerator) / variance.denominator / 100**scale for variance in variances]
        return [number.quantize(Decimal("1e-6"), ROUND_HALF_UP) for number in (*exact, *(variance.sqrt() for variance in exact))]


class Spreads(unittest.TestCase):
    def test_small_numbers_have_the_results_of_flink_2_3(self) -> None:
        rows = table("k INT, v INT", "1,1", "1,4", "2,0", "2,3", "2,3", "3,7", "4,")
        query = f"SELECT {SPREADS.format('v')}, {SPREADS.format('CAST(v AS DECIMAL(8, 2))')} FROM e GROUP BY k ORDER BY k"
        expected = ["2,4,1,2,2.250000,4.500000,1.500000,2.121320", "2,3,1,1,2.000000,3.000000,1.414214,1.732051"]
        self.assertEqual(run(rows + query, "--format=csv").splitlines()[1:], [*expected, "0,,0,,0.000000,,0.000000,", ",,,,,,,"])

    def test_large_numbers_are_exact_in_groups_and_frames(self) -> None:
        dice = Random(1)
        numbers = [9 * 10**18 + dice.randrange(10**9) for _ in range(40)]
        rows = table("id INT, v BIGINT, d DECIMAL(30, 2)", *(f"{place},{number},{number}e-2" for place, number in enumerate(numbers)))

        for column, scale in [("v", None), ("d", 2)]:
            calls = SPREADS.format(column)
            self.assertEqual(exact_rows(f"{rows} SELECT {calls} FROM e"), [spreads(numbers, scale)])
            framed = f"SELECT {calls.replace(')', ') OVER w')} FROM e WINDOW w AS (ORDER BY id ROWS 4 PRECEDING) ORDER BY id"
            self.assertEqual(exact_rows(rows + framed)[4:], [spreads(numbers[start : start + 5], scale) for start in range(36)])

    def test_a_variance_beyond_its_type_is_an_error(self) -> None:
        self.assertIn("too large for INT", attempt(table("v INT", 0, 4_000_001) + "SELECT VAR_POP(v) FROM e").stderr)

    def test_rows_that_are_taken_back_leave_no_trace(self) -> None:
        # Each sum is huge after the first row of its key, and small after the second.
        rows = table("k INT, v BIGINT", *(f"{k},{v}" for k in range(5) for v in (10**9, k * k - 10**9)))
        output = folder()
        query = f"SELECT {SPREADS.format('s')} FROM (SELECT sum(v) s FROM e GROUP BY k)"
        run(f"{rows} CREATE TABLE o {files(output, 'debezium-json')[:-1]} AS {query}", "--parallelism=1")

        last = [json.loads(line)["after"] for part in output.glob("part-*") for line in part.read_text().splitlines()][-1]
        self.assertEqual(list(last.values()), spreads([k * k for k in range(5)], None))


class Frames(unittest.TestCase):
    def test_a_value_that_has_left_leaves_no_trace(self) -> None:
        floats = table("id INT, f DOUBLE", *(f"{place},{f}" for place, f in enumerate(["9.9e37", "Infinity", "NaN", 20, 21, 22, 23, 24])))
        found = answer(f"{floats} SELECT * FROM (SELECT id, avg(f) OVER (ORDER BY id ROWS 3 PRECEDING) FROM e) WHERE id > 5")
        self.assertEqual(found, counted([(6, 21.5), (7, 22.5)]))

    def test_only_the_sum_of_the_whole_frame_must_fit(self) -> None:
        large = 9 * 10**37
        rows = table("id INT, d DECIMAL(38, 0)", *(f"{place},{d}" for place, d in enumerate([large, large, -large, 1, 2, 3])))
        query = "SELECT sum(d) OVER (ORDER BY id / 3 RANGE CURRENT ROW) FROM e ORDER BY id"
        self.assertEqual(exact_rows(rows + query), [[large]] * 3 + [[6]] * 3)
        self.assertIn("overflow", attempt(f"{rows} SELECT sum(d) FROM e WHERE d > 0").stderr)

    def test_distinct_values_are_in_the_order_of_their_frame(self) -> None:
        dice = Random(1)
        values = [dice.choice(["", *"aaabbcdefg"]) for _ in range(400)]
        rows = table("id INT, s STRING", *(f"{place},{s}" for place, s in enumerate(values)))

        for length in (3, 100):
            frames = (filter(None, values[max(place - length, 0) : place + 1]) for place in range(len(values)))
            query = f"SELECT id, LISTAGG(DISTINCT NULLIF(s, '')) OVER (ORDER BY id ROWS {length} PRECEDING) FROM e"
            self.assertEqual(answer(rows + query), counted(enumerate(",".join(dict.fromkeys(frame)) or None for frame in frames)))

    def test_first_values_skip_long_runs_of_nulls(self) -> None:
        values = [place if place % 1500 < 40 and place % 3 else None for place in range(5000)]
        rows = table("id INT, v INT", *(f"{place},{'' if v is None else v}" for place, v in enumerate(values)))

        for length in (5, 1000, 2000):
            frames = (values[max(place - length, 0) : place + 1] for place in range(len(values)))
            expected = counted(enumerate(next((v for v in frame if v is not None), None) for frame in frames))
            query = f"SELECT id, first_value(v) OVER (ORDER BY id ROWS {length} PRECEDING) FROM e"
            self.assertEqual(answer(rows + query, "--state-backend=rocksdb"), expected)

    def test_first_values_resume_from_their_index(self) -> None:
        def script(numbers: range) -> str:
            return test_edits.script("".join(f"a,{v},{v if 51 < v < 60 else -1},{v}\n" for v in numbers), RUNNING)

        kept = HERE / "golden" / "first-values"
        options = ["--parallelism=1", "--state-backend=rocksdb"]
        if not kept.exists():
            shutil.copytree(run_until(script(range(150)), ["q1> +I[a, 50, 149]"], *options), kept)

        first = ["q1> +I[a, 51, 150]", "q1> +I[a, 60, 151]", "q1> +I[a, 61, 160]"]
        again = run_until(script(range(150, 161)), first, f"--restore={copy(kept)}", *options)
        run_until(script(range(161, 300)), ["q1> +I[a, 62, 161]", "q1> +I[a, 200, 299]"], f"--restore={again}")


class Collections(unittest.TestCase):
    def test_a_large_multiset_has_each_count(self) -> None:
        dice = Random(1)
        numbers = [dice.randrange(4000) for _ in range(9000)]
        found = answer(f"{table('v INT', *numbers)} SELECT x, count(*) FROM (SELECT COLLECT(v) c FROM e), UNNEST(c) u (x) GROUP BY x")
        self.assertEqual(found, counted(Counter(numbers).items()))

    def test_rows_read_a_shared_collection_without_copies(self) -> None:
        # The copies of one batch would take more than 800 MB.
        items = 50_000
        sums = {"CARDINALITY(a)": items**2, "IF(a IS NULL, 0, 1)": items}
        for read in SHARED_READS:
            with self.subTest(read):
                output = folder() / "output"
                script = f"{shared_collections(items)} SELECT sum({read}) FROM t, UNNEST(b) WITH ORDINALITY AS u (x, i)"
                usage = measure(SQL, script, "--format=csv", output=output)
                self.assertEqual(int(output.read_text().split()[-1]), sums.get(read, sum(range(items))))
                self.assertLess(usage.megabytes, 400)

    def test_a_batch_that_copies_is_limited_by_its_bytes(self) -> None:
        message = {"b": list(range(1024)), "s": "x" * 500_000, "a": ["y" * 500_000]}
        rows = f"CREATE TABLE t (b ARRAY<INT>, s STRING, a ARRAY<STRING>) {files(saved(json.dumps(message), 't.json'), 'json')}"

        for condition in ["s <> CAST(x AS STRING)", "a[1] <> CAST(x AS STRING)", "a <> ARRAY[CAST(x AS STRING)]"]:
            with self.subTest(condition):
                output = folder() / "output"
                usage = measure(SQL, f"{rows} SELECT count(*) FROM t, UNNEST(b) u (x) WHERE {condition}", "--format=csv", output=output)
                self.assertEqual(output.read_text().split()[-1], "1024")
                self.assertLess(usage.megabytes, 400)

    def test_a_guard_protects_an_index_and_a_bad_row_fails_alone(self) -> None:
        rows = f"CREATE TABLE t (a ARRAY<INT>, n ARRAY<INT>) {files(saved('{"a": [0, 1, 2]}', 't.json'), 'json')}"
        query = rows + "SELECT x, {} FROM t, UNNEST(a) u (x)"
        self.assertEqual(answer(query.format("CASE WHEN x <> 0 THEN a[2 / x] END")), counted([(0, None), (1, 1), (2, 0)]))
        chosen = answer(query.format("IF(x = 0, n, IF(x = 1, a, ARRAY[7]))"))
        self.assertEqual(chosen, counted([(0, None), (1, [0, 1, 2]), (2, [7])]))
        self.assertIn("division by zero", attempt(query.format("a[2 / x]")).stderr)
