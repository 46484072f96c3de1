//! A resolver that a test can break for its processes. It gives all names one address, and asks no server.

use crate::processes::compile_library;
use std::fs;
use tempfile::TempDir;

/// The resolver of all processes with its [variables](FaultyDns::variables).
pub struct FaultyDns {
    folder: TempDir,
    library: String,
    orders: String,
}

impl FaultyDns {
    /// Compiles the library that the processes load. At first, it answers 127.0.0.1.
    ///
    /// # Panics
    ///
    /// Panics if there is no C compiler.
    pub fn compile() -> Self {
        let folder = tempfile::tempdir().expect("there is room for files");
        let dns = FaultyDns {
            library: compile_library("faulty_dns", folder.path()),
            orders: folder.path().join("orders").display().to_string(),
            folder,
        };
        dns.answer(0, Some("127.0.0.1"));
        dns
    }

    /// Returns the environment of a process that uses this resolver.
    pub fn variables(&self) -> [(&str, &str); 2] {
        [("LD_PRELOAD", &self.library), ("FAULTY_DNS", &self.orders)]
    }

    /// Answers after this many seconds from now on: with an address, or with an error.
    ///
    /// # Panics
    ///
    /// Panics if its file can't be written.
    pub fn answer(&self, seconds: u32, address: Option<&str>) {
        let next = self.folder.path().join("next");
        fs::write(&next, format!("{seconds} {}", address.unwrap_or_default()))
            .expect("there is room for files");
        fs::rename(next, &self.orders).expect("it exists");
    }
}
