//! Serializes a value as Avro. The schema decides the order of fields and the branch of each union.

mod compound;
mod records;

use super::logical::{DecimalType, Logical};
use super::schema::{KEY, Kind, Node, Schema};
use crate::format::varint::{self, zigzag};
use crate::mapping::decimal::Decimal;
use crate::mapping::misfit::{Cause, Misfit, Result};
use crate::mapping::numbers::{Scale, narrow, parse_non_finite};
use crate::mapping::short_text::ShortText;
use crate::mapping::times::{Time, is_timestamp, millis_in};
use compound::Compound;
use serde::{Serialize, Serializer};
use std::fmt::{Display, LowerExp};
use std::ops::Range;
use std::sync::Arc;

/// Writes the records of one schema.
#[derive(Clone)]
pub(super) struct Writer {
    pub schema: Arc<Schema>,
    /// Kept between records, so that writing allocates nothing.
    spans: Vec<Option<Range<usize>>>,
}

impl Writer {
    pub fn new(schema: Schema) -> Self {
        Writer { schema: Arc::new(schema), spans: Vec::new() }
    }

    pub fn write<T: Serialize>(&mut self, value: &T, bytes: &mut Vec<u8>) -> Result<()> {
        self.spans.clear();
        let mut out = Output {
            nodes: &self.schema.nodes,
            bytes,
            spans: &mut self.spans,
            depth: 0,
            is_default: false,
            scale: Scale::Plain,
            trials: records::Trials::default(),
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
    scale: Scale,
    trials: records::Trials,
}

impl<'a> Output<'a> {
    #[inline]
    fn write<T: Serialize + ?Sized>(&mut self, node: &'a Node, value: &T) -> Result<()> {
        self.slot(node).write(value)
    }

    #[inline]
    fn slot(&mut self, node: &'a Node) -> Slot<'_, 'a> {
        Slot { out: self, node, is_timestamp: false, is_some: false }
    }

    #[inline]
    fn long(&mut self, number: i64) {
        varint::append(zigzag(number), self.bytes);
    }
}

/// The position of the next value.
struct Slot<'o, 'a> {
    out: &'o mut Output<'a>,
    node: &'a Node,
    is_timestamp: bool,
    /// `true` inside of `Some`, where no variant means null.
    is_some: bool,
}

impl<'o, 'a> Slot<'o, 'a> {
    #[inline]
    fn write<T: Serialize + ?Sized>(self, value: &T) -> Result<()> {
        let slot = Slot { out: &mut *self.out, is_timestamp: is_timestamp::<T>(), ..self };
        match (value.serialize(slot), &self.node.kind) {
            (Err(misfit), Kind::Union(branches)) if misfit.cause() == Cause::Unnamed => {
                self.out.write_by_fields(branches, value)
            }
            (written, _) => written,
        }
    }

    /// Returns `true` for the key of a map, which is text even for a number.
    #[inline]
    fn is_key(&self) -> bool {
        matches!(self.node.kind, Kind::String) && std::ptr::eq(self.node, &*KEY)
    }

    /// Returns the number of a union's branches that pass a test; 0 without a union.
    fn count_branches(&self, test: impl Fn(&Node) -> bool) -> usize {
        match &self.node.kind {
            Kind::Union(branches) => {
                branches.iter().filter(|id| test(&self.out.nodes[**id])).count()
            }
            _ => 0,
        }
    }

    /// Chooses the first branch with the highest rank, and writes its index. Types with rank 0 can't hold the value.
    #[inline]
    fn choose(&mut self, found: impl Display, rank: impl Fn(&Node) -> u8) -> Result<&'a Node> {
        if let Kind::Union(branches) = &self.node.kind {
            let nodes = self.out.nodes;
            // `max_by_key` returns the last maximum, which is the first one after `rev`.
            let (index, node) = branches
                .iter()
                .map(|id| &nodes[*id])
                .enumerate()
                .rev()
                .max_by_key(|(_, node)| rank(node))
                .filter(|(_, node)| rank(node) > 0)
                .ok_or_else(|| {
                    Misfit::mismatch(format_args!("no branch of the union can hold {found}"))
                })?;

            self.out.long(index as i64);
            self.node = node;
        } else if rank(self.node) == 0 {
            return Err(Misfit::mismatch(format_args!(
                "expected {}, found {found}",
                self.node.name
            )));
        }
        Ok(self.node)
    }

    fn branch(mut self, variant: &str) -> Result<Self> {
        // Types of several namespaces may have the same short name. Then the content chooses.
        if self.count_branches(|node| node.is_named(variant)) < 2 {
            self.choose(variant, |node| node.is_named(variant).into())?;
        }
        Ok(self)
    }

    #[inline]
    fn integer(mut self, number: i128) -> Result<()> {
        if self.is_key() {
            return self.collect_str(&number);
        }

        let is_timestamp = std::mem::take(&mut self.is_timestamp);
        let scale = self.out.scale;
        let node = self.choose(number, |node| match (&node.kind, node.logical) {
            (_, Logical::Time(time)) if is_timestamp => 4 + u8::from(time.form.is_instant()),
            (_, Logical::Decimal(_)) if scale != Scale::Plain => 4,
            (Kind::Int, _) if i32::try_from(number).is_ok() => 3,
            (Kind::Long, _) if i64::try_from(number).is_ok() => 3,
            (_, Logical::Decimal(_)) => 2,
            (Kind::Double, _) => (number as f64 as i128 == number).into(),
            (Kind::Float, _) => (number as f32 as i128 == number).into(),
            (Kind::String, _) => is_timestamp.into(),
            _ => 0,
        })?;

        match (&node.kind, node.logical) {
            (_, Logical::Time(time)) if is_timestamp => {
                self.integer(time.number_of(Time::of_millis(number as i64))?.into())
            }
            (Kind::String, _) => {
                self.serialize_str(&Time::of_millis(number as i64).text_for::<String>()?)
            }
            (_, Logical::Decimal(decimal)) => {
                self.decimal(decimal, Decimal::of_integer(number, scale, decimal.scale)?)
            }
            (Kind::Float | Kind::Double, _) => {
                scale.expect_plain()?;
                self.serialize_f64(number as f64)
            }
            _ => {
                self.out.long(number as i64);
                Ok(())
            }
        }
    }

    fn decimal(self, decimal: DecimalType, number: Decimal) -> Result<()> {
        let scale = decimal.scale.unwrap_or(number.scale().max(0));
        let number = number.with_scale(scale)?;
        number.check_precision(decimal.precision)?;

        if decimal.scale.is_none() {
            self.out.long(scale.into());
        }
        number.with_bytes(|bytes| {
            if let Kind::Fixed(size) = self.node.kind {
                let padding = size.checked_sub(bytes.len()).ok_or_else(|| {
                    Misfit::value(format_args!("the decimal has more than {size} bytes"))
                })?;
                let sign = if bytes[0] < 0x80 { 0 } else { 0xff };
                self.out.bytes.extend(std::iter::repeat_n(sign, padding));
            } else {
                self.out.long(bytes.len() as i64);
            }
            self.out.bytes.extend_from_slice(bytes);
            Ok(())
        })
    }

    fn float(mut self, number: impl Into<f64> + Display + LowerExp + Copy) -> Result<()> {
        let wide: f64 = number.into();
        let node = self.choose(number, |node| match (&node.kind, node.logical) {
            (Kind::Double, _) => 3,
            (Kind::Float, _) => 2,
            (_, Logical::Decimal(_)) => 1,
            _ => 0,
        })?;

        match (&node.kind, node.logical) {
            (_, Logical::Decimal(decimal)) => {
                self.decimal(decimal, Decimal::of_float(number, decimal.scale)?)?
            }
            (Kind::Float, _) => self.out.bytes.extend(narrow::<Misfit>(wide)?.to_le_bytes()),
            _ => self.out.bytes.extend(wide.to_le_bytes()),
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

/// Ranks a type for a text. The text is parsed only if there is a choice.
#[inline]
fn rank_for_text(node: &Node, text: &str, has_rivals: bool) -> u8 {
    match (&node.kind, node.logical) {
        (Kind::String, _) => 4,
        (Kind::Enum(symbols), _) if symbols.iter().any(|symbol| symbol == text) => 4,
        (Kind::Float | Kind::Double, _) if parse_non_finite(text).is_some() => 3,
        (_, Logical::Time(time)) if has_rivals && time.form.holds(text) => 3,
        (_, Logical::Decimal(_)) if has_rivals && Decimal::parse(text).is_ok() => 3,
        (_, Logical::Uuid) if has_rivals && uuid::Uuid::try_parse(text).is_ok() => 3,
        (Kind::Bytes, Logical::None) => 2,
        (Kind::Fixed(_), _) | (_, Logical::Time(_) | Logical::Decimal(_)) => 1,
        (Kind::Long, _) => millis_in(text).is_some().into(),
        _ => 0,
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
    type Error = Misfit;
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
        self.integer(number.try_into().map_err(Misfit::value)?)
    }

    fn serialize_f32(self, number: f32) -> Result<()> {
        self.float(number)
    }

    fn serialize_f64(self, number: f64) -> Result<()> {
        self.float(number)
    }

    fn serialize_bool(mut self, value: bool) -> Result<()> {
        if self.is_key() {
            return self.collect_str(&value);
        }

        self.choose(value, |node| matches!(node.kind, Kind::Boolean).into())?;
        self.out.bytes.push(value.into());
        Ok(())
    }

    fn serialize_char(self, value: char) -> Result<()> {
        self.collect_str(&value)
    }

    fn collect_str<T: Display + ?Sized>(self, value: &T) -> Result<()> {
        self.serialize_str(&ShortText::new(value))
    }

    fn serialize_str(mut self, text: &str) -> Result<()> {
        let has_rivals = self.count_branches(|node| !matches!(node.kind, Kind::Null)) > 1;
        let node = self.choose(format_args!("the text '{text:.40}'"), |node| {
            rank_for_text(node, text, has_rivals)
        })?;

        match (&node.kind, node.logical) {
            (Kind::Enum(symbols), _) => {
                self.out.long(symbols.iter().take_while(|symbol| *symbol != text).count() as i64)
            }
            (Kind::String, _) => {
                self.out.long(text.len() as i64);
                self.out.bytes.extend_from_slice(text.as_bytes());
            }
            (_, Logical::Time(time)) => self.integer(time.parse(text)?.into())?,
            (Kind::Long, _) if let Some(millis) = millis_in(text) => self.out.long(millis),
            (Kind::Float | Kind::Double, _) => {
                self.float(text.parse::<f64>().map_err(Misfit::value)?)?
            }
            _ if self.out.is_default => {
                self.serialize_bytes(&text.chars().map(|byte| byte as u8).collect::<Vec<_>>())?
            }
            (_, Logical::Decimal(decimal)) => self.decimal(decimal, Decimal::parse(text)?)?,
            (_, Logical::Uuid) => self
                .serialize_bytes(uuid::Uuid::parse_str(text).map_err(Misfit::value)?.as_bytes())?,
            (_, Logical::None) => self.serialize_bytes(text.as_bytes())?,
        }
        Ok(())
    }

    fn serialize_bytes(mut self, bytes: &[u8]) -> Result<()> {
        let node = self.choose(format_args!("{} bytes", bytes.len()), |node| match node.kind {
            Kind::Bytes => 1,
            Kind::Fixed(size) => (size == bytes.len()).into(),
            _ => 0,
        })?;

        if matches!(node.kind, Kind::Bytes) {
            self.out.long(bytes.len() as i64);
        }
        self.out.bytes.extend_from_slice(bytes);
        Ok(())
    }

    fn serialize_none(mut self) -> Result<()> {
        self.choose("None", |node| matches!(node.kind, Kind::Null).into()).map(drop)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<()> {
        Slot { is_some: true, ..self }.write(value)
    }

    fn serialize_unit(self) -> Result<()> {
        self.serialize_none()
    }

    fn serialize_unit_struct(self, name: &'static str) -> Result<()> {
        self.serialize_struct(name, 0)?.finish()
    }

    fn serialize_unit_variant(
        mut self,
        name: &'static str,
        _: u32,
        variant: &'static str,
    ) -> Result<()> {
        let is_some = self.is_some;
        let node = self.choose(variant, |node| match &node.kind {
            Kind::Enum(symbols) if symbols.iter().any(|symbol| symbol == variant) => {
                4 + u8::from(node.is_named(name))
            }
            Kind::Null if is_some => node.is_named(variant).into(),
            Kind::Null | Kind::Record(_) if node.is_named(variant) => 3,
            Kind::String => 2,
            _ => 0,
        })?;

        match node.kind {
            Kind::Null => Ok(()),
            Kind::Record(_) => self.serialize_unit_struct(variant),
            _ => self.serialize_str(variant),
        }
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        value: &T,
    ) -> Result<()> {
        let Some(scale) = Scale::of_newtype(name) else {
            return self.write(value);
        };

        let outer = std::mem::replace(&mut self.out.scale, scale);
        let written = self.out.write(self.node, value);
        self.out.scale = outer;
        written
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
        self.serialize_struct("a map", 0)
    }

    fn serialize_struct(mut self, name: &'static str, _: usize) -> Result<Compound<'o, 'a>> {
        if !matches!(self.node.kind, Kind::Record(_)) {
            let has_fields = |node: &Node| matches!(node.kind, Kind::Record(_) | Kind::Map(_));
            let is_meant = |node: &Node| has_fields(node) && node.is_named(name);
            if self.count_branches(has_fields) > 1 && self.count_branches(is_meant) != 1 {
                // `Slot::write` catches this cause, and chooses the branch by the value's fields.
                return Err(Misfit::new(Cause::Unnamed, ""));
            }
            self.choose(name, |node| u8::from(has_fields(node)) + u8::from(is_meant(node)))?;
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
