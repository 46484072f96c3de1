//! Output that waits for its checkpoint: a little in memory, the rest in segments on disk.

use super::committable::{About, Committable, HEADER, Owner};
use super::settings::SinkSettings;
use super::spill::{Closed, Spilled, Spiller};
use crate::kit::advice::MAX_EPOCH_BYTES;
use crate::kit::writer_thread::WriterThread;
use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use tidegate_engine::checkpoint::{CheckpointId, LocalFiles, UploadedFiles};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::memory::prefetch_ahead;
use tidegate_engine::waker::Waker;

/// Segments in memory at a time: one being filled, four waiting to be written, one being written, and two empty
/// ones.
const SEGMENTS: usize = 8;

/// A committable may hold records of 1/256 of the memory limit; more are spilled. Several copies of it exist.
const INLINE_SHARE: usize = 256;

/// Maximum size of epochs that are committed together, in bytes. They queue up while an earlier commit takes long.
const MAX_BATCH_BYTES: u64 = 64 << 20;

/// Maximum number of uncommitted epochs. Each keeps at least one file open.
const MAX_UNCOMMITTED_EPOCHS: usize = 32;

/// Output of one subtask that is not committed yet.
pub(super) struct Staged {
    slot: u32,
    owner: Owner,
    folder: PathBuf,
    waker: Waker,
    max_bytes: u64,
    segment: usize,
    inline: usize,
    /// The latest records.
    buffer: Vec<u8>,
    /// The number of records since the last barrier, and the bytes of them that were spilled.
    records: u64,
    spilled_bytes: u64,
    /// `None` until the output exceeds the memory for the first time.
    spiller: Option<WriterThread>,
    closed: Closed,
    spilled: Spilled,
    prepared: VecDeque<Prepared>,
    committing: Committing,
}

/// Output between two barriers.
enum Prepared {
    Nothing,
    Epoch { about: About, rest: Vec<u8>, spilled: bool },
}

/// Queue of commits.
#[derive(Default)]
struct Committing {
    /// Waiting committables, oldest first, with their resources.
    waiting: VecDeque<(Vec<u8>, Due)>,
    /// The commits that are running.
    under_way: Vec<Due>,
    /// The number of commits that `newly_committed` has not returned yet.
    done: usize,
    /// The bytes of all waiting and running commits.
    bytes: u64,
}

/// Resources of a committable, which are released after the commit.
struct Due {
    bytes: u64,
    segments: Vec<String>,
}

impl Committing {
    fn epochs(&self) -> usize {
        self.waiting.len() + self.under_way.len()
    }
}

impl Staged {
    pub(super) fn new(slot: u32, owner: Owner, settings: &SinkSettings, waker: Waker) -> Self {
        Staged {
            slot,
            owner,
            folder: settings.spill_dir.clone().unwrap_or_else(std::env::temp_dir),
            waker,
            max_bytes: settings.max_epoch_bytes,
            segment: settings.max_epoch_memory / SEGMENTS,
            inline: settings.max_epoch_memory / INLINE_SHARE,
            buffer: Committable::buffer(),
            records: 0,
            spilled_bytes: 0,
            spiller: None,
            closed: Closed::default(),
            spilled: Spilled::default(),
            prepared: VecDeque::new(),
            committing: Committing::default(),
        }
    }

    /// Returns the spilled segments.
    pub(super) fn spilled(&self) -> Spilled {
        self.spilled.clone()
    }

    /// Adds a record. `encode` appends it to the buffer.
    pub(super) fn write(&mut self, encode: impl FnOnce(&mut Vec<u8>) -> Result) -> Result {
        let start = self.buffer.len();
        encode(&mut self.buffer)?;
        prefetch_ahead(&self.buffer[start..]);
        self.records += 1;

        let buffered = self.buffer.len() - HEADER;
        if self.spilled_bytes + buffered as u64 > self.max_bytes {
            return Err(too_much(self.max_bytes));
        }
        if buffered >= self.segment {
            self.spill()?;
        }
        Ok(())
    }

    fn spill(&mut self) -> Result {
        let spiller = match self.spiller.take() {
            Some(spiller) => spiller,
            None => {
                let spiller = Spiller::new(self.folder.clone(), self.closed.clone());
                WriterThread::start(spiller, self.waker.clone())?
            }
        };
        let spiller = self.spiller.insert(spiller);

        let mut fresh = spiller.buffer();
        // This buffer may become a committable, which begins with a header.
        fresh.resize(HEADER, 0);
        self.spilled_bytes += (self.buffer.len() - HEADER) as u64;
        spiller.write(std::mem::replace(&mut self.buffer, fresh))
    }

    /// Returns `true` if there is room for more output, in memory and in the queue of commits.
    pub(super) fn has_room(&self) -> bool {
        let spills = self.spiller.as_ref().is_none_or(WriterThread::has_room);
        let committing = &self.committing;
        spills && committing.epochs() < MAX_UNCOMMITTED_EPOCHS && committing.bytes <= self.max_bytes
    }

