//! The heap of the C library, which libraries such as RocksDB use beside the program's allocator.

#![allow(unsafe_code)]

/// Returns the free pages of the C library's heap to the system. It would keep the peak of each thread otherwise.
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
