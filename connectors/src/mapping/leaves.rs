//! Visits the leaves of a record: its single values, each with its path.

use serde::Serialize;
use serde::ser::{
    Error, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple,
    SerializeTupleStruct, SerializeTupleVariant, Serializer,
};
use std::fmt;
use tidegate_engine::time::Timestamp;
use tidegate_engine::window::TimeWindow;

/// One step on the path from a record to a value in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// The field of a struct.
    Field(&'static str),
    /// An element of a tuple or list, from 0.
    Element(usize),
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::Field(name) => f.write_str(name),
            Step::Element(index) => write!(f, "{index}"),
        }
    }
}

/// A nested value whose type doesn't fix its number of leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Varying {
    List,
    Map,
    /// A variant of an enum with several values.
    Variant,
}

/// Receives the leaves of a record in their order.
pub(crate) trait LeafVisitor {
    type Error: Error;

    fn value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Self::Error>;

    fn float<T: Serialize + Into<f64> + Copy>(&mut self, value: T) -> Result<(), Self::Error> {
        self.value(&value)
    }

    fn enter(&mut self, _step: Step) {}

    fn leave(&mut self) {}

    fn check_varying(&mut self, _kind: Varying) -> Result<(), Self::Error> {
        Ok(())
    }

    /// Precedes the values of a variant.
    fn variant(&mut self, _name: &'static str) -> Result<(), Self::Error> {
        Ok(())
    }

    /// Reports a field that its struct leaves out.
    fn skip(&mut self, _field: &'static str) {}
}

/// A serializer that shows the leaves to a visitor. It shows the times of a [`TimeWindow`] as text.
pub(crate) struct Leaves<'a, V> {
    visitor: &'a mut V,
    in_window: bool,
}

impl<'a, V: LeafVisitor> Leaves<'a, V> {
    pub(crate) fn new(visitor: &'a mut V) -> Self {
        Leaves { visitor, in_window: false }
    }

    fn compound(self) -> Compound<'a, V> {
        Compound { visitor: self.visitor, in_window: false, next: 0 }
    }
}

/// Visits the children of a struct, tuple, list or map.
pub(crate) struct Compound<'a, V> {
    visitor: &'a mut V,
    in_window: bool,
    next: usize,
}

impl<V: LeafVisitor> Compound<'_, V> {
    #[inline]
    fn visit_child<T: Serialize + ?Sized>(
        &mut self,
        step: Step,
        value: &T,
    ) -> Result<(), V::Error> {
        self.visitor.enter(step);
        value.serialize(Leaves { visitor: &mut *self.visitor, in_window: self.in_window })?;
        self.visitor.leave();
        Ok(())
    }

    #[inline]
    fn element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), V::Error> {
        let step = Step::Element(self.next);
        self.next += 1;
        self.visit_child(step, value)
    }
}

macro_rules! values {
    ($($method:ident: $type:ty),*) => {$(
        #[inline]
        fn $method(self, value: $type) -> Result<(), V::Error> {
            self.visitor.value(&value)
        }
    )*};
}

struct Bytes<'a>(&'a [u8]);

impl Serialize for Bytes<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

impl<'a, V: LeafVisitor> Serializer for Leaves<'a, V> {
    type Ok = ();
    type Error = V::Error;
    type SerializeSeq = Compound<'a, V>;
    type SerializeTuple = Compound<'a, V>;
    type SerializeTupleStruct = Compound<'a, V>;
    type SerializeTupleVariant = Compound<'a, V>;
    type SerializeMap = Compound<'a, V>;
    type SerializeStruct = Compound<'a, V>;
    type SerializeStructVariant = Compound<'a, V>;

    values!(serialize_bool: bool, serialize_char: char, serialize_str: &str);
    values!(serialize_i8: i8, serialize_i16: i16, serialize_i32: i32, serialize_i128: i128);
    values!(serialize_u8: u8, serialize_u16: u16, serialize_u32: u32, serialize_u64: u64, serialize_u128: u128);

    #[inline]
    fn serialize_i64(self, value: i64) -> Result<(), V::Error> {
        if self.in_window {
            return self.visitor.value(&Timestamp(value).to_string());
        }
        self.visitor.value(&value)
    }

    fn serialize_f32(self, value: f32) -> Result<(), V::Error> {
        self.visitor.float(value)
    }

    fn serialize_f64(self, value: f64) -> Result<(), V::Error> {
        self.visitor.float(value)
    }

