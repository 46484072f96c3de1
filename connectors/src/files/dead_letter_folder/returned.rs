//! The operator that lets marked letters into the stream again, upstream of the operators that gave them up.

use super::marks::{Marks, Refused, id_of};
use super::stored::{Again, take_again};
use crate::kit::reader_thread::{Outlet, ReaderThread, Received};
use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, unbounded};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::io::BufRead;
use std::marker::PhantomData;
use std::path::PathBuf;
use std::time::Duration;
use tidegate_engine::build::OpenContext;
use tidegate_engine::channel::{Record, Signal};
use tidegate_engine::checkpoint::{CheckpointId, StateVisitor};
use tidegate_engine::error::{Error, OriginMark, Result};
use tidegate_engine::operator::{Operator, Progress};
use tidegate_engine::origin::RecordOrigin;
use tidegate_engine::stage::Collector;
use tidegate_engine::time::Timestamp;
use tidegate_engine::waker::Waker;

/// Interval at which the thread looks for new marks.
const MARKS_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The most letters in a chunk. A turn emits one chunk.
const CHUNK_LETTERS: usize = 256;

/// The position after the last letter that was taken.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    /// The number of a file of marks.
    file: u64,
    /// The lines of this file that were taken.
    lines: u64,
}

/// An order for the thread.
enum Order {
    /// Reads from this position on.
    Start(Position),
    /// Files before this number are covered by a complete checkpoint.
    Taken(u64),
    /// Reads all letters that are marked now, and then reports [`Event::End`].
    End,
}

/// Marked letters that were read together. Those that could not be read back are left out.
struct Chunk<T> {
    /// Each letter with the position after it.
    letters: VecDeque<(Position, Again<T>)>,
    /// The position after all of them.
    end: Position,
}

enum Event<T> {
    Letters(Chunk<T>),
    End,
}

/// Forwards records and adds marked letters, which only the first subtask reads.
pub struct Returned<T> {
    folder: PathBuf,
    reader: Option<Reader<T>>,
    waker: Waker,
    origin: RecordOrigin,
    /// The letters that are not emitted yet.
    chunk: Chunk<T>,
    position: Position,
    /// The positions in checkpoints that are not known to be complete.
    saved: VecDeque<(CheckpointId, Position)>,
    checkpoint: CheckpointId,
    is_checkpointed: bool,
    /// `true` once the thread reads.
    is_started: bool,
    /// `true` if this turn has emitted its share.
    has_emitted: bool,
    /// `true` while the end of the input waits for the last letters.
    is_ending: bool,
    record: PhantomData<fn() -> T>,
}

const FIRST: Position = Position { file: 1, lines: 0 };

impl<T> Returned<T> {
    pub(super) fn new(folder: PathBuf) -> Self {
        Returned {
            folder,
            reader: None,
            waker: Waker::none(),
            origin: RecordOrigin::default(),
            chunk: Chunk { letters: VecDeque::new(), end: FIRST },
            position: FIRST,
            saved: VecDeque::new(),
            checkpoint: CheckpointId::default(),
            is_checkpointed: false,
            is_started: false,
            has_emitted: false,
            is_ending: false,
            record: PhantomData,
        }
    }
}

impl<T> Clone for Returned<T> {
    fn clone(&self) -> Self {
        Returned::new(self.folder.clone())
    }
}

impl<T: Record> Returned<T> {
    /// Emits the letters of one chunk, as far as there is room. Returns `true` once the thread has reported its end.
    fn emit<C: Collector<T>>(&mut self, out: &mut C) -> Result<bool> {
        let Some(reader) = &self.reader else {
            return Ok(true);
        };
        if self.chunk.letters.is_empty() {
            match reader.events.poll()? {
                Received::Item(Event::Letters(chunk)) => self.chunk = chunk,
                Received::Item(Event::End) | Received::End => return Ok(true),
                Received::Pending => return Ok(false),
            }
        }

        while out.has_room()
            && let Some((end, (at, record, origin))) = self.chunk.letters.pop_front()
        {
            let describe = || self.origin.describe().unwrap_or_default();
            self.origin.with(origin, || {
                let mark = OriginMark(describe);
                let result = out.collect(at, record);
                mark.disarm();
                result.map_err(|error| error.on_record(describe))
            })?;
            self.position = end;
        }

        if self.chunk.letters.is_empty() {
            self.position = self.chunk.end;
            if !self.is_checkpointed {
                reader.order(Order::Taken(self.position.file));
            }
        }
        Ok(false)
    }
}

