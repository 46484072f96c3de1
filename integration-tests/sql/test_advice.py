"""Messages name options of SQL, and a script that follows them works."""

import socket
import unittest

from engines import attempt, files, folder, run
from test_connectors import topic

# A file, the advice that it gets, the value that completes that, and then its row.
FILES = [
    (b"a,n\nK\xf6ln,1", "'encoding' = 'windows-1252'", "", "Köln,1.0"),
    (b'a,n\n"x\\"y",1', "'csv.escape-in-quotes' = '\\'", "", '"x""y",1.0'),
    (b'a,n\n"x" y,1', "'csv.disable-quote-character' = 'true'", "", '"""x"" y",1.0'),
    (b"a;n\nx;1,5", "'csv.decimal-comma' = 'true'", "", "x,1.5"),
    (b"a;n\nx;1'000.5", "'csv.thousands-separator' = ''''", "", "x,1000.5"),
    (b"a;n\nx;1.000", "'csv.decimal-comma' = 'true', 'csv.thousands-separator' = '.'", "", "x,1000.0"),
    (b"a;n\nx;1.000", "'csv.decimal-comma' = 'false'", "", "x,1.0"),
    (b"Report\na,n\nx,1", "'csv.skip-lines'", " = '1'", "x,1.0"),
    (b"a,n\n" + b"x" * 2000 + b",1", "'max-record-size'", " = '4 kb'", "x" * 2000 + ",1.0"),
]


class Advice(unittest.TestCase):
    def test_the_advice_for_a_file_works(self) -> None:
        for content, advice, value, row in FILES:
            with self.subTest(advice):
                path = folder() / "rows.csv"
                path.write_bytes(content + b"\n")
                table = files(path, "csv", ", 'csv.header' = 'true', 'max-record-size' = '1 kb'{}")
                script = f"CREATE TABLE t (a STRING, n DOUBLE) {table} SELECT * FROM t"
                self.assertIn(advice, attempt(script.format("")).stderr)

                ended = attempt(script.format(f", {advice}{value}"), "--format=csv")
                self.assertEqual((ended.stdout, ended.stderr), (f"a,n\n{row}\n", ""))

    def test_a_scan_does_not_wait_for_ever(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as silent:
            url = f"jdbc:postgresql://127.0.0.1:{silent.getsockname()[1]}/shop"
            options = f"'connector' = 'jdbc', 'url' = '{url}', 'table-name' = 't', 'outage-timeout' = '1 s'"
            ended = attempt(f"CREATE TABLE t (n INT) WITH ({options}); SELECT * FROM t")
        self.assertIn("or raise 'outage-timeout'", ended.stderr)

    def test_a_sink_refuses_the_options_for_reading(self) -> None:
        tables = [
            files(folder(), "csv", ", 'encoding' = 'latin1'"),
            topic("kafka", "'format' = 'csv', 'csv.decimal-comma' = 'true'"),
        ]
        for table in tables:
            ended = attempt(f"CREATE TABLE t (n INT) {table} INSERT INTO t VALUES (1)")
            self.assertIn("is only for reading", ended.stderr)

    def test_the_advice_for_output_that_kafka_has_already_works(self) -> None:
        once = f"'sink.delivery-guarantee' = 'exactly-once', 'sink.transactional-id-prefix' = '{folder().name}'"
        table = topic("kafka", f"'format' = 'json', {once}{{more}}")
        script = f"CREATE TABLE t (n INT) {table} INSERT INTO t VALUES (1)"
        advice = "'sink.allow-reemit' = 'true'"

        run(script.replace("{more}", ""), f"--checkpoint-dir={folder()}")
        self.assertIn(advice, attempt(script.replace("{more}", ""), f"--checkpoint-dir={folder()}").stderr)
        run(script.replace("{more}", f", {advice}"), f"--checkpoint-dir={folder()}")
