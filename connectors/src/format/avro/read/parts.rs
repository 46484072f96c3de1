//! Reads the parts of a record, array, map or union.

use super::super::memo::Names;
use super::super::schema::{Field, Kind, Node};
use super::{Datum, Reader};
use crate::mapping::forward;
use crate::mapping::misfit::{Misfit, Result};
use crate::mapping::numbers::visit_integer;
use serde::de::value::StrDeserializer;
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor,
};

/// The unread fields of a record.
pub(super) struct Fields<'r, 'a> {
    pub reader: &'r mut Reader<'a>,
    pub fields: &'a [Field],
    pub keys: &'a [String],
}

impl<'a> MapAccess<'a> for Fields<'_, 'a> {
    type Error = Misfit;

    #[inline(always)]
    fn next_key_seed<S: DeserializeSeed<'a>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let Some(field) = self.fields.first() else {
            return Ok(None);
        };
        let name = self.keys.split_off_first().unwrap_or(&field.name);
        seed.deserialize(StrDeserializer::new(name)).map(Some)
    }

    #[inline(always)]
    fn next_value_seed<S: DeserializeSeed<'a>>(&mut self, seed: S) -> Result<S::Value> {
        let field = self
            .fields
            .split_off_first()
            .ok_or_else(|| Misfit::value("the type reads a value without a key"))?;
        let node = &self.reader.input.nodes[field.node];

        Datum::new(self.reader, node)
            .and_then(|datum| seed.deserialize(datum))
            .map_err(|error| error.within(&field.name))
    }
}

/// The unread items of an array or map.
pub(super) struct Items<'r, 'a> {
    pub reader: &'r mut Reader<'a>,
    pub node: &'a Node,
    /// The rest of the current block; 0 at the end of the last one.
    pub left: usize,
}

impl<'a> SeqAccess<'a> for Items<'_, 'a> {
    type Error = Misfit;

    fn next_element_seed<S: DeserializeSeed<'a>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        (self.left > 0).then(|| self.next_value_seed(seed)).transpose()
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left.min(self.reader.input.rest.len()))
    }
}

impl<'a> MapAccess<'a> for Items<'_, 'a> {
    type Error = Misfit;

    fn next_key_seed<S: DeserializeSeed<'a>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        self.reader.input.memory.spend::<Misfit>(size_of::<S::Value>())?;
        (self.left > 0).then(|| seed.deserialize(Key(self.reader.input.text()?))).transpose()
    }

    fn next_value_seed<S: DeserializeSeed<'a>>(&mut self, seed: S) -> Result<S::Value> {
        self.reader.input.memory.spend::<Misfit>(size_of::<S::Value>())?;
        let value = seed.deserialize(Datum::new(self.reader, self.node)?)?;

        self.left = if self.left > 1 { self.left - 1 } else { self.reader.input.block()? };
        Ok(value)
    }
}

/// The key of a map. It is always text, which may mean a number.
struct Key<'a>(&'a str);

impl<'a> Key<'a> {
    fn integer<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        match self.0.parse() {
            Ok(number) => visit_integer(number, visitor),
            Err(_) => self.deserialize_any(visitor),
        }
    }
}

impl<'a> Deserializer<'a> for Key<'a> {
    type Error = Misfit;

    fn deserialize_any<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_borrowed_str(self.0)
    }

    fn deserialize_bool<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_bool(self.0.parse().map_err(Misfit::value)?)
    }

    fn deserialize_seq<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        serde::de::value::SeqDeserializer::new(self.0.bytes()).deserialize_any(visitor)
    }

    fn deserialize_option<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'a>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'a>>(
        self,
        _: &'static str,
        _: Names,
        visitor: V,
    ) -> Result<V::Value> {
        visitor.visit_enum(StrDeserializer::new(self.0))
    }

    forward!('a, integer: deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128);
    forward!('a, integer: deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128);

    serde::forward_to_deserialize_any! {
        <V: Visitor<'a>>
        f32 f64 char str string bytes byte_buf unit unit_struct tuple tuple_struct map struct identifier ignored_any
    }
}

/// The branch of a union as the variant of an enum.
pub(super) struct Branch<'r, 'a> {
    pub name: &'a str,
    pub variants: Names,
    pub datum: Datum<'r, 'a>,
}

impl<'a> EnumAccess<'a> for Branch<'_, 'a> {
    type Error = Misfit;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'a>>(self, seed: S) -> Result<(S::Value, Self)> {
        Ok((seed.deserialize(StrDeserializer::<Misfit>::new(self.name))?, self))
    }
}

impl<'a> VariantAccess<'a> for Branch<'_, 'a> {
    type Error = Misfit;

    fn unit_variant(self) -> Result<()> {
        let node = self.datum.node;
        if self.datum.has_rivals() || matches!(node.kind, Kind::Null | Kind::Record(_)) {
            return self.datum.reader.input.skip(node);
        }

        // All values would get this variant. Serde shows only now that it has no content, and can't choose again.
        if matches!(node.kind, Kind::String | Kind::Enum(_)) {
            node.plain_enums.insert(self.variants, || ());
            self.datum.reader.must_repeat = true;
        }
        Err(Misfit::mismatch(format_args!("expected an enum or a string, found {}", node.name)))
    }

    fn newtype_variant_seed<S: DeserializeSeed<'a>>(self, seed: S) -> Result<S::Value> {
        seed.deserialize(Datum { branches: &[], ..self.datum })
    }

    fn tuple_variant<V: Visitor<'a>>(self, _: usize, visitor: V) -> Result<V::Value> {
        self.datum.sequence(visitor)
    }

    fn struct_variant<V: Visitor<'a>>(self, wanted: Names, visitor: V) -> Result<V::Value> {
        self.datum.deserialize_struct("", wanted, visitor)
    }
}
