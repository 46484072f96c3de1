//! Barrier alignment: a gate forwards a checkpoint's barrier once all channels have delivered it.
//!
//! In exactly-once mode, a channel that has delivered the barrier is blocked until the others have, because its next
//! records belong to the next checkpoint. A channel that has ended blocks no other. See Carbone and others, "Lightweight
//! Asynchronous Snapshots for Distributed Dataflows" (2015).
//!
//! An unaligned barrier is forwarded immediately. Records that a channel delivers between that moment and its own
//! barrier are persisted.

use crate::checkpoint::{Barrier, CheckpointId, CheckpointMode};
use std::collections::VecDeque;

#[derive(Clone, Copy, Debug, Default)]
struct Channel {
    /// The newest checkpoint whose barrier it has delivered.
    delivered: CheckpointId,
    ended: bool,
}

/// The barriers that the channels of one gate have delivered.
#[derive(Debug)]
pub(super) struct BarrierAligner {
    channels: Vec<Channel>,
    mode: CheckpointMode,
    /// Checkpoints that have begun and whose barrier was not forwarded yet, in order.
    begun: VecDeque<Barrier>,
    /// The newest checkpoint that was forwarded or aborted. Barriers up to it are ignored.
    last_finished: CheckpointId,
    /// `true` if unaligned barriers may overtake records.
    overtakes: bool,
    /// The checkpoint whose barrier was forwarded before all channels delivered it.
    persisting: Option<CheckpointId>,
}

impl BarrierAligner {
    /// Creates an aligner for `channels` that have delivered nothing.
    pub fn new(channels: usize, mode: CheckpointMode) -> Self {
        BarrierAligner {
            channels: vec![Channel::default(); channels],
            mode,
            begun: VecDeque::new(),
            last_finished: CheckpointId::default(),
            overtakes: false,
            persisting: None,
        }
    }

    /// Lets unaligned barriers overtake records from now on.
    pub fn let_overtake(&mut self) {
        self.overtakes = true;
    }

    /// Returns `true` if unaligned barriers may overtake records.
    pub fn overtakes(&self) -> bool {
        self.overtakes
    }

    /// Registers a barrier that a channel has delivered. Call [`BarrierAligner::pop_barrier`] afterwards.
    pub fn barrier(&mut self, channel: usize, barrier: Barrier) {
        let before = std::mem::replace(&mut self.channels[channel].delivered, barrier.id);
        // The producer aborted the checkpoints that this channel skips, so their barriers will never come.
        let is_skipped = |begun: &Barrier| before < begun.id && begun.id < barrier.id;
        self.begun.retain(|begun| !is_skipped(begun));
        self.announce(barrier);
    }

    /// Registers a checkpoint that has begun although no channel has delivered its barrier.
    pub fn announce(&mut self, barrier: Barrier) {
        if barrier.is_unaligned() && self.overtakes {
            return self.overtake(barrier);
        }

        let known = self.begun.iter().any(|begun| begun.id == barrier.id);
        if barrier.id > self.last_finished && !known {
            // Channels may be at different checkpoints, but barriers are forwarded in the order of their ids.
            let at = self.begun.partition_point(|begun| begun.id < barrier.id);
            self.begun.insert(at, barrier);
        }
    }

    /// Makes an unaligned barrier the next one to be forwarded. Older checkpoints were aborted, because an unaligned
    /// checkpoint is never triggered while another one is pending.
    fn overtake(&mut self, barrier: Barrier) {
        if barrier.id > self.last_finished {
            self.begun.retain(|begun| begun.id > barrier.id);
            self.begun.push_front(barrier);
        }
    }

    /// Returns `true` if the channel has delivered the barrier of checkpoint `id`.
    pub fn has_delivered(&self, channel: usize, id: CheckpointId) -> bool {
        self.channels[channel].delivered >= id
    }

    /// Returns `true` if records of this channel precede a barrier that was already forwarded.
    #[inline]
    pub fn must_persist(&self, channel: usize) -> bool {
        let Channel { delivered, ended } = self.channels[channel];
        self.persisting.is_some_and(|id| !ended && delivered < id)
    }

