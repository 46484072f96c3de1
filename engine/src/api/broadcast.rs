//! Streams that are connected with a broadcast stream, whose records go to every subtask.

use super::connect::ConnectedStreams;
use super::keyed::{KeyedStream, KeyedUpstream};
use super::stream::DataStream;
use super::upstream::Upstream;
use crate::channel::{EdgeKind, Record};
use crate::checkpoint::Key;
use crate::exchange::{ByKey, Forward, WithBroadcast};
use crate::operators::{BroadcastProcessFactory, KeyedBroadcastProcessFactory};
use crate::process::{BroadcastProcessFunction, KeyedBroadcastProcessFunction};

/// A stream and a broadcast stream; made by [`DataStream::connect_broadcast`].
#[must_use = "streams that end without a sink do nothing"]
pub struct BroadcastConnectedStreams<A: 'static, B: 'static, U, V>(ConnectedStreams<A, B, U, V>)
where
    U: Upstream<Out = A>,
    V: Upstream<Out = B>;

impl<A: 'static, U: Upstream<Out = A>> DataStream<A, U> {
    /// Connects this stream with one whose records go to all of its subtasks, such as rules or settings.
    ///
    /// ```
    /// use tidegate::operator::{Collector, OpenContext};
    /// use tidegate::process::{BroadcastContext, BroadcastProcessFunction, RecordContext};
    /// use tidegate::state::{BroadcastState, BroadcastStates};
    /// use tidegate::{prelude::*, testing};
    ///
    /// /// Drops the messages of blocked users.
    /// #[derive(Clone)]
    /// struct Block;
    ///
    /// impl BroadcastProcessFunction<u32, u32> for Block {
    ///     type Out = u32;
    ///     type State = BroadcastState<u32, ()>;
    ///
    ///     fn open(&mut self, states: &mut BroadcastStates, _: &mut OpenContext<'_>) -> Result<Self::State> {
    ///         states.map("blocked")
    ///     }
    ///
    ///     fn process<C: Collector<u32>>(
    ///         &mut self,
    ///         blocked: &mut Self::State,
    ///         cx: &RecordContext<'_>,
    ///         user: u32,
    ///         out: &mut C,
    ///     ) -> Result {
    ///         if blocked.contains(&user) { Ok(()) } else { out.collect(cx.timestamp(), user) }
    ///     }
    ///
    ///     fn process_broadcast<C: Collector<u32>>(
    ///         &mut self,
    ///         blocked: &mut Self::State,
    ///         cx: &BroadcastContext<'_>,
    ///         user: u32,
    ///         _: &mut C,
    ///     ) -> Result {
    ///         blocked.insert(cx, user, ());
    ///         Ok(())
    ///     }
    /// }
    ///
    /// let senders = testing::run(2, |env| {
    ///     let messages = env.source("messages", Values::new([7, 9, 7]));
    ///     messages.connect_broadcast(env.source("blocked", Values::new([666]))).process(Block)
    /// })?;
    /// assert_eq!(senders.sorted(), [7, 7, 9]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn connect_broadcast<B, V>(
        self,
        other: DataStream<B, V>,
    ) -> BroadcastConnectedStreams<A, B, U, V>
    where
        A: Record,
        B: Record + Clone,
        V: Upstream<Out = B>,
    {
        BroadcastConnectedStreams(self.connect(other))
    }
}

