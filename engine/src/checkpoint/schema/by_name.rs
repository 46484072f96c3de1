//! Reads a value that was saved with one type into another: fields and variants by name, and numbers into wider ones.
//!
//! Types are compared, never values. So a change is accepted for all entries of a state or for none.

use super::input::{Input, Nested};
use super::mismatch::{Matched, Mismatch};
use super::node::plain_word;
use super::shape::Shape;
use serde::de::value::BorrowedStrDeserializer;
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor,
};

type Names = &'static [&'static str];

/// The fate of a saved field that the new type doesn't have.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LostFields {
    Rejected,
    Dropped,
    /// Rejected even on request.
    OfKey,
}

/// A deserializer of one saved value.
pub(crate) struct ByName<'a, 'de> {
    input: &'a mut Input<'de>,
    saved: Nested<'a>,
    lost: LostFields,
    /// Only a field may become optional. Elsewhere an `Option` tells accumulators apart, such as those of `sum` and `min`.
    is_field: bool,
}

impl<'a, 'de> ByName<'a, 'de> {
    pub fn new(input: &'a mut Input<'de>, saved: &'a Shape, lost: LostFields) -> Self {
        ByName { input, saved: saved.into(), lost, is_field: false }
    }

    fn part<'b>(&'b mut self, shape: &'b Shape) -> Matched<ByName<'b, 'de>> {
        let is_field = matches!(self.saved.shape, Shape::Struct(_));
        Ok(ByName { input: self.input, saved: self.saved.enter(shape)?, lost: self.lost, is_field })
    }

    fn differs(&self, now: &str) -> Mismatch {
        Mismatch::new(format_args!(
            "{} can't become {now}; go back to the old type, declare a migration from a type with its fields, or give the \
             state a new name",
            self.saved.shape
        ))
    }

    fn require(&mut self, shape: &Shape) -> Matched<&mut Input<'de>> {
        if self.saved.shape != shape {
            return Err(self.differs(&shape.to_string()));
        }
        Ok(self.input)
    }

    fn unsigned(self, most: u32) -> Matched<u128> {
        match *self.saved.shape {
            Shape::Unsigned(bits) if bits <= most => self.input.unsigned(bits),
            _ => Err(self.differs(&format!("u{most}"))),
        }
    }

    fn signed(self, most: u32) -> Matched<i128> {
        match *self.saved.shape {
            Shape::Signed(bits) if bits <= most => self.input.signed(bits),
            Shape::Time if most >= 64 => self.input.signed(64),
            Shape::Unsigned(bits) if bits < most => {
                self.input.unsigned(bits).map(u128::cast_signed)
            }
            _ => Err(self.differs(&format!("i{most}"))),
        }
    }

    fn parts(self, length: usize) -> Parts<'a, 'de> {
        Parts { of: self, position: 0, length, names: &[] }
    }
}

/// Returns the name under which a type reads a saved field or variant.
fn present_name(saved: &str, names: Names) -> Option<&'static str> {
    // Earlier versions saved `order-id` as `order_id`.
    let replaced = || names.iter().find(|name| plain_word(name) == saved);
    names.iter().find(|name| **name == saved).or_else(replaced).copied()
}

macro_rules! integers {
    ($($method:ident $visit:ident $read:ident $type:ty;)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Matched<V::Value> {
            visitor.$visit(self.$read(<$type>::BITS)? as $type)
        }
    )*};
}

macro_rules! unchanged {
    ($($method:ident $visit:ident $read:ident $shape:ident;)*) => {$(
        fn $method<V: Visitor<'de>>(mut self, visitor: V) -> Matched<V::Value> {
            visitor.$visit(self.require(&Shape::$shape)?.$read()?.into())
        }
    )*};
}

impl<'de> Deserializer<'de> for ByName<'_, 'de> {
    type Error = Mismatch;

    integers! {
        deserialize_u8 visit_u8 unsigned u8;
        deserialize_u16 visit_u16 unsigned u16;
        deserialize_u32 visit_u32 unsigned u32;
        deserialize_u64 visit_u64 unsigned u64;
        deserialize_u128 visit_u128 unsigned u128;
        deserialize_i8 visit_i8 signed i8;
        deserialize_i16 visit_i16 signed i16;
        deserialize_i32 visit_i32 signed i32;
        deserialize_i64 visit_i64 signed i64;
        deserialize_i128 visit_i128 signed i128;
    }

