//! Scans all entries of a state as of one moment. A thread reads them, so that no actor waits for the disk.

use super::error::failed;
use super::jobs::Jobs;
use super::layout::ALL_GROUPS;
use super::shards::{Shards, visit_snapshot};
use std::ops::Range;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, sync_channel};
use std::thread::{self, JoinHandle};
use tidegate_engine::checkpoint::backing_store::{Scan, WriteBatch, WriteOp};
use tidegate_engine::error::{Error, Result};

/// Approximate size of a chunk in bytes.
const CHUNK_SIZE: usize = 256 << 10;
/// Chunks that are read ahead.
const CHUNKS_AHEAD: usize = 4;

type Received = Result<WriteBatch>;

/// The result of an attempt to receive a chunk.
enum NextChunk {
    Ready,
    Pending,
    Ended,
}

/// Lets the thread of a scan take its snapshot.
struct Trigger {
    start: SyncSender<Result>,
    /// Closed once the snapshot is taken.
    fixed: Receiver<()>,
}

impl Trigger {
    /// Returns once the snapshot is taken. If `ready` is an error, the scan fails with it instead.
    fn fire(self, ready: Result) {
        // If the thread has ended, the scan reports why.
        drop(self.start.send(ready));
        let _ = self.fixed.recv();
    }
}

/// A running scan of one state.
pub(super) struct ThreadScan {
    chunks: Option<Receiver<Received>>,
    /// Current chunk, and the number of its entries that were visited.
    chunk: WriteBatch,
    visited: usize,
    thread: Option<JoinHandle<()>>,
}

impl ThreadScan {
    /// Starts the scan. Returns once its snapshot is taken, so that later writes do not affect it.
    pub fn begin(shards: &Arc<Shards>) -> Result<Self> {
        ThreadScan::begin_within(shards, ALL_GROUPS)
    }

    /// Starts a scan of some key groups.
    pub fn begin_within(shards: &Arc<Shards>, groups: Range<u32>) -> Result<Self> {
        let (scan, trigger) = ThreadScan::prepare(shards, groups)?;
        trigger.fire(Ok(()));
        Ok(scan)
    }

    /// Starts a scan whose snapshot a background job takes, after it has run `ingest`.
    pub fn begin_after(
        shards: &Arc<Shards>,
        ingest: impl FnOnce(&Shards) -> Result + Send + 'static,
        jobs: &mut Jobs,
    ) -> Result<Self> {
        let (scan, trigger) = ThreadScan::prepare(shards, ALL_GROUPS)?;

        let scanned = shards.clone();
        let work = move || {
            trigger.fire(ingest(&scanned));
            // A failed ingestion only fails this scan: the state log still has the entries.
            Ok(())
        };

        jobs.start(shards.database.path(), work, || {})?;
        Ok(scan)
    }

    /// Starts the thread, which waits for the trigger.
    fn prepare(shards: &Arc<Shards>, groups: Range<u32>) -> Result<(Self, Trigger)> {
        let (send, chunks) = sync_channel(CHUNKS_AHEAD);
        let (start, started) = sync_channel(1);
        let (begun, fixed) = sync_channel(1);

        let scanned = shards.clone();
        let run = move || {
            let started = started
                .recv()
                .map_err(|_| failed("read", scanned.database.path(), "an earlier write has failed"))
                .and_then(|ready| ready);
            if let Err(error) = started.and_then(|()| read(&scanned, groups, begun, &send)) {
                drop(send.send(Err(error)));
            }
        };
        let thread = thread::Builder::new()
            .name("state-scan".to_owned())
            .spawn(run)
            .map_err(|error| failed("start a thread", shards.database.path(), error))?;

        let scan = ThreadScan {
            chunks: Some(chunks),
            chunk: WriteBatch::default(),
            visited: 0,
            thread: Some(thread),
        };
        Ok((scan, Trigger { start, fixed }))
    }

    /// Removes the next entries. They are empty if none are ready, and `None` at the end.
    pub fn take_chunk(&mut self, wait: bool) -> Result<Option<WriteBatch>> {
        match self.receive(wait)? {
            NextChunk::Ready | NextChunk::Pending => Ok(Some(std::mem::take(&mut self.chunk))),
            NextChunk::Ended => Ok(None),
        }
    }

    /// Replaces the current chunk with the next one, if that is ready.
    fn receive(&mut self, wait: bool) -> Result<NextChunk> {
        let Some(chunks) = &self.chunks else {
            return Ok(NextChunk::Ended);
        };

        let received = if wait {
            chunks.recv().map_err(|_| TryRecvError::Disconnected)
        } else {
            chunks.try_recv()
        };

        match received {
            Ok(Ok(chunk)) => {
                self.chunk = chunk;
                self.visited = 0;
                Ok(NextChunk::Ready)
            }
            Ok(Err(error)) => Err(error),
            Err(TryRecvError::Empty) => Ok(NextChunk::Pending),
            // A panic closes the channel, too, and must not look like the end of the entries.
            Err(TryRecvError::Disconnected) => match self.thread.take().map(JoinHandle::join) {
                Some(Err(_)) => Err(Error::internal("the thread that reads state panicked")),
                _ => Ok(NextChunk::Ended),
            },
        }
    }
}

impl Scan for ThreadScan {
    fn wait(&mut self) -> Result {
        if self.visited == self.chunk.len() {
            self.receive(true)?;
        }
        Ok(())
    }

    fn next(
        &mut self,
        budget: usize,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Result,
    ) -> Result<bool> {
        let mut left = budget;
        while left > 0 {
            if self.visited == self.chunk.len() {
                // A caller without a limit expects all entries, so it waits for them.
                match self.receive(budget == usize::MAX)? {
                    NextChunk::Ready => continue,
                    NextChunk::Pending => return Ok(false),
                    NextChunk::Ended => return Ok(true),
                }
            }

            let step = left.min(self.chunk.len() - self.visited);
            for change in self.chunk.iter().skip(self.visited).take(step) {
                if let WriteOp::Put(key, value) = change {
                    visit(key, value)?;
                }
            }
            self.visited += step;
            left -= step;
        }
        Ok(false)
    }
}

impl Drop for ThreadScan {
    fn drop(&mut self) {
        // Closes the channel, so that the thread ends with its next chunk.
        self.chunks = None;
        if let Some(thread) = self.thread.take() {
            drop(thread.join());
        }
    }
}

/// Sends all entries in chunks, until the receiver is dropped.
fn read(
    shards: &Shards,
    groups: Range<u32>,
    begun: SyncSender<()>,
    send: &SyncSender<Received>,
) -> Result {
    let mut changes = WriteBatch::default();
    visit_snapshot(shards, groups, || drop(begun), &mut |key, value| {
        let put = changes.put(|bytes| {
            bytes.extend_from_slice(key);
            let key_end = bytes.len();
            bytes.extend_from_slice(value);
            Ok(key_end)
        });
        put.is_ok()
            && (changes.bytes() < CHUNK_SIZE || send.send(Ok(std::mem::take(&mut changes))).is_ok())
    })?;

    drop(send.send(Ok(changes)));
    Ok(())
}
