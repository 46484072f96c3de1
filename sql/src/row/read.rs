//! Reads a row from any format, with the columns of the [`Layout`] that is in force.

use super::cast::cast;
use super::layout::{Column, Layout, Notation, Rules, TableRow, is_null_word};
use super::time::{self, DAY_MILLIS};
use super::{Outcome, Value, text, types};
use arrow::datatypes::DataType;
use serde::Deserialize;
use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use std::any::Any;
use std::fmt;
use std::sync::LazyLock;
use tidegate_connectors::late_type::{LateType, STRUCT_NAME};

impl<'de> Deserialize<'de> for TableRow {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        static UNKNOWN: LazyLock<&Layout> = LazyLock::new(|| Layout::whole(&[], &Rules::default()));

        let description: &dyn Any = LateType::current().0;
        match description.downcast_ref::<Layout>() {
            Some(layout) => Ok(layout
                .row(input.deserialize_struct(STRUCT_NAME, layout.names, Fields(layout))?.into())),
            // A connector only asks what kind of record this is.
            None => Ok(UNKNOWN.row(input.deserialize_map(Fields(&UNKNOWN))?.into())),
        }
    }
}

struct Fields<'a>(&'a Layout);

impl<'de> Visitor<'de> for Fields<'_> {
    type Value = Vec<Value>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a record with named fields")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Vec<Value>, A::Error> {
        let Layout { names, columns, width, rules } = self.0;
        let mut row = Vec::from_iter((0..*width).map(|_| Value::Null));
        let mut expected = 0;

        while let Some(found) = fields.next_key_seed(Name { names, expected })? {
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
}

/// Finds the position of a field. Most records have theirs in the order of the columns.
struct Name {
    names: &'static [&'static str],
    expected: usize,
}

impl<'de> DeserializeSeed<'de> for Name {
    type Value = Option<usize>;

    fn deserialize<D: Deserializer<'de>>(self, input: D) -> Result<Self::Value, D::Error> {
        input.deserialize_identifier(self)
    }
}

impl Visitor<'_> for Name {
    type Value = Option<usize>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the name of a field")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Self::Value, E> {
        if self.names.get(self.expected) == Some(&name) {
            return Ok(Some(self.expected));
        }
        Ok(self.names.iter().position(|known| *known == name))
    }
}

#[derive(Clone, Copy)]
struct Cell<'a> {
    column: &'a Column,
    rules: &'a Rules,
}

impl Cell<'_> {
    fn finish<E: Error>(self, value: Outcome) -> Result<Value, E> {
        match value {
            Ok(value) => Ok(value),
            Err(_) if self.rules.ignores_errors => Ok(Value::Null),
            Err(reason) => Err(E::custom(format_args!("{reason}{}", self.rules.advice))),
        }
    }

    fn of_integer(self, number: i64) -> Outcome {
        match &self.column.data_type {
            DataType::Int64 => Ok(Value::Int(number)),
            DataType::Timestamp(..) => time::checked(number).map(Value::Time),
            DataType::Date32 => time::checked(number.saturating_mul(DAY_MILLIS)).map(Value::Time),
            other => cast(&Value::Int(number), &DataType::Int64, other),
        }
    }

    /// Keeps a record or list as JSON, if the column is text.
    fn of_nested<'de, D: Deserializer<'de>>(self, input: D) -> Result<Value, D::Error> {
        let json = serde_json::Value::deserialize(input)?;
        self.visit_str(&json.to_string())
    }
}

impl<'de> DeserializeSeed<'de> for Cell<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, input: D) -> Result<Value, D::Error> {
        match self.rules.notation {
            Notation::Csv => input.deserialize_str(self),
            Notation::Json | Notation::Typed => input.deserialize_option(self),
        }
    }
}

impl<'de> Visitor<'de> for Cell<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&types::name(&self.column.data_type))
    }

    fn visit_some<D: Deserializer<'de>>(self, input: D) -> Result<Value, D::Error> {
        let is_json = self.rules.notation == Notation::Json;
        match (&self.column.data_type, self.column.parts) {
            (DataType::Struct(_), Some(parts)) => {
                input.deserialize_struct(STRUCT_NAME, parts.names, self)
            }
            (DataType::List(_), _) => input.deserialize_seq(self),
            (DataType::Boolean, _) => input.deserialize_bool(self),
            (DataType::Float32 | DataType::Float64, _) => input.deserialize_f64(self),
            (whole, _) if whole.is_integer() && !self.rules.ignores_errors => {
                input.deserialize_i64(self)
            }
            // As a float, it would lose digits.
            (DataType::Decimal128(..), _) if is_json => {
                self.visit_str(Box::<RawValue>::deserialize(input)?.get().trim_matches('"'))
            }
            (DataType::Utf8, _) => input.deserialize_str(self),
            _ if is_json => input.deserialize_any(self),
            (DataType::Binary, _) => input.deserialize_bytes(self),
            // Formats with a schema give a time as text, whatever its unit.
            _ => input.deserialize_str(self),
        }
    }

    fn visit_none<E: Error>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_unit<E: Error>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Value, E> {
        if self.column.data_type == DataType::Boolean {
            Ok(Value::Bool(value))
        } else {
            self.visit_str(&value.to_string())
        }
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Value, E> {
        self.finish(self.of_integer(number))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Value, E> {
        self.visit_i128(number.into())
    }

    fn visit_i128<E: Error>(self, number: i128) -> Result<Value, E> {
        i64::try_from(number)
            .map_or_else(|_| self.visit_str(&number.to_string()), |number| self.visit_i64(number))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Value, E> {
        match &self.column.data_type {
            float if float.is_floating() => {
                self.finish(cast(&number.into(), &DataType::Float64, float))
            }
            _ => self.visit_str(&format!("{number:?}")),
        }
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Value, E> {
        let is_csv = self.rules.notation == Notation::Csv;
        if is_csv && (text.is_empty() || self.rules.null_text.as_deref() == Some(text)) {
            return Ok(Value::Null);
        }
        if let DataType::Timestamp(..) = self.column.data_type
            && let Ok(millis) = text.parse()
        {
            return self.visit_i64(millis);
        }

        match text::parse(text, &self.column.data_type) {
            Err(_) if is_csv && is_null_word(text) => Ok(Value::Null),
            parsed => self.finish(parsed),
        }
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Value, E> {
        match str::from_utf8(bytes) {
            _ if self.column.data_type == DataType::Binary => Ok(bytes.into()),
            Ok(text) => self.visit_str(text),
            Err(_) => self.finish(Err("it is not UTF-8 text".to_owned())),
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<Value, A::Error> {
        match (&self.column.data_type, self.column.parts) {
            (DataType::Struct(_), Some(parts)) => Fields(parts).visit_map(fields).map(Value::list),
            _ => self.of_nested(MapAccessDeserializer::new(fields)),
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Value, A::Error> {
        let (DataType::List(_), Some(parts)) = (&self.column.data_type, self.column.parts) else {
            return self.of_nested(SeqAccessDeserializer::new(list));
        };

        let mut items = Vec::new();
        while let Some(item) = list.next_element_seed(Cell { column: &parts.columns[0], ..self })? {
            items.push(item);
        }
        Ok(Value::list(items))
    }
}
