//! Remembers the newest complete checkpoint, and checks that its files are still stored.
//!
//! Subtasks never touch the files that they have uploaded. Without the audit, all later checkpoints would name a lost one.

use super::Checkpointing;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use tidegate_engine::checkpoint::storage::{METADATA, Stored, checkpoint_folder, join};
use tidegate_engine::checkpoint::verification::expected_files;
use tidegate_engine::checkpoint::{BarrierKind, CheckpointError, CheckpointId, CheckpointMetadata};

/// The knowledge of a run about its storage, which doesn't depend on any listing.
#[derive(Default)]
pub(super) struct Audit {
    /// The checkpoint in the job's storage that this run has completed or restored last, or the savepoint that has stopped it.
    newest: Option<Arc<CheckpointMetadata>>,
    /// The files that later checkpoints must not name.
    to_replace: BTreeSet<String>,
    /// The files that the last audit has found lost.
    lost: BTreeSet<String>,
    /// The number of files that all audits have found lost.
    total: u64,
}

/// The result of the last audit.
pub(crate) struct AuditReport {
    /// The location of a file that was lost.
    pub lost_file: Option<String>,
    /// The number of files that all audits of this run have found lost.
    pub total: u64,
}

impl Checkpointing {
    /// Begins a run. `restored` is the checkpoint from which it starts, if that is in the job's own storage.
    pub(super) fn begin_audits(&self, restored: Option<CheckpointMetadata>) {
        *self.audit.lock() = Audit { newest: restored.map(Arc::new), ..Audit::default() };
    }

    /// Remembers a checkpoint before sinks commit the output that it covers.
    pub(crate) fn note_complete(&self, metadata: &Arc<CheckpointMetadata>) {
        let mut audit = self.audit.lock();
        let is_older = audit.newest.as_ref().is_some_and(|newest| newest.id > metadata.id);
        // No sink commits because of a savepoint, unless it stops the job.
        if is_older || metadata.kind == BarrierKind::Savepoint {
            return;
        }
        audit.newest = Some(metadata.clone());

        // A checkpoint that was triggered before the loss was found still names the files.
        if !audit.to_replace.is_empty() {
            let named = expected_files(metadata, &checkpoint_folder(metadata.id));
            let named: BTreeSet<String> = named.into_iter().map(|file| file.path).collect();
            audit.to_replace.retain(|path| named.contains(path));
        }
    }

    /// Returns the number of the checkpoint that this run has completed or restored last.
    pub(super) fn newest_complete(&self) -> Option<CheckpointId> {
        self.audit.lock().newest.as_ref().map(|newest| newest.id)
    }

    /// Has subtasks save the content of these files again.
    pub(super) fn replace_files(&self, paths: impl IntoIterator<Item = String>) {
        self.audit.lock().to_replace.extend(paths);
    }

    /// Returns the files that the next checkpoint must not name.
    pub(crate) fn files_to_replace(&self) -> Vec<String> {
        self.audit.lock().to_replace.iter().cloned().collect()
    }

    /// Returns `true` while the job needs a checkpoint that replaces lost files.
    pub(crate) fn has_files_to_replace(&self) -> bool {
        !self.audit.lock().to_replace.is_empty()
    }

    /// Returns the result of the last audit.
    pub(crate) fn audit_report(&self) -> AuditReport {
        let audit = self.audit.lock();
        let lost_file = audit.lost.first().map(|path| self.storage.location(path));
        AuditReport { lost_file, total: audit.total }
    }

    /// Checks the files of the newest checkpoint, with one listing.
    pub(crate) fn audit(&self) {
        if self.newest_complete().is_none() {
            return;
        }

        let _deleting = self.deletion_lock.lock();
        if let Err(error) = self.list_and_audit() {
            tracing::warn!("could not check the files of the newest checkpoint: {error}");
        }
    }

    /// Lists the storage, and compares the newest checkpoint with it. No deletion may run meanwhile.
    pub(super) fn list_and_audit(&self) -> Result<Vec<Stored>, CheckpointError> {
        // Before the listing, which lacks the files of any later checkpoint.
        let newest = self.audit.lock().newest.clone();
        let stored = self.storage.list("")?;

        if let Some(newest) = newest.filter(|newest| newest.kind == BarrierKind::Checkpoint) {
            let lost = self.find_lost(&newest, &stored)?;
            self.report(newest.id, lost);
        }
        Ok(stored)
    }

    fn find_lost(
        &self,
        metadata: &CheckpointMetadata,
        stored: &[Stored],
    ) -> Result<BTreeSet<String>, CheckpointError> {
        let folder = checkpoint_folder(metadata.id);
        let files = expected_files(metadata, &folder).into_iter();
        let needed =
            files.map(|file| (file.path, file.length)).chain([(join(&folder, METADATA), 1)]);
        let listed: HashMap<_, _> = stored.iter().map(|file| (&file.path, file.length)).collect();

        let mut lost = BTreeSet::new();
        for (path, length) in needed {
            let looks_whole = listed.get(&path).is_some_and(|listed| *listed >= length);
            // The listing of a network file system may be out of date, but a read sees the present file.
            if !looks_whole && !self.has_bytes(&path, length)? {
                lost.insert(path);
            }
        }
        Ok(lost)
    }

    /// Returns `true` if a file exists, and has at least this length.
    fn has_bytes(&self, path: &str, length: u64) -> Result<bool, CheckpointError> {
        match self.storage.read_range(path, length.saturating_sub(1), 1) {
            Ok(last) => Ok(length == 0 || !last.is_empty()),
            Err(CheckpointError::Missing { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn report(&self, id: CheckpointId, lost: BTreeSet<String>) {
        let audit = &mut *self.audit.lock();
        let new: Vec<&String> = lost.difference(&audit.lost).collect();
        if let Some(first) = new.first() {
            let location = self.storage.location(first);
            tracing::warn!(
                checkpoint = id.0,
                files = new.len(),
                "{location} was deleted or cut short, so the job can't recover until its next checkpoint has saved that state again"
            );
        }

        audit.total += new.len() as u64;
        audit.to_replace.extend(lost.iter().cloned());
        audit.lost = lost;
    }
}
