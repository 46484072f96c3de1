//! Reads the columns of a primary key as a struct, as a tuple, or as a single value.

use serde::de::value::SeqAccessDeserializer;
use serde::de::{
    Deserialize, DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor,
};
use std::fmt;
use std::marker::PhantomData;

/// A key that is read from a map of its columns.
pub(crate) struct Key<K>(pub K);

impl<'de, K: Deserialize<'de>> Deserialize<'de> for Key<K> {
    fn deserialize<D: Deserializer<'de>>(columns: D) -> Result<Self, D::Error> {
        match K::deserialize(Probe).err().unwrap_or(Form::Single) {
            Form::Named => K::deserialize(columns).map(Key),
            form => columns.deserialize_map(Unnamed(form, PhantomData)).map(Key),
        }
    }
}

/// The form of a key's type. It is the error of [`Probe`], because a deserializer has no other way to answer.
#[derive(Debug, thiserror::Error)]
#[error("{self:?}")]
enum Form {
    Named,
    Tuple,
    Single,
}

impl Error for Form {
    fn custom<T>(_: T) -> Self {
        Form::Single
    }
}

struct Probe;

impl<'de> Deserializer<'de> for Probe {
    type Error = Form;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Form> {
        Err(Form::Single)
    }

    fn deserialize_map<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Form> {
        Err(Form::Named)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        _: &[&str],
        _: V,
    ) -> Result<V::Value, Form> {
        Err(Form::Named)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, _: V) -> Result<V::Value, Form> {
        Err(Form::Tuple)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &str,
        _: usize,
        _: V,
    ) -> Result<V::Value, Form> {
        Err(Form::Tuple)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq enum identifier ignored_any
    }
}

/// Visits the columns in their order.
struct Unnamed<K>(Form, PhantomData<K>);

impl<'de, K: Deserialize<'de>> Visitor<'de> for Unnamed<K> {
    type Value = K;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the columns of a key")
    }

    fn visit_map<A: MapAccess<'de>>(self, columns: A) -> Result<K, A::Error> {
        let mut values = Values(columns);
        let key = match self.0 {
            Form::Tuple => K::deserialize(SeqAccessDeserializer::new(&mut values))?,
            _ => values.next_element()?.ok_or_else(|| Error::invalid_length(0, &self))?,
        };

        // Without a column, different rows would have the same key.
        match values.0.next_key::<String>()? {
            None => Ok(key),
            Some(column) => Err(Error::custom(format_args!(
                "it also has the column '{column}'; use a tuple or a struct with all its columns"
            ))),
        }
    }
}

struct Values<A>(A);

impl<'de, A: MapAccess<'de>> SeqAccess<'de> for Values<A> {
    type Error = A::Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        self.0.next_key::<IgnoredAny>()?.map(|_| self.0.next_value_seed(seed)).transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mapping::json;
    use serde::de::DeserializeOwned;

    fn read<K: DeserializeOwned>(columns: &str) -> Result<K, String> {
        json::read(columns.as_bytes()).map(|Key(key)| key)
    }

    #[test]
    fn a_key_has_any_form_with_all_its_columns() {
        #[derive(Debug, PartialEq, serde::Deserialize)]
        struct Line {
            line: u8,
            order: u8,
        }
        let two = r#"{"order": 7, "line": 2}"#;

        assert_eq!(read(r#"{"id": 7}"#), Ok(7));
        assert_eq!(read(two), Ok((7, 2)));
        assert_eq!(read(two), Ok(Line { line: 2, order: 7 }));
        assert!(read::<u8>(two).unwrap_err().contains("also has the column 'line'"));
        assert!(read::<(u8, u8, u8)>(two).is_err());
    }
}
