//! Deserializes Avro with the writer's schema. The Rust type takes the role of the reader's schema.

mod parts;

use super::input::Input;
use super::keys::Keys;
use super::logical::{DecimalType, Logical};
use super::memo::Names;
use super::schema::{Field, Kind, Node, NodeId, Schema};
use crate::mapping::budget::{MAP_BYTES, VALUE_BYTES};
use crate::mapping::decimal::Decimal;
use crate::mapping::forward;
use crate::mapping::misfit::{Misfit, Result};
use crate::mapping::names::FieldNames;
use crate::mapping::numbers::{self, Scale, visit_float, visit_integer, visit_narrow};
use crate::mapping::short_text::ShortText;
use crate::mapping::times::{check_millis, fitted_to, is_timestamp, parse_millis};
use parts::{Branch, Fields, Items};
use serde::de::value::{SeqDeserializer, StrDeserializer};
use serde::de::{Deserialize, DeserializeOwned, Deserializer, Visitor};
use tidegate_engine::time::buffered::BufferedNumbers;

/// Takes a record from the start of `bytes`.
#[inline(always)]
pub(super) fn take<'a, T: DeserializeOwned>(schema: &'a Schema, bytes: &mut &'a [u8]) -> Result<T> {
    loop {
        let mut reader = Reader {
            input: Input::new(schema, bytes),
            record_fields: FieldNames::of::<T>,
            scale: Scale::Plain,
            buffered: schema.has_other_units.then(BufferedNumbers::default),
            must_repeat: false,
            prefers_text: false,
        };
        let record = T::deserialize(Datum::new(&mut reader, schema.root())?);

        if !reader.must_repeat {
            *bytes = reader.input.rest;
            return record;
        }
    }
}

/// Reads a record that fills `bytes`.
#[inline(always)]
pub(super) fn read<'a, T: DeserializeOwned>(schema: &'a Schema, mut bytes: &'a [u8]) -> Result<T> {
    let record = take(schema, &mut bytes)?;
    if !bytes.is_empty() {
        return Err(Misfit::damage("bytes follow the end of the record"));
    }
    Ok(record)
}

/// The state of reading one record.
struct Reader<'a> {
    input: Input<'a>,
    record_fields: fn() -> Option<FieldNames>,
    scale: Scale,
    /// `None` if all times count milliseconds.
    buffered: Option<BufferedNumbers>,
    /// `true` if an enum has turned out to be one of [`Node::plain_enums`], which happens once for each.
    must_repeat: bool,
    /// `true` inside of a value that becomes text. A bare number would lose the unit of a time there.
    prefers_text: bool,
}

/// The next value. Its node is never a union.
struct Datum<'r, 'a> {
    reader: &'r mut Reader<'a>,
    node: &'a Node,
    /// The branches of the union that has chosen the node; empty without a union.
    branches: &'a [NodeId],
}

impl<'r, 'a> Datum<'r, 'a> {
    #[inline(always)]
    fn new(reader: &'r mut Reader<'a>, node: &'a Node) -> Result<Self> {
        let branches = match &node.kind {
            Kind::Union(branches) => &branches[..],
            _ => &[],
        };
        Ok(Datum { node: reader.input.resolve(node)?, reader, branches })
    }

    /// Returns `true` if the value's union has several branches besides null.
    fn has_rivals(&self) -> bool {
        let has_value = |id: &&NodeId| !matches!(self.reader.input.nodes[**id].kind, Kind::Null);
        self.branches.iter().filter(has_value).nth(1).is_some()
    }

