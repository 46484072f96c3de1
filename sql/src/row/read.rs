//! Reads a row from any format, with the columns of the [`Layout`] that is in force.

mod cell;
mod csv_columns;
mod debezium_times;
mod exact;
#[cfg(test)]
mod tests;

use super::layout::{Column, KeyRow, Layout, Notation, TableRow, Typing};
use super::{Row, text};
use cell::Cell;
use serde::Deserialize;
use serde::de::{
    DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Unexpected, Visitor,
};
use std::fmt;
use std::marker::PhantomData;
use tidegate_connectors::late_type::STRUCT_NAME;

impl<'de> Deserialize<'de> for TableRow {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        read_record(input, Fields)
    }
}

impl<'de> Deserialize<'de> for KeyRow {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        read_record(input, KeyFields)
    }
}

fn read_record<'de, D: Deserializer<'de>, V: Visitor<'de>>(
    input: D,
    visitor: fn(&'static Layout) -> V,
) -> Result<V::Value, D::Error> {
    match Layout::current() {
        Some(layout) => input.deserialize_struct(STRUCT_NAME, layout.names, visitor(layout)),
        // A connector only asks what kind of record this is.
        None => input.deserialize_map(WithoutColumns(PhantomData)),
    }
}

/// Refuses a record on a thread that doesn't know the columns of its table.
struct WithoutColumns<T>(PhantomData<T>);

impl<'de, T> Visitor<'de> for WithoutColumns<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a row")
    }

    fn visit_map<A: MapAccess<'de>>(self, _: A) -> Result<T, A::Error> {
        Err(Error::custom(
            "this thread doesn't know the columns of a TableRow; send its bytes to the source or lookup, and read it there",
        ))
    }
}

/// Reads the fields of a record into a row. `see` gets the name of each, and its position in the layout if it has one.
#[inline]
fn read_fields<'de, A: MapAccess<'de>>(
    layout: &Layout,
    mut fields: A,
    mut see: impl FnMut(&str, Option<usize>),
) -> Result<Row, A::Error> {
    let Layout { names, columns, rules, .. } = layout;
    let mut row = layout.nulls();
    let mut expected = 0;

    while let Some(found) = fields.next_key_seed(Name { names, expected, see: &mut see })? {
        expected = found.map_or(expected, |position| position + 1);
        match found.map(|position| &columns[position]) {
            Some(column @ Column { index: Some(index), .. }) => {
                row[*index] = fields.next_value_seed(Cell { column, rules })?
            }
            _ => _ = fields.next_value::<IgnoredAny>()?,
        }
    }
    Ok(row)
}

fn read_all_fields<'de, A: MapAccess<'de>>(layout: &Layout, fields: A) -> Result<Row, A::Error> {
    let mut lacking = vec![true; layout.names.len()];
    let row = read_fields(layout, fields, |_, position| {
        position.into_iter().for_each(|position| lacking[position] = false)
    })?;

    match lacking.iter().position(|lacks| *lacks) {
        Some(position) => Err(Error::missing_field(layout.names[position])),
        None => Ok(row),
    }
}

/// Visits a record.
struct Fields(&'static Layout);

impl<'de> Visitor<'de> for Fields {
    type Value = TableRow;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a record with named fields")
    }

    /// Reads a row of a CSV file that is known to have all columns in their order.
    #[inline]
    fn visit_seq<A: SeqAccess<'de>>(self, mut fields: A) -> Result<TableRow, A::Error> {
        let Layout { columns, rules, .. } = self.0;
        if rules.notation != Notation::Csv {
            return Err(Error::invalid_type(Unexpected::Seq, &self));
        }

        let mut row = self.0.nulls();
        for column in columns {
            match column.index {
                Some(index) => {
                    row[index] =
                        fields.next_element_seed(Cell { column, rules })?.unwrap_or_default()
                }
                None => _ = fields.next_element::<IgnoredAny>()?,
            }
        }
        Ok(self.0.row(row))
    }

    fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<TableRow, A::Error> {
        let layout = self.0;
        if layout.rules.requires_fields {
            return Ok(layout.row(read_all_fields(layout, fields)?));
        }

        let is_checked = layout.rules.typing != Typing::Declared && !layout.warning.is_completed();
        if !is_checked {
            return Ok(layout.row(read_fields(layout, fields, |_, _| {})?));
        }

        // One bit for each of the first columns, so that checking a record allocates nothing.
        let mut seen = 0_u128;
        let mut has_fields = false;
        let row = read_fields(layout, fields, |name, position| {
            has_fields = true;
            match position {
                Some(position) => seen |= 1_u128.unbounded_shl(position as u32),
                None => warn_of_new_field(layout, name),
            }
        })?;

        // A record without fields is only a question of the connector.
        let is_row_of_csv = has_fields && layout.rules.notation == Notation::Csv;
        let first_unseen = seen.trailing_ones() as usize;
        if is_row_of_csv
            && seen != u128::MAX
            && let Some(name) = layout.names.get(first_unseen)
        {
            layout.warning.call_once(|| {
                tracing::warn!(
                    "a file lacks the column '{}', which is NULL in its rows; compare the headers of the files",
                    text::printable(name)
                );
            });
        }
        Ok(layout.row(row))
    }
}

#[cold]
fn warn_of_new_field(layout: &Layout, name: &str) {
    if layout.rules.typing == Typing::InferredAndWhole {
        layout.warning.call_once(|| {
            tracing::warn!(
                "the field '{:.80}' is left out, because the rows that were sampled lack it; declare the columns with CREATE TABLE",
                text::printable(name)
            );
        });
    }
}

/// Visits the key of a change.
struct KeyFields(&'static Layout);

impl<'de> Visitor<'de> for KeyFields {
    type Value = KeyRow;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a key with named fields")
    }

    fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<KeyRow, A::Error> {
        let mut found = Vec::new();
        let values = read_fields(self.0, fields, |name, _| found.push(name.to_owned()))?;

        let declared = &self.0.rules.key;
        let is_whole = declared.iter().all(|column| found.contains(column));
        let mismatch = (!is_whole).then(|| {
            format!(
                "the key of this change is ({}), and the table's PRIMARY KEY is ({}), so deletions would miss their rows; \
                 declare the key that the source has",
                text::printable(&found.join(", ")),
                declared.join(", ")
            )
        });
        match mismatch {
            // The source tries the row of a change first, and then the key of its message.
            Some(mismatch) if self.0.rules.has_key_apart => Err(Error::custom(mismatch)),
            mismatch => Ok(KeyRow { values, mismatch }),
        }
    }
}

/// Finds the position of a field. Most records have theirs in the order of the columns.
struct Name<F> {
    names: &'static [&'static str],
    expected: usize,
    see: F,
}

impl<'de, F: FnMut(&str, Option<usize>)> DeserializeSeed<'de> for Name<F> {
    type Value = Option<usize>;

    #[inline]
    fn deserialize<D: Deserializer<'de>>(self, input: D) -> Result<Self::Value, D::Error> {
        input.deserialize_identifier(self)
    }
}

impl<F: FnMut(&str, Option<usize>)> Visitor<'_> for Name<F> {
    type Value = Option<usize>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the name of a field")
    }

    #[inline]
    fn visit_str<E: Error>(mut self, name: &str) -> Result<Self::Value, E> {
        let position = if self.names.get(self.expected) == Some(&name) {
            Some(self.expected)
        } else {
            self.names.iter().position(|known| *known == name)
        };
        (self.see)(name, position);
        Ok(position)
    }
}
