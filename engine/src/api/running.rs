//! Aggregates that have a new result after each record.

use super::keyed::{KeyedStream, KeyedUpstream};
use super::stream::DataStream;
use super::upstream::Upstream;
use crate::aggregator::{Aggregator, Retract, retraction_problem};
use crate::change::Change;
use crate::channel::Record;
use crate::checkpoint::Key;
use crate::graph::RUNNING_KIND;
use crate::lineage::Effect;
use crate::operators::RunningAggregate;
use crate::operators::over::{
    Bound, Frame, FrameClock, FrameFunction, OverFactory, with_aggregate,
};
use crate::side::SideOutput;

const OVER_KIND: &str = "over";

impl<K: Key + Send, T: Record, U: KeyedUpstream<K, T>> KeyedStream<K, T, U> {
    /// Turns the stream into a table with the aggregate of all records of each key. Each record changes its row at once.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing, window::Count};
    ///
    /// let counts = testing::run(1, |env| {
    ///     env.source("votes", Values::new(['a', 'b', 'a'])).key_by(|party| *party).aggregate(Count)
    /// })?;
    /// assert_eq!(counts.values()[2], Change { key: 'a', before: Some(1), after: Some(2) });
    /// # Ok::<(), Error>(())
    /// ```
    pub fn aggregate<A>(
        self,
        aggregator: A,
    ) -> DataStream<Change<K, A::Out>, impl Upstream<Out = Change<K, A::Out>>>
    where
        A: Aggregator<T, Acc: Send>,
    {
        self.report(RUNNING_KIND, aggregator.invalid_setting());
        self.install(RUNNING_KIND, RunningAggregate::new(aggregator))
    }

    /// Gives each record a frame of the records before it, like SQL's `OVER`. A record waits until the watermark reaches it.
    ///
    /// ```
    /// use tidegate::window::{Frame, sum};
    /// use tidegate::{prelude::*, testing};
    ///
    /// let sums = testing::run(1, |env| {
    ///     env.source("sales", Values::timestamped([(3, 30), (1, 10), (2, 20)]))
    ///         .key_by(|_| 7)
    ///         .over(Frame::rows(2))
    ///         .aggregate(sum(|cents: &i64| *cents))
    /// })?;
    /// assert_eq!(sums.values(), [(10, 10), (20, 30), (30, 50)]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn over(self, frame: Frame) -> FramedStream<K, T, U> {
        FramedStream { stream: self, frame, late_output: None }
    }
}

/// A keyed stream with a frame; made by [`KeyedStream::over`].
#[must_use = "frames without an aggregate do nothing"]
pub struct FramedStream<K, T: 'static, U: KeyedUpstream<K, T>> {
    stream: KeyedStream<K, T, U>,
    frame: Frame,
    late_output: Option<SideOutput<T>>,
}

impl<K: Key + Send, T: Record, U: KeyedUpstream<K, T>> FramedStream<K, T, U> {
    /// Sends late records, which are not newer than the watermark, to a side output. Otherwise they are counted and dropped.
    ///
    /// ```
    /// # use tidegate::{prelude::*, window::{Count, Frame}};
    /// # fn define(sales: KeyedStream<u32, i64>) {
    /// let tag = SideOutput::new("late");
    /// let (counts, late) = sales.over(Frame::unbounded()).late_output(&tag).aggregate(Count).side_output(&tag);
    /// # }
    /// ```
    pub fn late_output(self, tag: &SideOutput<T>) -> Self {
        FramedStream { late_output: Some(tag.clone()), ..self }
    }

    /// Emits each record with the aggregate of its frame, at its own event time.
    ///
    /// ```
    /// # use tidegate::{prelude::*, window::{Frame, avg, max}};
    /// # fn define(degrees: KeyedStream<u32, f64>) {
    /// let smoothed = degrees.over(Frame::rows(10)).aggregate((avg(|t: &f64| *t), max(|t: &f64| *t)));
    /// let jumps = smoothed.filter(|(now, (mean, peak))| now == peak && now - mean > 5.0);
    /// # }
    /// ```
    pub fn aggregate<A>(
        self,
        aggregator: A,
    ) -> DataStream<(T, A::Out), impl Upstream<Out = (T, A::Out)>>
    where
        T: Clone,
        A: Retract<T>,
    {
        let do_rows_leave = self.frame.start != Bound::Unbounded;
        let problem = retraction_problem(
            &aggregator,
            "use Frame::unbounded(), a sliding window, or distinct",
        )
        .filter(|_| do_rows_leave);
        self.stream
            .report(OVER_KIND, self.frame.problem().or(problem).or(aggregator.invalid_setting()));
        let sorts = self.frame.clock == FrameClock::Event;

        let results = self.apply(with_aggregate(&aggregator, do_rows_leave));
        if sorts { results.with_effect(Effect::Sorts) } else { results }
    }

    /// Emits the results of any function of frames.
    #[doc(hidden)]
    pub fn apply<F: FrameFunction<K, In = T>>(
        self,
        function: F,
    ) -> DataStream<F::Out, impl Upstream<Out = F::Out>> {
        let FramedStream { stream, frame, late_output } = self;
        stream.install(OVER_KIND, OverFactory { frame, function, late_output })
    }
}
