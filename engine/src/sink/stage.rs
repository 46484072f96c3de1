//! The last stage of a chain: hosts a writer, and keeps its commits in order.

use super::SinkWriter;
use super::reading::Reading;
use super::two_phase::{COMMITTABLES, FILES};
use crate::channel::Signal;
use crate::checkpoint::incremental::Local;
use crate::checkpoint::marks::Step;
use crate::checkpoint::visitor::{Opaque, SnapshotBuilder};
use crate::checkpoint::{
    Barrier, CheckpointId, FilesIndex, Identity, IncrementalSnapshot, Notice, OperatorSnapshot,
    Participant, PendingCommits, StateData, StateKind, StateSnapshot, StateVisitor, UploadedFiles,
};
use crate::error::{Error, HookMark, PanicMark, Result};
use crate::observe::{Obstacle, SubtaskStats};
use crate::stage::{Collector, Stage, Turn};
use crate::time::Timestamp;
use std::collections::VecDeque;
use std::marker::PhantomData;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Interval at which a full writer is checked, in case its checkpoint has failed.
const FULL_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The last stage of a chain.
pub struct SinkStage<T, W> {
    /// `None` in subtasks beyond the sink's parallelism, which receive no records.
    writer: Option<W>,
    name: Rc<str>,
    stats: Arc<SubtaskStats>,
    written: u64,
    published: u64,
    ended: bool,
    participant: Participant,
    identity: Option<Identity>,
    epochs: Epochs,
    reading: Reading,
    input: PhantomData<fn(T)>,
}

/// The state of a writer's output until it is committed.
#[derive(Default)]
struct Epochs {
    /// Barriers whose output is not durable yet, oldest first, with the writer's own state at each.
    preparing: VecDeque<(Barrier, Vec<StateSnapshot>)>,
    /// Committables that are durable and not known to be committed.
    commits: PendingCommits,
    /// The writer's files that checkpoints hold.
    stored: UploadedFiles,
    /// The newest checkpoint that the writer was told to commit, until all its commits are done.
    asked: Option<CheckpointId>,
    /// `true` once the writer was told to commit the job's last checkpoint.
    over: bool,
    /// The newest barrier that has arrived.
    last_barrier: CheckpointId,
    /// A mark lets no snapshot leave before the output of this checkpoint is committed.
    awaited: CheckpointId,
    /// The later barriers that have had a mark.
    flushed: Vec<CheckpointId>,
}

impl<T, W: SinkWriter<T>> SinkStage<T, W> {
    /// Creates the stage of an opened writer.
    pub fn new(writer: Option<W>, name: Rc<str>, stats: Arc<SubtaskStats>) -> Self {
        SinkStage {
            writer,
            name,
            stats,
            written: 0,
            published: 0,
            ended: false,
            participant: Participant::default(),
            identity: None,
            epochs: Epochs::default(),
            reading: Reading::default(),
            input: PhantomData,
        }
    }

    /// Joins the subtask's checkpoints, and restores the writer's state of an earlier attempt.
    pub fn participate(mut self, participant: Participant, identity: Identity) -> Result<Self> {
        participant.add_leaf();

        if let Some(job) = participant.restored() {
            let restored = job.share_of(&identity).map_err(|error| self.named(error))?;
            if let Some(mut saved) = restored {
                let mut visitor = StateVisitor::load(&mut saved);
                self.reading.state(&mut visitor)?;
                self.guarded(|writer| {
                    // The sink's recovery has read these, for all subtasks together.
                    visitor.skip(&[COMMITTABLES, FILES]);
                    writer.state(&mut visitor)?;
                    visitor.finish()
                })?;
            }
        }

        self.reading.sweeps = identity.me == 0;
        self.participant = participant;
        self.identity = Some(identity);
        self.begin_epoch()?;
        Ok(self)
    }

    #[cold]
    fn named(&self, error: Error) -> Error {
        // Threads write the records of most sinks. Their errors come back with a later record.
        error.at(&self.name).without_record_of_other_thread()
    }

    /// Runs a hook of the writer. Adds the sink's name to its error or panic.
    fn guarded<R>(&mut self, hook: impl FnOnce(&mut W) -> Result<R>) -> Result<Option<R>> {
        let Some(writer) = &mut self.writer else {
            return Ok(None);
        };

        let mark = HookMark::new(&self.name);
        let result = hook(writer);
        mark.disarm();
        result.map(Some).map_err(|error| self.named(error).without_record())
    }

    /// Returns `true` if the writer is full. It can't be while a barrier is on its way: that would wait behind the records
    /// for ever.
    fn waits_for_commit(&self) -> bool {
        self.writer.as_ref().is_some_and(SinkWriter::needs_checkpoint)
            && !self.participant.expects_barrier(self.epochs.last_barrier)
    }

