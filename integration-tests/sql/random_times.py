"""Random chains of steps in event time, over a file whose rows span a change of the clocks.

Each relation has the columns k, v and t. In the result of a step, no two rows of a key have the same time, so frames of
rows have one right answer. Steps that make ties, or rows that change, are followed by a window.
"""

import importlib
import random
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import Any
from zoneinfo import ZoneInfo

from engines import files, saved

# The moments at which an hour is repeated, an hour is skipped, half an hour is repeated, and nothing happens.
CLOCK_CHANGES = {
    "Europe/Berlin": datetime(2024, 10, 27, 1, tzinfo=UTC),
    "America/New_York": datetime(2024, 3, 10, 7, tzinfo=UTC),
    "Australia/Lord_Howe": datetime(2024, 4, 6, 15, tzinfo=UTC),
    "UTC": datetime(2024, 1, 1, tzinfo=UTC),
}
ROWS = 900
SECONDS_BETWEEN_ROWS = 40
DISORDER_SECONDS = 600

AGGREGATES = ("sum(v)", "count(*)", "min(v)", "max(v)", "count(DISTINCT v)")
FRAMES = (
    "PARTITION BY k ORDER BY t",
    "PARTITION BY k ORDER BY t ROWS BETWEEN 3 PRECEDING AND CURRENT ROW",
    "PARTITION BY k ORDER BY t ROWS BETWEEN 5 PRECEDING AND 2 PRECEDING",
    "PARTITION BY k ORDER BY t RANGE BETWEEN INTERVAL '45' MINUTE PRECEDING AND CURRENT ROW",
    "ORDER BY t RANGE BETWEEN INTERVAL '20' MINUTE PRECEDING AND CURRENT ROW",
)


class Input:
    """The table `e`, as a declaration and in DuckDB. There, the table `clock` has the local time of each minute."""

    def __init__(self, dice: random.Random) -> None:
        self.zone = dice.choice(list(CLOCK_CHANGES))
        first = CLOCK_CHANGES[self.zone] - timedelta(minutes=dice.randrange(10, 120))

        lines = []
        for number in range(ROWS):
            seconds = int(first.timestamp()) + number * SECONDS_BETWEEN_ROWS + dice.randrange(DISORDER_SECONDS)
            value = dice.choice(["", *range(10)])
            # Its number in the milliseconds makes each time unique.
            lines.append(f"{dice.randrange(4)},{value},{seconds * 1000 + number}\n")
        self.path = saved("".join(lines), "rows.csv")

        minutes = [first + timedelta(minutes=number) for number in range(2 * 24 * 60)]
        self.clock = saved("".join(map(self.on_clock, minutes)), "clock.csv")

    def on_clock(self, minute: datetime) -> str:
        local = minute.astimezone(ZoneInfo(self.zone)).replace(tzinfo=UTC)
        return f"{minute:%F %T},{int(local.timestamp()) // 60}\n"

    def declarations(self) -> str:
        watermark = f"WATERMARK FOR t AS t - INTERVAL '{DISORDER_SECONDS // 60}' MINUTE"
        return f"""
            SET 'table.local-time-zone' = '{self.zone}';
            CREATE TABLE e (k BIGINT, v BIGINT, ms BIGINT, t AS TO_TIMESTAMP_LTZ(ms, 3), {watermark}) {files(self.path, "csv")}
            CREATE VIEW versions AS {newest_of("e", "k")};"""

    def oracle(self) -> Any:
        database = importlib.import_module("duckdb").connect()
        database.sql(f"CREATE TABLE e AS SELECT k, v, epoch_ms(ms) AS t FROM read_csv('{self.path}', names = [k, v, ms])")
        database.sql(f"CREATE TABLE clock AS FROM read_csv('{self.clock}', names = [instant, local])")
        return database


def newest_of(rows: str, key: str) -> str:
    numbered = f"SELECT *, ROW_NUMBER() OVER (PARTITION BY {key} ORDER BY t DESC) AS n FROM {rows}"
    return f"SELECT k, v, t FROM ({numbered}) WHERE n = 1"


