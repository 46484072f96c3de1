//! Asks a type for its fields, without a value to read: their names with all aliases, and their types.

use super::times::{is_instant, is_timestamp};
use crate::kit::late_type;
use serde::de::value::{Error, StrDeserializer};
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, Error as _, MapAccess, SeqAccess, Visitor,
};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::mem::discriminant;

/// The step of a path that leads to the items of a list.
pub(crate) const ITEM: &str = "[]";

/// The step that ends a path before the value of its last field, so that no code of that field's type runs.
const KEY_ONLY: &str = "[key]";

/// One name of a field: its own, or an alias.
pub(crate) struct FieldName {
    pub(crate) name: &'static str,
    /// Identifies the field, also by its other names. `None` if the type rejects the name.
    pub(crate) field: Option<u64>,
}

/// The type of a field, as far as serde tells.
#[derive(Clone, Copy, Default)]
pub(crate) enum FieldKind {
    Unit,
    Bool,
    Integer,
    Timestamp,
    Float,
    Text,
    List,
    Map,
    Enum,
    /// A struct with this name and these fields.
    Struct(&'static str, &'static [&'static str]),
    /// A type that accepts any value.
    Any,
    #[default]
    Other,
}

/// The fields of a struct.
pub(crate) struct TypeFields {
    /// `true` for an `Option` of the struct.
    pub(crate) is_optional: bool,
    pub(crate) names: Vec<FieldName>,
}

/// Returns the fields of a struct; `None` for other types, and for structs with `#[serde(flatten)]`.
pub(crate) fn fields_of<T: DeserializeOwned>() -> Option<TypeFields> {
    fields_at::<T>(&[])
}

/// Returns the type of a part of the record. The path has the names of fields, and [`ITEM`] for the items of a list.
pub(crate) fn kind_at<T: DeserializeOwned>(path: &[&'static str]) -> FieldKind {
    probe::<T>(path).kind
}

/// Returns the name in Rust of the type of a plain value in the record.
#[cfg(feature = "postgres")]
pub(crate) fn type_name_at<T: DeserializeOwned>(path: &[&'static str]) -> &'static str {
    probe::<T>(path).type_name
}

/// Returns `true` if a part of the record is a point in time, or a date or timestamp of SQL.
pub(crate) fn is_instant_at<T: DeserializeOwned>(path: &[&'static str]) -> bool {
    probe::<T>(path).is_instant
}

/// Returns the fields of a part of the record.
pub(crate) fn fields_at<T: DeserializeOwned>(path: &[&'static str]) -> Option<TypeFields> {
    let record = probe::<T>(path);
    let FieldKind::Struct(type_name, names) = record.kind else {
        return None;
    };

    // One pass for each name, because a type stops after the first error.
    let names = (0..).zip(names).map(|(position, name)| {
        if type_name == late_type::STRUCT_NAME {
            return FieldName { name, field: Some(position) };
        }

        let answer = probe::<T>(&[path, &[*name, KEY_ONLY]].concat());
        FieldName { name, field: answer.field }
    });
    Some(TypeFields { is_optional: record.is_optional, names: names.collect() })
}

#[derive(Default)]
struct Answer {
    is_optional: bool,
    field: Option<u64>,
    kind: FieldKind,
    is_instant: bool,
    type_name: &'static str,
}

/// Finds the type at the end of a path.
fn probe<T: DeserializeOwned>(path: &[&'static str]) -> Answer {
    let mut answer = Answer::default();
    // Always fails: no question is answered with a value.
    let _ = T::deserialize(Question { path, is_record: true, answer: &mut answer });
    answer
}

/// A deserializer that notes which type is requested, and then fails.
struct Question<'a> {
    /// The remaining steps.
    path: &'a [&'static str],
    is_record: bool,
    answer: &'a mut Answer,
}

fn stop<T>() -> Result<T, Error> {
    Err(Error::custom("this deserializer has no values"))
}

impl Question<'_> {
    /// Returns the question for the next step.
    fn descend(&mut self) -> Question<'_> {
        Question {
            path: self.path.get(1..).unwrap_or_default(),
            is_record: false,
            answer: self.answer,
        }
    }
}

macro_rules! answer {
    ($kind:ident: $($method:ident($($type:ty),*))*) => {$(
        fn $method<V: Visitor<'de>>(self, $(_: $type,)* _: V) -> Result<V::Value, Error> {
            self.answer.is_instant |= is_instant::<V::Value>();
            self.answer.type_name = std::any::type_name::<V::Value>();
            self.answer.kind = if is_timestamp::<V::Value>() { FieldKind::Timestamp } else { FieldKind::$kind };
            stop()
        }
    )*};
}

impl<'de> Deserializer<'de> for Question<'_> {
    type Error = Error;

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        if !self.path.is_empty() {
            return visitor.visit_map(self);
        }
        self.answer.kind = FieldKind::Struct(name, fields);
        stop()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.answer.is_instant |= name == late_type::TIME_NAME;
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.answer.is_optional |= self.is_record;
        visitor.visit_some(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if !self.path.is_empty() {
            return visitor.visit_seq(self);
        }
        self.answer.kind = FieldKind::List;
        stop()
    }

    answer!(Any: deserialize_any());
    answer!(Unit: deserialize_unit());
    answer!(Bool: deserialize_bool());
    answer!(Integer: deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64() deserialize_i128());
    answer!(Integer: deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64() deserialize_u128());
    answer!(Float: deserialize_f32() deserialize_f64());
    answer!(Text: deserialize_char() deserialize_str() deserialize_string());
    answer!(Map: deserialize_map());
    answer!(Enum: deserialize_enum(&'static str, &'static [&'static str]));
    answer! {
        Other: deserialize_bytes() deserialize_byte_buf() deserialize_identifier() deserialize_ignored_any()
        deserialize_unit_struct(&'static str) deserialize_tuple(usize) deserialize_tuple_struct(&'static str, usize)
    }
}

impl<'de> MapAccess<'de> for Question<'_> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Error> {
        let Some(name) = self.path.first() else {
            return stop();
        };

        let key = seed.deserialize(StrDeserializer::new(name))?;
        // Serde turns all names of a field into the same variant of a private enum.
        let mut hasher = DefaultHasher::new();
        discriminant(&key).hash(&mut hasher);
        self.answer.field = Some(hasher.finish());

        if self.path[1..] == [KEY_ONLY] {
            return stop();
        }
        Ok(Some(key))
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Error> {
        // A type may hide the error with a default. It would then ask for the same key for ever.
        seed.deserialize(self.descend())?;
        stop()
    }
}

impl<'de> SeqAccess<'de> for Question<'_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        seed.deserialize(self.descend())?;
        stop()
    }
}
