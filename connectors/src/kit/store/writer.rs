//! The two halves of a subtask that writes to a store: its turns encode records, and a thread sends them.

use super::batch::{Batch, Entry, Row, Version, keep_last_of_keys};
use super::held::{Epoch, Held};
use super::{Outcome, Store, StoreSink, Sweep};
use crate::kit::advice::READ_AGAIN;
use crate::kit::buffered_writer::{BufferedWriter, FillBuffer, ThreadBuffer};
use crate::kit::connect::{Failure, Link};
use crate::kit::dead_letters::BlockingBadRecords;
use crate::kit::writer_thread::{BlockingWriter, WriterThread};
use crossbeam_channel::bounded;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;
use tidegate_engine::build::OpenContext;
use tidegate_engine::checkpoint::marks::Step;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::metrics::{Counter, Descriptions};

/// A store answers other clients between two batches, so each should take only milliseconds.
const BATCH_BYTES: usize = 128 << 10;

/// A commit of this size takes about half a second, and the next checkpoint waits for it.
const MAX_HELD_BYTES: u64 = 12 << 20;

/// The copies of held rows that exist at once, on their way through a checkpoint to their commit.
const HELD_COPIES: u64 = 5;

const ACTION: &str = "write a record";

pub(crate) const METRICS: Descriptions = &[
    (
        "store.rows",
        "Rows that a store has taken, without those that a later row of their batch replaced.",
    ),
    ("store.silence.seconds", "Seconds for which a store has taken no batch; 0 while it works."),
];

pub(super) fn open<T: 'static, S: Store<T>>(
    sink: &StoreSink<S>,
    version: Version,
    context: &OpenContext<'_>,
) -> Result<BufferedWriter<RowEncoder<S>>> {
    let metrics = context.metrics().add_group("store");
    let silence = metrics.gauge("silence.seconds");
    let (open, closed) = bounded(0);
    let mut link = Link::shown_in(&sink.store, sink.outage_timeout, silence, Some(context.stats()));
    link.end_with(closed);

    let answers = Answers {
        bad: BlockingBadRecords::open(&sink.on_error, ACTION, context)?,
        written: metrics.counter("rows"),
    };
    let budget = (context.buffer_budget() / HELD_COPIES).min(MAX_HELD_BYTES) as usize;
    let mut sender = BatchSender::new(sink, link, version, answers, budget);
    sender.holds_rows = sink.is_committed && context.checkpointed();
    let limit = sender.held.limit.clone();
    let thread = WriterThread::start(sender, context.waker())?;

    let encoder =
        RowEncoder { store: sink.store.clone(), entry: Entry { row: Row::default(), error: None } };
    let writer = BufferedWriter::new(encoder, thread)
        .with_tap(context.record_tap())
        .interrupt_with(open)
        .limited_by(limit);

    // Without held rows, a barrier only flushes. Such a sink may still resume from a checkpoint that has some.
    Ok(if context.checkpointed() { writer.with_two_phase(|_, _| {}) } else { writer })
}

/// Writes the rows of a restored checkpoint, before any subtask writes a newer one.
pub(super) fn write_restored<T: 'static, S: Store<T>>(
    sink: &StoreSink<S>,
    uid: &str,
    version: Version,
    committables: Vec<Vec<u8>>,
) -> Result {
    let link = Link::new(&sink.store, sink.outage_timeout);
    let bad = BlockingBadRecords::for_recovery(&sink.on_error, ACTION, uid)?;
    let answers = Answers { bad, written: Counter::default() };
    let mut sender = BatchSender::new(sink, link, version, answers, 0);

    // Some clients can't close their connection inside of a runtime.
    let write = move || {
        committables.into_iter().try_for_each(|committable| sender.commit(committable, false))
    };
    std::thread::Builder::new()
        .spawn(write)?
        .join()
        .unwrap_or_else(|panic| Err(Error::from_panic(&*panic)))
}

/// Encodes the records of one subtask.
pub struct RowEncoder<S> {
    store: Arc<S>,
    /// Each record reuses its memory.
    entry: Entry,
}

impl<T, S: Store<T>> FillBuffer<T> for RowEncoder<S> {
    const BUFFER_ITEMS: usize = BATCH_BYTES;

    fn write(&mut self, record: T, buffer: &mut ThreadBuffer) -> Result {
        let row = &mut self.entry.row;
        row.key.clear();
        row.value.clear();
        row.is_deletion = false;

        self.entry.error = self.store.encode(&record, row).err();
        buffer.tap.offer_bytes(if row.is_deletion { &row.key } else { &row.value });
        self.entry.append_to(&mut buffer.items);
        Ok(())
    }
}

struct BatchSender<T, S: Store<T>> {
    link: Link<S>,
    version: Version,
    answers: Answers,
    held: Held,
    /// `false` if rows are written at once.
    holds_rows: bool,
    is_owned: bool,
    has_passed_barrier: bool,
    records: PhantomData<fn(T)>,
}

