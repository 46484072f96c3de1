//! The links of a chain: one path for records, and one for control.
//!
//! A chain is built from its sink to its source. Each [`Stage`] owns the next one, so the compiler sees a whole chain
//! as one type and inlines it into one loop. Records take the typed path ([`Collector`]), without dynamic dispatch.
//! Everything rare (signals, turns, batches from other subtasks) takes the untyped path of [`Stage`], which forwards by
//! default.
//!
//! The grammar of each channel that a stage sees, between `open` and the end:
//!
//! ```text
//! stream  = { record | Watermark | Idle | Barrier } EndOfInput
//! ```
//!
//! Watermarks never go back, and the last one is `Timestamp::MAX`. The numbers of barriers grow. Nothing follows
//! `EndOfInput`, with one exception: inside a chain a barrier may, to save the final state of the stages.
//! [`crate::testing::GrammarCheck`] checks this grammar.

mod emit_budget;

pub use emit_budget::EmitBudget;

use crate::channel::{AnyBatch, EdgeId, Outbox, Signal};
use crate::checkpoint::{Barrier, CheckpointId, Identity, Notice, StateVisitor};
use crate::error::Result;
use crate::observe::Obstacle;
use crate::time::Timestamp;
use std::time::Duration;

/// Collects records. `collect` is called once for each record and must not block.
pub trait Collector<T> {
    /// Collects one record with its event time (`Timestamp::MIN` if it has none).
    fn collect(&mut self, at: Timestamp, value: T) -> Result;

    /// Returns `true` if there is room downstream. An operator that emits many records together, such as a window
    /// that fires, checks it with an [`EmitBudget`], and pauses without room.
    fn has_room(&self) -> bool {
        true
    }

    /// Returns `true` if this record would have no effect at all.
    #[doc(hidden)]
    #[inline(always)]
    fn ignores(&self, _value: &T) -> bool {
        false
    }

    /// Emits a signal after the records collected so far, for operators that generate watermarks.
    fn signal(&mut self, signal: Signal) -> Result;
}

/// The answer of a stage to a batch that waits for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Accept {
    /// The stage takes the batch now.
    Now,
    /// There is no room downstream.
    NoRoom,
    /// The channel waits for the barriers of other channels.
    Blocked,
}

/// The result of one read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Poll {
    /// The number of records that were read; there may be more at once.
    Read(usize),
    /// No input now: ask again after this time, or when the waker is called.
    Wait(Duration),
    /// The end of the input.
    End,
}

/// One turn of a subtask as its stages see it.
pub struct Turn<'a> {
    /// Processing time at the beginning of the turn.
    pub now: Timestamp,
    /// [`Clock::monotonic`](crate::clock::Clock::monotonic) at the beginning of the turn.
    pub monotonic: Timestamp,
    /// Sends batches and credits to other subtasks.
    pub outbox: &'a mut dyn Outbox,
    /// `true` if the subtask could not take input for some time since the last turn, because it had no room or was
    /// throttled. Input may be waiting, so nothing becomes idle in this turn.
    pub held_back: bool,
    /// The time for which it was held back since the last turn. This time does not count as idle.
    pub paused: Duration,
    /// `true` if the subtask has found no input, so it will probably sleep after this turn.
    pub is_resting: bool,
    /// `true` if a stage has more to do immediately.
    pub again: bool,
    /// The earliest processing time at which a stage wants another turn.
    pub wake_at: Timestamp,
}

impl<'a> Turn<'a> {
    /// Creates a turn that begins at `now`.
    pub fn new(now: Timestamp, outbox: &'a mut dyn Outbox) -> Self {
        Turn {
            now,
            monotonic: now,
            outbox,
            held_back: false,
            paused: Duration::ZERO,
            is_resting: false,
            again: false,
            wake_at: Timestamp::MAX,
        }
    }

    /// Asks for a turn at `at` or earlier.
    pub fn wake_at(&mut self, at: Timestamp) {
        self.wake_at = self.wake_at.min(at);
    }
}

/// A message of an edge on its way to the stage that owns the edge's end in this subtask.
pub enum Delivery<'a> {
    /// Records of a producer subtask, and the signals after them.
    Batch {
        /// The producer's subtask number.
        from: u32,
        /// The batch, which its stage takes out.
        batch: &'a mut Option<AnyBatch>,
        /// Number of batches that wait after it if they had to wait for room, otherwise 0.
        queued: usize,
    },
    /// An unaligned barrier of a producer subtask, ahead of waiting batches.
    Barrier {
        /// The producer's subtask number.
        from: u32,
        /// The barrier.
        barrier: Barrier,
        /// Number of batches that it overtakes.
        ahead_of: usize,
        /// Set to `true` by the stage if these batches must be persisted.
        record: &'a mut bool,
    },
    /// A batch that a barrier has overtaken, whose records become part of the checkpoint.
    Record {
        /// The checkpoint.
        id: CheckpointId,
        /// The batch, which stays in its queue.
        batch: &'a AnyBatch,
        /// Set by the stage to the number of records.
        records: &'a mut usize,
    },
    /// Credit of a consumer subtask.
    Credit {
        /// The consumer's subtask number.
        from: u32,
        /// Number of records that may be sent in addition.
        records: u32,
        /// The channel's window from now on.
        window: u32,
        /// Emptied batches for reuse.
        buffers: &'a mut Vec<AnyBatch>,
    },
}

