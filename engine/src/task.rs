//! One subtask without its actor: handles messages, reads input, and decides when it runs again.
//!
//! Received batches wait in order, edge by edge. A step hands them to the chain while that has room. If none waits, it
//! reads a slice of the source. It returns when the next step is needed. A simulation can drive a subtask as well as an
//! actor can.
//!
//! An unaligned checkpoint begins in all stages at the same time (`overtaking.rs`).

mod overtaking;
mod queues;

use queues::{InputQueues, QueuedBatch};

use crate::channel::{EdgeId, Message, Outbox};
use crate::checkpoint::log::LogLimits;
use crate::checkpoint::lookup::{Lookup, StateAnswer, StateQuery};
use crate::checkpoint::marks::{Mark, Round};
use crate::checkpoint::{
    Barrier, BarrierKind, CheckpointId, HandoverNotice, Notice, Participant, StateVisitor,
    TaskStateSnapshot,
};
use crate::error::Result;
use crate::observe::Obstacle;
use crate::stage::{Delivery, Head, Poll, Turn};
use crate::time::Timestamp;
use std::time::Duration;

/// The next step that a subtask needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Another step immediately.
    Again,
    /// A step when a message arrives, or at `until`.
    Wait {
        /// Latest processing time of the step; `Timestamp::MAX` if only a message can cause it.
        until: Timestamp,
        /// `true` if there is input but no room downstream.
        blocked: bool,
    },
    /// No step for records: all input has ended and all output has left. The subtask still takes part in checkpoints.
    /// Their snapshots and commits may need a step when a message arrives, or at `until`.
    Done {
        /// Latest processing time of the step.
        until: Timestamp,
    },
}

/// Maximum number of batches in a step before their cost is known. Small batches of many channels share the cost of a step.
const FIRST_BATCHES: usize = 8;

/// Maximum number of batches in a step if they are cheap. Between two steps, other subtasks of the core run and push this one's
/// state out of the core's caches.
const MOST_BATCHES: usize = 128;

/// The shortest wait between two steps.
const MIN_WAIT: Duration = Duration::from_millis(1);

/// The limit that a step has reached.
#[derive(Clone, Copy, Debug)]
enum Full {
    Slice,
    /// The source had less than half of a slice. That says nothing about the cost of a longer one.
    PartOfSlice,
    Batches,
}

/// Records of the first slice, before their cost is known.
const FIRST_SLICE: usize = 512;

/// Longest time for which waiting batches keep the source from being read. Event time needs every source to advance.
const MAX_READ_INTERVAL: Duration = Duration::from_millis(100);

/// Time without room after which slices are short again. A slow sink must finish what it gets before a checkpoint times out.
const SLOW_CONSUMER_TIME: Duration = Duration::from_secs(1);

/// A subtask without its actor.
pub struct Subtask {
    head: Box<dyn Head>,
    participant: Participant,
    queues: InputQueues,
    /// The newest checkpoint whose barriers overtake records.
    overtakes: CheckpointId,
    /// `true` if a batch had to wait for room since the last one was processed. The channels then hold too much.
    pressed: bool,
    reading: bool,
    not_before: Timestamp,
    /// The time of the last read.
    read_at: Timestamp,
    slice: usize,
    longest_slice: usize,
    /// Maximum number of batches in the next step.
    batches: usize,
    /// The limit that the last step has reached.
    full: Option<Full>,
    /// Maximum number of records that the source may read in the next step, while it is throttled.
    allowance: Option<usize>,
    /// The time of the last step, if the subtask could not take input at its end.
    held_since: Option<Timestamp>,
    /// The checkpoint after which the source has paused for a handover.
    paused_at: Option<CheckpointId>,
    /// The barrier after which the source reads no more. It waits until the source has emitted what it has accepted.
    last_barrier: Option<Barrier>,
}

impl Subtask {
    /// Creates a subtask with its chain. `slice` limits the records of one read.
    pub fn new(head: Box<dyn Head>, slice: usize, participant: Participant) -> Self {
        Subtask {
            head,
            participant,
            queues: InputQueues::default(),
            overtakes: CheckpointId::default(),
            pressed: false,
            reading: true,
            not_before: Timestamp::MIN,
            read_at: Timestamp::MAX,
            slice,
            longest_slice: slice,
            batches: FIRST_BATCHES,
            full: None,
            allowance: None,
            held_since: None,
            paused_at: None,
            last_barrier: None,
        }
    }

