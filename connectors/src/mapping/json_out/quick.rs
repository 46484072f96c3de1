//! Writes structs and plain text faster than serde_json, which looks up each byte of each name in a table. It hands all
//! other values to serde_json, and the bytes are always those that serde_json would write.

use crate::mapping::json::plain_length;
use serde::ser::{Serialize, SerializeStruct, Serializer};
use serde_json::ser::Formatter;
use serde_json::{Error, Result};
use std::cell::Cell;
use std::io;

type Library<'a> = serde_json::Serializer<&'a mut Vec<u8>, NoteNulls<'a>>;

/// Appends a value. Returns `true` if a `null` in it may stand for NaN or Infinity.
#[inline]
pub fn write<T: Serialize + ?Sized>(value: &T, out: &mut Vec<u8>) -> Result<bool> {
    let has_null = Cell::new(false);
    value.serialize(Writer { out, has_null: &has_null, library: &mut None })?;
    Ok(has_null.get())
}

/// Remembers if serde_json has written a `null`.
struct NoteNulls<'a>(&'a Cell<bool>);

impl Formatter for NoteNulls<'_> {
    fn write_null<W: io::Write + ?Sized>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0.set(true);
        writer.write_all(b"null")
    }
}

/// Writes one value.
struct Writer<'l, 'a> {
    out: &'a mut Vec<u8>,
    has_null: &'a Cell<bool>,
    /// The place for serde_json's serializer, which must outlive the call that begins a list or a map.
    library: &'l mut Option<Library<'a>>,
}

impl<'l, 'a> Writer<'l, 'a> {
    #[inline(always)]
    fn library(self) -> &'l mut Library<'a> {
        self.library.insert(Library::with_formatter(self.out, NoteNulls(self.has_null)))
    }
}

#[inline(always)]
fn write_text(text: &str, out: &mut Vec<u8>) -> Result<()> {
    if plain_length(text.as_bytes()) < text.len() {
        return write_escaped(text, out);
    }

    out.push(b'"');
    out.extend_from_slice(text.as_bytes());
    out.push(b'"');
    Ok(())
}

#[inline(never)]
fn write_escaped(text: &str, out: &mut Vec<u8>) -> Result<()> {
    serde_json::to_writer(out, text)
}

macro_rules! delegated {
    ($($method:ident($($argument:ident: $type:ty),*) -> $result:ident;)*) => {$(
        #[inline]
        fn $method(self, $($argument: $type),*) -> Result<Self::$result> {
            self.library().$method($($argument),*)
        }
    )*};
}

impl<'l, 'a> Serializer for Writer<'l, 'a> {
    type Ok = ();
    type Error = Error;
    type SerializeStruct = Fields<'l, 'a>;
    type SerializeSeq = Compound<'l, 'a>;
    type SerializeTuple = Compound<'l, 'a>;
    type SerializeTupleStruct = Compound<'l, 'a>;
    type SerializeTupleVariant = Compound<'l, 'a>;
    type SerializeMap = Compound<'l, 'a>;
    type SerializeStructVariant = Compound<'l, 'a>;

    delegated! {
        serialize_bool(value: bool) -> Ok;
        serialize_i8(value: i8) -> Ok;
        serialize_i16(value: i16) -> Ok;
        serialize_i32(value: i32) -> Ok;
        serialize_i64(value: i64) -> Ok;
        serialize_i128(value: i128) -> Ok;
        serialize_u8(value: u8) -> Ok;
        serialize_u16(value: u16) -> Ok;
        serialize_u32(value: u32) -> Ok;
        serialize_u64(value: u64) -> Ok;
        serialize_u128(value: u128) -> Ok;
        serialize_f32(value: f32) -> Ok;
        serialize_f64(value: f64) -> Ok;
        serialize_char(value: char) -> Ok;
        serialize_bytes(value: &[u8]) -> Ok;
        serialize_unit() -> Ok;
        serialize_unit_struct(name: &'static str) -> Ok;
        serialize_unit_variant(name: &'static str, index: u32, variant: &'static str) -> Ok;
        serialize_seq(length: Option<usize>) -> SerializeSeq;
        serialize_tuple(length: usize) -> SerializeTuple;
        serialize_tuple_struct(name: &'static str, length: usize) -> SerializeTupleStruct;
        serialize_tuple_variant(name: &'static str, index: u32, variant: &'static str, length: usize) -> SerializeTupleVariant;
        serialize_map(length: Option<usize>) -> SerializeMap;
        serialize_struct_variant(name: &'static str, index: u32, variant: &'static str, length: usize) -> SerializeStructVariant;
    }

    #[inline]
    fn serialize_str(self, text: &str) -> Result<()> {
        write_text(text, self.out)
    }

    #[inline]
    fn collect_str<T: std::fmt::Display + ?Sized>(self, value: &T) -> Result<()> {
        self.library().collect_str(value)
    }

    #[inline]
    fn serialize_none(self) -> Result<()> {
        self.out.extend_from_slice(b"null");
        Ok(())
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<()> {
        value.serialize(self)
    }

    #[inline]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &str, value: &T) -> Result<()> {
        value.serialize(self)
    }

    #[inline]
    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<()> {
        self.library().serialize_newtype_variant(name, index, variant, value)
    }

    #[inline(always)]
    fn serialize_struct(self, name: &'static str, length: usize) -> Result<Fields<'l, 'a>> {
        // serde_json recognises its `RawValue` and `Number` by such names.
        if name.starts_with("$serde_json") {
            return self.library().serialize_struct(name, length).map(Fields::OfLibrary);
        }

        self.out.push(b'{');
        Ok(Fields::Own { out: self.out, has_null: self.has_null, is_first: true })
    }
}

type Compound<'l, 'a> = <&'l mut Library<'a> as Serializer>::SerializeStruct;

/// Writes the fields of a struct.
enum Fields<'l, 'a> {
    Own { out: &'a mut Vec<u8>, has_null: &'a Cell<bool>, is_first: bool },
    OfLibrary(Compound<'l, 'a>),
}

impl SerializeStruct for Fields<'_, '_> {
    type Ok = ();
    type Error = Error;

    /// Is always inlined, so that the compiler looks for escapes in a constant name.
    #[inline(always)]
    fn serialize_field<T: Serialize + ?Sized>(
        &mut self,
        name: &'static str,
        value: &T,
    ) -> Result<()> {
        match self {
            Fields::Own { out, has_null, is_first } => {
                if !std::mem::take(is_first) {
                    out.push(b',');
                }
                write_text(name, out)?;
                out.push(b':');
                value.serialize(Writer { out, has_null, library: &mut None })
            }
            Fields::OfLibrary(fields) => fields.serialize_field(name, value),
        }
    }

    #[inline(always)]
    fn end(self) -> Result<()> {
        match self {
            Fields::Own { out, .. } => out.push(b'}'),
            Fields::OfLibrary(fields) => fields.end()?,
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
