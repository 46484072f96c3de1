//! The two halves of a subtask that writes to a store: its turns encode records, and a thread sends them.

use super::batch::{Batch, Entry, Row, Version, keep_last_of_keys};
use super::held::{Held, rows_of};
use super::{Outcome, Store, StoreSink};
use crate::kit::buffered_writer::{BufferedWriter, FillBuffer, ThreadBuffer};
use crate::kit::connect::{Failure, Link};
use crate::kit::dead_letters::BlockingBadRecords;
use crate::kit::writer_thread::{BlockingWriter, WriterThread};
use crossbeam_channel::bounded;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;
use tidegate_engine::build::OpenContext;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::metrics::{Counter, Descriptions};

/// A store answers other clients between two batches, so each should take only milliseconds.
const BATCH_BYTES: usize = 128 << 10;

/// A commit of this size takes about half a second, and the next checkpoint waits for it.
const MAX_HELD_BYTES: u64 = 12 << 20;

/// The copies of held rows that exist at once, on their way through a checkpoint to their commit.
const HELD_COPIES: u64 = 5;

/// The subtask in the versions of restored rows.
const RECOVERY_SUBTASK: u32 = u32::MAX;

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
    let held = (sink.is_committed && context.checkpointed()).then(|| Held::new(budget));
    let limit = held.as_ref().map(|held| held.limit.clone());
    let sender = BatchSender { link, version, answers, held, records: PhantomData };
    let thread = WriterThread::start(sender, context.waker())?;

    let encoder =
        RowEncoder { store: sink.store.clone(), entry: Entry { row: Row::default(), error: None } };
    let writer =
        BufferedWriter::new(encoder, thread).with_tap(context.record_tap()).interrupt_with(open);
    let writer = limit.into_iter().fold(writer, BufferedWriter::limited_by);

    // Without held rows, a barrier only flushes. Such a sink may still resume from a checkpoint that has some.
    Ok(if context.checkpointed() { writer.with_two_phase(|_, _| {}) } else { writer })
}

/// Writes the rows of a restored checkpoint, before any subtask writes a newer one.
pub(super) fn write_restored<T: 'static, S: Store<T>>(
    sink: &StoreSink<S>,
    uid: &str,
    (name, token): (String, u64),
    committables: Vec<Vec<u8>>,
) -> Result {
    let mut sender = BatchSender {
        link: Link::new(&sink.store, sink.outage_timeout),
        version: Version { sink: name, token, subtask: RECOVERY_SUBTASK, number: 0 },
        answers: Answers {
            bad: BlockingBadRecords::for_recovery(&sink.on_error, ACTION, uid)?,
            written: Counter::default(),
        },
        held: None,
        records: PhantomData,
    };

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
    /// `None` if rows are written at once.
    held: Option<Held>,
    records: PhantomData<fn(T)>,
}

impl<T: 'static, S: Store<T>> BatchSender<T, S> {
    fn send(&mut self, rows: Vec<Row>) -> Result {
        if rows.is_empty() {
            return Ok(());
        }
        // The batches that wait when a job is cancelled must not delay its end.
        self.link.client.pause(Duration::ZERO)?;

        self.version.number += 1;
        let mut batch = Batch { rows: rows.into(), version: self.version.clone() };

        self.link.retry("write rows", |link| {
            let sent = batch.clone();
            let outcomes = link.call(move |store, connection| store.write(connection, &sent))?;
            let reason = self.answers.apply(outcomes, &mut batch).map_err(Failure::Final)?;
            reason.map_or(Ok(()), |reason| Err(Error::external(reason).into()))
        })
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
        match &mut self.held {
            Some(held) => held.add(rows),
            None => self.send(rows)?,
        }
        self.answers.bad.flush(&self.link.client)
    }

    fn prepare(&mut self) -> Result<Vec<u8>> {
        self.held.as_mut().map_or(Ok(Vec::new()), Held::prepare)
    }

    fn commit(&mut self, committable: Vec<u8>, _last: bool) -> Result {
        let mut rows = Vec::new();
        let mut bytes = 0;
        for row in rows_of(&committable)? {
            bytes += row.key.len() + row.value.len();
            rows.push(row);
            if bytes >= BATCH_BYTES {
                self.send(std::mem::take(&mut rows))?;
                bytes = 0;
            }
        }
        self.send(rows)?;

        if let Some(held) = &mut self.held {
            held.release(&committable);
        }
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
