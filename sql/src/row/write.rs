//! Writes a row in any format, as a struct with the columns of its [`Layout`].

use super::layout::{Column, Layout, Notation, NullKeys, Rules, TableRow};
use super::text::{self, Style};
use super::{Value, maps, nested, zones};
use arrow::datatypes::{DataType, TimeUnit};
use serde::ser::{Error, Serialize, SerializeMap, SerializeStruct, Serializer};
use serde_json::value::RawValue;
use tidegate::prelude::Timestamp;

impl Serialize for TableRow {
    fn serialize<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        write_fields(self.layout, &self.values, output)
    }
}

impl Layout {
    /// Appends a row as JSON, and needs no copy of it.
    pub fn write_json(&self, values: &[Value], out: &mut Vec<u8>) -> serde_json::Result<()> {
        tidegate_connectors::write_json(&BorrowedRow(self, values), out).map(drop)
    }
}

/// A [`TableRow`] that doesn't own its values.
struct BorrowedRow<'a>(&'a Layout, &'a [Value]);

impl Serialize for BorrowedRow<'_> {
    fn serialize<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        write_fields(self.0, self.1, output)
    }
}

fn write_fields<S: Serializer>(
    layout: &Layout,
    values: &[Value],
    output: S,
) -> Result<S::Ok, S::Error> {
    let Layout { names, columns, rules, .. } = layout;
    let mut fields = output.serialize_struct("Row", names.len())?;

    for (name, column) in names.iter().zip(columns) {
        let value = column.index.map_or(Value::NULL, |index| &values[index]);
        if !(rules.omits_nulls && value.is_null()) {
            fields.serialize_field(name, &Cell { value, column, rules })?;
        }
    }
    fields.end()
}

/// Only Arrow has keys that are not text.
fn write_map<S: Serializer>(
    map: &Value,
    [keys, values]: &[Column; 2],
    rules: &Rules,
    output: S,
) -> Result<S::Ok, S::Error> {
    let kept =
        || maps::pairs(map).filter(|(key, _)| !key.is_null() || rules.null_keys != NullKeys::Drop);
    let mut entries = output.serialize_map(Some(kept().count()))?;
    for (key, value) in kept() {
        let value = Cell { value, column: values, rules };
        match key {
            Value::Null if let NullKeys::Literal(text) = &rules.null_keys => {
                entries.serialize_entry(text, &value)?
            }
            Value::Null => {
                return Err(S::Error::custom("a key of a map is NULL; replace it with COALESCE"));
            }
            _ if rules.notation == Notation::Arrow => {
                entries.serialize_entry(&Cell { value: key, column: keys, rules }, &value)?
            }
            _ => {
                entries.serialize_entry(&text::show(key, &keys.data_type, Style::Output), &value)?
            }
        }
    }
    entries.end()
}

/// One value, with all that decides how it is written.
struct Cell<'a> {
    value: &'a Value,
    column: &'a Column,
    rules: &'a Rules,
}

impl Serialize for Cell<'_> {
    fn serialize<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        let Cell { value, column, rules } = *self;
        let as_text = || text::show(value, &column.data_type, Style::Output);

        match (value, &column.data_type, rules.notation) {
            (Value::Null, ..) => rules.null_text.serialize(output),
            (Value::Bool(value), ..) => output.serialize_bool((*value).into()),
            (Value::Int(number), ..) => output.serialize_i64(*number),
            (Value::Text(text), ..) => output.serialize_str(text),
            (Value::Time(_) | Value::Micros(_), _, Notation::Json) if rules.has_iso_times => {
                output.serialize_str(&as_text().replace(' ', "T"))
            }
            (Value::List(items), data_type, Notation::Csv)
                if let Some(delimiter) = &rules.item_delimiter
                    && !maps::is_map(data_type) =>
            {
                let null = rules.null_text.as_deref().unwrap_or_default();
                let joined = nested::join(items, data_type, delimiter, null);
                output.serialize_str(&joined.map_err(S::Error::custom)?)
            }
            (_, _, Notation::Csv) => output.serialize_str(&as_text()),
            (Value::Float(number), _, Notation::Json) if !number.get().is_finite() => {
                output.serialize_str(&as_text())
            }
            (Value::Float(number), DataType::Float32, _) => {
                output.serialize_f32(number.get() as f32)
            }
            (Value::Float(number), ..) => output.serialize_f64(number.get()),
            (Value::Decimal(_), _, Notation::Json) => {
                RawValue::from_string(as_text()).map_err(S::Error::custom)?.serialize(output)
            }
            // Formats with a schema recognise the type, and convert it to their unit.
            (Value::Time(millis), DataType::Timestamp(..), Notation::Typed) => {
                output.serialize_some(&Timestamp(*millis))
            }
            (Value::Micros(_), _, Notation::Typed) => output
                .serialize_str(&(as_text().trim_end_matches('Z').replace(' ', "T") + zones::UTC)),
            (_, DataType::Timestamp(TimeUnit::Microsecond, _), Notation::Arrow) => {
                output.serialize_i64(value.micros())
            }
            (_, DataType::Timestamp(..), Notation::Arrow) => output.serialize_i64(value.int()),
            (Value::Bytes(bytes), _, Notation::Typed | Notation::Arrow) => {
                output.serialize_bytes(bytes)
            }
            (Value::List(values), DataType::Struct(_), _) if let Some(parts) = column.parts => {
                write_fields(parts, values, output)
            }
            (Value::List(_), ..) if let Some(parts) = column.of_map() => {
                write_map(value, parts, rules, output)
            }
            (Value::List(items), ..) if let Some(parts) = column.parts => {
                output.collect_seq(items.iter().map(|value| Cell {
                    value,
                    column: &parts.columns[0],
                    rules,
                }))
            }
            _ => output.serialize_str(&as_text()),
        }
    }
}
