//! One channel: its buffer, its sealed batches, and the credit that they need.

use super::ChannelSettings;
use crate::channel::{Batch, Signal, StreamRecord};
use crate::checkpoint::Barrier;
use crate::stage::Turn;
use crate::time::Timestamp;
use std::collections::VecDeque;

/// The records that are buffered for one subtask. Kept apart from [`Channel`], because every record touches it.
pub struct OpenBatch<T> {
    pub records: Vec<StreamRecord<T>>,
    /// Number of records that make a full batch. It grows with the credit.
    pub full: usize,
}

/// One channel at its sending end.
pub struct Channel<T> {
    pub to: u32,
    /// Sealed batches that wait for credit, oldest first.
    pub sealed: VecDeque<Box<Batch<T>>>,
    /// Below zero after a single record that cost more than the window allows.
    pub credit: i64,
    /// The window that the consumer has announced.
    pub window: u32,
    /// The credits that each record of the latest full batch cost.
    pub cost: u32,
    pub starved: bool,
    /// The newest watermark that no batch carries yet, except the last one of all.
    pub watermark: Option<Timestamp>,
    /// `true` if the last watermark, `Timestamp::MAX`, must follow. Both are sent: while another channel of the
    /// consumer is idle, event time advances only to the first.
    pub last_watermark: bool,
    pub idle: bool,
    /// `true` if the last signal that the consumer received on this channel was idleness.
    pub announced_idle: bool,
    /// Processing time at which the oldest unsent item must leave.
    pub due: Timestamp,
    /// The time at which a partly filled batch was last due, or else that of the first turn.
    pub flushed_at: Option<Timestamp>,
    /// Number of sealed batches, from the oldest, that precede the newest barrier.
    pub before: usize,
    /// Number of these batches that are already in the checkpoint.
    pub encoded: usize,
    /// An unaligned barrier that leaves next, ahead of everything.
    pub overtaking: Option<Barrier>,
}

/// The channels of a sender up to which each may get a watermark in each flush interval. More channels share that budget.
const PROMPT_CHANNELS: i64 = 4;

/// The milliseconds up to which that delays a watermark.
const MAX_SIGNAL_INTERVAL_MS: i64 = 200;

/// The batches that a resting sender may send on each of those channels in a flush interval.
const RESTING_FLUSHES: i64 = 10;

/// The milliseconds for which the content of a batch may wait.
#[derive(Clone, Copy)]
pub struct FlushIntervals {
    records: i64,
    /// For a batch without records. With one on each channel, their number would grow with the square of the parallelism.
    signals: i64,
    /// Between two batches of a resting sender. No further records are coming, but a batch for each would be too many.
    resting: i64,
}

impl FlushIntervals {
    pub fn new(settings: ChannelSettings, channels: usize) -> Self {
        let records = i64::try_from(settings.flush_interval_ms).unwrap_or(i64::MAX);
        let shared = records.saturating_mul(channels as i64) / PROMPT_CHANNELS;
        FlushIntervals {
            records,
            signals: shared.min(MAX_SIGNAL_INTERVAL_MS).max(records),
            resting: (shared.max(records) / RESTING_FLUSHES).max(1),
        }
    }
}

/// Emptied buffers, boxed as they travel.
#[allow(
    clippy::vec_box,
    reason = "a batch crosses as a `Box<dyn Any>`: to unbox it here is to allocate it again"
)]
pub type Spare<T> = Vec<Box<Batch<T>>>;

/// Returns the size of a full batch: a quarter of the credit, so that several batches can be in flight. It is never
/// less than half of the initial credit, or of a smaller window.
pub fn full_batch(settings: ChannelSettings, credit: u32, window: u32) -> usize {
    let least = (settings.initial_credits.min(window) / 2).clamp(1, settings.batch_records.max(1));
    (credit.min(window) / 4).clamp(least, settings.batch_records.max(least)) as usize
}

/// Returns the least credit of a sender after the consumer has processed everything: the consumer holds back less than
/// half of the window. A larger batch, filled when there was more credit, may have to be split.
fn always_granted(window: u32) -> u32 {
    window / 2 + 1
}

/// Returns the credits that a record of this many bytes costs. The largest ones leave one by one.
pub fn cost(settings: ChannelSettings, bytes: usize) -> u32 {
    let cost = bytes.div_ceil(settings.credit_bytes.max(1) as usize).max(1);
    u32::try_from(cost).unwrap_or(u32::MAX).min(always_granted(settings.initial_credits))
}

