//! Messages between two subtasks: records in batches, signals after them, and credits in return.
//!
//! A *channel* leads from one producer subtask to one consumer subtask of an *edge*. The order of a channel is the
//! order in one queue.

mod batch;
mod kind;
mod record;
mod wire;

pub use batch::{AnyBatch, Batch, StreamRecord};
pub use kind::EdgeKind;
pub use record::Record;
pub use wire::{
    EncodedBatch, FRAME_BYTES, FrameBuffer, LONGEST_RECORD, Wire, WireBarrier, encoded_size, wire,
};

use crate::checkpoint::Barrier;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// A control message in a channel, in order with the records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Signal {
    /// No record with this or a smaller timestamp follows, except late ones.
    Watermark(Timestamp),
    /// No input for now: don't wait for this channel's watermark.
    Idle,
    /// The border of a checkpoint: records before it belong to the checkpoint, later ones don't.
    Barrier(Barrier),
    /// The end of the channel.
    EndOfInput,
}

/// The number of an edge in its job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EdgeId(pub u32);

/// A message between the two ends of an edge.
pub enum Message {
    /// Records, from producer to consumer.
    Batch {
        /// The producer's subtask number.
        from: u32,
        /// A `Batch<T>` of the edge's type, or an [`EncodedBatch`].
        batch: AnyBatch,
        /// The barrier after the records, for receivers that don't know the record type.
        barrier: Option<Barrier>,
    },
    /// An unaligned barrier, from producer to consumer. It overtakes batches, whether they were sent before it or not.
    Barrier {
        /// The producer's subtask number.
        from: u32,
        /// The barrier.
        barrier: Barrier,
    },
    /// Credit, from consumer to producer.
    Credit {
        /// The consumer's subtask number.
        from: u32,
        /// Number of records that may be sent in addition to earlier credit.
        records: u32,
        /// The channel's window from now on. More credit is certain to come while the producer has at most half of it.
        window: u32,
        /// Emptied batches for reuse.
        buffers: Vec<AnyBatch>,
    },
}

/// Sends a chain's messages to other subtasks. It must neither block nor reorder.
pub trait Outbox {
    /// Sends to subtask `to` at the other end of `edge`. Returns the batch if it was copied: emptied, or with the records
    /// and signals that did not fit into one frame.
    fn send(&mut self, edge: EdgeId, to: u32, message: Message) -> Option<AnyBatch>;

    /// Returns `false` while a channel has no memory for a batch. The subtask gets a turn when that changes.
    fn can_send(&mut self, _edge: EdgeId, _to: u32) -> bool {
        true
    }
}
