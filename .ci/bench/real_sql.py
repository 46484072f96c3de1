"""The jobs of real.py in SQL. Tidegate and its peers get the same text."""

import time

ORDER = """order_id BIGINT, customer STRING, product STRING, country STRING, currency STRING, quantity INT, cents BIGINT,
    order_time BIGINT, note STRING"""

# The columns of the input and of the output, and the query.
JOBS = {
    "totals": (
        f"{ORDER}, ordered AS TO_TIMESTAMP_LTZ(order_time, 3), WATERMARK FOR ordered AS ordered - INTERVAL '20' SECOND",
        "customer STRING, window_start BIGINT, cents BIGINT",
        """SELECT customer, 1000 * CAST(TIMESTAMPDIFF(SECOND, TIMESTAMP '1970-01-01 00:00:00', window_start) AS BIGINT), sum(cents)
        FROM TUMBLE(TABLE orders, DESCRIPTOR(ordered), INTERVAL '15' MINUTE) GROUP BY customer, window_start, window_end""",
    ),
    "forward": (
        ORDER,
        ORDER,
        """SELECT order_id, customer, product, country, currency, quantity, cents * 119 / 100, order_time, note
        FROM orders WHERE country <> 'CH'""",
    ),
}

# Orders like those in the topics, which DuckDB writes with its default settings.
FILL_FILE = """COPY (SELECT n AS order_id, 'customer-' || hash(n, 1) % 20000 AS customer, 'item-' || hash(n, 2) % 5000 AS product,
    (100 + hash(n, 3) % 50000)::BIGINT AS cents, 1790000100000 + n AS order_time, 'the door code is ' || hex(hash(n, 4)) AS note
    FROM range(10000000) numbers(n)) TO '{}'"""

GROUPS = "SELECT customer, count(*) AS orders, sum(cents) AS cents FROM '{}' GROUP BY customer"

# The title of each query, the ending of its file, its text, and whether Tidegate takes checkpoints.
FILE_QUERIES = [
    ("Parquet, GROUP BY", "parquet", GROUPS, False),
    ("Parquet, GROUP BY with checkpoints", "parquet", GROUPS, True),
    ("Parquet, one row by a sorted column", "parquet", "SELECT * FROM '{}' WHERE order_id = 7654321", False),
    ("CSV, GROUP BY", "csv", GROUPS, False),
    ("JSON, GROUP BY", "json", GROUPS, False),
]


def between_topics(job: str, broker: str, source: str, target: str, batch_size: int | None) -> str:
    read, written, query = JOBS[job]
    kafka = f"'connector' = 'kafka', 'properties.bootstrap.servers' = '{broker}', 'value.format' = 'json'"
    batches = f", 'properties.batch.size' = '{batch_size}'" if batch_size else ""

    # With a used prefix, a sink would first spend time on the transactions of earlier jobs.
    return f"""CREATE TABLE orders ({read}) WITH ({kafka}, 'topic' = '{source}', 'properties.isolation.level' = 'read_committed',
            'scan.startup.mode' = 'earliest-offset', 'scan.bounded.mode' = 'latest-offset');
        CREATE TABLE results ({written}) WITH ({kafka}, 'topic' = '{target}', 'key.format' = 'raw', 'key.fields' = 'customer',
            'sink.delivery-guarantee' = 'exactly-once', 'sink.transactional-id-prefix' = 'sql-{time.time_ns()}',
            'properties.transaction.timeout.ms' = '900000', 'properties.linger.ms' = '5'{batches});
        INSERT INTO results {query}""".replace("\n", " ")
