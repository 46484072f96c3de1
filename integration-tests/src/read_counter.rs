//! Counts the bytes that processes read from a folder, for state that is too large for the bucket of the tests.

use crate::processes::compile_library;
use std::path::Path;
use tempfile::TempDir;

/// The reads of all processes with its [variables](ReadCounter::variables).
pub struct ReadCounter {
    _folder: TempDir,
    library: String,
    counter: String,
    counted: String,
}

impl ReadCounter {
    /// Compiles the library that the processes load. It counts the files below `counted`.
    ///
    /// # Panics
    ///
    /// Panics if there is no C compiler.
    pub fn compile(counted: &Path) -> Self {
        let folder = tempfile::tempdir().expect("there is room for files");
        let counter = folder.path().join("counter").display().to_string();
        std::fs::write(&counter, 0_u64.to_ne_bytes()).expect("there is room for files");

        let library = compile_library("read_counter", folder.path());
        ReadCounter { _folder: folder, library, counter, counted: counted.display().to_string() }
    }

    /// Returns the environment of a process whose reads count.
    pub fn variables(&self) -> [(&str, &str); 3] {
        [
            ("LD_PRELOAD", &self.library),
            ("READ_COUNTER", &self.counter),
            ("COUNTED_FOLDER", &self.counted),
        ]
    }

    /// Returns the bytes so far.
    ///
    /// # Panics
    ///
    /// Panics if its file can't be read.
    pub fn bytes(&self) -> u64 {
        let bytes = std::fs::read(&self.counter).expect("the file exists");
        u64::from_ne_bytes(bytes.try_into().expect("it has one number"))
    }
}