impl<T: 'static, S: Store<T>> BatchSender<T, S> {
    /// Creates a sender that writes rows immediately. `budget` limits the bytes that wait for a checkpoint.
    fn new(
        sink: &StoreSink<S>,
        link: Link<S>,
        version: Version,
        answers: Answers,
        budget: usize,
    ) -> Self {
        BatchSender {
            link,
            version,
            answers,
            held: Held::new(budget),
            holds_rows: false,
            is_owned: sink.is_owned,
            has_passed_barrier: false,
            records: PhantomData,
        }
    }

    /// Writes rows, which a reading may have brought.
    fn send(&mut self, rows: Vec<Row>, reading: Option<u64>) -> Result {
        if rows.is_empty() {
            return Ok(());
        }
        // The batches that wait when a job is cancelled must not delay its end.
        self.link.client.pause(Duration::ZERO)?;

        self.version.number += 1;
        let mut batch = Batch { rows: rows.into(), version: self.version.clone() };

        self.link.retry("write rows", |link| {
            let sent = batch.clone();
            let outcomes = link.call(move |store, connection| {
                // In the other order, a sweep could take a new row for an old one.
                reading.map_or(Ok(()), |reading| store.note(connection, reading, sent.rows()))?;
                store.write(connection, &sent)
            })?;
            let reason = self.answers.apply(outcomes, &mut batch).map_err(Failure::Final)?;
            reason.map_or(Ok(()), |reason| Err(Error::external(reason).into()))
        })
    }

    fn take_step(&mut self, step: Step, reading: u64) -> Result {
        match step {
            Step::Begin => self.link.retry("begin a repair", |link| {
                link.call(move |store, connection| store.begin(connection, reading))
            }),
            // An upgrade may have given the table up. Its source then says what to do.
            Step::Sweep if self.is_owned => self.sweep(reading),
            Step::Sweep | Step::Flush => Ok(()),
            Step::Close => self.link.retry("end a repair", |link| {
                link.call(move |store, connection| store.forget(connection, reading))
            }),
        }
    }

    fn sweep(&mut self, reading: u64) -> Result {
        self.version.number += 1;
        loop {
            self.link.client.pause(Duration::ZERO)?;
            let progress = self.link.retry("delete the keys that the source lacks", |link| {
                let version = self.version.clone();
                link.call(move |store, connection| store.sweep(connection, reading, &version))
            })?;
            match progress {
                Sweep::Unfinished => {}
                Sweep::Done => return Ok(()),
                Sweep::NotesAreGone => break,
            }
        }

        tracing::warn!(
            "{} has lost the notes of a repair, so the keys that the source lacks stay; keep it from evicting keys, and raise {READ_AGAIN}",
            S::SYSTEM
        );
        Ok(())
    }
}

impl<T: 'static, S: Store<T>> BlockingWriter for BatchSender<T, S> {
    fn write(&mut self, buffer: &mut Vec<u8>) -> Result {
        let mut rows = Vec::new();
        let mut rest = &buffer[..];
        while let Some(Entry { row, error }) = Entry::take_from(&mut rest) {
            match error {
                None => rows.push(row),
                Some(reason) => self.answers.reject(&row, &reason)?,
            }
        }

        keep_last_of_keys(&mut rows);
        if self.holds_rows {
            self.held.add(rows);
        } else {
            self.send(rows, self.held.reading())?;
        }
        self.answers.bad.flush(&self.link.client)
    }

    fn mark(&mut self, step: Step, reading: u64) -> Result {
        self.held.mark(step, reading);
        // The other steps wait for their checkpoint, before which other subtasks may still hold rows. A restored reading has
        // begun before: beginning it again would hide that its notes are lost.
        let begins = step == Step::Begin && self.has_passed_barrier;
        if begins { self.take_step(step, reading) } else { Ok(()) }
    }

    fn prepare(&mut self) -> Result<Vec<u8>> {
        self.has_passed_barrier = true;
        self.held.prepare()
    }

    fn commit(&mut self, committable: Vec<u8>, _last: bool) -> Result {
        let mut epoch = Epoch::decode(&committable)?;
        let mut rows = Vec::new();
        let mut bytes = 0;
        for row in epoch.take_rows() {
            bytes += row.key.len() + row.value.len();
            rows.push(row);
            if bytes >= BATCH_BYTES {
                self.send(std::mem::take(&mut rows), epoch.reading)?;
                bytes = 0;
            }
        }
        self.send(rows, epoch.reading)?;

        for (step, reading) in epoch.steps {
            self.take_step(step, reading)?;
        }
        self.held.release(&committable);
        self.answers.bad.flush(&self.link.client)
    }

    fn end(&mut self) -> Result {
        Ok(())
    }
}

/// Counts the rows that are written, and keeps those that are rejected.
struct Answers {
    bad: BlockingBadRecords,
    written: Counter,
}

impl Answers {
    /// Leaves only the rows in a batch that need another try. Returns the reason of one, if there is any.
    fn apply(&mut self, outcomes: Vec<Outcome>, batch: &mut Batch) -> Result<Option<String>> {
        if outcomes.len() != batch.rows.len() {
            return Err(Error::user(format_args!(
                "could not write {} rows: the store's `write` returns {} outcomes; return one for each row",
                batch.rows.len(),
                outcomes.len()
            )));
        }

        let mut written = 0;
        let mut unwritten = Vec::new();
        let mut last_reason = None;
        for (row, outcome) in batch.rows.iter().zip(outcomes) {
            match outcome {
                Outcome::Written => written += 1,
                Outcome::Rejected(reason) => self.reject(row, &reason)?,
                Outcome::Again(reason) => {
                    unwritten.push(row.clone());
                    last_reason = Some(reason);
                }
            }
        }

        self.written.add(written);
        batch.rows = unwritten.into();
        Ok(last_reason)
    }

    fn reject(&mut self, row: &Row, reason: &str) -> Result {
        let change = if row.is_deletion { "the deletion of " } else { "" };
        let position = format!("{change}the key {}", String::from_utf8_lossy(&row.key));
        self.bad.add(reason, &row.value, &position)
    }
}
