//! Turns a Rust value into a tree. It has the shape that JSON would give it, but keeps times and decimals apart from
//! integers.

use super::{JSON_MARK, Tree};
use crate::mapping::misfit::{Misfit, Result};
use crate::mapping::numbers::Scale;
use crate::mapping::times::{Time, is_timestamp};
use serde::{Serialize, Serializer, ser};

type Built = Result<Tree<'static>>;

impl Tree<'static> {
    pub fn of<T: Serialize + ?Sized>(value: &T) -> Built {
        Builder(Scale::Plain).build(value)
    }
}

#[derive(Clone, Copy)]
struct Builder(Scale);

impl Builder {
    fn build<T: Serialize + ?Sized>(self, value: &T) -> Built {
        Ok(match value.serialize(self)? {
            Tree::Integer(millis) if is_timestamp::<T>() => {
                Tree::Time(Time::of_millis(millis as i64))
            }
            Tree::Integer(digits) if self.0 != Scale::Plain => Tree::Unscaled(digits, self.0),
            tree => tree,
        })
    }

    fn parts<P>(self, variant: Option<&'static str>, length: usize) -> Result<Parts<P>> {
        Ok(Parts { builder: self, variant, parts: Vec::with_capacity(length) })
    }
}

fn in_variant(variant: Option<&'static str>, content: Tree<'static>) -> Built {
    Ok(match variant {
        Some(name) => Tree::Map(vec![(Tree::Text(name.into()), content)]),
        None => content,
    })
}

macro_rules! leaves {
    ($variant:ident: $($method:ident $type:ty),*) => { $(
        fn $method(self, value: $type) -> Built {
            Ok(Tree::$variant(value.to_owned().into()))
        }
    )* };
}

impl Serializer for Builder {
    type Ok = Tree<'static>;
    type Error = Misfit;
    type SerializeSeq = Items;
    type SerializeTuple = Items;
    type SerializeTupleStruct = Items;
    type SerializeTupleVariant = Items;
    type SerializeMap = Entries;
    type SerializeStruct = Entries;
    type SerializeStructVariant = Entries;

    leaves!(Integer: serialize_i8 i8, serialize_i16 i16, serialize_i32 i32, serialize_i64 i64, serialize_i128 i128);
    leaves!(Integer: serialize_u8 u8, serialize_u16 u16, serialize_u32 u32, serialize_u64 u64);
    leaves!(Bool: serialize_bool bool);
    leaves!(Float: serialize_f32 f32);
    leaves!(Double: serialize_f64 f64);
    leaves!(Text: serialize_str &str);
    leaves!(Bytes: serialize_bytes &[u8]);

    fn serialize_u128(self, number: u128) -> Built {
        Ok(number
            .try_into()
            .map_or_else(|_| Tree::Literal(number.to_string().into()), Tree::Integer))
    }

    fn serialize_char(self, value: char) -> Built {
        self.collect_str(&value)
    }

    fn serialize_none(self) -> Built {
        Ok(Tree::Null)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Built {
        self.build(value)
    }

    fn serialize_unit(self) -> Built {
        Ok(Tree::Null)
    }

    fn serialize_unit_struct(self, _: &'static str) -> Built {
        Ok(Tree::Null)
    }

    fn serialize_unit_variant(self, _: &'static str, _: u32, variant: &'static str) -> Built {
        Ok(Tree::Text(variant.into()))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        value: &T,
    ) -> Built {
        Scale::of_newtype(name).map_or(self, Builder).build(value)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Built {
        in_variant(Some(variant), self.build(value)?)
    }

    fn serialize_seq(self, length: Option<usize>) -> Result<Items> {
        self.parts(None, length.unwrap_or(0))
    }

    fn serialize_tuple(self, length: usize) -> Result<Items> {
        self.parts(None, length)
    }

    fn serialize_tuple_struct(self, _: &'static str, length: usize) -> Result<Items> {
        self.parts(None, length)
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        length: usize,
    ) -> Result<Items> {
        self.parts(Some(variant), length)
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Entries> {
        self.parts(None, length.unwrap_or(0))
    }

    fn serialize_struct(self, _: &'static str, length: usize) -> Result<Entries> {
        self.parts(None, length)
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        length: usize,
    ) -> Result<Entries> {
        self.parts(Some(variant), length)
    }
}

/// The parts of a list or a map, which may be the content of a variant.
struct Parts<P> {
    builder: Builder,
    variant: Option<&'static str>,
    parts: Vec<P>,
}

type Items = Parts<Tree<'static>>;
type Entries = Parts<(Tree<'static>, Tree<'static>)>;

impl Items {
    fn add<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        self.parts.push(self.builder.build(value)?);
        Ok(())
    }

    fn finish(self) -> Built {
        in_variant(self.variant, Tree::List(self.parts))
    }
}

impl Entries {
    fn add<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Result<()> {
        let value = self.builder.build(value).map_err(|misfit| misfit.within(name))?;
        self.parts.push((Tree::Text(name.into()), value));
        Ok(())
    }

    fn finish(self) -> Built {
        match &self.parts[..] {
            [(Tree::Text(name), Tree::Text(json))] if name.starts_with(JSON_MARK) => {
                Ok(Tree::Literal(json.clone()))
            }
            _ => in_variant(self.variant, Tree::Map(self.parts)),
        }
    }
}

macro_rules! implement {
    ($($trait:ident for $parts:ident: $method:ident($($name:ident)?);)*) => { $(
        impl ser::$trait for $parts {
            type Ok = Tree<'static>;
            type Error = Misfit;

            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Result<()> {
                self.add($($name,)? value)
            }

            fn end(self) -> Built {
                self.finish()
            }
        }
    )* };
}

implement! {
    SerializeSeq for Items: serialize_element();
    SerializeTuple for Items: serialize_element();
    SerializeTupleStruct for Items: serialize_field();
    SerializeTupleVariant for Items: serialize_field();
    SerializeStruct for Entries: serialize_field(name);
    SerializeStructVariant for Entries: serialize_field(name);
}

impl ser::SerializeMap for Entries {
    type Ok = Tree<'static>;
    type Error = Misfit;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<()> {
        self.parts.push((Tree::of(key)?, Tree::Null));
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        let entry = self
            .parts
            .last_mut()
            .ok_or_else(|| Misfit::value("the type writes a value without a key"))?;
        entry.1 = self.builder.build(value)?;
        Ok(())
    }

    fn end(self) -> Built {
        // Not `finish`: these keys are data, and must never turn their text into JSON.
        Ok(Tree::Map(self.parts))
    }
}
