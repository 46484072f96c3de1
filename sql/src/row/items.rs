//! The items of a list, in one allocation behind one pointer. A key of several columns is built and compared for each row.

use super::Value;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::ops::Deref;
use tidegate_engine::memory::prefetch_start;
use triomphe::ThinArc;

/// Shared values, which are stored like a `Vec`.
#[derive(Clone)]
pub struct Items(ThinArc<(), Value>);

impl Items {
    pub fn new(items: impl ExactSizeIterator<Item = Value>) -> Self {
        Items(ThinArc::from_header_and_iter((), items))
    }

    /// Asks the processor to load the first of them.
    #[inline]
    pub fn prefetch(&self) {
        prefetch_start(self.0.heap_ptr());
    }
}

impl Deref for Items {
    type Target = [Value];

    #[inline]
    fn deref(&self) -> &[Value] {
        &self.0.slice
    }
}

impl fmt::Debug for Items {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.deref().fmt(f)
    }
}

impl Serialize for Items {
    fn serialize<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        self.deref().serialize(output)
    }
}

impl<'de> Deserialize<'de> for Items {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        Vec::deserialize(input).map(|items| Items::new(items.into_iter()))
    }
}