    /// Returns `true` if [`BarrierAligner::must_persist`] holds for any channel.
    pub fn must_persist_any(&self) -> bool {
        (0..self.channels.len()).any(|channel| self.must_persist(channel))
    }

    /// Marks a channel as ended.
    pub fn end(&mut self, channel: usize) {
        self.channels[channel].ended = true;
    }

    /// Drops the barriers of checkpoint `id` and all earlier ones.
    pub fn abort(&mut self, id: CheckpointId) {
        // The notice may come after a newer barrier was forwarded.
        self.last_finished = self.last_finished.max(id);
        self.begun.retain(|barrier| barrier.id > id);
        self.persisting.take_if(|persisting| *persisting <= id);
    }

    /// Removes and returns the next barrier that can be forwarded.
    pub fn pop_barrier(&mut self) -> Option<Barrier> {
        let first = *self.begun.front()?;
        let all_delivered =
            self.channels.iter().all(|channel| channel.ended || channel.delivered >= first.id);
        let unaligned = first.is_unaligned() && self.overtakes;
        if !all_delivered && !unaligned {
            return None;
        }

        self.last_finished = first.id;
        // Channels that have not delivered the barrier still bring records of this checkpoint.
        self.persisting = (!all_delivered).then_some(first.id);
        self.begun.pop_front()
    }

    /// Returns `true` while `channel` waits for the barriers of other channels.
    #[inline]
    pub fn blocks(&self, channel: usize) -> bool {
        let Some(first) = self.begun.front() else {
            return false;
        };
        let Channel { delivered, ended } = self.channels[channel];
        self.mode == CheckpointMode::ExactlyOnce && !ended && delivered >= first.id
    }

