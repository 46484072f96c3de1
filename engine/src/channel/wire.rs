//! The encoding of batches that go to another process.
//!
//! A frame consists of records, a trailer, and the trailer's length. A record consists of its event time, key hash and
//! value. The format is bincode's with integers of a fixed width, which encode twice as fast as the shorter ones in
//! checkpoints. A reader and a writer of our own take a third of bincode's time for small records.
//!
//! Records are encoded and decoded in place, in spans that each fit into one segment. Only a record that crosses the end
//! of a segment is copied; it forms its own span.

mod encoded;
mod frame_buffer;
mod reader;
#[cfg(test)]
mod tests;
mod writer;

pub use encoded::EncodedBatch;
pub use frame_buffer::FrameBuffer;

use super::{AnyBatch, Batch, Record, Signal, StreamRecord};
use crate::checkpoint::{AlignmentType, Barrier, BarrierKind, CheckpointId};
use crate::error::{Error, Result};
use crate::time::Timestamp;
use bincode::enc::write::SizeWriter;
use reader::Reader;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::any::type_name;
use std::marker::PhantomData;
use std::ops::Range;
use writer::{Unwritable, Writer};

/// The size at which a batch continues in another frame, in bytes.
pub const FRAME_BYTES: usize = 1 << 20;

/// The maximum size of a record, in bytes.
pub const LONGEST_RECORD: usize = 64 << 20;

/// The bytes of a record's event time and hash: no record takes fewer.
const LEAST_RECORD: usize = 16;

/// The most bytes that a trailer and its length take, without the spans.
const TRAILER_BYTES: usize = 128;

/// The most bytes that one segment adds to the trailer: a span inside it, and a span that crosses its end.
const SPAN_BYTES_PER_SEGMENT: usize = 2 * size_of::<RecordSpan>();

/// The first size of the buffer for a value that is encoded outside of a segment.
const MIN_SCRATCH_BYTES: usize = 256;

/// Encodes the batches of one edge, whose type only the two ends know.
pub trait Wire: Send + Sync {
    /// Moves records from the front of `batch` into the empty `frame`. The signals come with the last record. The frame
    /// has at most `max_bytes`, unless its only record needs more. [`EncodedBatch`] reads it.
    fn encode(&self, batch: &mut AnyBatch, frame: &mut FrameBuffer, max_bytes: usize) -> Result;

    /// Fails if records of this type can't be read back, as far as the type alone tells.
    fn check(&self) -> Result;
}

/// Returns the encoding of batches of `T`.
pub fn wire<T: Record>() -> &'static dyn Wire {
    // The compiler promotes this constant expression to a static.
    &BatchWire::<T>(PhantomData)
}

struct BatchWire<T>(PhantomData<fn() -> T>);

/// A barrier with its [`AlignmentType`], which checkpoints leave out.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct WireBarrier(CheckpointId, BarrierKind, AlignmentType);

impl From<Barrier> for WireBarrier {
    fn from(Barrier { id, kind, alignment }: Barrier) -> Self {
        WireBarrier(id, kind, alignment)
    }
}

impl From<WireBarrier> for Barrier {
    fn from(WireBarrier(id, kind, alignment): WireBarrier) -> Self {
        Barrier { id, kind, alignment }
    }
}

#[derive(Serialize, Deserialize)]
enum WireSignal {
    Watermark(Timestamp),
    Idle,
    Barrier(WireBarrier),
    EndOfInput,
}

impl From<Signal> for WireSignal {
    fn from(signal: Signal) -> Self {
        match signal {
            Signal::Watermark(at) => WireSignal::Watermark(at),
            Signal::Idle => WireSignal::Idle,
            Signal::Barrier(barrier) => WireSignal::Barrier(barrier.into()),
            Signal::EndOfInput => WireSignal::EndOfInput,
        }
    }
}

impl From<WireSignal> for Signal {
    fn from(signal: WireSignal) -> Self {
        match signal {
            WireSignal::Watermark(at) => Signal::Watermark(at),
            WireSignal::Idle => Signal::Idle,
            WireSignal::Barrier(barrier) => Signal::Barrier(barrier.into()),
            WireSignal::EndOfInput => Signal::EndOfInput,
        }
    }
}

/// Records that follow each other in a frame.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct RecordSpan {
    records: u32,
    bytes: u32,
}

/// The end of a frame.
#[derive(Serialize, Deserialize)]
struct Trailer {
    /// The spans that precede the trailer, in order.
    spans: Vec<RecordSpan>,
    starved: bool,
    cost: u32,
    signals: Vec<WireSignal>,
}

impl Trailer {
    /// Appends the trailer and its length.
    fn write(&self, frame: &mut FrameBuffer) -> Result {
        let mut scratch = Vec::new();
        let bytes = put_alone("a trailer", &mut scratch, |room| {
            let capacity = room.len();
            let mut writer = Writer(room);
            self.serialize(&mut writer).map(|()| capacity - writer.0.len())
        })?;

        frame.extend(bytes);
        frame.extend(&(bytes.len() as u32).to_le_bytes());
        Ok(())
    }
}

/// The records that were written, their bytes, and the reason why the next one was not.
type Written = (usize, usize, Result<(), Unwritable>);

/// Writes as many records as fit into `room`.
#[inline(never)]
fn put_records<T: Serialize>(records: &[StreamRecord<T>], room: &mut [u8]) -> Written {
    let capacity = room.len();
    let mut writer = Writer(room);
    for (count, record) in records.iter().enumerate() {
        let end = capacity - writer.0.len();
        if let Err(reason) = put_record(record, &mut writer) {
            return (count, end, Err(reason));
        }
    }
    (records.len(), capacity - writer.0.len(), Ok(()))
}

