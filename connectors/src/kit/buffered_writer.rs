//! The writer of a sink whose destination may block. It fills buffers, and a [`WriterThread`] writes them.
//!
//! A new blocking sink consists of three parts; `socket/sink.rs` is a short example:
//!
//! 1. [`FillBuffer::write`] encodes one record into the buffer, in a turn of the subtask.
//! 2. A `BlockingWriter` writes full buffers to the destination, on the thread.
//! 3. `Sink::open` starts the thread and returns [`BufferedWriter::new`]. If the `BlockingWriter` prepares and commits,
//!    it also calls [`BufferedWriter::with_two_phase`].

use crate::kit::writer_thread::WriterThread;
use crossbeam_channel::Sender;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use tidegate_engine::checkpoint::CheckpointId;
use tidegate_engine::checkpoint::marks::Step;
use tidegate_engine::error::Result;
use tidegate_engine::observe::RecordTap;
use tidegate_engine::sink::{SinkWriter, TwoPhaseCommit};
use tidegate_engine::time::Timestamp;

/// The size at which a buffer of records is full, however few they are.
const MAX_WEIGHED_BYTES: usize = 256 << 10;

/// Encodes records of type `T` into a buffer with items of type `I`: bytes, or the records themselves.
pub trait FillBuffer<T, I = u8>: 'static {
    /// The number of items at which a buffer is full.
    const BUFFER_ITEMS: usize;

    /// Appends a record to the buffer.
    fn write(&mut self, record: T, buffer: &mut ThreadBuffer<I>) -> Result;

    /// Appends the last items.
    fn end_input(&mut self, _items: &mut Vec<I>) {}

    /// Ends a turn of the subtask. Returns the latest time at which it needs another one.
    fn end_turn(&mut self, _now: Timestamp, buffer: &mut ThreadBuffer<I>) -> Result<Timestamp>
    where
        I: Send + 'static,
    {
        buffer.hand_over_if_idle()?;
        Ok(Timestamp::MAX)
    }
}

/// The buffer that a subtask fills, and the thread that writes it.
pub struct ThreadBuffer<I = u8> {
    pub(crate) items: Vec<I>,
    pub(crate) thread: WriterThread<I>,
    pub(crate) tap: RecordTap,
    /// Returns the bytes of an item that is a record. `None` if its type doesn't tell.
    pub(crate) weigh: Option<fn(&I) -> usize>,
}

impl ThreadBuffer {
    /// Appends one record with `encode`, and offers its bytes to the dashboard.
    #[inline]
    pub(crate) fn append<R>(&mut self, encode: impl FnOnce(&mut Vec<u8>) -> R) -> R {
        let start = self.items.len();
        let result = encode(&mut self.items);
        self.tap.offer_bytes(&self.items[start..]);
        result
    }
}

impl<I: Send + 'static> ThreadBuffer<I> {
    /// Hands the items to the thread, even if the buffer isn't full.
    fn hand_over(&mut self) -> Result {
        if self.items.is_empty() {
            return self.thread.pump();
        }
        let full = std::mem::replace(&mut self.items, self.thread.buffer());
        self.thread.write(full)
    }

    /// Hands the items to the thread unless it is busy: larger buffers save messages and system calls.
    fn hand_over_if_idle(&mut self) -> Result {
        if self.thread.has_room() { self.hand_over() } else { self.thread.pump() }
    }

    /// Appends a record, and hands the buffer over early if records are long. It weighs ten of a thousand.
    pub(crate) fn push(&mut self, record: I) -> Result {
        let count = self.items.len() + 1;
        let weigh = self.weigh.filter(|_| count.is_power_of_two());
        let is_full = weigh.is_some_and(|weigh| count * weigh(&record) >= MAX_WEIGHED_BYTES);

        self.items.push(record);
        if is_full { self.hand_over() } else { Ok(()) }
    }

    /// Finishes the current file; the next item begins a new one.
    pub(crate) fn roll(&mut self) -> Result {
        self.hand_over()?;
        self.thread.roll()
    }
}

/// Writes the records of one subtask with a writer thread.
pub struct BufferedWriter<F, I = u8> {
    fill: F,
    /// Runs at each barrier. `None` if the output doesn't take part in two-phase commits.
    at_barrier: Option<fn(&mut F, &mut Vec<I>)>,
    /// Declared before the buffer, so that it is dropped first: dropping the buffer waits for the thread.
    _interrupt: Option<Sender<Infallible>>,
    written: u64,
    limit: RecordLimit,
    pub(crate) buffer: ThreadBuffer<I>,
}

impl<F, I> BufferedWriter<F, I> {
    pub(crate) fn new(fill: F, thread: WriterThread<I>) -> Self {
        BufferedWriter {
            fill,
            at_barrier: None,
            _interrupt: None,
            written: 0,
            limit: RecordLimit::new(u64::MAX),
            buffer: ThreadBuffer {
                items: Vec::new(),
                thread,
                tap: RecordTap::default(),
                weigh: None,
            },
        }
    }

    /// Shows some of the records that [`ThreadBuffer::append`] encodes.
    pub(crate) fn with_tap(mut self, tap: RecordTap) -> Self {
        self.buffer.tap = tap;
        self
    }

