//! Writes the parts of a record, array or map.

use super::super::input::MAX_DEPTH;
use super::super::schema::{BYTE, Field, KEY, Kind, Node};
use super::Output;
use crate::format::varint::{self, unzigzag, zigzag};
use crate::mapping::misfit::{Misfit, Result};
use crate::mapping::names::find_similar;
use serde::{Serialize, ser};

pub(super) struct Compound<'o, 'a> {
    out: &'o mut Output<'a>,
    node: &'a Node,
    /// The fields of a record; empty for other types.
    fields: &'a [Field],
    /// The first byte and the first span.
    start: usize,
    first_span: usize,
    count: usize,
    /// The field of the latest key.
    field: usize,
    /// `true` while fields arrive in the order of the schema.
    is_in_order: bool,
}

impl<'o, 'a> Compound<'o, 'a> {
    #[inline]
    pub fn new(out: &'o mut Output<'a>, node: &'a Node) -> Result<Self> {
        out.depth += 1;
        if out.depth > MAX_DEPTH {
            return Err(Misfit::value("the record has more than 64 levels"));
        }

        let fields = if let Kind::Record(fields) = &node.kind { &fields[..] } else { &[] };
        let start = out.bytes.len();
        let first_span = out.spans.len();
        out.spans.resize(first_span + fields.len(), None);
        Ok(Compound { out, node, fields, start, first_span, count: 0, field: 0, is_in_order: true })
    }

    #[inline]
    fn find_field(&self, name: &str) -> Result<usize> {
        if self.fields.get(self.count).is_some_and(|next| next.name == name) {
            return Ok(self.count);
        }

        let by_alias =
            || self.fields.iter().position(|field| field.aliases.iter().any(|alias| alias == name));
        self.fields
            .iter()
            .position(|field| field.name == name)
            .or_else(by_alias)
            .or_else(|| find_similar(self.fields.iter().map(|field| &field.name), name))
            .ok_or_else(|| Misfit::missing(name))
    }

    #[inline]
    fn field<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Result<()> {
        match self.node.kind {
            Kind::Record(_) => self.field = self.find_field(name)?,
            _ => self.out.write(&KEY, name)?,
        }
        self.item(value)
    }

    #[inline]
    fn item<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        if let Some(found) = &mut self.out.trials.names_found {
            *found += 1;
            return Ok(());
        }

        let nodes = self.out.nodes;
        let start = self.out.bytes.len();
        match self.node.kind {
            Kind::Record(_) => {
                let field = &self.fields[self.field];
                self.out
                    .write(&nodes[field.node], value)
                    .map_err(|error| error.within(&field.name))?;

                let span = &mut self.out.spans[self.first_span + self.field];
                if span.replace(start..self.out.bytes.len()).is_some() {
                    return Err(
                        Misfit::mismatch("the record has two values for it").within(&field.name)
                    );
                }
                self.is_in_order &= self.field == self.count;
            }
            Kind::Array(item) | Kind::Map(item) => self.out.write(&nodes[item], value)?,
            // For serde, a `Vec<u8>` is a sequence of numbers.
            _ => {
                self.out.write(&BYTE, value)?;
                let byte = varint::take(&mut &self.out.bytes[start..])
                    .and_then(|number| u8::try_from(unzigzag(number)).ok());
                self.out.bytes.truncate(start);
                self.out
                    .bytes
                    .push(byte.ok_or_else(|| Misfit::value("expected bytes from 0 to 255"))?);
            }
        }

        self.count += 1;
        Ok(())
    }

    #[inline]
    pub fn finish(mut self) -> Result<()> {
        match self.node.kind {
            _ if self.out.trials.names_found.is_some() => {}
            Kind::Record(_) if !self.is_in_order || self.count < self.fields.len() => {
                self.reorder()?
            }
            Kind::Record(_) | Kind::Fixed(_) => {}
            _ => {
                varint::insert(zigzag(self.count as i64), self.start, self.out.bytes);
                if self.count > 0 && !matches!(self.node.kind, Kind::Bytes) {
                    self.out.long(0);
                }
            }
        }

        self.out.spans.truncate(self.first_span);
        self.out.depth -= 1;
        Ok(())
    }

    /// Brings the fields into the order of the schema, with defaults for missing ones.
    fn reorder(&mut self) -> Result<()> {
        let out = &mut *self.out;
        let unordered = self.start..out.bytes.len();
        let was_default = std::mem::replace(&mut out.is_default, true);

        for (n, field) in self.fields.iter().enumerate() {
            let node = &out.nodes[field.node];
            let written = match (out.spans[self.first_span + n].clone(), &field.default) {
                (Some(span), _) => {
                    out.bytes.extend_from_within(span);
                    continue;
                }
                (None, Some(default)) => out.write(node, default),
                (None, None) => out
                    .write(node, &())
                    .map_err(|_| Misfit::mismatch("the record lacks it, and it has no default")),
            };
            written.map_err(|error| error.within(&field.name))?;
        }

        out.is_default = was_default;
        out.bytes.drain(unordered);
        Ok(())
    }
}

macro_rules! implement {
    ($($trait:ident $method:ident($($name:ident)?) $target:ident;)*) => { $(
        impl ser::$trait for Compound<'_, '_> {
            type Ok = ();
            type Error = Misfit;

            #[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Result<()> {
                self.$target($($name,)? value)
            }

            #[inline]
            fn end(self) -> Result<()> {
                self.finish()
            }
        }
    )* };
}

implement! {
    SerializeSeq serialize_element() item;
    SerializeTuple serialize_element() item;
    SerializeTupleStruct serialize_field() item;
    SerializeTupleVariant serialize_field() item;
    SerializeStruct serialize_field(name) field;
    SerializeStructVariant serialize_field(name) field;
}

impl ser::SerializeMap for Compound<'_, '_> {
    type Ok = ();
    type Error = Misfit;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<()> {
        let start = self.out.bytes.len();
        self.out.write(&KEY, key)?;

        // Structs with `#[serde(flatten)]` are maps for serde.
        if matches!(self.node.kind, Kind::Record(_)) {
            let mut name = &self.out.bytes[start..];
            varint::take(&mut name);
            self.field = self.find_field(&String::from_utf8_lossy(name))?;
            self.out.bytes.truncate(start);
        }
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        self.item(value)
    }

    fn end(self) -> Result<()> {
        self.finish()
    }
}
