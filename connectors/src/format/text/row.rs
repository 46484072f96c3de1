//! Deserializes a row of text fields: as a struct by the names of its columns, or as a sequence.

mod field;

use super::infer::{Column, Guess, Shown};
use super::notation::Notation;
use super::row_error::RowError;
use field::{Field, NAME};
use serde::de::value::SeqAccessDeserializer;
use serde::de::{DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde::forward_to_deserialize_any;
use std::cell::Cell;

/// One row.
#[derive(Clone, Copy)]
pub(super) struct Row<'a> {
    /// The names of the columns.
    pub(super) names: &'a [String],
    pub(super) text: &'a str,
    /// The beginning and end of each field in the text.
    pub(super) fields: &'a [(u32, u32)],
    /// The columns that a struct sees.
    pub(super) columns: &'a [u32],
    /// The inferred type of each column, for fields whose type serde doesn't name.
    pub(super) inferred: &'a [Column],
    pub(super) notation: &'a Notation,
    pub(super) asked: &'a Asked,
}

/// The requests of a type while it is deserialized.
#[derive(Default)]
pub(super) struct Asked {
    /// The names of the struct's fields.
    pub(super) wanted: Cell<Option<&'static [&'static str]>>,
    /// `true` if serde asked for a field without naming its type.
    pub(super) infers: Cell<bool>,
    /// The length of a tuple.
    pub(super) length: Cell<usize>,
    /// `true` if a field was read as an integer or a float.
    pub(super) has_number: Cell<bool>,
}

impl<'a> Row<'a> {
    /// Shows a struct its columns as a sequence.
    #[inline]
    pub(super) fn without_names(self) -> impl Deserializer<'a, Error = RowError> {
        SeqAccessDeserializer::new(Unnamed(Columns { row: self, at: 0 }))
    }

    #[inline(always)]
    pub(super) fn field(&self, column: u32) -> Option<&'a str> {
        let (begin, end) = *self.fields.get(column as usize)?;
        self.text.get(begin as usize..end as usize)
    }

    /// Returns `true` if a field has one of the texts for a missing value, without quotes.
    fn is_bare_null(&self, column: u32) -> bool {
        let is_quoted =
            || self.text.as_bytes()[..self.fields[column as usize].0 as usize].ends_with(b"\"");
        self.field(column).is_some_and(|field| self.notation.is_null(field) && !is_quoted())
    }

    /// Returns the value of a field whose type serde doesn't name.
    #[inline]
    pub(super) fn guess(&self, column: u32, shown: Shown) -> Guess {
        let field = self.content(column);
        if self.notation.numbers.is_plain() {
            return shown.guess(field);
        }
        self.notation.numbers.translate(field).map_or(Guess::Text, |number| shown.guess(&number))
    }

    /// Returns the text of a field; empty if it means a missing value.
    #[inline]
    pub(super) fn content(&self, column: u32) -> &'a str {
        match self.field(column) {
            Some(field) if !self.is_bare_null(column) => field,
            _ => "",
        }
    }

    /// Returns a field as text with an address that no other field has.
    fn shown_text(&self, column: u32) -> &'a str {
        // An empty field can have the same address as the next one. An empty slice of the column's name can't.
        match self.field(column) {
            Some(text) if !text.is_empty() => text,
            _ => self.names.get(column as usize).map_or("", |name| &name[..0]),
        }
    }

    /// Returns the address of a field's text, which identifies the column.
    pub(super) fn text_address(&self, column: u32) -> usize {
        self.shown_text(column).as_ptr().addr()
    }
}

impl<'de> Deserializer<'de> for Row<'de> {
    type Error = RowError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, RowError> {
        self.deserialize_map(visitor)
    }

    #[inline]
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, RowError> {
        // If a field is flattened, serde asks for a map instead. So these names are complete.
        self.asked.wanted.set(Some(fields));
        visitor.visit_map(Columns { row: self, at: 0 })
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, RowError> {
        visitor.visit_map(Columns { row: self, at: 0 })
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, RowError> {
        visitor.visit_seq(Columns { row: self, at: 0 })
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, RowError> {
        self.asked.length.set(len);
        self.deserialize_seq(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, RowError> {
        self.deserialize_tuple(len, visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, RowError> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, RowError> {
        visitor.visit_some(self)
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, RowError> {
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, RowError> {
        visitor.visit_unit()
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, RowError> {
        visitor.visit_unit()
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf enum
        identifier
    }
}

/// Iterates over the values of the columns that a struct sees.
struct Unnamed<'a>(Columns<'a>);

impl<'de> SeqAccess<'de> for Unnamed<'de> {
    type Error = RowError;

    #[inline(always)]
    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, RowError> {
        if self.0.at >= self.0.row.columns.len() {
            return Ok(None);
        }
        self.0.next_value_seed(seed).map(Some)
    }
}

/// Iterates over the columns of a row.
struct Columns<'a> {
    row: Row<'a>,
    at: usize,
}

impl<'de> MapAccess<'de> for Columns<'de> {
    type Error = RowError;

    #[inline]
    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, RowError> {
        let Some(column) = self.row.columns.get(self.at) else {
            return Ok(None);
        };
        let Some(name) = self.row.names.get(*column as usize) else {
            return Ok(None);
        };

        let field = Field { text: name, column: NAME, row: &self.row };
        seed.deserialize(field).map(Some)
    }

    #[inline(always)]
    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, RowError> {
        let column = self.row.columns.get(self.at).copied().unwrap_or(u32::MAX);
        self.at += 1;
        let text = self.row.field(column).unwrap_or_default();
        let field = Field { text, column, row: &self.row };
        seed.deserialize(field).map_err(|error| error.in_field(column, text))
    }
}

impl<'de> SeqAccess<'de> for Columns<'de> {
    type Error = RowError;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, RowError> {
        let column = self.at as u32;
        let Some(text) = self.row.field(column) else {
            return Ok(None);
        };

        self.at += 1;
        let field = Field { text, column, row: &self.row };
        seed.deserialize(field).map(Some).map_err(|error| error.in_field(column, text))
    }
}
