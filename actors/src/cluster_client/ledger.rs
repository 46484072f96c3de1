//! Reports complete checkpoints to the JobManagers, which record them before any sink commits.

use super::{CheckpointEntry, CheckpointNotice, JobManagers, JobTraits};
use crate::checkpoints::ledger::{CheckpointLedger, Recording};
use std::sync::Arc;
use tidegate_engine::checkpoint::CheckpointId;

/// The checkpoints of one run of a job.
pub(super) struct ClusterLedger {
    pub managers: Arc<JobManagers>,
    pub job: String,
    pub run: u64,
    pub traits: JobTraits,
}

impl ClusterLedger {
    fn traits(&self) -> JobTraits {
        // Tests let this program act as an older one, which reports none.
        ::fail::fail_point!("export::unknown", |_| JobTraits::default());
        self.traits.clone()
    }
}

impl CheckpointLedger for ClusterLedger {
    fn record(&self, id: CheckpointId, location: &str) -> Recording {
        let path = format!("/tidegate/v1/internal/masters/{}/checkpoints", self.job);
        let checkpoint =
            CheckpointEntry { run: self.run, id: id.0, location: location.to_owned(), created: 0 };
        let notice = CheckpointNotice { checkpoint, traits: self.traits() };

        self.managers.post(&path, &notice).unwrap_or_else(|error| {
            tracing::warn!(checkpoint = id.0, "could not record a checkpoint: {error}");
            Recording::Unknown
        })
    }
}