class Chain:
    """Views, each of which reads the one before it. DuckDB gets its own text where it lacks Flink's syntax."""

    def __init__(self, name: str, dice: random.Random) -> None:
        self.name = name
        self.dice = dice
        self.last = "e"
        self.ours: list[str] = []
        self.theirs: list[str] = []

        steps: list[Callable[[], None]] = [self.frame, self.frame, self.lag, self.window, self.unnest]
        steps += [self.temporal_join, self.interval_join, self.changes, self.changes, self.exists]
        for _ in range(dice.randint(1, 3)):
            dice.choice(steps)()
        self.query = f"SELECT k, v FROM {self.last}" + dice.choice(["", " ORDER BY t"])

    def add(self, ours: str, theirs: str | None = None) -> None:
        self.last = f"{self.name}_{len(self.ours)}"
        self.ours.append(f"CREATE VIEW {self.last} AS {ours};")
        self.theirs.append(f"CREATE VIEW {self.last} AS {theirs or ours};")

    def local_rows(self) -> str:
        return f"{self.last} JOIN clock ON instant = date_trunc('minute', t)"

    def frame(self) -> None:
        value = f"{self.dice.choice(AGGREGATES)} OVER ({self.dice.choice(FRAMES)})"
        self.add(f"SELECT k, {value} % 100 AS v, t FROM {self.last}")

    def lag(self) -> None:
        self.add(f"SELECT k, lag(v, 2, 7) OVER (PARTITION BY k ORDER BY t) AS v, t FROM {self.last}")

    def window(self, sizes: tuple[int, ...] = (10, 30, 60)) -> None:
        minutes = self.dice.choice(sizes)
        value = f"{self.dice.choice(AGGREGATES)} % 100"
        windows = f"TUMBLE(TABLE {self.last}, DESCRIPTOR(t), INTERVAL '{minutes}' MINUTE)"
        last_instant = f"(SELECT max(instant) + INTERVAL 59999 MILLISECOND FROM clock WHERE local // {minutes} = w)"
        totals = f"SELECT k, {value} AS v, local // {minutes} AS w FROM {self.local_rows()} GROUP BY k, w"
        self.add(
            f"SELECT k, {value} AS v, window_time AS t FROM {windows} GROUP BY k, window_start, window_end, window_time",
            f"SELECT k, v, {last_instant} AS t FROM ({totals})",
        )

    def temporal_join(self) -> None:
        start = f"SELECT l.k, l.v + COALESCE(r.v, 50) AS v, l.t FROM {self.last} l"
        self.add(
            f"{start} LEFT JOIN versions FOR SYSTEM_TIME AS OF l.t r ON l.k = r.k",
            f"{start} ASOF LEFT JOIN e r ON l.k = r.k AND l.t >= r.t",
        )

    def interval_join(self) -> None:
        is_near = "r.t BETWEEN l.t - INTERVAL '7' MINUTE AND l.t + INTERVAL '3' MINUTE"
        kind = self.dice.choice(["JOIN", "LEFT JOIN"])
        self.add(f"SELECT l.k, COALESCE(r.v, l.v) AS v, l.t FROM {self.last} l {kind} e r ON l.v = r.v AND {is_near}")
        self.window()

    def exists(self) -> None:
        is_near = "r.t BETWEEN l.t - INTERVAL '7' MINUTE AND l.t + INTERVAL '3' MINUTE"
        negation = self.dice.choice(["", "NOT"])
        self.add(f"SELECT k, v, t FROM {self.last} l WHERE {negation} EXISTS (SELECT 1 FROM e r WHERE l.v = r.v AND {is_near})")

    def unnest(self) -> None:
        self.add(f"SELECT k, x AS v, t FROM {self.last} CROSS JOIN UNNEST(ARRAY[v, k, 3]) AS u (x)")
        self.window()

    def changes(self) -> None:
        """A row replaces only those of its own local hour, so the window from which it takes them is still open."""
        self.add(
            newest_of(self.last, "k, v % 2, DATE_FORMAT(t, 'yyyy-MM-dd HH')"),
            newest_of(self.local_rows(), "k, v % 2, local // 60"),
        )
        if self.dice.random() < 0.5:
            self.temporal_join()
        self.window(sizes=(60, 120))
