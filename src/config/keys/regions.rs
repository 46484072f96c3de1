//! The settings of clusters in several regions.

use crate::config::key::{Key, Kind, NumberText, key};
use tidegate_engine::constants::JOB_MANAGER_HTTP_PORT;

pub(super) const KEYS: &[Key] = &[
    key(
        "cross-region.enabled",
        "false",
        Kind::Flag,
        "Keeps each job in one region, and copies its checkpoints to a standby region",
    )
    .or("CROSS_REGION_ENABLED"),
    key(
        "cross-region.primary-region",
        "",
        Kind::Text,
        "Region that runs jobs at first; if empty, the first known one",
    )
    .or("CROSS_REGION_PRIMARY"),
    key(
        "cross-region.known-regions",
        "",
        Kind::Text,
        "Regions in the order in which they take over, separated by commas",
    )
    .or("CROSS_REGION_KNOWN_REGIONS"),
    key(
        "cross-region.auto-failover",
        "true",
        Kind::Flag,
        "Moves the jobs of a lost region without a command",
    )
    .or("CROSS_REGION_AUTO_FAILOVER"),
    key(
        "cross-region.health-check-interval",
        "30 s",
        Kind::Time,
        "Time between two checks of the endpoints of regions",
    )
    .or("CROSS_REGION_HEALTH_CHECK_INTERVAL"),
    key(
        "cross-region.replication-interval",
        "60 s",
        Kind::Time,
        "Time between two copies of a job's checkpoint",
    )
    .or("CROSS_REGION_REPLICATION_INTERVAL"),
    key(
        "cross-region.replication-rate",
        "",
        Kind::Number,
        "MiB per second that are copied into each region; if empty, no limit",
    ),
    key(
        "cross-region.failover-delay",
        "5 s",
        Kind::Time,
        "Silence of all TaskManagers and masters of a region after which it is lost",
    ),
    key(
        "cross-region.region-timeout",
        "5 min",
        Kind::Time,
        "Silence after which a region's JobManagers stop voting; a region that was lost must answer for as long before a fail-back",
    ),
    key(
        "cross-region.auto-fail-back",
        "false",
        Kind::Flag,
        "Moves jobs back to the primary region without a command, after a loss has moved them",
    ),
    key(
        "cross-region.copy-retention",
        "24 h",
        Kind::Time,
        "Time after which the folders that a job has left in a move, and the copies of ended jobs, are deleted",
    ),
    key(
        "cross-region.endpoint.host",
        "",
        Kind::Text,
        "Host that this JobManager registers as the endpoint of its region",
    )
    .or("REGION_ENDPOINT_HOST"),
    key(
        "cross-region.endpoint.port",
        text!(JOB_MANAGER_HTTP_PORT, ""),
        Kind::Number,
        "Port of that endpoint",
    )
    .or("REGION_ENDPOINT_PORT"),
    key(
        "taskmanager.region",
        "",
        Kind::Text,
        "Region of this TaskManager; if empty, the primary one",
    ),
];
