//! Makes any lookup of Rust one of SQL, by the primary key of its table.

use super::{LookupTable, RowFinder};
use crate::problem::{PlanResult, refuse};
use crate::row::layout::{Layout, Rules, TableRow};
use crate::row::{Row, Value};
use std::sync::Arc;
use tidegate::prelude::*;
use tidegate_connectors::kit::lookup::LookupClient;
use tidegate_connectors::kit::{Connect, Found, Lookup};

/// A [`Lookup`] gets no more keys at once, although a key of the join may have two stored ones.
const MAX_KEYS: usize = 1024;

/// Gives a store the columns of the primary key, and takes the others from its rows.
pub struct ByKey<L> {
    store: L,
    lookup: LookupTable,
    key: &'static Layout,
    rows: &'static Layout,
    /// For each column of the primary key, its place in the key of the join and that in a row.
    key_places: Vec<(usize, usize)>,
}

impl<L: Lookup<Key = TableRow, Row = TableRow>> ByKey<L> {
    pub fn finder(
        store: L,
        lookup: LookupTable,
        settings: &LookupSettings,
        rules: &Rules,
    ) -> PlanResult<RowFinder> {
        let table = &lookup.table;
        let in_key = |column| lookup.keys.iter().position(|(compared, _)| *compared == column);
        let in_row = |column| lookup.columns.iter().position(|read| *read == column);

        let places: Option<Vec<_>> =
            table.key.iter().map(|column| in_key(*column).zip(in_row(*column))).collect();
        let Some(key_places) = places.filter(|places| !places.is_empty()) else {
            refuse!(
                near: "SYSTEM_TIME",
                "a lookup in '{}' needs its whole PRIMARY KEY ({}); compare each part with a column of the left side",
                table.name,
                table.key_names().join(", ")
            );
        };

        let key: Vec<_> = table
            .key
            .iter()
            .map(|column| (table.columns[*column].clone(), in_key(*column)))
            .collect();
        let others: Vec<_> = table
            .beside_key()
            .into_iter()
            .map(|column| (table.columns[column].clone(), in_row(column)))
            .collect();
        let key = Layout::new(&key, 0, rules);
        let rows = Layout::new(&others, lookup.columns.len(), rules);

        let settings = settings.clone().on_error(rules.on_error(&lookup.on_error));
        Ok(Arc::new(LookupClient::new(ByKey { store, lookup, key, rows, key_places }, settings)))
    }

    /// Gives a row the columns of its key, and the index that the key has in the join's request.
    fn complete(&self, found: Found<TableRow>, keys: &[TableRow], indexes: &[usize]) -> Found<Row> {
        match found {
            Found::Row(asked, TableRow { mut values, .. }) => {
                for (in_key, in_row) in &self.key_places {
                    values[*in_row] = keys[asked].values[*in_key].clone();
                }
                Found::Row(indexes[asked], values)
            }
            Found::Invalid { reason, raw } => Found::Invalid { reason, raw },
        }
    }
}

impl<L: Connect> Connect for ByKey<L> {
    const SYSTEM: &'static str = L::SYSTEM;
    type Connection = L::Connection;

    fn address(&self) -> String {
        self.store.address()
    }

    fn connect(&self) -> Result<L::Connection> {
        self.rows.during(|| self.store.connect())
    }
}

impl<L: Lookup<Key = TableRow, Row = TableRow>> Lookup for ByKey<L> {
    type Key = Value;
    type Row = Row;

    fn find(&self, connection: &mut L::Connection, keys: &[Value]) -> Result<Vec<Found<Row>>> {
        let stored = self.lookup.all_as_stored(keys).map(|(index, key)| (index, self.key.row(key)));
        let (indexes, stored): (Vec<_>, Vec<_>) = stored.unzip();

        let mut found = Vec::new();
        for (keys, indexes) in stored.chunks(MAX_KEYS).zip(indexes.chunks(MAX_KEYS)) {
            let answer = self.rows.during(|| self.store.find(connection, keys))?;
            found.extend(answer.into_iter().map(|found| self.complete(found, keys, indexes)));
        }

        // The join may compare more columns, and a cast may have rounded the key.
        Ok(self
            .lookup
            .compute(found.into_iter(), |index, key| keys[index].key_columns(key.len()) == key))
    }
}