    fn barrier(&mut self, barrier: Barrier) -> Result {
        self.epochs.last_barrier = barrier.id;

        // The output of an aborted checkpoint stays in the epoch of the next one.
        if self.writer.is_some() && self.participant.begin(barrier) {
            self.apply_marks(barrier)?;
            self.guarded(|writer| match writer.two_phase() {
                Some(phases) => phases.prepare_commit(barrier.id),
                None => writer.flush(),
            })?;
            self.begin_epoch()?;

            // Records that follow the barrier must not be part of the state.
            let state = self.writer_state()?;
            self.epochs.preparing.push_back((barrier, state));
            self.prepare()?;
        }

        self.participant.reach_leaf(barrier);
        Ok(())
    }

    fn apply_marks(&mut self, barrier: Barrier) -> Result {
        let Some(identity) = &self.identity else { return Ok(()) };
        let marks = self.participant.marks().due(barrier.id, &identity.uid);
        // Output that no mark has flushed may wait for this very checkpoint.
        let Epochs { flushed, awaited, .. } = &mut self.epochs;
        for mark in &marks {
            *awaited = flushed.extract_if(.., |id| *id <= mark.after).fold(*awaited, Ord::max);
            flushed.push(barrier.id);
        }

        let steps = self.reading.end_epoch(&marks);
        self.take_steps(steps)
    }

    fn begin_epoch(&mut self) -> Result {
        let steps = self.reading.begin_epoch();
        self.take_steps(steps)
    }

    fn take_steps(&mut self, steps: Vec<(Step, u64)>) -> Result {
        if !self.ended {
            for (step, reading) in steps {
                self.guarded(|writer| writer.mark(step, reading))?;
            }
        }
        Ok(())
    }

    fn owes_commit(&self) -> bool {
        self.epochs.commits.covered(self.epochs.awaited).next().is_some()
    }

    /// Returns the writer's own state.
    fn writer_state(&mut self) -> Result<Vec<StateSnapshot>> {
        let max_parallelism = self.identity.as_ref().map_or(1, |id| id.max_parallelism);
        let mut builder = SnapshotBuilder::new(max_parallelism);
        self.reading.state(&mut StateVisitor::start_snapshot(&mut builder))?;
        self.guarded(|writer| {
            writer.state(&mut StateVisitor::start_snapshot(&mut builder))?;
            if builder.complete() {
                return Ok(());
            }
            Err(Error::user(
                "a sink can't have keyed state; keep it in an operator before the sink",
            ))
        })?;
        Ok(builder.into_states())
    }

    /// Saves the committables of all barriers whose output has become durable.
    fn prepare(&mut self) -> Result {
        while let Some(&(barrier, _)) = self.epochs.preparing.front()
            && !self.owes_commit()
        {
            let durable = self.guarded(|writer| match writer.two_phase() {
                Some(phases) => phases.poll_committable(),
                None => Ok(writer.flushed()?.then(Vec::new)),
            })?;
            let Some(committable) = durable.flatten() else {
                return Ok(());
            };

            let state = self.epochs.preparing.pop_front();
            if !committable.is_empty() {
                self.epochs.commits.prepared(barrier.id, committable);
            }

            // Output that is committed by now would only make the snapshot larger.
            self.confirm()?;
            let state = state.map_or_else(Vec::new, |(_, state)| state);
            let image = self.image(barrier.id, state)?;
            self.participant.saved(barrier, image);
        }
        Ok(())
    }

    /// Returns the local files that hold parts of a checkpoint's committables.
    fn files(&mut self, id: CheckpointId) -> Result<Option<IncrementalSnapshot>> {
        let Some(writer) = &mut self.writer else {
            return Ok(None);
        };
        let Epochs { commits, stored, .. } = &self.epochs;
        let covered: Vec<&[u8]> = commits.covered(id).collect();

        let mark = PanicMark::new(&self.name);
        let files = match writer.two_phase() {
            Some(phases) if !covered.is_empty() => phases.files(&covered, stored),
            _ => Ok(None),
        };
        mark.disarm();
        let files = files.map_err(|error| self.named(error))?;

        Ok(files.map(|local| IncrementalSnapshot {
            index: FilesIndex {
                format: FILES.to_owned(),
                entries: local.names().map_or(0, |names| names.len() as u64),
                ..FilesIndex::default()
            },
            local: Local(Some(local)),
            ..IncrementalSnapshot::default()
        }))
    }

    /// Returns the snapshot of the sink: the writer's own `state`, and what is not committed yet.
    fn image(
        &mut self,
        id: CheckpointId,
        state: Vec<StateSnapshot>,
    ) -> Result<Option<OperatorSnapshot>> {
        let files = self.files(id)?;
        let Some(identity) = &self.identity else {
            return Ok(None);
        };

        let mut uncommitted = Opaque(self.epochs.commits.to_save(id));
        let mut builder = SnapshotBuilder::new(identity.max_parallelism);
        StateVisitor::start_snapshot(&mut builder).union(COMMITTABLES, &mut uncommitted)?;
        let mut states = builder.into_states();
        states.extend(files.map(|files| StateSnapshot {
            name: FILES.to_owned(),
            kind: StateKind::Union,
            key_type: String::new(),
            value_type: "bytes".to_owned(),
            data: StateData::Files(files),
        }));

        let is_empty =
            uncommitted.0.is_empty() && state.iter().all(|state| state.data.bytes() == 0);
        states.extend(state);
        Ok((!is_empty).then(|| identity.image(&self.name, Timestamp::MIN, states)))
    }