    fn bytes(&mut self) -> Result<&'a [u8]> {
        self.reader.input.bytes(&self.node.kind)
    }

    #[inline(always)]
    fn spend(&self, bytes: usize) -> Result<()> {
        self.reader.input.memory.spend(bytes)
    }

    fn decimal(&mut self, decimal: DecimalType) -> Result<Decimal> {
        let scale = match decimal.scale {
            Some(scale) => scale.into(),
            None => self.reader.input.long()?,
        };
        Decimal::of_bytes(self.bytes()?, scale)
    }

    #[inline(always)]
    fn integer<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        if !matches!(self.node.kind, Kind::Int | Kind::Long) {
            return self.converted_integer(visitor);
        }

        let number = self.reader.input.long()?;
        if is_timestamp::<V::Value>()
            && let Logical::Time(time) = self.node.logical
        {
            return visitor.visit_i64(time.millis_of(number)?);
        }
        check_millis::<V::Value>(number);
        visitor.visit_i64(number)
    }

    #[inline(never)]
    fn converted_integer<V: Visitor<'a>>(mut self, visitor: V) -> Result<V::Value> {
        let scale = self.reader.scale;
        let number = match (&self.node.kind, self.node.logical) {
            (Kind::Float | Kind::Double, _) => {
                scale.expect_plain()?;
                numbers::whole(f64::deserialize(self)?)?
            }
            (Kind::String, _) if is_timestamp::<V::Value>() => {
                parse_millis(self.reader.input.text()?)?.into()
            }
            (_, Logical::Decimal(decimal)) => {
                self.decimal(decimal)?.into_integer(scale, decimal.scale)?
            }
            _ => return self.deserialize_any(visitor),
        };
        visit_integer(number, visitor)
    }

    /// Visits an `int` or a `long` for a type that serde doesn't name.
    fn any_integer<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        if self.reader.prefers_text && matches!(self.node.logical, Logical::Time(_)) {
            return self.converted_text(visitor);
        }

        let number = self.reader.input.long()?;
        if let Some(buffered) = &mut self.reader.buffered {
            buffered.note::<V, <Self as Deserializer<'a>>::Error>(number, || {
                match self.node.logical {
                    Logical::Time(time) => time.millis_of(number).ok(),
                    _ => Some(number),
                }
            })?;
        }
        visitor.visit_i64(number)
    }

    #[inline(always)]
    fn float<V: Visitor<'a>>(mut self, visitor: V) -> Result<V::Value> {
        let number = match (&self.node.kind, self.node.logical) {
            (Kind::Double, _) => f64::from_le_bytes(self.reader.input.array()?),
            (_, Logical::Decimal(decimal)) => self.decimal(decimal)?.to_float()?,
            _ => return self.deserialize_any(visitor),
        };
        visit_float(number, visitor)
    }

    #[inline(always)]
    fn text<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        match self.node.kind {
            Kind::String => {
                visitor.visit_borrowed_str(fitted_to::<V::Value>(self.reader.input.text()?))
            }
            _ => self.converted_text(visitor),
        }
    }

    fn converted_text<V: Visitor<'a>>(mut self, visitor: V) -> Result<V::Value> {
        let text = match self.node.logical {
            Logical::Time(time) => time.text_of::<V::Value>(self.reader.input.long()?)?,
            Logical::Decimal(decimal) => ShortText::new(self.decimal(decimal)?),
            Logical::Uuid => ShortText::new(uuid::Uuid::from_bytes(self.reader.input.array()?)),
            Logical::None => {
                let outer = std::mem::replace(&mut self.reader.prefers_text, true);
                let value = Datum { reader: &mut *self.reader, ..self }.binary(visitor);
                self.reader.prefers_text = outer;
                return value;
            }
        };

        self.spend(text.len())?;
        visitor.visit_str(&text)
    }

    fn binary<V: Visitor<'a>>(mut self, visitor: V) -> Result<V::Value> {
        match self.node.kind {
            Kind::Bytes | Kind::Fixed(_) => visitor.visit_borrowed_bytes(self.bytes()?),
            _ => self.deserialize_any(visitor),
        }
    }

    fn sequence<V: Visitor<'a>>(mut self, visitor: V) -> Result<V::Value> {
        match self.node.kind {
            Kind::Bytes | Kind::Fixed(_) | Kind::String => {
                SeqDeserializer::new(self.bytes()?.iter().copied()).deserialize_any(visitor)
            }
            _ => self.deserialize_any(visitor),
        }
    }

    /// Visits a record. Its fields have the names in `keys`, or their own if that is empty.
    #[inline(always)]
    fn record<V: Visitor<'a>>(
        self,
        fields: &'a [Field],
        keys: &'a [String],
        visitor: V,
    ) -> Result<V::Value> {
        self.reader.input.enter(fields.len())?;
        let mut fields = Fields { reader: self.reader, fields, keys };
        let record = visitor.visit_map(&mut fields);
        fields.reader.input.leave();

        if record.is_ok() && !fields.fields.is_empty() {
            return Err(Misfit::value("the type has not read all fields"));
        }
        record
    }

    fn items<R>(
        self,
        item: NodeId,
        visit: impl FnOnce(&mut Items<'r, 'a>) -> Result<R>,
    ) -> Result<R> {
        self.reader.input.enter(0)?;
        let mut items = Items {
            node: &self.reader.input.nodes[item],
            left: self.reader.input.block()?,
            reader: self.reader,
        };
        let visited = visit(&mut items)?;
        items.reader.input.leave();

        if items.left > 0 {
            return Err(Misfit::value("it has more items than the type"));
        }
        Ok(visited)
    }
}

