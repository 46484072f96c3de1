//! The limits of single settings, beyond their kind. Programs may match all variants of `Kind`, so it can't get more.

use super::keys::rocksdb;
use super::memory::{MANAGED_FRACTION, NETWORK_FRACTION};
use super::values::{bytes, time};
use std::ops::RangeInclusive;
use tidegate_actors::memory_use::MemoryFractions;
use tidegate_actors::ports::PortRange;

/// Fails if a value is outside the limits of its setting. The error says what is expected.
pub(super) fn check_limits(name: &str, value: &str) -> Result<(), String> {
    let is_within =
        |range: RangeInclusive<f64>| value.parse().is_ok_and(|number| range.contains(&number));

    let (fits, expected) = match name {
        _ if value.is_empty() => return Ok(()),
        "taskmanager.data.bind-port" => {
            return value.parse::<PortRange>().map(drop).map_err(str::to_owned);
        }
        "kubernetes.taskmanager.disk.size" | "taskmanager.memory.process.size" => (
            bytes(value).is_some_and(|bytes| bytes >= 256 << 20),
            "at least 256 MB, with a unit, such as 2048m or 2 Gi",
        ),
        MANAGED_FRACTION | NETWORK_FRACTION => {
            (is_within(MemoryFractions::RANGE), "a number from 0.001 to 0.9")
        }
        rocksdb::WRITE_BUFFER | rocksdb::BLOCK | rocksdb::CACHE => {
            (rocksdb::size(value).is_some(), "a size such as 64 MB")
        }
        "pipeline.max-dead-letters" => (value.parse::<u32>().is_ok(), "a whole number from 0 on"),
        rocksdb::FILTER => (is_within(0.0..=f64::MAX), "a number from 0 to 64"),
        "rest.allowed-origins" => (
            value.split(',').all(is_origin),
            "URLs without a path, such as https://tidegate.example.com",
        ),
        "taskmanager.cpu.cores" => (is_within(0.01..=4096.0), "a number from 0.01 to 4096"),
        "taskmanager.instances.max" => (is_within(1.0..=1000.0), "a number from 1 to 1000"),
        "job.autoscaler.utilization.max"
        | "job.autoscaler.utilization.min"
        | "job.autoscaler.utilization.target" => (is_within(0.0..=1.0), "a number from 0 to 1"),
        "job.autoscaler.metrics.window" => (
            time(value).is_some_and(|time| (3..=300).contains(&time.as_secs())),
            "a time from 3 s to 5 min",
        ),
        "execution.checkpointing.regions" => (is_within(1.0..=2.0), "1 or 2"),
        "execution.checkpointing.standby-timeout" => (
            value == "never" || time(value).is_some_and(|time| time.as_secs() >= 1),
            "a time of at least 1 s, or never",
        ),
        "kubernetes.namespace" => {
            (is_label(value, 63), "at most 63 lower-case letters, digits and inner hyphens")
        }
        "kubernetes.cluster-id" => (
            is_label(value, 45),
            "at most 45 lower-case letters, digits and inner hyphens, so that pods have names of at most 63",
        ),
        "kubernetes.api" => (
            value.starts_with("https://") || value.starts_with("http://"),
            "a URL such as https://node1:6443",
        ),
        "cross-region.failover-delay" | "cross-region.region-timeout" => {
            (time(value).is_some_and(|time| time.as_secs() >= 1), "a time of at least 1 s")
        }
        "cross-region.health-check-interval"
        | "high-availability.heartbeat-interval"
        | "high-availability.instance-timeout" => {
            (time(value).is_some_and(|time| time.as_millis() >= 100), "a time of at least 100 ms")
        }
        _ => return Ok(()),
    };

    if fits { Ok(()) } else { Err(format!("expected {expected}")) }
}

fn is_origin(url: &str) -> bool {
    let url = url.trim().trim_end_matches('/');
    let authority = url.strip_prefix("https://").or(url.strip_prefix("http://"));
    authority.is_some_and(|authority| !authority.is_empty() && !authority.contains(['/', '*', ' ']))
}

/// Returns `true` for a name that Kubernetes accepts.
fn is_label(name: &str, max_bytes: usize) -> bool {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    name.len() <= max_bytes && name.chars().all(is_allowed) && name.trim_matches('-') == name
}
