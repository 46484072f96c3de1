//! Controls a job from other threads, across all of its attempts: cancels it, and takes checkpoints and savepoints.

use crate::checkpoint_storage::CheckpointLocation;
use crate::checkpoints::checkpointing::Checkpointing;
use crate::checkpoints::coordinator::CheckpointCoordinator;
use crate::execution::supervisor::Supervisor;
use crate::protocol::{Cancel, CheckpointEvent, TakeSavepoint};
use actix::prelude::*;
use std::sync::{Arc, OnceLock};
use tidegate_engine::checkpoint::{Event, SavepointKind};
use tidegate_engine::sync::Mutex;
use tokio::sync::Notify;

/// Controls a job from other threads, across all of its attempts.
#[derive(Default)]
pub struct JobControl {
    current: Mutex<Current>,
    cancelled: Notify,
}

#[derive(Default)]
struct Current {
    cancelled: bool,
    attempt: u32,
    supervisor: Option<Addr<Supervisor>>,
    /// `None` between two attempts, and if the job takes no checkpoints.
    coordinator: Option<Addr<CheckpointCoordinator>>,
    /// May wait for the ledger before an attempt.
    checkpointing: Option<Checkpointing>,
}

impl JobControl {
    /// Cancels the job.
    pub fn cancel(&self) {
        let mut current = self.current.lock();
        current.cancelled = true;
        if let Some(checkpointing) = &current.checkpointing {
            checkpointing.stop_waiting();
        }
        if let Some(supervisor) = &current.supervisor {
            supervisor.do_send(Cancel);
        }

        // Unlike `notify_waiters`, this also ends a wait that starts later.
        self.cancelled.notify_one();
    }

    /// Returns the number of the latest attempt, from 1; 0 if none has started yet.
    pub fn attempt(&self) -> u32 {
        self.current.lock().attempt
    }

    /// Takes a savepoint, waits until it is complete, and returns its location.
    pub fn savepoint(
        &self,
        kind: SavepointKind,
        folder: Option<CheckpointLocation>,
    ) -> Result<String, String> {
        self.request_savepoint(kind, folder, Arc::default())
    }

    /// Requests a checkpoint now. Returns `false` if the job is not running, or takes none.
    pub fn request_checkpoint(&self) -> bool {
        let Some(coordinator) = self.coordinator() else {
            return false;
        };
        coordinator.do_send(CheckpointEvent(Event::CheckpointRequested));
        true
    }

    /// Takes a savepoint like [`JobControl::savepoint`]. If the savepoint ends the job, `location` is set before the
    /// job ends.
    pub(crate) fn request_savepoint(
        &self,
        kind: SavepointKind,
        folder: Option<CheckpointLocation>,
        location: Arc<OnceLock<String>>,
    ) -> Result<String, String> {
        // With room for the answer, the coordinator never waits for a requester that has gone.
        let (reply, answer) = std::sync::mpsc::sync_channel(1);
        let Some(coordinator) = self.coordinator() else {
            return Err("the job is not running now, or takes no checkpoints".to_owned());
        };

        coordinator.do_send(TakeSavepoint { kind, folder, reply, location });
        answer.recv().map_err(|_| "the job ended before the savepoint was complete".to_owned())?
    }

    /// Returns the checkpoint coordinator of the running attempt.
    pub(super) fn coordinator(&self) -> Option<Addr<CheckpointCoordinator>> {
        self.current.lock().coordinator.clone()
    }

    /// Returns `true` if an attempt is running that takes checkpoints.
    pub(crate) fn takes_savepoints(&self) -> bool {
        self.current.lock().coordinator.is_some()
    }

    pub(crate) fn is_cancelled(&self) -> bool {
        self.current.lock().cancelled
    }

    /// Waits until the job is cancelled.
    pub(in crate::execution) async fn cancelled(&self) {
        self.cancelled.notified().await;
    }

    /// Lets [`JobControl::cancel`] end waits for the ledger.
    pub(super) fn set_checkpointing(&self, checkpointing: Option<Checkpointing>) {
        let mut current = self.current.lock();
        if current.cancelled
            && let Some(checkpointing) = &checkpointing
        {
            checkpointing.stop_waiting();
        }
        current.checkpointing = checkpointing;
    }

    /// Makes the actors of a new attempt reachable. Cancels the attempt if the job was cancelled before.
    pub(super) fn set_actors(
        &self,
        attempt: u32,
        supervisor: Addr<Supervisor>,
        coordinator: Option<Addr<CheckpointCoordinator>>,
    ) {
        let cancelled = {
            let mut current = self.current.lock();
            // Savepoints are possible as soon as the new number is visible.
            current.attempt = attempt;
            current.supervisor = Some(supervisor.clone());
            current.coordinator = coordinator;
            current.cancelled
        };

        // `cancel` may have come before it knew this supervisor.
        if cancelled {
            supervisor.do_send(Cancel);
        }
    }

    /// Sets the number of an attempt in which only some subtasks restart.
    pub(super) fn set_attempt(&self, attempt: u32) {
        self.current.lock().attempt = attempt;
    }

    /// Rejects savepoints until the next attempt starts.
    pub(super) fn reject_savepoints(&self) {
        self.current.lock().coordinator = None;
    }
}
