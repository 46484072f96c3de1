//! Writes values in bincode's format with integers of a fixed width.

use serde::Serialize;
use serde::ser::{
    Error, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple,
    SerializeTupleStruct, SerializeTupleVariant, Serializer,
};
use std::fmt;

/// The reason why a value can't be written. It has the size of a pointer, because the result of every field holds one.
#[derive(Debug)]
pub(super) struct Unwritable(Option<Box<str>>);

impl Unwritable {
    /// The value needs more room.
    pub const NO_ROOM: Self = Unwritable(None);

    /// Returns `true` if more room does not help.
    pub fn is_final(&self) -> bool {
        self.0.is_some()
    }
}

impl fmt::Display for Unwritable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.as_deref().unwrap_or("the frame is full"))
    }
}

impl std::error::Error for Unwritable {}

impl Error for Unwritable {
    #[cold]
    fn custom<T: fmt::Display>(reason: T) -> Self {
        Unwritable(Some(reason.to_string().into()))
    }
}

/// The room that is left.
pub(super) struct Writer<'a>(pub &'a mut [u8]);

type Written = Result<(), Unwritable>;

impl Writer<'_> {
    #[inline(always)]
    pub fn array<const N: usize>(&mut self, array: [u8; N]) -> Written {
        let room = std::mem::take(&mut self.0);
        let (taken, rest) = room.split_first_chunk_mut().ok_or(Unwritable::NO_ROOM)?;
        *taken = array;
        self.0 = rest;
        Ok(())
    }

    fn bytes(&mut self, bytes: &[u8]) -> Written {
        let room = std::mem::take(&mut self.0);
        let (taken, rest) = room.split_at_mut_checked(bytes.len()).ok_or(Unwritable::NO_ROOM)?;
        taken.copy_from_slice(bytes);
        self.0 = rest;
        Ok(())
    }

    fn length(&mut self, length: usize) -> Written {
        self.array((length as u64).to_le_bytes())
    }

    fn begin(&mut self, length: Option<usize>) -> Result<&mut Self, Unwritable> {
        let length = length
            .ok_or_else(|| Unwritable::custom("it has a sequence that doesn't know its length"))?;
        self.length(length)?;
        Ok(self)
    }
}

macro_rules! numbers {
    ($($method:ident $number:ty,)*) => {
        $(#[inline(always)]
        fn $method(self, number: $number) -> Written {
            self.array(number.to_le_bytes())
        })*
    };
}

impl Serializer for &mut Writer<'_> {
    type Ok = ();
    type Error = Unwritable;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    numbers! {
        serialize_u8 u8,
        serialize_u16 u16,
        serialize_u32 u32,
        serialize_u64 u64,
        serialize_u128 u128,
        serialize_i8 i8,
        serialize_i16 i16,
        serialize_i32 i32,
        serialize_i64 i64,
        serialize_i128 i128,
        serialize_f32 f32,
        serialize_f64 f64,
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    #[inline(always)]
    fn serialize_bool(self, value: bool) -> Written {
        self.array([u8::from(value)])
    }

    fn serialize_char(self, value: char) -> Written {
        self.bytes(value.encode_utf8(&mut [0; 4]).as_bytes())
    }

    #[inline(always)]
    fn serialize_str(self, text: &str) -> Written {
        self.serialize_bytes(text.as_bytes())
    }

    #[inline(always)]
    fn serialize_bytes(self, bytes: &[u8]) -> Written {
        self.length(bytes.len())?;
        self.bytes(bytes)
    }

    #[inline(always)]
    fn serialize_none(self) -> Written {
        self.array([0])
    }

    #[inline(always)]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Written {
        self.array([1])?;
        value.serialize(self)
    }

    fn serialize_unit(self) -> Written {
        Ok(())
    }

    fn serialize_unit_struct(self, _: &'static str) -> Written {
        Ok(())
    }

    #[inline(always)]
    fn serialize_unit_variant(self, _: &'static str, number: u32, _: &'static str) -> Written {
        self.array(number.to_le_bytes())
    }

    #[inline(always)]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        value: &T,
    ) -> Written {
        value.serialize(self)
    }

    #[inline(always)]
    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        number: u32,
        _: &'static str,
        value: &T,
    ) -> Written {
        self.array(number.to_le_bytes())?;
        value.serialize(self)
    }

    #[inline(always)]
    fn serialize_seq(self, length: Option<usize>) -> Result<Self, Unwritable> {
        self.begin(length)
    }

    #[inline(always)]
    fn serialize_tuple(self, _: usize) -> Result<Self, Unwritable> {
        Ok(self)
    }

    #[inline(always)]
    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Self, Unwritable> {
        Ok(self)
    }

    #[inline(always)]
    fn serialize_tuple_variant(
        self,
        _: &'static str,
        number: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Self, Unwritable> {
        self.array(number.to_le_bytes())?;
        Ok(self)
    }

    #[inline(always)]
    fn serialize_map(self, length: Option<usize>) -> Result<Self, Unwritable> {
        self.begin(length)
    }

    #[inline(always)]
    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Self, Unwritable> {
        Ok(self)
    }

    #[inline(always)]
    fn serialize_struct_variant(
        self,
        name: &'static str,
        number: u32,
        variant: &'static str,
        length: usize,
    ) -> Result<Self, Unwritable> {
        self.serialize_tuple_variant(name, number, variant, length)
    }
}

macro_rules! impl_compound {
    ($($compound:ident $method:ident,)*) => {
        $(impl $compound for &mut Writer<'_> {
            type Ok = ();
            type Error = Unwritable;

            #[inline(always)]
            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
                value.serialize(&mut **self)
            }

            #[inline(always)]
            fn end(self) -> Written {
                Ok(())
            }
        })*
    };
}

impl_compound! {
    SerializeSeq serialize_element,
    SerializeTuple serialize_element,
    SerializeTupleStruct serialize_field,
    SerializeTupleVariant serialize_field,
}

macro_rules! impl_named_compound {
    ($($compound:ident,)*) => {
        $(impl $compound for &mut Writer<'_> {
            type Ok = ();
            type Error = Unwritable;

            #[inline(always)]
            fn serialize_field<T: Serialize + ?Sized>(
                &mut self,
                _: &'static str,
                value: &T,
            ) -> Written {
                value.serialize(&mut **self)
            }

            /// Fails: a reader could not know that the field is missing, and would read the next one instead.
            fn skip_field(&mut self, name: &'static str) -> Written {
                let reason = format_args!("its field `{name}` is left out with `skip_serializing_if`");
                Err(Unwritable::custom(reason))
            }

            #[inline(always)]
            fn end(self) -> Written {
                Ok(())
            }
        })*
    };
}

impl_named_compound! {
    SerializeStruct,
    SerializeStructVariant,
}

impl SerializeMap for &mut Writer<'_> {
    type Ok = ();
    type Error = Unwritable;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Written {
        key.serialize(&mut **self)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
        value.serialize(&mut **self)
    }

    fn end(self) -> Written {
        Ok(())
    }
}
