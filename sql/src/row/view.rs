//! Rows and keys with the names of their columns.

use super::text::{self, Style};
use super::{RowChange, Value};
use arrow::datatypes::{Field, FieldRef, Fields};
use std::any::Any;
use std::collections::HashSet;
use tidegate::operator::Either;
use tidegate_engine::observe::RecordView;

/// Shows the rows between two steps.
#[derive(Clone, Debug)]
pub struct RowView {
    pub columns: Fields,
    /// The number of first columns that are the key.
    pub keys: usize,
    /// The number of first columns that are not part of the result.
    pub skipped: usize,
    /// `true` if there are [summaries](RowChange::summary) among the rows.
    pub has_summaries: bool,
}

impl RowView {
    /// Returns the names of the columns, each once.
    pub fn names(&self) -> String {
        each_once(self.columns[self.skipped..].iter().map(|column| column.name().clone()))
    }

    /// Returns a text such as `+I shop: 'north', total: 12`.
    #[cold]
    pub fn show(&self, change: &RowChange) -> String {
        if self.has_summaries
            && let Some((rows, _)) = change.as_summary()
        {
            return format!("totals of {rows} rows; {}", named(&self.columns, change.row()));
        }

        let columns = &self.columns[self.skipped..];
        let show = |(sign, row): (&str, &[Value])| {
            format!("{sign} {}", named(columns, row.get(self.skipped..).unwrap_or_default()))
        };
        change.versions().map(show).collect::<Vec<_>>().join("\n")
    }
}

impl RecordView for RowView {
    fn record(&self, record: &dyn Any) -> Option<String> {
        change_in(record).map(|change| self.show(change))
    }

    fn key(&self, record: &dyn Any) -> Option<String> {
        let change = change_in(record).filter(|_| self.keys > 0)?;
        Some(named(&self.columns[..self.keys], change.row()))
    }
}

fn change_in(record: &dyn Any) -> Option<&RowChange> {
    match record.downcast_ref::<Either<RowChange, RowChange>>() {
        Some(Either::First(change) | Either::Second(change)) => Some(change),
        None => record.downcast_ref(),
    }
}

pub fn named(columns: &[FieldRef], values: &[Value]) -> String {
    let cells = columns.iter().zip(values);
    each_once(cells.map(|(column, value)| format!("{}: {}", column.name(), literal(value, column))))
}

/// Joins texts without repeating any, because a key is often among the other columns, too.
fn each_once(texts: impl Iterator<Item = String>) -> String {
    let mut seen = HashSet::new();
    texts.filter(|text| seen.insert(text.clone())).collect::<Vec<_>>().join(", ")
}

/// Quotes show the spaces around a text, and tell `'NULL'` from `NULL`.
fn literal(value: &Value, column: &Field) -> String {
    match value {
        Value::Text(text) => format!("'{}'", text.replace('\'', "''")),
        other => text::show(other, column.data_type(), Style::Output),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::datatypes::DataType;

    #[test]
    fn a_summary_is_not_shown_as_an_update() {
        let columns = ["shop", "cents"].map(|name| Field::new(name, DataType::Int64, true));
        let view =
            RowView { columns: columns.to_vec().into(), keys: 1, skipped: 0, has_summaries: true };

        let summary = RowChange::summary(&[Value::Int(7)], 12, &[]);
        assert_eq!(view.show(&summary), "totals of 12 rows; shop: 7");
    }
}
