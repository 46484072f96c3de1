//! Sources read the records at the beginning of a stream.
//!
//! A [`Source`] is the description that a job holds; a [`SourceReader`] reads the input of one subtask. A reader is
//! asked for bounded slices and must not block. Without input it says when to ask again, or keeps the
//! [`Waker`](crate::waker::Waker) that it was given and calls it.

mod gate;

pub use gate::SourceGate;

use crate::build::OpenContext;
use crate::channel::Signal;
use crate::checkpoint::visitor::{Opaque, SnapshotBuilder};
use crate::checkpoint::{
    Barrier, BarrierKind, CheckpointId, DRAINED, INPUT_IDS, Identity, Notice, OperatorSnapshot,
    Participant, SPLITS, StateParameters, StateVisitor,
};
use crate::error::{Error, Result};
use crate::observe::SubtaskStats;
use crate::splits::{Backlog, SplitTracker};
use crate::stage::{Collector, Head, Poll, Stage, Turn};
use crate::time::Timestamp;
use std::any::Any;
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// A part of a source that only the runner of jobs knows.
#[doc(hidden)]
pub type SourceHandle = Arc<dyn Any + Send + Sync>;

/// The description of a source.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a source",
    note = "wrap a collection or an iterator in `Values::new(..)`, and read files with `FileSource`"
)]
pub trait Source: Send + Sync + 'static {
    /// The type of its records.
    type Item: 'static;
    /// The reader of one subtask.
    type Reader: SourceReader<Item = Self::Item>;

    /// Checks the source's options before the job starts, such as whether the file exists. An error is one line that
    /// says what failed, why, and what to do.
    fn check(&self) -> Result {
        Ok(())
    }

    /// Returns a guard for one run of the job, which is dropped when the job has ended. Called once, before its first attempt.
    #[doc(hidden)]
    fn begin_run(&self) -> Result<Option<Box<dyn Any + Send>>> {
        Ok(None)
    }

    /// Returns a handle by which the runner of the job reaches the source between attempts.
    #[doc(hidden)]
    fn handle_for_runner(&self) -> Option<SourceHandle> {
        None
    }

    /// Returns what all subtasks must agree on, such as the list of files. Called once in each attempt, before any
    /// reader is opened. The subtasks of all processes find the result in [`OpenContext::begun`].
    fn begin(&self) -> Result<Vec<u8>> {
        Ok(Vec::new())
    }

    /// Returns the parameters on which its positions depend. A job refuses to resume from positions with other ones.
    fn state_parameters(&self) -> StateParameters {
        StateParameters::default()
    }

    /// Fails if the source can't continue at the saved `splits` of all subtasks. Called before a job resumes or is
    /// upgraded. `may_drop` is `true` if the user allows to drop positions in inputs that the source no longer reads.
    fn check_splits(&self, _splits: &[Vec<u8>], _may_drop: bool) -> Result {
        Ok(())
    }

    /// Returns an alternative if the source works only in the process that started the job. Such a job can't have
    /// workers.
    fn local_only(&self) -> Option<&'static str> {
        None
    }

    /// Returns `false` if the input allows only one reader at a time, like a replication slot. An upgrade then skips its trial
    /// run, which would read beside the present run.
    fn allows_trial(&self) -> bool {
        true
    }

    /// Returns `true` if it tells the [copies](crate::copies) of its tables when it reads those again.
    #[doc(hidden)]
    fn follows_tables(&self) -> bool {
        false
    }

    /// Returns `true` if the source reads data that only its region has. Its job never moves to another region.
    fn is_region_bound(&self) -> bool {
        false
    }

    /// Opens the reader of one subtask. After a restore, it continues with the splits that
    /// [`OpenContext::restored_splits`] returns.
    fn open(&self, context: &mut OpenContext<'_>) -> Result<Self::Reader>;

    /// Returns `true` if its readers can continue at the positions that [`SourceReader::splits`] returned. Other
    /// sources lose the records that they have read since the checkpoint.
    fn replayable(&self) -> bool {
        false
    }

    /// Returns `true` if the input has an end.
    fn bounded(&self) -> bool {
        true
    }
}

