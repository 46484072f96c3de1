//! Records and watermarks that a user's function has emitted, in order, on their way into the stream.

use serde::de::DeserializeOwned;
use std::collections::VecDeque;
use tidegate_engine::build::OpenContext;
use tidegate_engine::channel::Signal;
use tidegate_engine::checkpoint::codec;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::stage::Collector;
use tidegate_engine::time::Timestamp;

/// A stream element or a position that the function has emitted.
#[derive(Debug)]
pub(crate) enum Emitted<T> {
    Record(Timestamp, T),
    Watermark(Timestamp),
    Idle,
    /// The function can continue from here; only the function knows what these bytes mean.
    Position(Vec<u8>),
}

/// The state of an unfinished function in a checkpoint: subtask, parallelism, last position, and the number of records
/// emitted after that position.
type Saved = (u32, u32, Option<Vec<u8>>, u64);

/// The state that a function starts with.
#[derive(Debug, Default)]
pub(crate) struct RestoredFunction {
    /// The last position that the function set before the checkpoint.
    pub(crate) position: Option<Vec<u8>>,
    /// The number of records after this position that the checkpoint covers.
    skip: u64,
    /// `true` if the function had finished.
    pub(crate) done: bool,
}

impl RestoredFunction {
    /// Restores the state of the subtask that is being opened.
    pub(crate) fn find(context: &OpenContext<'_>, replayable: bool) -> Result<Self> {
        let splits = match context.all_restored_splits() {
            Some(splits) if replayable => splits,
            _ => return Ok(RestoredFunction::default()),
        };

        let saved =
            splits.iter().map(|bytes| codec::decode::<Saved>(bytes)).collect::<Result<Vec<_>>>()?;
        // Each subtask's function reads its own part of the input, which depends on the parallelism.
        if let Some((_, was, ..)) = saved.iter().find(|(_, was, ..)| *was != context.parallelism())
        {
            return Err(Error::user(format_args!(
                "the checkpoint was taken when this source had a parallelism of {was}; a function can't \
                 continue with another one; set it to {was} again"
            )));
        }

        let mine = saved.into_iter().find(|(subtask, ..)| *subtask == context.subtask());
        Ok(match mine {
            Some((_, _, position, skip)) => RestoredFunction { position, skip, done: false },
            // A subtask that had ended saved no position.
            None => RestoredFunction { done: true, ..RestoredFunction::default() },
        })
    }
}

/// Decodes the position that a function set.
pub(crate) fn position_of<P: DeserializeOwned>(position: Option<&Vec<u8>>) -> Result<Option<P>> {
    position.map(|bytes| codec::decode(bytes)).transpose()
}

/// Emits queued elements into the stream. Drops watermarks that go back, and never emits the last one: only the end of
/// the input may do that.
#[derive(Debug)]
pub(crate) struct Emitter<T> {
    pub(crate) queue: VecDeque<Emitted<T>>,
    watermark: Timestamp,
    /// `true` from [`Emitted::Idle`] until the next record or watermark.
    idle: bool,
    position: Option<Vec<u8>>,
    /// The number of records emitted after the position.
    since: u64,
    /// The number of records that will be repeated although the checkpoint covers them.
    skip: u64,
}

impl<T> Default for Emitter<T> {
    fn default() -> Self {
        Emitter {
            queue: VecDeque::new(),
            watermark: Timestamp::MIN,
            idle: false,
            position: None,
            since: 0,
            skip: 0,
        }
    }
}

impl<T> Emitter<T> {
    /// Creates an emitter that continues from a checkpoint.
    pub(crate) fn begin(begin: RestoredFunction) -> Self {
        Emitter { position: begin.position, skip: begin.skip, ..Emitter::default() }
    }

    /// Encodes the function's state for a checkpoint.
    pub(crate) fn save(&self, subtask: u32, parallelism: u32, replayable: bool) -> Result<Vec<u8>> {
        let (position, since) = if replayable {
            // Records that the function has still to repeat are covered by the checkpoint before this one.
            (self.position.clone(), self.since + self.skip)
        } else {
            // Without a repeatable order, a number of records to skip would mean nothing. But saving nothing would mean
            // that the function has finished, if it is replayable after the restore.
            (None, 0)
        };
        let saved: Saved = (subtask, parallelism, position, since);
        codec::encode(&saved)
    }

    /// Describes the function's position for users.
    pub(crate) fn position(&self) -> String {
        let since = self.since + self.skip;
        match self.position {
            Some(_) => format!("{since} records behind its last position"),
            None => format!("{since} records behind its beginning"),
        }
    }

    /// Emits at most `budget` records and the signals between them. Returns the number of records.
    pub(crate) fn emit<C: Collector<T>>(&mut self, budget: usize, out: &mut C) -> Result<usize> {
        let mut records = 0;
        while let Some(emitted) = self.queue.pop_front() {
            if self.idle && matches!(emitted, Emitted::Record(..)) {
                // Ends the idleness: from this record on, watermarks downstream wait for this subtask again.
                self.idle = false;
                out.signal(Signal::Watermark(self.watermark))?;
            }

            match emitted {
                Emitted::Record(..) if self.skip > 0 => {
                    // Skipped records count too, so that the next checkpoint covers them.
                    self.skip -= 1;
                    self.since += 1;
                }
                Emitted::Record(at, value) if records < budget => {
                    records += 1;
                    self.since += 1;
                    out.collect(at, value)?;
                }
                Emitted::Record(..) => {
                    self.queue.push_front(emitted);
                    break;
                }
                Emitted::Watermark(at) => {
                    // `Timestamp::MAX` ends event time, and only the end of the input may do that.
                    let at = at.min(Timestamp(Timestamp::MAX.0 - 1));
                    if at > self.watermark {
                        self.watermark = at;
                        self.idle = false;
                        out.signal(Signal::Watermark(at))?;
                    }
                }
                // The function sets the restored position again.
                Emitted::Position(_) if self.skip > 0 => {}
                Emitted::Position(position) => {
                    self.position = Some(position);
                    self.since = 0;
                    self.skip = 0;
                }
                Emitted::Idle => {
                    self.idle = true;
                    out.signal(Signal::Idle)?;
                }
            }
        }
        Ok(records)
    }
}
