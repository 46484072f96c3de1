//! Joins of records with the version of a row that was valid at their time.

use super::InnerJoin;
use crate::api::connect::KeyedConnectedStreams;
use crate::api::keyed::{KeyedStream, KeyedUpstream};
use crate::api::stream::DataStream;
use crate::api::upstream::Upstream;
use crate::change::Change;
use crate::channel::Record;
use crate::checkpoint::Key;
use crate::operators::{AsOfJoin, Validity};
use crate::side::SideOutput;
use crate::time::millis;
use crate::window::{LateRecords, TimeKind};
use std::marker::PhantomData;
use std::time::Duration;

/// Marks a join that also has a result for records without a partner.
#[derive(Clone, Copy, Debug)]
pub enum LeftOuterJoin {}

/// A keyed stream and the versions of a table; made by [`KeyedStream::as_of_join`].
#[must_use = "a join that nothing is made of does nothing"]
pub struct AsOfJoined<M, A, S> {
    streams: S,
    validity: Validity,
    late_output: Option<SideOutput<A>>,
    mode: PhantomData<M>,
}

impl<K, A: 'static, U: KeyedUpstream<K, A>> KeyedStream<K, A, U> {
    /// Joins each record with the latest of its key's `versions` that is not later than the record: Flink's temporal
    /// join. A record waits until the watermarks of both streams have reached it.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let converted = testing::run(1, |env| {
    ///     let orders = env.source("orders", Values::timestamped([(5, ('$', 100)), (15, ('$', 100))]));
    ///     let rates = env.source("rates", Values::timestamped([(0, ('$', 2)), (10, ('$', 3))]));
    ///     orders
    ///         .key_by(|(currency, _)| *currency)
    ///         .as_of_join(rates.key_by(|(currency, _)| *currency))
    ///         .map(|(_, cents), (_, rate)| cents * rate)
    /// })?;
    /// assert_eq!(converted.values(), [200, 300]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn as_of_join<B: 'static, V: KeyedUpstream<K, B>>(
        self,
        versions: KeyedStream<K, B, V>,
    ) -> AsOfJoined<InnerJoin, A, KeyedConnectedStreams<K, A, B, U, V>> {
        AsOfJoined {
            streams: self.connect(versions),
            validity: Validity { time: TimeKind::Event, max_age: None },
            late_output: None,
            mode: PhantomData,
        }
    }
}

impl<M, A, S> AsOfJoined<M, A, S> {
    /// Ignores versions that are more than `age` older than the record, and removes them from the state. Otherwise the
    /// last version of each key stays for ever.
    ///
    /// ```
    /// # use tidegate::prelude::*;
    /// # let env = StreamEnv::with_parallelism(1);
    /// # let orders = env.source("orders", Values::timestamped([(5, 250)])).key_by(|_| '$');
    /// # let rates = env.source("rates", Values::timestamped([(0, 2)])).key_by(|_| '$');
    /// let joined = orders.as_of_join(rates).max_age(Duration::from_secs(24 * 3600));
    /// ```
    pub fn max_age(mut self, age: Duration) -> Self {
        self.validity.max_age = Some(millis(age));
        self
    }

    /// Joins each record at once, with the version that has arrived last. The streams need no event time, but the
    /// results depend on which of them is read faster.
    ///
    /// ```
    /// # use tidegate::prelude::*;
    /// # let env = StreamEnv::with_parallelism(1);
    /// # let orders = env.source("orders", Values::timestamped([(5, 250)])).key_by(|_| '$');
    /// # let rates = env.source("rates", Values::timestamped([(0, 2)])).key_by(|_| '$');
    /// let joined = orders.as_of_join(rates).processing_time();
    /// ```
    pub fn processing_time(mut self) -> Self {
        self.validity.time = TimeKind::Processing;
        self
    }

    /// Sends late records, which are not newer than the watermark, to a side output. Otherwise they are joined at once,
    /// if their version is still known.
    ///
    /// ```
    /// # use tidegate::prelude::*;
    /// # let env = StreamEnv::with_parallelism(1);
    /// # let orders = env.source("orders", Values::timestamped([(5, 250)])).key_by(|_| '$');
    /// # let rates = env.source("rates", Values::timestamped([(0, 2)])).key_by(|_| '$');
    /// let tag = SideOutput::new("late");
    /// let (converted, late) = orders.as_of_join(rates).late_output(&tag).map(|cents, rate| cents * rate).side_output(&tag);
    /// ```
    pub fn late_output(mut self, tag: &SideOutput<A>) -> Self {
        self.late_output = Some(tag.clone());
        self
    }

    /// Keeps the records that have no valid version.
    ///
    /// ```
    /// # use tidegate::prelude::*;
    /// # let env = StreamEnv::with_parallelism(1);
    /// # let orders = env.source("orders", Values::timestamped([(5, 250)])).key_by(|_| '$');
    /// # let rates = env.source("rates", Values::timestamped([(0, 2)])).key_by(|_| '$');
    /// let joined = orders.as_of_join(rates).left_outer();
    /// ```
    pub fn left_outer(self) -> AsOfJoined<LeftOuterJoin, A, S> {
        let AsOfJoined { streams, validity, late_output, .. } = self;
        AsOfJoined { streams, validity, late_output, mode: PhantomData }
    }

    fn problem(&self) -> Option<&'static str> {
        let age = self.validity.max_age?;
        if self.validity.time == TimeKind::Processing {
            return Some(
                "max_age compares event times, which .processing_time() ignores; leave out one of them",
            );
        }
        (age < 1).then_some(
            "with a max_age of 0 ms, each version ends as it begins; give it at least 1 ms",
        )
    }
}

