//! Serializes a value as Avro. The schema decides the order of fields and the branch of each union.

mod compound;

use super::error::{AvroError, Result};
use super::logical::{Decimal, Logical, ShortText};
use super::schema::{Kind, Node, Schema};
use super::unscaled;
use crate::format::varint::{self, zigzag};
use compound::Compound;
use serde::{Serialize, Serializer};
use std::any::type_name;
use std::fmt::Display;
use std::ops::Range;
use std::sync::Arc;
use tidegate_engine::time::Timestamp;

/// Writes the records of one schema.
#[derive(Clone)]
pub(super) struct Writer {
    pub schema: Arc<Schema>,
    /// Kept between records, so that writing allocates nothing.
    spans: Vec<Option<Range<usize>>>,
}

impl Writer {
    pub fn new(schema: Schema) -> Self {
        Writer {
            schema: Arc::new(schema),
            spans: Vec::new(),
        }
    }

    pub fn write<T: Serialize>(&mut self, value: &T, bytes: &mut Vec<u8>) -> Result<()> {
        self.spans.clear();
        let mut out = Output {
            nodes: &self.schema.nodes,
            bytes,
            spans: &mut self.spans,
            depth: 0,
            is_default: false,
        };
        out.write(self.schema.root(), value)
    }
}

struct Output<'a> {
    nodes: &'a [Node],
    bytes: &'a mut Vec<u8>,
    /// The bytes of each field of the open records, in the order of the schema.
    spans: &'a mut Vec<Option<Range<usize>>>,
    depth: u32,
    /// `true` while a default of the schema is written, in which each character of a text may mean one byte.
    is_default: bool,
}

impl<'a> Output<'a> {
    #[inline]
    fn write<T: Serialize + ?Sized>(&mut self, node: &'a Node, value: &T) -> Result<()> {
        Slot {
            out: self,
            node,
            unit: Unit::Plain,
        }
        .write(value)
    }

    #[inline]
    fn long(&mut self, number: i64) {
        varint::append(zigzag(number), self.bytes);
    }
}

/// The meaning of an integer.
#[derive(Clone, Copy, PartialEq)]
enum Unit {
    Plain,
    Millis,
    Unscaled,
}

/// The position of the next value.
struct Slot<'o, 'a> {
    out: &'o mut Output<'a>,
    node: &'a Node,
    unit: Unit,
}

impl<'o, 'a> Slot<'o, 'a> {
    #[inline]
    fn write<T: Serialize + ?Sized>(mut self, value: &T) -> Result<()> {
        // A timestamp is a bare `i64` for serde, and its stored form must not change.
        if [
            type_name::<Timestamp>(),
            type_name::<&Timestamp>(),
            type_name::<Box<Timestamp>>(),
        ]
        .contains(&type_name::<T>())
        {
            self.unit = Unit::Millis;
        }
        value.serialize(self)
    }

