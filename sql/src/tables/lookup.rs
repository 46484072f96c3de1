//! Finds the rows of a table by their keys. A file is read once in each process, and a database is asked each time.

use super::postgres::{Postgres, json_layout, quoted};
use super::source::{Reading, collect};
use super::{Table, postgres_scan};
use crate::calc::{Numbered, Program};
use crate::row::cast::cast;
use crate::row::layout::{Layout, TableRow};
use crate::row::{Row, Value, decimal, time};
use arrow::datatypes::{DataType, Fields};
use rustc_hash::{FxHashMap, FxHashSet};
use std::sync::{Arc, OnceLock};
use tidegate::prelude::*;
use tidegate_connectors::postgres::Queries;

/// The most rows of a file, or of one answer, all of which are in memory.
const MAX_ROWS: usize = 10_000_000;

/// The rows for each key.
pub type Index = FxHashMap<Value, Vec<Row>>;

/// Returns an index that has at least the rows with these keys. It blocks.
pub type Finder = Box<dyn FnMut(Vec<Value>) -> Result<Arc<Index>> + Send>;

/// A table on the right side of a lookup.
pub struct LookupTable {
    pub table: Arc<Table>,
    pub columns: Vec<usize>,
    /// Turns a row with `columns` into its key and the values that the join needs.
    pub program: Program,
    /// The table's columns that are looked up, each with the type in which it is compared.
    pub keys: Vec<(usize, DataType)>,
    pub on_error: OnError,
    pub loaded: OnceLock<Arc<Index>>,
}

impl LookupTable {
    pub fn finder(self: Arc<Self>) -> Result<Finder> {
        self.table.connector.finder(self.clone())
    }

    pub(super) fn load(&self) -> Result<Arc<Index>> {
        /// One subtask reads while the others wait. An error isn't kept, so that a restart tries again.
        static LOADING: parking_lot::Mutex<()> = parking_lot::Mutex::new(());

        let _turn = self.loaded.get().is_none().then(|| LOADING.lock());
        if let Some(index) = self.loaded.get() {
            return Ok(index.clone());
        }

        let LookupTable { table, columns, on_error, .. } = self;
        let rows = collect(MAX_ROWS + 1, |env, stop| {
            Reading { env, table, columns, on_error: on_error.clone(), stop, is_awaited: false }
                .start()
        })?;
        let index =
            self.index(rows.into_iter().enumerate().collect(), |_, key| Some(Value::key(key)))?;
        Ok(self.loaded.get_or_init(|| index).clone())
    }

    /// Computes the rows that the join needs. `key_of` gets the number and the key of each, and returns the key to find it by, if any.
    fn index(
        &self,
        mut rows: Vec<Numbered>,
        key_of: impl Fn(usize, &[Value]) -> Option<Value>,
    ) -> Result<Arc<Index>> {
        if rows.len() > MAX_ROWS {
            return Err(Error::user(format_args!(
                "a lookup in '{}' has more than {MAX_ROWS} rows; use a plain JOIN",
                self.table.name
            )));
        }
        if let Some(failure) = self.program.run(&mut rows).into_iter().next() {
            return Err(Error::user(failure.reason));
        }

        let mut index = Index::default();
        for (number, row) in rows {
            let key = &row[..self.keys.len()];
            if !key.iter().any(Value::is_null)
                && let Some(key) = key_of(number, key)
            {
                index.entry(key).or_default().push(row);
            }
        }
        Ok(Arc::new(index))
    }

