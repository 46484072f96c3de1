//! Encodes records for the current part file, and decides when to begin a new one.

use crate::files::staged::SingleFileState;
use crate::format::text::{Encode, offer_encoded};
use crate::kit::buffered_writer::{BufferedWriter, FillBuffer, ThreadBuffer};
use std::time::Duration;
use tidegate_engine::clock::Clock;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::time::Timestamp;

/// The limits at which a new part begins.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rolling {
    pub(crate) bytes: u64,
    pub(crate) records: u64,
    pub(crate) every: Option<Duration>,
}

/// Returns limits that are never reached.
impl Default for Rolling {
    fn default() -> Self {
        Rolling { bytes: u64::MAX, records: u64::MAX, every: None }
    }
}

/// The current part.
struct RollingFile {
    bytes: u64,
    records: u64,
    /// The time at which the part must be finished.
    due: Timestamp,
}

/// Writes the records of one subtask.
#[cfg(feature = "s3")]
pub type FileWriter<E> = super::bundling::AnyWriter<E>;
/// Writes the records of one subtask.
#[cfg(not(feature = "s3"))]
pub type FileWriter<E> = LocalWriter<E>;

pub(super) type LocalWriter<E> = BufferedWriter<RollingEncoder<E>>;

/// Encodes records, and begins a new part when the current one has reached a limit.
pub struct RollingEncoder<E> {
    encode: E,
    rolling: Rolling,
    clock: Clock,
    current: Option<RollingFile>,
    /// `true` if one file spans all checkpoints.
    single: bool,
}

impl<E> RollingEncoder<E> {
    /// Creates an encoder for a folder of parts.
    pub(crate) fn new(encode: E, rolling: Rolling, clock: Clock) -> Self {
        RollingEncoder { encode, rolling, clock, current: None, single: false }
    }

    /// Creates an encoder for a single file.
    pub(crate) fn single<T>(encode: E, state: SingleFileState, clock: Clock) -> Self
    where
        E: Encode<T>,
    {
        let mut encoder = RollingEncoder::new(encode, Rolling::default(), clock);
        encoder.single = true;

        match state {
            SingleFileState::Finished(_) => return encoder,
            // An empty file still needs its header.
            SingleFileState::New | SingleFileState::GoesOn(0) => encoder.encode.begin(),
            SingleFileState::GoesOn(_) => encoder.encode.go_on(),
        }
        encoder.current = Some(RollingFile { bytes: 0, records: 0, due: Timestamp::MAX });
        encoder
    }

    /// Appends all that a checkpoint covers. The thread finishes the current part, and a single file continues.
    pub(crate) fn at_barrier<T>(&mut self, out: &mut Vec<u8>)
    where
        E: Encode<T>,
    {
        if !self.single {
            self.end_file(out);
        } else if self.current.is_some() {
            self.encode.flush_records(out);
        }
    }

    fn end_file<T>(&mut self, out: &mut Vec<u8>)
    where
        E: Encode<T>,
    {
        if self.current.take().is_some() {
            self.encode.flush_records(out);
            self.encode.end(out);
        }
    }

    #[cold]
    fn roll<T>(&mut self, buffer: &mut ThreadBuffer) -> Result
    where
        E: Encode<T>,
    {
        self.end_file(&mut buffer.items);
        buffer.roll()
    }
}

impl<T: 'static, E: Encode<T>> FillBuffer<T> for RollingEncoder<E> {
    const BUFFER_ITEMS: usize = 128 * 1024;

    fn write(&mut self, record: T, buffer: &mut ThreadBuffer) -> Result {
        let current = match &mut self.current {
            Some(current) => current,
            None => {
                self.encode.begin();
                let due =
                    self.rolling.every.map_or(Timestamp::MAX, |age| self.clock.monotonic() + age);
                self.current.insert(RollingFile { bytes: 0, records: 0, due })
            }
        };

        let before = buffer.items.len();
        self.encode
            .encode(&record, &mut buffer.items)
            .map_err(|reason| Error::user(format_args!("a record can't be written: {reason}")))?;
        offer_encoded(&buffer.tap, &self.encode, &record, &buffer.items[before..]);
        current.bytes += (buffer.items.len() - before) as u64;
        current.records += 1;

        if current.bytes >= self.rolling.bytes || current.records >= self.rolling.records {
            return self.roll(buffer);
        }
        Ok(())
    }

    fn end_input(&mut self, items: &mut Vec<u8>) {
        self.end_file(items);
    }

    /// Rolls a part that has reached its age. Other records stay in the buffer, because readers see whole parts only.
    fn end_turn(&mut self, now: Timestamp, buffer: &mut ThreadBuffer) -> Result<Timestamp> {
        buffer.thread.pump()?;

        let due = self.current.as_ref().map_or(Timestamp::MAX, |current| current.due);
        let monotonic = self.clock.monotonic();
        if due > monotonic {
            return Ok(due.rebased(monotonic, now));
        }

        self.roll(buffer)?;
        Ok(Timestamp::MAX)
    }
}
