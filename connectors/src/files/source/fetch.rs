//! The thread that reads a subtask's splits and hands over blocks of whole records. It reads one split after the other,
//! or follows all of them.

use super::follow::{Follow, Follower};
use super::listing::Listing;
use super::open_file::{OpenFile, Piece};
use super::pattern;
use super::plan::Split;
use super::read_options::ReadOptions;
use super::text::form::Form;
use super::text::line_end::LineEnd;
use crate::files::identity::Identity;
use crossbeam_channel::{Receiver, RecvTimeoutError, Select, Sender, TryRecvError, bounded};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed, Ordering::SeqCst};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::waker::Waker;

/// The most events that wait for the subtask.
const MAX_QUEUED_EVENTS: usize = 4;

/// The split that a block comes from.
#[derive(Clone, Debug)]
pub(crate) struct FileMark {
    pub(crate) path: Arc<Path>,
    pub(crate) name: String,
    pub(crate) header: Vec<u8>,
    /// `true` for a range of a file, in which the line numbers are unknown.
    pub(crate) ranged: bool,
    /// The number of the split in its reader.
    pub(crate) split: usize,
    /// `true` if the header was not read yet.
    pub(crate) provisional: bool,
    pub(crate) line_end: LineEnd,
    pub(crate) form: Form,
}

impl FileMark {
    pub(crate) fn new(path: &Arc<Path>, header: Vec<u8>, ranged: bool, split: usize) -> Self {
        FileMark {
            path: path.clone(),
            name: path.display().to_string(),
            header,
            ranged,
            split,
            provisional: false,
            line_end: LineEnd::default(),
            form: Form::default(),
        }
    }

    /// Sets the conversion of the file.
    pub(crate) fn with_form(mut self, form: Form) -> Self {
        self.form = form;
        self
    }

    /// Sets the end of the file's lines.
    pub(crate) fn with_line_end(mut self, line_end: LineEnd) -> Self {
        self.line_end = line_end;
        self
    }

    /// Marks the header as not read yet.
    pub(crate) fn provisional(mut self) -> Self {
        self.provisional = true;
        self
    }
}

/// Whole records in `bytes[start..end]`. The first one begins at `offset` on `line`.
#[derive(Debug)]
pub(crate) struct Block {
    pub(crate) mark: Arc<FileMark>,
    pub(crate) bytes: Vec<u8>,
    pub(crate) start: usize,
    pub(crate) end: usize,
    pub(crate) line: u64,
    pub(crate) offset: u64,
}

/// A record that was skipped because it is too long.
#[derive(Debug)]
pub(crate) struct Oversized {
    pub(crate) mark: Arc<FileMark>,
    /// The beginning of the record.
    pub(crate) raw: Vec<u8>,
    pub(crate) length: u64,
    pub(crate) line: u64,
    pub(crate) offset: u64,
    /// The line and the offset after the record.
    pub(crate) behind: (u64, u64),
}

/// A message from the thread to its subtask.
pub(crate) enum Event {
    Block(Block),
    Oversized(Oversized),
    /// A new file was found and got this number.
    Found(usize, Split),
    /// The file of this number was renamed, or is identified by more of its bytes.
    Identified(usize, Arc<Path>, Identity),
    /// The split of this number is read to its end. Its file stays known.
    Finished(usize),
    /// The split of this number is read to its end. If its file is found again, it counts as a new one.
    Forgotten(usize),
    /// All followed files are read to their present ends, for the first time.
    CaughtUp,
    Failed(Error),
    End,
}

/// The progress of a subtask in the bytes of its files. Clones count together.
#[derive(Clone, Debug, Default)]
pub(crate) struct Extent {
    read: Arc<AtomicU64>,
    arrived: Arc<AtomicU64>,
    /// The size of all files; `None` if files are followed, or for pipes and devices.
    size: Option<u64>,
}

impl Extent {
    fn new(work: &Work) -> Self {
        let size = if work.follow.is_none() && work.listing.is_none() {
            work.splits.iter().map(Split::size).sum()
        } else {
            None
        };
        Extent { read: Arc::default(), arrived: Arc::default(), size }
    }

    /// Returns `true` if the files are read once, and can be read again.
    pub(crate) fn is_known(&self) -> bool {
        self.size.is_some()
    }

    /// Returns the bytes of records that followed files have got in this attempt, whether they are read or not.
    pub(crate) fn arrived_bytes(&self) -> u64 {
        self.arrived.load(Relaxed)
    }

    /// Returns the number of bytes read and the size of all files.
    pub(crate) fn progress(&self) -> Option<(u64, u64)> {
        let size = self.size?;
        Some((self.read.load(Relaxed).min(size), size))
    }
}