impl<M, K, A, B, U, V> AsOfJoined<M, A, KeyedConnectedStreams<K, A, B, U, V>>
where
    K: Key + Send,
    A: Record,
    B: Record,
    U: KeyedUpstream<K, A>,
    V: KeyedUpstream<K, B>,
{
    fn install<T: 'static>(
        self,
        is_deletion: fn(&B) -> bool,
        function: impl FnMut(&A, Option<&B>) -> Option<T> + Clone + Send + 'static,
    ) -> DataStream<T, impl Upstream<Out = T>> {
        self.streams.first.report("as_of_join", self.problem().map(str::to_owned));
        let join = AsOfJoin::new(self.validity, function, LateRecords::new(self.late_output));
        self.streams.install("as_of_join", join.with_deletions(is_deletion))
    }
}

impl<K, A, B, U, V> AsOfJoined<InnerJoin, A, KeyedConnectedStreams<K, A, B, U, V>>
where
    K: Key + Send,
    A: Record,
    B: Record,
    U: KeyedUpstream<K, A>,
    V: KeyedUpstream<K, B>,
{
    /// Emits a result for each record that has a valid version, with the record's time.
    ///
    /// ```
    /// # use tidegate::prelude::*;
    /// # let env = StreamEnv::with_parallelism(1);
    /// # let orders = env.source("orders", Values::timestamped([(5, 250)])).key_by(|_| '$');
    /// # let rates = env.source("rates", Values::timestamped([(0, 2)])).key_by(|_| '$');
    /// let converted = orders.as_of_join(rates).map(|cents, rate| cents * rate);
    /// ```
    pub fn map<T, F>(self, mut function: F) -> DataStream<T, impl Upstream<Out = T>>
    where
        T: 'static,
        F: FnMut(&A, &B) -> T + Clone + Send + 'static,
    {
        self.install(|_| false, move |record, version| Some(function(record, version?)))
    }
}

impl<K, A, B, U, V> AsOfJoined<LeftOuterJoin, A, KeyedConnectedStreams<K, A, B, U, V>>
where
    K: Key + Send,
    A: Record,
    B: Record,
    U: KeyedUpstream<K, A>,
    V: KeyedUpstream<K, B>,
{
    /// Emits a result for each record, with its time.
    ///
    /// ```
    /// # use tidegate::prelude::*;
    /// # let env = StreamEnv::with_parallelism(1);
    /// # let orders = env.source("orders", Values::timestamped([(5, 250)])).key_by(|_| '$');
    /// # let rates = env.source("rates", Values::timestamped([(0, 2)])).key_by(|_| '$');
    /// let converted = orders.as_of_join(rates).left_outer().map(|cents, rate| rate.map(|rate| cents * rate));
    /// ```
    pub fn map<T, F>(self, mut function: F) -> DataStream<T, impl Upstream<Out = T>>
    where
        T: 'static,
        F: FnMut(&A, Option<&B>) -> T + Clone + Send + 'static,
    {
        self.install(|_| false, move |record, version| Some(function(record, version)))
    }
}

impl<K, A, J, B, U, V> AsOfJoined<InnerJoin, A, KeyedConnectedStreams<K, A, Change<J, B>, U, V>>
where
    K: Key + Send,
    A: Record,
    J: Record,
    B: Record,
    U: KeyedUpstream<K, A>,
    V: KeyedUpstream<K, Change<J, B>>,
{
    /// Like `map`, for versions that are changes: `function` gets the row, and a deletion ends it.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let priced = testing::run(1, |env| {
    ///     let prices = env.source("prices", Values::timestamped([(0, Change::upsert(7, 30)), (20, Change::delete(7))]));
    ///     env.source("orders", Values::timestamped([(10, 7), (30, 7)]))
    ///         .key_by(|product| *product)
    ///         .as_of_join(prices.key_by(|change| change.key))
    ///         .map_rows(|_, price| *price)
    /// })?;
    /// assert_eq!(priced.values(), [30]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn map_rows<T, F>(self, mut function: F) -> DataStream<T, impl Upstream<Out = T>>
    where
        T: 'static,
        F: FnMut(&A, &B) -> T + Clone + Send + 'static,
    {
        self.install(
            |change| change.after.is_none(),
            move |record, change| Some(function(record, change?.after.as_ref()?)),
        )
    }
}

impl<K, A, J, B, U, V> AsOfJoined<LeftOuterJoin, A, KeyedConnectedStreams<K, A, Change<J, B>, U, V>>
where
    K: Key + Send,
    A: Record,
    J: Record,
    B: Record,
    U: KeyedUpstream<K, A>,
    V: KeyedUpstream<K, Change<J, B>>,
{
    /// Like `map`, for versions that are changes: `function` gets the row, or `None` after its deletion.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let priced = testing::run(1, |env| {
    ///     let prices = env.source("prices", Values::timestamped([(0, Change::upsert(7, 30)), (20, Change::delete(7))]));
    ///     env.source("orders", Values::timestamped([(10, 7), (30, 7)]))
    ///         .key_by(|product| *product)
    ///         .as_of_join(prices.key_by(|change| change.key))
    ///         .left_outer()
    ///         .map_rows(|_, price| price.copied())
    /// })?;
    /// assert_eq!(priced.values(), [Some(30), None]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn map_rows<T, F>(self, mut function: F) -> DataStream<T, impl Upstream<Out = T>>
    where
        T: 'static,
        F: FnMut(&A, Option<&B>) -> T + Clone + Send + 'static,
    {
        self.install(
            |change| change.after.is_none(),
            move |record, change| {
                Some(function(record, change.and_then(|change| change.after.as_ref())))
            },
        )
    }
}
