//! Joins of records whose times are near to each other.

use super::{IntervalMatch, JoinedStreams};
use crate::api::connect::KeyedConnectedStreams;
use crate::api::keyed::KeyedUpstream;
use crate::api::stream::DataStream;
use crate::api::upstream::Upstream;
use crate::channel::Record;
use crate::checkpoint::Key;
use crate::exchange::Either;
use crate::operators::{Interval, IntervalJoin, Pair};
use crate::side::SideOutput;
use crate::time::millis;
use std::time::Duration;

/// The time from one record to another, in milliseconds; negative if the other is earlier.
///
/// Can be made from a number of milliseconds or a [`Duration`], and by [`Offset::before`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Offset(i64);

impl Offset {
    /// Creates the offset of a record that is earlier by this time.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// assert_eq!(Offset::before(Duration::from_secs(2)), Offset::from(-2_000));
    /// ```
    pub fn before(by: Duration) -> Self {
        Offset(-millis(by))
    }

    /// Creates the offset of a record that is later by this time.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// assert_eq!(Offset::after(Duration::from_secs(2)), Offset::from(2_000));
    /// ```
    pub fn after(by: Duration) -> Self {
        Offset(millis(by))
    }
}

impl From<Duration> for Offset {
    fn from(later: Duration) -> Self {
        Offset::after(later)
    }
}

impl From<i64> for Offset {
    fn from(millis: i64) -> Self {
        Offset(millis)
    }
}

impl<K, A: 'static, B: 'static, U, V>
    JoinedStreams<IntervalMatch, KeyedConnectedStreams<K, A, B, U, V>>
where
    U: KeyedUpstream<K, A>,
    V: KeyedUpstream<K, B>,
{
    /// Joins pairs whose second record is at least `lower` and at most `upper` later than the first, both included. A
    /// negative offset, or one from [`Offset::before`], means earlier.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// // Alarms with the readings of the 5 seconds before.
    /// let causes = testing::run(1, |env| {
    ///     let alarms = env.source("alarms", Values::timestamped([(60_000, 7)])).key_by(|sensor| *sensor);
    ///     let readings = env.source("readings", Values::timestamped([(50_000, (7, 21)), (58_000, (7, 95))]));
    ///     alarms
    ///         .interval_join(readings.key_by(|(sensor, _)| *sensor))
    ///         .between(Offset::before(Duration::from_secs(5)), 0)
    ///         .map(|sensor, (_, degrees)| (*sensor, *degrees))
    /// })?;
    /// assert_eq!(causes.values(), [(7, 95)]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn between(
        self,
        lower: impl Into<Offset>,
        upper: impl Into<Offset>,
    ) -> IntervalJoined<A, B, KeyedConnectedStreams<K, A, B, U, V>> {
        IntervalJoined {
            streams: self.streams,
            interval: Interval { lower: lower.into().0, upper: upper.into().0 },
            late_output: None,
        }
    }
}

/// Two keyed streams whose records are joined if their times are near; made by [`JoinedStreams::between`].
#[must_use = "a join that nothing is made of does nothing"]
pub struct IntervalJoined<A, B, S> {
    pub(super) streams: S,
    pub(super) interval: Interval,
    pub(super) late_output: Option<SideOutput<Either<A, B>>>,
}

