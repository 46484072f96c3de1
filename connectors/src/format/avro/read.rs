//! Deserializes Avro with the writer's schema. The Rust type takes the role of the reader's schema.

use super::error::{AvroError, Result};
use super::input::Input;
use super::logical::{Decimal, Logical};
use super::schema::{Field, KEY, Kind, Node, Schema};
use super::unscaled;
use serde::de::value::{SeqDeserializer, StrDeserializer};
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, IntoDeserializer, MapAccess,
    SeqAccess, VariantAccess, Visitor,
};
use std::any::type_name;
use tidegate_engine::time::Timestamp;

/// Takes a record from the start of `bytes`.
#[inline(always)]
pub(super) fn take<'a, T: DeserializeOwned>(schema: &'a Schema, bytes: &mut &'a [u8]) -> Result<T> {
    let mut input = Input::new(schema, bytes);
    let record = T::deserialize(Datum::new(&mut input, schema.root())?)?;
    *bytes = input.rest;
    Ok(record)
}

/// Reads a record that fills `bytes`.
#[inline(always)]
pub(super) fn read<'a, T: DeserializeOwned>(schema: &'a Schema, mut bytes: &'a [u8]) -> Result<T> {
    let record = take(schema, &mut bytes)?;
    if !bytes.is_empty() {
        return Err(AvroError::damage("bytes follow the end of the record"));
    }
    Ok(record)
}

/// The next value. Its node is never a union.
struct Datum<'i, 'a> {
    input: &'i mut Input<'a>,
    node: &'a Node,
    /// `true` if a union has chosen the node.
    is_branch: bool,
}

impl<'i, 'a> Datum<'i, 'a> {
    #[inline(always)]
    fn new(input: &'i mut Input<'a>, node: &'a Node) -> Result<Self> {
        Ok(Datum {
            is_branch: matches!(node.kind, Kind::Union(_)),
            node: input.resolve(node)?,
            input,
        })
    }

    fn bytes(self) -> Result<&'a [u8]> {
        self.input.bytes(&self.node.kind)
    }

    #[inline(always)]
    fn integer<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        if !matches!(self.node.kind, Kind::Int | Kind::Long) {
            return self.converted_integer(visitor);
        }
        let number = self.input.long()?;
        // The compiler decides this comparison.
        if type_name::<V::Value>() == type_name::<Timestamp>()
            && let Logical::Time(time) = self.node.logical
        {
            return visitor.visit_i64(time.millis_of(number)?);
        }
        visitor.visit_i64(number)
    }

    #[inline(never)]
    fn converted_integer<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        match (&self.node.kind, self.node.logical) {
            (Kind::Float | Kind::Double, _) => {
                let number: f64 = serde::Deserialize::deserialize(self)?;
                if number.fract() != 0.0 || number.abs() >= 1e38 {
                    return Err(AvroError::value(format_args!(
                        "expected an integer, found {number}"
                    )));
                }
                visit_integer(number as i128, visitor)
            }
            (_, Logical::Decimal(decimal)) if decimal.has_fraction() => {
                Err(unscaled::missing_attribute())
            }
            (_, Logical::Decimal(_)) => visit_integer(Decimal::unscaled(self.bytes()?)?, visitor),
            _ => self.deserialize_any(visitor),
        }
    }

    #[inline(always)]
    fn float<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        match (&self.node.kind, self.node.logical) {
            (Kind::Double, _) => visitor.visit_f64(f64::from_le_bytes(self.input.array()?)),
            (_, Logical::Decimal(decimal)) => visitor.visit_f64(
                decimal
                    .format(self.bytes()?)?
                    .as_str()
                    .parse()
                    .map_err(AvroError::value)?,
            ),
            _ => self.deserialize_any(visitor),
        }
    }

    #[inline(always)]
    fn text<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        match (&self.node.kind, self.node.logical) {
            (Kind::String, _) => visitor.visit_borrowed_str(self.input.text()?),
            (_, Logical::Time(time)) => {
                visitor.visit_str(time.format(self.input.long()?)?.as_str())
            }
            (_, Logical::None) => self.binary(visitor),
            _ => self.deserialize_any(visitor),
        }
    }

    fn binary<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        match self.node.kind {
            Kind::Bytes | Kind::Fixed(_) => visitor.visit_borrowed_bytes(self.bytes()?),
            _ => self.deserialize_any(visitor),
        }
    }

    fn sequence<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        match self.node.kind {
            Kind::Bytes | Kind::Fixed(_) | Kind::String => {
                SeqDeserializer::new(self.bytes()?.iter().copied()).deserialize_any(visitor)
            }
            _ => self.deserialize_any(visitor),
        }
    }

    #[inline(always)]
    fn record<V: Visitor<'a>>(
        self,
        fields: &'a [Field],
        wanted: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        self.input.enter(fields.len())?;
        let mut fields = Fields {
            input: self.input,
            fields,
            wanted,
        };
        let record = visitor.visit_map(&mut fields);
        fields.input.leave();
        if record.is_ok() && !fields.fields.is_empty() {
            return Err(AvroError::value("the type has not read all fields"));
        }
        record
    }

    fn items<R>(
        self,
        item: usize,
        visit: impl FnOnce(&mut Items<'i, 'a>) -> Result<R>,
    ) -> Result<R> {
        self.input.enter(0)?;
        let mut items = Items {
            node: &self.input.nodes[item],
            left: self.input.block()?,
            input: self.input,
        };
        let visited = visit(&mut items)?;
        items.input.leave();
        if items.left > 0 {
            return Err(AvroError::value("it has more items than the type"));
        }
        Ok(visited)
    }
}

