//! Finds the rows of a table or view by some of its columns.

use super::changes::encode_key;
use super::failure::Failure;
use super::kinds::{Kinds, TEXT_SETTINGS};
use super::queries::{KeyQuery, Queries};
use super::row::Columns;
use super::shape::{Row, RowType, Shape};
use super::statements::{quote, quote_table};
use super::table::{Column, DESCRIBE};
use super::value::Value;
use crate::kit::{Connect, Found, Lookup};
use postgres::types::Type;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Display;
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

    fn refuse(&self, reason: impl Display) -> Error {
        Error::user(format_args!("could not look up rows in '{}': {reason}", self.table))
    }

    fn query(&self, shape: &Shape, key: &[Column]) -> KeyQuery {
        let mut parts = Vec::new();
        let mut equalities = Vec::new();
        for (index, column) in key.iter().enumerate() {
            let name = quote(&column.name);
            parts.push(format!(r#"("$asked".content->>{index})::{} AS {name}"#, column.base_type));
            equalities.push(format!(r#"{name} = "$key".{name}"#));
        }

        let columns: Vec<_> =
            shape.needed_names().map(|name| name.map_or("NULL".to_owned(), quote)).collect();
        KeyQuery {
            table: self.table.clone(),
            // Behind a pooler, other clients share the session.
            settings: TEXT_SETTINGS.replace("SET ", "SET LOCAL "),
            key: format!("(SELECT {})", parts.join(", ")),
            rows: format!(
                "SELECT {} FROM {} WHERE {}",
                columns.join(", "),
                quote_table(&self.table),
                equalities.join(" AND ")
            ),
        }
    }
}

impl<K: Serialize, T: DeserializeOwned> PostgresLookup<K, T> {
    /// Returns all columns of the table, and those of the key.
    fn describe(&self, client: &mut postgres::Client) -> Result<(Shape, Vec<Column>), Failure> {
        let columns = client.query_typed(DESCRIBE, &[(&quote_table(&self.table), Type::TEXT)])?;
        if columns.is_empty() {
            return Err(self
                .refuse("the table was not found; check its name and its schema")
                .into());
        }

        let mut key = Vec::new();
        for name in &self.key {
            let found = columns.iter().find(|column| column.get::<_, &str>("attname") == name);
            let found = found.ok_or_else(|| {
                self.refuse(format_args!("it has no column '{name}'; check .by([..])"))
            })?;
            key.push(Column::new(name, found.get(1), found.get(2), false));
        }

        let row_type = RowType::without_key::<T>();
        let types = columns.iter().map(|column| (column.get("attname"), column.get("atttypid")));
        let shape = Shape::new(types, &self.key, &row_type, &Kinds::load(client)?)
            .map_err(Error::internal)?;
        row_type.check(&shape).map_err(|reason| self.refuse(format_args!("it {reason}")))?;
        Ok((shape, key))
    }

    /// Returns a key as an array in JSON, with the text of each column.
    fn encode(&self, key: &K, columns: &[Column]) -> Result<String> {
        let mut values = Vec::new();
        let names = Columns { names: &self.key, ..Columns::default() };
        let is_encoded = encode_key(key, names, &self.key, &mut values).is_ok();

        // A tuple for a single column would silently find nothing.
        let is_misplaced = |(value, column): (&Value, &Column)| {
            matches!(value, Value::Json(_)) && !takes_lists(column)
        };
        if !is_encoded || values.iter().zip(columns).any(is_misplaced) {
            return Err(self.refuse(format_args!(
                "the key doesn't fit ({}); use a tuple or a struct with these columns",
                self.key.join(", ")
            )));
        }

        let texts = values.iter().zip(columns).map(|(value, column)| value.to_text(column.kind));
        Ok(texts.collect::<serde_json::Value>().to_string())
    }
}

fn takes_lists(column: &Column) -> bool {
    ["bytea", "jsonb", "[]"].iter().any(|name| column.base_type.ends_with(name))
}

/// The connection of one subtask, and the columns that the table had when it was made.
pub struct LookupConnection {
    queries: Queries,
    query: KeyQuery,
    shape: Shape,
    key: Vec<Column>,
}

impl<K: Serialize + 'static, T: DeserializeOwned + 'static> Connect for PostgresLookup<K, T> {
    const SYSTEM: &'static str = "PostgreSQL";
    type Connection = LookupConnection;

    fn address(&self) -> String {
        Queries::address_of(&self.url)
    }

    fn connect(&self) -> Result<LookupConnection> {
        if self.key.is_empty() {
            return Err(self.refuse("the columns of the key are unknown; add .by([..])"));
        }

        let mut queries = Queries::new(&self.url)?;
        let action = format!("read the columns of '{}'", self.table);
        let (shape, key) = queries.with_client(&action, |client| self.describe(client))?;

        let query = self.query(&shape, &key);
        queries.find(&query, &[])?;
        Ok(LookupConnection { queries, query, shape, key })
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
        let LookupConnection { queries, query, shape, key: columns } = connection;
        let keys: Vec<_> =
            keys.iter().map(|key| self.encode(key, columns)).collect::<Result<_>>()?;

        let found = queries.find(query, &keys)?.into_iter().map(|(index, row)| {
            let row = Row::Queried(&row);
            match shape.fields_of(row).read(true) {
                Ok(record) => Found::Row(index, record),
                Err(misfit) => Found::Invalid {
                    reason: format!(
                        "{}, for the key {:.200} in '{}'",
                        misfit.describe("column"),
                        keys[index],
                        self.table
                    ),
                    raw: shape.json_of(row).into(),
                },
            }
        });
        Ok(found.collect())
    }
}