/// Reads the input of one subtask.
pub trait SourceReader: 'static {
    /// The type of its records.
    type Item: 'static;

    /// Emits about `budget` records at most. Must not block.
    fn poll<C: Collector<Self::Item>>(&mut self, budget: usize, out: &mut C) -> Result<Poll>;

    /// Returns the origin of the last emitted record, such as `flights.csv:1200`; empty if there is none.
    fn position(&self) -> String;

    /// Returns the number of records so far that could not be parsed.
    fn dead_letters(&self) -> u64 {
        0
    }

    /// Returns how much of its input the reader has read, and how much there is, in one unit such as bytes. `None` if
    /// the size is unknown.
    fn progress(&self) -> Option<(u64, u64)> {
        None
    }

    /// Returns the backlog: the records that have arrived for this reader, and that it has not emitted yet. `None` if
    /// their number is unknown. The autoscaler sizes jobs by it. Called in each turn, so it must not block.
    fn pending(&self) -> Option<u64> {
        None
    }

    /// Returns `true` once a reader of input without an end has emitted all that was there when it started. A join waits for
    /// that before it looks rows up in a table.
    fn has_caught_up(&self) -> bool {
        true
    }

    /// Tells what a poll without records proves, for event time that follows the clock. A reader that also finds none while its
    /// system is down must implement this.
    fn known_backlog(&mut self) -> Backlog {
        let is_empty = self.has_caught_up() && self.pending().unwrap_or(0) == 0;
        if is_empty { Backlog::NoneNow } else { Backlog::Unknown }
    }

    /// Returns the number of its partitions: inputs that can't have a second reader. The autoscaler starts no subtasks that
    /// would get none. 0 if the input can be divided at will. Called in each turn, so it must not block.
    fn partition_count(&self) -> u32 {
        0
    }

    /// Returns `true` if it must not read before a checkpoint has its positions, because another attempt would start at other
    /// ones. The job then takes a checkpoint early, and doesn't poll the reader meanwhile.
    fn needs_checkpoint(&self) -> bool {
        false
    }

    /// Stops taking input, or takes it again. A source that can't be replayed is asked to before a clean stop, and is then polled
    /// for as long as it [holds input](SourceReader::holds_input).
    fn pause_intake(&mut self, _is_paused: bool) {}

    /// Returns `true` if it has accepted records that it has not emitted, and that no later run could read again.
    fn holds_input(&self) -> bool {
        false
    }

    /// Emits the records that it has read and held back, because a barrier or an early end follows.
    #[doc(hidden)]
    fn emit_gathered<C: Collector<Self::Item>>(&mut self, _out: &mut C) -> Result {
        Ok(())
    }

    /// Announces the checkpoint for which [`SourceReader::splits`] is called next.
    fn begin_checkpoint(&mut self, _checkpoint: CheckpointId) {}

    /// Returns its splits, each with the position after the last emitted record, in any encoding. Finished splits may
    /// be left out. After a restore, another subtask may continue with each split.
    fn splits(&mut self) -> Result<Vec<Vec<u8>>> {
        Ok(Vec::new())
    }

    /// Describes the positions that [`SourceReader::splits`] has just returned, for people who inspect a checkpoint:
    /// `orders, partition 3: offset 1200`.
    fn positions(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns the name and the id of each input that may be replaced by another one with the same name. After a restore,
    /// [`OpenContext::restored_input_ids`] returns them.
    fn input_ids(&self) -> Vec<(String, String)> {
        Vec::new()
    }

    /// Returns `true` once all dead letters, such as records that could not be parsed, have left this process. A
    /// checkpoint waits for that after [`SourceReader::splits`] and [`SourceReader::close`].
    fn flushed(&mut self) -> Result<bool> {
        Ok(true)
    }

    /// Reports that a checkpoint is complete, so that the input before it is never read again.
    fn completed(&mut self, _checkpoint: CheckpointId) -> Result {
        Ok(())
    }

    /// Releases files and threads. Called after the last record, or when the job ends early.
    fn close(&mut self) -> Result {
        Ok(())
    }
}

/// The head of a chain that reads a source.
pub struct SourceHead<S: Source, D> {
    reader: Option<S::Reader>,
    name: Rc<str>,
    down: D,
    stats: Arc<SubtaskStats>,
    read: u64,
    /// The dead letters that `stats` has.
    counted_letters: u64,
    ended: bool,
    /// The checkpoint that ends the job: the source stops reading, although its input has not ended.
    stopped: Option<CheckpointId>,
    /// `true` if the input must end at the current position.
    drained: bool,
    /// `true` while the reader takes no input, and emits what it holds.
    empties_intake: bool,
    participant: Participant,
    identity: Option<Identity>,
    /// Snapshots that wait until the reader's dead letters are written, oldest first.
    saving: VecDeque<(Barrier, OperatorSnapshot)>,
    gate: Option<SourceGate>,
    splits: SplitTracker,
}