fn visit_integer<'a, V: Visitor<'a>>(number: i128, visitor: V) -> Result<V::Value> {
    match (i64::try_from(number), u64::try_from(number)) {
        (Ok(number), _) => visitor.visit_i64(number),
        (_, Ok(number)) => visitor.visit_u64(number),
        _ => visitor.visit_i128(number),
    }
}

macro_rules! forward {
    ($target:ident: $($method:ident)*) => { $(
        #[inline(always)]
        fn $method<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
            self.$target(visitor)
        }
    )* };
}

impl<'a> Deserializer<'a> for Datum<'_, 'a> {
    type Error = AvroError;

    fn deserialize_any<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        match &self.node.kind {
            Kind::Null | Kind::Union(_) => visitor.visit_unit(),
            Kind::Boolean => self.deserialize_bool(visitor),
            Kind::Int | Kind::Long => visitor.visit_i64(self.input.long()?),
            Kind::Float => visitor.visit_f32(f32::from_le_bytes(self.input.array()?)),
            Kind::Double => visitor.visit_f64(f64::from_le_bytes(self.input.array()?)),
            Kind::String => visitor.visit_borrowed_str(self.input.text()?),
            Kind::Enum(symbols) => visitor.visit_borrowed_str(self.input.choice(symbols)?),
            Kind::Array(item) => self.items(*item, |items| visitor.visit_seq(items)),
            Kind::Map(item) => self.items(*item, |items| visitor.visit_map(items)),
            Kind::Record(fields) => self.record(fields, &[], visitor),
            Kind::Bytes | Kind::Fixed(_) => match self.node.logical {
                Logical::Decimal(decimal) => {
                    visitor.visit_str(decimal.format(self.bytes()?)?.as_str())
                }
                Logical::Uuid => visitor.visit_str(
                    uuid::Uuid::from_bytes(self.input.array()?)
                        .hyphenated()
                        .encode_lower(&mut [0; 36]),
                ),
                _ => self.sequence(visitor),
            },
        }
    }

    forward!(integer: deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128);
    forward!(integer: deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128);
    forward!(float: deserialize_f32 deserialize_f64);
    forward!(text: deserialize_char deserialize_str deserialize_string deserialize_identifier);
    forward!(binary: deserialize_bytes deserialize_byte_buf);
    forward!(sequence: deserialize_seq);
    forward!(deserialize_any: deserialize_map);
    forward!(deserialize_ignored_any: deserialize_unit);

    #[inline]
    fn deserialize_bool<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        if !matches!(self.node.kind, Kind::Boolean) {
            return self.deserialize_any(visitor);
        }
        match self.input.array()? {
            [byte @ (0 | 1)] => visitor.visit_bool(byte == 1),
            _ => Err(AvroError::damage("a boolean is neither 0 nor 1")),
        }
    }

    #[inline(always)]
    fn deserialize_option<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        match self.node.kind {
            Kind::Null => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_unit_struct<V: Visitor<'a>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value> {
        self.deserialize_unit(visitor)
    }

    #[inline(always)]
    fn deserialize_newtype_struct<V: Visitor<'a>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value> {
        if name != unscaled::NAME || !matches!(self.node.logical, Logical::Decimal(_)) {
            return visitor.visit_newtype_struct(self);
        }
        let number = Decimal::unscaled(self.bytes()?)?;
        match i64::try_from(number) {
            Ok(number) => visitor.visit_newtype_struct(number.into_deserializer()),
            Err(_) => visitor.visit_newtype_struct(number.into_deserializer()),
        }
    }

    fn deserialize_tuple<V: Visitor<'a>>(self, _: usize, visitor: V) -> Result<V::Value> {
        self.sequence(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'a>>(
        self,
        _: &'static str,
        _: usize,
        visitor: V,
    ) -> Result<V::Value> {
        self.sequence(visitor)
    }

    #[inline(always)]
    fn deserialize_struct<V: Visitor<'a>>(
        self,
        _: &'static str,
        wanted: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        match &self.node.kind {
            Kind::Record(fields) => self.record(fields, wanted, visitor),
            _ => self.deserialize_any(visitor),
        }
    }

    #[inline]
    fn deserialize_enum<V: Visitor<'a>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        let has_symbols = matches!(self.node.kind, Kind::Enum(_) | Kind::String);
        // The variants are either symbols, or the branches of a union.
        let may_be_branch = !has_symbols || self.is_branch && !self.node.is_named(name);
        let branch = variants
            .iter()
            .take_while(|_| may_be_branch)
            .find(|variant| self.node.is_named(variant));
        match (branch, &self.node.kind) {
            (None, Kind::Enum(symbols)) => {
                visitor.visit_enum(StrDeserializer::new(self.input.choice(symbols)?))
            }
            (None, Kind::String) => visitor.visit_enum(StrDeserializer::new(self.input.text()?)),
            _ => visitor.visit_enum(Branch {
                name: branch.map_or(&self.node.name, |name| name),
                datum: self,
            }),
        }
    }

    #[inline]
    fn deserialize_ignored_any<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        self.input.skip(self.node)?;
        visitor.visit_unit()
    }
}