impl<T: Record> Operator<T> for Returned<T> {
    type Out = T;

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        if context.subtask() != 0 {
            return Ok(());
        }

        let marks = Marks::of(&self.folder);
        let first = marks.first_untaken().map_err(|error| {
            let folder = self.folder.display();
            let why = format_args!("can't read the marked dead letters in {folder}: {error}");
            Error::file(&error, why)
        })?;

        self.position.file = first;
        self.is_checkpointed = context.checkpointed();
        self.origin = context.origin();
        self.waker = context.waker();
        self.reader = Some(Reader::start(marks, context.waker())?);
        Ok(())
    }

    #[inline(always)]
    fn process<C: Collector<T>>(&mut self, at: Timestamp, value: T, out: &mut C) -> Result {
        out.collect(at, value)
    }

    fn watermark<C: Collector<T>>(&mut self, at: Timestamp, _: &mut C) -> Result<Progress> {
        match &self.reader {
            Some(reader) if at == Timestamp::MAX => {
                reader.order(Order::End);
                self.is_ending = true;
                Ok(Progress::Suspended)
            }
            _ => Ok(Progress::Forward),
        }
    }

    fn resume<C: Collector<T>>(&mut self, out: &mut C) -> Result<Progress> {
        if !self.emit(out)? {
            return Ok(Progress::Suspended);
        }
        self.is_ending = false;
        Ok(Progress::Forward)
    }

    fn turn(&mut self, _: Timestamp) -> Option<Signal> {
        self.has_emitted = false;
        if !self.is_started
            && let Some(reader) = &self.reader
        {
            // Not in `open`: a restored position is only loaded after it.
            reader.order(Order::Start(self.position));
            self.is_started = true;
        }
        None
    }

    fn awaits(&self) -> bool {
        // The thread wakes the subtask once for events that arrive together, so the next turn must take the others.
        let is_drained =
            |reader: &Reader<T>| reader.events.queued() == 0 && self.chunk.letters.is_empty();
        self.is_ending && self.reader.as_ref().is_some_and(is_drained)
    }

    fn next_timer(&self) -> Option<Timestamp> {
        if self.has_emitted {
            return None;
        }

        let reader = self.reader.as_ref()?;
        let has_more = !self.chunk.letters.is_empty() || reader.events.queued() > 0;
        (has_more && !self.is_ending).then_some(Timestamp::MIN)
    }

    fn timer<C: Collector<T>>(&mut self, _: Timestamp, out: &mut C) -> Result {
        self.emit(out)?;
        // The rest follows in the next turn, so that a long list doesn't hold up barriers.
        self.has_emitted = true;
        self.waker.wake();
        Ok(())
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        // Other subtasks read no letters, so they have no position.
        let is_saved = self.reader.is_some() && !state.loads();
        let mut positions: Vec<Position> = is_saved.then_some(self.position).into_iter().collect();
        state.union("marked letters", &mut positions)?;

        if state.loads() {
            self.position = positions.into_iter().max().unwrap_or(self.position);
        } else if is_saved {
            self.saved.push_back((self.checkpoint, self.position));
        }
        Ok(())
    }

    fn begin_checkpoint(&mut self, checkpoint: CheckpointId) {
        self.checkpoint = checkpoint;
    }

    fn completed(&mut self, checkpoint: CheckpointId) -> Result {
        while let Some((_, position)) = self.saved.pop_front_if(|(id, _)| *id <= checkpoint) {
            if let Some(reader) = &self.reader {
                reader.order(Order::Taken(position.file));
            }
        }
        Ok(())
    }
}

/// A thread that reads marked letters, as files may block.
struct Reader<T> {
    /// Declared first, so that it is closed before the thread is joined. The thread still handles the orders that it has.
    orders: Sender<Order>,
    events: ReaderThread<Event<T>>,
}

