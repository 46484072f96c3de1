//! Joins of two streams: by key and window, or by key and distance in time.

use super::connect::{ConnectedStreams, KeyedConnectedStreams};
use super::keyed::{KeyedStream, KeyedUpstream};
use super::sealed::Sealed;
use super::stream::DataStream;
use super::upstream::Upstream;
use crate::channel::Record;
use crate::checkpoint::Key;
use crate::exchange::Either;
use crate::side::SideOutput;
use crate::window::{
    AlignedWindows, CoGroupWindows, GroupFunction, Groups, Pairs, TimeKind, TimeWindow,
};
use std::hash::Hash;
use std::marker::PhantomData;
use std::time::Duration;

mod as_of;
mod interval;
mod outer;
mod tables;

pub use as_of::{AsOfJoined, LeftOuterJoin};
pub use interval::{IntervalJoined, Offset};
pub use outer::{FullOuterJoin, OuterIntervalJoined};
pub use tables::{ForeignKey, JoinedTables, SameKey};

/// Joins pair by pair: one record of each stream, with the same key and window.
#[derive(Clone, Copy, Debug)]
pub enum InnerJoin {}

/// Joins group by group: all records of a key and window. One side may be empty.
#[derive(Clone, Copy, Debug)]
pub enum CoGroup {}

/// The kinds of joins that use windows.
pub trait ByWindow: Sealed {}

impl Sealed for InnerJoin {}
impl Sealed for CoGroup {}
impl ByWindow for InnerJoin {}
impl ByWindow for CoGroup {}

/// Joins pair by pair: one record of each stream, with the same key, whose times are near to each other.
#[derive(Clone, Copy, Debug)]
pub enum IntervalMatch {}

/// Two streams before their join condition is known. `M` is the kind of join: [`InnerJoin`], [`CoGroup`] or
/// [`IntervalMatch`].
#[must_use = "streams that end without a sink do nothing"]
pub struct JoinedStreams<M, S> {
    streams: S,
    mode: PhantomData<M>,
}

impl<M, S> JoinedStreams<M, S> {
    fn of(streams: S) -> Self {
        JoinedStreams { streams, mode: PhantomData }
    }
}

impl<A: Record, U: Upstream<Out = A>> DataStream<A, U> {
    /// Joins this stream with another: every pair of records with the same key and window.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// // How late did flights depart, and how far could the pilots see?
    /// let flights = Values::timestamped([(600_000, ('J', 25)), (4_000_000, ('J', 3))]);
    /// let weather = Values::timestamped([(0, ('J', 1.5)), (3_600_000, ('J', 10.0))]);
    /// let delays = testing::run(1, |env| {
    ///     let flights = env.source("flights", flights).watermarks(WatermarkStrategy::monotonous());
    ///     let weather = env.source("weather", weather).watermarks(WatermarkStrategy::monotonous());
    ///     flights
    ///         .join(weather)
    ///         .key_by(|(airport, _)| *airport, |(airport, _)| *airport)
    ///         .window(Tumbling::event_time(Duration::from_secs(3600)))
    ///         .map(|(_, minutes), (_, miles)| (*minutes, *miles))
    /// })?;
    /// assert_eq!(delays.values(), [(25, 1.5), (3, 10.0)]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn join<B: Record, V: Upstream<Out = B>>(
        self,
        other: DataStream<B, V>,
    ) -> JoinedStreams<InnerJoin, ConnectedStreams<A, B, U, V>> {
        JoinedStreams::of(self.connect(other))
    }

    /// Groups this stream with another: a function sees all records of both with the same key and window.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// // Orders without a payment on the same day.
    /// let unpaid = testing::run(1, |env| {
    ///     let orders = env.source("orders", Values::timestamped([(1, 7), (2, 8)]));
    ///     let payments = env.source("payments", Values::timestamped([(9, 7)]));
    ///     orders
    ///         .co_group(payments)
    ///         .key_by(|order| *order, |order| *order)
    ///         .window(Tumbling::event_time(Duration::from_secs(24 * 3600)))
    ///         .process(|order, _day, _orders, payments, out| if payments.is_empty() { out.push(*order) })
    /// })?;
    /// assert_eq!(unpaid.values(), [8]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn co_group<B: Record, V: Upstream<Out = B>>(
        self,
        other: DataStream<B, V>,
    ) -> JoinedStreams<CoGroup, ConnectedStreams<A, B, U, V>> {
        JoinedStreams::of(self.connect(other))
    }
}

