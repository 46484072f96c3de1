//! The start of a master on a cluster with regions, perhaps from a checkpoint that was taken in another one.

use crate::checkpoint_storage::CheckpointLocation;
use crate::checkpoint_storage::of_checkpoint;
use crate::checkpoints::checkpointing::Checkpointing;
use crate::cluster_client::CheckpointEntry;
use serde::{Deserialize, Serialize};
use tidegate_engine::checkpoint::CheckpointId;
use tidegate_engine::error::Result;

/// The region of a master, and the moves of its job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MasterRegion {
    /// The name of the region.
    pub name: String,
    /// The number of the job's moves, which selects its folder.
    pub epoch: u32,
    /// The highest number that a checkpoint of the job had before its latest move.
    pub last_checkpoint: u64,
    /// The copy from which the job resumes until it has taken a checkpoint in this region.
    pub restore_from: Option<CheckpointEntry>,
    /// `true` if output after that copy may be committed already.
    pub is_failover: bool,
    /// The planned move with which this run starts, in words.
    pub moved: Option<String>,
    /// `true` if all JobManagers can hold output back until its checkpoint is copied. Older ones ignore that request.
    #[serde(default)]
    pub can_protect: bool,
}

impl MasterRegion {
    /// Lets the job's checkpoints continue those of its earlier regions.
    pub(super) fn prepare(&self, checkpointing: &mut Checkpointing) -> Result {
        checkpointing.number_after(CheckpointId(self.last_checkpoint));
        if let Some(copy) = &self.restore_from {
            let (storage, folder) = of_checkpoint(copy.location.as_ref())?;
            let location = CheckpointLocation { storage, folder };
            checkpointing.resume_from_copy(CheckpointId(copy.id), location, self.is_failover);
        }
        Ok(())
    }
}
