"""Counts the right, rejected and wrong answers to a sample of SQLite's random queries."""

import argparse
import hashlib
import json
import random
import re
from collections import Counter
from pathlib import Path

from engines import attempt


def verdict(views: str, record: str) -> str:
    question, _, expected = record[record.index("query ") :].partition("\n----")
    head, _, query = question.partition("\n")
    ended = attempt(views + query, "--format=json")
    if ended.returncode == 1 and "fault of Tidegate" not in ended.stderr:
        return "rejected"

    rows = [json.loads(line).values() for line in ended.stdout.splitlines()]
    texts = sorted(["NULL" if value is None else str(int(value)) for value in row] for row in rows)
    values = [value + "\n" for row in texts for value in row]
    digest = f"{len(values)} values hashing to {hashlib.md5(''.join(values).encode()).hexdigest()}"
    if ended.returncode == 0 and expected.strip() in (digest, "".join(values).strip()):
        return "right"
    print(f"{head}: {query}: expected {expected.split()}, got {texts[:9]} {ended.stderr}", flush=True)
    return "wrong"


def check(file: Path, sample: int) -> Counter[str]:
    text = file.read_text()
    views = ""
    for table in re.findall(r"CREATE TABLE (\w+)", text):
        rows = ", ".join(re.findall(rf"INSERT INTO {table} VALUES(.*)", text))
        views += f"CREATE VIEW {table} (col0, col1, col2) AS VALUES {rows};"

    records = [record for record in text.split("\n\n") if "\n----" in record and "onlyif" not in record]
    return Counter(verdict(views, record) for record in random.Random(0).sample(records, min(sample, len(records))))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("checkout", type=Path, help="a copy of gregrahn/sqllogictest")
    parser.add_argument("--sample", type=int, default=100, help="queries of each file")
    arguments = parser.parse_args()

    wrong = 0
    for group in ("groupby", "aggregates", "select"):
        found = sorted((arguments.checkout / "test/random" / group).glob("*.test"))
        counts = sum((check(file, arguments.sample) for file in found), Counter[str]())
        print(f"{group}: {len(found)} files, {dict(counts)}", flush=True)
        wrong += counts["wrong"]
    raise SystemExit(wrong > 0)
