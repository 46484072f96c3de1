//! Applies changes to a table: upserts and deletions, in the transaction of their epoch.

use super::row::{self, Columns};
use super::value::Value;
use super::{PostgresSink, PostgresWriter};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use tidegate_engine::build::OpenContext;
use tidegate_engine::change::Change;
use tidegate_engine::checkpoint::StateParameters;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::sink::{LockContext, OutputLock, RecoveryContext, Sink};

/// Keeps a table of PostgreSQL equal to a stream of changes; see [`PostgresSink::changes`].
pub struct PostgresChangeSink<T>(PostgresSink<T>);

impl<T> PostgresSink<T> {
    /// Takes [`Change`]s of such rows. The columns of `upsert_on` must identify a row as the change's key does.
    ///
    /// A deletion finds its row by `before`, or else by the key: a struct with these columns, a tuple of them, or one value.
    ///
    /// ```
    /// # use tidegate::prelude::*;
    /// #[derive(serde::Serialize, serde::Deserialize)]
    /// struct Total { customer: i64, cents: i64 }
    ///
    /// let totals = PostgresSink::<Total>::table("totals").url("postgres://tidegate@db/shop").upsert_on(["customer"]).changes();
    /// ```
    pub fn changes(self) -> PostgresChangeSink<T> {
        PostgresChangeSink(self)
    }
}

impl<K, T> Sink<Change<K, T>> for PostgresChangeSink<T>
where
    K: Serialize + Send + 'static,
    T: Serialize + DeserializeOwned + Send + 'static,
{
    type Writer = PostgresWriter<Change<K, T>>;

    fn check(&self) -> Result {
        if self.0.key.is_empty() {
            return Err(Error::user(format_args!(
                "could not apply changes to table '{}': the columns of its key are unknown; add .upsert_on([..])",
                self.0.table
            )));
        }
        self.0.check()
    }

    fn lock(&self, context: &LockContext<'_>) -> Result<Option<OutputLock>> {
        self.0.lock(context)
    }

    fn recover_in(
        &self,
        context: &RecoveryContext<'_>,
        committables: Option<Vec<Vec<u8>>>,
    ) -> Result<Vec<u8>> {
        self.0.recover_in(context, committables)
    }

    fn state_parameters(&self) -> StateParameters {
        self.0.state_parameters()
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<Self::Writer> {
        self.0.open_writer(context, encode)
    }
}

fn encode<K: Serialize, T: Serialize>(
    change: &Change<K, T>,
    columns: Columns<'_>,
    key: &[String],
    rows: &mut Vec<Value>,
) -> Result<(), String> {
    let mut deleted = Vec::new();
    match (&change.after, &change.before) {
        (Some(new), _) => return row::encode(new, columns, rows),
        (None, Some(old)) => row::encode(old, columns, &mut deleted)?,
        (None, None) => {
            encode_key(&change.key, Columns { selected: true, ..columns }, key, &mut deleted)?
        }
    }

    for (name, value) in columns.names.iter().zip(deleted) {
        let is_key = key.contains(name);
        if is_key && value == Value::Null {
            return Err(format!(
                "a deletion has no value for '{name}'; give its key that field, or add .with_old_rows()"
            ));
        }
        rows.push(Value::Deleted(is_key.then(|| Box::new(value))));
    }
    Ok(())
}

fn encode_key<K: Serialize>(
    key: &K,
    columns: Columns<'_>,
    names: &[String],
    row: &mut Vec<Value>,
) -> Result<(), String> {
    if row::encode(key, columns, row).is_ok() {
        return Ok(());
    }

    row.clear();
    if let [name] = names {
        return row::encode(&BTreeMap::from([(name, key)]), columns, row);
    }
    match serde_json::to_value(key) {
        Ok(serde_json::Value::Array(parts)) if parts.len() == names.len() => {
            row::encode(&BTreeMap::from_iter(names.iter().zip(parts)), columns, row)
        }
        _ => Err(format!(
            "the key of a deletion doesn't have the columns {}; add .with_old_rows()",
            names.join(", ")
        )),
    }
}