/// The input of a reading thread.
pub(crate) struct Work {
    pub(crate) splits: Vec<Split>,
    pub(crate) options: ReadOptions,
    pub(crate) follow: Option<Follow>,
    /// Takes the place of `follow` for objects.
    pub(crate) listing: Option<Listing>,
}

/// Returns `true` for a pipe or a device, whose bytes can be read only once.
pub(crate) fn is_stream(path: &Path) -> bool {
    std::fs::metadata(path).is_ok_and(|meta| !meta.is_file() && !meta.is_dir())
}

/// A subtask's handle to its reading thread. Dropping the handle stops the thread.
pub(crate) struct Fetcher {
    events: Option<Receiver<Event>>,
    emptied: Option<Sender<Vec<u8>>>,
    is_awaited: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
    /// `true` if dropping the handle waits for the thread: reads of regular files don't block for long.
    joins: bool,
    extent: Extent,
}

impl Fetcher {
    /// Starts the thread.
    pub(crate) fn start(work: Work, waker: Waker) -> Result<Self> {
        let mut followed = work.follow.iter().flat_map(|follow| &follow.inputs.paths);
        let joins = work.listing.is_none()
            && work.splits.iter().all(|split| split.path.is_file())
            && followed.all(|path| !is_stream(path) && !pattern::is_pattern(path));

        let (events_in, events) = bounded(MAX_QUEUED_EVENTS);
        let (emptied, emptied_out) = bounded(MAX_QUEUED_EVENTS + 2);
        let is_awaited = Arc::new(AtomicBool::new(false));
        let extent = Extent::new(&work);
        let thread = Thread {
            read: extent.read.clone(),
            arrived: extent.arrived.clone(),
            events: events_in,
            emptied: emptied_out,
            is_awaited: is_awaited.clone(),
            waker,
        };

        let spawned = thread::Builder::new()
            .name("tidegate-read".into())
            .spawn(move || thread.run(work))
            .map_err(|error| {
                Error::external(format_args!("can't start a thread to read files: {error}"))
            })?;

        Ok(Fetcher {
            events: Some(events),
            emptied: Some(emptied),
            is_awaited,
            thread: Some(spawned),
            joins,
            extent,
        })
    }

    /// Returns the next event. `None` means that the waker will be called.
    pub(crate) fn next(&self) -> Result<Option<Event>> {
        let Some(events) = &self.events else {
            return Ok(Some(Event::End));
        };
        if let Ok(event) = events.try_recv() {
            return Ok(Some(event));
        }

        self.is_awaited.store(true, SeqCst);
        // Try again: the thread may have sent an event just before it could see the flag.
        match events.try_recv() {
            Ok(event) => Ok(Some(event)),
            Err(TryRecvError::Empty) => Ok(None),
            Err(TryRecvError::Disconnected) => Err(Error::internal("the reading thread is gone")),
        }
    }

    /// Returns the thread's progress in its files.
    pub(crate) fn extent(&self) -> &Extent {
        &self.extent
    }

    /// Gives an empty buffer back to the thread.
    pub(crate) fn recycle(&self, buffer: Vec<u8>) {
        if let Some(emptied) = &self.emptied {
            let _ = emptied.try_send(buffer);
        }
    }
}

impl Drop for Fetcher {
    fn drop(&mut self) {
        // The thread may wait at either channel, so both must be closed before the join.
        self.events = None;
        self.emptied = None;
        if let Some(thread) = self.thread.take()
            && (self.joins || thread.is_finished())
        {
            let _ = thread.join();
        }
    }
}

/// The reading thread.
pub(crate) struct Thread {
    pub(super) arrived: Arc<AtomicU64>,
    read: Arc<AtomicU64>,
    events: Sender<Event>,
    emptied: Receiver<Vec<u8>>,
    is_awaited: Arc<AtomicBool>,
    waker: Waker,
}

/// The subtask was dropped.
pub(crate) struct Gone;

impl Thread {
    fn run(self, mut work: Work) {
        let done = match (work.listing.take(), &work.follow) {
            (Some(listing), _) => self.follow_objects(&work, listing),
            (None, Some(follow)) => Follower::new(&self, &work, follow).run(),
            (None, None) => self.read_all(&work.splits, 0, work.options),
        };
        let last = match done {
            Ok(Ok(())) => Event::End,
            Ok(Err(error)) => Event::Failed(error),
            Err(Gone) => return,
        };
        let _ = self.send(last);
    }

    pub(crate) fn send(&self, event: Event) -> Result<(), Gone> {
        self.events.send(event).map_err(|_| Gone)?;
        // `next` sets the flag before it looks again, so one of the two threads notices the other.
        if self.is_awaited.swap(false, SeqCst) {
            self.waker.wake();
        }
        Ok(())
    }

