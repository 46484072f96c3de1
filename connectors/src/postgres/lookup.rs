//! Finds the rows of a table or view by some of its columns.

use super::changes::encode_key;
use super::key_query::{KeyQuery, Selection};
use super::kinds::Kinds;
use super::queries::{IntervalStyle, Queries};
use super::row::Columns;
use super::shape::{Row, RowType, Shape};
use super::statements::quote;
use super::value::{ColumnKind, Value};
use crate::kit::{Connect, Found, Lookup};
use postgres::SimpleQueryRow;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use std::marker::PhantomData;
use tidegate_engine::error::{Error, Result};

/// A table or view of PostgreSQL for [`lookup`](crate::kit::LookupStream::lookup), which has an example.
///
/// The fields of `T` take the columns with their names, by the rules of [`PostgresSource`](super::PostgresSource). A key that
/// its column can't hold has no row.
pub struct PostgresLookup<K, T> {
    table: String,
    url: String,
    key: Vec<String>,
    types: PhantomData<fn(K) -> T>,
}

impl<K, T> PostgresLookup<K, T> {
    /// Creates a lookup in a table, such as `customers` or `shop.customers`. Upper and lower case matter.
    pub fn table(name: impl Into<String>) -> Self {
        PostgresLookup {
            table: name.into(),
            url: String::new(),
            key: Vec::new(),
            types: PhantomData,
        }
    }

    /// Sets the database, like [`PostgresSink::url`](super::PostgresSink::url). It may be a standby.
    pub fn url(mut self, url: impl Into<String>) -> Self {
        self.url = url.into();
        self
    }

    /// Names the columns of the key, which should have an index. `K` is one value, a tuple of them, or a struct with their names.
    pub fn by(mut self, columns: impl IntoIterator<Item: Into<String>>) -> Self {
        self.key = columns.into_iter().map(Into::into).collect();
        self
    }
}

impl<K: Serialize, T: DeserializeOwned> PostgresLookup<K, T> {
    /// Lets a query return the columns that `T` reads of the table as it is now, and returns their shape.
    fn select(&self, query: &mut KeyQuery) -> Result<Shape> {
        let action = format!("read the types of '{}'", self.table);
        let kinds = query.queries.with_client(&action, Kinds::load)?;

        let row_type = RowType::without_key::<T>();
        let own = query.columns.iter().filter(|column| !column.is_system);
        let types = own.map(|column| (column.name.as_str(), column.type_oid));
        let shape = Shape::new(types, &self.key, &row_type, &kinds).map_err(Error::internal)?;
        row_type.check(&shape).map_err(|reason| query.refuse(format_args!("it {reason}")))?;

        let value_of = |name: Option<&str>| match name {
            Some(name) => format!(r#""$row".{}"#, quote(name)),
            None => "NULL".to_owned(),
        };
        let values: Vec<_> = shape.needed_names().map(value_of).collect();
        query.select(Selection {
            columns: shape.needed_names().flatten().map(str::to_owned).collect(),
            values: values.join(", "),
            result: r#""$found".*"#.to_owned(),
        })?;
        Ok(shape)
    }

    /// Returns keys as the query takes them.
    fn encode_all(&self, keys: &[K], query: &KeyQuery) -> Result<Vec<String>> {
        let kind_of = |name: &String| Ok(ColumnKind::of(&query.column(name)?.base_type));
        let kinds: Vec<_> = self.key.iter().map(kind_of).collect::<Result<_>>()?;

        let encoded: Option<_> = keys.iter().map(|key| self.encode(key, &kinds)).collect();
        encoded.ok_or_else(|| {
            query.refuse(format_args!(
                "the key doesn't fit ({}); use a tuple or a struct with these columns",
                self.key.join(", ")
            ))
        })
    }

    fn encode(&self, key: &K, kinds: &[ColumnKind]) -> Option<String> {
        let mut values = Vec::new();
        let names = Columns { names: &self.key, ..Columns::default() };
        encode_key(key, names, &self.key, &mut values).ok()?;

        let mut parts = Vec::new();
        for ((name, value), kind) in self.key.iter().zip(&values).zip(kinds) {
            // A tuple for a single column would silently find nothing.
            if matches!(value, Value::Json(_)) && !takes_lists(*kind) {
                return None;
            }
            let part = match value.to_text(*kind) {
                Some(document) if *kind == ColumnKind::Json => document.into_owned(),
                text => json!(text).to_string(),
            };
            parts.push(format!("{}:{part}", json!(name)));
        }
        Some(format!("{{{}}}", parts.join(",")))
    }

    /// Reads a row of the key `key`, which has this index.
    fn read(&self, row: &SimpleQueryRow, shape: &Shape, index: usize, key: &str) -> Found<T> {
        let row = Row::Queried(row);
        match shape.fields_of(row).read(true) {
            Ok(record) => Found::Row(index, record),
            Err(misfit) => Found::Invalid {
                reason: format!(
                    "{}, for the key {key:.200} in '{}'",
                    misfit.describe("column"),
                    self.table
                ),
                raw: shape.json_of(row).into(),
            },
        }
    }
}

fn takes_lists(kind: ColumnKind) -> bool {
    matches!(kind, ColumnKind::Bytes | ColumnKind::Json | ColumnKind::Array | ColumnKind::JsonArray)
}

/// The connection of one subtask, and the columns that the table had at its last request.
pub struct LookupConnection {
    query: KeyQuery,
    shape: Shape,
}

impl<K: Serialize + 'static, T: DeserializeOwned + 'static> Connect for PostgresLookup<K, T> {
    const SYSTEM: &'static str = "PostgreSQL";
    type Connection = LookupConnection;

    fn address(&self) -> String {
        Queries::address_of(&self.url)
    }

    fn connect(&self) -> Result<LookupConnection> {
        if self.key.is_empty() {
            return Err(Error::user(format_args!(
                "could not look up rows in '{}': the columns of the key are unknown; add .by([..])",
                self.table
            )));
        }

        let mut query = KeyQuery::connect(&self.url, IntervalStyle::Iso, &self.table, &self.key)?;
        let shape = self.select(&mut query)?;
        Ok(LookupConnection { query, shape })
    }
}

impl<K, T> Lookup for PostgresLookup<K, T>
where
    K: Serialize + Send + Sync + 'static,
    T: DeserializeOwned + Send + Sync + 'static,
{
    type Key = K;
    type Row = T;

    fn find(&self, connection: &mut LookupConnection, keys: &[K]) -> Result<Vec<Found<T>>> {
        let LookupConnection { query, shape } = connection;
        loop {
            let keys = self.encode_all(keys, query)?;
            let Some(rows) = query.find(&keys)? else {
                *shape = self.select(query)?;
                continue;
            };

            let found =
                rows.iter().map(|(index, row)| self.read(row, shape, *index, &keys[*index]));
            return Ok(found.collect());
        }
    }
}