impl<A, B, S> IntervalJoined<A, B, S> {
    /// Excludes pairs that are exactly the lower bound apart.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// // An echo is later than its sound, never at the same time.
    /// let echoes = testing::run(1, |env| {
    ///     let (sounds, echoes) = env.source("sounds", Values::timestamped([(0, 'a'), (300, 'b')])).fork();
    ///     sounds
    ///         .key_by(|_| 7)
    ///         .interval_join(echoes.key_by(|_| 7))
    ///         .between(0, 1_000)
    ///         .exclude_lower()
    ///         .map(|sound, echo| (*sound, *echo))
    /// })?;
    /// assert_eq!(echoes.values(), [('a', 'b')]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn exclude_lower(mut self) -> Self {
        // Times are whole milliseconds, so the next possible bound is 1 ms away.
        self.interval.lower = self.interval.lower.saturating_add(1);
        self
    }

    /// Excludes pairs that are exactly the upper bound apart.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let in_time = testing::run(1, |env| {
    ///     let questions = env.source("questions", Values::timestamped([(0, 'q')])).key_by(|_| 7);
    ///     let answers = env.source("answers", Values::timestamped([(999, 'a'), (1_000, 'b')])).key_by(|_| 7);
    ///     questions.interval_join(answers).between(0, 1_000).exclude_upper().map(|_, answer| *answer)
    /// })?;
    /// assert_eq!(in_time.values(), ['a']);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn exclude_upper(mut self) -> Self {
        self.interval.upper = self.interval.upper.saturating_sub(1);
        self
    }

    /// Sends late records, which are not newer than the watermark, to a side output. Take it with
    /// [`DataStream::side_output`] from the stream of results.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let (tag, late) = (SideOutput::new("late"), Collect::new());
    /// let pairs = testing::run(1, |env| {
    ///     let shown = env.source("shown", Values::timestamped([(1, 7)])).key_by(|id| *id);
    ///     let clicked = env.source("clicked", Values::timestamped([(2, 7)])).key_by(|id| *id);
    ///     let joined = shown.interval_join(clicked).between(0, 1_000).late_output(&tag).map(|id, _| *id);
    ///     let (pairs, late_records) = joined.side_output(&tag);
    ///     late_records.sink("late", late.clone());
    ///     pairs
    /// })?;
    /// assert_eq!((pairs.values(), late.values()), (vec![7], vec![]), "both came in time");
    /// # Ok::<(), Error>(())
    /// ```
    pub fn late_output(mut self, tag: &SideOutput<Either<A, B>>) -> Self {
        self.late_output = Some(tag.clone());
        self
    }
}

impl<K, A, B, U, V> IntervalJoined<A, B, KeyedConnectedStreams<K, A, B, U, V>>
where
    K: Key + Send,
    A: Record,
    B: Record,
    U: KeyedUpstream<K, A>,
    V: KeyedUpstream<K, B>,
{
    /// Emits a record for each pair, with the time of the later one.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let trips = testing::run(1, |env| {
    ///     let entries = env.source("entries", Values::timestamped([(0, (7, 'a'))])).key_by(|(card, _)| *card);
    ///     let exits = env.source("exits", Values::timestamped([(900_000, (7, 'k'))])).key_by(|(card, _)| *card);
    ///     entries
    ///         .interval_join(exits)
    ///         .between(0, Duration::from_secs(3600))
    ///         .map(|(_, from), (_, to)| format!("{from} to {to}"))
    /// })?;
    /// assert_eq!(trips[..], [(Timestamp(900_000), "a to k".to_owned())]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn map<T, H>(self, mut function: H) -> DataStream<T, impl Upstream<Out = T>>
    where
        T: 'static,
        H: FnMut(&A, &B) -> T + Clone + Send + 'static,
    {
        self.process(move |_: Pair<'_, K>, first: &A, second: &B| Some(function(first, second)))
    }

    /// Emits any number of records for each pair, with the time of the later one: those that `function(pair, first,
    /// second)` returns. The [`Pair`] holds the key and both times.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// // The speed of cars that were too fast between two cameras, which are 100 metres apart.
    /// let speeds = testing::run(1, |env| {
    ///     let first = env.source("first", Values::timestamped([(0, 7), (1_000, 8)])).key_by(|car| *car);
    ///     let second = env.source("second", Values::timestamped([(2_000, 7), (9_000, 8)])).key_by(|car| *car);
    ///     first.interval_join(second).between(1, Duration::from_secs(60)).process(|pair, _, _| {
    ///         let speed = 100_000 / (pair.second_at.millis() - pair.first_at.millis());
    ///         (speed > 14).then_some((*pair.key, speed))
    ///     })
    /// })?;
    /// assert_eq!(speeds.values(), [(7, 50)]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn process<I, H>(self, function: H) -> DataStream<I::Item, impl Upstream<Out = I::Item>>
    where
        I: IntoIterator + 'static,
        I::Item: 'static,
        H: FnMut(Pair<'_, K>, &A, &B) -> I + Clone + Send + 'static,
    {
        let problem = self.interval.problem();
        self.streams.first.report("interval_join", problem);
        let join = IntervalJoin::new(self.interval, function).late_output(self.late_output);
        self.streams.install("interval_join", join)
    }
}
