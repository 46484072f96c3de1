//! Changes in segments. Each has a number, a key, and its new row. The numbers give the order, which partitions would lose.

use super::keys::{Keys, key_columns};
use super::layout::Layout;
use crate::files::parquet::rows::TableLayout;
use crate::format::columns::blocks::BlockCache;
use crate::format::columns::conform::{conform, find_column};
use crate::kit::bundle::{Contents, Partitions};
use crate::kit::upsert_keys::key_disagrees;
use crate::mapping::names::are_positions;
use arrow_array::cast::AsArray;
use arrow_array::types::UInt64Type;
use arrow_array::{
    Array, ArrayRef, BinaryArray, BooleanArray, RecordBatch, StructArray, UInt64Array,
};
use arrow_schema::{Field, Fields};
use arrow_select::filter::filter;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;
use tidegate_engine::checkpoint::marks::Step;
use tidegate_engine::error::{Error, Result};

/// The partition of deletions. Those of rows have other names.
const DELETIONS: &str = "deletions";

/// Turns batches of `Change`s into those of segments.
pub(super) struct ChangeLayout {
    layout: Layout,
    key: Fields,
    /// `true` if deletions find their rows by `before`, so that the keys of changes don't matter.
    has_old_rows: bool,
    next_number: Cell<u64>,
    /// `true` in the subtask that tells the table of the end of a reading.
    pub closes_readings: bool,
}

impl ChangeLayout {
    pub fn new(layout: Layout, key: &[String], has_old_rows: bool) -> Result<Self> {
        let key = key_columns(layout.schema(), key)?
            .iter()
            .filter_map(|column| Some(layout.columns.find(&column.name)?.1.clone()))
            .collect();
        Ok(ChangeLayout {
            layout,
            key,
            has_old_rows,
            next_number: Cell::new(0),
            closes_readings: false,
        })
    }

    /// Returns the key of each change: that of its new row, or else of its old one, or else its own.
    fn keys_of(&self, changes: &RecordBatch) -> Result<Vec<Vec<u8>>, String> {
        let mut keys = vec![Vec::new(); changes.num_rows()];
        for part in ["after", "before", "key"] {
            let values = &changes[part];
            let is_used = BooleanArray::from_iter(
                keys.iter().enumerate().map(|(row, key)| key.is_empty() && values.is_valid(row)),
            );
            if is_used.true_count() == 0 {
                continue;
            }

            let used = self.read_keys(&filter(values, &is_used).map_err(text)?)?;
            for (nth, row) in is_used.values().set_indices().enumerate() {
                used.encode(nth, &mut keys[row]).ok_or("a column of its key is None")?;
            }
        }

        if keys.iter().any(Vec::is_empty) {
            return Err("its key is None".to_owned());
        }
        Ok(keys)
    }

    /// Returns `true` if the deletion of a new row would find another one; `None` if a key or a row doesn't fit its columns.
    fn has_disagreeing_key(&self, changes: &RecordBatch) -> Option<bool> {
        let is_new = |row| changes["after"].is_valid(row) && changes["before"].is_null(row);
        let new_rows: BooleanArray = (0..changes.num_rows()).map(is_new).collect();
        let of_changes = self.read_keys(&filter(&changes["key"], &new_rows).ok()?).ok()?;
        let of_rows = self.read_keys(&filter(&changes["after"], &new_rows).ok()?).ok()?;

        let (mut one, mut other) = (Vec::new(), Vec::new());
        Some((0..new_rows.true_count()).any(|row| {
            let both = of_changes.encode(row, &mut one).zip(of_rows.encode(row, &mut other));
            both.is_some_and(|(of_change, of_row)| of_change != of_row)
        }))
    }

    /// Reads keys from structs with their columns, from tuples, or from single values.
    fn read_keys(&self, values: &ArrayRef) -> Result<Keys, String> {
        let find = |(position, column): (usize, &Arc<Field>)| {
            let found = match values.as_struct_opt() {
                Some(tuple)
                    if are_positions(tuple.column_names())
                        && tuple.num_columns() == self.key.len() =>
                {
                    tuple.column(position)
                }
                Some(parts) => parts.column(find_column(parts.fields(), column.name())?),
                None if self.key.len() == 1 => values,
                None => return None,
            };
            Some((
                Arc::new(Field::new(column.name(), found.data_type().clone(), true)),
                found.clone(),
            ))
        };
        let columns: Option<Vec<_>> = self.key.iter().enumerate().map(find).collect();
        let columns = columns.ok_or(
            "the key of a deletion lacks the columns of .upsert_on(..); add .with_old_rows()",
        )?;

        let converted = conform(&columns.into(), &self.key, &|_| None)
            .map_err(|misfit| misfit.describe("key"))?;
        Keys::new(converted.columns()).map_err(text)
    }
}

