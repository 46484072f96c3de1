//! Decides if the next run loads the newest changes once more. The pause lasts as long as those of the last round need.

use std::time::{Duration, Instant};

/// The age of the loaded state at which the job may pause.
const MAX_LAG: Duration = Duration::from_millis(700);

/// The share of the lowest lag so far beyond which a round has gained nothing.
const MAX_KEPT_LAG: f64 = 0.9;

/// Rounds in a row without a gain at which the job pauses. A single one may have waited for a periodic checkpoint.
const MAX_FUTILE_ROUNDS: u32 = 2;

/// The most checkpoints that are loaded. The pause names the files of all of them.
const MAX_ROUNDS: u32 = 10;

/// The rounds in which the next run has loaded state.
pub(super) struct CatchUp {
    pub rounds: u32,
    /// The time at which the checkpoint of this round was requested.
    requested: Instant,
    lowest_lag: Duration,
    futile_rounds: u32,
    /// The time that the checkpoint of the first round has taken.
    whole_time: Option<Duration>,
}

impl CatchUp {
    /// Starts the first round.
    pub fn start(now: Instant) -> Self {
        CatchUp {
            rounds: 0,
            requested: now,
            lowest_lag: Duration::MAX,
            futile_rounds: 0,
            whole_time: None,
        }
    }

    /// Notes that the checkpoint of this round is complete.
    pub fn start_load(&mut self, now: Instant) {
        self.whole_time.get_or_insert(now - self.requested);
    }

    /// Returns the start of the interval that follows a pause at `now`. The checkpoint at its end is a whole one, on a busy
    /// machine, and should be complete one interval after that of the pause.
    pub fn interval_start(&self, now: Instant) -> Instant {
        now.checked_sub(2 * self.whole_time.unwrap_or_default()).unwrap_or(now)
    }

    /// Ends a round. Returns `true` if it has started another one, which it always does after the first.
    pub fn repeat(&mut self, now: Instant) -> bool {
        let lag = now - std::mem::replace(&mut self.requested, now);
        let has_gained = lag.div_duration_f64(self.lowest_lag) <= MAX_KEPT_LAG;
        self.futile_rounds = if has_gained { 0 } else { self.futile_rounds + 1 };
        self.rounds += 1;
        self.lowest_lag = self.lowest_lag.min(lag);

        let may_gain = self.futile_rounds < MAX_FUTILE_ROUNDS && self.rounds < MAX_ROUNDS;
        self.rounds == 1 || (lag > MAX_LAG && may_gain)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of rounds if they take these milliseconds.
    fn rounds(lags: impl IntoIterator<Item = u64>) -> u32 {
        let mut now = Instant::now();
        let mut catch_up = CatchUp::start(now);
        for lag in lags {
            now += Duration::from_millis(lag);
            if !catch_up.repeat(now) {
                return catch_up.rounds;
            }
        }
        panic!("it never pauses")
    }

    #[test]
    fn rounds_repeat_while_the_lag_is_large_and_shrinks() {
        assert_eq!(rounds([100, 100, 100]), 2);
        assert_eq!(rounds([20_000, 6_000, 2_000, 600, 500]), 4);
        assert_eq!(rounds([9_000, 11_000, 3_000, 2_900, 3_100, 600]), 5);
        assert_eq!(rounds((0..20).map(|n| 1 << (30 - n))), MAX_ROUNDS);
    }
}