    /// Waits until an event can be sent without blocking. Returns `false` if that takes longer.
    pub(super) fn has_room_within(&self, time: Duration) -> bool {
        let mut select = Select::new();
        select.send(&self.events);
        select.ready_timeout(time).is_ok()
    }

    fn spare(&self) -> Vec<u8> {
        self.emptied.try_recv().unwrap_or_default()
    }

    fn follow_objects(&self, work: &Work, mut listing: Listing) -> Result<Result, Gone> {
        // Objects don't grow.
        let options = ReadOptions { is_followed: false, ..work.options };
        let mut splits = work.splits.clone();
        let mut number = 0;
        let mut is_behind = true;

        loop {
            let read = self.read_all(&splits, number, options)?;
            number += splits.len();
            splits = match read.and_then(|()| listing.find_new()) {
                Ok(found) => found,
                Err(error) => return Ok(Err(error)),
            };

            for (number, split) in (number..).zip(&splits) {
                self.send(Event::Found(number, split.clone()))?;
            }
            if splits.is_empty() {
                self.pause(listing.every, &mut is_behind)?;
            }
        }
    }

    /// Reads splits whose numbers begin at `first`.
    fn read_all(
        &self,
        splits: &[Split],
        first: usize,
        options: ReadOptions,
    ) -> Result<Result, Gone> {
        let mut finished_bytes = 0;
        for (number, split) in (first..).zip(splits) {
            let begin = split.range.map_or(0, |range| range.0);
            let size = split.size().unwrap_or(0);
            let mut file = match self.open(split, number, options)? {
                Ok(file) => file,
                Err(error) => return Ok(Err(error)),
            };

            loop {
                match self.drain_some(&mut file, true)? {
                    Ok(true) => {
                        // The thread may read beyond the end of a range, and the file may have grown.
                        let read = file.position().saturating_sub(begin).min(size);
                        self.read.store(finished_bytes + read, Relaxed);
                    }
                    Ok(false) => break,
                    Err(error) => return Ok(Err(error)),
                }
            }

            finished_bytes += size;
            self.send(Event::Forgotten(number))?;
        }
        Ok(Ok(()))
    }

    /// Opens a split at the position that an earlier attempt reached.
    pub(crate) fn open(
        &self,
        split: &Split,
        number: usize,
        options: ReadOptions,
    ) -> Result<Result<OpenFile>, Gone> {
        let mut file = match OpenFile::open(split, number, options) {
            Ok(file) => file,
            Err(error) => return Ok(Err(error)),
        };

        loop {
            match file.skip_some() {
                Ok(true) if self.is_abandoned() => return Err(Gone),
                Ok(true) => {}
                Ok(false) => return Ok(Ok(file)),
                Err(error) => return Ok(Err(error)),
            }
        }
    }

    /// Returns `true` if the subtask was dropped, which closes the channel of empty buffers.
    fn is_abandoned(&self) -> bool {
        // This may drop a spare buffer, which costs only an allocation.
        matches!(self.emptied.try_recv(), Err(TryRecvError::Disconnected))
    }

    /// Hands over the next piece of a file. Returns `false` if there is none now.
    fn drain_some(&self, file: &mut OpenFile, complete: bool) -> Result<Result<bool>, Gone> {
        match self.next_piece(file, complete) {
            Ok(Some(piece)) => self.send(piece).map(|()| Ok(true)),
            Ok(None) => Ok(Ok(false)),
            Err(error) => Ok(Err(error)),
        }
    }

    /// Returns the next piece of a file; `None` if there is none now.
    pub(crate) fn next_piece(&self, file: &mut OpenFile, complete: bool) -> Result<Option<Event>> {
        Ok(match file.next(complete, &mut || self.spare())? {
            Piece::Block(block) => Some(Event::Block(block)),
            Piece::Oversized(oversized) => Some(Event::Oversized(oversized)),
            Piece::Dry => None,
        })
    }

    /// Waits for new input, and reports the first time that it does. Fails immediately if the subtask is dropped, which closes
    /// the channel of empty buffers.
    pub(crate) fn pause(&self, pause: Duration, is_behind: &mut bool) -> Result<(), Gone> {
        if std::mem::take(is_behind) {
            self.send(Event::CaughtUp)?;
        }

        let until = std::time::Instant::now() + pause;
        loop {
            match self.emptied.recv_deadline(until) {
                Ok(_) => {}
                Err(RecvTimeoutError::Timeout) => return Ok(()),
                Err(RecvTimeoutError::Disconnected) => return Err(Gone),
            }
        }
    }
}
