//! A thread that does a source's blocking work, so that the subtask's turns never block. A bounded channel connects them.

use super::client::subtask_ended;
use super::late_type::LateType;
use crossbeam_channel::{Receiver, Select, Sender, TryRecvError, bounded, never};
use std::convert::Infallible;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use tidegate_engine::error::{Error, Result, catch};
use tidegate_engine::waker::Waker;

/// The result of asking the thread for its next item.
#[derive(Debug, PartialEq)]
pub enum Received<T> {
    Item(T),
    /// The thread wakes the subtask when it has more.
    Pending,
    End,
}

/// A subtask's handle to its reader thread. Dropping it makes the thread's next `send` or `pause` fail.
pub struct ReaderThread<T> {
    items: Receiver<Result<Received<T>>>,
    is_awaited: Arc<AtomicBool>,
    open: Option<Sender<Infallible>>,
    thread: Option<JoinHandle<()>>,
    is_joined: bool,
}

// Public readers promise these traits. Only the `JoinHandle` lacks them, and only `drop` uses that.
impl<T> UnwindSafe for ReaderThread<T> {}
impl<T> RefUnwindSafe for ReaderThread<T> {}

impl<T: Send + 'static> ReaderThread<T> {
    /// Starts `read` with the caller's [`LateType`]. Its error or panic follows its last item.
    ///
    /// At most `capacity` items wait. That bounds the memory only if `read` limits the bytes of each.
    pub fn start(
        name: &str,
        capacity: usize,
        waker: Waker,
        read: impl FnOnce(Outlet<T>) -> Result + Send + 'static,
    ) -> Result<Self> {
        let (sender, items) = bounded(capacity);
        let (open, closed) = bounded(0);
        let is_awaited = Arc::new(AtomicBool::new(true));
        let outlet = Outlet(Arc::new(Channel {
            items: sender,
            is_awaited: is_awaited.clone(),
            closed,
            waker,
        }));

        let late_type = LateType::current();
        let spawned = thread::Builder::new().name(name.to_owned()).spawn(move || {
            let channel = outlet.0.clone();
            let result = catch(|| late_type.during(|| read(outlet)));
            // This fails only if the subtask has ended.
            let _ = channel.send(result.map(|()| Received::End));
        });
        let thread = spawned.map_err(|error| {
            Error::external(format_args!("could not start the thread '{name}': {error}"))
        })?;

        Ok(ReaderThread {
            items,
            is_awaited,
            open: Some(open),
            thread: Some(thread),
            is_joined: false,
        })
    }
}

impl<T> ReaderThread<T> {
    /// Makes the drop of this handle wait for the thread, which must not block for long.
    pub fn join_on_drop(&mut self) {
        self.is_joined = true;
    }

    pub fn poll(&self) -> Result<Received<T>> {
        // A subtask that has taken the last item may sleep without asking again.
        if self.items.len() <= 1 {
            self.is_awaited.store(true, SeqCst);
        }

        // The thread may have sent an item just before it could see the flag.
        match self.items.try_recv() {
            Ok(received) => received,
            Err(TryRecvError::Empty) => Ok(Received::Pending),
            Err(TryRecvError::Disconnected) => Ok(Received::End),
        }
    }

    /// Returns the number of results that wait for `poll`. The next one wakes the subtask.
    pub fn queued(&self) -> usize {
        self.is_awaited.store(true, SeqCst);
        self.items.len()
    }
}

impl<T> Drop for ReaderThread<T> {
    fn drop(&mut self) {
        // The thread may wait at either channel, so both must be closed before the join.
        self.items = never();
        self.open = None;
        if let Some(thread) = self.thread.take().filter(|_| self.is_joined) {
            let _ = thread.join();
        }
    }
}

/// The thread's end of the channel.
pub struct Outlet<T>(Arc<Channel<T>>);

struct Channel<T> {
    items: Sender<Result<Received<T>>>,
    is_awaited: Arc<AtomicBool>,
    closed: Receiver<Infallible>,
    waker: Waker,
}

impl<T> Channel<T> {
    fn send(&self, result: Result<Received<T>>) -> Result {
        self.items.send(result).map_err(|_| subtask_ended())?;
        if self.is_awaited.swap(false, SeqCst) {
            self.waker.wake();
        }
        Ok(())
    }
}

impl<T> Outlet<T> {
    /// Waits for room, and hands an item to the subtask.
    pub fn send(&self, item: T) -> Result {
        self.0.send(Ok(Received::Item(item)))
    }

    /// Waits until an item can be sent without blocking. Returns `false` if that takes longer.
    pub fn has_room_within(&self, time: Duration) -> bool {
        let mut select = Select::new();
        select.send(&self.0.items);
        select.ready_timeout(time).is_ok()
    }

    /// Waits for a while. Fails as soon as the subtask has ended.
    pub fn pause(&self, time: Duration) -> Result {
        super::client::pause(&self.0.closed, time)
    }

    /// Returns a channel that is disconnected once the subtask has ended.
    pub(crate) fn closed(&self) -> Receiver<Infallible> {
        self.0.closed.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start(read: impl FnOnce(Outlet<u8>) -> Result + Send + 'static) -> ReaderThread<u8> {
        ReaderThread::start("test", 1, Waker::none(), read).unwrap()
    }

    #[test]
    fn a_panic_follows_the_items_as_an_error() {
        let thread = start(|outlet| outlet.send(7).map(|()| panic!("damaged")));
        let polls = std::iter::repeat_with(|| thread.poll());
        let mut results = polls.filter(|result| *result != Ok(Received::Pending));

        assert_eq!(results.next(), Some(Ok(Received::Item(7))));
        assert!(results.next().unwrap().unwrap_err().message().contains("damaged"));
    }

    #[test]
    fn a_drop_ends_each_wait_of_the_thread() {
        let (report, reported) = bounded(1);
        let mut thread = start(move |outlet| {
            let results = [outlet.pause(Duration::MAX), outlet.send(1)];
            report.send(results).map_err(Error::internal)
        });

        thread.join_on_drop();
        drop(thread);
        assert_eq!(reported.try_recv(), Ok([Err(subtask_ended()), Err(subtask_ended())]));
    }
}
