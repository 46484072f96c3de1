//! Reads one value of a record, whichever form its format gives it.

use super::{Fields, debezium_times, exact};
use crate::row::cast::cast;
use crate::row::layout::{Column, Exactness, Notation, Rules, Typing, is_null_word};
use crate::row::time::{self, DAY_MICROS};
use crate::row::{Value, ValueResult, maps, nested, text, types};
use arrow::datatypes::DataType;
use serde::Deserialize;
use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use std::fmt;
use tidegate_connectors::format::text::Numbers;
use tidegate_connectors::late_type::{FRACTION_NAME, STRUCT_NAME, TIME_NAME};
use tidegate_connectors::narrow;

const INFERENCE_ADVICE: &str =
    "; the type comes from a sample of the first rows, so declare the columns with CREATE TABLE";

const SAMPLE_ADVICE: &str = "; without CREATE TABLE, the type comes from at most 100 files";
const DECIMAL_ADVICE: &str = "; without schemas, Debezium needs decimal.handling.mode=string";
const BARE_ADVICE: &str = "; if ';' separates its items, set 'csv.array-element-delimiter' = ';'";

/// Reads the value of one column.
#[derive(Clone, Copy)]
pub(super) struct Cell<'a> {
    pub column: &'a Column,
    pub rules: &'a Rules,
}

