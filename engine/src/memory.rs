//! Memory with a hard budget, apart from the general allocator.
//!
//! Sources, sinks and user code get their buffers from here: `OpenContext::memory` returns the job's
//! [`MemoryManager`]. Buffers from the general allocator would fragment the heap, and nothing would limit them. These
//! are page-aligned segments: pooled after use, counted while in use, and refused beyond the budget. So resident memory
//! stays flat, and backpressure rises as the budget runs short.
//!
//! The frames between workers consist of the segments of a [`NetworkBufferPool`], which has a separate budget. Credits bound
//! the batches within a process, and the state backend spills. Large state tables use [`HugePages`].

mod huge_pages;
mod manager;
mod pool;
mod prefetch;
mod segment;
mod system_heap;

pub use huge_pages::HugePages;
pub use manager::{DEFAULT_MAX_MEMORY, MemoryManager, MemoryStats};
pub use pool::{NetworkBuffer, NetworkBufferPool, NetworkBufferStats};
pub(crate) use prefetch::{find_block, prefetch, prefetch_blocks, search_uncached};
#[doc(hidden)]
pub use prefetch::{prefetch_ahead, prefetch_start};
pub use segment::{SEGMENT_ALIGNMENT, Segment};
pub use system_heap::{trim_allocator, trim_system_heap};

/// The reason for a refused request. A refused request takes nothing from the budget.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MemoryError {
    /// The budget has no room; release segments or raise the budget.
    #[error("{requested} bytes do not fit: {used} of {max} bytes are in use")]
    BudgetExceeded {
        /// Bytes asked for, rounded up to what a segment takes.
        requested: usize,
        /// Bytes of all segments in use.
        used: usize,
        /// The budget in bytes.
        max: usize,
    },
    /// The segment has no bytes, or more than the address space.
    #[error("a segment cannot have {0} bytes")]
    InvalidSize(usize),
    /// The operating system refused, although the budget had room.
    #[error("the system has no {0} bytes left")]
    SystemExhausted(usize),
    /// The pool's minimum is above its maximum, or its maximum is zero.
    #[error("a buffer pool needs min <= max and max > 0, got min {min}, max {max}")]
    InvalidPool {
        /// The minimum number of buffers that the pool keeps.
        min: usize,
        /// The maximum number of buffers in use.
        max: usize,
    },
}
