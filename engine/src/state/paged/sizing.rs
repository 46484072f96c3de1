//! Shortens the heads and leaves of a table whose items are long.
//!
//! Beyond memory, each change of a key reads and writes its head and a leaf. With the usual numbers of items, that would be 100 KB for
//! a row of 2 KB.

use crate::state::Size;
use serde::Serialize;

/// Items are long if they have more bytes than this on average.
const LONG_ITEM_BYTES: usize = 256;

/// The size of a head or a leaf with long items.
pub(super) const SHORT_PART_BYTES: usize = 4 << 10;

/// A sorted map keeps its first and its last key in its head.
pub(super) const SHORTEST_HEAD: usize = 2;

/// One item in this many is measured. It is prime, as the inputs of a join may take turns.
const STRIDE: usize = if cfg!(test) { 1 } else { 17 };
const SAMPLES: usize = if cfg!(test) { 2 } else { 32 };

/// Measures some of the new items of a table.
#[derive(Default)]
pub(super) struct Sizing {
    items: usize,
    sampled_bytes: usize,
}

impl Sizing {
    #[inline]
    pub fn count(&mut self, item: &impl Serialize) {
        self.items += 1;
        if self.items.is_multiple_of(STRIDE) {
            self.measure(item);
        }
    }

    #[inline(never)]
    fn measure(&mut self, item: &impl Serialize) {
        self.sampled_bytes += Size::of(item).bytes;
    }

    /// Returns the most items that suit a head, once enough were measured. Then it begins again.
    pub fn take_head_limit(&mut self) -> Option<usize> {
        let samples = self.items / STRIDE;
        if samples < SAMPLES {
            return None;
        }

        let average = std::mem::take(self).sampled_bytes / samples;
        Some(if average > LONG_ITEM_BYTES { SHORT_PART_BYTES / average } else { usize::MAX })
    }
}
