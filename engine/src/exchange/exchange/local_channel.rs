//! The local channel, from a subtask to itself: a direct call, unless it is blocked or persisted.
//!
//! With [`StreamPartitioner::BUFFERS_LOCAL`], records are buffered and processed a few hundred at a time: when the buffer is
//! full, before each signal, and at the end of a turn.
//!
//! The channel is blocked in three cases: its barrier waits for those of other channels, a later stage holds a barrier,
//! or restored records are still replayed. Its records are persisted from the moment that the gate forwards an
//! unaligned barrier until the channel's own barrier comes.

use super::{Exchange, NO_SUBTASK, Receive, Receiver, Waiting, receive};
use crate::channel::{Record, Signal, StreamRecord};
use crate::checkpoint::Barrier;
use crate::error::Result;
use crate::exchange::StreamPartitioner;
use crate::hash::random;
use crate::stage::{Collector, Stage};
use crate::time::Timestamp;

/// A sample is one of about this many next records. The first record of each turn may always have the same key.
const SAMPLE_SPREAD: u64 = 16;

impl<T, P, D> Exchange<T, P, D>
where
    T: Record,
    P: StreamPartitioner<T>,
    D: Collector<P::Local> + Stage,
{
    /// Starts the channel state of a barrier that the gate forwards. An unaligned barrier overtakes the waiting records
    /// of the local channel, so those that precede the channel's own barrier are persisted.
    pub(super) fn start_channel_state(&mut self, barrier: Barrier) -> Result {
        let Receiver { gate, channel_state } = &mut self.receiver;
        channel_state.start_channel_state(gate, barrier);

        let me = self.placement.me;
        let is_pending = self.receiver.channel_state.pending_checkpoint() == Some(barrier.id);
        // Records that wait after the channel's own barrier belong to the next checkpoint.
        if !is_pending
            || !self.has_local_channel()
            || self.receiver.gate.has_delivered(0, me, barrier.id)
        {
            return Ok(());
        }

        let is_barrier =
            |w: &Waiting<_>| matches!(w, Waiting::Signal(Signal::Barrier(b)) if b.id == barrier.id);
        let waiting = std::mem::take(&mut self.waiting);
        let barrier_index = waiting.iter().position(is_barrier);
        for (index, item) in waiting.into_iter().enumerate() {
            match item {
                // The waiting barrier is overtaken too, so it counts as delivered and is dropped.
                _ if barrier_index == Some(index) => self.receiver.gate.overtaken(0, me, barrier),
                Waiting::Record(at, hash, local) if barrier_index.is_none_or(|end| index < end) => {
                    let local = self.persist_local(at, hash, local)?;
                    self.waiting.push_back(Waiting::Record(at, hash, local));
                }
                item => self.waiting.push_back(item),
            }
        }
        Ok(())
    }

    /// Returns `true` while the local channel waits for the barriers of other channels.
    pub(super) fn is_local_blocked(&self) -> bool {
        self.has_local_channel() && self.receiver.gate.blocks(0, self.placement.me)
    }

    /// Returns `true` if local records precede a barrier that was already forwarded.
    pub(super) fn must_persist_local(&self) -> bool {
        self.has_local_channel() && self.receiver.gate.must_persist(0, self.placement.me)
    }

    /// Returns `true` while this subtask has an open channel to itself.
    fn has_local_channel(&self) -> bool {
        self.produces() && self.consumes() && !self.local_ended
    }

    /// Sends a signal through the local channel to this subtask's gate.
    pub(super) fn signal_local(&mut self, signal: Signal) -> Result {
        if self.has_local_channel() {
            self.receiver.gate.check_local_records(self.placement.me, self.local)?;
            self.local_ended |= signal == Signal::EndOfInput;
            return self.apply(0, self.placement.me, signal);
        }

        match signal {
            // The gate's other channels may have ended, and then only this one announces the barrier.
            Signal::Barrier(barrier) => {
                self.receiver.gate.announce_barrier(barrier);
                self.forward_barriers()
            }
            _ => Ok(()),
        }
    }

    /// Delivers a barrier to this subtask's gate ahead of the records that wait in the local channel.
    #[cold]
    pub(super) fn overtake_local(&mut self, barrier: Barrier) -> Result {
        // The gate forwards the barrier first: after its delivery, waiting records are not saved.
        self.receiver.gate.announce_barrier(barrier);
        while let Some(signal) = self.receiver.gate.pop_barrier() {
            self.forward(signal)?;
        }

        if self.has_local_channel() {
            self.receiver.gate.overtaken(0, self.placement.me, barrier);
        }
        self.forward_barriers()
    }

    /// Takes local records off the direct path, which has no checks, if they must be timed or sampled.
    pub(super) fn watch_local(&mut self, is_timed: bool) {
        if self.sent.sampling().stride() == 0 {
            self.sampled_local = self.local;
        }

        let is_direct =
            self.local_target == self.own_target && self.has_local_channel() && !self.buffers_local;
        if is_direct && (is_timed || self.is_sample_due()) {
            self.watches_local = true;
            self.local_target = NO_SUBTASK;
        }
    }

    fn is_sample_due(&self) -> bool {
        let stride = u64::from(self.sent.sampling().stride());
        stride > 0 && self.local + 1 >= self.sampled_local + stride
    }

    /// Adds a local record to the sample if it is its turn.
    fn sample_local(&mut self, at: Timestamp, hash: u64, local: P::Local) -> P::Local {
        let weight = self.local + 1 - self.sampled_local;
        if !self.is_sample_due() || !random().is_multiple_of(weight.min(SAMPLE_SPREAD)) {
            return local;
        }

        let record = StreamRecord { at, hash, value: P::drop_key(local) };
        self.sent.sampling().add(&record, self.placement.me, weight);
        self.sampled_local += weight;
        self.partition.restore_key(hash, record.value)
    }

    /// Lets local records take the direct path again.
    #[inline(always)]
    pub(super) fn end_local_watch(&mut self) {
        // Records that are blocked or must be saved stay on the slow path.
        if std::mem::take(&mut self.watches_local) && !self.waits && !self.must_persist_local() {
            self.local_target = self.own_target;
        }
    }

    /// Processes the buffered local records, if this exchange buffers them.
    #[inline]
    pub(super) fn flush_local_buffer(&mut self) -> Result {
        if self.buffers_local { self.process_local_buffer() } else { Ok(()) }
    }

    /// Processes the buffered local records.
    #[inline(never)]
    pub(super) fn process_local_buffer(&mut self) -> Result {
        let me = self.placement.me;
        // Two buffers alternate, so neither is allocated again.
        let mut records = std::mem::take(&mut self.spare_buffer);
        self.outputs.swap_local_buffer(&mut records);

        self.sent.sampling().offer(&records, me);
        let _consumer = self.received.enter();

        // Records of an open channel need none of the checks in `collect_local`.
        if self.local_target == me {
            let partition = &self.partition;
            let down = &mut self.down;
            let taken = records.len() as u64;
            receive(&mut records, me, |record| {
                down.collect(record.at, partition.restore_key(record.hash, record.value))
            })?;
            self.local += taken;
        } else {
            receive(&mut records, me, |record| {
                let StreamRecord { at, hash, value } = record;
                let local = self.partition.restore_key(hash, value);
                self.collect_local(at, hash, local)
            })?;
        }

        self.spare_buffer = records;
        Ok(())
    }

    #[cold]
    pub(super) fn collect_local(
        &mut self,
        at: Timestamp,
        hash: u64,
        mut local: P::Local,
    ) -> Result {
        if self.must_persist_local() {
            local = self.persist_local(at, hash, local)?;
        }
        if self.waits {
            self.waiting.push_back(Waiting::Record(at, hash, local));
            return Ok(());
        }

        if self.watches_local {
            local = self.sample_local(at, hash, local);
        }
        self.local += 1;

        // Slow operators have few turns, and few records in each. So a small stride lets all of them come here.
        let is_dense = (1..=SAMPLE_SPREAD).contains(&self.sent.sampling().stride().into());
        if !self.received.timer.runs() && !self.is_sample_due() && !is_dense {
            self.end_local_watch();
        }

        let _consumer = self.received.enter();
        self.down.collect(at, local)
    }

    fn persist_local(&mut self, at: Timestamp, hash: u64, local: P::Local) -> Result<P::Local> {
        let value = P::drop_key(local);
        let record = StreamRecord { at, hash, value };
        self.receiver.channel_state.record(0, std::slice::from_ref(&record))?;
        Ok(self.partition.restore_key(hash, record.value))
    }
}

#[cfg(test)]
mod tests;
