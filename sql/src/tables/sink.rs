//! Turns the rows of a query into the records of a table.

use super::connector::Writing;
use super::format::Format;
use super::{Rows, Table};
use crate::row::layout::{Layout, Rules, TableRow};
use crate::row::{Row, RowChange, Value, types};
use arrow::datatypes::{DataType, FieldRef, Fields};
use tidegate::prelude::*;

impl Table {
    fn written(&self) -> Vec<usize> {
        let is_virtual = |column| {
            self.metadata.iter().any(|metadata| metadata.column == column && metadata.is_virtual)
        };
        (0..self.columns.len()).filter(|column| !is_virtual(*column)).collect()
    }

    pub fn fields(&self, columns: &[usize]) -> Fields {
        columns.iter().map(|column| self.columns[*column].clone()).collect()
    }

    /// Returns a column with the type in which a format writes it.
    fn written_field(&self, column: usize, rules: &Rules) -> FieldRef {
        let times = if rules.marks_instants { &self.declared_times[..] } else { &[] };
        types::with_marks(&self.columns[column], times).into()
    }

    /// Returns the columns for which an `INSERT` has values.
    pub fn written_columns(&self) -> Fields {
        self.written().into_iter().map(|column| self.query_columns[column].clone()).collect()
    }

    /// Returns the places of the primary key among those.
    pub fn written_key(&self) -> Vec<usize> {
        self.key.iter().filter_map(|column| self.written_index(*column)).collect()
    }

    pub(super) fn written_index(&self, column: usize) -> Option<usize> {
        self.written().iter().position(|written| *written == column)
    }

    /// Describes records with some of the columns, from rows that start with `skipped` other values.
    pub(super) fn written_layout(
        &self,
        columns: &[usize],
        skipped: usize,
        rules: &Rules,
    ) -> &'static Layout {
        let place = |column: &usize| {
            (
                self.written_field(*column, rules),
                self.written_index(*column).map(|index| skipped + index),
            )
        };
        Layout::new(&columns.iter().map(place).collect::<Vec<_>>(), 0, rules)
    }

    /// Returns the layout of Debezium's envelopes, and the rows for it. As in Flink, an update is a deletion and an insertion.
    pub(super) fn envelopes(
        &self,
        rows: Rows,
        format: &Format,
        skipped: usize,
    ) -> (&'static Layout, Rows) {
        let physical = self.physical();
        let row_type = DataType::Struct(
            physical.iter().map(|column| self.written_field(*column, &format.rules)).collect(),
        );
        let parts = [("before", row_type.clone()), ("after", row_type), ("op", DataType::Utf8)];
        let fields = parts
            .into_iter()
            .zip(skipped + self.written().len()..)
            .map(|((name, part), index)| (types::column(name, part).into(), Some(index)));

        // The envelope follows the row, from which a message still takes its key.
        let places: Vec<_> =
            physical.iter().filter_map(|column| self.written_index(*column)).collect();
        let wrap = move |row: Row, is_new: bool| {
            let content = Value::list(places.iter().map(|index| row[skipped + *index].clone()));
            let envelope = if is_new {
                [Value::Null, content, "c".into()]
            } else {
                [content, Value::Null, "d".into()]
            };
            RowChange::insert(row.into_iter().chain(envelope).collect())
        };

        let rows = rows.flat_map(move |change| {
            change
                .before
                .map(|row| wrap(row, false))
                .into_iter()
                .chain(change.after.map(|row| wrap(row, true)))
        });
        (Layout::new(&fields.collect::<Vec<_>>(), 0, &format.rules), rows.hidden().boxed())
    }
}

/// Returns the records for a sink that only takes new rows.
pub(super) fn records(rows: Rows, layout: &'static Layout) -> DataStream<TableRow> {
    rows.filter_map(move |change| Some(layout.row(change.after?))).hidden().boxed()
}

/// Returns the changes for a sink that finds the key of each in its rows.
pub(super) fn changes(rows: Rows, layout: &'static Layout) -> DataStream<Change<(), TableRow>> {
    let changes = rows.map(move |change| {
        let [before, after] = [change.before, change.after].map(|row| Some(layout.row(row?)));
        Change { key: (), before, after }
    });
    changes.hidden().boxed()
}

/// Returns the changes for a store: each has the columns of the primary key as its key, and `columns` in its new row.
pub(super) fn upserts(
    writing: Writing<'_>,
    columns: &[usize],
    rules: &Rules,
) -> DataStream<Change<TableRow, TableRow>> {
    let Writing { table, rows, skipped, .. } = writing;
    // Without its nulls, a key would have the parts of another one.
    let of_key = Rules { omits_nulls: false, marks_instants: false, ..rules.clone() };
    let key = table.written_layout(&table.key, skipped, &of_key);
    let layout = table.written_layout(columns, skipped, rules);

    let changes = rows.map(move |change| Change {
        key: key.row(change.row().iter().cloned().map(Value::without_negative_zero).collect()),
        before: None,
        after: change.after.map(|row| layout.row(row)),
    });
    changes.hidden().boxed()
}
