//! A sink whose results the application receives.

use super::AtEnd;
use super::receiver::{Outbox, Receiver};
use std::collections::VecDeque;
use std::sync::Arc;
use tidegate_engine::build::OpenContext;
use tidegate_engine::channel::Record;
use tidegate_engine::checkpoint::{CheckpointId, StateVisitor, codec};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::observe::RecordTap;
use tidegate_engine::sink::{LockContext, OutputLock, Sink, SinkWriter, TwoPhaseCommit};
use tidegate_engine::sync::Mutex;
use tidegate_engine::time::Timestamp;
use tidegate_engine::waker::Waker;

/// A sink whose results the application takes from a [`Receiver`]. The example needs `cargo add tokio`.
///
/// ```
/// use tidegate::app::ChannelSink;
/// use tidegate::prelude::*;
///
/// # tokio::runtime::Builder::new_current_thread().enable_time().build()?.block_on(async {
/// let (sink, mut squares) = ChannelSink::at_once(1000);
/// let env = StreamEnv::with_parallelism(1);
/// env.source("numbers", Values::new([7])).map(|n: u32| n * n).sink("squares", sink);
/// env.start("squares")?;
///
/// assert_eq!(squares.recv().await, Some(49));
/// assert_eq!(squares.recv().await, None);
/// # Ok::<(), Error>(()) })?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct ChannelSink<T> {
    outbox: Arc<Mutex<Outbox<T>>>,
    capacity: usize,
    waits_for_checkpoint: bool,
}

impl<T> ChannelSink<T> {
    /// Creates a sink that passes each result on at once. A subtask reads no more while `capacity` of its results wait.
    ///
    /// Checkpoints hold those results, so no crash loses one. A crash repeats the results since the last checkpoint, and a restart
    /// of the application also those that were waiting then.
    pub fn at_once(capacity: usize) -> (Self, Receiver<T>) {
        ChannelSink::new(capacity, false)
    }

    /// Creates a sink that passes each result on when a checkpoint covers it. A subtask starts one early when it holds `capacity`
    /// results.
    ///
    /// No crash repeats a result, or takes it back. If the process dies, the results that the receiver has not taken are lost.
    pub fn after_checkpoint(capacity: usize) -> (Self, Receiver<T>) {
        ChannelSink::new(capacity, true)
    }

    fn new(capacity: usize, waits_for_checkpoint: bool) -> (Self, Receiver<T>) {
        let outbox = Arc::new(Mutex::new(Outbox::new()));
        let receiver = Receiver(outbox.clone());
        (ChannelSink { outbox, capacity: capacity.max(1), waits_for_checkpoint }, receiver)
    }
}

/// The receiver must not wait for a job that never starts.
impl<T> Drop for ChannelSink<T> {
    fn drop(&mut self) {
        self.outbox.lock().close();
    }
}

impl<T: Record> Sink<T> for ChannelSink<T> {
    type Writer = ChannelWriter<T>;

    fn local_only(&self) -> Option<&'static str> {
        Some(
            "the application's receiver can't reach another one, so pass the results through Kafka",
        )
    }

    fn lock(&self, _: &LockContext<'_>) -> Result<Option<OutputLock>> {
        let outbox = self.outbox.clone();
        outbox.lock().has_job_ended = false;
        Ok(Some(Box::new(AtEnd(move || outbox.lock().close()))))
    }

    fn recover(&self, committables: Option<Vec<Vec<u8>>>) -> Result {
        let mut outbox = self.outbox.lock();
        for committable in committables.unwrap_or_default() {
            let (subtask, checkpoint) = codec::decode(&committable)?;
            outbox.commit(subtask, checkpoint);
        }

        outbox.queues.iter_mut().for_each(|queue| queue.prepared.clear());
        Ok(())
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<ChannelWriter<T>> {
        if self.waits_for_checkpoint && !context.checkpointed() {
            return Err(Error::user(
                "its results wait for a checkpoint, and the job takes none; add .with_checkpoints(..) to the environment, or use \
                 ChannelSink::at_once",
            ));
        }

        Ok(ChannelWriter {
            outbox: self.outbox.clone(),
            subtask: context.subtask() as usize,
            capacity: self.capacity,
            waits_for_checkpoint: self.waits_for_checkpoint,
            waker: context.waker(),
            tap: context.record_tap(),
            written: Vec::new(),
            ready: 0,
            prepared: 0,
            committables: VecDeque::new(),
        })
    }
}

