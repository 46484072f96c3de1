//! An allocator for large tables, on huge pages if the system has some.
//!
//! A look-up in a table of millions of keys may touch any of its pages. With pages of 4 KiB, nearly every look-up
//! misses the processor's page cache (TLB). With pages of 2 MiB, almost none does. A growing table also costs one page
//! fault instead of 512. Smaller tables, and all tables on systems other than Linux, use the program's allocator.

#![allow(unsafe_code)]

use allocator_api2::alloc::{AllocError, Allocator, Global};
use std::alloc::Layout;
use std::ptr::NonNull;

/// An allocator for few, large allocations that live long.
#[derive(Clone, Copy, Debug, Default)]
pub struct HugePages;

/// Allocations from this size on get their own pages. Smaller ones are too frequent for system calls.
const MIN_MAPPED_BYTES: usize = 4 << 20;

// SAFETY: a piece stays where it is until it is given back, and is given back to where it came from: which of the two
// that is depends on the layout's size alone. All values of this type are alike.
unsafe impl Allocator for HugePages {
    #[inline]
    fn allocate(&self, layout: Layout) -> Result<NonNull<[u8]>, AllocError> {
        if has_own_pages(layout) {
            return pages::map_pages(layout.size()).ok_or(AllocError);
        }
        Global.allocate(layout)
    }

    #[inline]
    unsafe fn deallocate(&self, piece: NonNull<u8>, layout: Layout) {
        if has_own_pages(layout) {
            // SAFETY: the caller vouches that `allocate` returned the piece for this layout, so `map_pages` made it
            // with this size. The caller also vouches that it is no longer used.
            unsafe { pages::give_back(piece, layout.size()) }
        } else {
            // SAFETY: as above, and so it came from `Global`.
            unsafe { Global.deallocate(piece, layout) }
        }
    }
}

fn has_own_pages(layout: Layout) -> bool {
    cfg!(target_os = "linux") && layout.size() >= MIN_MAPPED_BYTES && layout.align() <= pages::UNIT
}

#[cfg(target_os = "linux")]
mod pages {
    use rustix::mm::{Advice, MapFlags, ProtFlags, madvise, mmap_anonymous, munmap};
    use std::ptr::{self, NonNull};

    /// The unit of sizes in bytes. No system has larger pages by default.
    pub(super) const UNIT: usize = 64 << 10;
    /// The size of a huge page. Memory that is not aligned to it gets fewer huge pages.
    const HUGE_PAGE_BYTES: usize = 2 << 20;

    /// Maps memory that begins with a huge page. Returns `None` if the system has no memory left.
    pub(super) fn map_pages(size: usize) -> Option<NonNull<[u8]>> {
        let size = size.checked_next_multiple_of(UNIT)?;
        // The system only aligns to small pages. The surplus leaves room to begin at a huge page.
        let whole = size.checked_add(HUGE_PAGE_BYTES)?;
        let access = ProtFlags::READ | ProtFlags::WRITE;
        // SAFETY: it maps new memory wherever the system likes to, and no file.
        let start = unsafe { mmap_anonymous(ptr::null_mut(), whole, access, MapFlags::PRIVATE) };
        let start = start.ok()?.cast::<u8>();

        let padding = start.addr().wrapping_neg() % HUGE_PAGE_BYTES;
        let first = start.wrapping_add(padding);
        // SAFETY: both pieces lie in what was mapped just now, at its two ends, and no pointer to them exists yet.
        unsafe {
            unmap(start, padding);
            unmap(first.wrapping_add(size), HUGE_PAGE_BYTES - padding);
        }

        // A system without huge pages refuses the advice. The memory works all the same.
        // SAFETY: the memory is this function's own, and the advice changes nothing that can be seen in it.
        let _ = unsafe { madvise(first.cast(), size, Advice::LinuxHugepage) };
        NonNull::new(ptr::slice_from_raw_parts_mut(first, size))
    }

    /// # Safety
    ///
    /// The piece is from [`map_pages`] with this size, and is no longer used.
    pub(super) unsafe fn give_back(piece: NonNull<u8>, size: usize) {
        // SAFETY: it is what `map_pages` has left mapped, as the caller vouches.
        unsafe { unmap(piece.as_ptr(), size.next_multiple_of(UNIT)) }
    }

    /// # Safety
    ///
    /// All of it is mapped by [`map_pages`] and no longer used.
    unsafe fn unmap(start: *mut u8, size: usize) {
        if size > 0 {
            // SAFETY: as the caller vouches. If the system refuses, the piece stays mapped.
            let _ = unsafe { munmap(start.cast(), size) };
        }
    }
}

#[cfg(not(target_os = "linux"))]
mod pages {
    use std::ptr::NonNull;

    pub(super) const UNIT: usize = 0;

    pub(super) fn map_pages(_: usize) -> Option<NonNull<[u8]>> {
        None
    }

    pub(super) unsafe fn give_back(_: NonNull<u8>, _: usize) {}
}

#[cfg(test)]
mod tests {
    use super::*;
    use hashbrown::HashTable;

    fn layout(size: usize) -> Layout {
        Layout::from_size_align(size, 16).expect("a sound layout")
    }

    #[test]
    fn allocations_of_all_sizes_can_be_written_and_freed() {
        for size in [
            1,
            4096,
            MIN_MAPPED_BYTES - 1,
            MIN_MAPPED_BYTES,
            MIN_MAPPED_BYTES + 1,
            3 * MIN_MAPPED_BYTES + 12_345,
        ] {
            let piece = HugePages.allocate(layout(size)).expect("memory");
            let start = piece.cast::<u8>();
            assert!(piece.len() >= size);
            assert!(!has_own_pages(layout(size)) || start.addr().get().is_multiple_of(2 << 20));
            // SAFETY: `size` bytes were allocated just now, and are not used after this block.
            unsafe {
                start.as_ptr().write_bytes(7, size);
                assert_eq!(*start.as_ptr().add(size - 1), 7);
                HugePages.deallocate(start, layout(size));
            }
        }
    }

    #[test]
    fn freed_memory_can_be_allocated_again() {
        // The sum of all allocations exceeds the address space.
        let large = layout(1 << 30);
        for _ in 0..140_000 {
            let piece = HugePages.allocate(large).expect("there is room again");
            // SAFETY: it was allocated just now, and is not used.
            unsafe { HugePages.deallocate(piece.cast(), large) }
        }
    }

    #[test]
    fn an_allocation_beyond_the_address_space_is_an_error() {
        let most = layout(isize::MAX as usize - 15);
        assert!(HugePages.allocate(most).is_err());
    }

    #[test]
    fn a_table_grows_over_the_limit_and_back() {
        let mut table = HashTable::new_in(HugePages);
        let hash = |n: &u64| n.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        for n in 0..600_000u64 {
            table.insert_unique(hash(&n), n, hash);
        }
        assert!(table.allocation_size() > MIN_MAPPED_BYTES);
        assert!((0..600_000).all(|n| table.find(hash(&n), |m| *m == n).is_some()));
        table.retain(|n| *n < 10);
        table.shrink_to_fit(hash);
        assert!(table.allocation_size() < MIN_MAPPED_BYTES && table.len() == 10);
        drop(table.clone());
    }
}
