//! A source that calls a user's function for its records and watermarks.

use crate::basic::emitted::{Emitted, Emitter, RestoredFunction, position_of};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::marker::PhantomData;
use std::time::Duration;
use tidegate_engine::build::{OpenContext, Prototype};
use tidegate_engine::checkpoint::{StateParameters, codec};
use tidegate_engine::clock::Clock;
use tidegate_engine::error::Result;
use tidegate_engine::source::{Source, SourceReader};
use tidegate_engine::splits::Backlog;
use tidegate_engine::stage::{Collector, Poll};
use tidegate_engine::time::Timestamp;

/// The result of a call of a source function: the time of the next call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceStatus {
    /// Calls the function again immediately.
    More,
    /// Calls the function again after this time: it has no records now.
    Idle(Duration),
    /// Ends the input.
    Done,
}

/// The context of a source function: emits records and watermarks, and knows the subtask.
pub struct SourceContext<T> {
    emitter: Emitter<T>,
    clock: Clock,
    subtask: u32,
    parallelism: u32,
    budget: usize,
    emitted: u64,
    pending: Option<u64>,
    restored: Option<Vec<u8>>,
}

impl<T> SourceContext<T> {
    /// Emits a record without event time. A watermark strategy after the source can assign one.
    ///
    /// ```
    /// use tidegate::connectors::{FunctionSource, SourceContext, SourceStatus};
    /// use tidegate::{prelude::*, testing};
    ///
    /// let lights = FunctionSource::new(|ctx: &mut SourceContext<&str>| {
    ///     ctx.collect("red");
    ///     ctx.collect("green");
    ///     Ok(SourceStatus::Done)
    /// });
    /// let output = testing::run(1, |env| env.source("lights", lights))?;
    /// assert_eq!(output.values(), ["red", "green"]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn collect(&mut self, record: T) {
        self.collect_with_timestamp(record, Timestamp::MIN);
    }

    /// Emits a record with its event time.
    ///
    /// ```
    /// use tidegate::connectors::{FunctionSource, SourceContext, SourceStatus};
    /// use tidegate::{prelude::*, testing};
    ///
    /// let flights = FunctionSource::new(|ctx: &mut SourceContext<&str>| {
    ///     ctx.collect_with_timestamp("LH 400", 1_700_000_000_000);
    ///     Ok(SourceStatus::Done)
    /// });
    /// let output = testing::run(1, |env| env.source("flights", flights))?;
    /// assert_eq!(output[0], (Timestamp(1_700_000_000_000), "LH 400"));
    /// # Ok::<(), Error>(())
    /// ```
    pub fn collect_with_timestamp(&mut self, record: T, at: impl Into<Timestamp>) {
        self.emitter.queue.push_back(Emitted::Record(at.into(), record));
        self.budget = self.budget.saturating_sub(1);
        self.emitted += 1;
    }

    /// Emits a watermark: no record with this or a smaller timestamp follows.
    ///
    /// A watermark that is smaller than the last one has no effect.
    ///
    /// ```
    /// use tidegate::connectors::{FunctionSource, SourceContext, SourceStatus};
    /// use tidegate::{prelude::*, testing};
    ///
    /// let grams = FunctionSource::new(|ctx: &mut SourceContext<u32>| {
    ///     ctx.collect_with_timestamp(250, 10_000);
    ///     ctx.emit_watermark(60_000);
    ///     ctx.collect_with_timestamp(400, 20_000); // too late for the first minute
    ///     Ok(SourceStatus::Done)
    /// });
    /// let output = testing::run(1, |env| {
    ///     env.source("letters", grams)
    ///         .window_all(Tumbling::event_time(Duration::from_secs(60)))
    ///         .count()
    ///         .map(|minute| minute.value)
    /// })?;
    /// assert_eq!(output.result.late(), 1);
    /// assert_eq!(output.values(), [1]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn emit_watermark(&mut self, watermark: impl Into<Timestamp>) {
        self.emitter.queue.push_back(Emitted::Watermark(watermark.into()));
    }

    /// Marks this subtask as idle until its next record or watermark.
    ///
    /// Watermarks downstream don't wait for an idle subtask.
    ///
    /// ```
    /// use tidegate::connectors::{FunctionSource, SourceContext, SourceStatus};
    /// use tidegate::{prelude::*, testing};
    ///
    /// let mut calls = 0;
    /// let inbox = FunctionSource::new(move |ctx: &mut SourceContext<&str>| {
    ///     calls += 1;
    ///     if calls == 1 {
    ///         ctx.mark_idle();
    ///         return Ok(SourceStatus::Idle(Duration::from_millis(1)));
    ///     }
    ///     ctx.collect("mail");
    ///     Ok(SourceStatus::Done)
    /// });
    /// let output = testing::run(1, |env| env.source("inbox", inbox))?;
    /// assert_eq!(output.values(), ["mail"]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn mark_idle(&mut self) {
        self.emitter.queue.push_back(Emitted::Idle);
    }

    /// Sets the position from which the function can continue after a recovery.
    ///
    /// A later attempt gets it from [`SourceContext::restored_position`] if the source is
    /// [replayable](FunctionSource::replayable).
    ///
    /// ```
    /// use tidegate::connectors::{FunctionSource, SourceContext, SourceStatus};
    /// use tidegate::{prelude::*, testing};
    ///
    /// let mut next = None;
    /// let orders = FunctionSource::new(move |ctx: &mut SourceContext<u64>| {
    ///     // Only the first call of an attempt has to look for a restored position.
    ///     let id = match next {
    ///         Some(id) => id,
    ///         None => ctx.restored_position()?.unwrap_or(1),
    ///     };
    ///     ctx.collect(id);
    ///     ctx.set_position(&(id + 1))?;
    ///     next = Some(id + 1);
    ///     Ok(if id == 3 { SourceStatus::Done } else { SourceStatus::More })
    /// });
    /// let output = testing::run(1, |env| env.source("orders", orders.replayable()))?;
    /// assert_eq!(output.values(), [1, 2, 3]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn set_position<P: Serialize>(&mut self, position: &P) -> Result {
        let position = codec::encode(position)?;
        self.emitter.queue.push_back(Emitted::Position(position));
        Ok(())
    }

    /// Returns the last position that was set before the restored checkpoint.
    ///
    /// Returns `None` without a checkpoint, and if no position was set.
    ///
    /// ```
    /// use tidegate::connectors::{FunctionSource, SourceContext, SourceStatus};
    /// use tidegate::{prelude::*, testing};
    ///
    /// let pages = FunctionSource::new(|ctx: &mut SourceContext<String>| {
    ///     let page: Option<u32> = ctx.restored_position()?;
    ///     ctx.collect(format!("first page: {}", page.unwrap_or(1)));
    ///     Ok(SourceStatus::Done)
    /// });
    /// let output = testing::run(1, |env| env.source("pages", pages.replayable()))?;
    /// assert_eq!(output.values(), ["first page: 1"]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn restored_position<P: DeserializeOwned>(&self) -> Result<Option<P>> {
        position_of(self.restored.as_ref())
    }

    /// Reports the records that have arrived for this subtask, and that it has not emitted yet. The autoscaler sizes
    /// the job by this backlog.
    ///
    /// ```
    /// use tidegate::connectors::{FunctionSource, SourceContext, SourceStatus};
    /// use tidegate::{prelude::*, testing};
    ///
    /// let mut queue = vec!["c", "b", "a"];
    /// let letters = FunctionSource::new(move |ctx: &mut SourceContext<&str>| {
    ///     queue.pop().into_iter().for_each(|letter| ctx.collect(letter));
    ///     ctx.set_pending(queue.len() as u64);
    ///     Ok(if queue.is_empty() { SourceStatus::Done } else { SourceStatus::More })
    /// });
    /// let output = testing::run(1, |env| env.source("letters", letters))?;
    /// assert_eq!(output.values(), ["a", "b", "c"]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn set_pending(&mut self, records: u64) {
        self.pending = Some(records);
    }

    /// Returns the time on the job's clock.
    ///
    /// ```
    /// use tidegate::connectors::{FunctionSource, SourceContext, SourceStatus};
    /// use tidegate::{prelude::*, testing};
    ///
    /// let clock = FunctionSource::new(|ctx: &mut SourceContext<&str>| {
    ///     let now = ctx.processing_time();
    ///     ctx.collect_with_timestamp("tick", now);
    ///     Ok(SourceStatus::Done)
    /// });
    /// let output = testing::run(1, |env| env.source("clock", clock))?;
    /// assert!(output[0].0 > Timestamp(1_700_000_000_000), "later than 2023");
    /// # Ok::<(), Error>(())
    /// ```
    pub fn processing_time(&self) -> Timestamp {
        self.clock.now()
    }

    /// Returns the subtask's number, from 0.
    ///
    /// ```
    /// use tidegate::connectors::{FunctionSource, SourceContext, SourceStatus};
    /// use tidegate::{prelude::*, testing};
    ///
    /// let sensors = FunctionSource::new(|ctx: &mut SourceContext<String>| {
    ///     ctx.collect(format!("sensor {}", ctx.subtask()));
    ///     Ok(SourceStatus::Done)
    /// });
    /// let output = testing::run(2, |env| env.source("sensors", sensors))?;
    /// assert_eq!(output.sorted(), ["sensor 0", "sensor 1"]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn subtask(&self) -> u32 {
        self.subtask
    }

    /// Returns the number of subtasks, to divide the input among them.
    ///
    /// ```
    /// use tidegate::connectors::{FunctionSource, SourceContext, SourceStatus};
    /// use tidegate::{prelude::*, testing};
    ///
    /// let tables = FunctionSource::new(|ctx: &mut SourceContext<&str>| {
    ///     let all = ["customers", "orders", "parts", "suppliers"].into_iter();
    ///     let mine = all.skip(ctx.subtask() as usize).step_by(ctx.parallelism() as usize);
    ///     mine.for_each(|table| ctx.collect(table));
    ///     Ok(SourceStatus::Done)
    /// });
    /// let output = testing::run(2, |env| env.source("tables", tables))?;
    /// assert_eq!(output.sorted(), ["customers", "orders", "parts", "suppliers"]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn parallelism(&self) -> u32 {
        self.parallelism
    }

    /// Returns the number of records that this call should still emit. More than that wait in memory.
    ///
    /// ```
    /// use tidegate::connectors::{FunctionSource, SourceContext, SourceStatus};
    /// use tidegate::{prelude::*, testing};
    ///
    /// let mut rows = 0..10_000;
    /// let scan = FunctionSource::new(move |ctx: &mut SourceContext<u32>| {
    ///     while ctx.budget() > 0 {
    ///         let Some(row) = rows.next() else {
    ///             return Ok(SourceStatus::Done);
    ///         };
    ///         ctx.collect(row);
    ///     }
    ///     Ok(SourceStatus::More)
    /// });
    /// let output = testing::run(1, |env| env.source("scan", scan))?;
    /// assert_eq!(output.len(), 10_000);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn budget(&self) -> usize {
        self.budget
    }
}

