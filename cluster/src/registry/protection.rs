//! The protection of a job against repeated output: its sinks commit a checkpoint only once another region has a copy.
//!
//! The cluster state *releases* a checkpoint before the job's master may commit it, and a failover needs a copy that is at
//! least as new. Both are entries of one log, so no timing can break that rule.

use super::{ClusterState, JobRecord, Refused};
use serde::{Deserialize, Serialize};
use tidegate_actors::cluster_client::CheckpointEntry;
use tidegate_actors::ledger::Recording;
use tidegate_engine::checkpoint::CheckpointId;
use tidegate_engine::checkpoint::storage::checkpoint_folder;

/// The state of a job with `execution.checkpointing.regions: 2`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Protection {
    /// The newest checkpoint whose output may be visible. It never falls, even if the job resumes from an older one.
    pub released: u64,
    /// `true` while checkpoints are released without a copy, because the standby is away.
    pub is_suspended: bool,
}

impl Protection {
    /// Releases a complete checkpoint if it would wait for its copy in vain.
    pub(super) fn note_completion(&mut self, checkpoint: &CheckpointEntry) {
        // The savepoint that stops a job has another folder, and is never copied.
        let folder = checkpoint_folder(CheckpointId(checkpoint.id));
        let can_be_copied = checkpoint.location.ends_with(&folder);
        if self.is_suspended || !can_be_copied {
            self.released = self.released.max(checkpoint.id);
        }
    }

    /// Releases a checkpoint that another region has.
    pub(super) fn note_copy(&mut self, checkpoint: u64) {
        self.released = self.released.max(checkpoint);
        // Even after an older one: copies never catch up with frequent checkpoints unless those wait.
        self.is_suspended = false;
    }
}

impl JobRecord {
    /// Returns the newest checkpoint whose output may be visible.
    pub fn released_checkpoint(&self) -> u64 {
        match self.placement.protection {
            Some(protection) => protection.released,
            None => self.highest_checkpoint(),
        }
    }

    /// Returns `true` if a failover from this copy repeats no output, or the user accepts that it does.
    pub fn can_fail_over_from(&self, copy: u64) -> bool {
        let placement = &self.placement;
        placement.protection.is_none_or(|protection| copy >= protection.released)
            || placement.target.as_ref().is_some_and(|target| target.allows_repeats)
    }

    /// Returns `true` if sinks must accept committed output after the copy from which the job resumes. Otherwise they fail
    /// if they find any, which checks the protection.
    pub(crate) fn can_repeat_output(&self) -> bool {
        let placement = &self.placement;
        placement.last_move.as_ref().is_some_and(|change| match placement.protection {
            Some(protection) => change.checkpoint < protection.released,
            // A planned move may follow a failover before the job has taken a checkpoint.
            None => change.is_failover || change.checkpoint < change.last_checkpoint,
        })
    }
}

impl ClusterState {
    /// Returns the answer for a run that has completed a checkpoint; `None` while its output waits for the copy.
    pub(crate) fn answer_for(&self, job: &str, run: u64, checkpoint: u64) -> Option<Recording> {
        // A later run may have dropped this checkpoint in a failover, and released higher numbers.
        let record = self.jobs.get(job).filter(|record| record.run == run && record.end.is_none());
        let Some(record) = record else {
            return Some(Recording::TakenOver);
        };

        match record.placement.protection {
            None => Some(Recording::Recorded),
            Some(protection) if checkpoint <= protection.released => Some(Recording::Recorded),
            // The master repeats its request, which then releases the checkpoint.
            Some(protection) if protection.is_suspended => Some(Recording::Unknown),
            Some(_) => None,
        }
    }

    /// Releases nothing itself; the master's next request does. If that master is lost, the job can still fail over.
    pub(super) fn suspend_protection(
        &mut self,
        job: &str,
        run: u64,
        released: u64,
    ) -> Result<(), Refused> {
        let protection = self.job_in_run(job, run)?.placement.protection.as_mut();
        let unchanged = protection.filter(|protection| protection.released == released);
        unchanged.ok_or_else(|| Refused::Outdated(job.to_owned()))?.is_suspended = true;
        Ok(())
    }
}