impl<A, B, U, V> BroadcastConnectedStreams<A, B, U, V>
where
    A: Record,
    B: Record + Clone,
    U: Upstream<Out = A>,
    V: Upstream<Out = B>,
{
    /// Passes each record through a [`BroadcastProcessFunction`]. Records of the broadcast stream write its state, all
    /// records read it. The two streams come in any order.
    ///
    /// ```
    /// use tidegate::operator::{Collector, OpenContext};
    /// use tidegate::process::{BroadcastContext, BroadcastProcessFunction, RecordContext};
    /// use tidegate::state::{BroadcastState, BroadcastStates};
    /// use tidegate::{prelude::*, testing};
    ///
    /// /// Converts amounts by the newest exchange rate, if one has come.
    /// #[derive(Clone)]
    /// struct Convert;
    ///
    /// impl BroadcastProcessFunction<f64, f64> for Convert {
    ///     type Out = Option<f64>;
    ///     type State = BroadcastState<(), f64>;
    ///
    ///     fn open(&mut self, states: &mut BroadcastStates, _: &mut OpenContext<'_>) -> Result<Self::State> {
    ///         states.map("rate")
    ///     }
    ///
    ///     fn process<C: Collector<Self::Out>>(
    ///         &mut self,
    ///         rate: &mut Self::State,
    ///         cx: &RecordContext<'_>,
    ///         amount: f64,
    ///         out: &mut C,
    ///     ) -> Result {
    ///         out.collect(cx.timestamp(), rate.get(&()).map(|rate| amount * rate))
    ///     }
    ///
    ///     fn process_broadcast<C: Collector<Self::Out>>(
    ///         &mut self,
    ///         rate: &mut Self::State,
    ///         cx: &BroadcastContext<'_>,
    ///         new: f64,
    ///         _: &mut C,
    ///     ) -> Result {
    ///         rate.insert(cx, (), new);
    ///         Ok(())
    ///     }
    /// }
    ///
    /// let converted = testing::run(1, |env| {
    ///     let prices = env.source("prices", Values::new([10.0]));
    ///     prices.connect_broadcast(env.source("rates", Values::new([1.5]))).process(Convert)
    /// })?;
    /// assert!(matches!(converted.values()[..], [None | Some(15.0)]));
    /// # Ok::<(), Error>(())
    /// ```
    pub fn process<F>(self, function: F) -> DataStream<F::Out, impl Upstream<Out = F::Out>>
    where
        F: BroadcastProcessFunction<A, B>,
    {
        self.0.meet(
            "broadcast-process",
            // One partitioner serves both edges; the kinds only describe them.
            EdgeKind::Forward,
            EdgeKind::Broadcast,
            WithBroadcast::new(Forward),
            BroadcastProcessFactory::new(function),
        )
    }
}

/// A keyed stream and a broadcast stream; made by [`KeyedStream::connect_broadcast`].
#[must_use = "streams that end without a sink do nothing"]
pub struct KeyedBroadcastConnectedStreams<K, A, B, U, V>
where
    A: 'static,
    B: 'static,
    U: KeyedUpstream<K, A>,
    V: Upstream<Out = B>,
{
    first: KeyedStream<K, A, U>,
    second: DataStream<B, V>,
}

impl<K, A: 'static, U: KeyedUpstream<K, A>> KeyedStream<K, A, U> {
    /// Connects this stream with one whose records go to all of its subtasks, for a function with state of its key too.
    ///
    /// ```
    /// use tidegate::operator::{Collector, OpenContext};
    /// use tidegate::process::{BroadcastContext, KeyedBroadcastProcessFunction, ProcessContext};
    /// use tidegate::state::{BroadcastState, BroadcastStates, KeyedStates, ValueState};
    /// use tidegate::{prelude::*, testing};
    ///
    /// /// Emits a user with each click beyond a limit, which an operator may change while the job runs.
    /// #[derive(Clone)]
    /// struct Limit;
    ///
    /// impl KeyedBroadcastProcessFunction<u32, u32, u64> for Limit {
    ///     type Out = u32;
    ///     type State = (ValueState<u32, u64>, BroadcastState<(), u64>);
    ///
    ///     fn open(
    ///         &mut self,
    ///         keyed: &mut KeyedStates<u32>,
    ///         broadcast: &mut BroadcastStates,
    ///         _: &mut OpenContext<'_>,
    ///     ) -> Result<Self::State> {
    ///         Ok((keyed.value("clicks")?, broadcast.map("limit")?))
    ///     }
    ///
    ///     fn process<C: Collector<u32>>(
    ///         &mut self,
    ///         (clicks, limit): &mut Self::State,
    ///         cx: &ProcessContext<'_, u32>,
    ///         user: u32,
    ///         out: &mut C,
    ///     ) -> Result {
    ///         let count = clicks.update(cx, |count| { *count += 1; *count });
    ///         if count > limit.get(&()).unwrap_or(2) { out.collect(cx.timestamp(), user) } else { Ok(()) }
    ///     }
    ///
    ///     fn process_broadcast<C: Collector<u32>>(
    ///         &mut self,
    ///         (_, limit): &mut Self::State,
    ///         cx: &BroadcastContext<'_>,
    ///         new: u64,
    ///         _: &mut C,
    ///     ) -> Result {
    ///         limit.insert(cx, (), new);
    ///         Ok(())
    ///     }
    /// }
    ///
    /// let suspects = testing::run(2, |env| {
    ///     let clicks = env.source("clicks", Values::new([7, 9, 7, 7])).key_by(|user| *user);
    ///     clicks.connect_broadcast(env.source("limits", Values::new([2]))).process(Limit)
    /// })?;
    /// assert_eq!(suspects.values(), [7]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn connect_broadcast<B, V>(
        self,
        other: DataStream<B, V>,
    ) -> KeyedBroadcastConnectedStreams<K, A, B, U, V>
    where
        B: Record + Clone,
        V: Upstream<Out = B>,
    {
        KeyedBroadcastConnectedStreams { first: self, second: other }
    }
}

