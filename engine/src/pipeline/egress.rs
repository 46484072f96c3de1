//! The pipeline stage that asks another system for each record.

use crate::flow::{StageKind, StageLimits};
use crate::operators::{AsyncSettings, DeadLetter, Retry};
use crate::side::SideOutput;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The settings of an asynchronous egress.
///
/// ```
/// use tidegate::pipeline::*;
/// use tidegate::{prelude::*, testing};
///
/// async fn ask(port: u16) -> Result<u16, &'static str> {
///     if port == 80 { Ok(port) } else { Err("refused") }
/// }
///
/// let output = testing::run(1, |env| {
///     let refused = SideOutput::new("refused");
///     let settings = AsyncEgress::new().retry_delays(Duration::from_millis(1), Duration::from_millis(5)).dead_letters(&refused);
///     let ports = env.source("ports", Values::new([80, 81]));
///     let (open, refused) = ports.async_egress(settings, ask).side_output(&refused);
///     open.sink("open", Collect::new());
///     refused.map(|letter| (letter.record, letter.attempts))
/// })?;
/// assert_eq!(output.values(), [(81, 3)]);
/// # Ok::<(), Error>(())
/// ```
#[derive(Clone)]
pub struct AsyncEgress<T> {
    attempts: u32,
    delays: (Duration, Duration),
    calls: AsyncSettings<T>,
    limits: StageLimits,
}

/// The maximum number of concurrent calls.
const CALLS: usize = 50;

impl<T> Default for AsyncEgress<T> {
    fn default() -> Self {
        AsyncEgress::new()
    }
}

impl<T> AsyncEgress<T> {
    /// Allows 50 concurrent calls with a timeout of 5 seconds each, and up to 3 calls per record with retry delays of
    /// 100 ms to 2 seconds.
    pub fn new() -> Self {
        AsyncEgress {
            attempts: 3,
            delays: (Duration::from_millis(100), Duration::from_secs(2)),
            calls: AsyncSettings::unordered().capacity(CALLS).timeout(Duration::from_secs(5)),
            limits: StageLimits { buffer: CALLS as u32, ..StageLimits::of(StageKind::AsyncEgress) },
        }
    }

    /// Sets the maximum number of calls for a record.
    pub fn max_retries(mut self, attempts: u32) -> Self {
        self.attempts = attempts;
        self
    }

    /// Sets the timeout of a call.
    pub fn operation_timeout(mut self, timeout: Duration) -> Self {
        self.calls = self.calls.timeout(timeout);
        self
    }

    /// Sets the delay before the second call, which doubles with each further one, and the longest delay. Each is
    /// shortened at random by up to a half.
    pub fn retry_delays(mut self, first: Duration, longest: Duration) -> Self {
        self.delays = (first, longest);
        self
    }

    /// Sets the maximum number of concurrent calls. From 90 % on, earlier stages get no credit.
    pub fn max_concurrent_operations(mut self, calls: usize) -> Self {
        self.calls = self.calls.capacity(calls);
        self.limits.buffer = u32::try_from(calls).unwrap_or(u32::MAX);
        self
    }

    /// Emits answers in the order of their records. By default, each is emitted as soon as it arrives.
    pub fn ordered(mut self) -> Self {
        self.calls = self.calls.in_order();
        self
    }

    /// Sends records to a side output if their last call has failed, instead of failing the job. Calls without an answer have a
    /// reason that begins with `timeout`.
    pub fn dead_letters(mut self, letters: &SideOutput<DeadLetter<T>>) -> Self {
        self.calls = self.calls.dead_letters(letters);
        self
    }

    /// Sets the weights of the measurements, and the share of the calls from which on earlier stages get no credit.
    pub fn limits(mut self, limits: StageLimits) -> Self {
        self.limits = limits;
        self
    }

    /// Returns the settings of the calls.
    pub(super) fn calls(self) -> AsyncSettings<T> {
        let (first, longest) = self.delays;
        let retry = Retry::exponential(self.attempts, first, longest).jitter();
        self.calls.retry(retry).stage(self.limits)
    }
}

/// The answer for a record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EgressResult<O> {
    /// The answer.
    pub value: O,
    /// The number of the call that succeeded, from 1.
    pub attempt: u32,
}