#[inline(always)]
fn put_record<T: Serialize>(
    record: &StreamRecord<T>,
    writer: &mut Writer<'_>,
) -> Result<(), Unwritable> {
    writer.array(record.at.0.to_le_bytes())?;
    writer.array(record.hash.to_le_bytes())?;
    record.value.serialize(writer)
}

/// Moves the first of `count` records into `frame`, and returns their spans. `put` writes a range of the records.
fn fill_frame(
    type_name: &str,
    count: usize,
    put: &dyn Fn(Range<usize>, &mut [u8]) -> Written,
    frame: &mut FrameBuffer,
    max_bytes: usize,
) -> Result<Vec<RecordSpan>> {
    let segments = max_bytes.div_ceil(frame.segment_bytes());
    let limit = max_bytes.saturating_sub(TRAILER_BYTES + segments * SPAN_BYTES_PER_SEGMENT);

    let mut spans = Vec::new();
    let mut scratch = Vec::new();
    let mut next = 0;
    let mut add_span = |records: usize, bytes: usize| {
        let (records, bytes) = (records as u32, bytes as u32);
        spans.extend((records > 0).then_some(RecordSpan { records, bytes }));
    };

    while next < count && (next == 0 || frame.len() < limit) {
        // Encode in place as many records as fit into the current segment.
        let allowed = limit - frame.len();
        let room = frame.room();
        let allowed = allowed.min(room.len());
        let (records, bytes, result) = put(next..count, &mut room[..allowed]);
        frame.advance(bytes);
        add_span(records, bytes);
        next += records;
        if result.is_ok() {
            break;
        }

        // The next record failed in place, so it is encoded apart and copied. Only the first may exceed the limit.
        let record = put_alone(type_name, &mut scratch, |room| {
            let (_, bytes, result) = put(next..next + 1, room);
            result.map(|()| bytes)
        })?;
        if next > 0 && frame.len() + record.len() > limit {
            break;
        }
        frame.extend(record);
        add_span(1, record.len());
        next += 1;
    }

    Ok(spans)
}

/// Encodes one value into `scratch`, which grows until it fits. `put` returns the length of the value.
fn put_alone<'a>(
    type_name: &str,
    scratch: &'a mut Vec<u8>,
    put: impl Fn(&mut [u8]) -> Result<usize, Unwritable>,
) -> Result<&'a [u8]> {
    const MAX_BYTES: usize = LONGEST_RECORD + LEAST_RECORD;

    loop {
        match put(scratch) {
            Ok(length) => return Ok(&scratch[..length]),
            Err(reason) if reason.is_final() => {
                return Err(Error::user(format_args!(
                    "could not encode a record of type {type_name}: {reason}"
                )));
            }
            Err(_) if scratch.len() >= MAX_BYTES => {
                return Err(Error::user(format_args!(
                    "could not send a record of type {type_name}: it takes more than {LONGEST_RECORD} bytes"
                )));
            }
            Err(_) => *scratch = vec![0; (4 * scratch.len()).clamp(MIN_SCRATCH_BYTES, MAX_BYTES)],
        }
    }
}

/// Reads a value from the front of `bytes`, and removes its bytes.
#[inline(always)]
fn read_value<T: DeserializeOwned>(bytes: &mut &[u8]) -> Result<T> {
    let mut reader = Reader(bytes);
    match T::deserialize(&mut reader) {
        Ok(value) => {
            *bytes = reader.0;
            Ok(value)
        }
        Err(error) => Err(unreadable::<T>(&error)),
    }
}

#[cold]
fn unreadable<T>(error: &dyn std::fmt::Display) -> Error {
    Error::user(format_args!(
        "could not read back a record of type {}: {error}; records that go to another process can't have serde's \
         `flatten`, `untagged`, `tag` or `skip_serializing_if`, nor hold a `serde_json::Value`",
        type_name::<T>()
    ))
}

/// Returns the bytes that a record takes on its way to another process; 0 if it can't be encoded.
pub fn encoded_size<T: Serialize>(value: &T) -> usize {
    let mut size = SizeWriter::default();
    let config = bincode::config::standard().with_fixed_int_encoding();
    match bincode::serde::encode_into_writer(value, &mut size, config) {
        Ok(()) => size.bytes_written,
        Err(_) => 0,
    }
}

fn damaged(reason: &str) -> Error {
    Error::internal(format_args!("damaged frame: {reason}"))
}

impl<T: Record> Wire for BatchWire<T> {
    fn encode(&self, batch: &mut AnyBatch, frame: &mut FrameBuffer, max_bytes: usize) -> Result {
        let batch =
            batch.downcast_mut::<Batch<T>>().ok_or_else(|| Error::internal("a foreign batch"))?;

        let all = batch.records.len();
        let put = |range, room: &mut [u8]| put_records(&batch.records[range], room);
        let spans = fill_frame(type_name::<T>(), all, &put, frame, max_bytes)?;
        let count: usize = spans.iter().map(|span| span.records as usize).sum();
        batch.records.drain(..count);

        // Signals follow the last record.
        let signals = if count == all { std::mem::take(&mut batch.signals) } else { Vec::new() };
        let trailer = Trailer {
            spans,
            starved: std::mem::take(&mut batch.starved),
            cost: batch.cost,
            signals: signals.into_iter().map(WireSignal::from).collect(),
        };
        trailer.write(frame)
    }

    fn check(&self) -> Result {
        // Zeros are a valid value of most types. A type that needs a self-describing format, such as JSON, always fails
        // with an error of serde.
        let zeros = [0; 1024];
        match T::deserialize(&mut Reader(&zeros)) {
            Err(error) if error.is_of_type() => Err(unreadable::<T>(&error)),
            _ => Ok(()),
        }
    }
}
