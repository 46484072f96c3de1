//! Finds the true names of fields and variants that have a `#[serde(alias)]`.
//!
//! A type lists names and aliases together when it is read, so the tracer can't tell which name belongs to which position.
//! When it is written, it uses the true names only.

use super::node::Node;
use super::trace::Untraceable;
use serde::ser::{self, Serialize, Serializer};
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Corrects the names in a traced type with its made-up values.
pub(super) fn remove_aliases<T: Serialize>(root: &mut Node, values: &[T]) {
    for value in values {
        // User code may fail or panic on made-up values. Its aliases then leave a part of the shape unknown.
        let _ = catch_unwind(AssertUnwindSafe(|| value.serialize(Namer(Some(&mut *root)))));
    }
}

/// Follows a value through the nodes of its type; `None` where the two differ.
struct Namer<'a>(Option<&'a mut Node>);

type Named<T = ()> = Result<T, Untraceable>;

impl<'a> Namer<'a> {
    fn parts(self) -> Parts<'a> {
        Parts { node: self.0, names: Vec::new() }
    }

    fn variant(self, index: u32, name: &'static str) -> Parts<'a> {
        let Some(Node::Enum(variants)) = self.0 else {
            return Namer(None).parts();
        };

        let is_listed = variants.iter().any(|variant| variant.name == name);
        let content = variants.get_mut(index as usize).map(|variant| {
            variant.written = is_listed.then_some(name);
            &mut variant.content
        });
        Namer(content).parts()
    }
}

macro_rules! without_parts {
    ($($method:ident($($argument:ty)?))*) => {$(
        fn $method(self $(, _: $argument)?) -> Named {
            Ok(())
        }
    )*};
}

impl<'a> Serializer for Namer<'a> {
    type Ok = ();
    type Error = Untraceable;
    type SerializeSeq = Parts<'a>;
    type SerializeTuple = Parts<'a>;
    type SerializeTupleStruct = Parts<'a>;
    type SerializeTupleVariant = Parts<'a>;
    type SerializeMap = Parts<'a>;
    type SerializeStruct = Parts<'a>;
    type SerializeStructVariant = Parts<'a>;

    without_parts! {
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_f32(f32) serialize_f64(f64) serialize_bool(bool) serialize_char(char) serialize_str(&str)
        serialize_bytes(&[u8]) serialize_none() serialize_unit() serialize_unit_struct(&'static str)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Named {
        self.parts().add("", value)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &str, value: &T) -> Named {
        value.serialize(self)
    }

    fn serialize_unit_variant(self, _: &str, index: u32, name: &'static str) -> Named {
        self.variant(index, name).finish()
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &str,
        index: u32,
        name: &'static str,
        value: &T,
    ) -> Named {
        self.variant(index, name).add("", value)
    }

    fn serialize_tuple_variant(
        self,
        _: &str,
        index: u32,
        name: &'static str,
        _: usize,
    ) -> Named<Parts<'a>> {
        Ok(self.variant(index, name))
    }

    fn serialize_struct_variant(
        self,
        _: &str,
        index: u32,
        name: &'static str,
        _: usize,
    ) -> Named<Parts<'a>> {
        Ok(self.variant(index, name))
    }

    fn serialize_seq(self, _: Option<usize>) -> Named<Parts<'a>> {
        Ok(self.parts())
    }

    fn serialize_tuple(self, _: usize) -> Named<Parts<'a>> {
        Ok(self.parts())
    }

    fn serialize_tuple_struct(self, _: &str, _: usize) -> Named<Parts<'a>> {
        Ok(self.parts())
    }

    fn serialize_map(self, _: Option<usize>) -> Named<Parts<'a>> {
        Ok(self.parts())
    }

    fn serialize_struct(self, _: &str, _: usize) -> Named<Parts<'a>> {
        Ok(self.parts())
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// A node, and the names of the parts that were written so far.
struct Parts<'a> {
    node: Option<&'a mut Node>,
    names: Vec<&'static str>,
}

impl Parts<'_> {
    fn add<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Named {
        value.serialize(self.next(name))
    }

    fn next(&mut self, name: &'static str) -> Namer<'_> {
        let position = self.names.len();
        self.names.push(name);

        match &mut self.node {
            Some(Node::Many(_, children) | Node::Tuple(children) | Node::Struct(_, children)) => {
                Namer(children.get_mut(position))
            }
            _ => Namer(None),
        }
    }

    fn finish(self) -> Named {
        // Each alias has left a node at the end for which the type never asked.
        if let Some(Node::Struct(listed, children)) = self.node
            && matches!(children.get(self.names.len()), Some(Node::Unseen))
            && self.names.iter().all(|name| listed.contains(name))
        {
            children.truncate(self.names.len());
            *listed = self.names.leak();
        }
        Ok(())
    }
}

macro_rules! parts {
    ($($kind:ident { $($method:ident($($name:ident)?))* })*) => {$(
        impl ser::$kind for Parts<'_> {
            type Ok = ();
            type Error = Untraceable;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Named {
                self.add([$($name,)? ""][0], value)
            })*

            fn end(self) -> Named {
                self.finish()
            }
        }
    )*};
}

parts! {
    SerializeSeq { serialize_element() }
    SerializeTuple { serialize_element() }
    SerializeTupleStruct { serialize_field() }
    SerializeTupleVariant { serialize_field() }
    SerializeMap { serialize_key() serialize_value() }
    SerializeStruct { serialize_field(name) }
    SerializeStructVariant { serialize_field(name) }
}

impl ser::Error for Untraceable {
    fn custom<M: std::fmt::Display>(_: M) -> Self {
        Untraceable
    }
}
