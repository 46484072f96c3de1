//! All messages between the actors of a job.
//!
//! Commands are imperatives, events are in the past tense. The data, watermarks and barriers of a channel are variants of
//! one enum, [`tidegate_engine::channel::Message`], and share one mailbox, so they arrive in order.

use crate::checkpoint_storage::CheckpointLocation;
use actix::prelude::*;
use serde::{Deserialize, Serialize};
use std::sync::{Arc, OnceLock};
use tidegate_engine::channel::{EdgeId, Message as EdgeMessage};
use tidegate_engine::checkpoint::log::LogLimits;
use tidegate_engine::checkpoint::marks::Round;
use tidegate_engine::checkpoint::{
    Barrier, Event, HandoverNotice, Notice, SavepointKind, SubtaskFile, SubtaskRef,
};
use tidegate_engine::error::Error;
use tidegate_engine::flow::{PressureLevel, PressureSample};
use tidegate_engine::observe::SubtaskSnapshot;
use tidegate_engine::time::Timestamp;

// A subtask's thread frees the messages that other threads have allocated, and its allocator then reuses that memory for
// the strings of records. If messages shared a cache line, two threads would write to the same line for each record, which
// costs a third of the throughput. So messages to subtasks fill whole lines.

/// Delivers a batch, credit or barrier to another subtask.
#[derive(Message)]
#[rtype(result = "()")]
#[repr(align(64))]
pub struct Deliver {
    /// The edge.
    pub edge: EdgeId,
    /// The batch, credit or barrier.
    pub message: EdgeMessage,
}

/// Requests a turn of a subtask. Threads of sources and sinks send it.
#[derive(Message)]
#[rtype(result = "()")]
#[repr(align(64))]
pub struct Wake;

/// An order to a subtask, from the supervisor, the checkpoint coordinator or the back-pressure controller.
#[derive(Message, Clone, Debug)]
#[rtype(result = "()")]
#[repr(align(64))]
pub enum Order {
    /// Starts to process records. Sent once all subtasks are open.
    Start,
    /// Triggers a checkpoint, or makes a pending one unaligned.
    Trigger(TriggerCheckpoint),
    /// Reports that a checkpoint is complete or aborted.
    Notify(Notice),
    /// Prepares the next step of a handover.
    Handover(HandoverNotice),
    /// Ends the source as if its input had ended.
    EndInput,
    /// Lets the subtask end as soon as its output is committed.
    Release,
    /// Limits a source to this many records per second; `None` lifts the limit.
    Throttle(Option<f64>),
    /// Stops the subtask immediately. In-flight data is lost.
    Kill,
}

/// The trigger of a checkpoint at one subtask.
#[derive(Clone, Debug)]
pub struct TriggerCheckpoint {
    /// The barrier that sources send downstream.
    pub barrier: Barrier,
    /// The location of the subtask's file.
    pub target: CheckpointLocation,
    /// The limits for logs of changes; `None` if checkpoints save all state whole.
    pub log_limits: Option<LogLimits>,
    /// The size up to which a snapshot is sent with its acknowledgement, and stored in the metadata.
    pub max_embedded_bytes: u64,
    /// The shared files that the storage has lost, and that the checkpoint must not name.
    pub lost_files: Vec<String>,
    /// The time of the trigger.
    pub at: Timestamp,
    /// The marks that are in force.
    pub marks: Vec<Round>,
}

/// Reports a checkpoint event of a subtask to the coordinator.
#[derive(Message)]
#[rtype(result = "()")]
pub struct CheckpointEvent(pub Event<SubtaskFile>);

/// Requests a savepoint from the coordinator, which replies as soon as the savepoint is complete or has failed.
#[derive(Message)]
#[rtype(result = "()")]
pub struct TakeSavepoint {
    /// The kind of savepoint.
    pub kind: SavepointKind,
    /// The folder of the savepoint. By default, a new folder next to the checkpoints.
    pub folder: Option<CheckpointLocation>,
    /// Receives the location of the savepoint, or the reason for its failure.
    pub reply: std::sync::mpsc::SyncSender<Result<String, String>>,
    /// Receives the location too, before the savepoint ends the job.
    pub location: Arc<OnceLock<String>>,
}

/// Stops all subtasks after a failure, because the failed pipelined region can't restart alone.
#[derive(Message)]
#[rtype(result = "()")]
pub struct FailAttempt;

/// Reports to the coordinator that a subtask has ended after a failure. The attempt takes no more checkpoints.
#[derive(Message, Clone, Copy)]
#[rtype(result = "()")]
pub struct AttemptFailed(pub SubtaskRef);

/// Fails the job. The supervisor stops all subtasks.
#[derive(Message)]
#[rtype(result = "()")]
pub struct FailJob(pub Error);

/// Stops the back-pressure controller.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Kill;

/// Cancels the job. The supervisor stops all subtasks.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Cancel;

/// Requests the statistics of all subtasks from the supervisor.
#[derive(Message)]
#[rtype(result = "Vec<SubtaskSnapshot>")]
pub struct Observe;

/// The reason for the end of a subtask.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ExitStatus {
    /// The input was processed, and the output was sent.
    Finished,
    /// The subtask failed.
    Failed(Error),
    /// The supervisor stopped the subtask.
    Killed,
    /// The actor ended without a report, for example by a panic.
    Lost,
}

/// Reports to the supervisor that a subtask is open and can start.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Opened;

/// Reports to the supervisor that a subtask has ended. A drop guard sends it, so it is also sent after a panic.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Exited {
    /// The task's number.
    pub task: u32,
    /// The subtask's number.
    pub subtask: u32,
    /// The reason for the end.
    pub status: ExitStatus,
}

/// Requests the latest pressure of each vertex from the back-pressure controller.
#[derive(Message)]
#[rtype(result = "Vec<PressureReport>")]
pub struct ObservePressure;

/// The pressure of a vertex.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PressureReport {
    /// The vertex's name.
    pub vertex: String,
    /// The vertex's number.
    pub vertex_id: u32,
    /// The pressure, 0 to 1, smoothed over some intervals.
    pub pressure: f64,
    /// The level of the pressure. Short peaks don't change it.
    pub level: PressureLevel,
    /// The measurements of the last interval.
    pub sample: PressureSample,
    /// `true` if the vertex is a source that is throttled.
    pub held: bool,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::received_frame::ReceivedFrame;

    #[test]
    fn messages_to_subtasks_share_no_cache_line() {
        let alignments = [
            align_of::<Deliver>(),
            align_of::<Order>(),
            align_of::<ReceivedFrame>(),
            align_of::<Wake>(),
        ];
        assert_eq!(alignments, [64; 4]);
    }
}