    /// Opens the chain.
    pub fn open(&mut self) -> Result {
        self.head.open()
    }

    /// Handles a message of an edge. Credit counts immediately; a batch waits for a step.
    pub fn receive(&mut self, edge: EdgeId, message: Message) -> Result {
        match message {
            Message::Batch { from, batch, barrier } => {
                // The batch is queued first: its records precede the barrier and may have to be saved.
                self.queues.push(edge, QueuedBatch::new(from, batch, barrier));
                if let Some(barrier) = barrier {
                    self.arrived_in_order(edge, from, barrier)?;
                }
            }
            Message::Barrier { from, barrier } => {
                self.overtake(barrier)?;
                self.arrived_ahead(edge, from, barrier)?;
            }
            Message::Credit { from, records, window, mut buffers } => {
                let mut delivery =
                    Delivery::Credit { from, records, window, buffers: &mut buffers };
                self.head.deliver(edge, &mut delivery)?;
            }
        }
        Ok(())
    }

    /// Lets the source read again, because it has new input.
    pub fn wake(&mut self) {
        self.not_before = Timestamp::MIN;
    }

    /// Limits the records of the next read to less than a slice; `None` lifts the limit.
    pub fn allow(&mut self, records: Option<usize>) {
        self.allowance = records;
    }

    /// Starts with short slices, which [`Subtask::fit_step`] lengthens if records are cheap.
    pub fn begin_short(&mut self) {
        self.slice = self.longest_slice.min(FIRST_SLICE);
    }

    /// Adapts the size of later steps to the time that a full one `took`. Halves it above `limit`, and doubles it well
    /// below.
    pub fn fit_step(&mut self, took: Duration, limit: Duration) {
        let (size, most) = match self.full.take() {
            Some(Full::Slice) => (&mut self.slice, self.longest_slice),
            Some(Full::PartOfSlice) if took > limit => (&mut self.slice, self.longest_slice),
            Some(Full::Batches) => (&mut self.batches, MOST_BATCHES),
            Some(Full::PartOfSlice) | None => return,
        };
        if limit.is_zero() {
            return;
        }

        if took > limit {
            *size = (*size / 2).max(1);
        } else if took < limit / 4 {
            *size = (*size * 2).min(most);
        }
    }

    /// Processes the waiting batches up to a limit, reads one slice if none is left, and gives the chain a turn. All of
    /// this is one step, so the subtask's state is loaded into the core's caches only once.
    pub fn step(&mut self, now: Timestamp, outbox: &mut dyn Outbox) -> Result<Next> {
        self.step_at(now, now, outbox)
    }

    /// Takes a [step](Subtask::step) on a machine whose wall clock may have been set. Pauses count in `monotonic` time.
    pub fn step_at(
        &mut self,
        now: Timestamp,
        monotonic: Timestamp,
        outbox: &mut dyn Outbox,
    ) -> Result<Next> {
        let held = self.allowance == Some(0) || self.paused_at.is_some();
        let mut progress = self.take_input(monotonic, held)?;
        if let Some(barrier) = self.last_barrier.take_if(|_| !self.head.holds_input()) {
            self.trigger_head(barrier)?;
            progress = true;
        }

        let held_back = held || !self.queues.is_empty() || !self.head.room();
        let has_overtaken = self.persist_some()?;
        let mut turn = Turn::new(now, outbox);
        turn.monotonic = monotonic;
        // A subtask that is held back only now could take input until now, perhaps during a long sleep.
        let held_since = std::mem::replace(&mut self.held_since, held_back.then_some(monotonic));
        turn.held_back = held_back || held_since.is_some();
        turn.paused = held_since.map_or(Duration::ZERO, |since| since.until(monotonic));
        turn.is_resting = !progress && self.queues.is_empty() && self.head.room();
        self.head.turn(&mut turn)?;

        let Turn { again, wake_at, .. } = turn;
        if self.queues.is_empty() && !self.reading && self.head.finished() {
            // A wait for others lasts at least a moment, so that steps don't spin.
            let until = if again { now } else { wake_at.max(now + MIN_WAIT) };
            return Ok(Next::Done { until });
        }
        // The turn may have made room for a waiting batch.
        if progress || again || has_overtaken || self.can_take() {
            return Ok(Next::Again);
        }

        let reading = self.reading && !held && self.head.room();
        let until =
            if reading { wake_at.min(self.not_before.rebased(monotonic, now)) } else { wake_at };
        Ok(Next::Wait { until, blocked: !reading && (self.reading || !self.queues.is_empty()) })
    }

