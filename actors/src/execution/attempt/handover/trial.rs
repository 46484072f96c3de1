//! Judges the trial run of a new program: it must catch up with its input, or be about as fast as the present run.

use super::{records_read, sources};
use crate::monitoring::telemetry::Telemetry;
use std::time::{Duration, Instant};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::observe::SubtaskSnapshot;
use tokio::time::sleep;

/// The time between two measurements.
const MEASURE_INTERVAL: Duration = Duration::from_secs(1);

/// The time between two checks whether the subtasks have loaded their state.
const START_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The time after which a program that has not caught up is judged by its rate.
const MAX_TRIAL_TIME: Duration = Duration::from_secs(10);

/// The share of its time that a source is idle once it has caught up.
const IDLE_SHARE: f64 = 0.2;

/// The share of the present run's rate that counts as equal.
const EQUAL_RATE: f64 = 0.9;

/// The demands on a trial run.
pub(super) struct Trial {
    /// The records per second that the present run reads.
    pub rate: u64,
    pub allows_slower: bool,
}

/// The progress of a trial run.
struct Measurement {
    time: Duration,
    records: u64,
    /// The share of the last interval in which the busiest source was idle.
    idle: f64,
}

impl Trial {
    /// Waits until the trial has passed or is too slow.
    pub async fn watch(&self, telemetry: &Telemetry) -> Result {
        let has_started = |source: &SubtaskSnapshot| source.busy_ns > 0;
        while !sources(telemetry).iter().any(has_started) {
            sleep(START_POLL_INTERVAL).await;
        }

        let began = Instant::now();
        let mut before = sources(telemetry);
        loop {
            let since = Instant::now();
            sleep(MEASURE_INTERVAL).await;

            let now = sources(telemetry);
            let idle = now
                .iter()
                .zip(&before)
                // A source that has ended counts no time at all.
                .filter(|(now, before)| now != before)
                .map(|(now, before)| now.idle_ns.saturating_sub(before.idle_ns))
                .min();
            let measurement = Measurement {
                time: began.elapsed(),
                records: records_read(&now),
                idle: idle.map_or(0.0, |idle| idle as f64 / since.elapsed().as_nanos() as f64),
            };

            if let Some(verdict) = self.judge(&measurement) {
                return verdict;
            }
            before = now;
        }
    }

    /// Returns the verdict; `None` while the trial must continue.
    fn judge(&self, measured: &Measurement) -> Option<Result> {
        let rate = measured.records as f64 / measured.time.as_secs_f64();
        // A source is also idle while it connects, so records must have come if there are any.
        let has_caught_up = measured.idle >= IDLE_SHARE && (measured.records > 0 || self.rate == 0);
        let is_faster = measured.records > 0 && rate * EQUAL_RATE >= self.rate as f64;
        if has_caught_up || is_faster {
            return Some(Ok(()));
        }

        if measured.time < MAX_TRIAL_TIME {
            return None;
        }
        if self.allows_slower
            || measured.idle >= IDLE_SHARE
            || rate >= self.rate as f64 * EQUAL_RATE
        {
            return Some(Ok(()));
        }

        Some(Err(Error::user(format_args!(
            "the program reads {rate:.0} records per second, and the present one {}; give it more --parallelism, or accept \
             that with --allow-slower",
            self.rate
        ))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict(
        allows_slower: bool,
        seconds: u64,
        records: u64,
        idle: f64,
    ) -> Option<Result<(), String>> {
        let trial = Trial { rate: 1_000, allows_slower };
        let time = Duration::from_secs(seconds);
        let verdict = trial.judge(&Measurement { time, records, idle });
        verdict.map(|verdict| verdict.map_err(|error| error.to_string()))
    }

    #[test]
    fn a_program_passes_if_it_catches_up_or_keeps_pace() {
        assert_eq!(verdict(false, 1, 10, 0.9), Some(Ok(())), "it has caught up");
        assert_eq!(verdict(false, 1, 0, 0.9), None, "it still connects");
        assert_eq!(verdict(false, 1, 1_200, 0.0), Some(Ok(())), "it is faster");
        assert_eq!(verdict(false, 9, 9_000, 0.0), None);
        assert_eq!(verdict(false, 10, 9_500, 0.0), Some(Ok(())));
        assert_eq!(verdict(true, 10, 4_000, 0.0), Some(Ok(())));
        let slow = verdict(false, 10, 4_000, 0.0).and_then(Result::err).unwrap_or_default();
        assert!(slow.contains("400 records per second, and the present one 1000"), "{slow}");
    }
}
