//! The protocol of the checkpoint coordinator: its events and its actions.
//!
//! ```text
//! Trigger n ──> every subtask ──> SnapshotAcknowledged n (or SnapshotDeclined) ──> all: Publish n
//!    Published ──> Notify Completed n      Failed ──> Notify Aborted n      Unknown ──> Resolve n
//! ```
//!
//! The caller that carries out the actions must keep these rules:
//!
//! - Actions are carried out in order. Each [`Action::Publish`] and [`Action::Resolve`] is answered
//!   by [`Event::MetadataPublished`]. The outcome `Failed` means that the checkpoint can't become
//!   recorded later.
//! - [`Action::Trigger`] goes to *all* subtasks. It is sent again when an alignment times out. A
//!   source forwards the barrier. A subtask whose inputs have all ended takes its snapshot at the
//!   trigger. If the inputs end after the trigger and before any barrier, it takes the snapshot
//!   when they end.
//! - Messages may be late, repeated or out of order. Only notices of completion may be lost on the
//!   way to subtasks, and never the last one: each notice includes the earlier ones.
//! - A trigger with a greater id implies that an earlier [`BarrierKind::Stop`] was aborted.
//! - No new attempt may start before [`Action::PublicationsFinished`]. Otherwise a pending publication could be
//!   recorded unnoticed. The same holds for subtasks that are replaced.

use super::barrier::{Barrier, BarrierKind, CheckpointId, Notice};
pub use super::identity::SubtaskRef;
use super::marks::Mark;
use super::participant::Timing;
use super::progress::Evidence;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// Identifies a savepoint request, so that its answer can be matched. The requester chooses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RequestId(pub u64);

/// The kind of savepoint that a user requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SavepointKind {
    /// A savepoint after which the job keeps running. Sinks commit nothing for it, because a job that
    /// fails later resumes from a periodic checkpoint.
    Savepoint,
    /// A savepoint that stops the job. The sources stop reading, and the job can be resumed later.
    Stop,
    /// A savepoint that ends the job after its input. The sources end as if there were no more input, so
    /// all windows fire first.
    Drain,
}

/// The phase in which a snapshot failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// The synchronous phase, which blocks the stream. The operator's state can't be trusted after
    /// a failure.
    Sync,
    /// The asynchronous phase, which writes the snapshot while records flow.
    Async,
}

/// The outcome of a publication.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The metadata is written, synced and recorded.
    Published,
    /// The checkpoint is not recorded and never will be.
    Failed(String),
    /// The outcome is not known yet, because of this error.
    Unknown(String),
}

/// An event for the coordinator. `F` describes the file that a subtask has written. Only the
/// storage understands it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Event<F> {
    /// A timer has fired: see [`super::Coordinator::next_wakeup`].
    Tick,
    /// A subtask has written its snapshot durably.
    SnapshotAcknowledged {
        /// The checkpoint.
        id: CheckpointId,
        /// The subtask.
        subtask: SubtaskRef,
        /// The written file.
        file: F,
        /// The size of the file in bytes.
        bytes: u64,
        /// The cost of the checkpoint for the subtask's stream.
        timing: Timing,
    },
    /// A subtask is still saving or uploading, and advances. The timeout of the checkpoints that wait for it begins again.
    SnapshotAdvanced {
        /// The subtask.
        subtask: SubtaskRef,
        /// The evidence for that.
        evidence: Evidence,
    },
    /// A subtask could not take or write its snapshot.
    SnapshotDeclined {
        /// The checkpoint.
        id: CheckpointId,
        /// The subtask.
        subtask: SubtaskRef,
        /// The cause of the failure.
        reason: String,
        /// The phase in which the snapshot failed.
        phase: Phase,
    },
    /// The answer to [`Action::Publish`] and [`Action::Resolve`].
    MetadataPublished {
        /// The checkpoint.
        id: CheckpointId,
        /// The outcome of the publication.
        outcome: Outcome,
    },
    /// A subtask has processed all its input and emitted everything. It still takes part in
    /// checkpoints.
    Drained {
        /// The subtask.
        subtask: SubtaskRef,
    },
    /// A user requests a savepoint. The answer is [`Action::ReplySavepoint`].
    SavepointRequested {
        /// The id of the request.
        request: RequestId,
        /// The kind of savepoint.
        kind: SavepointKind,
    },
    /// A user requests a checkpoint now, whatever the interval and the minimum pause say.
    CheckpointRequested,
    /// A source sends a mark with the next checkpoints.
    MarkSent {
        /// Its subtask.
        subtask: SubtaskRef,
        /// The mark.
        mark: Mark,
    },
    /// A user cancels a savepoint request. This has no effect while the savepoint is being
    /// published.
    AbortRequested {
        /// The id of the request.
        request: RequestId,
    },
    /// A subtask has failed or vanished. This attempt takes no further checkpoints.
    SubtaskGone {
        /// The subtask.
        subtask: SubtaskRef,
    },
    /// Subtasks have failed that will be replaced, while the others keep running.
    SubtasksLost {
        /// The subtasks that will be replaced.
        subtasks: Vec<SubtaskRef>,
        /// The error of the first that failed.
        reason: String,
    },
    /// The subtasks that were lost have been replaced.
    SubtasksReplaced,
}

/// A checkpoint whose metadata can be published.
#[derive(Clone, Debug, PartialEq)]
pub struct Publication<F> {
    /// The checkpoint's number.
    pub id: CheckpointId,
    /// The purpose of the checkpoint.
    pub kind: BarrierKind,
    /// The savepoint request that the checkpoint answers.
    pub request: Option<RequestId>,
    /// `true` if the job ends with this checkpoint. A recovery from it only has to commit.
    pub last: bool,
    /// `true` if a recovery may start from this checkpoint. Sinks commit only the output that such
    /// a checkpoint covers. `false` only for savepoints after which the job keeps running.
    pub recovery_point: bool,
    /// The time at which the checkpoint was triggered.
    pub triggered: Timestamp,
    /// The file of each subtask.
    pub files: Vec<(SubtaskRef, F)>,
}

/// An action that the coordinator requests.
#[derive(Clone, Debug, PartialEq)]
pub enum Action<F> {
    /// Sends the barrier to all subtasks.
    Trigger(Barrier),
    /// Writes, syncs and records the metadata, then answers.
    Publish(Publication<F>),
    /// Finds out if the checkpoint is recorded, before any other action, then answers.
    Resolve {
        /// The checkpoint.
        id: CheckpointId,
    },
    /// Notifies all subtasks.
    Notify(Notice),
    /// Discards files of an aborted checkpoint: no recorded checkpoint needs them on its account.
    Discard {
        /// The checkpoint that they were written for.
        id: CheckpointId,
        /// The files of the subtasks.
        files: Vec<(SubtaskRef, F)>,
    },
    /// Allows the deletion of checkpoints that newer ones have subsumed.
    Subsumed(Vec<CheckpointId>),
    /// Ends the sources as if there were no more input.
    EndInput,
    /// Answers a savepoint request.
    ReplySavepoint {
        /// The id of the request.
        request: RequestId,
        /// The savepoint's number, or the cause of the failure.
        result: Result<CheckpointId, String>,
    },
    /// Fails the job, for this reason.
    FailJob(String),
    /// Reports, after a failure, that no publication is pending any more.
    PublicationsFinished,
    /// Stops all subtasks: the lost ones can't be replaced alone now.
    FailAttempt,
    /// Lets the subtasks end: everything is complete.
    Finish,
}