impl<K, A, B, U, V> KeyedBroadcastConnectedStreams<K, A, B, U, V>
where
    K: Key,
    A: Record,
    B: Record + Clone,
    U: KeyedUpstream<K, A>,
    V: Upstream<Out = B>,
{
    /// Passes each record through a [`KeyedBroadcastProcessFunction`], which has broadcast state, and state and timers
    /// of its key.
    ///
    /// ```
    /// use tidegate::operator::{Collector, OpenContext};
    /// use tidegate::process::{BroadcastContext, KeyedBroadcastProcessFunction, ProcessContext};
    /// use tidegate::state::{BroadcastStates, KeyedStates, ValueState};
    /// use tidegate::{prelude::*, testing};
    ///
    /// /// Adds up the points of each player. A broadcast record is announced by every subtask.
    /// #[derive(Clone)]
    /// struct Scores;
    ///
    /// impl KeyedBroadcastProcessFunction<char, (char, u32), String> for Scores {
    ///     type Out = String;
    ///     type State = ValueState<char, u32>;
    ///
    ///     fn open(
    ///         &mut self,
    ///         keyed: &mut KeyedStates<char>,
    ///         _: &mut BroadcastStates,
    ///         _: &mut OpenContext<'_>,
    ///     ) -> Result<Self::State> {
    ///         keyed.value("points")
    ///     }
    ///
    ///     fn process<C: Collector<String>>(
    ///         &mut self,
    ///         points: &mut Self::State,
    ///         cx: &ProcessContext<'_, char>,
    ///         (player, new): (char, u32),
    ///         out: &mut C,
    ///     ) -> Result {
    ///         let sum = points.update(cx, |sum| { *sum += new; *sum });
    ///         out.collect(cx.timestamp(), format!("{player}: {sum}"))
    ///     }
    ///
    ///     fn process_broadcast<C: Collector<String>>(
    ///         &mut self,
    ///         _: &mut Self::State,
    ///         cx: &BroadcastContext<'_>,
    ///         news: String,
    ///         out: &mut C,
    ///     ) -> Result {
    ///         out.collect(cx.timestamp(), news)
    ///     }
    /// }
    ///
    /// let scores = testing::run(2, |env| {
    ///     let points = env.source("points", Values::new([('x', 4), ('x', 4)])).key_by(|(player, _)| *player);
    ///     let news = env.source("news", Values::new(["rain"])).map(str::to_owned);
    ///     points.connect_broadcast(news).process(Scores)
    /// })?;
    /// assert_eq!(scores.sorted(), ["rain", "rain", "x: 4", "x: 8"]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn process<F>(self, function: F) -> DataStream<F::Out, impl Upstream<Out = F::Out>>
    where
        F: KeyedBroadcastProcessFunction<K, A, B>,
    {
        let (first, selector) = self.first.into_parts();
        first.connect(self.second).meet(
            "broadcast-process",
            EdgeKind::Hash,
            EdgeKind::Broadcast,
            WithBroadcast::new(ByKey::new(selector)),
            KeyedBroadcastProcessFactory::new(function),
        )
    }
}
