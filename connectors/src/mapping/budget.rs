//! Limits the memory of one record. A byte of input may become 32 bytes in a `serde_json::Value`, or a map of hundreds.

use serde::de::value::SeqDeserializer;
use serde::de::{Deserializer, Error, Visitor};
use std::cell::Cell;

const MAX_BYTES: usize = 512 << 20;

/// The size of a `serde_json::Value`, and of a value in serde's buffer.
pub(crate) const VALUE_BYTES: usize = 32;

/// The size of the smallest `BTreeMap` of such values.
pub(crate) const MAP_BYTES: usize = 640;

/// An estimate of the bytes that a record has taken so far.
#[derive(Default)]
pub(crate) struct Budget(Cell<usize>);

impl Budget {
    #[inline(always)]
    pub fn spend<E: Error>(&self, bytes: usize) -> Result<(), E> {
        self.0.set(self.0.get().saturating_add(bytes));
        if self.is_spent() {
            return Err(too_large());
        }
        Ok(())
    }

    #[inline(always)]
    pub fn is_spent(&self) -> bool {
        self.0.get() > MAX_BYTES
    }

    /// Shows bytes as a list of numbers to a type that accepts any value.
    pub fn visit_bytes<'de, V: Visitor<'de>, E: Error>(
        &self,
        bytes: &[u8],
        visitor: V,
    ) -> Result<V::Value, E> {
        self.spend(bytes.len() * VALUE_BYTES)?;
        SeqDeserializer::new(bytes.iter().copied()).deserialize_any(visitor)
    }
}

#[cold]
fn too_large<E: Error>() -> E {
    E::custom(format_args!(
        "the record would take more than {} MiB of memory; read it into a struct, with Vec<u8> for bytes",
        MAX_BYTES >> 20
    ))
}
