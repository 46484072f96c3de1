//! Streams of changes: tables whose rows are inserted, updated and deleted.

use super::keyed::{KeyedStream, KeyedUpstream};
use super::stream::DataStream;
use super::upstream::{Chained, Upstream};
use crate::aggregator::{Aggregator, Retract, Top, retraction_problem};
use crate::change::Change;
use crate::channel::Record;
use crate::checkpoint::Key;
use crate::copies::Role;
use crate::exchange::Keyed;
use crate::graph::{GROUPS_KIND, LATEST_KIND, OLD_ROWS_KIND, OperatorId, TOP_KIND};
use crate::key_check::{KeyCheck, KeyOf};
use crate::lineage;
use crate::operators::{
    FilterRows, GroupsFactory, Identity, Latest, Map, OldRows, Rule, Selection, SplitByGroup,
};
use crate::time::millis;
use serde::Serialize;
use std::time::Duration;

impl<K: 'static, T: 'static, U: Upstream<Out = Change<K, T>>> DataStream<Change<K, T>, U> {
    /// Sets `before` to the previous version of each row, and drops changes that change nothing. All rows are kept as
    /// state. Call it before anything that spreads records, so that two changes of a row keep their order.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let changes = testing::run(1, |env| {
    ///     env.source("stock", Values::new([Change::upsert(7, 30), Change::upsert(7, 30), Change::delete(7)])).with_old_rows()
    /// })?;
    /// assert_eq!(changes.values()[1], Change { key: 7, before: Some(30), after: None });
    /// # Ok::<(), Error>(())
    /// ```
    pub fn with_old_rows(self) -> DataStream<Change<K, T>, impl Upstream<Out = Change<K, T>>>
    where
        K: Key + Send,
        T: Record + Clone,
    {
        self.key_by(|change| change.key.clone()).install(OLD_ROWS_KIND, OldRows::new())
    }

    /// Promises that all these changes come from one table of a source with several. If that table must be read again, as
    /// after a dropped partition, the others are then left alone.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let orders = testing::run(1, |env| {
    ///     env.source("shop", Values::new([("orders", Change::upsert(7, 30)), ("stock", Change::delete(7))]))
    ///         .filter_map(|(table, change)| (table == "orders").then_some(change))
    ///         .rows_of("orders")
    /// })?;
    /// assert_eq!(orders.values(), [Change::upsert(7, 30)]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn rows_of(
        self,
        table: &str,
    ) -> DataStream<Change<K, T>, impl Upstream<Out = Change<K, T>> + use<K, T, U>> {
        self.install("rows_of", Identity).with_role(Role::RowsOf(table.to_owned()))
    }

    /// Applies a function to both versions of each row. It must always give the same result for the same row.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let changes = testing::run(1, |env| env.source("euros", Values::new([Change::upsert(7, 3)])).map_rows(|_, euros| euros * 100))?;
    /// assert_eq!(changes.values(), [Change::upsert(7, 300)]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn map_rows<V, F>(
        self,
        function: F,
    ) -> DataStream<Change<K, V>, impl Upstream<Out = Change<K, V>>>
    where
        V: 'static,
        F: Fn(&K, T) -> V + Clone + Send + 'static,
    {
        self.install(
            "map_rows",
            Map::new(move |Change { key, before, after }: Change<K, T>| Change {
                before: before.map(|row| function(&key, row)),
                after: after.map(|row| function(&key, row)),
                key,
            }),
        )
    }

    /// Keeps the rows that meet a condition. An update after which a row no longer does becomes a deletion.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let in_stock = testing::run(1, |env| {
    ///     env.source("stock", Values::new([Change::upsert(7, 30), Change::upsert(7, 0)])).filter_rows(|_, pieces| *pieces > 0)
    /// })?;
    /// assert_eq!(in_stock.values(), [Change::upsert(7, 30), Change::delete(7)]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn filter_rows<F>(
        self,
        predicate: F,
    ) -> DataStream<Change<K, T>, impl Upstream<Out = Change<K, T>>>
    where
        F: Fn(&K, &T) -> bool + Clone + Send + 'static,
    {
        let passed = self.row_check("filter_rows");
        let has_old_rows = self.old_rows() != lineage::OldRows::Missing;

        self.install("filter_rows", FilterRows { predicate, has_old_rows, passed })
    }

    /// Groups the rows for an aggregate. Changes from a source need [`DataStream::with_old_rows`] first. So do those that
    /// your own code makes without `before`: the job fails when one of them replaces or deletes a row.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing, window::sum};
    ///
    /// let totals = testing::run(1, |env| {
    ///     // Order 1 moves from customer 7 to customer 8.
    ///     env.source("orders", Values::new([Change::upsert(1, (7, 30)), Change::upsert(2, (7, 5)), Change::upsert(1, (8, 30))]))
    ///         .with_old_rows()
    ///         .group_by(|(customer, _)| *customer)
    ///         .aggregate(sum(|(_, cents): &(u32, i64)| *cents))
    ///         .map(|total| (total.key, total.after))
    /// })?;
    /// assert_eq!(totals.values(), [(7, Some(30)), (7, Some(35)), (7, Some(5)), (8, Some(30))]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn group_by<G, F>(
        self,
        group_of: F,
    ) -> GroupedRows<G, T, impl KeyedUpstream<G, Change<G, T>>>
    where
        G: Key + Send,
        T: Record,
        F: Fn(&T) -> G + Clone + Send + 'static,
    {
        let is_missing = self.old_rows() == lineage::OldRows::Missing;
        let split = SplitByGroup { group_of, rows: self.row_check("group_by") };
        let split = self.install("group_by", split);
        let first_phase = split.position.operator;
        let groups = split.key_by(|change| change.key.clone());

        let missing = "it needs the previous version of each row, or an update counts twice; add .with_old_rows() after the source";
        groups.report("group_by", is_missing.then(|| missing.to_owned()));
        GroupedRows { groups, first_phase }
    }

    /// Returns what the operators so far guarantee about the previous versions of rows. Later edges don't change it.
    pub(super) fn old_rows(&self) -> lineage::OldRows {
        self.graph.edit(|g| g.lineage_of(self.position.output()).old_rows)
    }

    /// Returns the check that no change lacks its old row, if user code hides that and the keys allow one.
    fn row_check(&self, operator: &str) -> Option<KeyCheck<Change<K, T>>> {
        if self.old_rows() != lineage::OldRows::Unknown {
            return None;
        }

        let key = KeyOf::<Change<K, T>>::new::<K>(|change| &change.key);
        // A key such as `()` doesn't tell rows apart.
        let check = self.graph.edit(|g| g.key_types.check(key)).filter(|_| size_of::<K>() > 0);

        if check.is_none() {
            tracing::warn!(
                "could not check that the changes for {operator} have their old rows: no stream has keys of type {}; unless your \
                 functions always set `before`, add .with_old_rows() before {operator}",
                std::any::type_name::<K>()
            );
        }
        check
    }
}