/// The state of an operator in a chain.
pub struct OperatorState<'a> {
    /// The operator's subtask.
    pub identity: &'a Identity,
    /// The operator's name.
    pub name: &'a str,
    /// `true` if a part of the state is on its way downstream.
    pub is_emitting: bool,
    /// Calls the operator's hook `state`.
    pub declare: &'a mut dyn FnMut(&mut StateVisitor<'_>) -> Result,
}

/// The control side of a link. By default, each method forwards to the next stages.
pub trait Stage {
    /// Visits the next stages.
    fn each(&mut self, visit: &mut dyn FnMut(&mut dyn Stage) -> Result) -> Result;

    /// Visits the next stages by shared reference.
    fn each_ref(&self, visit: &mut dyn FnMut(&dyn Stage));

    /// Handles a signal, in order with the records.
    fn signal(&mut self, signal: Signal) -> Result {
        self.each(&mut |next| next.signal(signal))
    }

    /// Ends a turn: fires due timers, emits watermarks, resumes suspended output, and sends full or old batches. Called
    /// at least once after each input and each wake-up.
    fn turn(&mut self, turn: &mut Turn<'_>) -> Result {
        self.each(&mut |next| next.turn(turn))
    }

    /// Delivers a message to the stage that owns `edge`. Returns `true` if that stage was found.
    fn deliver(&mut self, edge: EdgeId, delivery: &mut Delivery<'_>) -> Result<bool> {
        let mut arrived = false;
        self.each(&mut |next| {
            arrived = arrived || next.deliver(edge, delivery)?;
            Ok(())
        })?;
        Ok(arrived)
    }

    /// Returns `true` if this stage and all later ones can take records now.
    fn room(&self) -> bool {
        let mut room = true;
        self.each_ref(&mut |next| room = room && next.room());
        room
    }

    /// Returns the reason why [`Stage::room`] is `false`: the last stage that takes no records itself.
    fn obstacle(&self) -> Option<Obstacle> {
        let mut found = None;
        self.each_ref(&mut |next| found = found.take().or_else(|| next.obstacle()));
        found
    }

    /// Returns the answer of the stage that receives `edge` to a batch of producer `from`. `None` if no such stage
    /// follows.
    fn accepts(&self, edge: EdgeId, from: u32) -> Option<Accept> {
        let mut found = None;
        self.each_ref(&mut |next| found = found.or_else(|| next.accepts(edge, from)));
        found
    }

    /// Returns `true` if a later stage holds a barrier. Records that are emitted now would overtake it.
    fn holds_barrier(&self) -> bool {
        let mut holds = false;
        self.each_ref(&mut |next| holds = holds || next.holds_barrier());
        holds
    }

    /// Makes the barriers of a checkpoint overtake waiting records. Called for the first stages first.
    fn overtake(&mut self, barrier: Barrier) -> Result {
        self.each(&mut |next| next.overtake(barrier))
    }

    /// Handles the completion or the abort of a checkpoint.
    fn notify(&mut self, notice: Notice) -> Result {
        self.each(&mut |next| next.notify(notice))
    }

    /// Visits the states of the operators in this stage and all later ones.
    fn each_state(&mut self, visit: &mut dyn FnMut(OperatorState<'_>) -> Result) -> Result {
        self.each(&mut |next| next.each_state(visit))
    }

    /// Returns `true` once all output that the job's last checkpoint covers is committed.
    fn committed(&mut self) -> Result<bool> {
        let mut committed = true;
        self.each(&mut |next| {
            // No short circuit: each sink checks its own commits in this call.
            committed &= next.committed()?;
            Ok(())
        })?;
        Ok(committed)
    }

    /// Returns `true` once all input has ended and all output has left, or waits only for the last checkpoint.
    fn finished(&self) -> bool {
        let mut finished = true;
        self.each_ref(&mut |next| finished = finished && next.finished());
        finished
    }
}

/// The first link of a subtask's chain.
pub trait Head: Stage {
    /// Opens the input of the chain. Called once before anything else.
    fn open(&mut self) -> Result {
        Ok(())
    }

    /// Reads one bounded slice of the source. Heads without a source have nothing to read.
    fn poll(&mut self, _budget: usize) -> Result<Poll> {
        Ok(Poll::End)
    }

    /// Begins a checkpoint, to which all records read so far belong. Heads without a source receive barriers through
    /// their channels. This is called for them too, because a head may have no open channel.
    fn trigger(&mut self, barrier: Barrier) -> Result;

    /// Stops reading, as if the input ended at the current position.
    fn drain(&mut self) {}

    /// Calls [`SourceReader::pause_intake`](crate::source::SourceReader::pause_intake).
    fn pause_intake(&mut self, _is_paused: bool) {}

    /// Calls [`SourceReader::holds_input`](crate::source::SourceReader::holds_input).
    fn holds_input(&self) -> bool {
        false
    }

    /// Returns the origin of the record that was read last.
    fn position(&self) -> Option<String> {
        None
    }
}
