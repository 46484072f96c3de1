//! A pending checkpoint: its purpose, its stage and the snapshots that were acknowledged.

use crate::checkpoint::barrier::{AlignmentType, Barrier, BarrierKind, CheckpointId};
use crate::checkpoint::protocol::{RequestId, SubtaskRef};
use crate::time::Timestamp;
use std::collections::BTreeMap;
use std::time::Duration;

/// The delay before an unknown outcome is looked up again. It doubles each time.
const RESOLVE_DELAY: Duration = Duration::from_millis(100);
const MAX_RESOLVE_DELAY: Duration = Duration::from_secs(5);

/// The purpose of a checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Recovery: triggered by the checkpoint interval.
    Periodic,
    /// A savepoint that a user requested. The job keeps running.
    Savepoint(RequestId),
    /// A savepoint that a user requested to stop the job.
    Stop(RequestId),
    /// The last checkpoint, after the end of all input. It has a request if a user drains the job.
    Final(Option<RequestId>),
}

impl Purpose {
    pub fn kind(self) -> BarrierKind {
        match self {
            Purpose::Periodic | Purpose::Final(None) => BarrierKind::Checkpoint,
            Purpose::Savepoint(_) => BarrierKind::Savepoint,
            // A drain that a user requested also ends with a savepoint, from which the job can be resumed.
            Purpose::Stop(_) | Purpose::Final(Some(_)) => BarrierKind::Stop,
        }
    }

    pub fn request(self) -> Option<RequestId> {
        match self {
            Purpose::Savepoint(request) | Purpose::Stop(request) => Some(request),
            Purpose::Final(request) => request,
            Purpose::Periodic => None,
        }
    }

    /// Returns `true` if the job ends with this checkpoint.
    pub fn is_last(self) -> bool {
        matches!(self, Purpose::Stop(_) | Purpose::Final(_))
    }

    /// Returns `true` if earlier checkpoints are subsumed once this one is complete. Only failures of such checkpoints
    /// count as failures in a row.
    pub fn can_subsume(self) -> bool {
        matches!(self, Purpose::Periodic | Purpose::Final(_))
    }

    /// Returns `true` if no other checkpoint may be pending at the same time.
    pub fn is_alone(self) -> bool {
        self != Purpose::Periodic
    }
}

/// The progress of a checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// Waits for the snapshots of subtasks.
    Triggered,
    /// The publication was requested and has no outcome yet.
    Publishing,
    /// The outcome is unknown and is being looked up.
    Resolving,
    /// The lookup failed too. The next one starts at `again`.
    Unknown { again: Timestamp },
}

/// A pending checkpoint.
#[derive(Debug)]
pub(super) struct Pending<F> {
    pub id: CheckpointId,
    pub purpose: Purpose,
    pub triggered: Timestamp,
    pub expires: Timestamp,
    pub stage: Stage,
    /// The alignment type of the barrier; `unaligned_at` is the time at which it becomes unaligned.
    pub alignment: AlignmentType,
    pub unaligned_at: Timestamp,
    pub snapshots: BTreeMap<SubtaskRef, F>,
    /// The delay before the outcome is looked up again.
    pub resolve_pause: Duration,
    /// The first error that left the outcome unknown. A lookup only finds that the metadata is missing, and not why.
    pub first_error: Option<String>,
}

impl<F: Clone> Pending<F> {
    pub fn new(id: CheckpointId, purpose: Purpose, now: Timestamp, timeout: Duration) -> Self {
        Pending {
            id,
            purpose,
            triggered: now,
            expires: now + timeout,
            stage: Stage::Triggered,
            alignment: AlignmentType::Aligned,
            unaligned_at: Timestamp::MAX,
            snapshots: BTreeMap::new(),
            first_error: None,
            resolve_pause: RESOLVE_DELAY,
        }
    }

    pub fn barrier(&self) -> Barrier {
        Barrier { id: self.id, kind: self.purpose.kind(), alignment: self.alignment }
    }

    /// Makes the barrier unaligned, immediately or `after` some time.
    pub fn overtaking(mut self, after: Duration) -> Self {
        if after.is_zero() {
            self.alignment = AlignmentType::Unaligned;
        } else {
            self.alignment = AlignmentType::AlignedWithTimeout;
            self.unaligned_at = self.triggered + after;
        }
        self
    }

    pub fn files(&self) -> Vec<(SubtaskRef, F)> {
        self.snapshots.iter().map(|(subtask, file)| (*subtask, file.clone())).collect()
    }

    /// Returns `true` until the publication is requested. After that, only the registry knows the outcome.
    pub fn can_abort(&self) -> bool {
        self.stage == Stage::Triggered
    }

    /// Returns the time at which the checkpoint needs attention if no event comes before.
    pub fn deadline(&self) -> Timestamp {
        match self.stage {
            Stage::Triggered => self.expires.min(self.unaligned_at),
            // No timeout: the checkpoint may be recorded already, so it must not be aborted.
            Stage::Publishing | Stage::Resolving => Timestamp::MAX,
            Stage::Unknown { again } => again,
        }
    }

    /// Adds the error of its publication to a reason, if there was one.
    pub fn with_cause(&self, reason: &str) -> String {
        match &self.first_error {
            Some(error) if error != reason => format!("{reason}, after this error: {error}"),
            _ => reason.to_owned(),
        }
    }

    /// Schedules the next lookup of an unknown outcome.
    pub fn schedule_lookup(&mut self, now: Timestamp) {
        self.stage = Stage::Unknown { again: now + self.resolve_pause };
        self.resolve_pause = (self.resolve_pause * 2).min(MAX_RESOLVE_DELAY);
    }
}
