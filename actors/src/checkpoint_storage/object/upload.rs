//! Uploads files: small ones with one request, large ones in parts.

use super::{ObjectStorage, may_fail};
use object_store::path::Path as ObjectPath;
use object_store::{ObjectStoreExt, PutPayload, WriteMultipart};
use tidegate_engine::checkpoint::CheckpointError;

/// Size of the parts of a multipart upload. Smaller files take one request.
pub(super) const PART_SIZE: usize = 16 << 20;
/// Parts of one file that are sent at the same time.
const CONCURRENT_PARTS: usize = 4;
/// Maximum size of a file that needs no more time than any other request.
const SMALL_FILE_BYTES: usize = 1 << 20;

/// A file that is being uploaded: with one request if it is small, otherwise in parts that are sent while it is
/// produced.
pub(super) struct Upload<'a> {
    pub storage: &'a ObjectStorage,
    pub path: &'a str,
    pub object: ObjectPath,
    /// Bytes so far, while they still fit into one request.
    pub gathered: Vec<u8>,
    pub multipart: Option<WriteMultipart>,
}

impl Upload<'_> {
    pub fn put(&mut self, bytes: &[u8]) -> Result<(), CheckpointError> {
        if self.multipart.is_none() {
            if self.gathered.len() + bytes.len() <= PART_SIZE {
                self.gathered.extend_from_slice(bytes);
                return Ok(());
            }

            let request = self.storage.shared.uploads.put_multipart(&self.object);
            let multipart = self.storage.wait("write", self.path, request)?;
            self.multipart = Some(WriteMultipart::new_with_chunk_size(multipart, PART_SIZE));
            let gathered = std::mem::take(&mut self.gathered);
            self.send(&gathered)?;
        }

        self.send(bytes)
    }

    fn send(&mut self, bytes: &[u8]) -> Result<(), CheckpointError> {
        let Upload { storage, path, .. } = *self;
        let Some(multipart) = &mut self.multipart else {
            return Ok(());
        };

        // `write` never waits, so the pieces must be small to bound the number of parts in memory.
        for piece in bytes.chunks(PART_SIZE) {
            may_fail!("object_store::before_part", storage, "write", path);
            storage.wait_for_transfer(
                "write",
                path,
                multipart.wait_for_capacity(CONCURRENT_PARTS),
            )?;
            // `write` spawns a task, which needs the context of the runtime.
            let _within = storage.runtime().enter();
            multipart.write(piece);
            may_fail!("object_store::after_part", storage, "write", path);
        }
        Ok(())
    }

    /// Completes the file. On failure, its parts are deleted.
    pub fn finish(mut self) -> Result<(), CheckpointError> {
        let Upload { storage, path, .. } = self;
        let Some(multipart) = self.multipart.take() else {
            let payload = PutPayload::from(self.gathered);
            let sent = match payload.content_length() {
                ..=SMALL_FILE_BYTES => {
                    storage.wait("write", path, storage.shared.store.put(&self.object, payload))
                }
                _ => storage.wait_for_transfer(
                    "write",
                    path,
                    storage.shared.uploads.put(&self.object, payload),
                ),
            };
            return sent.map(drop);
        };

        // The failpoint returns from its function, and the parts must be deleted before `finish` returns.
        let before = || {
            may_fail!("object_store::before_finish", storage, "write", path);
            Ok(())
        };
        if let Err(error) = before() {
            self.multipart = Some(multipart);
            self.abort();
            return Err(error);
        }

        storage.wait_for_transfer("write", path, multipart.finish())?;
        may_fail!("object_store::after_finish", storage, "write", path);
        Ok(())
    }

    /// Cancels the upload and deletes its parts.
    pub fn abort(self) {
        if let Some(multipart) = self.multipart {
            // If this fails too, the parts remain until a lifecycle rule of the bucket deletes them.
            drop(self.storage.wait("write", self.path, multipart.abort()));
        }
    }
}