/// Writes the results of one subtask of a [`ChannelSink`].
pub struct ChannelWriter<T> {
    outbox: Arc<Mutex<Outbox<T>>>,
    subtask: usize,
    capacity: usize,
    waits_for_checkpoint: bool,
    waker: Waker,
    tap: RecordTap,
    /// The results that the outbox doesn't have yet.
    written: Vec<T>,
    /// The numbers of this subtask's results in the outbox, at the last look.
    ready: usize,
    prepared: usize,
    committables: VecDeque<Vec<u8>>,
}

impl<T: Record> ChannelWriter<T> {
    /// Passes on the results that need not wait, and counts those in the outbox.
    fn hand_over(&mut self) -> Result {
        let had_room = self.has_room();
        let mut outbox = self.outbox.lock();
        let is_received = outbox.is_received;
        let queue = outbox.queue(self.subtask);
        if !is_received && (!self.written.is_empty() || queue.ready.len() >= self.capacity) {
            return Err(Error::unread(
                "could not pass on a result: its receiver was dropped; keep it until the job has ended",
            ));
        }

        if !self.waits_for_checkpoint {
            queue.ready.extend(self.written.drain(..));
        }
        self.ready = queue.ready.len();
        self.prepared = queue.prepared.iter().map(|(_, results)| results.len()).sum();

        if self.ready >= self.capacity {
            queue.waiting = Some((self.capacity / 2, self.waker.clone()));
        } else if !had_room {
            // The stages before have had their turn without room.
            self.waker.wake();
        }
        if self.ready > 0 {
            outbox.wake_receiver();
        }
        Ok(())
    }
}

impl<T: Record> SinkWriter<T> for ChannelWriter<T> {
    fn write(&mut self, _at: Timestamp, result: T) -> Result {
        self.tap.offer(&result);
        self.written.push(result);
        Ok(())
    }

    fn has_room(&self) -> bool {
        let unsent = if self.waits_for_checkpoint { 0 } else { self.written.len() };
        self.ready + unsent < self.capacity
    }

    fn needs_checkpoint(&self) -> bool {
        self.waits_for_checkpoint && self.written.len() + self.prepared >= self.capacity
    }

    fn turn(&mut self, _now: Timestamp) -> Result<Timestamp> {
        self.hand_over().map(|()| Timestamp::MAX)
    }

    fn flush(&mut self) -> Result {
        self.hand_over()
    }

    fn close(&mut self) -> Result {
        self.hand_over()
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        const NAME: &str = "results";
        let mut outbox = self.outbox.lock();
        let queue = outbox.queue(self.subtask);
        let was_restored = std::mem::replace(&mut queue.is_restored, true);

        if state.loads() {
            let mut restored = Vec::new();
            state.list(NAME, &mut restored)?;
            queue.ready.extend(restored.into_iter().filter(|_| !was_restored));
            return Ok(());
        }
        if self.waits_for_checkpoint {
            return Ok(());
        }

        let mut ready = Vec::from(std::mem::take(&mut queue.ready));
        let saved = state.list(NAME, &mut ready);
        queue.ready = ready.into();
        saved
    }

    fn two_phase(&mut self) -> Option<&mut dyn TwoPhaseCommit> {
        if self.waits_for_checkpoint { Some(self) } else { None }
    }
}

/// A committable only names its results. They stay in the outbox, which outlives the attempts of the job.
impl<T: Record> TwoPhaseCommit for ChannelWriter<T> {
    fn prepare_commit(&mut self, checkpoint: CheckpointId) -> Result {
        if self.written.is_empty() {
            self.committables.push_back(Vec::new());
            return Ok(());
        }

        self.hand_over()?;
        let results = std::mem::take(&mut self.written);
        self.prepared += results.len();
        self.outbox.lock().queue(self.subtask).prepared.push_back((checkpoint, results));
        self.committables.push_back(codec::encode(&(self.subtask, checkpoint))?);
        Ok(())
    }

    fn poll_committable(&mut self) -> Result<Option<Vec<u8>>> {
        Ok(self.committables.pop_front())
    }

    fn commit(&mut self, committable: Vec<u8>, _last: bool) -> Result {
        let (subtask, checkpoint) = codec::decode(&committable)?;
        self.outbox.lock().commit(subtask, checkpoint);
        self.hand_over()
    }

    fn committed(&mut self) -> Result<bool> {
        Ok(true)
    }
}
