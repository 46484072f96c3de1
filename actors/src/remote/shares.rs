//! Sends each worker its share of a checkpoint. If all of them read the metadata and the small state of all old subtasks, a
//! restore would cost the square of the job's width.

use crate::checkpoints::checkpointing::Restored;
use crate::monitoring::ranges::SubtaskRanges;
use crate::network::protocol::WorkerState;
use tidegate_engine::build::needed_groups;
use tidegate_engine::checkpoint::codec::{decode, encode};
use tidegate_engine::checkpoint::{CheckpointSelector, CheckpointStorage, RestoredJob, load_share};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::graph::JobGraph;

/// The most bytes that the master sends to all workers together. They wait in its memory at the same time.
const MAX_SENT_BYTES: usize = 16 << 20;

impl WorkerState {
    /// Returns the state for one of the workers.
    pub(super) fn new(
        job: &JobGraph,
        restored: &Restored,
        ranges: &SubtaskRanges,
        worker: u32,
    ) -> Self {
        // The last worker also runs all subtasks beyond the slots.
        let mut subtasks = ranges.subtasks_of(worker);
        if worker + 1 == ranges.workers() {
            subtasks.end = u32::MAX;
        }

        let max_bytes = MAX_SENT_BYTES / ranges.workers().max(1) as usize;
        let groups = needed_groups(job, &restored.job, subtasks);
        let share = restored
            .job
            .reduced_to(&groups, max_bytes as u64)
            .and_then(|share| encode(&share).ok())
            // Each old subtask repeats the names and types of its states.
            .and_then(|bytes| snap::raw::Encoder::new().compress_vec(&bytes).ok())
            .filter(|bytes| bytes.len() <= max_bytes);
        let saved_uid = |uid: &str| restored.job.saved_uid(uid).to_owned();
        let groups = groups.into_iter().map(|(uid, groups)| (saved_uid(&uid), groups)).collect();
        WorkerState { from: restored.from.clone(), groups, share }
    }

    /// Returns the worker's share, or reads the checkpoint from its `storage`.
    pub(super) fn load(&self, storage: &dyn CheckpointStorage) -> Result<RestoredJob> {
        let Some(share) = &self.share else {
            // The master has verified the rest of the files.
            let folder = CheckpointSelector::Folder(&self.from.folder);
            let loaded = load_share(storage, folder, &self.groups).map_err(Error::user)?;
            return Ok(loaded.job.renamed(&self.from.renames));
        };

        decode(&snap::raw::Decoder::new().decompress_vec(share).map_err(Error::internal)?)
    }
}
