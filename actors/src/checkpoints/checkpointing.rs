//! Settings of a job's recovery: the storage of its checkpoints, the state from which it starts, and its restart strategy.
//! Also publishes, restores and deletes checkpoints.

mod audit;
mod deletion;
mod export;
mod logs;
mod plan;
mod publication;
mod recovery;
#[cfg(test)]
mod tests;

pub(crate) use export::CheckpointExport;
pub(crate) use publication::{Published, TakenOver};
pub(crate) use recovery::{FirstAttempt, Readers, Restored, restore_job};

pub use crate::checkpoint_storage::CheckpointLocation;

use crate::checkpoints::handover::HandoverBoard;
use crate::checkpoints::ledger::{CheckpointLedger, LedgerProgress};
use crate::monitoring::journal::JobStatus;
use audit::Audit;
use deletion::Doomed;
use export::Holds;
use logs::LogWatch;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use tidegate_engine::checkpoint::retention::{CheckpointRegistry, Retention, StorageRegistry};
use tidegate_engine::checkpoint::storage::checkpoints;
use tidegate_engine::checkpoint::{
    self as checkpoint, BarrierKind, CheckpointError, CheckpointId, CheckpointStorage,
    RestartStrategy, stopped,
};
use tidegate_engine::clock::Clock;
use tidegate_engine::error::Error;
use tidegate_engine::sync::Mutex;
use tidegate_engine::time::Timestamp;

/// The time between two audits of the newest checkpoint's files. Each takes one listing of the storage.
const AUDIT_INTERVAL: Duration = Duration::from_secs(60);

/// The state from which a job starts.
#[derive(Clone, Debug, Default)]
pub enum Restore {
    /// No state.
    #[default]
    Nothing,
    /// The job's newest complete checkpoint, or the later savepoint that stopped it. No state if there is neither.
    Latest,
    /// This checkpoint or savepoint.
    From(CheckpointLocation),
}

/// The ends of a job after which its checkpoints are deleted. Its savepoints always stay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiscardAfter {
    /// After the end of its input, or a savepoint that has stopped the job.
    pub finish: bool,
    /// After a cancellation.
    pub cancel: bool,
    /// After a failure without another restart.
    pub failure: bool,
}

impl DiscardAfter {
    fn applies_to(self, status: JobStatus) -> bool {
        match status {
            JobStatus::Finished => self.finish,
            JobStatus::Canceled => self.cancel,
            JobStatus::Failed => self.failure,
            _ => false,
        }
    }
}

/// The copy of a checkpoint from which a job starts in another region.
#[derive(Clone, Copy, Debug)]
struct StartingCopy {
    id: CheckpointId,
    /// `true` if the job has lost its region, and perhaps later checkpoints with it.
    is_failover: bool,
}

/// The checkpoint storage of a job, and its settings for restore, restart and retention.
#[derive(Clone)]
pub struct Checkpointing {
    /// The job's own storage.
    pub storage: Arc<dyn CheckpointStorage>,
    /// The state from which the first attempt starts.
    pub restore: Restore,
    /// `true` if state without an operator is ignored. Otherwise it is an error.
    pub allow_non_restored_state: bool,
    /// The time to which restored event time is set back. That happens once: checkpoints remember the time.
    pub rewind_event_time: Option<Timestamp>,
    /// The time to which event time was last set back, by this run or an earlier one.
    rewound_to: Arc<Mutex<Option<Timestamp>>>,
    /// The restart strategy after a failure.
    pub restart: RestartStrategy,
    /// `true` if only the failed pipelined region restarts: the tasks between which records flow. `false` restarts the
    /// whole job.
    pub restarts_regions: bool,
    /// `true` if a checkpoint saves only the changes of large states. That is the default.
    pub logs_changes: bool,
    log_watch: Arc<Mutex<LogWatch>>,
    /// The time between two checks that the files of the newest checkpoint still exist.
    #[doc(hidden)]
    pub audit_interval: Duration,
    audit: Arc<Mutex<Audit>>,
    /// The grace periods of subsumed checkpoints and orphans. The number of retained checkpoints comes from
    /// [`CheckpointSettings::retained`](checkpoint::CheckpointSettings::retained) instead.
    pub retention: Retention,
    /// The ends of the job after which its checkpoints are deleted.
    pub discard_after: DiscardAfter,
    /// On a cluster, the ledger in which each checkpoint must be recorded before it counts as complete.
    pub ledger: Option<Arc<dyn CheckpointLedger>>,
    ledger_progress: Arc<LedgerProgress>,
    registry: Arc<dyn CheckpointRegistry>,
    /// Locked during a publication, which must not take over the files of these checkpoints.
    doomed: Arc<Mutex<Doomed>>,
    /// Held during a deletion, so that the last one of a job waits for an earlier one.
    deletion_lock: Arc<Mutex<()>>,
    /// `true` once an attempt has found that this program puts keys into other key groups than an earlier one.
    have_keys_moved: Arc<AtomicBool>,
    /// `true` if the job takes no checkpoints.
    only_restores: bool,
    /// `true` if an earlier run of the job may have taken checkpoints, from which this one resumes.
    resumes: bool,
    /// The highest number that a checkpoint of the job has had in another region.
    last_number: CheckpointId,
    /// The copy that [`Checkpointing::restore`] names, after a move to another region.
    copy: Option<StartingCopy>,
    holds: Arc<Holds>,
    /// On a cluster, the steps of a handover between this run and another one.
    pub(crate) handover: Arc<HandoverBoard>,
}