    /// Returns `true` while a barrier waits for some channels.
    pub fn aligns(&self) -> bool {
        !self.begun.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn aligner(channels: usize) -> BarrierAligner {
        BarrierAligner::new(channels, CheckpointMode::ExactlyOnce)
    }

    fn b(id: u64) -> Barrier {
        Barrier::checkpoint(id)
    }

    impl BarrierAligner {
        fn brings(&mut self, channel: usize, id: u64) -> Option<Barrier> {
            self.barrier(channel, b(id));
            self.pop_barrier()
        }

        fn ends(&mut self, channel: usize) -> Option<Barrier> {
            self.end(channel);
            self.pop_barrier()
        }

        fn announced_unaligned(&mut self, id: u64) -> Option<Barrier> {
            self.announce(b(id).to_unaligned());
            self.pop_barrier()
        }

        fn announced(&mut self, id: u64) -> Option<Barrier> {
            self.announce(b(id));
            self.pop_barrier()
        }
    }

    #[test]
    fn a_channel_waits_for_the_others_but_not_for_ended_ones() {
        let mut gate = aligner(3);
        assert_eq!(gate.brings(0, 1), None);
        assert!(gate.blocks(0) && !gate.blocks(1));
        assert_eq!(gate.brings(2, 1), None);
        assert_eq!(gate.ends(1), Some(b(1)));
        assert!(!gate.blocks(0) && !gate.aligns());
        assert_eq!(gate.brings(2, 2), None);
        assert_eq!(gate.brings(0, 2), Some(b(2)));
    }

    #[test]
    fn a_checkpoint_can_begin_before_any_channel_delivers_its_barrier() {
        let mut gate = aligner(1);
        assert_eq!(gate.announced(1), None);
        assert!(!gate.blocks(0), "it has not delivered the barrier");
        assert_eq!(gate.announced(2), None, "and the first one is not aborted");
        assert_eq!(gate.ends(0), Some(b(1)));
        assert_eq!(gate.pop_barrier(), Some(b(2)));
        assert_eq!(gate.announced(1), None, "it was forwarded already");
        assert_eq!(gate.announced(3), Some(b(3)), "no channel is open");
        assert_eq!(aligner(0).announced(7), Some(b(7)));
    }

    #[test]
    fn an_aborted_checkpoint_blocks_no_channel_and_is_never_forwarded() {
        let mut gate = aligner(2);
        gate.barrier(0, b(1));
        gate.abort(CheckpointId(1));
        assert!(!gate.blocks(0));
        assert_eq!(gate.brings(1, 1), None);
        assert!(!gate.aligns());
        assert_eq!(gate.brings(0, 2), None);
        assert!(gate.blocks(0));
        assert_eq!(gate.brings(1, 3), None, "that producer aborted the second one");
        assert!(!gate.blocks(0) && gate.blocks(1));
        assert_eq!(gate.brings(0, 3), Some(b(3)));
    }

    #[test]
    fn at_least_once_blocks_no_channel() {
        let mut gate = BarrierAligner::new(2, CheckpointMode::AtLeastOnce);
        assert_eq!(gate.brings(0, 1), None);
        assert_eq!(gate.brings(0, 2), None);
        assert!(!gate.blocks(0));
        assert_eq!(gate.brings(1, 1), Some(b(1)));
        assert_eq!(gate.brings(1, 2), Some(b(2)));
    }

    #[test]
    fn an_unaligned_barrier_is_forwarded_at_once_and_later_records_are_persisted() {
        let mut gate = aligner(3);
        gate.let_overtake();
        assert_eq!(gate.brings(0, 1), None);
        assert!(gate.blocks(0));
        assert_eq!(gate.announced_unaligned(1), Some(b(1).to_unaligned()));
        assert!(!gate.blocks(0) && !gate.must_persist(0), "it has delivered the barrier");
        assert!(gate.must_persist(1) && gate.must_persist(2));
        assert_eq!(gate.brings(1, 1), None, "it was forwarded already");
        assert!(!gate.must_persist(1) && gate.must_persist_any());
        assert_eq!(gate.ends(2), None);
        assert!(!gate.must_persist_any(), "no records follow the end");
    }

    #[test]
    fn an_unaligned_barrier_replaces_older_checkpoints() {
        let mut gate = aligner(2);
        gate.let_overtake();
        assert_eq!(gate.brings(0, 1), None);
        assert_eq!(gate.announced_unaligned(2), Some(b(2).to_unaligned()));
        assert_eq!(gate.brings(1, 1), None, "the first one was aborted");
        assert!(gate.must_persist(0) && gate.must_persist(1));
        gate.abort(CheckpointId(2));
        assert!(!gate.must_persist_any());
        assert_eq!(gate.announced_unaligned(2), None);
        assert_eq!(gate.announced_unaligned(3), Some(b(3).to_unaligned()));
        assert!(gate.must_persist(0));
    }

    #[test]
    fn an_unaligned_barrier_is_aligned_where_overtaking_is_not_allowed() {
        let mut gate = aligner(2);
        assert_eq!(gate.announced_unaligned(1), None);
        gate.barrier(0, b(1).to_unaligned());
        assert_eq!(gate.pop_barrier(), None);
        assert!(gate.blocks(0) && !gate.must_persist_any());
        assert!(gate.brings(1, 1).is_some());
    }

    proptest! {
        /// Checks any order between channels: each barrier is forwarded once, in order, and not before its last channel
        /// has delivered it.
        #[test]
        fn each_barrier_is_forwarded_once_in_order(order in proptest::collection::vec(0usize..3, 0..60)) {
            let mut gate = aligner(3);
            let (mut delivered, mut forwarded) = ([0u64; 3], 0);
            for channel in order {
                if gate.blocks(channel) {
                    continue;
                }
                delivered[channel] += 1;
                if let Some(barrier) = gate.brings(channel, delivered[channel]) {
                    forwarded += 1;
                    prop_assert_eq!(barrier.id.0, forwarded);
                    prop_assert!(delivered.iter().all(|n| *n == forwarded));
                }
            }
            prop_assert_eq!(forwarded, *delivered.iter().min().expect("three channels"));
        }
    }
}
