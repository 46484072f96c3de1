//! Presents one folder of a storage as a storage. A savepoint is written through it, so all its
//! files are in its own folder, shared ones too. The folder can be moved anywhere.

use super::error::CheckpointError;
use super::storage::{CheckpointStorage, Make, Stored, join};
use std::sync::Arc;

/// A storage that adds a folder to every path.
pub struct PrefixStorage {
    storage: Arc<dyn CheckpointStorage>,
    folder: String,
}

impl PrefixStorage {
    /// Creates a storage for `folder`. An empty path means the root of `storage`.
    pub fn new(storage: Arc<dyn CheckpointStorage>, folder: impl Into<String>) -> Self {
        PrefixStorage { storage, folder: folder.into() }
    }

    fn full_path(&self, path: &str) -> String {
        match path {
            "" => self.folder.clone(),
            path => join(&self.folder, path),
        }
    }
}

impl CheckpointStorage for PrefixStorage {
    fn location(&self, path: &str) -> String {
        self.storage.location(&self.full_path(path))
    }

    fn permanent_location(&self, path: &str) -> String {
        self.storage.permanent_location(&self.full_path(path))
    }

    fn open_location(
        &self,
        location: &str,
    ) -> Result<(Arc<dyn CheckpointStorage>, String), CheckpointError> {
        self.storage.open_location(location)
    }

    fn write_stream(&self, path: &str, make: &mut Make<'_>) -> Result<(), CheckpointError> {
        self.storage.write_stream(&self.full_path(path), make)
    }

    fn write(&self, path: &str, chunks: &[&[u8]]) -> Result<(), CheckpointError> {
        self.storage.write(&self.full_path(path), chunks)
    }

    fn link(&self, path: &str, file: &std::fs::File) -> Result<bool, CheckpointError> {
        self.storage.link(&self.full_path(path), file)
    }

    fn release_cache(&self, path: &str) {
        self.storage.release_cache(&self.full_path(path));
    }

    fn publish(&self, path: &str, bytes: &[u8]) -> Result<(), CheckpointError> {
        self.storage.publish(&self.full_path(path), bytes)
    }

    fn sync_checkpoint(&self, folder: &str) -> Result<(), CheckpointError> {
        self.storage.sync_checkpoint(&self.full_path(folder))
    }

    fn resolve_publication(&self, path: &str, bytes: &[u8]) -> Result<bool, CheckpointError> {
        self.storage.resolve_publication(&self.full_path(path), bytes)
    }

    fn read(&self, path: &str, at_most: u64) -> Result<Vec<u8>, CheckpointError> {
        self.storage.read(&self.full_path(path), at_most)
    }

    fn read_range(&self, path: &str, offset: u64, length: u64) -> Result<Vec<u8>, CheckpointError> {
        self.storage.read_range(&self.full_path(path), offset, length)
    }

    fn list(&self, folder: &str) -> Result<Vec<Stored>, CheckpointError> {
        let all = self.storage.list(&self.full_path(folder))?;
        let mut prefix = self.full_path("").len();
        if prefix > 0 {
            // The slash after the folder.
            prefix += 1;
        }

        let relative = all.into_iter().map(|stored| Stored {
            path: stored.path.get(prefix..).unwrap_or_default().to_owned(),
            ..stored
        });
        Ok(relative.collect())
    }

    fn delete(&self, path: &str) -> Result<(), CheckpointError> {
        self.storage.delete(&self.full_path(path))
    }

    fn run_requests(&self, count: usize, work: &(dyn Fn(usize) + Sync)) {
        self.storage.run_requests(count, work);
    }

    fn fresh_name(&self) -> String {
        self.storage.fresh_name()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::MemoryStorage;

    #[test]
    fn paths_are_relative_to_the_folder() {
        let all: Arc<dyn CheckpointStorage> = Arc::new(MemoryStorage::default());
        for (folder, full) in [("savepoint-1-a", "savepoint-1-a/shared/x"), ("", "shared/x")] {
            let prefixed = PrefixStorage::new(all.clone(), folder);
            prefixed.write("shared/x", &[b"by", b"tes"]).expect("writes");
            assert_eq!(all.read(full, 9).expect("is there"), b"bytes");
            assert_eq!(prefixed.read("shared/x", 9).expect("reads"), b"bytes");
            let listed = prefixed.list("shared").expect("lists");
            assert_eq!(listed[0].path, "shared/x");
            assert_eq!(prefixed.location(""), all.location(folder));
            prefixed.delete("shared/x").expect("deletes");
            assert!(all.list("").expect("lists").is_empty());
        }
    }

    /// A storage of one large file, of which only ranges can be read.
    struct LargeFile;

    impl CheckpointStorage for LargeFile {
        fn location(&self, path: &str) -> String {
            path.to_owned()
        }

        fn write_stream(&self, _: &str, _: &mut Make<'_>) -> Result<(), CheckpointError> {
            unreachable!("nothing is written")
        }

        fn publish(&self, _: &str, _: &[u8]) -> Result<(), CheckpointError> {
            unreachable!("nothing is published")
        }

        fn read(&self, _: &str, _: u64) -> Result<Vec<u8>, CheckpointError> {
            unreachable!("the whole file is read")
        }

        fn read_range(
            &self,
            path: &str,
            from: u64,
            length: u64,
        ) -> Result<Vec<u8>, CheckpointError> {
            Ok(format!("{path} {from} {length}").into_bytes())
        }

        fn list(&self, _: &str) -> Result<Vec<Stored>, CheckpointError> {
            unreachable!("nothing is listed")
        }

        fn delete(&self, _: &str) -> Result<(), CheckpointError> {
            unreachable!("nothing is deleted")
        }
    }

    #[test]
    fn a_range_is_read_without_the_rest_of_the_file() {
        let prefixed = PrefixStorage::new(Arc::new(LargeFile), "savepoint-1-a");
        let range = prefixed.read_range("x", 1 << 40, 7).expect("reads");
        assert_eq!(range, b"savepoint-1-a/x 1099511627776 7");
    }
}
