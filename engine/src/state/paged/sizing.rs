//! Shortens the heads and leaves of a table whose items are long, or whose pages don't fit into memory.
//!
//! Each change of a key that isn't in memory reads and writes its head and a leaf. With the usual numbers of items, that would be
//! a hundred rows for each new one.

use super::tree::Limits;
use crate::state::Size;
use serde::Serialize;

/// Items are long if they have more bytes than this on average.
const LONG_ITEM_BYTES: usize = 256;

/// The size of a head or a leaf with long items, and the size from which any other leaf splits.
const SHORT_PART_BYTES: usize = 4 << 10;
const MAX_LEAF_BYTES: usize = 32 << 10;

/// A sorted map keeps its first and its last key in its head.
const SHORTEST_HEAD: usize = 2;

/// The items of a head with a tail, and of a leaf, once pages have left memory.
const CROWDED_HEAD: usize = 4;
const CROWDED_LEAF: usize = 16;

/// Trees with more items keep their usual leaves, as there can't be many of them.
const MAX_CROWDED_TREE: usize = 4096;

/// A branch with long bounds splits early, but not with fewer children, or its tree would get deep.
const MIN_CHILDREN: usize = 6;

/// One item in this many is measured. It is prime, as the inputs of a join may take turns.
const STRIDE: usize = if cfg!(test) { 1 } else { 17 };
const SAMPLES: usize = if cfg!(test) { 2 } else { 32 };

/// The present limits of a table, and the samples from which the next ones follow.
pub(super) struct Sizing {
    usual: Limits,
    /// The most items of a head that can spill.
    pub max_head: usize,
    /// The items that a head keeps when it is cut.
    pub kept_in_head: usize,
    /// The lowest value that this may take.
    least_kept: usize,
    counted_items: usize,
    sampled_bytes: usize,
}

impl Sizing {
    pub fn new(usual: Limits) -> Self {
        Sizing {
            usual,
            max_head: usual.head,
            kept_in_head: usual.head,
            least_kept: SHORTEST_HEAD,
            counted_items: 0,
            sampled_bytes: 0,
        }
    }

    pub fn keep_at_least(&mut self, items: usize) {
        self.least_kept = items.max(SHORTEST_HEAD);
    }

    #[inline]
    pub fn count(&mut self, item: &impl Serialize) {
        self.counted_items += 1;
        if self.counted_items.is_multiple_of(STRIDE) {
            self.measure(item);
        }
    }

    #[inline(never)]
    fn measure(&mut self, item: &impl Serialize) {
        self.sampled_bytes += Size::of(item).bytes;
    }

    /// Sets the limits, once enough items were measured. `is_crowded` is `true` if pages have left memory.
    pub fn adapt(&mut self, is_crowded: bool) {
        let samples = self.counted_items / STRIDE;
        if samples < SAMPLES {
            return;
        }
        let average = std::mem::take(&mut self.sampled_bytes) / samples;
        self.counted_items = 0;

        let fitting =
            if average > LONG_ITEM_BYTES { SHORT_PART_BYTES / average } else { usize::MAX };
        self.max_head = fitting.max(self.least_kept).min(self.usual.head);

        let kept = if is_crowded { CROWDED_HEAD } else { usize::MAX };
        self.kept_in_head = kept.max(self.least_kept).min(self.max_head);
    }

    #[inline]
    pub fn has_long_items(&self) -> bool {
        self.max_head < self.usual.head
    }

    #[inline]
    pub fn capacity(&self) -> Capacity {
        Capacity {
            items: self.usual.page,
            bytes: if self.has_long_items() { SHORT_PART_BYTES } else { MAX_LEAF_BYTES },
            is_crowded: self.kept_in_head < self.usual.head,
        }
    }
}

/// The sizes at which pages split.
#[derive(Clone, Copy)]
pub(super) struct Capacity {
    items: usize,
    bytes: usize,
    is_crowded: bool,
}

impl Capacity {
    /// Returns `true` if a leaf of this length has no room for an item of these bytes. `in_tree` counts the items of all leaves.
    #[inline]
    pub fn is_leaf_full(self, length: usize, item_bytes: usize, in_tree: usize) -> bool {
        let is_short = self.is_crowded && in_tree < MAX_CROWDED_TREE;
        let items = if is_short { self.items.min(CROWDED_LEAF) } else { self.items };
        length > 0 && (length + 1 >= items || (length + 1) * item_bytes > self.bytes)
    }

    /// Returns `true` if a branch must split, whose newest bound has these bytes.
    pub fn is_branch_full(self, children: usize, bound_bytes: usize) -> bool {
        children >= self.items
            || children >= MIN_CHILDREN && children * bound_bytes > 2 * self.bytes
    }
}
