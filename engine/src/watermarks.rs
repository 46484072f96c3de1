//! Event time: timestamps are read from records, and watermarks are generated from timestamps.
//!
//! A strategy consists of a timestamp assigner and a watermark generator. Watermarks leave at the end of a turn, so a
//! slice of a source yields only one. Punctuated watermarks leave right after their record.

use crate::alignment::WatermarkAlignment;
use crate::checkpoint::StateVisitor;
use crate::error::Result;
use crate::time::Timestamp;
use std::marker::PhantomData;
use std::time::Duration;

mod assign;
mod by_clock;
mod per_split;
mod quiet;

pub use assign::AssignWatermarks;

/// Generates watermarks from the timestamps of a subtask's records.
pub trait WatermarkGenerator<T>: Clone + Send + 'static {
    /// Sees a record. A returned watermark leaves right after it.
    fn on_record(&mut self, value: &T, at: Timestamp) -> Option<Timestamp>;

    /// Returns the watermark at the end of a turn, if there is one.
    fn periodic(&mut self) -> Option<Timestamp>;

    /// Declares the generator's state, to be saved and loaded. The last watermark is saved anyway.
    fn state(&mut self, _state: &mut StateVisitor<'_>) -> Result {
        Ok(())
    }
}

/// Reads the event time of a record; `at` is what the source gave it.
pub trait TimestampAssigner<T>: Clone + Send + 'static {
    /// Returns the record's event time.
    fn timestamp(&self, value: &T, at: Timestamp) -> Timestamp;
}

impl<T, F, R> TimestampAssigner<T> for F
where
    F: Fn(&T) -> R + Clone + Send + 'static,
    R: Into<Timestamp>,
{
    #[inline(always)]
    fn timestamp(&self, value: &T, _at: Timestamp) -> Timestamp {
        self(value).into()
    }
}

/// Keeps the timestamps that the source gave.
#[derive(Clone, Copy, Debug, Default)]
pub struct SourceTimestamps;

impl<T> TimestampAssigner<T> for SourceTimestamps {
    #[inline(always)]
    fn timestamp(&self, _value: &T, at: Timestamp) -> Timestamp {
        at
    }
}

/// Generates watermarks a fixed delay behind the highest timestamp seen.
#[derive(Clone, Debug)]
pub struct BoundedOutOfOrderness {
    delay: Duration,
    highest: Timestamp,
}

impl<T> WatermarkGenerator<T> for BoundedOutOfOrderness {
    #[inline(always)]
    fn on_record(&mut self, _value: &T, at: Timestamp) -> Option<Timestamp> {
        self.highest = self.highest.max(at);
        None
    }

    fn periodic(&mut self) -> Option<Timestamp> {
        // A later record may still carry the same timestamp, so the watermark stays 1 ms below it.
        (self.highest != Timestamp::MIN)
            .then(|| self.highest - self.delay - Duration::from_millis(1))
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        state.value("highest", &mut self.highest, Timestamp::min)
    }
}

/// Generates a watermark for each record for which a function returns one.
#[derive(Clone)]
pub struct Punctuated<F>(F);

impl<T, F> WatermarkGenerator<T> for Punctuated<F>
where
    F: Fn(&T, Timestamp) -> Option<Timestamp> + Clone + Send + 'static,
{
    fn on_record(&mut self, value: &T, at: Timestamp) -> Option<Timestamp> {
        (self.0)(value, at)
    }

    fn periodic(&mut self) -> Option<Timestamp> {
        None
    }
}

/// Generates no watermarks but the one at the end of the input.
#[derive(Clone, Copy, Debug)]
pub struct NoWatermarks;

impl<T> WatermarkGenerator<T> for NoWatermarks {
    #[inline(always)]
    fn on_record(&mut self, _value: &T, _at: Timestamp) -> Option<Timestamp> {
        None
    }

    fn periodic(&mut self) -> Option<Timestamp> {
        None
    }
}

/// Defines the event time of a stream: timestamp assigner, watermark generator, idle timeout and watermark alignment.
pub struct WatermarkStrategy<T, G, A = SourceTimestamps> {
    generator: G,
    assigner: A,
    idle_after: Option<Duration>,
    clock_delay: Option<Duration>,
    alignment: Option<WatermarkAlignment>,
    record: PhantomData<fn(T)>,
}