    /// Chooses the first branch with the highest rank, and writes its index. Types with rank 0 can't hold the value.
    #[inline]
    fn choose(&mut self, found: impl Display, rank: impl Fn(&Node) -> u8) -> Result<&'a Node> {
        if let Kind::Union(branches) = &self.node.kind {
            let nodes = self.out.nodes;
            let best = branches
                .iter()
                .map(|id| &nodes[*id])
                .enumerate()
                .rev()
                .max_by_key(|(_, node)| rank(node));
            let best = best.filter(|(_, node)| rank(node) > 0);
            let (index, node) = best.ok_or_else(|| {
                AvroError::mismatch(format_args!("no branch of the union can hold {found}"))
            })?;
            self.out.long(index as i64);
            self.node = node;
        } else if rank(self.node) == 0 {
            return Err(AvroError::mismatch(format_args!(
                "expected {}, found {found}",
                self.node.name
            )));
        }
        Ok(self.node)
    }

    fn branch(mut self, variant: &str) -> Result<Self> {
        self.choose(variant, |node| node.is_named(variant).into())?;
        Ok(self)
    }

    #[inline]
    fn integer(mut self, number: i128) -> Result<()> {
        let unit = self.unit;
        let node = self.choose(number, |node| match (&node.kind, node.logical) {
            (_, Logical::Time(_)) if unit == Unit::Millis => 4,
            (Kind::Int, _) if i32::try_from(number).is_ok() => 3,
            (Kind::Long, _) if i64::try_from(number).is_ok() => 3,
            (_, Logical::Decimal(_)) => 2,
            (Kind::Double, _) => (number as f64 as i128 == number).into(),
            (Kind::Float, _) => (number as f32 as i128 == number).into(),
            _ => 0,
        })?;
        match (&node.kind, node.logical) {
            (_, Logical::Time(time)) if unit == Unit::Millis => Slot {
                unit: Unit::Plain,
                ..self
            }
            .integer(time.number_of(number as i64)?.into()),
            (_, Logical::Decimal(decimal)) if decimal.has_fraction() && unit != Unit::Unscaled => {
                Err(unscaled::missing_attribute())
            }
            (_, Logical::Decimal(decimal)) => self.decimal(decimal, number),
            (Kind::Float | Kind::Double, _) => self.serialize_f64(number as f64),
            _ => {
                self.out.long(number as i64);
                Ok(())
            }
        }
    }

    fn decimal(self, decimal: Decimal, number: i128) -> Result<()> {
        let size = if let Kind::Fixed(size) = self.node.kind {
            Some(size)
        } else {
            None
        };
        decimal.append(number, size, self.out.bytes)
    }

    fn float(mut self, number: impl Into<f64> + Display + Copy) -> Result<()> {
        let wide: f64 = number.into();
        let node = self.choose(number, |node| match (&node.kind, node.logical) {
            (Kind::Double, _) => 3,
            (Kind::Float, _) => 2,
            (_, Logical::Decimal(_)) => 1,
            _ => 0,
        })?;
        match node.kind {
            Kind::Double => self.out.bytes.extend(wide.to_le_bytes()),
            Kind::Float => self.out.bytes.extend((wide as f32).to_le_bytes()),
            _ => self.collect_str(&number)?,
        }
        Ok(())
    }

    fn sequence(mut self, length: Option<usize>) -> Result<Compound<'o, 'a>> {
        let node = self.choose("a sequence", |node| match node.kind {
            Kind::Array(_) => 2,
            Kind::Bytes => 1,
            Kind::Fixed(size) => (length == Some(size)).into(),
            _ => 0,
        })?;
        Compound::new(self.out, node)
    }
}

macro_rules! forward {
    ($target:ident: $($method:ident $type:ty),*) => { $(
        #[inline]
        fn $method(self, number: $type) -> Result<()> {
            self.$target(number.into())
        }
    )* };
}

impl<'o, 'a> Serializer for Slot<'o, 'a> {
    type Ok = ();
    type Error = AvroError;
    type SerializeSeq = Compound<'o, 'a>;
    type SerializeTuple = Compound<'o, 'a>;
    type SerializeTupleStruct = Compound<'o, 'a>;
    type SerializeTupleVariant = Compound<'o, 'a>;
    type SerializeMap = Compound<'o, 'a>;
    type SerializeStruct = Compound<'o, 'a>;
    type SerializeStructVariant = Compound<'o, 'a>;

    forward!(integer: serialize_i8 i8, serialize_i16 i16, serialize_i32 i32, serialize_i64 i64, serialize_i128 i128);
    forward!(integer: serialize_u8 u8, serialize_u16 u16, serialize_u32 u32, serialize_u64 u64);

    fn serialize_u128(self, number: u128) -> Result<()> {
        self.integer(number.try_into().map_err(AvroError::value)?)
    }

    fn serialize_f32(self, number: f32) -> Result<()> {
        self.float(number)
    }

    fn serialize_f64(self, number: f64) -> Result<()> {
        self.float(number)
    }

    fn serialize_bool(mut self, value: bool) -> Result<()> {
        self.choose(value, |node| matches!(node.kind, Kind::Boolean).into())?;
        self.out.bytes.push(value.into());
        Ok(())
    }

    fn serialize_char(self, value: char) -> Result<()> {
        self.collect_str(&value)
    }

    fn collect_str<T: Display + ?Sized>(self, value: &T) -> Result<()> {
        match ShortText::new(value) {
            Some(text) => self.serialize_str(text.as_str()),
            None => self.serialize_str(&value.to_string()),
        }
    }

