//! Numbers and times in the sentences of decisions.

use std::time::Duration;
use tidegate_actors::cluster_client::JobLoad;
use tidegate_actors::progress::grouped;

/// Returns a number with its noun, such as `1 slot`.
pub(super) fn count(number: u32, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Returns a rate of records, rounded to three digits.
pub(super) fn rate(number: f64) -> String {
    let unit = 10f64.powf((number.max(1.0).log10().floor() - 2.0).max(0.0));
    grouped(((number / unit).round() * unit) as u64)
}

pub(super) fn percent(share: f64) -> String {
    format!("{:.0} %", 100.0 * share)
}

pub(super) fn time(time: Duration) -> String {
    match time.as_secs() {
        seconds @ 0..120 => format!("{seconds} s"),
        seconds => format!("{} min", seconds / 60),
    }
}

/// Describes the load of a job that falls behind.
pub(super) fn overload(load: &JobLoad) -> String {
    let arriving = rate(load.arriving);
    let processed = rate(load.processed);
    let slots = count(load.parallelism, "slot");
    let verb = if load.parallelism == 1 { "processes" } else { "process" };
    format!("{arriving} records arrive per second, and {slots} {verb} {processed}.")
}

/// Describes the load of a job that works off a backlog.
pub(super) fn catching_up(load: &JobLoad, utilization: f64) -> String {
    format!(
        "{} records wait, and {} arrive per second. To catch up within 5 min, the job needs {} of {}.",
        rate(load.backlog.unwrap_or(0) as f64),
        rate(load.arriving),
        percent(utilization),
        count(load.parallelism, "slot")
    )
}

/// Describes the load of a job that keeps up.
pub(super) fn usage(load: &JobLoad, utilization: f64) -> String {
    let arriving = rate(load.arriving);
    let slots = count(load.parallelism, "slot");
    format!("{arriving} records arrive per second, and need {} of {slots}.", percent(utilization))
}
