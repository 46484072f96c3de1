//! Settings for calls of an asynchronous function: their number, their timeout, and retries.

use crate::flow::StageLimits;
use crate::hash::random;
use crate::operators::DeadLetter;
use crate::side::SideOutput;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// Configures the calls of [`DataStream::async_map_with`](crate::api::DataStream::async_map_with).
///
/// ```
/// use std::time::Duration;
/// use tidegate::stream::{AsyncSettings, Retry};
///
/// let settings = AsyncSettings::<u64>::unordered()
///     .capacity(50)
///     .timeout(Duration::from_secs(5))
///     .retry(Retry::exponential(3, Duration::from_millis(100), Duration::from_secs(2)));
/// ```
pub struct AsyncSettings<T> {
    pub(super) ordered: bool,
    pub(super) capacity: usize,
    pub(super) timeout: Duration,
    pub(super) retry: Retry,
    pub(super) letters: Option<SideOutput<DeadLetter<T>>>,
    /// The limits of the calls as a pipeline stage, if they are one.
    pub(super) stage: Option<StageLimits>,
}

impl<T> Clone for AsyncSettings<T> {
    fn clone(&self) -> Self {
        AsyncSettings {
            ordered: self.ordered,
            capacity: self.capacity,
            timeout: self.timeout,
            retry: self.retry.clone(),
            letters: self.letters.clone(),
            stage: self.stage,
        }
    }
}

impl<T> AsyncSettings<T> {
    fn new(ordered: bool) -> Self {
        AsyncSettings {
            ordered,
            capacity: 100,
            timeout: Duration::from_secs(10),
            retry: Retry::none(),
            letters: None,
            stage: None,
        }
    }

    /// Emits results in the order of their records.
    pub fn ordered() -> Self {
        AsyncSettings::new(true)
    }

    /// Emits each result as soon as it arrives. Results never overtake a watermark, nor are they overtaken by one.
    pub fn unordered() -> Self {
        AsyncSettings::new(false)
    }

    /// Sets the maximum number of records in flight in each subtask. Default: 100.
    pub fn capacity(mut self, records: usize) -> Self {
        self.capacity = records.max(1);
        self
    }

    /// Sets the timeout of a call. Default: 10 seconds.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Sets the retries for calls that failed or took too long. Default: none, so the job fails.
    pub fn retry(mut self, retry: Retry) -> Self {
        self.retry = retry;
        self
    }

    /// Emits results in the order of their records, whatever was set before.
    pub(crate) fn in_order(mut self) -> Self {
        self.ordered = true;
        self
    }

    /// Makes the calls a pipeline stage, which reports to the job's control.
    pub(crate) fn stage(mut self, limits: StageLimits) -> Self {
        self.stage = Some(limits);
        self
    }

    /// Sends records to a side output if their last attempt has failed, instead of failing the job.
    pub fn dead_letters(mut self, letters: &SideOutput<DeadLetter<T>>) -> Self {
        self.letters = Some(letters.clone());
        self
    }
}

/// Decides whether and when a failed call is made again.
#[derive(Clone)]
pub struct Retry {
    attempts: u32,
    pause: Duration,
    longest: Duration,
    factor: u32,
    jitter: bool,
    predicate: Option<RetryPredicate>,
    minimum_pause: Option<MinimumPause>,
}

type RetryPredicate = Arc<dyn Fn(&str) -> bool + Send + Sync>;
type MinimumPause = Arc<dyn Fn(&str) -> Option<Duration> + Send + Sync>;

impl Retry {
    /// Makes one attempt only.
    pub fn none() -> Self {
        Retry::fixed(1, Duration::ZERO)
    }

    /// Makes up to this many attempts, with the same delay between them.
    pub fn fixed(attempts: u32, pause: Duration) -> Self {
        Retry {
            attempts,
            pause,
            longest: pause,
            factor: 1,
            jitter: false,
            predicate: None,
            minimum_pause: None,
        }
    }

