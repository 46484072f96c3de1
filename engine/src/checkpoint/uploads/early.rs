//! Uploads the files of an export in the background, before any checkpoint names them.
//!
//! Their paths have the number of a checkpoint that is still far off. Retention takes them for that one's spare files, and
//! deletes them when it is complete, unless a checkpoint has named them by then.

use super::{LocalFiles, SharedFile, Uploader};
use crate::checkpoint::barrier::CheckpointId;
use crate::checkpoint::error::CheckpointError;
use crate::checkpoint::snapshot::{StateData, TaskStateSnapshot};
use crate::checkpoint::storage::{CheckpointStorage, shared_path};
use crate::sync::Mutex;
use std::fmt;
use std::sync::{Arc, OnceLock, Weak};

struct Plan {
    /// `None` once the upload has begun.
    local: Mutex<Option<Arc<dyn LocalFiles>>>,
    /// The number of checkpoints for which retention must spare the files.
    checkpoints: u64,
    has_succeeded: OnceLock<bool>,
}

/// The operator's side of an early upload. The upload stops when this is dropped.
pub(crate) struct PlannedUpload(Arc<Plan>);

impl PlannedUpload {
    pub fn new(local: Arc<dyn LocalFiles>, checkpoints: u64) -> Self {
        let local = Mutex::new(Some(local));
        PlannedUpload(Arc::new(Plan { local, checkpoints, has_succeeded: OnceLock::new() }))
    }

    /// Returns `None` until the upload has ended.
    pub fn has_succeeded(&self) -> Option<bool> {
        self.0.has_succeeded.get().copied()
    }

    pub fn handle(&self) -> EarlyUpload {
        EarlyUpload(Arc::downgrade(&self.0))
    }
}

/// An upload that a snapshot asks for, but doesn't need itself. Several may ask for the same one, as any may be aborted.
#[derive(Clone, Default)]
pub struct EarlyUpload(Weak<Plan>);

impl EarlyUpload {
    /// Returns the uploads that a snapshot asks for.
    pub fn all_of(image: &TaskStateSnapshot) -> Vec<EarlyUpload> {
        let states = image.operators.iter().flat_map(|operator| &operator.states);
        let uploads = states.filter_map(|state| match &state.data {
            StateData::Files(files) => Some(&files.early_upload),
            _ => None,
        });
        uploads.filter(|upload| upload.is_wanted()).cloned().collect()
    }

    fn is_wanted(&self) -> bool {
        self.0.strong_count() > 0
    }

    fn check_wanted(&self, name: &str) -> Result<(), CheckpointError> {
        if self.is_wanted() { Ok(()) } else { Err(stopped(name, "its export is no longer needed")) }
    }

    /// Uploads the files that the storage lacks, unless another call does. `id` is the checkpoint that has asked for it.
    pub fn run(
        &self,
        storage: &dyn CheckpointStorage,
        id: CheckpointId,
    ) -> Result<(), CheckpointError> {
        let Some(plan) = self.0.upgrade() else { return Ok(()) };
        let Some(local) = plan.local.lock().take() else { return Ok(()) };
        let deadline = CheckpointId(id.0.saturating_add(plan.checkpoints));

        // Only the operator may keep the plan alive.
        drop(plan);
        let uploaded = self.upload_all(&Uploader::new(storage, &*local, deadline));

        // If the operator has given up the export, its upload doesn't matter any more.
        let Some(plan) = self.0.upgrade() else { return Ok(()) };
        plan.has_succeeded.get_or_init(|| uploaded.is_ok());
        uploaded
    }

    fn upload_all(&self, uploader: &Uploader<'_>) -> Result<(), CheckpointError> {
        let stored = uploader.local.stored();
        let deadline = uploader.id;
        for name in uploader.names()?.into_iter().filter(|name| stored.find(name).is_none()) {
            self.check_wanted(&name)?;
            let path = shared_path(uploader.storage, deadline);
            let uploaded = self.upload(uploader, &name, &path);
            // If the deletion fails too, retention repeats it after the deadline.
            let file = uploaded.inspect_err(|_| drop(uploader.storage.delete(&path)))?;
            uploader.local.has_uploaded(&name, &path);

            let mut index = stored.0.index.lock();
            if deadline <= index.completed {
                return Err(stopped(&name, "its upload has taken too many checkpoints"));
            }
            index.spare.entry(name).or_insert(file);
        }
        Ok(())
    }

    /// Syncs each chunk on its own. The syncs of checkpoints would wait behind that of a whole file.
    fn upload(
        &self,
        uploader: &Uploader<'_>,
        name: &str,
        path: &str,
    ) -> Result<SharedFile, CheckpointError> {
        let storage = uploader.storage;
        storage.write(path, &[])?;

        let mut offset = 0;
        uploader.copy(name, path, &mut |chunk| {
            self.check_wanted(name)?;
            storage.append(path, offset, &mut |put| put(chunk))?;
            offset += chunk.len() as u64;
            Ok(())
        })
    }
}

fn stopped(name: &str, reason: &str) -> CheckpointError {
    CheckpointError::Failed {
        action: "upload the state's file",
        path: name.to_owned(),
        reason: reason.to_owned(),
        advice: "if that repeats, choose a faster disk for checkpoints",
    }
}

impl fmt::Debug for EarlyUpload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_wanted() { "wanted" } else { "none" })
    }
}

impl PartialEq for EarlyUpload {
    fn eq(&self, other: &Self) -> bool {
        self.0.ptr_eq(&other.0)
    }
}

impl Eq for EarlyUpload {}
