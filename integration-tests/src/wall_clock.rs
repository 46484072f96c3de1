//! A wall clock that a test can set for its processes, without touching that of the machine.

use crate::processes::compile_library;
use std::fs::File;
use std::os::unix::fs::FileExt;
use tempfile::TempDir;

/// The clock of all processes with its [variables](WallClock::variables).
pub struct WallClock {
    _folder: TempDir,
    library: String,
    shift: String,
}

impl WallClock {
    /// Compiles the library that the processes load.
    ///
    /// # Panics
    ///
    /// Panics if there is no C compiler.
    pub fn compile() -> Self {
        let folder = tempfile::tempdir().expect("there is room for files");
        let shift = folder.path().join("shift").display().to_string();
        std::fs::write(&shift, 0_i64.to_ne_bytes()).expect("there is room for files");

        let library = compile_library("wall_clock", folder.path());
        WallClock { _folder: folder, library, shift }
    }

    /// Returns the environment of a process that reads this clock.
    pub fn variables(&self) -> [(&str, &str); 2] {
        [("LD_PRELOAD", &self.library), ("SHIFTED_CLOCK", &self.shift)]
    }

    /// Sets the clock to some seconds after the true time.
    ///
    /// # Panics
    ///
    /// Panics if its file can't be written.
    pub fn shift(&self, seconds: i64) {
        let file = File::options().write(true).open(&self.shift).expect("the file exists");
        file.write_all_at(&seconds.to_ne_bytes(), 0).expect("the file can be written");
    }
}