    /// Returns `true` if the epoch has half of its largest size. The other half is for the records before the barrier.
    pub(super) fn needs_checkpoint(&self) -> bool {
        self.spilled_bytes + (self.buffer.len() - HEADER) as u64 > self.max_bytes / 2
    }

    /// Continues to spill.
    pub(super) fn pump(&mut self) -> Result {
        self.spiller.as_mut().map_or(Ok(()), WriterThread::pump)
    }

    /// Ends the epoch at a barrier. Returns `true` if it has records.
    pub(super) fn prepare(&mut self, checkpoint: CheckpointId) -> Result<bool> {
        let records = std::mem::take(&mut self.records);
        if records == 0 {
            // The engine expects one answer for each barrier, in their order.
            self.prepared.push_back(Prepared::Nothing);
            return Ok(false);
        }

        if self.buffer.len() - HEADER > self.inline {
            self.spill()?;
        }
        let spilled = std::mem::take(&mut self.spilled_bytes) > 0;
        if spilled && let Some(spiller) = &mut self.spiller {
            spiller.prepare()?;
        }

        self.prepared.push_back(Prepared::Epoch {
            about: About { slot: self.slot, checkpoint: checkpoint.0, owner: self.owner, records },
            rest: std::mem::replace(&mut self.buffer, Committable::buffer()),
            spilled,
        });
        Ok(true)
    }

    /// Returns the oldest committable that was not returned yet, or `None` until all of it is on disk. It is empty
    /// for an epoch without records.
    pub(super) fn prepared(&mut self) -> Result<Option<Vec<u8>>> {
        let waits = matches!(self.prepared.front(), Some(Prepared::Epoch { spilled: true, .. }));
        // The thread's committable is empty. It only tells that the epoch's segments are written.
        if waits
            && let Some(spiller) = &mut self.spiller
            && spiller.poll_committable()?.is_none()
        {
            return Ok(None);
        }

        let (about, rest, spilled) = match self.prepared.pop_front() {
            None => return Ok(None),
            Some(Prepared::Nothing) => return Ok(Some(Vec::new())),
            Some(Prepared::Epoch { about, rest, spilled }) => (about, rest, spilled),
        };
        if !spilled {
            return Ok(Some(Committable::close(rest, about, &[])));
        }

        let epoch = self.closed.lock().pop_front().filter(|epoch| !epoch.is_empty());
        let epoch = epoch.ok_or_else(|| Error::internal("an epoch was spilled without a file"))?;
        let segments = Vec::from_iter(epoch.iter().map(|spilled| spilled.segment));
        let committable = Committable::close(rest, about, &segments);
        self.spilled.add(&about, epoch);
        Ok(Some(committable))
    }

    /// Adds a committable to the queue of commits.
    pub(super) fn commit(&mut self, committable: Vec<u8>) -> Result {
        let decoded = Committable::decode(committable.clone())?;
        let due = Due { bytes: decoded.length(), segments: decoded.segments().collect() };
        self.committing.bytes += due.bytes;
        self.committing.waiting.push_back((committable, due));
        Ok(())
    }

    /// Returns the next committables to commit in one transaction, up to [`MAX_BATCH_BYTES`] bytes.
    pub(super) fn next_batch(&mut self) -> Option<Vec<u8>> {
        let Committing { waiting, under_way, .. } = &mut self.committing;
        let mut batch = Vec::new();
        let mut bytes = 0;
        while let Some((_, due)) = waiting.front() {
            bytes += due.bytes;
            // A single epoch may be larger than `MAX_BATCH_BYTES`; it is committed alone.
            if bytes > MAX_BATCH_BYTES && !batch.is_empty() {
                break;
            }
            if let Some((committable, due)) = waiting.pop_front() {
                Committable::append(&committable, &mut batch);
                under_way.push(due);
            }
        }
        (!batch.is_empty()).then_some(batch)
    }

    /// Releases the resources of the finished commits.
    pub(super) fn batch_committed(&mut self) {
        let committing = &mut self.committing;
        for due in committing.under_way.drain(..) {
            committing.done += 1;
            committing.bytes -= due.bytes;
            self.spilled.remove(due.segments);
        }
    }

    /// Returns `true` if nothing waits to be committed.
    pub(super) fn committed(&self) -> bool {
        self.committing.epochs() == 0
    }

    /// Returns the number of commits since the last call.
    pub(super) fn newly_committed(&mut self) -> usize {
        std::mem::take(&mut self.committing.done)
    }

    /// Returns the files that a checkpoint of these committables needs.
    pub(super) fn files(
        &self,
        committables: &[&[u8]],
        stored: &UploadedFiles,
    ) -> Result<Option<Arc<dyn LocalFiles>>> {
        self.spilled.files(committables, stored)
    }
}

#[cold]
fn too_much(bytes: u64) -> Error {
    Error::user(format_args!(
        "a subtask's output between two checkpoints has more than {bytes} bytes; take checkpoints more often, \
         give the sink more subtasks, or raise {MAX_EPOCH_BYTES}"
    ))
}