    /// Makes up to this many attempts. The delay doubles from one to the next, up to `longest`.
    pub fn exponential(attempts: u32, first: Duration, longest: Duration) -> Self {
        Retry { attempts, factor: 2, longest, ..Retry::fixed(attempts, first) }
    }

    /// Shortens each delay at random by up to a half, so that calls that failed together are not all retried at the same
    /// moment.
    pub fn jitter(mut self) -> Self {
        self.jitter = true;
        self
    }

    /// Makes another attempt only after errors whose text matches a predicate. The text for a call that took too long begins with `timeout`.
    ///
    /// ```
    /// use std::time::Duration;
    /// use tidegate::stream::Retry;
    ///
    /// let busy = Retry::fixed(5, Duration::from_millis(50)).only_if(|error| error.contains("503"));
    /// ```
    pub fn only_if(mut self, wanted: impl Fn(&str) -> bool + Send + Sync + 'static) -> Self {
        self.predicate = Some(Arc::new(wanted));
        self
    }

    /// Sets a minimum delay that depends on the text of the error. `None` keeps the usual delay.
    ///
    /// ```
    /// use std::time::Duration;
    /// use tidegate::stream::Retry;
    ///
    /// let minute = |error: &str| error.contains("quota").then_some(Duration::from_secs(60));
    /// let patient = Retry::fixed(5, Duration::from_millis(50)).at_least(minute);
    /// ```
    pub fn at_least(
        mut self,
        pause: impl Fn(&str) -> Option<Duration> + Send + Sync + 'static,
    ) -> Self {
        self.minimum_pause = Some(Arc::new(pause));
        self
    }

    /// Returns the delay before the next attempt; `None` if there is none.
    pub(super) fn pause_after(&self, attempt: u32, reason: &str) -> Option<Duration> {
        let is_retryable = self.predicate.as_ref().is_none_or(|predicate| predicate(reason));
        if attempt >= self.attempts || !is_retryable {
            return None;
        }

        let factor = self.factor.saturating_pow(attempt.saturating_sub(1));
        let mut pause = self.pause.saturating_mul(factor).min(self.longest);
        if self.jitter {
            let share = f64::from(random() as u32) / f64::from(u32::MAX);
            pause -= pause.mul_f64(share / 2.0);
        }

        let minimum = self.minimum_pause.as_ref().and_then(|minimum_pause| minimum_pause(reason));
        Some(pause.max(minimum.unwrap_or_default()))
    }
}

impl fmt::Debug for Retry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Retry")
            .field("attempts", &self.attempts)
            .field("pause", &self.pause)
            .field("longest", &self.longest)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_longest_and_jitter_takes_at_most_a_half() {
        let (first, longest) = (Duration::from_millis(100), Duration::from_millis(350));
        let retry = Retry::exponential(5, first, longest);
        let millis = |retry: &Retry, attempt| {
            let pause = retry.pause_after(attempt, "busy");
            pause.map(|pause| pause.as_millis())
        };
        let pauses: Vec<_> = (1..=5).map(|attempt| millis(&retry, attempt)).collect();
        assert_eq!(pauses, [Some(100), Some(200), Some(350), Some(350), None]);

        let retry = retry.jitter();
        let pauses: Vec<_> = (0..100).filter_map(|_| millis(&retry, 2)).collect();
        assert!(pauses.iter().all(|pause| (100..=200).contains(pause)));
        assert!(pauses.iter().any(|pause| *pause != pauses[0]));
    }

    #[test]
    fn an_error_can_ask_for_a_longer_pause_but_not_for_a_shorter_one() {
        let asked = |error: &str| error.parse().ok().map(Duration::from_millis);
        let retry = Retry::fixed(2, Duration::from_millis(50)).at_least(asked);
        let pause = |error| retry.pause_after(1, error).unwrap().as_millis();
        assert_eq!((pause("70"), pause("7"), pause("busy")), (70, 50, 50));
    }
}