impl<T, G: Clone, A: Clone> Clone for WatermarkStrategy<T, G, A> {
    fn clone(&self) -> Self {
        WatermarkStrategy {
            generator: self.generator.clone(),
            assigner: self.assigner.clone(),
            idle_after: self.idle_after,
            clock_delay: self.clock_delay,
            alignment: self.alignment.clone(),
            record: PhantomData,
        }
    }
}

impl<T> WatermarkStrategy<T, BoundedOutOfOrderness> {
    /// Creates a strategy for streams that are out of order by at most `delay` of event time. Records that come later
    /// than that are late.
    pub fn bounded_out_of_orderness(delay: Duration) -> Self {
        Self::custom(BoundedOutOfOrderness { delay, highest: Timestamp::MIN })
    }

    /// Creates a strategy for streams whose timestamps never go back.
    pub fn monotonous() -> Self {
        Self::bounded_out_of_orderness(Duration::ZERO)
    }
}

impl<T> WatermarkStrategy<T, NoWatermarks> {
    /// Creates a strategy for streams without event time.
    pub fn none() -> Self {
        Self::custom(NoWatermarks)
    }
}

impl<T, F> WatermarkStrategy<T, Punctuated<F>>
where
    F: Fn(&T, Timestamp) -> Option<Timestamp> + Clone + Send + 'static,
{
    /// Creates a strategy with a watermark after each record for which `watermark(record, its timestamp)` returns one.
    pub fn punctuated(watermark: F) -> Self {
        Self::custom(Punctuated(watermark))
    }
}

impl<T, G> WatermarkStrategy<T, G> {
    /// Creates a strategy with a custom watermark generator.
    pub fn custom(generator: G) -> Self {
        WatermarkStrategy {
            generator,
            assigner: SourceTimestamps,
            idle_after: None,
            clock_delay: None,
            alignment: None,
            record: PhantomData,
        }
    }
}

impl<T, G, A> WatermarkStrategy<T, G, A> {
    /// Reads each record's event time with `assigner`, such as `|o: &Order| o.order_time`.
    pub fn timestamps<B: TimestampAssigner<T>>(self, assigner: B) -> WatermarkStrategy<T, G, B> {
        let WatermarkStrategy { generator, idle_after, clock_delay, alignment, .. } = self;
        WatermarkStrategy {
            generator,
            assigner,
            idle_after,
            clock_delay,
            alignment,
            record: PhantomData,
        }
    }

    /// Marks a subtask as idle after `timeout` of processing time without records. Others don't wait for its watermark
    /// then.
    pub fn idle_after(mut self, timeout: Duration) -> Self {
        self.idle_after = Some(timeout);
        self
    }

    /// Lets event time advance in a quiet input, so that its last windows close. Once a partition has been empty for `delay`, its
    /// watermark follows the machine's clock at that distance. A backlog or an outage stops it.
    ///
    /// Choose a delay in which any record reaches the input; an older one is late. The strategy must directly follow its source.
    /// This replaces [`WatermarkStrategy::idle_after`], which would leave a partition behind during an outage.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let strategy = WatermarkStrategy::<u64, _>::monotonous().follow_clock(Duration::from_secs(30));
    /// ```
    pub fn follow_clock(mut self, delay: Duration) -> Self {
        self.clock_delay = Some(delay);
        self
    }

    pub(crate) fn follows_clock(&self) -> bool {
        self.clock_delay.is_some()
    }

    /// Aligns all sources of the job that name the same group. A subtask whose watermark is more than `max_drift` ahead
    /// of the group's lowest one stops reading until the others catch up. Idle and ended subtasks don't hold
    /// others back. A subtask without a watermark does, so set [`WatermarkStrategy::idle_after`] for streams that may be silent. The
    /// strategy must directly follow its source. A subtask reads a slice at a time, so it may be ahead by one slice
    /// more. A source with several splits, such as the partitions of a topic, continues with those that are not ahead.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let strategy = WatermarkStrategy::<u64, _>::monotonous()
    ///     .timestamps(|seconds: &u64| Timestamp(*seconds as i64 * 1000))
    ///     .idle_after(Duration::from_secs(5))
    ///     .align("orders and payments", Duration::from_secs(60));
    /// ```
    pub fn align(mut self, group: &str, max_drift: Duration) -> Self {
        self.alignment = Some(WatermarkAlignment { group: group.to_owned(), max_drift });
        self
    }

    /// Returns `true` if the strategy aligns its source with others.
    pub(crate) fn is_aligned(&self) -> bool {
        self.alignment.is_some()
    }
}
