//! A backing store whose export is a file that must be uploaded, like those of RocksDB.

use crate::checkpoint::backing_store::{AccessPattern, BackingStore, Export, Scan, WriteBatch};
use crate::checkpoint::incremental::{Local, LocalFiles};
use crate::checkpoint::{Checksum, IncrementalSnapshot, RestoredFiles, UploadedFiles};
use crate::error::Result;
use crate::testing::MapBacking;
use std::sync::Arc;

pub struct FileStore {
    map: MapBacking,
    uploaded: UploadedFiles,
    allows_writes: bool,
}

impl FileStore {
    pub fn open(uploaded: UploadedFiles) -> Box<dyn BackingStore> {
        let map = MapBacking::default().sharing_files(true);
        Box::new(FileStore { map, uploaded, allows_writes: false })
    }
}

/// Returns a snapshot as the map has exported it.
fn fetch(files: &RestoredFiles<'_>, image: &IncrementalSnapshot) -> Result<IncrementalSnapshot> {
    Ok(IncrementalSnapshot { manifest: files.read(&image.index.files[0].file)?, ..image.clone() })
}

impl BackingStore for FileStore {
    fn set_access_pattern(&mut self, pattern: AccessPattern) -> Result {
        self.allows_writes = pattern == AccessPattern::Keys;
        Ok(())
    }

    fn get(&mut self, key: &[u8], into: &mut Vec<u8>) -> Result<bool> {
        self.map.get(key, into)
    }

    fn estimate(&mut self) -> u64 {
        self.map.estimate()
    }

    fn write(&mut self, changes: &WriteBatch) -> Result {
        self.map.write(changes)
    }

    fn scan(&mut self) -> Result<Box<dyn Scan>> {
        self.map.scan()
    }

    fn walk(
        &mut self,
        from: &[u8],
        until: &[u8],
        budget: usize,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Result,
    ) -> Result<bool> {
        self.map.walk(from, until, budget, visit)
    }

    fn export(&mut self) -> Result<Option<Box<dyn Export>>> {
        Ok(Some(Box::new(FileExport {
            map: self.map.export()?.unwrap(),
            uploaded: self.uploaded.clone(),
            allows_writes: self.allows_writes,
        })))
    }

    fn export_beside_writes(&mut self) -> Result<Option<Box<dyn Export>>> {
        let map = self.map.export_beside_writes()?.unwrap();
        Ok(Some(Box::new(FileExport {
            map,
            uploaded: self.uploaded.clone(),
            allows_writes: false,
        })))
    }

    fn import(&mut self, files: &RestoredFiles<'_>) -> Result {
        let fetched = files.images.iter().map(|image| fetch(files, image));
        let fetched = fetched.collect::<Result<Vec<_>>>()?;
        let images = fetched.iter().collect();
        self.map.import(&RestoredFiles { images, groups: files.groups.clone(), ..*files })
    }

    fn scan_files(
        &mut self,
        files: &RestoredFiles<'_>,
        image: &IncrementalSnapshot,
    ) -> Result<Box<dyn Scan>> {
        self.map.scan_files(files, &fetch(files, image)?)
    }
}

struct FileExport {
    map: Box<dyn Export>,
    uploaded: UploadedFiles,
    allows_writes: bool,
}

impl Export for FileExport {
    fn poll(&mut self, wait: bool) -> Result<Option<IncrementalSnapshot>> {
        Ok(self.map.poll(wait)?.map(|mut image| {
            let content = std::mem::take(&mut image.manifest);
            let file = OneFile { content, uploaded: self.uploaded.clone() };
            IncrementalSnapshot { local: Local(Some(Arc::new(file))), ..image }
        }))
    }

    fn allows_writes(&self) -> bool {
        self.allows_writes
    }
}

struct OneFile {
    content: Vec<u8>,
    uploaded: UploadedFiles,
}

impl LocalFiles for OneFile {
    /// Equal contents have the same name, so an export may find its file in the storage.
    fn names(&self) -> Result<Vec<String>, String> {
        Ok(vec![Checksum::of(&self.content).to_string()])
    }

    fn read(&self, _: &str) -> Result<Vec<u8>, String> {
        Ok(self.content.clone())
    }

    fn stored(&self) -> &UploadedFiles {
        &self.uploaded
    }
}
