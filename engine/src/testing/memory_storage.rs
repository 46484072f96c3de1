//! Checkpoint storage in memory, with a clock and a disk size that tests can set.

use crate::checkpoint::storage::{Make, Stored};
use crate::checkpoint::{CheckpointError, CheckpointStorage};
use crate::sync::Mutex;
use crate::time::Timestamp;
use std::collections::BTreeMap;

/// Files in memory. Their names are numbered, so that a test can expect them.
#[derive(Debug, Default)]
pub struct MemoryStorage(Mutex<Disk>);

#[derive(Debug, Default)]
struct Disk {
    files: BTreeMap<String, (Vec<u8>, Timestamp)>,
    now: i64,
    names: u64,
    #[cfg(test)]
    reads: u64,
    /// The remaining room in bytes; `None` if there is no limit.
    room: Option<u64>,
}

impl MemoryStorage {
    /// Sets the modification time of files that are written from now on.
    pub fn set_time(&self, now: Timestamp) {
        self.0.lock().now = now.0;
    }

    /// Limits the bytes that can be written from now on.
    pub fn set_room(&self, bytes: u64) {
        self.0.lock().room = Some(bytes);
    }

    /// Changes the bytes of a file, as a damaged disk does. Does nothing if there is no such file.
    pub fn damage(&self, path: &str, change: impl FnOnce(&mut Vec<u8>)) {
        if let Some((bytes, _)) = self.0.lock().files.get_mut(path) {
            change(bytes);
        }
    }

    /// Returns the paths of all files.
    pub fn paths(&self) -> Vec<String> {
        self.0.lock().files.keys().cloned().collect()
    }

    /// Returns the number of read requests since the last call.
    #[cfg(test)]
    pub(crate) fn take_reads(&self) -> u64 {
        std::mem::take(&mut self.0.lock().reads)
    }

    fn use_room(
        &self,
        room: &mut Option<u64>,
        path: &str,
        bytes: &[u8],
    ) -> Result<(), CheckpointError> {
        let Some(room) = room else { return Ok(()) };
        *room = room.checked_sub(bytes.len() as u64).ok_or_else(|| CheckpointError::Failed {
            action: "write",
            path: self.location(path),
            reason: "no room is left".to_owned(),
            advice: "call set_room",
        })?;
        Ok(())
    }
}

/// Returns all chunks of a stream. One that fails must leave no file.
fn collect(make: &mut Make<'_>) -> Result<Vec<u8>, CheckpointError> {
    let mut all = Vec::new();
    make(&mut |chunk| {
        all.extend_from_slice(chunk);
        Ok(())
    })?;
    Ok(all)
}

impl CheckpointStorage for MemoryStorage {
    fn location(&self, path: &str) -> String {
        format!("memory:{path}")
    }

    fn permanent_location(&self, path: &str) -> String {
        match path {
            "" => "/memory".to_owned(),
            path => format!("/memory/{path}"),
        }
    }

    fn write_stream(&self, path: &str, make: &mut Make<'_>) -> Result<(), CheckpointError> {
        self.publish(path, &collect(make)?)
    }

    fn can_append(&self) -> bool {
        true
    }

    fn append(&self, path: &str, offset: u64, make: &mut Make<'_>) -> Result<(), CheckpointError> {
        let bytes = collect(make)?;
        let Disk { files, room, .. } = &mut *self.0.lock();
        let file = files.get_mut(path).filter(|(file, _)| file.len() as u64 >= offset);
        let Some((file, _)) = file else {
            return Err(CheckpointError::Missing { path: self.location(path) });
        };

        // A full disk keeps what has fitted.
        let fitting = room.unwrap_or(u64::MAX).min(bytes.len() as u64);
        file.truncate(offset as usize);
        file.extend(&bytes[..fitting as usize]);
        self.use_room(room, path, &bytes)
    }

    fn publish(&self, path: &str, bytes: &[u8]) -> Result<(), CheckpointError> {
        let mut disk = self.0.lock();
        if disk.files.contains_key(path) {
            return Err(CheckpointError::Exists { path: self.location(path) });
        }

        self.use_room(&mut disk.room, path, bytes)?;
        let now = Timestamp(disk.now);
        disk.files.insert(path.to_owned(), (bytes.to_vec(), now));
        Ok(())
    }

    fn read(&self, path: &str, at_most: u64) -> Result<Vec<u8>, CheckpointError> {
        #[cfg(test)]
        {
            self.0.lock().reads += 1;
        }

        let disk = self.0.lock();
        match disk.files.get(path) {
            None => Err(CheckpointError::Missing { path: self.location(path) }),
            Some((bytes, _)) if bytes.len() as u64 > at_most => Err(CheckpointError::Damaged {
                path: self.location(path),
                section: "the whole file".to_owned(),
                reason: format!("it has more than {at_most} bytes"),
            }),
            Some((bytes, _)) => Ok(bytes.clone()),
        }
    }

    fn list(&self, folder: &str) -> Result<Vec<Stored>, CheckpointError> {
        let disk = self.0.lock();
        let inside = |path: &str| {
            let rest = path.strip_prefix(folder);
            // The slash keeps the folder `1` from listing the files of `10`.
            folder.is_empty() || rest.is_some_and(|rest| rest.starts_with('/'))
        };

        let files = disk.files.iter().filter(|(path, _)| inside(path));
        let stored = files.map(|(path, (bytes, modified))| Stored {
            path: path.clone(),
            length: bytes.len() as u64,
            modified: *modified,
        });
        Ok(stored.collect())
    }

    fn delete(&self, path: &str) -> Result<(), CheckpointError> {
        self.0.lock().files.remove(path);
        Ok(())
    }

    fn fresh_name(&self) -> String {
        let mut disk = self.0.lock();
        disk.names += 1;
        format!("{:032x}", disk.names)
    }
}