/// A source that calls a function for its records. Each subtask calls its own clone of the function.
///
/// The function must not block. If it has no records now, it returns [`SourceStatus::Idle`]. For code that waits, see
/// [`crate::AsyncSource`].
///
/// ```
/// use tidegate::connectors::{FunctionSource, SourceContext, SourceStatus};
/// use tidegate::{prelude::*, testing};
///
/// let mut second = 0;
/// let pulse = FunctionSource::new(move |ctx: &mut SourceContext<i64>| {
///     second += 1;
///     ctx.collect_with_timestamp(60 + second % 3, second * 1000);
///     ctx.emit_watermark(second * 1000);
///     Ok(if second == 100 { SourceStatus::Done } else { SourceStatus::More })
/// });
/// let output = testing::run(1, |env| env.source("pulse", pulse))?;
/// assert_eq!(output.len(), 100);
/// # Ok::<(), Error>(())
/// ```
pub struct FunctionSource<T, F> {
    function: Prototype<F>,
    bounded: bool,
    replayable: bool,
    item: PhantomData<fn() -> T>,
}

impl<T, F> FunctionSource<T, F>
where
    T: 'static,
    F: FnMut(&mut SourceContext<T>) -> Result<SourceStatus> + Clone + Send + 'static,
{
    /// Creates a source that calls `function` until it returns [`SourceStatus::Done`].
    ///
    /// ```
    /// use tidegate::connectors::{FunctionSource, SourceContext, SourceStatus};
    /// use tidegate::{prelude::*, testing};
    ///
    /// let mut n = 3;
    /// let countdown = FunctionSource::new(move |ctx: &mut SourceContext<u32>| {
    ///     ctx.collect(n);
    ///     n -= 1;
    ///     Ok(if n == 0 { SourceStatus::Done } else { SourceStatus::More })
    /// });
    /// let output = testing::run(1, |env| env.source("countdown", countdown))?;
    /// assert_eq!(output.values(), [3, 2, 1]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn new(function: F) -> Self {
        FunctionSource {
            function: Prototype::new(function),
            bounded: true,
            replayable: false,
            item: PhantomData,
        }
    }

    /// Declares that the function never returns [`SourceStatus::Done`].
    ///
    /// ```
    /// use tidegate::connectors::{FunctionSource, SourceContext, SourceStatus};
    /// use tidegate::{operator::Source, prelude::*};
    ///
    /// let heartbeat = FunctionSource::new(|ctx: &mut SourceContext<()>| {
    ///     ctx.collect(());
    ///     Ok(SourceStatus::Idle(Duration::from_secs(1)))
    /// });
    /// assert!(!heartbeat.unbounded().bounded());
    /// # Ok::<(), Error>(())
    /// ```
    pub fn unbounded(mut self) -> Self {
        self.bounded = false;
        self
    }

    /// Declares that the function can repeat its records: from the position that it set last, or from the beginning if
    /// it set none, in the same order.
    ///
    /// After a recovery, the source skips the records that the checkpoint covers. Its parallelism must stay the same. A
    /// function that is not replayable starts from the beginning.
    ///
    /// ```
    /// use tidegate::connectors::{FunctionSource, SourceContext, SourceStatus};
    /// use tidegate::{operator::Source, prelude::*};
    ///
    /// let mut days = ["Monday", "Tuesday"].into_iter();
    /// let week = FunctionSource::new(move |ctx: &mut SourceContext<&str>| {
    ///     days.by_ref().for_each(|day| ctx.collect(day));
    ///     Ok(SourceStatus::Done)
    /// });
    /// assert!(Source::replayable(&week.replayable()));
    /// # Ok::<(), Error>(())
    /// ```
    pub fn replayable(mut self) -> Self {
        self.replayable = true;
        self
    }
}

