//! The ledger, which lists a job's complete checkpoints outside of their storage.
//!
//! In one process, a checkpoint is complete once its metadata is stored. On a cluster, the JobManagers must also have
//! recorded it before any sink commits the output that it covers. They reject the checkpoints of a master that was replaced. A
//! master whose storage has lost the newest recorded checkpoint fails, instead of starting from an older one.

use crate::checkpoints::fencing;
use crate::system::pause::pause;
use serde::{Deserialize, Serialize};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;
use tidegate_engine::checkpoint::{CheckpointId, CheckpointStorage};
use tidegate_engine::error::Error;
use tidegate_engine::sync::Mutex;

/// The delay before a request to a ledger that didn't answer is repeated.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// The list of a job's complete checkpoints.
pub trait CheckpointLedger: Send + Sync {
    /// Records a checkpoint that is stored at `location`. The same one can be recorded again.
    fn record(&self, id: CheckpointId, location: &str) -> Recording;
}

/// The result of recording a checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Recording {
    /// The checkpoint is recorded.
    Recorded,
    /// Another run of the job has started, and only its checkpoints count.
    TakenOver,
    /// A newer checkpoint is already recorded.
    Older {
        /// The newest recorded checkpoint.
        newest: CheckpointId,
    },
    /// No JobManager has confirmed the outcome. The checkpoint may be recorded, or wait for its copy in another region.
    Unknown,
}

/// The progress of one run in its ledger.
#[derive(Default)]
pub(crate) struct LedgerProgress {
    /// The newest checkpoint that was confirmed to this run.
    recorded: Mutex<Option<CheckpointId>>,
    /// `true` once the job is cancelled.
    stops_waiting: AtomicBool,
}

impl LedgerProgress {
    /// Remembers a checkpoint that the ledger has recorded.
    pub fn set_recorded(&self, id: CheckpointId) {
        *self.recorded.lock() = Some(id);
    }

    /// Returns the newest checkpoint that was confirmed to this run.
    pub fn recorded(&self) -> Option<CheckpointId> {
        *self.recorded.lock()
    }

    /// Ends [`LedgerProgress::confirm`], now and later.
    pub fn stop_waiting(&self) {
        self.stops_waiting.store(true, SeqCst);
    }

    /// Waits until the ledger has recorded the newest checkpoint in `storage`. Fails if the job is cancelled or taken
    /// over meanwhile, or if the ledger has a newer one.
    pub fn confirm(
        &self,
        ledger: &dyn CheckpointLedger,
        storage: &dyn CheckpointStorage,
        found: CheckpointId,
        location: &str,
    ) -> Result<(), Error> {
        let token = fencing::newest(storage);
        loop {
            match ledger.record(found, location) {
                Recording::Recorded => {
                    self.set_recorded(found);
                    return Ok(());
                }
                Recording::TakenOver => return Err(fencing::taken_over()),
                Recording::Older { newest } => {
                    let folder = storage.location("");
                    return Err(Error::user(format_args!(
                        "checkpoint {newest} of this job is complete, but {folder} does not have it; an older one would \
                         repeat output that is already visible; restore the folder, or start a new job with --restore PATH"
                    )));
                }
                // Starting from any checkpoint but the newest recorded one would lose or repeat output.
                Recording::Unknown => {}
            }

            if self.stops_waiting.load(SeqCst) {
                return Err(Error::external(format_args!(
                    "the job was cancelled before checkpoint {found} was recorded"
                )));
            }
            // The ledger may be unreachable for this run alone, while another one works.
            if let (Ok(before), Ok(now)) = (&token, fencing::newest(storage))
                && now > *before
            {
                return Err(fencing::taken_over());
            }

            pause(RETRY_DELAY);
        }
    }
}
