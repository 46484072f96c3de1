//! Finds the rows of a table by their keys. A file is read once in each process, and a database is asked each time.

use super::postgres::{Postgres, json_layout, quoted};
use super::source::{Reading, collect};
use super::{Connector, Table, postgres_scan};
use crate::calc::Program;
use crate::row::cast::cast;
use crate::row::{Row, Value};
use arrow::datatypes::DataType;
use rustc_hash::{FxHashMap, FxHashSet};
use std::sync::{Arc, OnceLock};
use tidegate::prelude::*;
use tidegate_connectors::postgres::Queries;

/// The most rows of a file, or of one answer, all of which are in memory.
const MAX_ROWS: usize = 10_000_000;

pub type Index = FxHashMap<Value, Vec<Row>>;

/// Returns an index that has at least the rows with these keys. It blocks.
pub type Finder = Box<dyn FnMut(Vec<Value>) -> Result<Arc<Index>> + Send>;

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
        match &self.table.connector {
            Connector::Postgres(postgres) => self.clone().in_database(postgres),
            _ => Ok(Box::new(move |_| self.load())),
        }
    }

    fn load(&self) -> Result<Arc<Index>> {
        /// One subtask reads while the others wait. An error isn't kept, so that a restart tries again.
        static LOADING: parking_lot::Mutex<()> = parking_lot::Mutex::new(());

        let _turn = self.loaded.get().is_none().then(|| LOADING.lock());
        if let Some(index) = self.loaded.get() {
            return Ok(index.clone());
        }

        let LookupTable { table, columns, on_error, .. } = self;
        let index = self.index(collect(MAX_ROWS + 1, |env, stop| {
            Reading { env, table, columns, on_error: on_error.clone(), stop }.start()
        })?)?;
        Ok(self.loaded.get_or_init(|| index).clone())
    }

    fn index(&self, rows: Vec<Row>) -> Result<Arc<Index>> {
        if rows.len() > MAX_ROWS {
            return Err(Error::user(format_args!(
                "a lookup in '{}' has more than {MAX_ROWS} rows; use a plain JOIN",
                self.table.name
            )));
        }

        let mut index = Index::default();
        for row in self.program.run_all(rows).map_err(Error::user)? {
            let key = &row[..self.keys.len()];
            if !key.iter().any(Value::is_null) {
                index.entry(Value::key(key)).or_default().push(row);
            }
        }
        Ok(Arc::new(index))
    }

    fn in_database(self: Arc<Self>, postgres: &Postgres) -> Result<Finder> {
        let columns = self.table.fields(&self.columns);
        let key_columns =
            self.table.fields(&Vec::from_iter(self.keys.iter().map(|(column, _)| *column)));
        let [row_layout, key_layout] = [&columns, &key_columns].map(json_layout);

        // The database converts the keys to the types of its own columns, so that it can use their index.
        let table = postgres.table.clone();
        let names = Vec::from_iter(key_layout.names.iter().map(|name| quoted(name))).join(", ");
        let wanted = format!(
            "json_populate_recordset(NULL::{}, $1::text::json)",
            Queries::quote_table(&table)
        );
        let query =
            postgres.query(&columns, &format!("({names}) IN (SELECT {names} FROM {wanted})"));
        let mut queries = Queries::new(&postgres.url)?;

        Ok(Box::new(move |keys| {
            let keys = FxHashSet::from_iter(keys)
                .into_iter()
                .filter_map(|key| Some(key_layout.row(self.as_stored(&key)?)));
            let keys = serde_json::to_string(&Vec::from_iter(keys)).map_err(Error::internal)?;

            let mut rows = Vec::new();
            queries.run(&format!("look up rows in '{table}'"), &query, &[&keys], &mut |json| {
                rows.push(
                    row_layout.during(|| postgres_scan::parse(json, &table)).map(|row| row.values),
                );
                rows.len() <= MAX_ROWS
            })?;
            self.index(rows.into_iter().collect::<Result<_>>()?)
        }))
    }

    /// Returns a key in the types of the table's columns; `None` if no row can have it.
    fn as_stored(&self, key: &Value) -> Option<Row> {
        let parts = key.key_columns(self.keys.len()).iter().zip(&self.keys).map(
            |(value, (column, compared_as))| {
                cast(value, compared_as, self.table.columns[*column].data_type())
                    .ok()
                    .filter(|value| !value.text().contains('\0'))
            },
        );
        parts.collect()
    }
}
