//! Chooses between two plans of a job, by the state from which it will start. Their graphs differ, so this precedes all attempts.

use super::{Checkpointing, Restore};
use crate::system::pause::pause;
use std::time::Duration;
use tidegate_engine::checkpoint::{
    self, CheckpointError, CheckpointId, CheckpointSelector, Loaded, load_index,
};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::job::Job;

const RETRY_PAUSE: Duration = Duration::from_secs(1);

impl Checkpointing {
    /// Returns the earlier plan of a job if more of the state fits that, or else the job itself.
    pub(crate) fn choose_plan(&self, job: Job) -> Result<Job> {
        let Some(earlier) = job.earlier_plan() else { return Ok(job) };
        let Some(start) = self.read_start().map_err(Error::user)? else { return Ok(job) };
        if !job.needs_earlier_plan(&start.job) {
            return Ok(job);
        }

        tracing::warn!(
            "the job keeps the plan of its saved state, which an earlier version has made; \
             a new job without that state gets the present plan, which EXPLAIN shows"
        );
        Ok(earlier.clone())
    }

    /// Reads the index of the checkpoint from which the first attempt will start, or of an earlier one by the same program.
    fn read_start(&self) -> Result<Option<Loaded>, CheckpointError> {
        let uses_own = self.resumes || matches!(self.restore, Restore::Latest);
        while uses_own && let Some(newest) = self.newest_id()? {
            // After a rollback, later checkpoints may be those of another program.
            let loaded =
                match self.handover.start().filter(|start| (1..newest.0).contains(&start.0)) {
                    Some(start) => load_index(&*self.storage, CheckpointSelector::Id(start)),
                    None => checkpoint::latest_with(&*self.storage, &load_index),
                };

            // The run that hands over may just have replaced it.
            if loaded.is_ok() || self.newest_id()? == Some(newest) {
                return loaded.map(Some);
            }
        }

        let Restore::From(named) = &self.restore else { return Ok(None) };
        load_index(&*named.storage, CheckpointSelector::Folder(&named.folder)).map(Some)
    }

    /// Returns the number of the job's newest checkpoint. A job that resumes waits for its storage, which has worked before.
    fn newest_id(&self) -> Result<Option<CheckpointId>, CheckpointError> {
        loop {
            match checkpoint::newest(&*self.storage) {
                Err(error @ CheckpointError::Failed { .. }) if self.resumes => {
                    tracing::warn!("{error}")
                }
                newest => return Ok(newest?.map(|newest| newest.id())),
            }
            pause(RETRY_PAUSE);
        }
    }
}