    pub(super) fn in_database(self: Arc<Self>, postgres: &Postgres) -> Result<Finder> {
        let key_columns: Vec<usize> = self.keys.iter().map(|(column, _)| *column).collect();
        let key_layout = json_layout(&self.table.fields(&key_columns));
        let mut database = Database::new(postgres, &self.table.fields(&self.columns), key_layout)?;

        Ok(Box::new(move |keys| {
            let distinct: FxHashSet<Value> = keys.into_iter().collect();
            let with_stored =
                |key: Value| self.as_stored(&key).map(|stored| (key, key_layout.row(stored)));
            let (asked, stored): (Vec<Value>, Vec<TableRow>) =
                distinct.into_iter().filter_map(with_stored).unzip();

            let mut rows = Vec::new();
            database.find(&stored, 0, &mut rows)?;
            self.index(rows, |number, found| {
                is_match(&asked[number], found).then(|| asked[number].clone())
            })
        }))
    }

    /// Returns a key in the types of the table's columns; `None` if no row can have it.
    fn as_stored(&self, key: &Value) -> Option<Row> {
        let parts = key.key_columns(self.keys.len()).iter().zip(&self.keys).map(
            |(value, (column, compared_as))| {
                let stored_as = self.table.columns[*column].data_type();
                cast(value, compared_as, stored_as)
                    .ok()
                    .map(|value| for_database(value, stored_as))
                    .filter(|_| !value.is_missing())
                    .filter(|value| !value.text().contains('\0'))
            },
        );
        parts.collect()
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

/// The connection of one subtask, and its query.
struct Database {
    queries: Queries,
    table: String,
    /// It takes the keys as JSON. Each of its lines has the number of a key, from 1, and then a row as JSON.
    query: String,
    /// It only converts the keys.
    conversion: String,
    rows: &'static Layout,
}

impl Database {
    fn new(postgres: &Postgres, columns: &Fields, key: &Layout) -> Result<Self> {
        let equalities: Vec<String> =
            key.names.iter().map(|name| format!(r#"{0} = "$key".{0}"#, quoted(name))).collect();
        let matching = postgres.query(columns, &equalities.join(" AND "));

        // The database converts the keys to the types of its own columns, so that it can use their index.
        let query = format!(
            r#"SELECT "$asked".number || ' ' || "$found".line
            FROM json_array_elements($1::text::json) WITH ORDINALITY AS "$asked" (content, number),
            json_populate_record(NULL::{}, "$asked".content) AS "$key", LATERAL ({matching}) AS "$found" (line)"#,
            Queries::quote_table(&postgres.table)
        );

        let conversion = format!(
            "SELECT count(*)::text FROM json_populate_recordset(NULL::{}, $1::text::json)",
            Queries::quote_table(&postgres.table)
        );

        let queries = Queries::new(&postgres.url)?;
        Ok(Database {
            queries,
            table: postgres.table.clone(),
            query,
            conversion,
            rows: json_layout(columns),
        })
    }

    /// Adds the rows of some keys to `found`, each with the number of its key. That of the first key is `first`.
    fn find(&mut self, keys: &[TableRow], first: usize, found: &mut Vec<Numbered>) -> Result {
        let json = serde_json::to_string(keys).map_err(Error::internal)?;
        let action = format!("look up rows in '{}'", self.table);

        let mut lines = Vec::new();
        let outcome = self.queries.run_if_valid(&action, &self.query, &[&json], &mut |line| {
            lines.push(line.to_owned());
            found.len() + lines.len() <= MAX_ROWS
        })?;

        if let Err(invalid) = outcome {
            // No row has a key that its column can't hold. The database doesn't tell which one it is.
            if keys.len() > 1 {
                let (some, others) = keys.split_at(keys.len() / 2);
                self.find(some, first, found)?;
                return self.find(others, first + some.len(), found);
            }

            // If the key is valid, the error is that of a view.
            let converted =
                self.queries.run_if_valid(&action, &self.conversion, &[&json], &mut |_| true)?;
            return if converted.is_ok() { Err(invalid) } else { Ok(()) };
        }

        for line in lines {
            let (number, row) = line.split_once(' ').unwrap_or_default();
            let number: usize = number.parse().map_err(Error::internal)?;
            let row = self.rows.during(|| postgres_scan::parse(row, &self.table))?;
            found.push((first + number - 1, row.values));
        }
        Ok(())
    }
}