    unchanged! {
        deserialize_bool visit_bool flag Bool;
        deserialize_char visit_char character Char;
        deserialize_str visit_borrowed_str text Text;
        deserialize_string visit_string text Text;
        deserialize_bytes visit_borrowed_bytes bytes Bytes;
        deserialize_byte_buf visit_byte_buf bytes Bytes;
    }

    serde::forward_to_deserialize_any!(identifier ignored_any);

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Matched<V::Value> {
        Err(self.differs("a type that checkpoints can't read back"))
    }

    fn deserialize_f32<V: Visitor<'de>>(mut self, visitor: V) -> Matched<V::Value> {
        visitor.visit_f32(f32::from_le_bytes(self.require(&Shape::Float(32))?.array()?))
    }

    fn deserialize_f64<V: Visitor<'de>>(mut self, visitor: V) -> Matched<V::Value> {
        visitor.visit_f64(match self.saved.shape {
            Shape::Float(32) => f32::from_le_bytes(self.input.array()?).into(),
            _ => f64::from_le_bytes(self.require(&Shape::Float(64))?.array()?),
        })
    }

    fn deserialize_unit<V: Visitor<'de>>(mut self, visitor: V) -> Matched<V::Value> {
        self.require(&Shape::Unit)?;
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Matched<V::Value> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Matched<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_option<V: Visitor<'de>>(mut self, visitor: V) -> Matched<V::Value> {
        match self.saved.shape {
            Shape::Optional(inner) => {
                if self.input.flag()? {
                    visitor.visit_some(self.part(inner)?)
                } else {
                    visitor.visit_none()
                }
            }
            _ if self.is_field => visitor.visit_some(ByName { is_field: false, ..self }),
            _ => Err(self.differs("an Option")),
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Matched<V::Value> {
        let Shape::List(_) = self.saved.shape else {
            return Err(self.differs("a list"));
        };
        let length = self.input.length()?;
        self.parts(length).read_all(|parts| visitor.visit_seq(parts))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Matched<V::Value> {
        let Shape::Map(..) = self.saved.shape else {
            return Err(self.differs("a map"));
        };
        let length = self.input.length()?;
        self.parts(length).read_all(|parts| visitor.visit_map(parts))
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, visitor: V) -> Matched<V::Value> {
        if !matches!(self.saved.shape, Shape::Tuple(parts) if parts.len() == length) {
            return Err(self.differs(&format!("a tuple of {length}")));
        }
        self.parts(length).read_all(|parts| visitor.visit_seq(parts))
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &str,
        length: usize,
        visitor: V,
    ) -> Matched<V::Value> {
        self.deserialize_tuple(length, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        names: Names,
        visitor: V,
    ) -> Matched<V::Value> {
        let Shape::Struct(fields) = self.saved.shape else {
            return Err(self.differs("a struct"));
        };
        Parts { names, ..self.parts(fields.len()) }.read_all(|parts| visitor.visit_map(parts))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        mut self,
        _: &str,
        names: Names,
        visitor: V,
    ) -> Matched<V::Value> {
        let (name, content) = self.read_variant(names)?;
        visitor.visit_enum(Variant { name, content }).map_err(|mismatch| mismatch.within(name))
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// The parts of a saved list, tuple, map or struct.
struct Parts<'a, 'de> {
    of: ByName<'a, 'de>,
    position: usize,
    length: usize,
    /// The names and aliases of the new struct's fields.
    names: Names,
}

impl<'a> Parts<'a, '_> {
    fn read_all<T>(mut self, read: impl FnOnce(&mut Self) -> Matched<T>) -> Matched<T> {
        let value = read(&mut self)?;
        if self.position < self.length {
            return Err(self.of.differs("a type with fewer parts"));
        }
        Ok(value)
    }

    /// Moves on to the next part, and returns its shape.
    fn advance(&mut self) -> Option<&'a Shape> {
        if self.position == self.length {
            return None;
        }

        self.position += 1;
        match self.of.saved.shape {
            Shape::List(part) | Shape::Map(_, part) => Some(part),
            Shape::Tuple(parts) => Some(&parts[self.position - 1]),
            Shape::Struct(fields) => Some(&fields[self.position - 1].1),
            _ => None,
        }
    }

    /// Returns the name of the next saved field that the new struct has.
    fn next_field(&mut self, fields: &[(String, Shape)]) -> Matched<Option<&'static str>> {
        for (saved, shape) in &fields[self.position..] {
            if let Some(name) = present_name(saved, self.names) {
                return Ok(Some(name));
            }

            let way_out = match self.of.lost {
                LostFields::Rejected => "leave it behind with --allow-non-restored-state",
                LostFields::OfKey => "keep it: without it, two keys could become one",
                LostFields::Dropped => {
                    self.of.input.skip(self.of.saved.enter(shape)?)?;
                    self.position += 1;
                    continue;
                }
            };
            return Err(Mismatch::new(format_args!(
                "nothing reads the saved field '{saved}'; rename it with #[serde(alias = {saved:?})], or {way_out}"
            )));
        }
        Ok(None)
    }

    fn in_last_field(&self, mismatch: Mismatch) -> Mismatch {
        match self.of.saved.shape {
            Shape::Struct(fields) => mismatch.within(&fields[self.position - 1].0),
            _ => mismatch,
        }
    }
}

impl<'de> SeqAccess<'de> for Parts<'_, 'de> {
    type Error = Mismatch;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Matched<Option<S::Value>> {
        match self.advance() {
            Some(shape) => seed.deserialize(self.of.part(shape)?).map(Some),
            None => Ok(None),
        }
    }
}

impl<'de> MapAccess<'de> for Parts<'_, 'de> {
    type Error = Mismatch;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Matched<Option<S::Value>> {
        match self.of.saved.shape {
            Shape::Struct(fields) => match self.next_field(fields)? {
                Some(name) => seed.deserialize(BorrowedStrDeserializer::new(name)).map(Some),
                None => Ok(None),
            },
            Shape::Map(key, _) if self.position < self.length => {
                seed.deserialize(ByName { lost: LostFields::OfKey, ..self.of.part(key)? }).map(Some)
            }
            _ => Ok(None),
        }
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Matched<S::Value> {
        match self.next_element_seed(seed) {
            Ok(Some(value)) => Ok(value),
            Ok(None) => Err(self.of.differs("a type with more parts")),
            Err(mismatch) => Err(self.in_last_field(mismatch)),
        }
    }
}

/// A saved variant, under the name that the new enum knows.
struct Variant<'a, 'de> {
    name: &'static str,
    content: ByName<'a, 'de>,
}

impl<'de> ByName<'_, 'de> {
    fn read_variant(&mut self, names: Names) -> Matched<(&'static str, ByName<'_, 'de>)> {
        let Shape::Enum(variants) = self.saved.shape else {
            return Err(self.differs("an enum"));
        };

        let (saved, content) = self.input.variant(variants)?;
        let name = present_name(saved, names).ok_or_else(|| {
            Mismatch::new(format_args!(
                "nothing reads the saved variant '{saved}'; keep it, or rename it with #[serde(alias = {saved:?})]"
            ))
        })?;
        Ok((name, self.part(content)?))
    }
}

impl<'a, 'de> EnumAccess<'de> for Variant<'a, 'de> {
    type Error = Mismatch;
    type Variant = ByName<'a, 'de>;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Matched<(S::Value, Self::Variant)> {
        Ok((seed.deserialize(BorrowedStrDeserializer::<Mismatch>::new(self.name))?, self.content))
    }
}

impl<'de> VariantAccess<'de> for ByName<'_, 'de> {
    type Error = Mismatch;

    fn unit_variant(mut self) -> Matched {
        self.require(&Shape::Unit).map(drop)
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Matched<S::Value> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Matched<V::Value> {
        self.deserialize_tuple(length, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, names: Names, visitor: V) -> Matched<V::Value> {
        self.deserialize_struct("", names, visitor)
    }
}