/// Interval at which a source checks whether its dead letters are written.
const FLUSH_CHECK_INTERVAL: Duration = Duration::from_millis(1);
/// Interval at which a stopped source checks whether it may continue. It is long, because an abort wakes the source.
const STOP_CHECK_INTERVAL: Duration = Duration::from_secs(3600);

/// Interval at which a source checks whether a checkpoint has its start position.
const START_CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// Interval at which an empty source is read while event time follows the clock.
const CLOCK_INTERVAL: Duration = Duration::from_millis(200);

impl<S: Source, D> SourceHead<S, D> {
    /// Creates the head for a reader; `None` in subtasks beyond the source's parallelism.
    pub fn new(
        reader: Option<S::Reader>,
        name: Rc<str>,
        stats: Arc<SubtaskStats>,
        down: D,
    ) -> Self {
        SourceHead {
            reader,
            name,
            down,
            stats,
            read: 0,
            counted_letters: 0,
            ended: false,
            stopped: None,
            drained: false,
            empties_intake: false,
            participant: Participant::default(),
            identity: None,
            saving: VecDeque::new(),
            gate: None,
            splits: SplitTracker::default(),
        }
    }

    pub(crate) fn behind(self, gate: Option<SourceGate>) -> Self {
        SourceHead { gate, ..self }
    }

    pub(crate) fn tracked_by(self, splits: SplitTracker) -> Self {
        SourceHead { splits, ..self }
    }

    /// Joins the subtask's checkpoints.
    pub fn participate(mut self, participant: Participant, identity: Identity) -> Self {
        // A job that has failed right after its drain must only commit its output.
        self.drained = participant.restored().is_some_and(|job| job.is_drained());
        self.participant = participant;
        self.identity = Some(identity);
        self
    }

    /// Adds the source's name to an error that no record has caused.
    #[cold]
    fn without_record(&self, error: Error) -> Error {
        error.at(&self.name).without_record()
    }

    /// Tells the watermark strategy whether a read has shown the input to be empty, and shortens the wait for the next one.
    fn report_backlog(&mut self, found: Poll) -> Poll {
        let (Poll::Wait(time), Some(reader)) = (found, &mut self.reader) else { return found };
        let is_reachable = self.stats.silence_ms.load(Relaxed) == 0 && !self.splits.is_stalled();
        let backlog = if is_reachable { reader.known_backlog() } else { Backlog::Unknown };

        self.splits.report_whole_backlog(backlog);
        if backlog == Backlog::NoneNow { Poll::Wait(time.min(CLOCK_INTERVAL)) } else { found }
    }

    /// Takes a snapshot of the reader's positions.
    fn save(&mut self, barrier: Barrier) -> Result {
        let (Some(reader), Some(identity)) = (&mut self.reader, &self.identity) else {
            return Ok(());
        };
        if !self.participant.begin(barrier) {
            return Ok(());
        }

        // An empty list tells a restored source that it has finished. Without a list it would begin again.
        let splits = if self.ended {
            Vec::new()
        } else {
            reader.begin_checkpoint(barrier.id);
            let splits = reader.splits()?;
            self.participant.positions(barrier, reader.positions());
            splits
        };
        let mut input_ids = reader.input_ids();

        let mut builder = SnapshotBuilder::new(identity.max_parallelism);
        let mut visitor = StateVisitor::start_snapshot(&mut builder);
        visitor.list(SPLITS, &mut Opaque(splits))?;
        if !input_ids.is_empty() {
            visitor.union(INPUT_IDS, &mut input_ids)?;
        }
        if self.drained {
            visitor.union(DRAINED, &mut vec![true])?;
        }

        let image = identity.image(&self.name, Timestamp::MIN, builder.into_states());
        self.saving.push_back((barrier, image));
        self.hand_over().map(drop)
    }

    /// Hands over the snapshots that need not wait any more. Returns `true` once none is left.
    fn hand_over(&mut self) -> Result<bool> {
        if self.saving.is_empty() {
            return Ok(true);
        }
        // A restored job doesn't read these records again, so their dead letters must be written first.
        if let Some(reader) = &mut self.reader
            && !reader.flushed()?
        {
            return Ok(false);
        }

        for (barrier, image) in self.saving.drain(..) {
            self.participant.saved(barrier, Some(image));
        }
        Ok(true)
    }
}

impl<S: Source, D: Collector<S::Item> + Stage> Stage for SourceHead<S, D> {
    fn each(&mut self, visit: &mut dyn FnMut(&mut dyn Stage) -> Result) -> Result {
        visit(&mut self.down)
    }

