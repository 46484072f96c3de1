//! Lookup joins: each record gets the rows that another system has for its key.

mod client;
mod operator;
mod settings;

#[doc(hidden)]
pub use client::LookupClient;
pub(crate) use client::METRICS;
#[doc(hidden)]
pub use operator::{Answer, Find, Finder, Join, add_lookup};
pub use settings::LookupSettings;

use super::connect::Connect;
use std::hash::Hash;
use std::sync::Arc;
use tidegate_engine::api::{DataStream, Upstream};
use tidegate_engine::build::OpenContext;
use tidegate_engine::error::Result;
use tidegate_engine::stage::Collector;
use tidegate_engine::time::Timestamp;

/// A table in which rows can be found by their keys.
pub trait Lookup: Connect {
    /// The type of the keys.
    type Key: Send + Sync + 'static;

    /// The type of the rows.
    type Row: Send + Sync + 'static;

    /// Returns the rows of 1 to 1,024 keys, in any order. A key may have none, or several.
    fn find(
        &self,
        connection: &mut Self::Connection,
        keys: &[Self::Key],
    ) -> Result<Vec<Found<Self::Row>>>;
}

/// A part of the answer to a lookup.
#[derive(Debug)]
pub enum Found<R> {
    /// A row, after the index of its key.
    Row(usize, R),
    /// A row that can't be read. Unless that fails the job, it counts as missing.
    Invalid {
        /// The reason, which should name the row.
        reason: String,
        /// The row for its dead letter.
        raw: Vec<u8>,
    },
}

/// Adds lookup joins to streams. The prelude has it.
pub trait LookupStream<T: Clone + Send + 'static>: Sized {
    /// Pairs each record with each row of its key, or with `None` if there is no row. Records keep their order.
    ///
    #[cfg_attr(feature = "postgres", doc = "```no_run")]
    #[cfg_attr(not(feature = "postgres"), doc = "```ignore")]
    /// use tidegate::{connectors::PostgresLookup, prelude::*};
    ///
    /// #[derive(Clone, serde::Deserialize)]
    /// struct Customer { name: String }
    ///
    /// let customers = PostgresLookup::<i64, Customer>::table("customers").url("postgres://localhost/shop").by(["id"]);
    /// let env = StreamEnv::from_args()?;
    /// env.source("ids", Values::new([7, 9]))
    ///     .lookup(customers, |id| *id)
    ///     .filter_map(|(_, customer)| Some(customer?.name))
    ///     .sink("names", Print::new());
    /// # Ok::<(), Error>(())
    /// ```
    fn lookup<L: Lookup<Key: Hash + Eq + Clone, Row: Clone>>(
        self,
        table: L,
        key: impl Fn(&T) -> L::Key + Clone + Send + 'static,
    ) -> DataStream<Paired<T, L>, impl Upstream<Out = Paired<T, L>>> {
        self.lookup_with(LookupSettings::new(), table, key)
    }

    /// Does the same as [`Self::lookup`] with a cache, or with other limits.
    fn lookup_with<L: Lookup<Key: Hash + Eq + Clone, Row: Clone>>(
        self,
        settings: LookupSettings,
        table: L,
        key: impl Fn(&T) -> L::Key + Clone + Send + 'static,
    ) -> DataStream<Paired<T, L>, impl Upstream<Out = Paired<T, L>>>;
}

/// A record with its partner.
type Paired<T, L> = (T, Option<<L as Lookup>::Row>);

impl<T: Clone + Send + 'static, U: Upstream<Out = T>> LookupStream<T> for DataStream<T, U> {
    fn lookup_with<L: Lookup<Key: Hash + Eq + Clone, Row: Clone>>(
        self,
        settings: LookupSettings,
        table: L,
        key: impl Fn(&T) -> L::Key + Clone + Send + 'static,
    ) -> DataStream<Paired<T, L>, impl Upstream<Out = Paired<T, L>>> {
        let finder = Arc::new(LookupClient::new(table, settings));
        add_lookup(self, finder, LeftJoin(key))
    }
}

/// Emits pairs. It has the key selector.
#[derive(Clone)]
struct LeftJoin<F>(F);

impl<T: Clone + 'static, K, R: Clone + 'static, F> Join<T, K, R> for LeftJoin<F>
where
    F: Fn(&T) -> K + Clone + Send + 'static,
{
    type Out = (T, Option<R>);

    fn open(&mut self, _: &OpenContext<'_>) {}

    fn key(&self, record: &T) -> K {
        (self.0)(record)
    }

    fn emit(
        &self,
        at: Timestamp,
        record: T,
        rows: &[R],
        out: &mut impl Collector<Self::Out>,
    ) -> Result {
        let Some((last, others)) = rows.split_last() else {
            return out.collect(at, (record, None));
        };
        for row in others {
            out.collect(at, (record.clone(), Some(row.clone())))?;
        }
        out.collect(at, (record, Some(last.clone())))
    }
}
