//! Applies changes to a table: upserts and deletions, in the transaction of their epoch.

use super::recovery::Begun;
use super::row::{self, Columns};
use super::transactions::Input;
use super::value::Value;
use super::{PostgresSink, PostgresWriter};
use crate::kit::advice::COMPLETE_KEY;
use crate::kit::upsert_keys::key_disagrees;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use tidegate_engine::build::OpenContext;
use tidegate_engine::change::Change;
use tidegate_engine::checkpoint::{StateParameters, codec};
use tidegate_engine::copies::Mirror;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::sink::{LockContext, OutputLock, RecoveryContext, Sink};

/// Keeps a table of PostgreSQL equal to a stream of changes; see [`PostgresSink::changes`].
pub struct PostgresChangeSink<T>(PostgresSink<T>);

impl<T> PostgresSink<T> {
    /// Takes [`Change`]s of such rows. The columns of `upsert_on` must identify a row as the change's key does.
    ///
    /// A deletion finds its row by `before`, or else by the key: a struct with these columns, a tuple of them, or one value.
    /// Without old rows, a change whose key differs from these columns of its row fails the job.
    ///
    /// ```
    /// # use tidegate::prelude::*;
    /// #[derive(serde::Serialize, serde::Deserialize)]
    /// struct Total { customer: i64, cents: i64 }
    ///
    /// let totals = PostgresSink::<Total>::table("totals").url("postgres://tidegate@db/shop").upsert_on(["customer"]).changes();
    /// ```
    pub fn changes(self) -> PostgresChangeSink<T> {
        PostgresChangeSink(PostgresSink { input: Input::Changes { is_owned: false }, ..self })
    }
}

impl<T> PostgresChangeSink<T> {
    /// Promises that the table has only rows of this sink. Behind a [`PostgresSource`](super::PostgresSource), it then deletes all
    /// rows that the source lacks: after a `TRUNCATE`, when a table is read again, and when the job starts from scratch.
    pub fn owns_table(mut self) -> Self {
        self.0.input = Input::Changes { is_owned: true };
        self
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

    fn mirror(&self, begun: &[u8]) -> Option<Mirror> {
        Some(codec::decode::<Begun>(begun).unwrap_or_default().mirror)
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<Self::Writer> {
        if context.has_old_rows() {
            return self.0.open_writer(context, encode);
        }
        self.0.open_writer(context, encode_and_check_key)
    }
}

/// Fails if the deletion of a new row would find another one. That must fail now: after a restart, a deletion may come first.
fn encode_and_check_key<K: Serialize, T: Serialize>(
    change: &Change<K, T>,
    columns: Columns<'_>,
    key: &[String],
    rows: &mut Vec<Value>,
) -> Result<(), String> {
    let start = rows.len();
    encode(change, columns, key, rows)?;
    if change.before.is_some() || change.after.is_none() {
        return Ok(());
    }

    // A key that doesn't fit the columns deletes nothing: its deletion fails.
    let mut of_key = Vec::new();
    if encode_key(&change.key, Columns { selected: true, ..columns }, key, &mut of_key).is_err() {
        return Ok(());
    }
    let position_of = |name| columns.names.iter().position(|column| column == name);
    let pairs: Vec<_> =
        key.iter().filter_map(position_of).map(|at| (&of_key[at], &rows[start + at])).collect();

    if disagrees(&pairs) {
        return Err(key_disagrees(key));
    }
    Ok(())
}

/// Returns `true` if the parts of a key, each beside its column of the row, name another row.
fn disagrees(pairs: &[(&Value, &Value)]) -> bool {
    let unequal = || pairs.iter().filter(|(part, column)| part != column);
    let is_misplaced = |part: &Value| unequal().any(|(_, column)| *column == part);

    unequal().any(|(part, column)| match (plain_text(part), plain_text(column)) {
        (Some(part), Some(column)) => part != column,
        _ => **part != Value::Null && is_misplaced(part),
    })
}

/// Returns the text of an integer, a name or an id. Times and fractions have many spellings, so they have none.
fn plain_text(value: &Value) -> Option<String> {
    match value {
        Value::Integer(number) => Some(number.to_string()),
        Value::Text(text) | Value::Literal(text) => {
            let is_digit_or_sign = |byte: u8| byte.is_ascii_digit() || b"-+:., TZ".contains(&byte);
            let is_time_or_fraction =
                text.bytes().all(is_digit_or_sign) && text.parse::<i128>().is_err();
            // Some types, such as `uuid`, ignore the case.
            (!is_time_or_fraction).then(|| text.to_lowercase())
        }
        _ => None,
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
            return Err(format!("a deletion has no value for '{name}'; {COMPLETE_KEY}"));
        }
        rows.push(Value::Deleted(is_key.then(|| Box::new(value))));
    }
    Ok(())
}

pub(super) fn encode_key<K: Serialize>(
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_may_spell_its_values_otherwise_than_its_row() {
        let text = |text: &str| Value::Text(text.to_owned());
        let (monday, friday) = (text("2026-03-02"), text("2026-03-06"));

        assert!(!disagrees(&[(&Value::Integer(7), &text("7")), (&text("AB-1"), &text("ab-1"))]));
        assert!(!disagrees(&[(&Value::Integer(0), &text("1970-01-01T00:00:00Z"))]));
        assert!(!disagrees(&[(&Value::Null, &text("a")), (&text("b"), &Value::Null)]));

        assert!(disagrees(&[(&Value::Integer(7), &text("8"))]));
        assert!(disagrees(&[(&text("Kiel"), &text("Bonn"))]));
        assert!(disagrees(&[(&monday, &friday), (&friday, &monday)]));
    }
}
