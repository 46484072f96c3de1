//! Writes the in-flight records of one side of an edge into a checkpoint.

use super::{ChannelStateDescriptor, Repartition};
use crate::channel::{Record, StreamRecord};
use crate::checkpoint::schema::check_readable;
use crate::checkpoint::snapshot::{IN_FLIGHT, KeyGroupSnapshot};
use crate::checkpoint::{
    Barrier, CheckpointId, ChunkedBuffer, StateData, StateSnapshot, stored_name,
};
use crate::error::Result;
use crate::hash::key_group;
use crate::time::Timestamp;
use std::collections::BTreeMap;

/// State of the sending side: records that had not left.
pub const SENT: &str = "sent";
/// State of the receiving side: records that had arrived, or came before the barrier of their channel.
pub const RECEIVED: &str = "received";

/// Collects the records that a barrier overtakes, and adds them to the subtask's snapshot.
pub struct ChannelStateWriter<T> {
    descriptor: ChannelStateDescriptor<T>,
    state: &'static str,
    pending: Option<Recording>,
}

struct Recording {
    barrier: Barrier,
    groups: BTreeMap<u32, KeyGroupSnapshot>,
    elements: Vec<Vec<u8>>,
}

impl<T: Record> ChannelStateWriter<T> {
    /// Creates the writer for one side of an edge; `state` is [`SENT`] or [`RECEIVED`].
    pub fn new(descriptor: ChannelStateDescriptor<T>, state: &'static str) -> Self {
        ChannelStateWriter { descriptor, state, pending: None }
    }

    /// Returns the edge's name in checkpoints.
    pub fn uid(&self) -> &str {
        &self.descriptor.identity.uid
    }

    /// Returns `true` if barriers may overtake on this edge.
    pub fn overtakes(&self) -> bool {
        self.descriptor.overtakes
    }

    /// Returns the barrier of the checkpoint that is being written.
    pub fn pending_checkpoint(&self) -> Option<Barrier> {
        self.pending.as_ref().map(|recording| recording.barrier)
    }

    /// Returns the number of records that may be encoded in one turn.
    pub fn budget(&self) -> usize {
        self.descriptor.participant.saved_in_a_turn()
    }

    /// Starts the channel state of a checkpoint, whose snapshot waits for it. Drops that of an earlier checkpoint,
    /// which was aborted.
    pub fn begin(&mut self, barrier: Barrier) {
        let is_needed = self.descriptor.participant.begin(barrier);
        self.pending =
            is_needed.then(|| Recording { barrier, groups: BTreeMap::new(), elements: Vec::new() });
    }

    /// Adds records of one channel, in their order.
    pub fn record(&mut self, records: &[StreamRecord<T>]) -> Result {
        let Some(recording) = &mut self.pending else {
            return Ok(());
        };
        if records.is_empty() {
            return Ok(());
        }
        check_readable(stored_name::<T>())?;

        match self.descriptor.dealing {
            Repartition::ByKeyGroup => {
                let groups = self.descriptor.identity.max_parallelism;
                for record in records {
                    let image = recording.group(key_group(record.hash, groups));
                    image.entries += 1;
                    self.descriptor.encode(record, image.bytes.end())?;
                }
            }
            Repartition::RoundRobin => {
                // A batch is one element, so its records stay together and in order after a restore.
                let mut element = Vec::new();
                for record in records {
                    self.descriptor.encode(record, &mut element)?;
                }
                recording.elements.push(element);
            }
        }
        Ok(())
    }

    /// Adds encoded records: `group` is their key group and number, or `None` for one element of a list.
    pub fn record_encoded(&mut self, group: Option<(u32, u64)>, bytes: &[u8]) {
        let Some(recording) = &mut self.pending else {
            return;
        };

        match group {
            Some((group, entries)) => {
                let image = recording.group(group);
                image.entries += entries;
                image.bytes.end().extend(bytes);
            }
            None => recording.elements.push(bytes.to_vec()),
        }
    }

    /// Completes the channel state and adds it to the subtask's snapshot.
    pub fn finish(&mut self) {
        let Some(recording) = self.pending.take() else {
            return;
        };

        let ChannelStateDescriptor { identity, dealing, participant, .. } = &self.descriptor;
        let data = match dealing {
            Repartition::ByKeyGroup => StateData::Groups(recording.groups.into_values().collect()),
            Repartition::RoundRobin => StateData::Elements(recording.elements),
        };
        let bytes = data.bytes();
        participant.persisted(recording.barrier, bytes);

        let state = StateSnapshot {
            name: self.state.to_owned(),
            kind: self.descriptor.kind(),
            key_type: String::new(),
            value_type: self.descriptor.value_type(),
            data,
        };
        let image = (bytes > 0).then(|| identity.image(IN_FLIGHT, Timestamp::MIN, vec![state]));
        participant.saved(recording.barrier, image);
    }

    /// Drops the channel state of checkpoint `id` and all earlier ones.
    pub fn abort(&mut self, id: CheckpointId) {
        self.pending.take_if(|recording| recording.barrier.id <= id);
    }
}

impl Recording {
    fn group(&mut self, group: u32) -> &mut KeyGroupSnapshot {
        self.groups.entry(group).or_insert_with(|| KeyGroupSnapshot {
            group,
            entries: 0,
            bytes: ChunkedBuffer::default(),
        })
    }
}
