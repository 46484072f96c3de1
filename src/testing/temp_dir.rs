//! A temporary folder for the files that a test's job reads and writes.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use tidegate_engine::hash::random;

/// A new, empty folder that is deleted with its files when the value is dropped.
///
/// ```
/// use tidegate::testing::{self, TempDir};
/// use tidegate::prelude::*;
///
/// let folder = TempDir::new()?;
/// let path = folder.path().join("words.txt");
/// std::fs::write(&path, "tide\ngate\n")?;
/// let output = testing::run(1, |env| env.source("words", FileSource::lines(&path)))?;
/// assert_eq!(output.values(), ["tide", "gate"]);
/// # Ok::<(), Error>(())
/// ```
#[derive(Debug)]
pub struct TempDir(PathBuf);

impl TempDir {
    /// Creates a folder in the directory for temporary files, which `TMPDIR` can change. Other users can't read it.
    ///
    /// ```
    /// use tidegate::testing::TempDir;
    ///
    /// let (one, other) = (TempDir::new()?, TempDir::new()?);
    /// assert_ne!(one.path(), other.path());
    /// # Ok::<(), std::io::Error>(())
    /// ```
    pub fn new() -> io::Result<Self> {
        let path = std::env::temp_dir().join(format!("tidegate-{:016x}", random()));
        DirBuilder::new().mode(0o700).create(&path).map_err(|error| {
            let path = path.display();
            let why =
                format!("could not create the folder {path}: {error}; set TMPDIR to another one");
            io::Error::new(error.kind(), why)
        })?;
        Ok(TempDir(path))
    }

    /// Returns the path of the folder.
    ///
    /// ```
    /// let folder = tidegate::testing::TempDir::new()?;
    /// assert!(folder.path().is_dir());
    /// # Ok::<(), std::io::Error>(())
    /// ```
    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        // The system deletes what is left.
        let _ = fs::remove_dir_all(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_folder_is_deleted_with_its_files() {
        let folder = TempDir::new().expect("it is created");
        let path = folder.path().to_owned();
        fs::create_dir(path.join("nested")).expect("it is empty");
        fs::write(path.join("nested/file"), "text").expect("it is writable");
        drop(folder);
        assert!(!path.exists());
    }
}
