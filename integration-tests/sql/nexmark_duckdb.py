"""Translates a script with one of NEXMark's queries for DuckDB, and returns its rows."""

import importlib
import re
from decimal import Decimal

from engines import Rows, counted

MACROS = """
CREATE MACRO date_format(t, p) AS CASE p WHEN 'HH:mm' THEN strftime(t, '%H:%M') ELSE strftime(t, '%Y-%m-%d') END;
CREATE MACRO split_index(s, separator, n) AS string_split(s, separator)[n + 1];
CREATE MACRO count_char(s, c) AS length(s) - length(replace(s, c, ''));
CREATE MACRO found(s, p, n) AS CASE WHEN regexp_matches(s, p) THEN regexp_extract(s, p, n) END;
"""
SESSIONS = """SELECT bidder, count(*), min(t), max(t) + INTERVAL 10 SECOND FROM (
    SELECT *, count(*) FILTER (gap > INTERVAL 10 SECOND) OVER (PARTITION BY bidder ORDER BY t) visit FROM (
    SELECT bidder, dateTime t, t - lag(t) OVER (PARTITION BY bidder ORDER BY t) gap FROM bid)) GROUP BY bidder, visit"""

REWRITES = {
    "`": "",
    r"TABLE (\w+) (\([^;]*?)(, WATERMARK[^)]*)?\) WITH [^;]*path' = '(file://)?([^$']*)'[^;]*": (
        r"TABLE \1 \2); COPY \1 FROM '\5' (HEADER false)"
    ),
    r"CREATE (TABLE nexmark_q|FUNCTION)[^;]*;|INSERT INTO \w+|FOR SYSTEM_TIME AS OF B.p_time": "",
    r"TABLE\(\s*\w+\(TABLE (\w+), [^,]*, INTERVAL '(\d+)'[^)]*\)\)": (
        r"""(SELECT *, time_bucket(INTERVAL \2 SECOND, dateTime) - to_seconds(range) window_start,
        window_start + INTERVAL 10 SECOND window_end FROM \1, range(0, 10, \2))"""
    ),
    r"SELECT[^;]*SESSION_START[^;]*": SESSIONS,
    r"PROCTIME\(\)": "dateTime",
    "REGEXP_EXTRACT": "found",
    r"(?i)(avg\([^)]*\))": r"floor(\1)",
    # Streams break ties by arrival.
    r"(BY dateTime DESC)\)": r"\1, rowid DESC)",
    r"(BY price DESC)\)": r"\1, rowid)",
    r"(B.dateTime ASC)\)": r"\1, B.rowid)",
}


def rows_in_duckdb(script: str) -> Rows:
    for pattern, replacement in REWRITES.items():
        script = re.sub(pattern, replacement, script)
    rows = importlib.import_module("duckdb").connect().execute(MACROS + script).fetchall()
    return counted([float(value) if isinstance(value, Decimal) else value for value in row] for row in rows)