impl Cell<'_> {
    fn finish<E: Error>(self, value: ValueResult) -> Result<Value, E> {
        match value {
            Ok(value) => Ok(value),
            Err(_) if self.rules.ignores_errors => Ok(Value::Null),
            Err(reason) => Err(E::custom(reason + self.advice())),
        }
    }

    #[cold]
    fn advice(self) -> &'static str {
        let may_lack_schema = self.rules.is_from_debezium && self.rules.notation == Notation::Json;
        match self.column.data_type {
            _ if self.is_inferred() => INFERENCE_ADVICE,
            _ if self.is_sampled() => SAMPLE_ADVICE,
            DataType::Decimal128(..) if may_lack_schema => DECIMAL_ADVICE,
            _ => "",
        }
    }

    fn is_sampled(self) -> bool {
        self.rules.exactness == Exactness::Sampled
    }

    fn is_inferred(self) -> bool {
        self.rules.typing != Typing::Declared
    }

    pub fn has_fraction(self) -> bool {
        matches!(
            self.column.data_type,
            DataType::Float32 | DataType::Float64 | DataType::Decimal128(..)
        )
    }

    /// Returns `true` for a text that stands for `NULL` in CSV, whatever the type.
    #[inline(always)]
    pub fn may_be_null(self, text: &str) -> bool {
        text.is_empty() || self.rules.null_text.as_deref() == Some(text)
    }

    /// Reads the most common texts, which mean the same under all rules.
    #[inline(always)]
    fn of_plain_text(self, text: &str) -> Option<Value> {
        if self.may_be_null(text) {
            return None;
        }

        let may_round = || self.rules.exactness == Exactness::Rounding && !self.rules.has_exact_key;
        let has_digits = |most| text.len() <= most && !matches!(text.as_bytes(), [b'0', _, ..]);
        match &self.column.data_type {
            DataType::Utf8 => Some(text.into()),
            DataType::Int64 if has_digits(18) => time::number_of(text.as_bytes()).map(Value::Int),
            DataType::Int32 if has_digits(9) => time::number_of(text.as_bytes()).map(Value::Int),
            plain @ DataType::Timestamp(_, None) if may_round() => {
                Some(time::value_at(time::parse_plain(text)?, plain))
            }
            _ => None,
        }
    }

    #[inline(never)]
    fn of_any_text<E: Error>(self, text: &str) -> Result<Value, E> {
        let is_csv = self.rules.notation == Notation::Csv;
        if is_csv && self.may_be_null(text) {
            return Ok(Value::Null);
        }
        if let time @ DataType::Timestamp(..) = &self.column.data_type {
            if let Ok(number) = text.parse() {
                return self.visit_i64(number);
            }
            if self.rules.is_from_debezium
                && let Some(micros) = debezium_times::infinity(text)
            {
                return Ok(time::value_at(micros, time));
            }
        }
        if self.is_inferred() && self.would_cut(text) {
            return self.finish(Err(text::invalid(text, &self.column.data_type)));
        }

        if self.rules.has_exact_key
            && self.rules.key.contains(&self.column.name)
            && exact::is_rounded(text, &self.column.data_type)
        {
            return Err(E::custom(format_args!(
                "the key {}",
                exact::too_fine(text, &self.column.data_type)
            )));
        }

        self.finish(if is_csv {
            self.of_csv(text)
        } else {
            text::parse_field(text, &self.column.data_type).and_then(|value| {
                exact::check_text(text, self.column, self.rules.exactness).map(|()| value)
            })
        })
    }

    /// Reads a field of CSV, whose numbers may have a decimal comma and separators.
    fn of_csv(self, field: &str) -> ValueResult {
        let data_type = &self.column.data_type;
        let parse = |text: &str| text::parse_field(text, data_type);
        let parsed = if let Some(delimiter) = self.item_delimiter(field) {
            let null = self.rules.null_text.as_deref().unwrap_or_default();
            nested::split(field, data_type, delimiter, null)
                .ok_or_else(|| text::invalid(field, data_type))
        } else if self.rules.numbers.is_plain() || !data_type.is_numeric() {
            parse(field)
        } else {
            let number = self.rules.numbers.translate(field.trim());
            number
                .and_then(|number| parse(&number).ok())
                .ok_or_else(|| text::invalid(field, data_type))
        };

        match parsed {
            Err(_) if is_null_word(field) => Ok(Value::Null),
            Err(reason) if data_type.is_numeric() => {
                let advice = Numbers::advice(field.trim(), |number| parse(number).is_ok());
                let is_replacement = !advice.is_empty() && !self.rules.numbers.is_plain();
                Err(reason + &advice + if is_replacement { " instead" } else { "" })
            }
            Err(reason)
                if self.may_be_bare()
                    && self.item_delimiter(field).is_none()
                    && field.contains(';') =>
            {
                Err(reason + BARE_ADVICE)
            }
            parsed => parsed,
        }
    }

    /// Returns `true` if the column's type has a form in Flink's CSV, which lacks brackets.
    fn may_be_bare(self) -> bool {
        self.column.data_type.is_nested() && !maps::is_map(&self.column.data_type)
    }

    /// Returns the text between the items of a field in Flink's form. Without the option, only brackets tell the forms apart.
    fn item_delimiter(&self, field: &str) -> Option<&str> {
        let data_type = &self.column.data_type;
        if !self.may_be_bare() {
            return None;
        }

        let is_bare = !nested::has_bracket(field, data_type) && !is_null_word(field);
        self.rules.item_delimiter.as_deref().or(is_bare.then_some(";"))
    }

    fn of_integer(self, number: i64) -> ValueResult {
        let data_type = &self.column.data_type;
        if self.is_sampled() {
            exact::check_integer(number, data_type)?;
        }

        let micros = match data_type {
            time if time.is_temporal() && self.is_inferred() => None,
            DataType::Timestamp(..) if self.rules.is_from_debezium => {
                Some(debezium_times::timestamp(number, self.column, self.rules.debezium_unit))
            }
            DataType::Timestamp(..) => Some(number.saturating_mul(1000)),
            DataType::Time32(_) if self.rules.is_from_debezium => {
                debezium_times::time_of_day(number, self.column)
            }
            DataType::Date32 => Some(number.saturating_mul(DAY_MICROS)),
            other => return cast(&Value::Int(number), &DataType::Int64, other),
        };

        match micros.map(time::checked) {
            Some(Ok(micros)) => Ok(time::value_at(micros, data_type)),
            _ => Err(text::invalid(&number.to_string(), data_type)),
        }
    }

    /// Returns `true` if the type that the first rows have suggested would lose a part of this text.
    fn would_cut(self, text: &str) -> bool {
        let word = text.trim_ascii();
        match &self.column.data_type {
            DataType::Date32 => exact::has_time_of_day(word),
            number if number.is_numeric() => text::is_code(word),
            _ => false,
        }
    }

    fn of_entries<'de, A: MapAccess<'de>>(
        self,
        [keys, values]: &[Column; 2],
        mut entries: A,
    ) -> Result<Value, A::Error> {
        let mut pairs = Vec::new();
        while let Some(key) = entries.next_key_seed(MapKey(Cell { column: keys, ..self }))? {
            pairs.push((key, entries.next_value_seed(Cell { column: values, ..self })?));
        }
        Ok(maps::from_pairs(pairs))
    }

    /// Keeps a record or list as JSON, if the column is text.
    fn of_nested<'de, D: Deserializer<'de>>(self, input: D) -> Result<Value, D::Error> {
        let json = serde_json::Value::deserialize(input)?;
        self.visit_str(&json.to_string())
    }
}

/// Reads the key of a map, which most formats have as text whatever its type.
struct MapKey<'a>(Cell<'a>);

impl<'de> DeserializeSeed<'de> for MapKey<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, input: D) -> Result<Value, D::Error> {
        if self.0.column.data_type.is_temporal() {
            input.deserialize_str(self.0)
        } else {
            input.deserialize_any(self.0)
        }
    }
}