    /// Processes waiting batches, and reads a slice unless the source is `held`. Returns `true` if another step must follow
    /// immediately.
    fn take_input(&mut self, monotonic: Timestamp, held: bool) -> Result<bool> {
        let may_read = !held && self.reading && self.not_before <= monotonic;
        self.read_at = self.read_at.min(monotonic);
        let is_overdue = self.read_at + MAX_READ_INTERVAL <= monotonic && !self.queues.is_empty();
        let reads_first = may_read && is_overdue && self.head.room();
        let mut progress = reads_first && self.read_slice(monotonic)?;

        let mut taken = 0;
        while taken < self.batches && self.take_one_batch()? {
            taken += 1;
        }
        let full = taken == self.batches;
        self.full = full.then_some(Full::Batches);

        if may_read && !reads_first && !full && self.head.room() {
            progress |= self.read_slice(monotonic)?;
        }
        Ok(progress || taken > 0)
    }

    /// Reads one slice of the source. Returns `true` if another step must follow immediately.
    fn read_slice(&mut self, monotonic: Timestamp) -> Result<bool> {
        let last_read = std::mem::replace(&mut self.read_at, monotonic);
        if self.held_since.is_some() && last_read + SLOW_CONSUMER_TIME <= monotonic {
            self.slice = self.slice.min(FIRST_SLICE);
        }

        let slice = self.slice.min(self.allowance.unwrap_or(usize::MAX));
        match self.head.poll(slice)? {
            Poll::Read(records) if records < self.slice / 2 => self.full = Some(Full::PartOfSlice),
            Poll::Read(_) => self.full = Some(Full::Slice),
            Poll::End => self.reading = false,
            Poll::Wait(pause) => {
                self.not_before = monotonic + pause;
                // Times are whole milliseconds, so a shorter pause is none.
                return Ok(pause < MIN_WAIT);
            }
        }
        Ok(true)
    }

    fn take_one_batch(&mut self) -> Result<bool> {
        if self.queues.is_empty() {
            return Ok(false);
        }

        let head = &self.head;
        let accepts = |edge, from| head.accepts(edge, from);
        let Some((edge, queued)) = self.queues.pop_ready(accepts, &mut self.pressed) else {
            return Ok(false);
        };

        // Without pressure, a queue only waits for its turn and must not shrink the credit window.
        let behind = if std::mem::take(&mut self.pressed) { self.queues.waiting(edge) } else { 0 };
        self.persist_if_overtaken(edge, &queued)?;

        let mut batch = Some(queued.batch);
        let mut delivery = Delivery::Batch { from: queued.from, batch: &mut batch, queued: behind };
        self.head.deliver(edge, &mut delivery)?;
        Ok(true)
    }

    /// Returns `true` if the chain has room for a waiting batch.
    fn can_take(&self) -> bool {
        self.queues.has_ready(|edge, from| self.head.accepts(edge, from))
    }

    /// Begins a checkpoint, or makes the barriers of a pending one unaligned.
    pub fn trigger(&mut self, barrier: Barrier) -> Result {
        if barrier.is_unaligned() {
            return self.overtake(barrier);
        }

        let is_last = barrier.kind == BarrierKind::Stop || self.pauses_at(barrier);
        if is_last && self.participant.is_news(barrier) {
            self.head.pause_intake(true);
            if self.head.holds_input() {
                self.last_barrier = Some(barrier);
                self.participant.defer(barrier);
                self.wake();
                return Ok(());
            }
        }
        self.trigger_head(barrier)
    }

    fn pauses_at(&self, barrier: Barrier) -> bool {
        matches!(self.participant.handover(), HandoverNotice::Pause { id, .. } if id == barrier.id)
    }

