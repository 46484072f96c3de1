//! Bounds in time what waits for a subtask: it grants about a second of its own work, divided among the channels that bring any.
//! A channel that brings more than the others may have a second of its own records. Together that is two seconds at most.
//!
//! A consumer without input has done no work either, and grants little. That costs a burst only some round trips, because what
//! it has processed counts at once.

use crate::constants::DEFAULT_TARGET_DRAIN_MS;
use crate::time::Timestamp;

/// The least credits of a channel, so that its batches still have several records.
pub(super) const MIN_WINDOW: u32 = 16;

const PERIOD_MS: i64 = DEFAULT_TARGET_DRAIN_MS as i64;

/// The credits that were processed in the previous period and in the current one.
#[derive(Clone, Copy, Default)]
struct Work {
    previous: u64,
    current: u64,
}

impl Work {
    fn recent(self) -> u64 {
        self.previous.max(self.current)
    }

    /// Ends a period, which is longer than planned if the subtask has slept.
    fn end_period(&mut self, elapsed_ms: i64) {
        self.previous = std::mem::take(&mut self.current) * PERIOD_MS as u64 / elapsed_ms as u64;
    }
}

/// Measures the work of one gate.
pub(super) struct Pace {
    total: Work,
    by_channel: Vec<Work>,
    /// The channels that have brought any work.
    active: Work,
    /// The start of the current period; `None` before the first turn.
    since: Option<Timestamp>,
}

impl Pace {
    /// Begins as if each channel had brought the credits that it starts with.
    pub fn new(first_credits: impl Iterator<Item = u32>) -> Self {
        let before = |previous| Work { previous, current: 0 };
        let by_channel: Vec<Work> = first_credits.map(u64::from).map(before).collect();
        Pace {
            total: before(by_channel.iter().map(|work| work.previous).sum()),
            active: before(by_channel.iter().filter(|work| work.previous > 0).count() as u64),
            by_channel,
            since: None,
        }
    }

    /// Counts a batch that was processed.
    pub fn count(&mut self, channel: usize, credits: u32) {
        let work = &mut self.by_channel[channel];
        self.active.current += u64::from(work.current == 0);
        work.current += u64::from(credits);
        self.total.current += u64::from(credits);
    }

    /// Ends the current period if it is over.
    pub fn advance(&mut self, now: Timestamp) {
        let elapsed = now.0.saturating_sub(self.since.get_or_insert(now).0);
        if elapsed < PERIOD_MS {
            return;
        }

        self.total.end_period(elapsed);
        self.by_channel.iter_mut().for_each(|work| work.end_period(elapsed));
        self.active.end_period(PERIOD_MS);
        self.since = Some(now);
    }

    /// Returns the largest window that a channel may have now.
    pub fn window_limit(&self, channel: usize) -> u32 {
        let equal = self.total.recent() / self.active.recent().max(1);
        let limit = equal.max(self.by_channel[channel].recent());
        u32::try_from(limit).unwrap_or(u32::MAX).max(MIN_WINDOW)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_of_work_is_divided_among_the_channels_that_bring_it() {
        let mut pace = Pace::new([40; 100].into_iter());
        pace.advance(Timestamp(0));
        assert_eq!(pace.window_limit(50), 40);
        (0..10).for_each(|channel| pace.count(channel, 1_000));
        assert_eq!(pace.window_limit(50), 100, "the others may still begin");

        pace.advance(Timestamp(2_000));
        assert_eq!(pace.window_limit(50), 500, "ten channels have brought 5,000 a second");
        pace.count(0, 80_000);
        assert_eq!(
            [0, 1].map(|channel| pace.window_limit(channel)),
            [80_000, 8_000],
            "a burst counts at once"
        );

        pace.advance(Timestamp(3_000));
        pace.advance(Timestamp(4_000));
        assert_eq!(pace.window_limit(0), MIN_WINDOW);
    }
}
