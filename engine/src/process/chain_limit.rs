//! Detects timers that set each other forever.
//!
//! A *chain* is a timer that sets the next one while event time stands still. When a chain ends, there is one timer
//! less. So endless chains show by their length: many timers have fired, and the number of set timers has not fallen.

use crate::error::{Error, Result};
use crate::time::Timestamp;

/// Timers that may fire before many chains count as endless. Each chain may still take [`MIN_STEPS`].
const MAX_TOTAL_STEPS: usize = 100_000_000;
/// Steps that each chain may take, however many there are: more than a day of seconds.
const MIN_STEPS: usize = 100_000;
/// Steps that a single chain may take: some months of seconds.
const MAX_STEPS: usize = 10_000_000;

/// Fails an operator whose event timers set each other forever.
#[derive(Clone, Debug)]
pub(crate) struct ChainLimit {
    /// The smallest number of set timers since event time moved.
    fewest: usize,
    /// Timers that have fired since the last progress.
    fired: usize,
    /// The latest time for which a timer has fired.
    latest: Timestamp,
    /// Steps that a single chain may take.
    most_steps: usize,
}

impl Default for ChainLimit {
    fn default() -> Self {
        ChainLimit { fewest: usize::MAX, fired: 0, latest: Timestamp::MIN, most_steps: MAX_STEPS }
    }
}

impl ChainLimit {
    /// Creates a limit of `most_steps` for a single chain.
    #[cfg(test)]
    pub(crate) fn of_steps(most_steps: usize) -> Self {
        ChainLimit { most_steps, ..ChainLimit::default() }
    }

    /// Starts the count again, because event time has moved.
    pub(crate) fn begin(&mut self) {
        *self = ChainLimit { most_steps: self.most_steps, ..ChainLimit::default() };
    }

    /// Counts a timer for `at` that has fired, while `set` others are set. Fails if the timers are endless.
    #[inline]
    pub(crate) fn fired(&mut self, at: Timestamp, watermark: Timestamp, set: usize) -> Result {
        // Before the end of time, a chain that moves reaches the watermark and ends.
        let moves = at > self.latest && watermark < Timestamp::MAX;
        self.latest = self.latest.max(at);
        if moves || set < self.fewest {
            self.fewest = set;
            self.fired = 0;
            return Ok(());
        }

        self.fired += 1;
        // Each chain may take at least this many steps, so most timers skip the division in `check`.
        if self.fired < self.fewest.saturating_mul(MIN_STEPS.min(self.most_steps)) {
            return Ok(());
        }
        self.check(watermark)
    }

    #[cold]
    fn check(&self, watermark: Timestamp) -> Result {
        let chains = self.fewest.max(1);
        let steps = (MAX_TOTAL_STEPS / chains).clamp(MIN_STEPS, MAX_STEPS);
        if self.fired / chains < steps.min(self.most_steps) {
            return Ok(());
        }

        let fired = self.fired;
        Err(Error::user(if watermark == Timestamp::MAX {
            format!(
                "could not end the event timers: {fired} have fired since the input ended, and each set the next \
                 one; in `on_timer`, set no timer once `watermark()` is `Timestamp::MAX`"
            )
        } else {
            format!(
                "could not fire all event timers up to {watermark}: {fired} have fired, and each set another one \
                 for a time that has passed; in `on_timer`, set timers for later than `watermark()`"
            )
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fires `chains` timers that each set the next one, `steps` times.
    fn chains(limit: &mut ChainLimit, chains: usize, steps: usize) -> Result {
        let fired = |step: usize| Timestamp(step as i64);
        (0..steps * chains).try_for_each(|n| limit.fired(fired(n / chains), Timestamp::MAX, chains))
    }

    #[test]
    fn long_chains_are_allowed_and_endless_ones_fail() {
        for (number, long) in [(1, 9_000_000), (100, 900_000), (2000, 90_000)] {
            // Too many steps for a test, so the counter is set directly.
            let mut limit = ChainLimit::default();
            assert_eq!(chains(&mut limit, number, 1), Ok(()));
            limit.fired += number * long;
            assert_eq!(chains(&mut limit, number, 1), Ok(()), "{number}");
            limit.fired += number * long / 5;
            let error = chains(&mut limit, number, 1).expect_err("it is endless");
            assert!(error.message().contains("since the input ended"), "{error}");
        }
    }

    #[test]
    fn the_end_of_a_chain_restarts_the_count_for_the_others() {
        let mut limit = ChainLimit::of_steps(10);
        for set in (1..100).rev() {
            assert_eq!(chains(&mut limit, set, 9), Ok(()));
        }
        assert!(chains(&mut limit, 1, 11).is_err());
    }

    #[test]
    fn before_the_end_of_input_only_a_chain_that_stands_still_fails() {
        let mut limit = ChainLimit::of_steps(10);
        let now = Timestamp(1000);
        for at in 0..1000 {
            assert_eq!(limit.fired(Timestamp(at), now, 1), Ok(()));
        }
        let mut again = (0..20).map(|_| limit.fired(Timestamp(7), now, 1));
        let error = again.find_map(Result::err).expect("it is endless");
        assert!(error.message().contains("a time that has passed"), "{error}");
    }
}