    /// Commits everything that a complete checkpoint covers.
    fn commit(&mut self, upto: CheckpointId, last: bool) -> Result {
        let covered = self.epochs.commits.completed(upto);
        self.guarded(|writer| {
            let Some(phases) = writer.two_phase() else {
                return Ok(());
            };
            let mut covered = covered.into_iter().peekable();
            while let Some(committable) = covered.next() {
                // The output as a whole is complete only with the very last commit.
                phases.commit(committable, last && covered.peek().is_none())?;
            }
            Ok(())
        })?;

        self.epochs.over |= last;
        self.epochs.asked = Some(upto);
        Ok(())
    }

    /// Removes the committables that the writer has committed. Returns `true` if no commit is left.
    fn confirm(&mut self) -> Result<bool> {
        let progress = self.guarded(|writer| match writer.two_phase() {
            Some(phases) => Ok((phases.committed()?, phases.newly_committed()?)),
            None => Ok((true, 0)),
        })?;
        let (done, count) = progress.unwrap_or((true, 0));

        self.epochs.commits.oldest_committed(count);
        if done && let Some(id) = self.epochs.asked {
            self.epochs.commits.committed(id);
            self.epochs.asked = None;
        }
        Ok(done)
    }
}

impl<T, W: SinkWriter<T>> Collector<T> for SinkStage<T, W> {
    #[inline(always)]
    fn collect(&mut self, at: Timestamp, value: T) -> Result {
        let Some(writer) = &mut self.writer else {
            return Ok(());
        };

        self.written += writer.weight_of(&value);
        let mark = PanicMark::new(&self.name);
        let result = writer.write(at, value);
        mark.disarm();

        result.map_err(|error| self.named(error))
    }

    fn has_room(&self) -> bool {
        self.room()
    }

    fn signal(&mut self, signal: Signal) -> Result {
        Stage::signal(self, signal)
    }
}

impl<T, W: SinkWriter<T>> Stage for SinkStage<T, W> {
    fn each(&mut self, _visit: &mut dyn FnMut(&mut dyn Stage) -> Result) -> Result {
        Ok(())
    }

    fn each_ref(&self, _visit: &mut dyn FnMut(&dyn Stage)) {}

    fn signal(&mut self, signal: Signal) -> Result {
        match signal {
            Signal::EndOfInput => {
                self.ended = true;
                self.guarded(SinkWriter::close).map(drop)
            }
            Signal::Barrier(barrier) => self.barrier(barrier),
            Signal::Watermark(_) | Signal::Idle => Ok(()),
        }
    }

    fn notify(&mut self, notice: Notice) -> Result {
        self.epochs.stored.notify_checkpoint(notice);
        // The output of an aborted checkpoint is committed with the next one.
        if let Notice::Completed { id, last } = notice {
            self.commit(id, last)?;
        }
        Ok(())
    }

    fn turn(&mut self, turn: &mut Turn<'_>) -> Result {
        let now = turn.now;
        if let Some(wake_at) = self.guarded(|writer| writer.turn(now))? {
            turn.wake_at(wake_at);
        }

        if self.owes_commit() {
            self.confirm()?;
            // The commit has a timeout of its own, so the checkpoint needs none meanwhile.
            self.participant.saved_more();
            turn.wake_at(now + FULL_CHECK_INTERVAL);
        }

        self.prepare()?;
        // Ask early, because each checkpoint saves the committables that are not confirmed.
        if self.epochs.asked.is_some() {
            self.confirm()?;
        }

        if self.waits_for_commit() {
            // A commit in progress makes room without another checkpoint.
            if self.epochs.asked.is_none() {
                self.participant.request_checkpoint();
            }
            turn.wake_at(now + FULL_CHECK_INTERVAL);
        }

        let more = self.written - std::mem::replace(&mut self.published, self.written);
        if more > 0 {
            self.stats.records_out.fetch_add(more, Relaxed);
            // An estimate, which leaves out the records' data on the heap.
            let bytes = more * size_of::<T>() as u64;
            self.stats.bytes_out.fetch_add(bytes, Relaxed);
        }
        Ok(())
    }

    fn room(&self) -> bool {
        self.writer.as_ref().is_none_or(SinkWriter::has_room) && !self.waits_for_commit()
    }

    fn obstacle(&self) -> Option<Obstacle> {
        (!self.room()).then(|| Obstacle::Operator(self.name.clone()))
    }

    fn finished(&self) -> bool {
        self.writer.as_ref().is_none_or(|writer| self.ended && writer.closed())
    }

    fn committed(&mut self) -> Result<bool> {
        Ok(self.epochs.over && self.confirm()?)
    }
}
