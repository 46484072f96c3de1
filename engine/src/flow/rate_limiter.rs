//! Limits the rate of a source or a pipeline stage, without bursts.
//!
//! A token bucket without its own clock: time earns records, and reading spends them. Little is saved up, so a stream
//! that was silent doesn't cause a burst.

use std::time::Duration;

/// Interval in which records are earned before any may be read, so that a source isn't polled for single records. At
/// most twice as many are saved up.
const REFILL_INTERVAL: Duration = Duration::from_millis(10);

/// The longest time for which a prompt limiter saves up records.
const MAX_BURST_TIME: Duration = Duration::from_millis(100);

/// The rate limit of one subtask. Times are durations since any fixed moment.
///
/// ```
/// use std::time::Duration;
/// use tidegate::engine::flow::RateLimiter;
///
/// let mut limiter = RateLimiter::new(1_000.0, Duration::ZERO, 0);
/// assert_eq!(limiter.allowance(Duration::from_millis(10), 0), 10);
/// assert_eq!(limiter.allowance(Duration::from_millis(10), 10), 0);
/// ```
#[derive(Clone, Debug)]
pub struct RateLimiter {
    rate: f64,
    /// Records that must be earned before any may pass.
    portion: f64,
    /// The most records that may be saved up.
    most: f64,
    earned: f64,
    at: Duration,
    read: u64,
}

impl RateLimiter {
    /// Limits a stream to `rate` records per second (at least one) from `now` on. It has had `read` records before.
    pub fn new(rate: f64, now: Duration, read: u64) -> Self {
        let rate = if rate.is_finite() { rate.max(1.0) } else { f64::MAX };
        let portion = (rate * REFILL_INTERVAL.as_secs_f64()).max(1.0);
        RateLimiter { rate, portion, most: 2.0 * portion, earned: 0.0, at: now, read }
    }

    /// Lets each record pass as soon as it is earned, for pipeline stages that must not add latency. Records that a busy
    /// machine has delayed by up to 100 ms are made up for.
    pub fn prompt(mut self) -> Self {
        self.portion = 1.0;
        self.most = (self.rate * MAX_BURST_TIME.as_secs_f64()).max(2.0);
        self
    }

    /// Returns the number of records that may be read now. `read` is the total that was read so far.
    pub fn allowance(&mut self, now: Duration, read: u64) -> usize {
        let elapsed = now.saturating_sub(self.at).as_secs_f64();
        let spent = read.saturating_sub(self.read) as f64;
        self.earned = (self.earned - spent + elapsed * self.rate).min(self.most);
        self.at = now;
        self.read = read;

        if self.earned < self.portion { 0 } else { self.earned as usize }
    }

    /// Returns the time until records may be read again, as of the last call of [`RateLimiter::allowance`].
    pub fn pause(&self) -> Duration {
        let missing = (self.portion - self.earned).max(0.0);
        // Processing time counts milliseconds, so a shorter pause would be none.
        Duration::from_secs_f64((missing / self.rate).clamp(0.001, 3600.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads what is allowed once per millisecond.
    fn read_for(
        limiter: &mut RateLimiter,
        began: Duration,
        from_ms: u64,
        to_ms: u64,
        mut read: u64,
    ) -> u64 {
        for ms in from_ms..=to_ms {
            read += limiter.allowance(began + Duration::from_millis(ms), read) as u64;
        }
        read
    }

    #[test]
    fn a_source_reaches_its_rate_and_never_exceeds_it() {
        for rate in [3.0, 1_000.0, 123_456.0] {
            let began = Duration::from_secs(7);
            let mut limiter = RateLimiter::new(rate, began, 0);
            let read = read_for(&mut limiter, began, 0, 10_000, 0);
            let ideal = 10.0 * rate;
            assert!(read as f64 <= ideal, "{read} of {ideal}");
            assert!(read as f64 >= ideal - 2.0 * limiter.portion, "{read} of {ideal}");
        }
    }

    #[test]
    fn a_source_that_stood_still_does_not_catch_up() {
        let began = Duration::from_secs(7);
        let mut limiter = RateLimiter::new(1_000.0, began, 500);
        let later = began + Duration::from_secs(3600);
        assert_eq!(limiter.allowance(later, 500), 20);
        assert_eq!(limiter.allowance(later, 520), 0);
        assert_eq!(limiter.pause(), Duration::from_millis(10));
    }

    #[test]
    fn a_prompt_limiter_lets_single_records_pass_and_makes_a_short_delay_good() {
        let mut limiter = RateLimiter::new(1_000.0, Duration::ZERO, 0).prompt();
        assert_eq!(limiter.allowance(Duration::from_millis(1), 0), 1);
        assert_eq!(limiter.allowance(Duration::from_millis(51), 1), 50);
        assert_eq!(limiter.allowance(Duration::from_secs(10), 51), 100);
    }

    #[test]
    fn a_source_with_an_invalid_rate_still_reads() {
        let began = Duration::from_secs(7);
        for rate in [0.0, -5.0, f64::NAN, f64::INFINITY] {
            let mut limiter = RateLimiter::new(rate, began, 0);
            assert!(limiter.allowance(began + Duration::from_secs(2), 0) > 0, "{rate}");
        }
    }
}
