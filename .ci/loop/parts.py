"""Declares each part of CI once: its tests, its servers, and the paths for which `make test CHANGED=1` adds it.

A part with tests is a suite; any other is a target of the Makefile. A test belongs to the last suite that matches it, so
none is left out or runs twice.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import Enum
from fnmatch import fnmatchcase

from selection import Selection, Tests, integration


class Stage(Enum):
    """The stages run in this order, and those in LANES at the same time, so that both cores of CI stay busy."""

    QUICK = "the suites of `make test`, one after the other"
    CHECKS = "parts that often wait"
    COMPILERS = "parts that take what the checks leave of the processor"
    EXAMPLES = "parts that do so too, while cargo's lock is with the compilers"
    SYSTEMS = "suites that share one run of nextest"
    ALONE = "suites that nothing may disturb, one after the other"
    LONG = "suites that only `make test-long` runs, one after the other"


LANES = [Stage.CHECKS, Stage.COMPILERS, Stage.EXAMPLES]


@dataclass(frozen=True)
class Part:
    name: str
    stage: Stage
    tests: Sequence[Tests] = ()
    servers: Sequence[str] = ()
    paths: str | None = None
    # Replaces the number in .config/nextest.toml.
    threads: int | None = None


# Tests that wait for a timeout of the product, and allow it little more. They need no core of their own.
TIMEOUTS = [
    *integration(
        "cluster",
        "commands::a_command_gives_up_soon",
        "containers::a_taskmanager_that_has_to_stop",
        "containers::an_idle_taskmanager_stops",
        "links::a_leader_that_is_cut_off",
        "links::taskmanagers_that_lose",
        "membership::a_jobmanager_that_waits_as_process_1",
        "membership::a_jobmanager_whose_url_is_not_among",
        "membership::a_removed_jobmanager_stays",
        "security::a_cluster_with_certificates_runs_jobs",
        "user_code::a_job_that_fails_again_and_again",
    ),
    *integration("kafka", "source::trouble::what_can_not_be_read"),
    *integration(
        "recovery",
        "attempt_log::",
        "unaligned::a_sink_that_takes_nothing",
        "workers::a_master_that_was_stopped",
        "workers::a_worker_that_hangs",
    ),
]

# Tests with a limit on latency, rate or memory that a busy machine would exceed.
TIMING = [
    *integration(
        "cluster",
        # The autoscaler leaves a job alone that doesn't get the processor.
        "autoscaler::a_job_grows",
        "backlog::",
        "faults::another_jobmanager_leads_within",
        "requests::malformed_requests",
        "requests::two_thousand_slow_clients",
        "requests::uploads_that_are_too_large",
    ),
    *integration("dashboard", "large::", "pictures::"),
    *integration(
        "jobs",
        "back_pressure::a_busy_job_is_not_held",
        "back_pressure::a_held_source_keeps_its_rate",
        "lifecycle::a_loop_",
        "lifecycle::cancelling_",
        "pipeline::a_sink_that_recovers",
        "pipeline::a_slow_sink",
        "pipeline::a_source_stops_within",
        "pipeline::stages_keep_their_latencies",
        "placement::without_a_flush_interval",
    ),
    *integration("recovery", "workers::a_sink_that_stops", "workers::memory::workers_stay_within"),
    *integration("savepoints", "large::a_load_that_advances"),
]

# CI has no time for these. Each comment names the shorter form that it runs instead.
LONG = [
    Tests("tidegate-actors", "*::division::a_growing_state_is_divided*"),  # The other divisions.
    *integration("changes", "kills::a_cluster_rescales"),  # Kills and rescales without a cluster.
    *integration(
        "cluster",
        "handovers::a_job_with_state_in_rocksdb_is_rescaled",  # The same in memory, and an aborted one in RocksDB.
        "handovers::connectors::a_file_is_read_once",  # The handovers with Kafka and PostgreSQL.
        "handovers::operators::in_",  # The handovers of one operator, and the savepoints of all.
        "life::a_job_has_one_line_of_descent_when_each",  # Fifteen fixed steps, and a repeated submission.
        "life::random_steps",  # Fifteen fixed steps.
        "links::terms_do_not_grow",  # The simulation of Raft, and single cuts.
        "regions::copies::a_copy_resumes_when_its_relay",  # The death of its copier or its master.
        "regions::copies::copies_keep_up",  # The copies of one job.
        "regions::links::no_job_moves",  # The simulation of regions, and a region that is cut off.
        "regions::links::the_leader_stays",  # The simulation of Raft, and a slow copy.
        "regions::losses::jobs_that_cannot_move",  # The state machine, in regions/tests/moving.rs.
        "regions::losses::records_flow_elsewhere",  # The losses under a protected job, and behind a load balancer.
        "regions::protection::a_job_resumes_from_the_copy_of",  # The copies of logs between folders.
        "regions::protection::an_unprotected_job_repeats",  # The state machine, in regions/tests/protecting.rs.
        "regions::returns::no_job_notices_an_upgrade",  # The upgrade of JobManagers without regions.
    ),
    *integration("connectors", "s3::a_job_resumes_from_logs"),  # The model of logs, in a storage without appends.
    *integration("jobs", "joins::flights_meet_the_weather_of_their_hour"),  # The other joins, and random jobs.
    *integration(
        "kafka",
        "sink::fences::a_producer_whose_epochs_end",  # The other fences.
        "sink_plain::rights::",  # TLS and SASL with a client that may not write.
    ),
    *integration(
        "lakes",
        "foreign_values::random_tables",  # The fixed tables of other writers.
        "kills::a_cluster_rescales",  # Kills and rescales without a cluster.
        "kills::random_kills_of_local_parquet",  # The same in a bucket, and a death at each step.
        "mirrors::a_rollback_behind",  # A rollback before a restore.
        "tables::a_table_from_version_1",  # Each format version alone.
        "upserts::random_changes",  # The random events of a mirror, and a rewrite between scan and commit.
    ),
    *integration("nexmark_parts", "bare_loops::two_threads::tests::two_threads_answer"),  # The loops of one thread.
    *integration("programs", "flights::the_whole_year"),  # January.
    *integration("programs", "nexmark::full_events"),  # The same queries with lean events.
    *integration("programs", "tutorial::each_step"),  # A new crate, and the examples of the manual.
    *integration(
        "recovery",
        "growth::a_job_keeps_its_key_groups",  # The property test of saved key groups, and the golden savepoints.
        "larger_than_memory::session_windows",  # Windows with triggers.
        "workers::memory::channels_with_one_segment",  # The other kills of workers, and their memory limit.
        "workers::nexmark_gives",  # The other jobs with workers, and NEXMark in one process.
    ),
    *integration("savepoints", "golden::tools::each_state_of_an_older_checkpoint_in_rocksdb"),  # Savepoints, and logs.
    *integration(
        "suite",
        "kafka::sink::mistakes",  # The logins and topics in tests/kafka.
        "kafka::source::mistakes",
        "lakes::bucket::",  # The same cases for Iceberg, and the kills in tests/lakes.
        "lakes::upserts::",
    ),
]

LONG_TIMING = [Tests("integration-tests::suite", "*::silence")]  # The timeout of the kit, and each connector's outage.
LONG_TIMING += integration(
    "cluster",
    "api_speed::",  # The answers, without their times.
    "autoscaler::a_dry_run",  # The simulation of the autoscaler.
    "autoscaler::topics::",  # A job that grows with a generator.
    "state_speed::",  # Jobs on several TaskManagers, without a rate to reach.
)

NEW_CRATES = [
    *integration("programs", "compile_errors::", "rocksdb_command::"),
    Tests("tidegate::front_door", "new_project::a_new_crate_prints*"),
]

PACKAGING = r"Cargo\.(toml|lock)$|new_project|/tidegate/new|^\.ci/release/"
PACE = r"^actors/src/pressure|^engine/src/exchange|^integration-tests/tests/(cluster|dashboard|jobs|kafka|recovery)/"

PARTS = [
    Part("unit", Stage.QUICK, [Tests("*")], ["postgres"]),
    Part("jobs", Stage.QUICK, [*integration("*"), Tests("tidegate::front_door")], ["postgres", "s3"]),
    Part("kafka", Stage.QUICK, integration("kafka"), ["kafka"]),
    Part("clusters", Stage.QUICK, integration("cluster"), ["kafka", "postgres"]),
    Part("test-sql", Stage.CHECKS, servers=["kafka", "postgres"], paths=r"(^|/)sql[/.]|^(engine|connectors)/|/openapi"),
    Part("platforms", Stage.CHECKS, paths=r"orchestrator/|jobmanager/pool|kubernetes|/docker\.rs|^\.ci/platforms"),
    Part("format", Stage.COMPILERS),
    Part("scripts", Stage.COMPILERS, paths=r"\.py$|^\.ci/scripts|^\.config/"),
    Part("deny", Stage.COMPILERS, paths=PACKAGING + "|deny"),
    Part("page", Stage.COMPILERS, paths=r"^actors/(dashboard|src/http)|^\.ci/page"),
    Part("alerts", Stage.COMPILERS, paths="alerts"),
    Part("clippy", Stage.COMPILERS),
    Part("package", Stage.COMPILERS, paths=PACKAGING + r"|^\.ci/package"),
    Part("docs", Stage.COMPILERS),
    Part("semver", Stage.COMPILERS, paths=r"^\.ci/semver"),
    Part("doc-examples", Stage.EXAMPLES),
    Part("dist-check", Stage.EXAMPLES, paths=PACKAGING),
    Part(
        "regions",
        Stage.SYSTEMS,
        integration("cluster", "regions::"),
        ["kafka", "postgres"],
        paths="^cluster/src/(regions|registry/p|copier|raft|jobmanager/(.*region|relay))|^integration-tests/.*/(regions|wan|tunnels)",
    ),
    Part("browser", Stage.SYSTEMS, integration("dashboard"), paths="^actors/src/http|/dashboard/"),
    Part(
        "broker-faults",
        Stage.SYSTEMS,
        integration("kafka", "broker_faults::", "tokens::"),
        ["kafka"],
        paths="^connectors/src/kafka/sink|/kafka/(broker_faults|tokens|topics|worker)",
    ),
    Part(
        "registry",
        Stage.SYSTEMS,
        integration("kafka", "formats::"),
        ["kafka", "registry"],
        paths="^connectors/src/(format|mapping)|/formats",
    ),
    Part(
        "lakes",
        Stage.SYSTEMS,
        integration("lakes"),
        ["kafka", "lake", "postgres", "postgres-18"],
        paths="^connectors/(object-storage|src/(kit|format/columns|files|iceberg|postgres))|lake",
    ),
    Part(
        "connector-suite",
        Stage.SYSTEMS,
        integration("suite"),
        ["kafka", "lake", "postgres"],
        paths="^connectors/|^src/testing/connectors|/suite/",
    ),
    Part(
        "changes",
        Stage.SYSTEMS,
        integration("changes"),
        ["kafka", "registry", "postgres", "postgres-18", "debezium"],
        paths="^connectors/src/(kit|postgres|mapping|format|kafka/source)|/changes/|debezium|shop",
    ),
    Part(
        "azure",
        Stage.SYSTEMS,
        integration("connectors", "clouds::azure"),
        ["azure"],
        paths="object-storage|/checkpoint_storage/(bucket|object)|/clouds",
    ),
    Part(
        "new-crates",
        Stage.ALONE,
        NEW_CRATES,
        paths=PACKAGING + "|compile_errors|rocksdb_command|/tidegate/rocksdb",
    ),
    Part("timeouts", Stage.ALONE, TIMEOUTS, ["kafka"], paths=PACE, threads=3),
    Part("timing", Stage.ALONE, TIMING, ["kafka", "postgres"], paths=PACE, threads=1),
    Part("long", Stage.LONG, LONG, ["kafka", "lake", "postgres", "s3"]),
    Part("long-timing", Stage.LONG, LONG_TIMING, ["kafka", "lake", "postgres"], threads=1),
]

BY_NAME = {part.name: part for part in PARTS}
SUITES = [part for part in PARTS if part.tests]
QUICK = [part for part in PARTS if part.stage == Stage.QUICK]
SLOW = [part for part in PARTS if part.stage not in (Stage.QUICK, Stage.LONG)]

# It checks all crates a second time, so it runs only in `make test-long`, and with CHANGED=1 after an edit of a manifest.
PACKAGE = BY_NAME["package"]


def select(suites: Sequence[Part], left_out: Iterable[Tests] = ()) -> Selection:
    """Returns the tests of some suites of one stage, whose patterns must not overlap."""
    later = SUITES[SUITES.index(suites[-1]) + 1 :]
    included = [tests for suite in suites for tests in suite.tests]
    return Selection(included, [*(tests for suite in later for tests in suite.tests), *left_out])


def servers_of(program: str) -> list[str]:
    """Returns the servers that a test program may need."""
    servers: list[str] = []

    # A test that runs alone or long needs no other servers than those beside it in its program.
    for suite in reversed([suite for suite in SUITES if suite.stage not in (Stage.ALONE, Stage.LONG)]):
        names = [tests.name for tests in suite.tests if fnmatchcase(program, tests.program)]
        if names:
            servers += suite.servers
        if "*" in names:
            break
    return servers
