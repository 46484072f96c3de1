//! A thread that does a sink's blocking work, so that the subtask's turns never block. A bounded channel connects them.

use crossbeam_channel::{Receiver, Sender, TrySendError, bounded};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread::{self, JoinHandle};
use tidegate_engine::checkpoint::marks::Step;
use tidegate_engine::error::{Error, Result, catch};
use tidegate_engine::sync::Mutex;
use tidegate_engine::waker::Waker;

/// The most orders that wait in the channel.
const MAX_QUEUED_ORDERS: usize = 4;

/// The work of the thread. All methods may block.
pub(crate) trait BlockingWriter<T = u8>: Send + 'static {
    /// Writes bytes or other items. The caller clears `items` afterwards.
    fn write(&mut self, items: &mut Vec<T>) -> Result;

    /// Finishes the current file; the next item begins a new one.
    fn roll(&mut self) -> Result {
        Ok(())
    }

    /// Takes a step of a reading.
    fn mark(&mut self, _step: Step, _reading: u64) -> Result {
        Ok(())
    }

    /// Makes all items so far survive a crash of this process, and a power failure if the sink promises that.
    fn flush(&mut self) -> Result {
        Ok(())
    }

    /// Makes the items since the last call durable. Returns the committable that makes them visible.
    fn prepare(&mut self) -> Result<Vec<u8>> {
        Ok(Vec::new())
    }

    /// Makes the output of a committable visible. `last` is `true` for the last one of the job.
    fn commit(&mut self, _committable: Vec<u8>, _last: bool) -> Result {
        Ok(())
    }

    /// Finishes the output after the last item.
    fn end(&mut self) -> Result;
}

#[derive(Debug)]
enum Order<T> {
    Write(Vec<T>),
    Roll,
    Mark(Step, u64),
    Flush,
    Prepare,
    Commit(Vec<u8>, bool),
    End,
}

#[derive(Debug, Default)]
struct Shared {
    failed: AtomicBool,
    error: Mutex<Option<Error>>,
    done: AtomicBool,
    /// The number of completed flushes.
    flushed: AtomicU64,
    /// The number of completed commits.
    committed: AtomicU64,
    prepared: Mutex<VecDeque<Vec<u8>>>,
    /// `true` while the subtask waits for room in the channel.
    awaited: AtomicBool,
}

/// A subtask's handle to its writer thread.
///
/// Dropping the handle stops the thread. [`BlockingWriter::end`] is only called after [`WriterThread::end`].
#[derive(Debug)]
pub(crate) struct WriterThread<T = u8> {
    orders: Option<Sender<Order<T>>>,
    emptied: Receiver<Vec<T>>,
    waiting: VecDeque<Order<T>>,
    /// The number of requested flushes.
    flushes: u64,
    /// The number of requested commits.
    commits: u64,
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
    /// `true` if writing may block for ever, as on a pipe whose reader hangs. Dropping the handle must not wait then.
    detached: bool,
}

