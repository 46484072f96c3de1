//! Turns MessagePack into a tree, with the format's own timestamps.

use crate::mapping::budget::Budget;
use crate::mapping::misfit::Misfit;
use crate::mapping::times::Time;
use crate::mapping::tree::Tree;
use serde::de::{Deserialize, DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use std::fmt;

/// The number of the extension for timestamps.
const TIMESTAMP: i8 = -1;

pub(super) fn parse<'de, D: Deserializer<'de>>(input: D) -> Result<Tree<'de>, D::Error> {
    Builder(&Budget::default()).deserialize(input)
}

#[derive(Clone, Copy)]
struct Builder<'b>(&'b Budget);

impl<'de> DeserializeSeed<'de> for Builder<'_> {
    type Value = Tree<'de>;

    fn deserialize<D: Deserializer<'de>>(self, input: D) -> Result<Tree<'de>, D::Error> {
        self.0.spend(Tree::BYTES)?;
        input.deserialize_any(self)
    }
}

macro_rules! leaves {
    ($($method:ident($type:ty) => $variant:ident,)*) => {$(
        fn $method<E: Error>(self, value: $type) -> Result<Tree<'de>, E> {
            Ok(Tree::$variant(value.into()))
        }
    )*};
}

impl<'de> Visitor<'de> for Builder<'_> {
    type Value = Tree<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    leaves! {
        visit_bool(bool) => Bool,
        visit_i64(i64) => Integer,
        visit_u64(u64) => Integer,
        visit_f32(f32) => Float,
        visit_f64(f64) => Double,
        visit_borrowed_str(&'de str) => Text,
        visit_borrowed_bytes(&'de [u8]) => Bytes,
    }

    fn visit_unit<E: Error>(self) -> Result<Tree<'de>, E> {
        Ok(Tree::Null)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Tree<'de>, A::Error> {
        std::iter::from_fn(|| items.next_element_seed(self).transpose())
            .collect::<Result<_, _>>()
            .map(Tree::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Tree<'de>, A::Error> {
        std::iter::from_fn(|| entries.next_entry_seed(self, self).transpose())
            .collect::<Result<_, _>>()
            .map(Tree::Map)
    }

    /// Visits an extension.
    fn visit_newtype_struct<D: Deserializer<'de>>(
        self,
        extension: D,
    ) -> Result<Tree<'de>, D::Error> {
        Ok(match <(i8, &[u8])>::deserialize(extension)? {
            (TIMESTAMP, bytes) => {
                timestamp(bytes).map_or_else(|misfit| Tree::Invalid(misfit.to_string()), Tree::Time)
            }
            (number, _) => Tree::Invalid(format!("unknown extension {number}")),
        })
    }
}

fn timestamp(bytes: &[u8]) -> Result<Time, Misfit> {
    // The low bits are the seconds, and the others the nanoseconds.
    let second_bits = match bytes.len() {
        4 => 32,
        8 => 34,
        12 => 64,
        length => {
            return Err(Misfit::damage(format_args!("a timestamp has {length} bytes")));
        }
    };

    let bits = bytes.iter().fold(0, |bits, byte| bits << 8 | u128::from(*byte));
    Time::of_seconds((bits % (1 << second_bits)) as i64, (bits >> second_bits) as i64)
}
