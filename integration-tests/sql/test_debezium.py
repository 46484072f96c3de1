"""SQL reads what a real Debezium has sent for integration-tests/debezium/types.sql, in each of its modes."""

import gzip
import itertools
import json
from typing import Any

from engines import ROOT, answer, attempt, counted, run
from test_changes import DEBEZIUM, PAIRS, PLAIN, WithTables
from test_connectors import BOUNDED

with gzip.open(ROOT / "integration-tests/debezium/messages.jsonl.gz") as lines:
    MESSAGES = [json.loads(line) for line in lines]

# The digits that fine and coarse times have in each mode. Only a script for messages without schemas declares them.
DIGITS = {
    "adaptive": (6, 3),
    "adaptive_time_microseconds": (6, 6),
    "connect": (3, 3),
    "isostring": (6, 3),
    "microseconds": (6, 6),
    "nanoseconds": (9, 9),
}

# The type of each column, and its values by id.
COLUMNS: dict[str, tuple[str, dict[int, object]]] = {
    "flag": ("BOOLEAN", {1: True}),
    "small": ("SMALLINT", {1: -32768}),
    "whole": ("INT", {1: 2147483647}),
    "single": ("FLOAT", {1: 0.5}),
    "ratio": ("DOUBLE", {1: 0.1}),
    "price": ("DECIMAL(9, 2)", {1: 12.3, 2: -0.01, 3: -26588.24}),
    "amount": ("DECIMAL(20, 4)", {1: 0.04, 2: -2.375}),
    "cash": ("DECIMAL(9, 2)", {1: 7.25}),
    "name": ("STRING", {1: "Köln"}),
    "code": ("CHAR(3)", {1: "abc"}),
    "raw": ("BYTES", {1: "AP8="}),
    "token": ("STRING", {1: "0191f3a2-7c4e-7b1a-9d2e-5f6a7b8c9d0e"}),
    "document": ("STRING", {1: '{"a": 1}'}),
    "mood": ("STRING", {1: "fine"}),
    "host": ("STRING", {1: "::1"}),
    "day": ("DATE", {1: "2026-03-01", 2: "1975-05-22"}),
    "clock": ("TIME({0})", {1: "12:30:00.500", 2: "00:00:01"}),
    "coarse_clock": ("TIME({1})", {1: "12:30:00.500", 2: "00:00:01"}),
    "zoned_clock": ("TIME", {1: "12:30:00.500"}),
    "local": ("TIMESTAMP({0})", {1: "2026-03-01 12:30:00.123", 2: "1975-05-22 00:00:00", 5: "9999-12-31 23:59:59"}),
    "coarse_local": ("TIMESTAMP({1})", {1: "2026-03-01 12:30:00.123", 2: "1975-05-22 00:00:00", 5: "0001-01-01 00:00:00"}),
    "instant": ("TIMESTAMP_LTZ", {1: "2026-03-01 12:30:00.123456", 2: "1969-12-31 23:59:59.500", 5: "9999-12-31 23:59:59"}),
    "span": ("BIGINT", {1: 3_600_000_000}),
    "numbers": ("ARRAY<INT>", {1: [1, None]}),
    "names": ("ARRAY<STRING>", {1: ["a", None]}),
    "prices": ("ARRAY<DECIMAL(9, 2)>", {1: [12.3]}),
    "locals": ("ARRAY<TIMESTAMP({0})>", {1: ["2026-03-01 12:30:00.123"]}),
}


class Recorded(WithTables):
    def replay(self, mode: str, form: str, columns: str) -> str:
        """Returns the start of a script whose view `t` has all messages of a mode, also those of other topics."""
        name = f"{mode}_{form}"
        table = self.topic(name, f"id BIGINT PRIMARY KEY, {columns}", DEBEZIUM + BOUNDED)
        for *_, key, value in (message for message in MESSAGES if message[:2] == [mode, form]):
            self.broker.producer.produce(self.topics[name], value and json.dumps(value), json.dumps(key), partition=0)
        self.send(name)
        return f"{table} CREATE VIEW t AS SELECT * FROM {name};"

    def test_each_type_is_right_in_each_mode(self) -> None:
        declared = ", ".join(f"`{name}` {kind}" for name, (kind, _) in COLUMNS.items())
        for mode, form in itertools.product(DIGITS, ["plain", "schemas"]):
            with self.subTest(mode=mode, form=form):
                script = self.replay(mode, form, declared.format(*(DIGITS[mode] if form == "plain" else (3, 6))))
                names = list(COLUMNS)
                if form == "plain" and mode in ["adaptive", "microseconds"]:
                    refusal = attempt(script + "SELECT * FROM t").stderr
                    self.assertRegex(refusal, "'after.price'.*decimal.handling.mode=string")
                    names = [name for name in names if "DECIMAL" not in COLUMNS[name][0]]

                printed = run(f"{script} SELECT id, `{'`, `'.join(names)}` FROM t", "--format=json")
                rows: list[dict[str, Any]] = [json.loads(line) for line in printed.splitlines()]
                self.assertCountEqual([row["id"] for row in rows], [1, 2, 3, 5])
                for name in names:
                    found = {row["id"]: row[name] for row in rows if row[name] is not None}
                    self.assertEqual(found, COLUMNS[name][1], name)

    def test_structured_times_are_rows(self) -> None:
        for form in ["plain", "schemas"]:
            script = self.replay("structured", form, "`day` ROW<`year` INT>, clock TIME")
            self.assertEqual(answer(script + "SELECT t.`day`.`year` FROM t WHERE id = 2"), counted([[1975]]))
            self.assertRegex(attempt(script + "SELECT clock FROM t").stderr, "'after.clock'.*not a valid TIME")

    def test_a_placeholder_is_no_array_of_dates(self) -> None:
        for form in ["plain", "schemas"]:
            ended = attempt(self.replay("adaptive", form, "days ARRAY<DATE>") + "SELECT * FROM t")
            self.assertIn("REPLICA IDENTITY to FULL", ended.stderr)

    def test_plain_json_follows_a_schema_and_only_a_schema(self) -> None:
        table = self.topic("t", "`schema` STRING, payload ROW<id INT>, t TIMESTAMP(3)", PLAIN + BOUNDED)
        schema = {"type": "struct", "fields": [{"field": "t", "type": "int32", "name": "io.debezium.time.Date"}]}
        self.send("t", (1, {"schema": "order.v1", "payload": {"id": 7}}), (2, {"schema": schema, "payload": {"t": 1967}}))

        wanted = [("order.v1", {"id": 7}, None), (None, None, "1975-05-22 00:00:00")]
        self.assertEqual(answer(table + "SELECT * FROM t"), counted(wanted))

    def test_the_key_may_be_left_out_of_the_value(self) -> None:
        apart = ", 'key.format' = 'json', 'key.fields' = 'k', 'value.fields-include' = 'EXCEPT_KEY'"
        script = self.topic("t", PAIRS, DEBEZIUM + BOUNDED + apart) + "SELECT * FROM t"
        # Debezium's rows have the key all the same, and those of Flink don't.
        self.send("t", *((k, {"op": "c", "after": {"k": k, "v": 10 * k}, "source": {}}) for k in [1, 2, 3]))
        self.send("t", (3, {"op": "d", "before": {"v": 30}}), (4, {"op": "c", "after": {"v": 40}}))

        self.assertEqual(answer(script), counted([(1, 10), (2, 20), (4, 40)]))
        self.assertIn("remove 'value.fields-include'", attempt(script.replace("= 'k'", "= 'v'")).stderr)
