//! Lookups in PostgreSQL, by any columns. The types of the script may differ from those of the database.

use super::{Postgres, as_json, json_layout, scan};
use crate::row::cast::cast;
use crate::row::layout::Layout;
use crate::row::{Row, Value, decimal, time};
use crate::tables::lookup::LookupTable;
use arrow::datatypes::{DataType, Fields};
use tidegate::prelude::*;
use tidegate_connectors::kit::{Connect, Found, Lookup};
use tidegate_connectors::postgres::{IntervalStyle, KeyQuery, Queries};

/// A table whose keys are sent, and whose rows come back, as JSON.
pub struct InDatabase {
    lookup: LookupTable,
    url: String,
    table: String,
    columns: Fields,
    key: &'static Layout,
    rows: &'static Layout,
}

impl InDatabase {
    pub fn new(postgres: &Postgres, lookup: LookupTable) -> Self {
        let key_columns: Vec<usize> = lookup.keys.iter().map(|(column, _)| *column).collect();
        let columns = lookup.table.fields(&lookup.columns);
        InDatabase {
            url: postgres.url.clone(),
            table: postgres.table.clone(),
            key: json_layout(&lookup.table.fields(&key_columns)),
            rows: json_layout(&columns),
            columns,
            lookup,
        }
    }

    /// Returns a stored key as JSON; `None` if no row can have it.
    fn encode(&self, key: Row) -> Option<String> {
        let parts = key.into_iter().zip(&self.lookup.keys);
        let stored: Row = parts
            .map(|(value, (column, _))| {
                for_database(value, self.lookup.table.columns[*column].data_type())
            })
            .collect();
        if stored.iter().any(|value| value.text().contains('\0')) {
            return None;
        }
        serde_json::to_string(&self.key.row(stored)).ok()
    }
}

impl Connect for InDatabase {
    const SYSTEM: &'static str = "PostgreSQL";
    type Connection = KeyQuery;

    fn address(&self) -> String {
        Queries::address_of(&self.url)
    }

    fn connect(&self) -> Result<KeyQuery> {
        let key: Vec<_> = self.key.names.iter().map(|name| (*name).to_owned()).collect();
        let mut query = KeyQuery::connect(&self.url, IntervalStyle::Words, &self.table, &key)?;
        query.select(as_json(&self.columns))?;
        Ok(query)
    }
}

impl Lookup for InDatabase {
    type Key = Value;
    type Row = Row;

    fn find(&self, query: &mut KeyQuery, keys: &[Value]) -> Result<Vec<Found<Row>>> {
        let stored = self.lookup.all_as_stored(keys);
        let encoded = stored.filter_map(|(index, key)| Some((index, self.encode(key)?)));
        let (indexes, encoded): (Vec<_>, Vec<_>) = encoded.unzip();

        let rows = loop {
            let asked: Vec<_> =
                encoded.iter().map(|key| query.with_documents(key.clone())).collect();
            if let Some(rows) = query.find(&asked)? {
                break rows;
            }
        };

        let found = rows.into_iter().map(|(asked, row)| {
            let json = row.get(0).unwrap_or_default();
            match self.rows.during(|| scan::parse(json, &self.table)) {
                Ok(row) => Found::Row(indexes[asked], row.values),
                Err(reason) => Found::Invalid { reason, raw: json.into() },
            }
        });
        Ok(self.lookup.compute(found, |index, key| {
            !key.iter().any(Value::is_null) && is_match(&keys[index], key)
        }))
    }
}

/// Returns `true` if a row that the database has found has the key that was asked for. The database rounds a key to the type of
/// its column, so it may find others.
fn is_match(asked: &Value, found: &[Value]) -> bool {
    asked.key_columns(found.len()).iter().zip(found).all(|(asked, found)| match asked {
        Value::Text(text) => asked == found || is_other_spelling(text, found.text()),
        _ => asked == found,
    })
}

/// Returns `true` if texts differ only as those of a `uuid`, a `citext`, a `char(5)`, a number or a time may.
fn is_other_spelling(asked: &str, found: &str) -> bool {
    if is_same_number(asked, found) {
        return true;
    }

    let letters = |text: &str| {
        text.to_lowercase().replace(|character: char| !character.is_alphanumeric(), "")
    };
    let is_same_time = time::parse_leniently(asked)
        .is_some_and(|asked| Some(asked) == time::parse_leniently(found));
    // A `varchar` cuts the spaces that it has no room for, although they count.
    let is_cut = asked.starts_with(found) && !found.ends_with(' ');
    (letters(asked) == letters(found) || is_same_time) && !is_cut
}

/// Returns `true` for texts such as `1.5` and `01.50`.
fn is_same_number(one: &str, other: &str) -> bool {
    let places = |text: &str| text.split_once('.').map_or(0, |(_, fraction)| fraction.len());
    let scale = places(one).max(places(other)) as i32;
    decimal::parse(one, scale).is_some_and(|number| Some(number) == decimal::parse(other, scale))
}

/// Returns a value in the form that the database reads from JSON.
fn for_database(value: Value, data_type: &DataType) -> Value {
    if let Value::Bytes(bytes) = &value {
        return format!("\\x{}", hex::encode(&bytes[..])).into();
    }

    // A column of integers takes no fraction, not even zeros.
    let is_same = |whole: &Value| cast(whole, &DataType::Int64, data_type).as_ref() == Ok(&value);
    let whole = data_type.is_numeric().then(|| cast(&value, data_type, &DataType::Int64).ok());
    whole.flatten().filter(is_same).unwrap_or(value)
}