impl Checkpointing {
    /// Creates settings for checkpoints in `storage`, with the default restart strategy.
    pub fn new(storage: Arc<dyn CheckpointStorage>) -> Self {
        let registry = StorageRegistry::new(storage.clone()).timed_by(|| Clock::System.monotonic());
        Checkpointing {
            registry: Arc::new(registry),
            doomed: Arc::default(),
            have_keys_moved: Arc::default(),
            deletion_lock: Arc::default(),
            retention: Retention::default(),
            discard_after: DiscardAfter::default(),
            ledger: None,
            ledger_progress: Arc::default(),
            storage,
            restore: Restore::Nothing,
            allow_non_restored_state: false,
            rewind_event_time: None,
            rewound_to: Arc::default(),
            restart: RestartStrategy::default(),
            restarts_regions: true,
            logs_changes: true,
            log_watch: Arc::default(),
            audit_interval: AUDIT_INTERVAL,
            audit: Arc::default(),
            only_restores: false,
            resumes: false,
            last_number: CheckpointId::default(),
            copy: None,
            holds: Arc::default(),
            handover: Arc::default(),
        }
    }

    /// Creates settings for a job that starts from a checkpoint or savepoint and takes none itself. Its storage is only
    /// read.
    pub fn restoring(from: CheckpointLocation) -> Self {
        Checkpointing {
            restore: Restore::From(from.clone()),
            only_restores: true,
            ..Checkpointing::new(from.storage)
        }
    }

    /// Lets the job resume from its newest checkpoint. If it has taken none yet, it starts from [`Checkpointing::restore`].
    pub fn go_on(&mut self) {
        self.resumes = self.takes_checkpoints();
    }

    /// Gives new checkpoints higher numbers than this one, although the storage may be empty.
    pub(crate) fn number_after(&mut self, last: CheckpointId) {
        self.last_number = last;
    }

    /// Lets the job start from the copy of checkpoint `id`, unless its own storage has a checkpoint.
    pub(crate) fn resume_from_copy(
        &mut self,
        id: CheckpointId,
        location: CheckpointLocation,
        is_failover: bool,
    ) {
        self.restore = Restore::From(location);
        self.copy = Some(StartingCopy { id, is_failover });
        self.go_on();
    }

    /// Keeps the checkpoint that another run needs for a handover, instead of that of the last call.
    pub(crate) fn hold_for_handover(&self, id: Option<CheckpointId>) {
        self.holds.set_handover(id);
    }

    /// Ends all waits for the ledger, because the job is cancelled. An attempt that needs its answer to start fails.
    pub fn stop_waiting(&self) {
        self.ledger_progress.stop_waiting();
    }

    /// Returns `true` if the job starts without a checkpoint. The answer may change if another process writes to the storage.
    pub(crate) fn starts_without_checkpoint(&self) -> bool {
        let has_none = || checkpoint::newest(&*self.storage).is_ok_and(|newest| newest.is_none());
        match self.restore {
            Restore::From(_) => false,
            Restore::Latest => has_none(),
            Restore::Nothing => !self.resumes || has_none(),
        }
    }

    /// Returns `true` if the job was told to resume, and deletes no checkpoints after its end. If it has committed any output,
    /// it must then have a checkpoint.
    pub(crate) fn expects_checkpoint(&self) -> bool {
        matches!(self.restore, Restore::Latest) && self.discard_after == DiscardAfter::default()
    }

    /// Returns the error for a storage that can't be read. A job that resumes retries, because the storage has worked before.
    pub(crate) fn unreadable(&self, error: CheckpointError) -> Error {
        match error {
            CheckpointError::Failed { .. } if self.resumes => Error::external(error),
            error => Error::user(error),
        }
    }

    /// Returns `true` if the storage is for new checkpoints of the job.
    pub(crate) fn takes_checkpoints(&self) -> bool {
        !self.only_restores
    }

    /// Returns the next free checkpoint number, and the complete checkpoints without savepoints. The number is also
    /// higher than those of incomplete checkpoints and of the savepoint that stopped the job.
    pub(crate) fn numbers(&self) -> Result<(CheckpointId, Vec<CheckpointId>), Error> {
        let all = checkpoints(&*self.storage).map_err(Error::user)?;
        let stopped = stopped::recorded(&*self.storage).map_err(Error::user)?;

        // A savepoint in another storage has left only its record here.
        let highest = all.iter().map(|listed| listed.id).chain(stopped).max();
        let highest = highest.unwrap_or_default().max(self.last_number);
        let complete = all
            .into_iter()
            .filter(|listed| listed.complete && listed.kind == BarrierKind::Checkpoint)
            .map(|listed| listed.id)
            .collect();
        Ok((highest.next(), complete))
    }
}

impl fmt::Debug for Checkpointing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Checkpointing")
            .field("storage", &self.storage.location(""))
            .field("restore", &self.restore)
            .field("restart", &self.restart)
            .finish_non_exhaustive()
    }
}