impl<T> Channel<T> {
    /// Returns the number of records that make a batch full.
    pub fn full_batch(&self, settings: ChannelSettings) -> usize {
        (full_batch(settings, self.spendable(), self.window) / self.cost as usize).max(1)
    }

    /// Returns the credit that is left.
    pub fn spendable(&self) -> u32 {
        u32::try_from(self.credit.max(0)).unwrap_or(u32::MAX)
    }

    /// Returns `true` if more credit is certain to come.
    pub fn expects_credit(&self) -> bool {
        self.spendable() < always_granted(self.window)
    }

    /// Returns the credits of the batches that wait. One that costs none counts too: with a single channel, none may wait.
    pub fn waiting(&self) -> usize {
        self.sealed.iter().map(|batch| batch.credits().max(1) as usize).sum()
    }

    pub fn holds_something(&self, open: &OpenBatch<T>) -> bool {
        !open.records.is_empty() || self.watermark.is_some() || self.idle || self.last_watermark
    }

    /// Seals a partly filled batch once its oldest item has waited for its interval, or earlier if the sender rests.
    pub fn seal_if_due(
        &mut self,
        open: &mut OpenBatch<T>,
        intervals: FlushIntervals,
        turn: &mut Turn<'_>,
        spare: &mut Spare<T>,
    ) {
        let flushed_at = *self.flushed_at.get_or_insert(turn.monotonic);

        // After other batches, a sealed one would not leave earlier, so this one continues to fill.
        if !self.sealed.is_empty() || !self.holds_something(open) {
            return;
        }

        let interval = if open.records.is_empty() { intervals.signals } else { intervals.records };
        self.due = self.due.min(Timestamp(turn.monotonic.0.saturating_add(interval)));
        if turn.is_resting && !open.records.is_empty() {
            self.due = self.due.min(Timestamp(flushed_at.0.saturating_add(intervals.resting)));
        }

        if self.due <= turn.monotonic {
            self.flushed_at = Some(turn.monotonic);
            self.seal(open, None, 0, spare);
        } else {
            turn.wake_at(self.due.rebased(turn.monotonic, turn.now));
        }
    }

    /// Splits the oldest sealed batch, so that the credit covers the first half, or that has a single record.
    #[cold]
    pub fn split(&mut self) {
        let credit = self.spendable();
        let Some(whole) = self.sealed.front_mut().filter(|whole| whole.records.len() > 1) else {
            return;
        };

        let covered = (credit / whole.cost).max(1) as usize;
        let cost = whole.cost;
        let rest = whole.records.split_off(covered);
        let records = std::mem::replace(&mut whole.records, rest);
        self.sealed.push_front(Box::new(Batch { records, cost, ..Batch::with_capacity(0) }));

        // Both halves count wherever the whole batch counted.
        self.before += usize::from(self.before > 0);
        self.encoded += usize::from(self.encoded > 0);
    }

    /// Takes back the part of a batch that did not fit into its frame, and its credits.
    pub fn put_back(&mut self, rest: Box<Batch<T>>, precedes_barrier: bool, is_overtaken: bool) {
        self.credit += i64::from(rest.credits());
        self.sealed.push_front(rest);
        self.before += usize::from(precedes_barrier);
        // The whole batch was written to the checkpoint before it left.
        self.encoded += usize::from(precedes_barrier && is_overtaken);
    }

    /// Seals a batch: the buffered records, the pending signals, and `last` at the end. The next buffer has room for
    /// `capacity` records.
    pub fn seal(
        &mut self,
        open: &mut OpenBatch<T>,
        last: Option<Signal>,
        capacity: usize,
        spare: &mut Spare<T>,
    ) {
        let mut batch = spare.pop().unwrap_or_else(|| Box::new(Batch::with_capacity(capacity)));
        // The batch brings an empty buffer, which is filled next.
        std::mem::swap(&mut batch.records, &mut open.records);

        let watermark = self.watermark.take().map(Signal::Watermark);
        let idle = std::mem::take(&mut self.idle).then_some(Signal::Idle);
        self.announced_idle |= idle.is_some();
        let last_watermark =
            std::mem::take(&mut self.last_watermark).then_some(Signal::Watermark(Timestamp::MAX));
        let signals = [watermark, idle, last_watermark, last];
        batch.signals.extend(signals.into_iter().flatten());

        batch.cost = self.cost;
        self.sealed.push_back(batch);
        self.due = Timestamp::MAX;
    }
}
