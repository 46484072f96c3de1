"""A file is read right, or a message names its cell."""

import unittest

from engines import answer, attempt, counted, files, folder, run, saved
from test_edits import run_until

# More rows than the sample from which the types come.
MANY = 6000


def written(**contents: str) -> str:
    """Writes files, and returns a pattern for all of them."""
    place = folder()
    for name, text in contents.items():
        (place / f"{name}.csv").write_text(text)
    return f"'{place}/*.csv'"


class Files(unittest.TestCase):
    def assert_says(self, query: str, *words: str, exit_code: int = 0) -> None:
        ended = attempt(query)
        self.assertEqual(ended.returncode, exit_code, ended.stderr)
        for word in words:
            self.assertIn(word, ended.stderr)

    def test_a_value_after_the_sample_is_never_bent(self) -> None:
        for usual, odd in [("1", "00501"), ("2024-01-01", "2024-01-02 13:45:00"), ("2024-01-01 10:00:00", "20240131")]:
            with self.subTest(odd):
                rows = written(a="x\n" + f"{usual}\n" * MANY + f"{odd}\n")
                self.assert_says(f"SELECT max(x) FROM {rows}", odd[-8:], f"a.csv:{MANY + 2}", exit_code=1)

    def test_a_key_after_the_sample_gets_a_warning(self) -> None:
        rows = saved('{"a": 1}\n' * MANY + '{"a": 1, "late": 2}\n', "rows.json")
        self.assert_says(f"SELECT * FROM '{rows}'", "the field 'late' is left out")

    def test_numbers_that_are_text_get_a_warning(self) -> None:
        for odd in ("n/a", "$9", "#DIV/0!", '"9,5"', '"1,234.50"'):
            rows = written(a=f"price\n9\n10\n{odd}\n")
            self.assert_says(f"SELECT max(price) FROM {rows}", "'price'", odd.strip('"'))

        rows = written(a="n,price\n" + "1,\n" * MANY + "1,9\n1,10\n")
        self.assert_says(f"SELECT max(price) FROM {rows}", "'price'", "have no value")

    def test_files_with_other_columns(self) -> None:
        rows = written(a="s,n\nx,9\n", b="n,s\n10,y\n")
        self.assertEqual(answer(f"SELECT max(n) FROM {rows}"), counted([[10]]))

        rows = written(a="s,n\nx,9\n", b="S,N\ny,10\n")
        self.assertEqual(answer(f"SELECT max(n) FROM {rows}"), counted([[10]]))

        for first, second in [(",", ";"), (";", ","), (";", "\t")]:
            rows = written(a="s,n\nx,9\n".replace(",", first), b='"n","s"\n10.5,y\n'.replace(",", second))
            self.assertEqual(answer(f"SELECT max(n) FROM {rows}"), counted([[10.5]]))

        rows = written(a="name\nann\n", b="person\nbob\n")
        self.assertEqual(answer(f"SELECT * FROM {rows}"), counted([["ann", None], [None, "bob"]]))

        rows = written(a="s,t,n\nx,x,9\n", b="s,t\ny,y\n")
        self.assert_says(f"SELECT * FROM {rows}", "lacks the column 'n'")

    def test_folders_with_numbers(self) -> None:
        place = folder()
        for month in (9, 10):
            run(f"CREATE TABLE x (n INT) {files(place / f'm={month}', 'parquet')} INSERT INTO x VALUES (1)")
        self.assertEqual(answer(f"SELECT max(m) FROM '{place}/*/*.parquet'"), counted([[10]]))

    def test_odd_headers(self) -> None:
        self.assertEqual(answer("SELECT * FROM " + written(a="a,,\n1,2,3\n")), counted([[1, 2, 3]]))
        self.assert_says("SELECT count(*) FROM " + written(a="1,2\n3,4\n"), "looks like a row")
        for first in ("sep=;", '"sep=;"'):
            rows = written(a=f"{first}\nname, first;n\na, b;1\n")
            self.assertEqual(answer(f"SELECT `name, first`, n FROM {rows}"), counted([["a, b", 1]]))

    def test_each_file_has_its_own_header(self) -> None:
        for first, second in [
            ("a,b,,\n1,100,,\n", "b,a,,\n200,2,,\n"),
            ("a,b\n0,0\n1,100\n", "b,a\n100,1\n100,1\n"),
            ("a,b,,\n1,100,note,\n" + "0,0,,\n" * 6000, "b,a,,\n200,2,,\n"),
            ("  \na,b\n1,100\n", "a,b,c,c\n2,200,0,0\n"),
            ("sep=;\na;b\n1;100\n" + "0;0\n" * 6000, "sep=:\na:b\n2:200\n"),
        ]:
            self.assertEqual(answer("SELECT sum(a), sum(b) FROM " + written(a=first, b=second)), counted([[3, 300]]))

        self.assertEqual(answer("SELECT sum(column3) FROM " + written(a="a,,\n1,2,3\n", b="a,,\n4,5,6\n")), counted([[9]]))
        later = written(a="a,,\n1,,\n", b="a,,\n4,5,6\n")
        self.assertEqual(answer(f"SELECT * FROM {later}"), counted([[1, None, None], [4, 5, 6]]))
        self.assert_says("SELECT * FROM " + written(a="a\n1\n", b="a,c,c\n2,3,4\n"), "two columns named 'c'")

    def test_a_row_that_looks_like_the_header_is_a_row(self) -> None:
        self.assertEqual(answer("SELECT * FROM " + written(a="a,b,n\nB,A,1\na,a,2\n")), counted([["B", "A", 1], ["a", "a", 2]]))

    def test_each_file_of_a_followed_folder_may_have_a_header(self) -> None:
        place = folder()
        followed = files(place, "csv", ", 'source.monitor-interval' = '50 ms'")
        script = f"""CREATE TABLE e (a STRING, b STRING) {followed} CREATE TABLE o (a STRING, b STRING)
            WITH ('connector' = 'print'); INSERT INTO o SELECT * FROM e"""
        (place / "1").write_text("a1,b1\n")
        (place / "2").write_text("b,a\nb2,a2\n")

        run_until(script, ["+I[a1, b1]", "+I[a2, b2]"])

    def test_a_declared_table_finds_odd_headers(self) -> None:
        for columns, text in [
            ("`a,1` INT, `b|2` INT", '"a,1","b|2"\n1,2\n'),
            ("a INT, b INT", "B;A\n2;1\n"),
            ("a INT, b INT", "sep=:\nb:a\n2:1\n"),
            ('`size 5"` INT, b INT', '"size 5""",b\n1,2\n'),
            ('`5" size` INT, b INT', '5" size,b\n1,2\n'),
        ]:
            table = f"CREATE TABLE x ({columns}) {files(saved(text, 'rows.csv'), 'csv')}"
            self.assertEqual(answer(table + "SELECT * FROM x"), counted([[1, 2]]))

    def test_a_first_row_with_empty_fields_is_no_header(self) -> None:
        place = folder()
        (place / "1").write_text("\t\tname\n1\t2\ty\n")
        tabs = files(place, "csv", ", 'csv.field-delimiter' = '\t'")
        self.assertEqual(answer(f"CREATE TABLE e (id INT, n INT, name STRING) {tabs} SELECT count(*) FROM e"), counted([[2]]))

    def test_a_required_column_comes_back(self) -> None:
        for file_format in ("csv", "json", "avro", "parquet"):
            table = f"CREATE TABLE x (n INT NOT NULL) {files(folder(), file_format)}"
            run(table + "INSERT INTO x VALUES (1)")
            self.assertEqual(answer(table + "SELECT * FROM x"), counted([[1]]))

    def test_a_first_row_that_readers_would_skip_comes_back(self) -> None:
        for text in ("sep=;", "SEP=,", " "):
            table = f"CREATE TABLE x (a STRING) {files(folder(), 'csv')}"
            run(table + f"INSERT INTO x VALUES ('{text}'), ('b')")
            self.assertEqual(answer(table + "SELECT * FROM x"), counted([[text], ["b"]]))

        tabs = "CREATE TABLE x (a STRING, b STRING)" + files(folder(), "csv", ", 'csv.field-delimiter' = '\t'")
        run(tabs + "INSERT INTO x VALUES (NULL, NULL), ('x', 'y')")
        self.assertEqual(answer(tabs + "SELECT * FROM x"), counted([[None, None], ["x", "y"]]))

    def test_a_lone_null_comes_back(self) -> None:
        text = run("SELECT * FROM (VALUES (1), (NULL), (3)) AS v (n)", "--format=csv")
        self.assertEqual(answer(f"SELECT * FROM {written(a=text)}"), counted([[1], [None], [3]]))

    def test_an_order_without_effect_gets_a_warning(self) -> None:
        rows = written(a="a\n1\n2\n3\n")
        self.assert_says(f"WITH x AS (SELECT a FROM {rows} ORDER BY a DESC) SELECT * FROM x LIMIT 2", "has no effect")

    def test_formulas_stay_text_on_request(self) -> None:
        query = "SELECT '=1+1' AS s, -1 AS n"
        self.assertEqual(run(query, "--format=csv"), "s,n\n=1+1,-1\n")
        self.assertEqual(run(query, "--format=csv", "--escape-formulas"), "s,n\n'=1+1,-1\n")

        place = folder()
        escaping = files(place, "csv", ", 'csv.escape-formulas' = 'true'")
        run(f"CREATE TABLE x (s STRING, n INT) {escaping} INSERT INTO x {query}")
        self.assertEqual([part.read_text().splitlines()[-1] for part in place.glob("part-*")], ["'=1+1,-1"])

    def test_a_table_shows_control_characters_escaped(self) -> None:
        shown = run("SELECT * FROM " + written(a="s\na\x1b[2Jb\n"))
        self.assertNotIn("\x1b", shown)
        self.assertIn("[2Jb", shown)
