"""Declares each part of CI once: its tests, its servers, its time, and the paths whose changes concern it.

A part with tests is a suite; any other is a target of the Makefile. A test belongs to the last suite that matches it,
so none is left out or runs twice.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import Enum
from fnmatch import fnmatchcase

import groups
from selection import Difference, Selection, Tests, integration


class Stage(Enum):
    """The stages run in this order, and those in LANES at the same time, so that both cores of CI stay busy."""

    QUICK = "the suites of `make test`, one after the other"
    CHECKS = "parts that often wait"
    COMPILERS = "parts that take what the checks leave of the processor"
    EXAMPLES = "parts that do so too, while cargo's lock is with the compilers"
    SYSTEMS = "suites that share one run of nextest"
    ALONE = "parts that nothing may disturb, one after the other"


LANES = [Stage.CHECKS, Stage.COMPILERS, Stage.EXAMPLES]


@dataclass(frozen=True)
class Build:
    """A target of the Makefile that builds programs for several parts."""

    name: str
    seconds: int


# The released programs come first, because their build removes today's from the shared folder.
# They share few dependencies with the checkout. The time is an estimate, and the most that lets their steps fit.
RELEASED_PROGRAMS = Build("released-programs", 450)
SQL_PROGRAMS = Build("sql-programs", 95)
BUILDS = [RELEASED_PROGRAMS, SQL_PROGRAMS]


@dataclass(frozen=True)
class Part:
    name: str
    stage: Stage
    # About the time of `make test SUITE=name` after `make test` and its builds, on the machine of REFERENCE_SECONDS.
    seconds: int = 0
    tests: Sequence[Tests] = ()
    servers: Sequence[str] = ()
    builds: Sequence[Build] = ()
    paths: str | None = None
    # CI runs it after any change, whatever time is left.
    is_required: bool = False
    # `make test-slow` leaves it to `make test-long` and to CI.
    is_long: bool = False
    # Replaces the number in .config/nextest.toml.
    threads: int | None = None

    def needs_history(self) -> bool:
        return self.name.startswith("released-") or RELEASED_PROGRAMS in self.builds


# The time of the suites of `make test`, without their build, on the two AMD EPYC cores that gave the times below.
REFERENCE_SECONDS = 440

DEMO = r"/dashboard/|demo-cluster|^examples/(auctions|revenue)"
PACKAGING = r"Cargo\.(toml|lock)$|new_project|/tidegate/new|^\.ci/release/"
PACE = r"^actors/src/pressure|^engine/src/exchange|^integration-tests/tests/(cluster|dashboard|jobs|kafka|recovery)/"
SQL = r"(^|/)sql[/.]|^(engine|connectors)/|/openapi"
REST = r"^cluster/src/jobmanager|^actors/src/(http|cluster_client)|^\.ci/(released|promise)"
REGIONS = (
    r"^cluster/src/(regions|registry/p|copier|raft|jobmanager/(.*region|relay))"
    r"|^integration-tests/.*/(regions|wan|tunnels)"
)
LAKES = r"^connectors/(object-storage|src/(kit|format/columns|files|iceberg|postgres))|lake"
CONNECTORS = r"^connectors/|^src/testing/connectors|/suite/"
STATE = r"^engine/src/(checkpoint|state)|^actors/src/(checkpoint|state_backend)|/(golden|recovery|savepoints)/"
STORAGE = rf"{STATE}|^engine/src/(durable|job)|^connectors/src/files|/storage/|fragile_disk"
HANDOVERS = r"handover|^cluster/src/(registry|jobmanager/scheduler)|^actors/src/(execution|remote)|/life"

QUICK = [
    Part("unit", Stage.QUICK, tests=[Tests("*")], servers=["postgres"]),
    Part("jobs", Stage.QUICK, tests=[*integration("*"), Tests("tidegate::front_door")], servers=["postgres", "s3"]),
    Part("kafka", Stage.QUICK, tests=integration("kafka"), servers=["kafka"]),
    Part("clusters", Stage.QUICK, tests=integration("cluster"), servers=["kafka", "postgres"]),
]

CHECKS = [
    Part("test-sql", Stage.CHECKS, 660, servers=["kafka", "postgres"], builds=[SQL_PROGRAMS], paths=SQL),
    Part("test-sql-scripts", Stage.CHECKS, 260, servers=["kafka", "postgres"], builds=[SQL_PROGRAMS], paths=SQL),
    Part(
        "released-sql",
        Stage.CHECKS,
        680,
        servers=["kafka", "postgres"],
        builds=[SQL_PROGRAMS],
        paths=f"{SQL}|{REST}",
        is_long=True,
    ),
    Part("released-rest", Stage.CHECKS, 70, builds=[RELEASED_PROGRAMS], paths=REST, is_long=True),
    Part("upgrade-test", Stage.CHECKS, 40, builds=[RELEASED_PROGRAMS], paths=f"{HANDOVERS}|{STATE}", is_long=True),
    Part(
        "platforms",
        Stage.CHECKS,
        220,
        builds=[SQL_PROGRAMS],
        paths=r"orchestrator/|jobmanager/pool|kubernetes|/docker\.rs|^\.ci/platforms",
    ),
    Part("format", Stage.COMPILERS, 5, is_required=True),
    Part("scripts", Stage.COMPILERS, 20, paths=r"\.py$|^\.ci/scripts|^\.config/", is_required=True),
    Part("deny", Stage.COMPILERS, 5, paths=PACKAGING + "|deny", is_required=True),
    Part("page", Stage.COMPILERS, 30, paths=r"^actors/(dashboard|src/http)|^\.ci/page", is_required=True),
    Part("alerts", Stage.COMPILERS, 15, paths="alerts"),
    Part("clippy", Stage.COMPILERS, 260, is_required=True),
    Part("package", Stage.COMPILERS, 50, paths=PACKAGING + r"|^\.ci/package", is_long=True),
    Part("docs", Stage.COMPILERS, 90, paths=r"\.md$"),
    Part("semver", Stage.COMPILERS, 160, paths=r"^\.ci/semver|/golden/api/", is_required=True),
    Part("features", Stage.COMPILERS, 480, paths=r"Cargo\.toml$|/lib\.rs$|^\.ci/features", is_long=True),
    Part("doc-examples-crates", Stage.EXAMPLES, 70, builds=[SQL_PROGRAMS], paths=r"\.md$"),
    Part("doc-examples-engine", Stage.EXAMPLES, 130, paths=r"^engine/src/(api|window|state|lib)", is_long=True),
    Part("dist-check", Stage.EXAMPLES, 15, builds=[SQL_PROGRAMS], paths=PACKAGING),
    Part("cargo-test", Stage.ALONE, 320, paths=r"Cargo\.toml$|^\.cargo/|^examples/|/front_door/", is_long=True),
]

SYSTEMS = [
    Part("regions", Stage.SYSTEMS, 170, integration("cluster", "regions::"), ["kafka", "postgres"], paths=REGIONS),
    Part("browser", Stage.SYSTEMS, 320, integration("dashboard"), [], [SQL_PROGRAMS], "^actors/src/http|/dashboard/"),
    Part("demo-cluster-test", Stage.SYSTEMS, 140, integration("dashboard", "demo::"), [], [SQL_PROGRAMS], DEMO),
    Part(
        "broker-faults",
        Stage.SYSTEMS,
        260,
        integration("kafka", "broker_faults::", "tokens::"),
        servers=["kafka"],
        paths="^connectors/src/kafka/sink|/kafka/(broker_faults|tokens|topics|worker)",
    ),
    Part("data-paths", Stage.SYSTEMS, 110, groups.DATA_PATHS, ["kafka"], paths="^connectors/src/kafka|/kafka/paths"),
    Part(
        "registry",
        Stage.SYSTEMS,
        110,
        integration("kafka", "formats::"),
        servers=["kafka", "registry"],
        paths="^connectors/src/(format|mapping)|/formats",
    ),
    Part(
        "lakes",
        Stage.SYSTEMS,
        290,
        integration("lakes"),
        servers=["kafka", "lake", "postgres", "postgres-18"],
        builds=[SQL_PROGRAMS],
        paths=LAKES,
    ),
    Part("storage", Stage.SYSTEMS, 70, integration("storage"), ["lake"], paths=STORAGE),
    Part("connector-suite", Stage.SYSTEMS, 110, integration("suite"), ["kafka", "lake", "postgres"], paths=CONNECTORS),
    Part(
        "changes",
        Stage.SYSTEMS,
        220,
        integration("changes"),
        servers=["kafka", "registry", "postgres", "postgres-18", "debezium"],
        paths="^connectors/src/(kit|postgres|mapping|format|kafka/source)|/changes/|debezium|shop",
    ),
    Part(
        "azure",
        Stage.SYSTEMS,
        45,
        integration("connectors", "clouds::azure"),
        servers=["azure"],
        paths="object-storage|/checkpoint_storage/(bucket|object)|/clouds",
    ),
    Part("load", Stage.SYSTEMS, 50, groups.LOAD, paths=PACE),
    Part(
        "backlog",
        Stage.SYSTEMS,
        70,
        integration("cluster", "backlog::"),
        servers=["kafka", "postgres"],
        paths="^connectors/src/(kafka|postgres)|memory|backlog",
    ),
]

ALONE = [
    Part(
        "new-crates",
        Stage.ALONE,
        180,
        groups.NEW_CRATES,
        paths=PACKAGING + "|compile_errors|rocksdb_command|/tidegate/rocksdb|tutorial",
        is_required=True,
    ),
    Part("timeouts", Stage.ALONE, 50, groups.TIMEOUTS, ["kafka"], paths=PACE, threads=3),
    Part("timing", Stage.ALONE, 70, groups.TIMING, builds=[SQL_PROGRAMS], paths=PACE, threads=1),
]

SERVERS = ["kafka", "postgres"]
WITH_LAKE = [*SERVERS, "lake"]

LONG = [
    Part("long-handovers", Stage.SYSTEMS, 160, groups.LONG_HANDOVERS, SERVERS, paths=HANDOVERS, is_long=True),
    Part("long-regions", Stage.SYSTEMS, 140, groups.LONG_REGIONS, SERVERS, paths=REGIONS, is_long=True),
    Part("long-state", Stage.SYSTEMS, 100, groups.LONG_STATE, ["s3"], paths=STATE, is_long=True),
    Part(
        "long-jobs",
        Stage.SYSTEMS,
        60,
        groups.LONG_JOBS,
        paths="^engine/src/(exchange|operators|window)|^actors/src/remote|nexmark|flights",
        is_long=True,
    ),
    Part("long-kafka", Stage.SYSTEMS, 80, groups.LONG_KAFKA, ["kafka"], paths="kafka", is_long=True),
    Part("long-lakes", Stage.SYSTEMS, 100, groups.LONG_LAKES, WITH_LAKE, [SQL_PROGRAMS], LAKES, is_long=True),
    Part("benchmarks", Stage.SYSTEMS, 25, [Tests("benchmarks::*")], paths="/benchmarks/nexmark/", is_long=True),
    Part("long-rows", Stage.ALONE, 120, groups.LONG_ROWS, WITH_LAKE, paths=CONNECTORS, is_long=True, threads=1),
    Part("long-silence", Stage.ALONE, 160, groups.LONG_SILENCE, WITH_LAKE, paths=CONNECTORS, is_long=True, threads=1),
    Part(
        "long-timing",
        Stage.ALONE,
        160,
        groups.LONG_TIMING,
        servers=["kafka"],
        paths=f"{REST}|autoscal|state_backend|_speed",
        is_long=True,
        threads=1,
    ),
]

PARTS = [*QUICK, *CHECKS, *SYSTEMS, *ALONE, *LONG]
BY_NAME = {part.name: part for part in PARTS}
SUITES = [part for part in PARTS if part.tests]
SLOW = [part for part in PARTS if part not in QUICK]


def named(name: str) -> list[Part]:
    """Returns the part with a name, or else all that begin with this word, such as `long`."""
    if name in BY_NAME:
        return [BY_NAME[name]]
    return [part for part in PARTS if part.name.startswith(f"{name}-")]


def select(suites: Sequence[Part], left_out: Iterable[Tests] = ()) -> Selection:
    """Returns the tests of some suites."""

    def term(suite: Part) -> Difference:
        later = [tests for other in SUITES[SUITES.index(suite) + 1 :] for tests in other.tests]
        # Patterns for other programs would only make the command line too long.
        overlapping = [tests for tests in (*later, *left_out) if any(map(tests.shares_programs, suite.tests))]
        return Difference(list(suite.tests), overlapping)

    return Selection([term(suite) for suite in suites])


def servers_of(program: str) -> list[str]:
    """Returns the servers that a test program may need."""
    servers: list[str] = []

    # A test that runs alone or long needs no other servers than those beside it in its program.
    for suite in reversed([suite for suite in SUITES if suite.stage != Stage.ALONE and not suite.is_long]):
        names = [tests.name for tests in suite.tests if fnmatchcase(program, tests.program)]
        if names:
            servers += suite.servers
        if "*" in names:
            break
    return servers