/// The rows of a table by group; see [`DataStream::group_by`].
#[must_use = "groups without an aggregate do nothing"]
pub struct GroupedRows<G: 'static, T: 'static, U: KeyedUpstream<G, Change<G, T>>> {
    groups: KeyedStream<G, Change<G, T>, U>,
    first_phase: OperatorId,
}

impl<G: Key + Send, T: Record, U: KeyedUpstream<G, Change<G, T>>> GroupedRows<G, T, U> {
    /// Emits a change whenever the result of a group changes. A group that loses its last row is deleted.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing, window::Count};
    ///
    /// let counts = testing::run(1, |env| {
    ///     let orders = env.source("orders", Values::new([Change::upsert(1, 7), Change::delete(1)]));
    ///     orders.with_old_rows().group_by(|customer| *customer).aggregate(Count).map(|count| count.after)
    /// })?;
    /// assert_eq!(counts.values(), [Some(1), None]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn aggregate<A>(
        self,
        aggregator: A,
    ) -> DataStream<Change<G, A::Out>, impl Upstream<Out = Change<G, A::Out>>>
    where
        A: Retract<T, Out: Serialize, Running: Send>,
    {
        let problem =
            retraction_problem(&aggregator, "use distinct, or aggregate records that don't change");
        self.groups.report(GROUPS_KIND, problem.or(aggregator.invalid_setting()));
        self.groups.install(GROUPS_KIND, GroupsFactory(aggregator)).owning(self.first_phase)
    }
}

impl<K: Key + Send, T: Record + Clone, U: KeyedUpstream<K, T>> KeyedStream<K, T, U> {
    /// Turns the stream into a table with the newest record of each key. Event time decides, and then the order of arrival.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let rates = testing::run(1, |env| {
    ///     env.source("rates", Values::timestamped([(10, ('$', 108)), (30, ('$', 110)), (20, ('$', 109))]))
    ///         .key_by(|(currency, _)| *currency)
    ///         .latest()
    ///         .map(|change| change.after)
    /// })?;
    /// assert_eq!(rates.values(), [Some(('$', 108)), Some(('$', 110))]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn latest(
        self,
    ) -> DataStream<Change<K, T>, Chained<impl Upstream<Out = Keyed<K, T>>, Selection<K, T, Latest>>>
    {
        self.install(LATEST_KIND, Selection::new(Latest, None))
    }

    /// Turns the stream into a table with the `n` best records of each key, by key and rank. Rank 1 has the highest score.
    /// A new record changes its rank and all that follow.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let ranks = testing::run(1, |env| {
    ///     env.source("bids", Values::new([30, 50, 10])).key_by(|_| 7).top(2, |price| *price).map(|change| (change.key.1, change.after))
    /// })?;
    /// assert_eq!(ranks.values(), [(1, Some(30)), (1, Some(50)), (2, Some(30))]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn top<S, F>(
        self,
        n: usize,
        score: F,
    ) -> DataStream<
        Change<(K, u32), T>,
        Chained<impl Upstream<Out = Keyed<K, T>>, Selection<K, T, Top<F>>>,
    >
    where
        S: PartialOrd + 'static,
        F: Fn(&T) -> S + Clone + Send + 'static,
    {
        let top = Top { n, score };
        self.graph.edit(|g| g.key_types.add::<(K, u32)>());
        self.report(TOP_KIND, top.invalid_setting());
        self.install(TOP_KIND, Selection::new(top, None))
    }
}

impl<K, T, U, R> DataStream<Change<R::RowKey, T>, Chained<U, Selection<K, T, R>>>
where
    K: Key + Send,
    T: Record + Clone,
    U: Upstream<Out = Keyed<K, T>>,
    R: Rule<K, T> + Send,
{
    /// Deletes the rows of a key when the watermark is this far past its newest record. Older records are late: they are
    /// counted and dropped. The end of the input deletes nothing.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let rates = testing::run(1, |env| {
    ///     env.source("rates", Values::timestamped([(10, 108)])).key_by(|_| '$').latest().time_to_live(Duration::from_secs(60))
    /// })?;
    /// assert_eq!(rates.values(), [Change::upsert('$', 108)]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn time_to_live(mut self, time: Duration) -> Self {
        if millis(time) < 1 {
            self.graph.edit(|g| {
                g.add_problem(
                    "'time_to_live': rows that live 0 ms end as they begin; give it at least 1 ms"
                        .to_owned(),
                )
            });
        }
        self.up.op.set_time_to_live(millis(time));
        self
    }
}
