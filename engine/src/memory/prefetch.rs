//! Loads memory into the processor's cache before it is needed.

use std::ops::Range;

/// The size of a line of the cache.
const LINE_BYTES: usize = 64;

/// More would take longer than the misses that it saves.
const MAX_BYTES: usize = 4096;

/// The items of a sorted slice for which a search first loads only the last.
const BLOCK_ITEMS: usize = 8;

/// Asks for all of a short slice at once. A binary search would wait for one line after the other.
#[inline]
pub(crate) fn prefetch<T>(items: &[T]) {
    let bytes = size_of_val(items);
    if bytes <= MAX_BYTES {
        prefetch_lines(items.as_ptr().cast(), bytes);
    }
}

#[inline(always)]
fn prefetch_lines(start: *const i8, bytes: usize) {
    for line in 0..bytes.div_ceil(LINE_BYTES) {
        prefetch_line(start.wrapping_add(line * LINE_BYTES));
    }
}

/// Does the work of `partition_point` for a short slice that may not be in the cache. It loads every eighth item side by side,
/// and then those between two of them. That takes two waits, and a quarter of the lines.
#[inline]
pub(crate) fn search_uncached<T>(items: &[T], is_before: impl Fn(&T) -> bool) -> usize {
    prefetch_blocks(items);
    let block = find_block(items, &is_before);
    prefetch(&items[block.clone()]);
    block.start + items[block].partition_point(is_before)
}

/// Asks for the items that [`find_block`] compares.
#[inline]
pub(crate) fn prefetch_blocks<T>(items: &[T]) {
    let (blocks, _) = items.as_chunks::<BLOCK_ITEMS>();
    blocks.iter().for_each(|[.., last]| prefetch(std::slice::from_ref(last)));
}

/// Returns the indexes of the few items that a search must still compare.
#[inline]
pub(crate) fn find_block<T>(items: &[T], is_before: impl Fn(&T) -> bool) -> Range<usize> {
    let (blocks, _) = items.as_chunks::<BLOCK_ITEMS>();
    let start = BLOCK_ITEMS * blocks.partition_point(|[.., last]| is_before(last));
    start..items.len().min(start + BLOCK_ITEMS - 1)
}

/// Asks for a later piece of the large buffer in which this record lies. The processor would not do so by itself, as too much
/// happens between two records.
#[inline]
pub fn prefetch_ahead(record: &[u8]) {
    const DISTANCE: usize = 2048;

    prefetch_lines(record.as_ptr().wrapping_add(DISTANCE).cast(), record.len().min(DISTANCE));
}

/// Asks for the first 64 bytes at an address, which may be in two lines.
#[inline]
pub fn prefetch_start<T>(start: *const T) {
    let start = start.cast::<i8>();
    prefetch_line(start);
    prefetch_line(start.wrapping_add(LINE_BYTES - 1));
}

#[cfg(target_arch = "x86_64")]
#[allow(unsafe_code)]
#[inline(always)]
fn prefetch_line(address: *const i8) {
    use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};

    // SAFETY: Each x86-64 processor has SSE, and this hint can't fault at any address.
    unsafe { _mm_prefetch::<_MM_HINT_T0>(address) }
}

#[cfg(not(target_arch = "x86_64"))]
#[inline(always)]
fn prefetch_line(_address: *const i8) {}
