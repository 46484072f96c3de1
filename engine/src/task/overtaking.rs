//! Unaligned checkpoints, whose barriers overtake the batches that wait in a subtask.
//!
//! The first sign of such a checkpoint is the trigger or the barrier of any channel. It begins the checkpoint in the
//! whole chain: the head is told, and every stage forwards the barrier. Overtaken batches are persisted over the next
//! turns, or when the chain processes them.

use super::Subtask;
use super::queues::QueuedBatch;
use crate::channel::{AnyBatch, EdgeId};
use crate::checkpoint::{Barrier, CheckpointId};
use crate::error::Result;
use crate::stage::Delivery;

impl Subtask {
    /// Makes the barriers of a checkpoint overtake from now on.
    pub(super) fn overtake(&mut self, barrier: Barrier) -> Result {
        let known = barrier.id <= self.overtakes;
        if known || self.participant.is_finished(barrier.id) {
            return Ok(());
        }

        self.overtakes = barrier.id;
        self.trigger_head(barrier)?;
        self.head.overtake(barrier)?;

        // Aligned barriers that wait behind their records overtake them now.
        for (edge, from) in self.queues.channels_with(barrier.id) {
            self.arrived_ahead(edge, from, barrier)?;
        }
        Ok(())
    }

    /// Handles a barrier that arrived after the records of a batch.
    pub(super) fn arrived_in_order(&mut self, edge: EdgeId, from: u32, barrier: Barrier) -> Result {
        if barrier.is_unaligned() {
            // Barriers can't overtake on this edge, but they can on others.
            return self.overtake(barrier);
        }
        // The producer sent this barrier before the alignment timed out.
        if barrier.id == self.overtakes {
            return self.arrived_ahead(edge, from, barrier.to_unaligned());
        }
        Ok(())
    }

    /// Delivers a barrier ahead of the waiting batches of its channel.
    pub(super) fn arrived_ahead(&mut self, edge: EdgeId, from: u32, barrier: Barrier) -> Result {
        let ahead_of = self.queues.before(edge, from, barrier.id);
        let mut record = false;
        let mut delivery = Delivery::Barrier { from, barrier, ahead_of, record: &mut record };
        self.head.deliver(edge, &mut delivery)?;

        if record {
            self.queues.mark_overtaken(edge, from, barrier.id, ahead_of);
        }
        Ok(())
    }

    /// Persists some of the overtaken batches. Returns `true` if there are more.
    pub(super) fn persist_some(&mut self) -> Result<bool> {
        let mut budget = self.participant.saved_in_a_turn();
        while self.queues.has_overtaken() && budget > 0 {
            let Some((edge, id, queued)) = self.queues.next_overtaken() else {
                break;
            };

            let mut records = 0;
            let mut delivery = delivery(id, &queued.batch, &mut records);
            self.head.deliver(edge, &mut delivery)?;
            budget = budget.saturating_sub(records);
        }

        Ok(self.queues.has_overtaken())
    }

    /// Persists an overtaken batch before the chain processes it.
    pub(super) fn persist_if_overtaken(&mut self, edge: EdgeId, queued: &QueuedBatch) -> Result {
        let Some(id) = queued.overtaken_by else {
            return Ok(());
        };

        let mut records = 0;
        let mut delivery = delivery(id, &queued.batch, &mut records);
        self.head.deliver(edge, &mut delivery).map(drop)
    }
}

fn delivery<'a>(id: CheckpointId, batch: &'a AnyBatch, records: &'a mut usize) -> Delivery<'a> {
    Delivery::Record { id, batch, records }
}