    fn serialize_bytes(self, value: &[u8]) -> Result<(), V::Error> {
        self.visitor.value(&Bytes(value))
    }

    fn serialize_none(self) -> Result<(), V::Error> {
        // Unlike `()`, a missing value keeps its column.
        self.visitor.value(&None::<()>)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), V::Error> {
        value.serialize(self)
    }

    fn serialize_unit(self) -> Result<(), V::Error> {
        // Windows over all records have the key `()`, which should not become a column.
        Ok(())
    }

    fn serialize_unit_struct(self, name: &'static str) -> Result<(), V::Error> {
        self.visitor.value(name)
    }

    fn serialize_unit_variant(
        self,
        _name: &'static str,
        _index: u32,
        variant: &'static str,
    ) -> Result<(), V::Error> {
        self.visitor.value(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _name: &'static str,
        value: &T,
    ) -> Result<(), V::Error> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _name: &'static str,
        _index: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<(), V::Error> {
        self.visitor.variant(variant)?;
        value.serialize(self)
    }

    fn serialize_seq(self, _length: Option<usize>) -> Result<Compound<'a, V>, V::Error> {
        self.visitor.check_varying(Varying::List)?;
        Ok(self.compound())
    }

    fn serialize_tuple(self, _length: usize) -> Result<Compound<'a, V>, V::Error> {
        Ok(self.compound())
    }

    fn serialize_tuple_struct(
        self,
        _name: &'static str,
        _length: usize,
    ) -> Result<Compound<'a, V>, V::Error> {
        Ok(self.compound())
    }

    fn serialize_tuple_variant(
        self,
        _name: &'static str,
        _index: u32,
        variant: &'static str,
        _length: usize,
    ) -> Result<Compound<'a, V>, V::Error> {
        self.visitor.variant(variant)?;
        self.visitor.check_varying(Varying::Variant)?;
        Ok(self.compound())
    }

    fn serialize_map(self, _length: Option<usize>) -> Result<Compound<'a, V>, V::Error> {
        self.visitor.check_varying(Varying::Map)?;
        Ok(self.compound())
    }

    #[inline]
    fn serialize_struct(
        self,
        name: &'static str,
        _length: usize,
    ) -> Result<Compound<'a, V>, V::Error> {
        let mut compound = self.compound();
        compound.in_window = name == TimeWindow::SERIALIZED_NAME;
        Ok(compound)
    }

    fn serialize_struct_variant(
        self,
        _name: &'static str,
        _index: u32,
        variant: &'static str,
        _length: usize,
    ) -> Result<Compound<'a, V>, V::Error> {
        self.visitor.variant(variant)?;
        self.visitor.check_varying(Varying::Variant)?;
        Ok(self.compound())
    }
}

/// Implements the traits for children without names. They differ only in the name of their method.
macro_rules! elements {
    ($($of:ident: $method:ident),*) => {$(
        impl<V: LeafVisitor> $of for Compound<'_, V> {
            type Ok = ();
            type Error = V::Error;

            #[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), V::Error> {
                self.element(value)
            }

            fn end(self) -> Result<(), V::Error> {
                Ok(())
            }
        }
    )*};
}

elements!(
    SerializeSeq: serialize_element,
    SerializeTuple: serialize_element,
    SerializeTupleStruct: serialize_field,
    SerializeTupleVariant: serialize_field
);

/// Implements the traits for children with names.
macro_rules! fields {
    ($($of:ident),*) => {$(
        impl<V: LeafVisitor> $of for Compound<'_, V> {
            type Ok = ();
            type Error = V::Error;

            #[inline]
            fn serialize_field<T: Serialize + ?Sized>(
                &mut self,
                name: &'static str,
                value: &T,
            ) -> Result<(), V::Error> {
                self.visit_child(Step::Field(name), value)
            }

            fn skip_field(&mut self, name: &'static str) -> Result<(), V::Error> {
                self.visitor.skip(name);
                Ok(())
            }

            fn end(self) -> Result<(), V::Error> {
                Ok(())
            }
        }
    )*};
}

fields!(SerializeStruct, SerializeStructVariant);

impl<V: LeafVisitor> SerializeMap for Compound<'_, V> {
    type Ok = ();
    type Error = V::Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, _key: &T) -> Result<(), V::Error> {
        // No visitor needs keys: CSV refuses maps, and JSON has only strings as keys.
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), V::Error> {
        self.element(value)
    }

    fn end(self) -> Result<(), V::Error> {
        Ok(())
    }
}