    /// Lets the output take part in two-phase commits. `at_barrier` runs before the thread prepares a commit.
    pub(crate) fn with_two_phase(mut self, at_barrier: fn(&mut F, &mut Vec<I>)) -> Self {
        self.at_barrier = Some(at_barrier);
        self
    }

    /// Disconnects a channel when the writer is dropped. The thread can stop waiting for its destination then.
    pub(crate) fn interrupt_with(mut self, interrupt: Sender<Infallible>) -> Self {
        self._interrupt = Some(interrupt);
        self
    }

    /// Lets the writer wait for a checkpoint once it has reached a limit.
    pub(crate) fn limited_by(mut self, limit: RecordLimit) -> Self {
        self.limit = limit;
        self
    }
}

/// The number of records since its start at which a writer waits for a commit. Its thread moves it. Clones share it.
#[derive(Clone)]
pub(crate) struct RecordLimit(Arc<AtomicU64>);

impl RecordLimit {
    pub(crate) fn new(records: u64) -> Self {
        RecordLimit(Arc::new(AtomicU64::new(records)))
    }

    /// Returns `true` if that changes the limit.
    pub(crate) fn set(&self, records: u64) -> bool {
        // The thread calls this for each record, and a store would take the cache line from the subtask.
        self.0.load(Relaxed) != records && self.0.swap(records, Relaxed) != records
    }
}

impl<T: 'static, I: Send + 'static, F: FillBuffer<T, I>> SinkWriter<T> for BufferedWriter<F, I> {
    fn write(&mut self, _at: Timestamp, value: T) -> Result {
        self.written += 1;
        self.fill.write(value, &mut self.buffer)?;
        if self.buffer.items.len() >= F::BUFFER_ITEMS { self.buffer.hand_over() } else { Ok(()) }
    }

    fn has_room(&self) -> bool {
        self.buffer.thread.has_room()
    }

    fn needs_checkpoint(&self) -> bool {
        self.written >= self.limit.0.load(Relaxed)
    }

    fn turn(&mut self, now: Timestamp) -> Result<Timestamp> {
        self.fill.end_turn(now, &mut self.buffer)
    }

    fn flush(&mut self) -> Result {
        self.buffer.hand_over()?;
        self.buffer.thread.flush()
    }

    fn flushed(&mut self) -> Result<bool> {
        self.buffer.thread.flushed()
    }

    fn mark(&mut self, step: Step, reading: u64) -> Result {
        self.buffer.hand_over()?;
        self.buffer.thread.mark(step, reading)
    }

    fn two_phase(&mut self) -> Option<&mut dyn TwoPhaseCommit> {
        if self.at_barrier.is_some() { Some(self) } else { None }
    }

    fn close(&mut self) -> Result {
        self.fill.end_input(&mut self.buffer.items);
        self.buffer.hand_over()?;
        self.buffer.thread.end()
    }

    fn closed(&self) -> bool {
        self.buffer.thread.is_done()
    }
}

impl<F: 'static, I: Send + 'static> TwoPhaseCommit for BufferedWriter<F, I> {
    fn prepare_commit(&mut self, _checkpoint: CheckpointId) -> Result {
        if let Some(at_barrier) = self.at_barrier {
            at_barrier(&mut self.fill, &mut self.buffer.items);
        }
        self.buffer.hand_over()?;
        self.buffer.thread.prepare()
    }

    fn poll_committable(&mut self) -> Result<Option<Vec<u8>>> {
        self.buffer.thread.poll_committable()
    }

    fn commit(&mut self, committable: Vec<u8>, last: bool) -> Result {
        self.buffer.thread.commit(committable, last)
    }

    fn committed(&mut self) -> Result<bool> {
        self.buffer.thread.committed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kit::writer_thread::BlockingWriter;
    use crossbeam_channel::{Receiver, bounded};
    use tidegate_engine::waker::Waker;

    struct Bytes;

    impl FillBuffer<u8> for Bytes {
        const BUFFER_ITEMS: usize = 2;

        fn write(&mut self, record: u8, buffer: &mut ThreadBuffer) -> Result {
            buffer.items.push(record);
            Ok(())
        }
    }

    /// Waits for its destination until the channel is disconnected.
    struct Blocked(Receiver<Infallible>);

    impl BlockingWriter for Blocked {
        fn write(&mut self, _: &mut Vec<u8>) -> Result {
            let _ = self.0.recv();
            Ok(())
        }

        fn end(&mut self) -> Result {
            Ok(())
        }
    }

    #[test]
    fn a_blocked_destination_holds_the_input_back_until_the_writer_is_dropped() {
        let (open, closed) = bounded(0);
        let thread = WriterThread::start(Blocked(closed), Waker::none()).unwrap();
        let mut writer = BufferedWriter::new(Bytes, thread).interrupt_with(open);
        let mut written = 0;
        while SinkWriter::<u8>::has_room(&writer) {
            writer.write(Timestamp::MIN, written).unwrap();
            written += 1;
        }
        assert!(written >= 10, "the queue takes four buffers, but only {written} records fit");
        // Would wait for ever if the thread were joined first.
        drop(writer);
    }
}
