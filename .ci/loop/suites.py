"""Divides the tests into suites. A test belongs to the first suite that matches it, so none is left out or runs twice."""

from collections.abc import Iterable
from dataclasses import dataclass
from fnmatch import fnmatchcase


@dataclass(frozen=True)
class Tests:
    """Patterns for a test program, as nextest names it, and for the names of its tests."""

    program: str
    name: str = "*"

    def matches(self, program: str, name: str) -> bool:
        return fnmatchcase(program, self.program) and fnmatchcase(name, self.name)


@dataclass(frozen=True)
class Selection:
    """The tests of one step."""

    included: list[Tests]
    excluded: list[Tests]

    def matches(self, program: str, name: str) -> bool:
        is_included = any(tests.matches(program, name) for tests in self.included)
        is_excluded = any(tests.matches(program, name) for tests in self.excluded)
        return is_included and not is_excluded

    def filterset(self) -> str:
        return f"({union(self.included)}) - ({union(self.excluded)})"


def union(patterns: list[Tests]) -> str:
    terms = [f"(binary_id({tests.program}) & test(#{tests.name}))" for tests in patterns]
    return " | ".join(terms) or "none()"


def integration(program: str, *prefixes: str) -> list[Tests]:
    """Returns the tests of a program in integration-tests/tests whose names start with a prefix; all without one."""
    return [Tests(f"integration-tests::{program}", f"{prefix}*") for prefix in prefixes or [""]]


# Tests with a limit on time, rate or memory that a busy machine would exceed. They run last, and one at a time.
TIMING = [
    *integration(
        "cluster",
        "api_speed::",
        # The autoscaler leaves a job alone that doesn't get the processor.
        "autoscaler::a_dry_run",
        "autoscaler::a_job_grows",
        "autoscaler::topics::",
        "backlog::",
        "commands::a_command_gives_up_soon",
        "containers::a_taskmanager_that_has_to_stop",
        "containers::an_idle_taskmanager_stops",
        "faults::another_jobmanager_leads_within",
        "links::a_leader_that_is_cut_off",
        "links::taskmanagers_that_lose",
        "membership::a_jobmanager_that_waits_as_process_1",
        "membership::a_jobmanager_whose_url_is_not_among",
        "membership::a_removed_jobmanager_stays",
        "requests::malformed_requests",
        "requests::two_thousand_slow_clients",
        "requests::uploads_that_are_too_large",
        "security::a_cluster_with_certificates_runs_jobs",
        "state_speed::",
        "user_code::a_job_that_fails_again_and_again",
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
    *integration("kafka", "source::trouble::what_can_not_be_read"),
    *integration(
        "recovery",
        "attempt_log::",
        "unaligned::a_sink_that_takes_nothing",
        "workers::a_master_that_was_stopped",
        "workers::a_sink_that_stops",
        "workers::a_worker_that_hangs",
        "workers::memory::workers_stay_within",
    ),
    *integration("savepoints", "large::a_load_that_advances"),
]

SUITES = {
    "timing": TIMING,
    "new-crates": [
        *integration("programs", "compile_errors::", "rocksdb_command::", "tutorial::"),
        Tests("tidegate::front_door", "new_project::a_new_crate_prints*"),
    ],
    "whole-year": integration("programs", "flights::the_whole_year"),
    "regions": integration("cluster", "regions::"),
    "browser": integration("dashboard"),
    "registry": integration("kafka", "formats::"),
    "lakes": integration("lakes"),
    "changes": integration("changes"),
    "azure": integration("connectors", "clouds::azure"),
    "broker-faults": integration("kafka", "broker_faults::"),
    "clusters": integration("cluster"),
    "kafka": integration("kafka"),
    "jobs": [*integration("*"), Tests("tidegate::front_door")],
    "unit": [Tests("*")],
}


def select(suite: str, left_out: Iterable[Tests]) -> Selection:
    names = list(SUITES)
    earlier = [tests for name in names[: names.index(suite)] for tests in SUITES[name]]
    return Selection(SUITES[suite], [*earlier, *left_out])