    fn each_ref(&self, visit: &mut dyn FnMut(&dyn Stage)) {
        visit(&self.down);
    }

    fn notify(&mut self, notice: Notice) -> Result {
        if let Notice::Aborted { id } = notice {
            // The job continues after an aborted stop.
            self.stopped = self.stopped.filter(|stop| *stop > id);
        }

        if let Some(reader) = &mut self.reader
            && let Notice::Completed { id, .. } = notice
        {
            reader.completed(id).map_err(|error| self.without_record(error))?;
        }

        self.down.notify(notice)
    }

    fn turn(&mut self, turn: &mut Turn<'_>) -> Result {
        if let Some(reader) = &self.reader {
            let bytes = self.read * size_of::<S::Item>() as u64;
            self.stats.records_in.store(self.read, Relaxed);
            self.stats.bytes_in.store(bytes, Relaxed);

            // Operators of the vertex add their dead letters to the same counter.
            let letters = reader.dead_letters();
            let more = letters - std::mem::replace(&mut self.counted_letters, letters);
            self.stats.dead_letters.fetch_add(more, Relaxed);

            let pending = reader.pending();
            self.stats.splits.set_pending(if self.ended { None } else { pending });
            self.stats.splits.set_partitions(reader.partition_count());
            if let Some((read, all)) = reader.progress() {
                let read = if self.ended { all } else { read };
                self.stats.input_read.store(read, Relaxed);
                self.stats.input_size.store(all, Relaxed);
            }
        }

        if !self.hand_over().map_err(|error| self.without_record(error))? {
            turn.wake_at(turn.now + FLUSH_CHECK_INTERVAL);
        }
        self.down.turn(turn)
    }
}

impl<S: Source, D: Collector<S::Item> + Stage> Head for SourceHead<S, D> {
    fn poll(&mut self, budget: usize) -> Result<Poll> {
        let Some(reader) = &mut self.reader else {
            return Ok(Poll::End);
        };
        if self.stopped.is_some() {
            return Ok(Poll::Wait(STOP_CHECK_INTERVAL));
        }
        if reader.needs_checkpoint() && !self.drained {
            self.participant.request_checkpoint();
            return Ok(Poll::Wait(START_CHECK_INTERVAL));
        }

        let Some(budget) = self.gate.as_ref().map_or(Some(budget), |gate| gate.reserve(budget))
        else {
            return Ok(Poll::Wait(gate::CHECK_INTERVAL));
        };
        let is_drained = self.drained && !(self.empties_intake && reader.holds_input());
        let polled = if is_drained {
            reader.emit_gathered(&mut self.down).map(|()| Poll::End)
        } else {
            reader.poll(budget, &mut self.down)
        };
        let found = match polled {
            Ok(found) => found,
            Err(error) => {
                let at = reader.position();
                return Err(error.at(&self.name).on_record(|| at));
            }
        };

        if let Some(gate) = &self.gate {
            gate.settle(budget, found);
        }
        match found {
            Poll::Read(records) => self.read += records as u64,
            Poll::Wait(_) => self.splits.found_all_empty(),
            Poll::End => {
                reader.close().map_err(|error| error.at(&self.name))?;
                self.ended = true;
                Stage::signal(&mut self.down, Signal::Watermark(Timestamp::MAX))?;
                Stage::signal(&mut self.down, Signal::EndOfInput)?;
            }
        }
        Ok(if self.splits.follows_clock() { self.report_backlog(found) } else { found })
    }

    fn trigger(&mut self, barrier: Barrier) -> Result {
        if let Some(reader) = &mut self.reader {
            reader.emit_gathered(&mut self.down).map_err(|error| self.without_record(error))?;
        }
        self.save(barrier).map_err(|error| self.without_record(error))?;
        // A later checkpoint means that the earlier stop was aborted.
        self.stopped = (barrier.kind == BarrierKind::Stop).then_some(barrier.id);
        Stage::signal(&mut self.down, Signal::Barrier(barrier))
    }

    fn drain(&mut self) {
        self.drained = true;
        self.pause_intake(true);
    }

    fn pause_intake(&mut self, is_paused: bool) {
        self.empties_intake = is_paused || self.empties_intake && self.drained;
        if let Some(reader) = &mut self.reader {
            reader.pause_intake(self.empties_intake);
        }
    }

    fn holds_input(&self) -> bool {
        !self.ended && self.reader.as_ref().is_some_and(SourceReader::holds_input)
    }

    fn position(&self) -> Option<String> {
        self.reader.as_ref().map(SourceReader::position).filter(|position| !position.is_empty())
    }
}