impl<K, A: 'static, U: KeyedUpstream<K, A>> KeyedStream<K, A, U> {
    /// Joins this stream with another that has keys of the same type: every pair of records with the same key and
    /// window.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let prices = testing::run(1, |env| {
    ///     let bids = env.source("bids", Values::timestamped([(1, ('a', 70)), (2, ('b', 40))])).key_by(|bid| bid.0);
    ///     let asks = env.source("asks", Values::timestamped([(3, ('a', 60))])).key_by(|ask| ask.0);
    ///     bids.join(asks)
    ///         .window(Tumbling::event_time(Duration::from_secs(1)))
    ///         .map(|bid, ask| (bid.0, (bid.1 + ask.1) / 2))
    /// })?;
    /// assert_eq!(prices.values(), [('a', 65)]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn join<B: 'static, V: KeyedUpstream<K, B>>(
        self,
        other: KeyedStream<K, B, V>,
    ) -> JoinedStreams<InnerJoin, KeyedConnectedStreams<K, A, B, U, V>> {
        JoinedStreams::of(self.connect(other))
    }

    /// Groups this stream with another that has keys of the same type; see [`DataStream::co_group`].
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let votes = testing::run(1, |env| {
    ///     let yes = env.source("yes", Values::timestamped([(1, 'x'), (2, 'x')])).key_by(|motion| *motion);
    ///     let no = env.source("no", Values::timestamped([(3, 'x'), (4, 'y')])).key_by(|motion| *motion);
    ///     yes.co_group(no)
    ///         .window(Tumbling::event_time(Duration::from_secs(1)))
    ///         .process(|motion, _, yes, no, out| out.push((*motion, yes.len(), no.len())))
    /// })?;
    /// assert_eq!(votes.sorted(), [('x', 2, 1), ('y', 0, 1)]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn co_group<B: 'static, V: KeyedUpstream<K, B>>(
        self,
        other: KeyedStream<K, B, V>,
    ) -> JoinedStreams<CoGroup, KeyedConnectedStreams<K, A, B, U, V>> {
        JoinedStreams::of(self.connect(other))
    }

    /// Joins this stream with another: every pair of records with the same key whose times are as near as
    /// [`between`](JoinedStreams::between) says.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// // Clicks on an advertisement within 10 seconds after it was shown.
    /// let shown = Values::timestamped([(1_000, 7), (50_000, 7)]);
    /// let clicked = Values::timestamped([(4_000, 7), (90_000, 7)]);
    /// let clicks = testing::run(1, |env| {
    ///     let shown = env.source("shown", shown).watermarks(WatermarkStrategy::monotonous());
    ///     let clicked = env.source("clicked", clicked).watermarks(WatermarkStrategy::monotonous());
    ///     shown
    ///         .key_by(|advertisement| *advertisement)
    ///         .interval_join(clicked.key_by(|advertisement| *advertisement))
    ///         .between(0, Duration::from_secs(10))
    ///         .process(|pair, _, _| Some(pair.second_at.millis() - pair.first_at.millis()))
    /// })?;
    /// assert_eq!(clicks.values(), [3_000]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn interval_join<B: 'static, V: KeyedUpstream<K, B>>(
        self,
        other: KeyedStream<K, B, V>,
    ) -> JoinedStreams<IntervalMatch, KeyedConnectedStreams<K, A, B, U, V>> {
        JoinedStreams::of(self.connect(other))
    }
}

impl<M, A, B, U, V> JoinedStreams<M, ConnectedStreams<A, B, U, V>>
where
    A: Record,
    B: Record,
    U: Upstream<Out = A>,
    V: Upstream<Out = B>,
{
    /// Groups both streams by keys of one type.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let cities = testing::run(1, |env| {
    ///     let people = env.source("people", Values::timestamped([(1, (7, 'x'))]));
    ///     let orders = env.source("orders", Values::timestamped([(2, (250, 7))]));
    ///     people
    ///         .join(orders)
    ///         .key_by(|(id, _city)| *id, |(_cents, customer)| *customer)
    ///         .window(Tumbling::event_time(Duration::from_secs(1)))
    ///         .map(|(_, city), (cents, _)| (*city, *cents))
    /// })?;
    /// assert_eq!(cities.values(), [('x', 250)]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn key_by<K, F, G>(
        self,
        first: F,
        second: G,
    ) -> JoinedStreams<
        M,
        KeyedConnectedStreams<K, A, B, impl KeyedUpstream<K, A>, impl KeyedUpstream<K, B>>,
    >
    where
        K: Hash + Eq + 'static,
        F: Fn(&A) -> K + Clone + Send + Sync + 'static,
        G: Fn(&B) -> K + Clone + Send + Sync + 'static,
    {
        JoinedStreams::of(self.streams.key_by(first, second))
    }
}

