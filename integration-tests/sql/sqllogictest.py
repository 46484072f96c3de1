"""Counts the right, rejected and wrong answers to a sample of SQLite's queries."""

import argparse
import hashlib
import json
import random
import re
from collections import Counter
from pathlib import Path

from engines import attempt

# The first three of the last files have subqueries, and the fourth has INTERSECT and EXCEPT.
GROUPS = ("random/groupby/*", "random/aggregates/*", "random/select/*", "select[1-4]")


def text_of(value: str | float | None) -> str:
    return "NULL" if value is None else value if isinstance(value, str) else str(int(value))


def view_of(table: str, declared: str, text: str) -> str:
    """An INSERT may name the columns in any order."""
    columns = [column.split()[0] for column in declared.split(",")]
    rows = []
    for named, listed in re.findall(rf"INSERT INTO {table}(?:\((.*?)\))? VALUES\((.*)\)", text):
        values = dict(zip(named.split(",") if named else columns, listed.split(","), strict=True))
        rows.append(f"({', '.join(values[column] for column in columns)})")
    return f"CREATE VIEW {table} ({', '.join(columns)}) AS VALUES {', '.join(rows)};"


def verdict(views: str, record: str) -> str:
    question, _, expected = record[record.index("query ") :].partition("\n----")
    head, _, query = question.partition("\n")
    # In SQLite, the average of integers has a fraction.
    query = re.sub(r"\(SELECT avg\((\w+)\)", r"(SELECT avg(CAST(\1 AS DOUBLE))", query)
    ended = attempt(views + query, "--format=json")
    if ended.returncode == 1 and "fault of Tidegate" not in ended.stderr:
        return "rejected"

    rows = [json.loads(line).values() for line in ended.stdout.splitlines()]
    texts = [[text_of(value) for value in row] for row in rows]
    values = [value + "\n" for row in (texts if "nosort" in head else sorted(texts)) for value in row]
    if "valuesort" in head:
        values.sort()

    digest = f"{len(values)} values hashing to {hashlib.md5(''.join(values).encode()).hexdigest()}"
    if ended.returncode == 0 and expected.strip() in (digest, "".join(values).strip()):
        return "right"
    print(f"{head}: {query}: expected {expected.split()}, got {texts[:9]} {ended.stderr}", flush=True)
    return "wrong"


def check(file: Path, sample: int) -> Counter[str]:
    text = file.read_text()
    tables = re.findall(r"CREATE TABLE (\w+)\((.*?)\)\n\n", text, re.DOTALL)
    views = "".join(view_of(table, declared, text) for table, declared in tables)

    records = [record for record in text.split("\n\n") if "\n----" in record and "onlyif" not in record]
    return Counter(verdict(views, record) for record in random.Random(0).sample(records, min(sample, len(records))))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("checkout", type=Path, help="a copy of gregrahn/sqllogictest")
    parser.add_argument("--sample", type=int, default=100, help="queries of each file")
    arguments = parser.parse_args()

    wrong = 0
    for group in GROUPS:
        found = sorted((arguments.checkout / "test").glob(f"{group}.test"))
        counts = sum((check(file, arguments.sample) for file in found), Counter[str]())
        print(f"{group}: {len(found)} files, {dict(counts)}", flush=True)
        wrong += counts["wrong"]
    raise SystemExit(wrong > 0)