impl<'a> Deserializer<'a> for Datum<'_, 'a> {
    type Error = Misfit;

    fn deserialize_any<V: Visitor<'a>>(mut self, visitor: V) -> Result<V::Value> {
        let input = &mut self.reader.input;
        match &self.node.kind {
            Kind::Null | Kind::Union(_) => visitor.visit_unit(),
            Kind::Boolean => self.deserialize_bool(visitor),
            Kind::Int | Kind::Long => self.any_integer(visitor),
            Kind::Float => visit_narrow(f32::from_le_bytes(input.array()?), visitor),
            Kind::Double => visit_float(f64::from_le_bytes(input.array()?), visitor),
            Kind::String => visitor.visit_borrowed_str(input.text()?),
            Kind::Enum(symbols) => {
                let symbol = input.choice(symbols)?;
                self.spend(symbol.len())?;
                visitor.visit_borrowed_str(symbol)
            }
            Kind::Array(item) => self.items(*item, |items| visitor.visit_seq(items)),
            Kind::Map(item) => {
                self.spend(MAP_BYTES)?;
                self.items(*item, |items| visitor.visit_map(items))
            }
            Kind::Record(fields) => {
                let entries: usize =
                    fields.iter().map(|field| field.name.len() + 3 * VALUE_BYTES).sum();
                self.spend(MAP_BYTES.max(entries))?;
                self.record(fields, &[], visitor)
            }
            Kind::Bytes | Kind::Fixed(_) if matches!(self.node.logical, Logical::None) => {
                let bytes = self.bytes()?;
                self.reader.input.memory.visit_bytes(bytes, visitor)
            }
            Kind::Bytes | Kind::Fixed(_) => self.converted_text(visitor),
        }
    }

    forward!('a, integer: deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128);
    forward!('a, integer: deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128);
    forward!('a, float: deserialize_f32 deserialize_f64);
    forward!('a, text: deserialize_char deserialize_str deserialize_string deserialize_identifier);
    forward!('a, binary: deserialize_bytes deserialize_byte_buf);
    forward!('a, sequence: deserialize_seq);
    forward!('a, deserialize_any: deserialize_map);
    forward!('a, deserialize_ignored_any: deserialize_unit);

    #[inline]
    fn deserialize_bool<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        if !matches!(self.node.kind, Kind::Boolean) {
            return self.deserialize_any(visitor);
        }

        match self.reader.input.array()? {
            [byte @ (0 | 1)] => visitor.visit_bool(byte == 1),
            _ => Err(Misfit::damage("a boolean is neither 0 nor 1")),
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
        let Some(scale) = Scale::of_newtype(name) else {
            return visitor.visit_newtype_struct(self);
        };

        let outer = std::mem::replace(&mut self.reader.scale, scale);
        let value = visitor.visit_newtype_struct(Datum { reader: &mut *self.reader, ..self });
        self.reader.scale = outer;
        value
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
        wanted: Names,
        visitor: V,
    ) -> Result<V::Value> {
        let Node { kind: Kind::Record(fields), keys, .. } = self.node else {
            return self.deserialize_any(visitor);
        };

        let keys = keys.get(wanted).unwrap_or_else(|| {
            keys.insert(wanted, || Keys::new(fields, wanted, (self.reader.record_fields)()))
        });
        self.record(fields, &keys.names, visitor).inspect(|_| keys.warn())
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
        let may_be_branch = !has_symbols || !self.branches.is_empty() && !self.node.is_named(name);
        let branch = if may_be_branch
            && let Some(variant) = variants.iter().find(|variant| self.node.is_named(variant))
            && (self.node.plain_enums.get(variants).is_none() || self.has_rivals())
        {
            Some(variant)
        } else {
            None
        };

        match (branch, &self.node.kind) {
            (None, Kind::Enum(symbols)) => {
                visitor.visit_enum(StrDeserializer::new(self.reader.input.choice(symbols)?))
            }
            (None, Kind::String) => {
                visitor.visit_enum(StrDeserializer::new(self.reader.input.text()?))
            }
            _ => visitor.visit_enum(Branch {
                name: branch.map_or(&self.node.name, |name| name),
                variants,
                datum: self,
            }),
        }
    }

    #[inline]
    fn deserialize_ignored_any<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        self.reader.input.skip(self.node)?;
        visitor.visit_unit()
    }
}