impl<'de> DeserializeSeed<'de> for Cell<'_> {
    type Value = Value;

    #[inline(always)]
    fn deserialize<D: Deserializer<'de>>(self, input: D) -> Result<Value, D::Error> {
        match self.rules.notation {
            Notation::Csv if self.has_fraction() => {
                input.deserialize_newtype_struct(FRACTION_NAME, self)
            }
            Notation::Csv => input.deserialize_str(self),
            _ => input.deserialize_option(self),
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
            (map, Some(_)) if maps::is_map(map) => input.deserialize_map(self),
            (DataType::List(_), _) => input.deserialize_seq(self),
            // Otherwise a time in another file would arrive as its bare count, and a decimal as a rounded float.
            (number, _) if self.is_sampled() && number.is_numeric() => input.deserialize_str(self),
            (DataType::Boolean, _) => input.deserialize_bool(self),
            // A format would make the number 501 of the text "00501".
            (DataType::Int64 | DataType::Float64, _) if self.is_inferred() => {
                input.deserialize_any(self)
            }
            (DataType::Float32 | DataType::Float64, _) => input.deserialize_f64(self),
            (whole, _) if whole.is_integer() && !self.rules.ignores_errors => {
                input.deserialize_i64(self)
            }
            // As a float, it would lose digits.
            (DataType::Decimal128(..), _) if is_json => {
                self.visit_str(Box::<RawValue>::deserialize(input)?.get().trim_matches('"'))
            }
            (DataType::Utf8, _) => input.deserialize_str(self),
            (time, _) if time.is_temporal() && self.rules.has_schema => input.deserialize_str(self),
            // A message may bring its schema along, and the name of a folder has its own rules.
            (time, _) if time.is_temporal() && is_json => {
                input.deserialize_newtype_struct(TIME_NAME, self)
            }
            (DataType::Date32 | DataType::Timestamp(..), _)
                if self.rules.exactness != Exactness::Rounding =>
            {
                input.deserialize_newtype_struct(TIME_NAME, self)
            }
            // Base64 may look like a number, as in the hash of a store.
            (DataType::Binary, _) if is_json && !self.rules.has_schema => {
                input.deserialize_str(self)
            }
            _ if is_json => input.deserialize_any(self),
            (DataType::Binary, _) => input.deserialize_bytes(self),
            // Formats with a schema give a time as text, whatever its unit.
            _ => input.deserialize_str(self),
        }
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, input: D) -> Result<Value, D::Error> {
        match self.rules.notation {
            Notation::Json => input.deserialize_any(self),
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
            Ok(value.into())
        } else {
            self.visit_str(&value.to_string())
        }
    }

    #[inline]
    fn visit_i64<E: Error>(self, number: i64) -> Result<Value, E> {
        match self.column.data_type {
            DataType::Int64 => Ok(Value::Int(number)),
            DataType::Int32 if i32::try_from(number).is_ok() => Ok(Value::Int(number)),
            _ => self.finish(self.of_integer(number)),
        }
    }

    #[inline]
    fn visit_u64<E: Error>(self, number: u64) -> Result<Value, E> {
        self.visit_i128(number.into())
    }

    #[inline]
    fn visit_i128<E: Error>(self, number: i128) -> Result<Value, E> {
        i64::try_from(number)
            .map_or_else(|_| self.visit_str(&number.to_string()), |number| self.visit_i64(number))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Value, E> {
        match &self.column.data_type {
            DataType::Float32 if narrow::<E>(number).is_err() => {
                self.finish(Err(text::invalid(&format!("{number:e}"), &DataType::Float32)))
            }
            DataType::Float32 if self.is_sampled() && !exact::is_single(number) => {
                self.finish(Err(exact::too_fine(&format!("{number:?}"), &DataType::Float32)))
            }
            DataType::Decimal128(_, scale) if self.rules.exactness != Exactness::Rounding => {
                self.visit_str(&exact::text_of_float(number, *scale))
            }
            float if float.is_floating() => {
                self.finish(cast(&number.into(), &DataType::Float64, float))
            }
            _ => self.visit_str(&format!("{number:?}")),
        }
    }

    #[inline]
    fn visit_str<E: Error>(self, text: &str) -> Result<Value, E> {
        self.of_plain_text(text).map_or_else(|| self.of_any_text(text), Ok)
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
            (DataType::Struct(_), Some(parts)) => {
                Ok(Value::list(Fields(parts).visit_map(fields)?.values))
            }
            _ if let Some(parts) = self.column.of_map() => self.of_entries(parts, fields),
            _ => self.of_nested(MapAccessDeserializer::new(fields)),
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Value, A::Error> {
        // Version 0.1.1 wrote bytes like this in 'json-confluent'.
        if self.column.data_type == DataType::Binary {
            return Ok(Vec::<u8>::deserialize(SeqAccessDeserializer::new(list))?[..].into());
        }
        let (DataType::List(_), Some(parts)) =
            (&self.column.data_type, self.column.parts.filter(|_| self.column.of_map().is_none()))
        else {
            return self.of_nested(SeqAccessDeserializer::new(list));
        };

        let mut items = Vec::new();
        while let Some(item) = list.next_element_seed(Cell { column: &parts.columns[0], ..self })? {
            items.push(item);
        }
        Ok(Value::list(items))
    }
}