impl<T, F> Source for FunctionSource<T, F>
where
    T: 'static,
    F: FnMut(&mut SourceContext<T>) -> Result<SourceStatus> + Clone + Send + 'static,
{
    type Item = T;
    type Reader = FunctionReader<T, F>;

    fn open(&self, context: &mut OpenContext<'_>) -> Result<FunctionReader<T, F>> {
        let begin = RestoredFunction::find(context, self.replayable)?;
        let done = begin.done;
        let context = SourceContext {
            restored: begin.position.clone(),
            emitter: Emitter::begin(begin),
            clock: context.clock(),
            subtask: context.subtask(),
            parallelism: context.parallelism(),
            budget: 0,
            emitted: 0,
            pending: None,
        };

        Ok(FunctionReader {
            // A fresh clone, so that each attempt begins with the function's first state.
            function: self.function.get(),
            context,
            replayable: self.replayable,
            pause: None,
            is_stopping: false,
            done,
        })
    }

    fn bounded(&self) -> bool {
        self.bounded
    }

    fn replayable(&self) -> bool {
        self.replayable
    }

    fn state_parameters(&self) -> StateParameters {
        StateParameters::of_kind("function")
    }
}

/// Calls the function for one subtask.
pub struct FunctionReader<T, F> {
    function: F,
    context: SourceContext<T>,
    replayable: bool,
    /// The pause that the function asked for. It begins once all queued records are emitted.
    pause: Option<Duration>,
    /// `true` while the job stops. The function is not called then, as its records might not be emitted.
    is_stopping: bool,
    done: bool,
}

