//! Interval joins that also have a result for records without a partner.

use super::{IntervalJoined, LeftOuterJoin};
use crate::api::connect::KeyedConnectedStreams;
use crate::api::keyed::KeyedUpstream;
use crate::api::stream::DataStream;
use crate::api::upstream::Upstream;
use crate::channel::Record;
use crate::checkpoint::Key;
use crate::operators::join::{Events, JoinFactory, JoinFunction, JoinRules};
use std::marker::PhantomData;

/// Marks a join that has a result for the records of both sides, even without a partner.
#[derive(Clone, Copy, Debug)]
pub enum FullOuterJoin {}

/// An interval join that keeps records without a partner; made by [`IntervalJoined::left_outer`].
#[must_use = "a join that nothing is made of does nothing"]
pub struct OuterIntervalJoined<M, A, B, S>(IntervalJoined<A, B, S>, PhantomData<M>);

impl<A, B, S> IntervalJoined<A, B, S> {
    /// Keeps the records of the first stream that find no partner. Each is emitted when the watermark reaches the end of its
    /// interval, and gets that time.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let paid = testing::run(1, |env| {
    ///     let orders = env.source("orders", Values::timestamped([(0, 7), (10, 8)])).key_by(|id| *id);
    ///     let payments = env.source("payments", Values::timestamped([(500, 7)])).key_by(|id| *id);
    ///     orders.interval_join(payments).between(0, 1_000).left_outer().map(|id, payment| (*id, payment.is_some()))
    /// })?;
    /// assert_eq!(paid[..], [(Timestamp(500), (7, true)), (Timestamp(1_010), (8, false))]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn left_outer(self) -> OuterIntervalJoined<LeftOuterJoin, A, B, S> {
        OuterIntervalJoined(self, PhantomData)
    }

    /// Does the same for the records of both streams.
    ///
    /// ```
    /// # use tidegate::prelude::*;
    /// # fn define(orders: KeyedStream<u32, i64>, payments: KeyedStream<u32, i64>) {
    /// let joined = orders.interval_join(payments).between(0, 1_000).full_outer();
    /// # }
    /// ```
    pub fn full_outer(self) -> OuterIntervalJoined<FullOuterJoin, A, B, S> {
        OuterIntervalJoined(self, PhantomData)
    }
}

fn install<K: Key + Send, A: Record, B: Record, T: 'static>(
    join: IntervalJoined<
        A,
        B,
        KeyedConnectedStreams<K, A, B, impl KeyedUpstream<K, A>, impl KeyedUpstream<K, B>>,
    >,
    is_outer: [bool; 2],
    function: impl Fn(Option<&A>, Option<&B>) -> Option<T> + Clone + Send + 'static,
) -> DataStream<T, impl Upstream<Out = T>> {
    join.streams.first.report("interval_join", join.interval.problem());

    let kind = JoinFunction::<Events<A, B>, _>::new(function);
    let rules = JoinRules { kind, is_outer, interval: Some(join.interval) };
    join.streams.install("interval_join", JoinFactory(rules, join.late_output))
}

impl<K: Key + Send, A: Record, B: Record, U: KeyedUpstream<K, A>, V: KeyedUpstream<K, B>>
    OuterIntervalJoined<LeftOuterJoin, A, B, KeyedConnectedStreams<K, A, B, U, V>>
{
    /// Emits a result for each pair, and for each record of the first stream that is in none.
    ///
    /// ```
    /// # use tidegate::prelude::*;
    /// # fn define(orders: KeyedStream<u32, i64>, payments: KeyedStream<u32, i64>) {
    /// let open = orders.interval_join(payments).between(0, 1_000).left_outer().map(|due, paid| due - paid.unwrap_or(&0));
    /// # }
    /// ```
    pub fn map<T: 'static, F>(self, function: F) -> DataStream<T, impl Upstream<Out = T>>
    where
        F: Fn(&A, Option<&B>) -> T + Clone + Send + 'static,
    {
        install(self.0, [true, false], move |left, right| Some(function(left?, right)))
    }
}

impl<K: Key + Send, A: Record, B: Record, U: KeyedUpstream<K, A>, V: KeyedUpstream<K, B>>
    OuterIntervalJoined<FullOuterJoin, A, B, KeyedConnectedStreams<K, A, B, U, V>>
{
    /// Emits a result for each pair, and for each record that is in none.
    ///
    /// ```
    /// # use tidegate::prelude::*;
    /// # fn define(orders: KeyedStream<u32, i64>, payments: KeyedStream<u32, i64>) {
    /// let are_equal = orders.interval_join(payments).between(0, 1_000).full_outer().map(|due, paid| due == paid);
    /// # }
    /// ```
    pub fn map<T: 'static, F>(self, function: F) -> DataStream<T, impl Upstream<Out = T>>
    where
        F: Fn(Option<&A>, Option<&B>) -> T + Clone + Send + 'static,
    {
        install(self.0, [true, true], move |left, right| Some(function(left, right)))
    }
}