    fn trigger_head(&mut self, barrier: Barrier) -> Result {
        if !self.participant.is_news(barrier) {
            return Ok(());
        }

        // A later checkpoint means that the earlier stop was aborted.
        self.last_barrier = None;
        let pauses = self.pauses_at(barrier);
        self.head.pause_intake(pauses || barrier.kind == BarrierKind::Stop);
        self.head.trigger(barrier)?;
        self.paused_at = pauses.then_some(barrier.id);

        // Until now the snapshot may lack the stages before an exchange, and must not count as complete.
        self.participant.triggered(barrier);
        Ok(())
    }

    /// Tells the chain that a checkpoint was completed or aborted.
    pub fn notify(&mut self, notice: Notice) -> Result {
        self.participant.notify_stores(notice);
        if let Notice::Aborted { id } = notice {
            self.paused_at.take_if(|pause| *pause <= id);
            self.last_barrier.take_if(|last| last.id <= id);
            self.participant.abort(id);
            if !self.participant.expects_barrier(id) {
                self.head.pause_intake(false);
            }
            // A source that has stopped for this checkpoint continues.
            self.wake();
        }
        self.head.notify(notice)
    }

    /// Prepares the next step of a handover. A source that has paused for an earlier one continues.
    pub fn announce(&mut self, notice: HandoverNotice) {
        self.participant.set_handover(notice);
        if self.paused_at.take().is_some() {
            self.head.pause_intake(false);
        }
    }

    /// Ends the source's input at its current position.
    pub fn drain(&mut self) {
        self.participant.start_drain();
        self.head.drain();
        self.wake();
    }

    /// Takes the subtask's snapshot, once it is complete.
    pub fn take_snapshot(&mut self, task: u32) -> Option<TaskStateSnapshot> {
        self.participant.take_snapshot(task)
    }

    /// Returns `true` if a barrier has reached any stage since the last call.
    pub fn take_barrier_seen(&mut self) -> bool {
        self.participant.take_barrier_seen()
    }

    /// Returns `true` if a snapshot that takes several turns has advanced since the last call.
    pub fn take_save_progress(&mut self) -> bool {
        self.participant.take_save_progress()
    }

    /// Returns `true` if a source or sink has waited for a checkpoint since the last call.
    pub fn take_checkpoint_request(&mut self) -> bool {
        self.participant.take_checkpoint_request()
    }

    /// Returns the mark that the source has sent since the last call.
    pub fn take_mark(&mut self) -> Option<Mark> {
        self.participant.marks().outgoing.take()
    }

    /// Lets the next checkpoints save large states in logs of changes, or save all of them whole.
    pub fn set_log_limits(&mut self, limits: Option<LogLimits>) {
        self.participant.set_log_limits(limits);
    }

    /// Takes the marks that the trigger of a checkpoint carries.
    pub fn hear_marks(&mut self, trigger: Barrier, rounds: &[Round]) {
        self.participant.marks().hear(trigger.id, rounds);
    }

    /// Returns `true` once all output that the job's last checkpoint covers is committed.
    pub fn committed(&mut self) -> Result<bool> {
        self.head.committed()
    }

    /// Returns the reason why the chain takes no input, if it takes none.
    pub fn obstacle(&self) -> Option<Obstacle> {
        self.head.obstacle()
    }

    /// Answers a query about the state of the subtask's operators.
    pub fn read_state(&mut self, query: &StateQuery) -> Result<StateAnswer> {
        let mut answer = StateAnswer::default();

        self.head.each_state(&mut |operator| match query {
            StateQuery::Entries { uid, .. } if *uid != operator.identity.uid => Ok(()),
            StateQuery::Entries { .. } if operator.is_emitting => {
                answer.is_busy = true;
                Ok(())
            }
            _ => {
                let lookup = Lookup { query, operator: operator.identity, answer: &mut answer };
                (operator.declare)(&mut StateVisitor::read(lookup))
            }
        })?;
        Ok(answer)
    }

    /// Returns the number of waiting batches.
    pub fn queued(&self) -> usize {
        self.queues.len()
    }

    /// Returns the origin of the record that was read last.
    pub fn position(&self) -> Option<String> {
        self.head.position()
    }
}

#[cfg(test)]
mod tests;