impl<T, F> SourceReader for FunctionReader<T, F>
where
    T: 'static,
    F: FnMut(&mut SourceContext<T>) -> Result<SourceStatus> + 'static,
{
    type Item = T;

    fn poll<C: Collector<T>>(&mut self, budget: usize, out: &mut C) -> Result<Poll> {
        let mut records = self.context.emitter.emit(budget, out)?;
        // The budget bounds the calls, too: a function that emits nothing must not hold up the turn.
        for _ in 0..budget {
            let rests = self.done || self.is_stopping || self.pause.is_some();
            if rests || records >= budget || !self.context.emitter.queue.is_empty() {
                break;
            }

            self.context.budget = budget - records;
            match (self.function)(&mut self.context)? {
                SourceStatus::More => {}
                SourceStatus::Idle(pause) => self.pause = Some(pause),
                SourceStatus::Done => self.done = true,
            }
            records += self.context.emitter.emit(budget - records, out)?;
        }

        // The pause and the end of the input only count once the queue is empty.
        if records > 0 || !self.context.emitter.queue.is_empty() {
            return Ok(Poll::Read(records));
        }
        Ok(match self.pause.take() {
            Some(pause) => Poll::Wait(pause),
            None if self.done => Poll::End,
            None => Poll::Read(0),
        })
    }

    /// The function has just found nothing. It must not be called before its pause is over.
    fn known_backlog(&mut self) -> Backlog {
        if self.pending().unwrap_or(0) == 0 {
            Backlog::NoneAt(Clock::System.now())
        } else {
            Backlog::Unknown
        }
    }

    fn position(&self) -> String {
        let queue = &self.context.emitter.queue;
        // An error can't be about a record that still waits in the queue.
        let waiting =
            queue.iter().filter(|element| matches!(element, Emitted::Record(..))).count() as u64;
        format!("record {} of subtask {}", self.context.emitted - waiting, self.context.subtask)
    }

    fn pending(&self) -> Option<u64> {
        self.context.pending
    }

    fn pause_intake(&mut self, is_paused: bool) {
        self.is_stopping = is_paused;
    }

    fn holds_input(&self) -> bool {
        !self.replayable && !self.context.emitter.queue.is_empty()
    }

    fn splits(&mut self) -> Result<Vec<Vec<u8>>> {
        let context = &self.context;
        let saved = context.emitter.save(context.subtask, context.parallelism, self.replayable)?;
        Ok(vec![saved])
    }

    fn positions(&self) -> Vec<String> {
        if self.replayable { vec![self.context.emitter.position()] } else { Vec::new() }
    }
}

#[cfg(test)]
mod tests;
