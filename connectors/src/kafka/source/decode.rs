//! Turns messages into records of the stream, and counts them.

use super::deserialize::Deserializer;
use super::record::{ConsumerRecord, Fetched};
use super::settings::EventTime;
use super::split::Split;
use crate::format::Decoded;
use crate::kafka::sample::show_message;
use crate::kit::dead_letters::BadRecords;
use crate::kit::letter_line::RawRecord;
use rdkafka::message::OwnedMessage;
use std::collections::VecDeque;
use tidegate_engine::clock::Clock;
use tidegate_engine::error::Result;
use tidegate_engine::metrics::{Counter, Histogram, Meter, MetricGroup};
use tidegate_engine::observe::RecordTap;
use tidegate_engine::origin::RecordOrigin;
use tidegate_engine::stage::Collector;
use tidegate_engine::time::Timestamp;

/// Outcome of decoding a message.
pub(super) enum Outcome {
    /// Its record was emitted.
    Emitted,
    /// It yields no record: it was read before, is invalid, or the deserializer skips it.
    Skipped,
    /// It has to wait for its decoder. The read position stays before it.
    Pending,
}

/// Deserializes messages, and handles those that can't be read.
pub(super) struct Decoding<D> {
    pub(super) deserializer: D,
    pub(super) event_time: EventTime,
    pub(super) bad: BadRecords,
    pub(super) tap: RecordTap,
    /// The origin of the current record.
    pub(super) origin: RecordOrigin,
    /// `true` if `auto.offset.reset` allows to continue at another offset when the saved one was deleted.
    pub(super) resets: bool,
    /// Counts the records of this turn.
    pub(super) turn: Turn,
}

/// Counts the records of a turn.
#[derive(Default)]
pub(super) struct Turn {
    records: u64,
    /// The timestamp of the last record.
    newest: Option<Timestamp>,
}

/// Metrics of one subtask.
pub(super) struct Meters {
    clock: Clock,
    consumed: Counter,
    rate: Meter,
    latency: Histogram,
}

impl Meters {
    pub(super) fn new(clock: Clock, metrics: &MetricGroup) -> Self {
        Meters {
            clock,
            consumed: metrics.counter("records.consumed"),
            rate: metrics.meter("records.per.second"),
            latency: metrics.histogram("processing.latency"),
        }
    }

    pub(super) fn record_turn(&mut self, turn: Turn) {
        let now = self.clock.now().0;
        self.consumed.add(turn.records);
        self.rate.mark(turn.records, now.max(0) as u64);
        if let Some(newest) = turn.newest {
            self.latency.record(now.saturating_sub(newest.0).max(0) as u64);
        }
    }
}

impl<D: Deserializer> Decoding<D> {
    /// Emits the record of a message unless it was read before.
    #[inline(always)]
    pub(super) fn emit_message<C: Collector<D::Item>>(
        &mut self,
        split: &mut Split,
        message: Fetched<'_>,
        out: &mut C,
    ) -> Result<Outcome> {
        let record = ConsumerRecord::of(split, message);
        let offset = record.offset();
        if offset < split.next && !self.was_reset(split, offset) {
            return Ok(Outcome::Skipped);
        }

        self.origin.set(offset as u64, 0);
        let at = Decoded::from(self.event_time.of(&record));
        let decoded =
            at.and_then(|at| self.deserializer.decode_record(&record).map(|item| (at, item)));
        let outcome = match decoded {
            Decoded::Record((at, item)) => {
                if self.tap.is_wanted() {
                    let origin = position_of(split, &record);
                    show_message(&self.tap, record.key(), record.value(), Some(origin));
                }
                let own = self
                    .deserializer
                    .time_in_last_record()
                    .filter(|_| matches!(self.event_time, EventTime::Record));
                out.collect(own.unwrap_or(at), item)?;
                Outcome::Emitted
            }
            Decoded::Skip => Outcome::Skipped,
            Decoded::Invalid(reason) => {
                self.reject(&reason, split, &record).map(|()| Outcome::Skipped)?
            }
            Decoded::Pending => return Ok(Outcome::Pending),
            Decoded::Failed(error) => return Err(error),
        };

        // A bad record counts as read too, or it would come again after a recovery.
        self.turn.records += 1;
        self.turn.newest = record.timestamp();
        split.next = offset + 1;
        Ok(outcome)
    }

    /// Emits stray messages until one has to wait. Returns the number of emitted records.
    #[cold]
    pub(super) fn emit_strays<C: Collector<D::Item>>(
        &mut self,
        split: &mut Split,
        strays: &mut VecDeque<OwnedMessage>,
        out: &mut C,
    ) -> Result<usize> {
        let mut emitted = 0;
        while let Some(message) = strays.front() {
            match self.emit_message(split, Fetched::Stray(message), out)? {
                Outcome::Emitted => emitted += 1,
                Outcome::Skipped => {}
                Outcome::Pending => break,
            }
            strays.pop_front();
        }
        Ok(emitted)
    }

    /// Returns `true` if a record before the read position must be emitted, because librdkafka has reset the
    /// offset.
    #[cold]
    fn was_reset(&self, split: &Split, offset: i64) -> bool {
        if self.resets {
            let Split { topic, partition, next, .. } = split;
            tracing::warn!(%topic, partition, "offset {next} was deleted; continues at {offset}");
        }
        self.resets
    }

    #[cold]
    fn reject(&mut self, reason: &str, split: &Split, record: &ConsumerRecord<'_>) -> Result {
        let raw = || RawRecord {
            value: record.value(),
            length: record.value().map_or(0, <[u8]>::len) as u64,
            key: record.key(),
            headers: record.headers().collect(),
        };
        self.bad.add_record(reason, raw, || position_of(split, record))
    }
}

#[cold]
fn position_of(split: &Split, record: &ConsumerRecord<'_>) -> String {
    format!("{}[{}]@{}", split.topic, split.partition, record.offset())
}
