//! The restored output of a sink: for its recovery before any writer is opened, and for writers that commit it later.

use std::sync::Arc;

use super::two_phase::{FILES, committables};
use crate::build::OpenContext;
use crate::checkpoint::{CheckpointId, CheckpointSettings, RestoredJob};
use crate::error::{Error, Result};
use crate::graph::{JobGraph, OperatorId};
use crate::time::Timestamp;

/// The job of a sink, and the checkpoint from which the attempt was restored.
pub struct RecoveryContext<'a> {
    job: &'a JobGraph,
    operator: OperatorId,
    from: Option<&'a RestoredJob>,
}

impl<'a> RecoveryContext<'a> {
    /// Creates the context for a sink of a job.
    pub fn new(job: &'a JobGraph, operator: OperatorId, from: Option<&'a RestoredJob>) -> Self {
        RecoveryContext { job, operator, from }
    }

    /// Returns the sink's stable id.
    pub fn uid(&self) -> String {
        self.job.uid(self.operator)
    }

    /// Returns the job's name.
    pub fn job(&self) -> &str {
        &self.job.name
    }

    /// Returns the number of the sink's subtasks.
    pub fn parallelism(&self) -> u32 {
        self.job.parallelism(self.job.vertex_of(self.operator))
    }

    /// Returns the restored checkpoint; `None` if the attempt starts from scratch.
    pub fn restored_from(&self) -> Option<CheckpointId> {
        self.from.map(|job| job.id)
    }

    /// Returns `true` if the job resumes from a copy, because it has lost its region. Output of later checkpoints may be
    /// committed already, and the sink must accept it again.
    pub fn is_failover(&self) -> bool {
        self.from.is_some_and(RestoredJob::is_failover)
    }

    /// Returns the time of the checkpoint, if nobody has chosen it and it is merely the newest in its folder. If the sink's target
    /// has output from after it, a later checkpoint is lost, and the sink should fail before it changes anything.
    pub fn presumed_newest(&self) -> Option<Timestamp> {
        self.from?.presumed_newest()
    }

    /// Returns the checkpoint settings; `None` if the job takes no checkpoints.
    pub fn checkpoints(&self) -> Option<&CheckpointSettings> {
        self.job.settings.checkpoints.as_ref()
    }

    /// Returns the verified bytes of a file that [`TwoPhaseCommit::files`](super::TwoPhaseCommit::files) has named.
    pub fn read(&self, file: &str) -> Result<Vec<u8>> {
        match self.from {
            Some(job) => job.read_file(&self.uid(), FILES, file),
            None => Err(Error::internal(format_args!(
                "could not read '{file}': this attempt has no checkpoint"
            ))),
        }
    }

    /// Returns the committables of another sink of the job, by its uid, oldest first.
    pub fn committables_of(&self, uid: &str) -> Result<Vec<Vec<u8>>> {
        let restored = self.from.map(|job| committables(job, uid)).transpose()?;
        Ok(restored.unwrap_or_default())
    }

    /// Returns the committables that the checkpoint covers, oldest first. Some may be committed already.
    pub fn committables(&self) -> Result<Option<Vec<Vec<u8>>>> {
        let uid = self.uid();
        self.from.map(|job| committables(job, &uid)).transpose()
    }
}

/// The uncommitted output of all subtasks in the restored checkpoint. Any thread of a writer can read it.
///
/// Later checkpoints don't hold this output, so a writer must commit its share before it returns its first committable.
pub struct Inherited {
    job: Arc<RestoredJob>,
    uid: String,
}

impl Inherited {
    /// Returns the output of the sink that is being opened; `None` if the attempt starts from scratch.
    pub fn of(context: &OpenContext<'_>) -> Option<Self> {
        context.restored_job().map(|(job, uid)| Inherited { job, uid })
    }

    /// Returns the committables, oldest first. Some may be committed already.
    pub fn committables(&self) -> Result<Vec<Vec<u8>>> {
        committables(&self.job, &self.uid)
    }

    /// Reads a file like [`RecoveryContext::read`]. It may block.
    pub fn read(&self, file: &str) -> Result<Vec<u8>> {
        self.job.read_file(&self.uid, FILES, file)
    }
}
