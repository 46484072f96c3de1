//! Returns memory that the heaps of the process keep for later allocations.

#![allow(unsafe_code)]

/// Returns the free pages of the C library's heap to the system. Libraries such as RocksDB use it beside the program's allocator, and
/// it would keep the peak of each thread.
pub fn trim_system_heap() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    {
        // SAFETY: this is the signature in glibc's `malloc.h`. The function is thread-safe, and touches no live block.
        unsafe extern "C" {
            safe fn malloc_trim(pad: usize) -> std::ffi::c_int;
        }
        malloc_trim(0);
    }
}

/// Returns the free pages of the program's allocator to the system.
///
/// jemalloc keeps them for ten seconds. If large buffers come and go, that is several times the memory in use.
pub fn trim_allocator() {
    #[cfg(feature = "jemalloc")]
    {
        // This number stands for all arenas.
        let command = c"arena.4096.purge".as_ptr();
        let (nothing, no_length) = (std::ptr::null_mut(), std::ptr::null_mut());
        // SAFETY: the name ends with a zero, and the command has neither input nor output. It is thread-safe.
        unsafe { tikv_jemalloc_sys::mallctl(command, nothing, no_length, nothing, 0) };
    }
}
