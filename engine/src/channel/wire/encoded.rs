//! Batches that have arrived from another process.

use super::reader::{Reader, Unreadable};
use super::{FrameBuffer, LEAST_RECORD, RecordSpan, Trailer, damaged, read_value, unreadable};
use crate::channel::batch::{barrier_of, credits_of};
use crate::channel::{Batch, Record, Signal, StreamRecord};
use crate::checkpoint::Barrier;
use crate::error::Result;
use crate::time::Timestamp;

/// A batch as its bytes. Each record is decoded when it is processed: it does not go through memory first.
pub struct EncodedBatch {
    frame: Box<dyn AsRef<FrameBuffer> + Send>,
    spans: Vec<RecordSpan>,
    count: usize,
    cost: u32,
    /// `true` if the producer had to wait for credit since its last batch.
    pub starved: bool,
    /// The signals that follow the records.
    pub signals: Vec<Signal>,
}

impl EncodedBatch {
    /// Reads what a [`super::Wire`] has written, except the records. Also returns the barrier after them. Damaged bytes are
    /// an error, here or when the records are decoded.
    pub fn open(
        frame: impl AsRef<FrameBuffer> + Send + 'static,
    ) -> Result<(Self, Option<Barrier>)> {
        let Trailer { spans, starved, cost, signals } = read_trailer(frame.as_ref())?;
        let signals: Vec<Signal> = signals.into_iter().map(Signal::from).collect();
        let barrier = barrier_of(&signals);

        let batch = EncodedBatch {
            frame: Box::new(frame),
            count: spans.iter().map(|span| span.records as usize).sum(),
            spans,
            cost,
            starved,
            signals,
        };
        Ok((batch, barrier))
    }

    /// Returns the number of records.
    pub fn len(&self) -> usize {
        self.count
    }

    /// Returns `true` if there are no records.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns the credits that the batch costs, as [`Batch::credits`] does.
    pub fn credits(&self) -> u32 {
        credits_of(self.count, self.cost, &self.signals)
    }

    /// Decodes one record after the other, and calls `take` with its index, event time, hash and value.
    #[inline(always)]
    pub fn each<T: Record>(
        &self,
        mut take: impl FnMut(usize, Timestamp, u64, T) -> Result,
    ) -> Result {
        let frame = (*self.frame).as_ref();
        let refuse = |error: Unreadable| unreadable::<T>(&error);

        let mut scratch = Vec::new();
        let mut start = 0;
        let mut first = 0;
        for span in &self.spans {
            let end = start + span.bytes as usize;
            let last = first + span.records as usize;
            let mut reader = Reader(frame.slice(start..end, &mut scratch));

            for index in first..last {
                let (at, hash) = reader.head().map_err(refuse)?;
                let value = T::deserialize(&mut reader).map_err(refuse)?;
                take(index, Timestamp(at), hash, value)?;
            }
            if !reader.0.is_empty() {
                return Err(unreadable::<T>(&"bytes are left over"));
            }

            start = end;
            first = last;
        }
        Ok(())
    }

    /// Decodes the whole batch.
    pub fn decode<T: Record>(&self) -> Result<Batch<T>> {
        let mut records = Vec::with_capacity(self.count);
        self.each(|_, at, hash, value| {
            records.push(StreamRecord { at, hash, value });
            Ok(())
        })?;
        Ok(Batch { records, signals: self.signals.clone(), starved: self.starved, cost: self.cost })
    }
}

/// Reads the end of a frame, and checks that its spans fill the rest.
fn read_trailer(frame: &FrameBuffer) -> Result<Trailer> {
    let mut scratch = Vec::new();
    let end =
        frame.len().checked_sub(size_of::<u32>()).ok_or_else(|| damaged("it is too short"))?;
    let length: u32 = read_value(&mut frame.slice(end..frame.len(), &mut scratch))?;
    let start = end.checked_sub(length as usize).ok_or_else(|| damaged("it is cut off"))?;

    let mut bytes = frame.slice(start..end, &mut scratch);
    let trailer: Trailer = read_value(&mut bytes)?;

    let spans = &trailer.spans;
    if !bytes.is_empty() || spans.iter().map(|span| span.bytes as usize).sum::<usize>() != start {
        return Err(damaged("its parts don't add up to its length"));
    }
    // A damaged count must not decide how much memory is reserved.
    let is_short = |span: &RecordSpan| span.records as usize > span.bytes as usize / LEAST_RECORD;
    if spans.iter().any(is_short) {
        return Err(damaged("it has fewer records than it says"));
    }

    Ok(trailer)
}