impl TableLayout for ChangeLayout {
    /// Fails at the insertion, because after a restart a deletion may come first.
    fn check(&self, changes: &RecordBatch) -> Result<(), String> {
        if self.has_old_rows || self.has_disagreeing_key(changes) != Some(true) {
            return Ok(());
        }
        let names: Vec<_> = self.key.iter().map(|column| column.name().clone()).collect();
        Err(key_disagrees(&names))
    }

    fn fit(
        &self,
        changes: RecordBatch,
        partitions: &mut Partitions,
        places: &mut [usize],
    ) -> Result<RecordBatch, String> {
        let rows = self.layout.conform(changes["after"].as_struct())?;
        let keys = BinaryArray::from_iter_values(self.keys_of(&changes)?);

        let has_row = BooleanArray::from_iter((0..rows.len()).map(|row| rows.is_valid(row)));
        let mut row_places = vec![partitions.find("rows"); has_row.true_count()];
        self.layout.place(&select(&rows, &has_row).map_err(text)?, partitions, &mut row_places)?;
        places.fill(partitions.find(DELETIONS));
        for (row, place) in has_row.values().set_indices().zip(row_places) {
            places[row] = place;
        }
        partitions.add_keys(keys.len(), keys.value_data().len());

        let first = self.next_number.get();
        self.next_number.set(first + keys.len() as u64);
        let numbers: ArrayRef =
            Arc::new(UInt64Array::from_iter_values(first..self.next_number.get()));
        RecordBatch::try_from_iter_with_nullable([
            ("number", numbers, false),
            ("key", Arc::new(keys), false),
            ("row", Arc::new(rows), true),
        ])
        .map_err(text)
    }

    fn description(&self) -> Arc<str> {
        self.layout.description()
    }

    fn column_ids(&self) -> Vec<i32> {
        self.layout.column_ids()
    }

    fn mark(&mut self, step: Step, reading: u64) -> Option<Arc<str>> {
        if step == Step::Flush {
            return None;
        }

        self.layout.reading = Some((step, reading));
        let description = self.description();
        self.layout.reading = (step != Step::Close).then_some((Step::Begin, reading));
        (step == Step::Sweep || step == Step::Close && self.closes_readings).then_some(description)
    }
}

/// The number of the last change of each key in a bundle.
pub(super) struct LastChanges(BTreeMap<Vec<u8>, u64>);

impl LastChanges {
    pub fn of(contents: &Contents<'_>) -> Result<Self> {
        let mut cache = BlockCache::default();
        let mut last = BTreeMap::new();

        for mut pieces in contents.partitions.values().map(Vec::as_slice) {
            while !pieces.is_empty() {
                for (key, number) in numbered_keys(&cache.next_batch(contents, &mut pieces)?) {
                    let known = last.entry(key.to_vec()).or_insert(number);
                    *known = number.max(*known);
                }
            }
        }
        Ok(LastChanges(last))
    }

    /// Returns the rows that no later change replaces or deletes.
    pub fn surviving_rows(&self, changes: &RecordBatch) -> Result<RecordBatch> {
        let rows = changes["row"].as_struct();
        let survives = numbered_keys(changes)
            .enumerate()
            .map(|(row, (key, number))| rows.is_valid(row) && self.0.get(key) == Some(&number));
        select(rows, &BooleanArray::from(Vec::from_iter(survives)))
    }

    pub fn into_sorted_keys(self) -> Vec<Vec<u8>> {
        self.0.into_keys().collect()
    }
}

fn numbered_keys(changes: &RecordBatch) -> impl Iterator<Item = (&[u8], u64)> {
    let numbers = changes["number"].as_primitive::<UInt64Type>().values();
    changes["key"].as_binary::<i32>().iter().flatten().zip(numbers.iter().copied())
}

/// Returns some rows, none of which may be null.
fn select(rows: &StructArray, wanted: &BooleanArray) -> Result<RecordBatch> {
    Ok(filter(rows, wanted).map_err(Error::internal)?.as_struct().into())
}

fn text(error: impl ToString) -> String {
    error.to_string()
}
