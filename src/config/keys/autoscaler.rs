//! The settings of the autoscaler.

use crate::config::key::{Key, Kind, key};

pub(super) const KEYS: &[Key] = &[
    key(
        "job.autoscaler.enabled",
        "",
        Kind::Flag,
        "Sizes jobs and TaskManagers by their load; if empty, true with taskmanager.orchestrator",
    ),
    key(
        "job.autoscaler.scaling.enabled",
        "true",
        Kind::Flag,
        "Carries the decisions out; false only records them as advice",
    ),
    key(
        "job.autoscaler.utilization.target",
        "0.6",
        Kind::Text,
        "Utilization after a change; outside of the next two settings, their middle replaces it",
    ),
    key(
        "job.autoscaler.utilization.max",
        "0.8",
        Kind::Text,
        "Utilization above which a job is scaled up",
    )
    .or("BACKPRESSURE_SCALE_UP_THRESHOLD"),
    key(
        "job.autoscaler.utilization.min",
        "0.3",
        Kind::Text,
        "Utilization below which a job is scaled down",
    )
    .or("BACKPRESSURE_SCALE_DOWN_THRESHOLD"),
    key(
        "job.autoscaler.vertex.min-parallelism",
        "1",
        Kind::Number,
        "Lowest parallelism that the autoscaler gives a job",
    ),
    key(
        "job.autoscaler.vertex.max-parallelism",
        "200",
        Kind::Number,
        "Highest parallelism that the autoscaler gives a job",
    ),
    key(
        "job.autoscaler.metrics.window",
        "30 s",
        Kind::Time,
        "Time over which the load is measured; it is checked six times as often",
    ),
    key(
        "job.autoscaler.stabilization.interval",
        "30 s",
        Kind::Time,
        "Time without a decision after a change of size or of leader",
    ),
    key(
        "job.autoscaler.scale-down.interval",
        "10 min",
        Kind::Time,
        "Time for which the load must be low before slots or TaskManagers are removed",
    ),
];
