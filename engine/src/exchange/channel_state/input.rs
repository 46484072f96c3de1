//! Channel state at the receiving end: persists overtaken records, and replays those of an earlier attempt.

use super::ChannelStateDescriptor;
use super::reader::ChannelStateReader;
use super::writer::{ChannelStateWriter, RECEIVED};
use crate::channel::{Record, StreamRecord};
use crate::checkpoint::{Barrier, CheckpointId};
use crate::error::Result;
use crate::exchange::StreamPartitioner;
use crate::exchange::gate::Gate;
use crate::stage::{Collector, Stage};
use std::collections::VecDeque;

/// Number of restored records that a gate replays in one turn.
const REPLAYED_RECORDS_PER_TURN: usize = 1024;

/// The channel state of one subtask's gate, edge by edge.
pub struct InputChannelState<T> {
    edges: Vec<Option<ChannelStateWriter<T>>>,
    replays: VecDeque<ChannelStateReader<T>>,
    /// Number of waiting batches that a barrier has overtaken and that are not persisted yet.
    overtaken: usize,
    /// The barrier of the pending checkpoint.
    barrier: Option<Barrier>,
}

impl<T> Default for InputChannelState<T> {
    fn default() -> Self {
        InputChannelState {
            edges: Vec::new(),
            replays: VecDeque::new(),
            overtaken: 0,
            barrier: None,
        }
    }
}

impl<T: Record> InputChannelState<T> {
    /// Creates the channel state for the edges of a gate, in its order, and restores their records. Lets barriers
    /// overtake in the gate if all edges allow it. `hash_of` returns the key hash of a record.
    pub fn new(
        descriptors: Vec<Option<ChannelStateDescriptor<T>>>,
        gate: &mut Gate,
        hash_of: &dyn Fn(&T) -> u64,
    ) -> Result<Self> {
        let overtakes = |edge: &Option<ChannelStateDescriptor<T>>| {
            edge.as_ref().is_some_and(|edge| edge.overtakes)
        };
        // The gate aligns all its edges together, so barriers overtake on all of them or on none.
        if !descriptors.is_empty() && descriptors.iter().all(overtakes) {
            gate.lets_overtake();
        }

        let mut state = InputChannelState::default();
        for descriptor in descriptors {
            if let Some(descriptor) = &descriptor {
                state.replays.push_back(ChannelStateReader::new(descriptor.clone(), hash_of)?);
            }
            let writer = descriptor.map(|descriptor| ChannelStateWriter::new(descriptor, RECEIVED));
            state.edges.push(writer);
        }

        state.replays.retain(|replay| !replay.is_over());
        Ok(state)
    }

    /// Returns `true` while restored records must be replayed before any new input.
    pub fn replays(&self) -> bool {
        !self.replays.is_empty()
    }

    /// Replays restored records while there is room.
    #[cold]
    pub fn replay<P: StreamPartitioner<T>, D: Collector<P::Local> + Stage>(
        &mut self,
        gate: &mut Gate,
        partition: &mut P,
        down: &mut D,
    ) -> Result {
        for _ in 0..REPLAYED_RECORDS_PER_TURN {
            if !down.room() {
                break;
            }
            let Some(record) = self.next()? else {
                break;
            };

            gate.records_received += 1;
            let local = partition.restore_key(record.hash, record.value);
            down.collect(record.at, local)?;
        }
        Ok(())
    }

    /// Returns the next restored record.
    fn next(&mut self) -> Result<Option<StreamRecord<T>>> {
        let Some(first) = self.replays.front_mut() else {
            return Ok(None);
        };
        let record = first.next()?;
        if first.is_over() {
            self.replays.pop_front();
        }
        Ok(record)
    }

    /// Starts the channel state of a barrier that the gate forwards, if it is unaligned. Restored records that were not
    /// replayed yet are part of it.
    pub fn start_channel_state(&mut self, gate: &Gate, barrier: Barrier) {
        if !(barrier.is_unaligned() && gate.overtakes()) {
            return;
        }

        // No two unaligned checkpoints overlap, so an older one that is still pending was aborted.
        self.overtaken = 0;
        self.barrier = Some(barrier);
        for writer in self.edges.iter_mut().flatten() {
            writer.begin(barrier);
        }

        for replay in &self.replays {
            let uid = replay.uid();
            if let Some(writer) = self.edges.iter_mut().flatten().find(|writer| writer.uid() == uid)
            {
                replay.record(writer);
            }
        }
    }

    /// Returns the checkpoint whose channel state is being written.
    pub fn pending_checkpoint(&self) -> Option<CheckpointId> {
        self.barrier.map(|barrier| barrier.id)
    }

    /// Persists records of an edge that precede a barrier which the gate has already forwarded.
    pub fn record(&mut self, edge: usize, records: &[StreamRecord<T>]) -> Result {
        match &mut self.edges[edge] {
            Some(writer) => writer.record(records),
            None => Ok(()),
        }
    }

    /// Registers the number of waiting batches that a barrier has overtaken. Returns `true` if they must be persisted.
    pub fn register_overtaken(&mut self, id: CheckpointId, batches: usize) -> bool {
        let wanted = self.pending_checkpoint() == Some(id);
        self.overtaken += if wanted { batches } else { 0 };
        wanted
    }

    /// Persists one of the overtaken batches.
    pub fn write_overtaken(
        &mut self,
        edge: usize,
        id: CheckpointId,
        records: &[StreamRecord<T>],
    ) -> Result {
        // The checkpoint that has overtaken the batch may have been aborted since.
        if self.pending_checkpoint() != Some(id) {
            return Ok(());
        }

        self.overtaken = self.overtaken.saturating_sub(1);
        self.record(edge, records)
    }

    /// Completes the channel state once all channels have delivered the barrier and all overtaken batches are
    /// persisted.
    pub fn finish_if_complete(&mut self, gate: &mut Gate) {
        if self.overtaken > 0 || gate.must_persist_any() {
            return;
        }

        if let Some(barrier) = self.barrier.take() {
            gate.finish_alignment(barrier);
            for writer in self.edges.iter_mut().flatten() {
                writer.finish();
            }
        }
    }

    /// Drops the channel state of checkpoint `id` and all earlier ones.
    pub fn abort(&mut self, id: CheckpointId) {
        if self.barrier.take_if(|barrier| barrier.id <= id).is_some() {
            self.overtaken = 0;
        }
        for writer in self.edges.iter_mut().flatten() {
            writer.abort(id);
        }
    }
}