    fn serialize_str(mut self, text: &str) -> Result<()> {
        let node = self.choose(format_args!("the text '{text:.40}'"), |node| {
            match (&node.kind, node.logical) {
                (Kind::String, _) => 2,
                (Kind::Enum(symbols), _) if symbols.iter().any(|symbol| symbol == text) => 2,
                (Kind::Bytes | Kind::Fixed(_), _) | (_, Logical::Time(_)) => 1,
                _ => 0,
            }
        })?;
        match (&node.kind, node.logical) {
            (Kind::Enum(symbols), _) => self
                .out
                .long(symbols.iter().take_while(|symbol| *symbol != text).count() as i64),
            (Kind::String, _) => {
                self.out.long(text.len() as i64);
                self.out.bytes.extend_from_slice(text.as_bytes());
            }
            (_, Logical::Time(time)) => self.integer(time.parse(text)?.into())?,
            _ if self.out.is_default => {
                self.serialize_bytes(&text.chars().map(|byte| byte as u8).collect::<Vec<_>>())?
            }
            (_, Logical::Decimal(decimal)) => self.decimal(decimal, decimal.parse(text)?)?,
            (_, Logical::Uuid) => self.serialize_bytes(
                uuid::Uuid::parse_str(text)
                    .map_err(AvroError::value)?
                    .as_bytes(),
            )?,
            (_, Logical::None) => self.serialize_bytes(text.as_bytes())?,
        }
        Ok(())
    }

    fn serialize_bytes(mut self, bytes: &[u8]) -> Result<()> {
        let node = self.choose(format_args!("{} bytes", bytes.len()), |node| {
            match node.kind {
                Kind::Bytes => 1,
                Kind::Fixed(size) => (size == bytes.len()).into(),
                _ => 0,
            }
        })?;
        if matches!(node.kind, Kind::Bytes) {
            self.out.long(bytes.len() as i64);
        }
        self.out.bytes.extend_from_slice(bytes);
        Ok(())
    }

    fn serialize_none(mut self) -> Result<()> {
        self.choose("None", |node| matches!(node.kind, Kind::Null).into())
            .map(drop)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<()> {
        self.write(value)
    }

    fn serialize_unit(self) -> Result<()> {
        self.serialize_none()
    }

    fn serialize_unit_struct(self, name: &'static str) -> Result<()> {
        self.serialize_struct(name, 0)?.finish()
    }

    fn serialize_unit_variant(
        mut self,
        _: &'static str,
        _: u32,
        variant: &'static str,
    ) -> Result<()> {
        let node = self.choose(variant, |node| match &node.kind {
            Kind::Enum(symbols) if symbols.iter().any(|symbol| symbol == variant) => 3,
            Kind::Null | Kind::Record(_) if node.is_named(variant) => 2,
            Kind::String => 1,
            _ => 0,
        })?;
        match node.kind {
            Kind::Null => Ok(()),
            Kind::Record(_) => self.serialize_unit_struct(variant),
            _ => self.serialize_str(variant),
        }
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        mut self,
        name: &'static str,
        value: &T,
    ) -> Result<()> {
        if name == unscaled::NAME {
            self.unit = Unit::Unscaled;
        }
        self.write(value)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<()> {
        self.branch(variant)?.write(value)
    }

    fn serialize_seq(self, length: Option<usize>) -> Result<Compound<'o, 'a>> {
        self.sequence(length)
    }

    fn serialize_tuple(self, length: usize) -> Result<Compound<'o, 'a>> {
        self.sequence(Some(length))
    }

    fn serialize_tuple_struct(self, _: &'static str, length: usize) -> Result<Compound<'o, 'a>> {
        self.sequence(Some(length))
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        length: usize,
    ) -> Result<Compound<'o, 'a>> {
        self.branch(variant)?.sequence(Some(length))
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Compound<'o, 'a>> {
        self.serialize_struct("map", 0)
    }

    fn serialize_struct(mut self, name: &'static str, _: usize) -> Result<Compound<'o, 'a>> {
        if !matches!(self.node.kind, Kind::Record(_)) {
            self.choose(name, |node| match node.kind {
                Kind::Record(_) | Kind::Map(_) => 1 + u8::from(node.is_named(name)),
                _ => 0,
            })?;
        }
        Compound::new(self.out, self.node)
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Compound<'o, 'a>> {
        self.branch(variant)?.serialize_struct(variant, 0)
    }
}