impl<T: Send + 'static> WriterThread<T> {
    /// Starts the thread. It calls `waker` when it has room again, has completed a request or has failed.
    pub(crate) fn start(writer: impl BlockingWriter<T>, waker: Waker) -> Result<Self> {
        let (orders, orders_out) = bounded(MAX_QUEUED_ORDERS);
        // Besides the waiting buffers, one is being written and one is being filled.
        let (emptied_in, emptied) = bounded(MAX_QUEUED_ORDERS + 2);
        let shared = Arc::new(Shared::default());

        let state = shared.clone();
        let spawned = thread::Builder::new().name("tidegate-write".into()).spawn(move || {
            let mut writer = writer;
            if let Err(error) = catch(|| run(&mut writer, &orders_out, &emptied_in, &state, &waker))
            {
                // Before the flag, because `pump` reads the error as soon as it sees that.
                *state.error.lock() = Some(error);
                state.failed.store(true, SeqCst);
            }

            // Dropping the writer may panic, but its result is already known.
            let _ = catch(|| {
                drop(writer);
                Ok(())
            });
            // The subtask may wait for a request that can't complete any more.
            waker.wake();
        });
        let thread = spawned.map_err(|error| {
            Error::external(format_args!("can't start a thread to write: {error}"))
        })?;

        Ok(WriterThread {
            orders: Some(orders),
            emptied,
            waiting: VecDeque::new(),
            flushes: 0,
            commits: 0,
            shared,
            thread: Some(thread),
            detached: false,
        })
    }

    /// Returns a handle that doesn't wait for the thread when it is dropped.
    pub(crate) fn detached(mut self) -> Self {
        self.detached = true;
        self
    }

    /// Returns a buffer to fill: a recycled one if there is any.
    pub(crate) fn buffer(&self) -> Vec<T> {
        self.emptied.try_recv().unwrap_or_default()
    }

    /// Hands items to the thread.
    pub(crate) fn write(&mut self, items: Vec<T>) -> Result {
        self.order(Order::Write(items))
    }

    /// Requests a flush of all items so far.
    pub(crate) fn flush(&mut self) -> Result {
        self.flushes += 1;
        self.order(Order::Flush)
    }

    /// Returns `true` once all flushes are complete.
    pub(crate) fn flushed(&mut self) -> Result<bool> {
        self.has_flushed(self.flushes)
    }

    /// Returns `true` once the first `flushes` flushes are complete. For a thread that several subtasks share.
    pub(crate) fn has_flushed(&mut self, flushes: u64) -> Result<bool> {
        self.pump()?;
        Ok(self.shared.flushed.load(SeqCst) >= flushes)
    }

    /// Returns the number of requested flushes.
    pub(crate) fn flushes(&self) -> u64 {
        self.flushes
    }

    /// Requests a committable for all items since the last one.
    pub(crate) fn prepare(&mut self) -> Result {
        self.order(Order::Prepare)
    }

    /// Takes the oldest committable that is ready.
    pub(crate) fn poll_committable(&mut self) -> Result<Option<Vec<u8>>> {
        self.pump()?;
        Ok(self.shared.prepared.lock().pop_front())
    }

    /// Requests the commit of a committable.
    pub(crate) fn commit(&mut self, committable: Vec<u8>, last: bool) -> Result {
        self.commits += 1;
        self.order(Order::Commit(committable, last))
    }

    /// Returns `true` once all commits are complete.
    pub(crate) fn committed(&mut self) -> Result<bool> {
        self.pump()?;
        Ok(self.shared.committed.load(SeqCst) == self.commits)
    }

    /// Begins a new file with the next item.
    pub(crate) fn roll(&mut self) -> Result {
        self.order(Order::Roll)
    }

    pub(crate) fn mark(&mut self, step: Step, reading: u64) -> Result {
        self.order(Order::Mark(step, reading))
    }

    /// Requests the end of the output. [`WriterThread::is_done`] returns `true` once it is complete.
    pub(crate) fn end(&mut self) -> Result {
        self.order(Order::End)
    }

    fn order(&mut self, order: Order<T>) -> Result {
        self.waiting.push_back(order);
        self.pump()
    }

    /// Sends waiting orders as long as the channel has room. Returns the thread's error if it has failed.
    pub(crate) fn pump(&mut self) -> Result {
        if self.shared.failed.load(SeqCst) {
            let error = self.shared.error.lock().clone();
            return Err(error.unwrap_or_else(|| Error::internal("the writing thread is gone")));
        }
        let Some(orders) = &self.orders else {
            return Ok(());
        };

        let mut retried = false;
        while let Some(order) = self.waiting.pop_front() {
            match orders.try_send(order) {
                Ok(()) => retried = false,
                // The thread has failed since the check above; the next call returns its error.
                Err(TrySendError::Disconnected(_)) => return Ok(()),
                Err(TrySendError::Full(order)) => {
                    self.waiting.push_front(order);
                    if retried {
                        return Ok(());
                    }
                    // The thread may have made room just before it could see the flag: try once more.
                    self.shared.awaited.store(true, SeqCst);
                    retried = true;
                }
            }
        }
        Ok(())
    }

    /// Returns `true` if no order waits outside the channel.
    pub(crate) fn has_room(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Returns `true` once everything is written, after [`WriterThread::end`].
    pub(crate) fn is_done(&self) -> bool {
        self.shared.done.load(SeqCst)
    }

    /// Ends the output and waits until everything is written. For callers that may block.
    pub(crate) fn finish(&mut self) -> Result {
        if let Some(orders) = self.orders.take() {
            // A failed thread takes no orders, and `pump` returns its error below.
            let _ =
                self.waiting.drain(..).chain([Order::End]).try_for_each(|order| orders.send(order));
        }
        self.join();
        self.pump()
    }
}

impl<T> WriterThread<T> {
    fn join(&mut self) {
        // The thread only ends once all senders of orders were dropped.
        self.orders = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

impl<T> Drop for WriterThread<T> {
    fn drop(&mut self) {
        // The thread still handles the orders in the channel before it ends.
        self.orders = None;
        if !self.detached {
            self.join();
        }
    }
}

fn run<T>(
    writer: &mut impl BlockingWriter<T>,
    orders: &Receiver<Order<T>>,
    emptied: &Sender<Vec<T>>,
    shared: &Shared,
    waker: &Waker,
) -> Result {
    for order in orders {
        // Taking an order made room in the channel.
        if shared.awaited.swap(false, SeqCst) {
            waker.wake();
        }

        match order {
            Order::Write(mut items) => {
                writer.write(&mut items)?;
                items.clear();
                let _ = emptied.try_send(items);
                // No wake for this order: the subtask never waits for a single buffer.
                continue;
            }
            Order::Mark(step, reading) => writer.mark(step, reading)?,
            Order::Roll => {
                writer.roll()?;
                continue;
            }
            Order::Flush => {
                writer.flush()?;
                shared.flushed.fetch_add(1, SeqCst);
            }
            Order::Prepare => {
                let committable = writer.prepare()?;
                shared.prepared.lock().push_back(committable);
            }
            Order::Commit(committable, last) => {
                writer.commit(committable, last)?;
                shared.committed.fetch_add(1, SeqCst);
            }
            Order::End => {
                writer.end()?;
                shared.done.store(true, SeqCst);
            }
        }
        waker.wake();
    }
    Ok(())
}
