//! Lookups in a table that each process reads once.

use super::LookupTable;
use crate::row::{Row, Value};
use crate::tables::source::{Reading, collect};
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use std::sync::Arc;
use tidegate::prelude::*;
use tidegate_connectors::kit::lookup::{Find, Finder};

/// All rows are in memory.
const MAX_ROWS: usize = 10_000_000;

/// The rows for each key.
type Index = FxHashMap<Value, Arc<[Row]>>;

/// A table with its rows, once a subtask has needed them.
pub struct Loaded {
    lookup: LookupTable,
    /// One subtask reads while the others wait. An error isn't kept, so that a restart tries again.
    index: Mutex<Option<Arc<Index>>>,
}

impl Loaded {
    pub fn new(lookup: LookupTable) -> Self {
        Loaded { lookup, index: Mutex::default() }
    }

    fn index(&self) -> Result<Arc<Index>> {
        match &mut *self.index.lock() {
            Some(index) => Ok(index.clone()),
            unread => Ok(unread.insert(Arc::new(self.read()?)).clone()),
        }
    }

    fn read(&self) -> Result<Index> {
        let LookupTable { table, columns, program, keys, on_error } = &self.lookup;
        let rows = collect(MAX_ROWS + 1, |env, stop| {
            Reading::new(env, table, columns, on_error.clone(), stop).start()
        })?;
        if rows.len() > MAX_ROWS {
            return Err(Error::user(format_args!(
                "a lookup in '{}' has more than {MAX_ROWS} rows; use a plain JOIN",
                table.name
            )));
        }

        let mut rows = rows.into_iter().enumerate().collect();
        if let Some(failure) = program.run(&mut rows).into_iter().next() {
            return Err(Error::user(failure.reason));
        }

        let mut groups = FxHashMap::<Value, Vec<Row>>::default();
        for (_, row) in rows {
            let key = &row[..keys.len()];
            if !key.iter().any(Value::is_null) {
                groups.entry(Value::key(key)).or_default().push(row);
            }
        }
        Ok(groups.into_iter().map(|(key, rows)| (key, rows.into())).collect())
    }
}

impl Finder<Value, Row> for Loaded {
    fn check(&self) -> Result {
        // The source checks its files when it reads them.
        Ok(())
    }

    fn open(self: Arc<Self>, _: &OpenContext<'_>) -> Result<Find<Value, Row>> {
        Ok(Box::new(move |keys, _| {
            let index = self.index()?;
            Ok(keys.iter().map(|key| index.get(key).cloned().unwrap_or_default()).collect())
        }))
    }
}
