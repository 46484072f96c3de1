//! Lets another region read the checkpoints of a job, and holds them meanwhile: a copy may take longer than a checkpoint is
//! retained.

use super::Checkpointing;
use crate::system::failpoints::failpoint;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::{Duration, Instant};
use tidegate_engine::checkpoint::storage::{LARGEST_METADATA, METADATA, checkpoint_folder, join};
use tidegate_engine::checkpoint::verification::{ExpectedFile, expected_files, parse_request};
use tidegate_engine::checkpoint::{CheckpointError, CheckpointId, CheckpointMetadata};
use tidegate_engine::sync::Mutex;

/// The time for which a checkpoint stays after it was read last.
const HOLD_TIME: Duration = Duration::from_secs(60);

/// The checkpoints that reads hold at a time. A job has one copy in progress, and perhaps one that was just cancelled.
const MAX_HELD: usize = 2;

/// The checkpoints that must not be deleted, even if they are subsumed.
#[derive(Default)]
pub(super) struct Holds(Mutex<Held>);

#[derive(Default)]
struct Held {
    /// The time of the last read of each checkpoint.
    read: BTreeMap<CheckpointId, Instant>,
    /// Checkpoints that count as copies, because another region shares this storage.
    shared: Vec<CheckpointId>,
    /// The checkpoint that the next run loads, or resumes from.
    handover: Option<CheckpointId>,
}

impl Holds {
    fn hold(&self, id: CheckpointId) {
        let read = &mut self.0.lock().read;
        read.insert(id, Instant::now());
        while read.len() > MAX_HELD {
            read.pop_first();
        }
    }

    fn set_shared(&self, ids: &[u64]) {
        self.0.lock().shared = ids.iter().copied().map(CheckpointId).collect();
    }

    pub fn set_handover(&self, id: Option<CheckpointId>) {
        self.0.lock().handover = id;
    }

    /// Returns all checkpoints that must stay now.
    pub fn held(&self) -> Vec<CheckpointId> {
        let held = self.0.lock();
        let read = held.read.iter().filter(|(_, at)| at.elapsed() < HOLD_TIME);
        read.map(|(id, _)| id).chain(&held.shared).chain(&held.handover).copied().collect()
    }
}

/// The checkpoints of a job on a cluster, for the TaskManagers that copy them. All reads block.
#[derive(Clone)]
pub(crate) struct CheckpointExport {
    checkpointing: Checkpointing,
    /// The cluster's token. Readers of the job's metrics must not read its state.
    pub token: String,
}

impl CheckpointExport {
    pub fn new(checkpointing: Checkpointing, token: String) -> Self {
        CheckpointExport { checkpointing, token }
    }

    /// Keeps these checkpoints, instead of those of the last call.
    pub fn keep_shared(&self, ids: &[u64]) {
        self.checkpointing.holds.set_shared(ids);
    }

    /// Holds a checkpoint, and returns its metadata file.
    pub fn read_metadata(&self, id: CheckpointId) -> Result<Vec<u8>, CheckpointError> {
        failpoint!("export::before_metadata");
        let Checkpointing { storage, holds, doomed, .. } = &self.checkpointing;
        let path = join(&checkpoint_folder(id), METADATA);

        // A deletion that has started doesn't see this hold.
        holds.hold(id);
        if doomed.lock().checkpoints.contains(&id) {
            return Err(CheckpointError::Missing { path: storage.location(&path) });
        }
        storage.read(&path, LARGEST_METADATA)
    }

    /// Returns the requested files in their order, each with the offset from which it is wanted. Fails if one is not part of the checkpoint.
    pub fn find_files(
        &self,
        id: CheckpointId,
        requests: &[String],
    ) -> Result<Vec<(ExpectedFile, u64)>, CheckpointError> {
        let folder = checkpoint_folder(id);
        let metadata = CheckpointMetadata::decode(&folder, &self.read_metadata(id)?)?;
        let files = expected_files(&metadata, &folder);
        let files: BTreeMap<&str, &ExpectedFile> = files.iter().map(|f| (&*f.path, f)).collect();

        let mut seen = BTreeSet::new();
        requests
            .iter()
            .map(|request| parse_request(request))
            .map(|(path, offset)| match files.get(path) {
                Some(file) if offset <= file.length && seen.insert(path) => {
                    Ok(((*file).clone(), offset))
                }
                _ => Err(CheckpointError::BadPath {
                    path: path.to_owned(),
                    reason: "it is not a file of this checkpoint, or is requested twice",
                }),
            })
            .collect()
    }

    /// Reads a part of a checkpoint's file, and renews the hold.
    pub fn read_chunk(
        &self,
        id: CheckpointId,
        path: &str,
        offset: u64,
        length: u64,
    ) -> Result<Vec<u8>, CheckpointError> {
        if offset == 0 {
            failpoint!("export::before_file");
        }
        self.checkpointing.holds.hold(id);
        self.checkpointing.storage.read_range(path, offset, length)
    }
}

impl fmt::Debug for CheckpointExport {
    /// Hides the token.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.checkpointing.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkpoint_storage::LocalStorage;
    use std::sync::Arc;
    use tidegate_engine::checkpoint::{BarrierKind, publish};

    #[test]
    fn checkpoints_that_another_region_reads_or_shares_outlive_their_retention() {
        let folder = tempfile::tempdir().expect("a folder");
        let checkpointing = Checkpointing::new(Arc::new(LocalStorage::new(folder.path())));
        let export = CheckpointExport::new(checkpointing.clone(), String::new());
        for id in (1..=6).map(CheckpointId) {
            let metadata = CheckpointMetadata::new(id, BarrierKind::Checkpoint, "job");
            publish(&*checkpointing.storage, &metadata).expect("it is new");
        }
        for id in [1, 2, 3] {
            export.read_metadata(CheckpointId(id)).expect("it exists");
        }
        export.keep_shared(&[4]);
        checkpointing.retire(1, Duration::ZERO);
        let (_, kept) = checkpointing.numbers().expect("it lists");
        assert_eq!(kept, [2, 3, 4, 6].map(CheckpointId), "the latest two reads");
        assert!(export.read_metadata(CheckpointId(5)).is_err());
        let foreign = export.find_files(CheckpointId(6), &["job-id".to_owned()]);
        assert!(matches!(foreign, Err(CheckpointError::BadPath { .. })));
    }
}