/// The unread fields of a record.
struct Fields<'i, 'a> {
    input: &'i mut Input<'a>,
    fields: &'a [Field],
    /// The fields of the Rust type.
    wanted: &'static [&'static str],
}

impl<'a> MapAccess<'a> for Fields<'_, 'a> {
    type Error = AvroError;

    #[inline(always)]
    fn next_key_seed<S: DeserializeSeed<'a>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let Some(field) = self.fields.first() else {
            return Ok(None);
        };
        let mut name = &field.name;
        // A renamed field has its old names as aliases, and the program may still use one.
        if !field.aliases.is_empty() && !self.wanted.contains(&name.as_str()) {
            name = field
                .aliases
                .iter()
                .find(|alias| self.wanted.contains(&alias.as_str()))
                .unwrap_or(name);
        }
        seed.deserialize(StrDeserializer::new(name)).map(Some)
    }

    #[inline(always)]
    fn next_value_seed<S: DeserializeSeed<'a>>(&mut self, seed: S) -> Result<S::Value> {
        let field = self
            .fields
            .split_off_first()
            .ok_or_else(|| AvroError::value("the type reads a value without a key"))?;
        let node = &self.input.nodes[field.node];
        let value = Datum::new(self.input, node).and_then(|datum| seed.deserialize(datum));
        value.map_err(|error| error.within(&field.name))
    }
}

/// The unread items of an array or map.
struct Items<'i, 'a> {
    input: &'i mut Input<'a>,
    node: &'a Node,
    /// The rest of the current block; 0 at the end of the last one.
    left: usize,
}

impl<'a> SeqAccess<'a> for Items<'_, 'a> {
    type Error = AvroError;

    fn next_element_seed<S: DeserializeSeed<'a>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        (self.left > 0)
            .then(|| self.next_value_seed(seed))
            .transpose()
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left.min(self.input.rest.len()))
    }
}

impl<'a> MapAccess<'a> for Items<'_, 'a> {
    type Error = AvroError;

    fn next_key_seed<S: DeserializeSeed<'a>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        (self.left > 0)
            .then(|| seed.deserialize(Datum::new(self.input, &KEY)?))
            .transpose()
    }

    fn next_value_seed<S: DeserializeSeed<'a>>(&mut self, seed: S) -> Result<S::Value> {
        let value = seed.deserialize(Datum::new(self.input, self.node)?)?;
        self.left = if self.left > 1 {
            self.left - 1
        } else {
            self.input.block()?
        };
        Ok(value)
    }
}

/// The branch of a union as the variant of an enum.
struct Branch<'i, 'a> {
    name: &'a str,
    datum: Datum<'i, 'a>,
}

impl<'i, 'a> EnumAccess<'a> for Branch<'i, 'a> {
    type Error = AvroError;
    type Variant = Datum<'i, 'a>;

    fn variant_seed<S: DeserializeSeed<'a>>(self, seed: S) -> Result<(S::Value, Self::Variant)> {
        Ok((
            seed.deserialize(StrDeserializer::<AvroError>::new(self.name))?,
            self.datum,
        ))
    }
}

impl<'a> VariantAccess<'a> for Datum<'_, 'a> {
    type Error = AvroError;

    fn unit_variant(self) -> Result<()> {
        self.input.skip(self.node)
    }

    fn newtype_variant_seed<S: DeserializeSeed<'a>>(self, seed: S) -> Result<S::Value> {
        seed.deserialize(Datum {
            is_branch: false,
            ..self
        })
    }

    fn tuple_variant<V: Visitor<'a>>(self, _: usize, visitor: V) -> Result<V::Value> {
        self.sequence(visitor)
    }

    fn struct_variant<V: Visitor<'a>>(
        self,
        wanted: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        self.deserialize_struct("", wanted, visitor)
    }
}