impl<T: Record> Reader<T> {
    fn start(marks: Marks, waker: Waker) -> Result<Self> {
        let (orders, received) = unbounded();
        let read = move |outlet| Reading { marks, outlet }.run(&received);

        let mut events = ReaderThread::start("tidegate-letters", 2, waker, read)?;
        events.join_on_drop();
        Ok(Reader { orders, events })
    }
}

impl<T> Reader<T> {
    fn order(&self, order: Order) {
        // A thread that has ended has reported why.
        let _ = self.orders.send(order);
    }
}

struct Reading<T> {
    marks: Marks,
    outlet: Outlet<Event<T>>,
}

impl<T: Record> Reading<T> {
    fn report(&mut self, event: Event<T>) {
        // After the end of the subtask, its last orders still count.
        let _ = self.outlet.send(event);
    }

    fn run(&mut self, orders: &Receiver<Order>) -> Result {
        let mut next = None;
        let mut is_ending = false;
        loop {
            if let Some(position) = next {
                next = Some(self.read_all(position)?);
                if std::mem::take(&mut is_ending) {
                    self.report(Event::End);
                }
            }

            match orders.recv_timeout(MARKS_POLL_INTERVAL) {
                Ok(Order::Start(position)) => next = Some(position),
                Ok(Order::End) => is_ending = true,
                Ok(Order::Taken(file)) => self.marks.take_until(file)?,
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
            }
        }
    }

    /// Reads all files from a position on. Returns the position after them.
    fn read_all(&mut self, mut next: Position) -> Result<Position> {
        while let Some(mut file) = self.marks.open(next.file)? {
            let mut letters = VecDeque::new();
            let mut refused = Vec::new();
            let mut line = Vec::new();
            let mut end = Position { lines: 0, ..next };
            while file.read_until(b'\n', &mut line)? > 0 {
                end.lines += 1;
                match take_again(&line) {
                    Ok(letter) if end > next => letters.push_back((end, letter)),
                    Ok(_) => {}
                    Err(reason) => refused.push(Refused { id: id_of(&line), reason }),
                }
                line.clear();
                if letters.len() == CHUNK_LETTERS {
                    let chunk = Chunk { letters: std::mem::take(&mut letters), end };
                    self.report(Event::Letters(chunk));
                }
            }

            if !refused.is_empty() {
                let count = refused.len();
                let reason = &refused[0].reason;
                tracing::error!(
                    "{count} marked dead letters can't be read back, and stay where they are: {reason}"
                );
                self.marks.refuse(next.file, &refused)?;
            }

            next = Position { file: next.file + 1, lines: 0 };
            self.report(Event::Letters(Chunk { letters, end: next }));
        }
        Ok(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidegate_engine::testing::Collected;

    /// Returns an operator whose thread has read a marked letter and the end of the input. The subtask was not woken yet.
    fn with_letter_and_end(folder: &std::path::Path) -> Returned<u64> {
        let marks = Marks::of(folder);
        let letter = b"{\"id\":\"7f\",\"record\":4}\n";
        marks.add(letter).expect("a folder takes a file");
        let (wake, woken) = unbounded();
        let waker = Waker::new(move || {
            let _ = wake.send(());
        });
        let mut operator = Returned::new(folder.to_owned());
        operator.reader = Some(Reader::start(marks, waker).expect("a thread starts"));
        operator.turn(Timestamp(0));
        let held = operator.watermark(Timestamp::MAX, &mut Collected::default());
        assert!(matches!(held, Ok(Progress::Suspended)));
        while operator.reader.as_ref().is_some_and(|it| it.events.queued() < 2) {
            woken.recv_timeout(Duration::from_secs(20)).expect("the letter and the end");
        }
        operator
    }

    #[test]
    fn one_wake_up_is_enough_for_letters_and_the_end_of_the_input() {
        let folder = tempfile::tempdir().expect("a folder");
        let mut operator = with_letter_and_end(folder.path());
        let mut out = Collected::default();
        while let Progress::Suspended = operator.resume(&mut out).expect("it reads the letter") {
            assert!(!operator.awaits(), "the subtask sleeps, and nothing will wake it for the end");
        }
    }
}
