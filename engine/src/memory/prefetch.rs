//! Loads memory into the processor's cache before it is needed.

/// The size of a line of the cache.
const LINE_BYTES: usize = 64;

/// More would take longer than the misses that it saves.
const MAX_BYTES: usize = 4096;

/// Asks for all of a short slice at once. A binary search would wait for one line after the other.
#[inline]
pub(crate) fn prefetch<T>(items: &[T]) {
    let bytes = size_of_val(items);
    if bytes <= MAX_BYTES {
        let start = items.as_ptr().cast::<i8>();
        (0..bytes).step_by(LINE_BYTES).for_each(|offset| prefetch_line(start.wrapping_add(offset)));
    }
}

/// Does the work of `partition_point` for a short slice that may not be in the cache. It loads every eighth item side by side,
/// and then those between two of them. That takes two waits, and a quarter of the lines.
#[inline]
pub(crate) fn search_uncached<T>(items: &[T], is_before: impl Fn(&T) -> bool) -> usize {
    const BLOCK: usize = 8;

    let (blocks, _) = items.as_chunks::<BLOCK>();
    blocks.iter().for_each(|[.., last]| prefetch(std::slice::from_ref(last)));
    let start = BLOCK * blocks.partition_point(|[.., last]| is_before(last));

    let block = &items[start..items.len().min(start + BLOCK - 1)];
    prefetch(block);
    start + block.partition_point(is_before)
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