/// Two keyed streams that are joined in windows; made by [`JoinedStreams::window`].
#[must_use = "windows that nothing is computed for do nothing"]
pub struct WindowedJoin<M, A, B, S> {
    streams: S,
    spec: AlignedWindows,
    lateness: Duration,
    late_output: Option<SideOutput<Either<A, B>>>,
    mode: PhantomData<M>,
}

impl<M, K, A: 'static, B: 'static, U, V> JoinedStreams<M, KeyedConnectedStreams<K, A, B, U, V>>
where
    M: ByWindow,
    U: KeyedUpstream<K, A>,
    V: KeyedUpstream<K, B>,
{
    /// Cuts both streams into the same windows in event time, [`Tumbling`](crate::window::Tumbling) or
    /// [`Sliding`](crate::window::Sliding).
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let pairs = testing::run(1, |env| {
    ///     let rides = env.source("rides", Values::timestamped([(10_000, 'r')])).key_by(|_| 7);
    ///     let fares = env.source("fares", Values::timestamped([(70_000, 'f')])).key_by(|_| 7);
    ///     rides
    ///         .join(fares)
    ///         .window(Sliding::event_time(Duration::from_secs(120), Duration::from_secs(60)))
    ///         .map(|ride, fare| (*ride, *fare))
    /// })?;
    /// assert_eq!(pairs.values(), [('r', 'f')], "they share one of their windows");
    /// # Ok::<(), Error>(())
    /// ```
    pub fn window(
        self,
        spec: AlignedWindows,
    ) -> WindowedJoin<M, A, B, KeyedConnectedStreams<K, A, B, U, V>> {
        WindowedJoin {
            streams: self.streams,
            spec,
            lateness: Duration::ZERO,
            late_output: None,
            mode: PhantomData,
        }
    }
}

impl<M, A, B, S> WindowedJoin<M, A, B, S> {
    /// Keeps windows for this long after their end. Each record that comes in that time has all results of its key and
    /// window emitted again.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let pairs = testing::run(1, |env| {
    ///     let left = env.source("left", Values::timestamped([(1, 'a')])).key_by(|_| 7);
    ///     let right = env.source("right", Values::timestamped([(2, 'b')])).key_by(|_| 7);
    ///     left.join(right)
    ///         .window(Tumbling::event_time(Duration::from_secs(60)))
    ///         .allowed_lateness(Duration::from_secs(10))
    ///         .map(|left, right| (*left, *right))
    /// })?;
    /// assert_eq!(pairs.values(), [('a', 'b')]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn allowed_lateness(mut self, lateness: Duration) -> Self {
        self.lateness = lateness;
        self
    }

    /// Sends late records, which come after all their windows were dropped, to a side output. Take it with
    /// [`DataStream::side_output`] from the stream of results.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let (tag, late) = (SideOutput::new("late"), Collect::new());
    /// let pairs = testing::run(1, |env| {
    ///     let orders = env.source("orders", Values::timestamped([(1, 'a')]));
    ///     let payments = env.source("payments", Values::timestamped([(2, 'b')]));
    ///     let joined = orders
    ///         .join(payments)
    ///         .key_by(|_| 7, |_| 7)
    ///         .window(Tumbling::event_time(Duration::from_secs(60)))
    ///         .late_output(&tag)
    ///         .map(|order, payment| (*order, *payment));
    ///     let (pairs, late_records) = joined.side_output(&tag);
    ///     late_records.sink("late", late.clone());
    ///     pairs
    /// })?;
    /// assert_eq!((pairs.values(), late.values()), (vec![('a', 'b')], vec![]), "both came in time");
    /// # Ok::<(), Error>(())
    /// ```
    pub fn late_output(mut self, tag: &SideOutput<Either<A, B>>) -> Self {
        self.late_output = Some(tag.clone());
        self
    }
}

/// Returns the reason why a join can't use these windows, as a sentence for the plan's report.
fn problem(spec: &AlignedWindows) -> Option<String> {
    spec.problem().or_else(|| {
        (spec.time() == TimeKind::Processing).then(|| {
            "streams are joined in windows of event time only; use Tumbling::event_time or \
             Sliding::event_time"
                .to_owned()
        })
    })
}

impl<M, K, A, B, U, V> WindowedJoin<M, A, B, KeyedConnectedStreams<K, A, B, U, V>>
where
    K: Key + Send,
    A: Record + Clone,
    B: Record + Clone,
    U: KeyedUpstream<K, A>,
    V: KeyedUpstream<K, B>,
{
    fn emit<E: GroupFunction<K, A, B>>(
        self,
        name: &'static str,
        function: E,
    ) -> DataStream<E::Out, impl Upstream<Out = E::Out>> {
        self.streams.first.report(name, problem(&self.spec));
        let windows = CoGroupWindows::new(self.spec, function)
            .allowed_lateness(self.lateness)
            .late_output(self.late_output);
        self.streams.install(name, windows)
    }
}

impl<K, A, B, U, V> WindowedJoin<InnerJoin, A, B, KeyedConnectedStreams<K, A, B, U, V>>
where
    K: Key + Send,
    A: Record + Clone,
    B: Record + Clone,
    U: KeyedUpstream<K, A>,
    V: KeyedUpstream<K, B>,
{
    /// Emits a record for each pair of records with the same key and window, when the window ends.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let routes = testing::run(1, |env| {
    ///     let starts = env.source("starts", Values::timestamped([(1, ("bus 4", 'a'))]));
    ///     let stops = env.source("stops", Values::timestamped([(2, ("bus 4", 'b')), (3, ("bus 4", 'c'))]));
    ///     let owned = |(bus, stop): (&str, char)| (bus.to_owned(), stop);
    ///     starts
    ///         .map(owned)
    ///         .join(stops.map(owned))
    ///         .key_by(|(bus, _)| bus.clone(), |(bus, _)| bus.clone())
    ///         .window(Tumbling::event_time(Duration::from_secs(60)))
    ///         .map(|start, stop| format!("{}: {} to {}", start.0, start.1, stop.1))
    /// })?;
    /// assert_eq!(routes.values(), ["bus 4: a to b", "bus 4: a to c"]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn map<T, H>(self, function: H) -> DataStream<T, impl Upstream<Out = T>>
    where
        T: 'static,
        H: FnMut(&A, &B) -> T + Clone + Send + 'static,
    {
        self.emit("join", Pairs::new(function))
    }
}

impl<K, A, B, U, V> WindowedJoin<CoGroup, A, B, KeyedConnectedStreams<K, A, B, U, V>>
where
    K: Key + Send,
    A: Record + Clone,
    B: Record + Clone,
    U: KeyedUpstream<K, A>,
    V: KeyedUpstream<K, B>,
{
    /// Shows all records of each key and window to `function(key, window, first, second, out)`, when the window ends.
    /// One of the sides may be empty, so that outer joins can be written.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// // A left outer join: orders come out without a discount too.
    /// let prices = testing::run(1, |env| {
    ///     let orders = env.source("orders", Values::timestamped([(1, ('x', 100)), (2, ('y', 100))]));
    ///     let discounts = env.source("discounts", Values::timestamped([(3, ('x', 10))]));
    ///     orders
    ///         .co_group(discounts)
    ///         .key_by(|(customer, _)| *customer, |(customer, _)| *customer)
    ///         .window(Tumbling::event_time(Duration::from_secs(60)))
    ///         .process(|customer, _window, orders, discounts, out| {
    ///             let discount: i32 = discounts.iter().map(|(_, cents)| cents).sum();
    ///             out.extend(orders.iter().map(|(_, cents)| (*customer, cents - discount)));
    ///         })
    /// })?;
    /// assert_eq!(prices.sorted(), [('x', 90), ('y', 100)]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn process<T, H>(self, function: H) -> DataStream<T, impl Upstream<Out = T>>
    where
        T: Send + 'static,
        H: FnMut(&K, TimeWindow, &[A], &[B], &mut Vec<T>) + Clone + Send + 'static,
    {
        self.emit("co_group", Groups::new(function))
    }
}
