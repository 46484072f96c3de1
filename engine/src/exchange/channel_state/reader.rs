//! Replays the in-flight records of an earlier attempt.

use super::writer::{ChannelStateWriter, RECEIVED, SENT};
use super::{ChannelStateDescriptor, Repartition};
use crate::channel::{Record, StreamRecord};
use crate::checkpoint::{RestoredJob, RestoredOperator};
use crate::error::Result;
use crate::hash::key_group;
use std::collections::{BTreeMap, VecDeque};

/// The restored records that one subtask replays before any new input of the edge.
pub struct ChannelStateReader<T> {
    descriptor: ChannelStateDescriptor<T>,
    chunks: VecDeque<Chunk>,
}

/// Encoded records that keep their order.
struct Chunk {
    /// Key group and number of remaining records; `None` if records are distributed in turn.
    group: Option<(u32, u64)>,
    bytes: Vec<u8>,
    /// Offset of the next record.
    at: usize,
}

impl<T: Record> ChannelStateReader<T> {
    /// Loads this subtask's share of the restored channel state. Received records come before those that had not left
    /// their sender, which is the order of each channel. `hash_of` returns the key hash of a record.
    pub fn new(descriptor: ChannelStateDescriptor<T>, hash_of: &dyn Fn(&T) -> u64) -> Result<Self> {
        let restored = descriptor.participant.restored().cloned();
        let mut replay = ChannelStateReader { descriptor, chunks: VecDeque::new() };
        if let Some(job) = restored {
            replay
                .load(&job, hash_of)
                .map_err(|error| error.at(&replay.descriptor.identity.uid))?;
        }
        Ok(replay)
    }

    fn load(&mut self, job: &RestoredJob, hash_of: &dyn Fn(&T) -> u64) -> Result {
        let Some(mut share) = job.share_of(&self.descriptor.identity)? else {
            return Ok(());
        };

        let value_type = self.descriptor.value_type();
        for state in [RECEIVED, SENT] {
            match self.descriptor.dealing {
                Repartition::ByKeyGroup => {
                    let mut owned = BTreeMap::new();
                    let groups = share.groups(state, ("", &value_type))?;
                    share.read_groups(&groups, &mut |group, bytes| {
                        self.take_owned(group, bytes, &share, hash_of, &mut owned)
                    })?;
                    self.chunks.extend(owned.into_values());
                }
                Repartition::RoundRobin => {
                    let elements = share.elements(state, self.descriptor.kind(), &value_type)?;
                    // Each chunk must hold at least one record, or `next` would fail.
                    let chunks = elements
                        .into_iter()
                        .filter(|bytes| !bytes.is_empty())
                        .map(|bytes| Chunk { group: None, bytes: bytes.to_vec(), at: 0 });
                    self.chunks.extend(chunks);
                }
            }
        }
        Ok(())
    }

    /// Adds the records of a key group that belong to this subtask. Each goes to the group that its key has now,
    /// because a type's `Hash` may have changed since.
    fn take_owned(
        &self,
        saved_group: u32,
        mut bytes: &[u8],
        restored: &RestoredOperator<'_>,
        hash_of: &dyn Fn(&T) -> u64,
        owned: &mut BTreeMap<u32, Chunk>,
    ) -> Result {
        let share = restored.share();
        while !bytes.is_empty() {
            let (mut record, taken) = self.descriptor.decode(bytes)?;
            bytes = &bytes[taken..];
            record.hash = hash_of(&record.value);
            restored.check_key(saved_group, record.hash)?;
            if !share.owns(record.hash) {
                continue;
            }

            let group = key_group(record.hash, share.max_parallelism);
            let chunk = owned.entry(group).or_insert_with(|| Chunk {
                group: Some((group, 0)),
                bytes: Vec::new(),
                at: 0,
            });
            if let Some((_, records)) = &mut chunk.group {
                *records += 1;
            }
            self.descriptor.encode(&record, &mut chunk.bytes)?;
        }
        Ok(())
    }

    /// Returns the edge's name in checkpoints.
    pub fn uid(&self) -> &str {
        &self.descriptor.identity.uid
    }

    /// Returns `true` once all records are replayed.
    pub fn is_over(&self) -> bool {
        self.chunks.is_empty()
    }

    /// Returns the next record.
    pub fn next(&mut self) -> Result<Option<StreamRecord<T>>> {
        let Some(chunk) = self.chunks.front_mut() else {
            return Ok(None);
        };
        let (record, taken) = self.descriptor.decode(&chunk.bytes[chunk.at..])?;

        chunk.at += taken;
        if let Some((_, left)) = &mut chunk.group {
            *left = left.saturating_sub(1);
        }
        if chunk.at >= chunk.bytes.len() {
            self.chunks.pop_front();
        }
        Ok(Some(record))
    }

    /// Adds the remaining records to the channel state of the next checkpoint.
    pub fn record(&self, into: &mut ChannelStateWriter<T>) {
        for chunk in &self.chunks {
            into.record_encoded(chunk.group, &chunk.bytes[chunk.at..]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkpoint::Identity;
    use crate::checkpoint::snapshot::{IN_FLIGHT, KeyGroupSnapshot};
    use crate::checkpoint::{
        CheckpointId, CheckpointMode, ChunkedBuffer, OperatorSnapshot, Participant,
        ParticipantSettings, StateData, StateSnapshot,
    };
    use crate::hash::KeyShare;
    use crate::hash::key_hash;
    use crate::testing::other_hashes::OtherHashes;
    use crate::time::Timestamp;
    use std::marker::PhantomData;
    use std::sync::Arc;

    const GROUPS: u32 = 16;
    const UID: &str = "in flight: a -> b";

    fn descriptor(
        me: u32,
        parallelism: u32,
        restored: Option<RestoredJob>,
    ) -> ChannelStateDescriptor<u32> {
        let identity = Identity { uid: UID.to_owned(), me, parallelism, max_parallelism: GROUPS };
        let mode = CheckpointMode::ExactlyOnce;
        ChannelStateDescriptor {
            identity,
            dealing: Repartition::ByKeyGroup,
            record: PhantomData,
            overtakes: true,
            participant: Participant::new(ParticipantSettings {
                subtask: me,
                mode,
                restored: restored.map(Arc::new),
                ..ParticipantSettings::default()
            }),
        }
    }

    /// Returns the hash of a record's key. There are fifty keys.
    fn hash_of(value: &u32) -> u64 {
        key_hash(&(value % 50))
    }

    /// Returns the channel state that a checkpoint holds for these records.
    fn saved(values: std::ops::Range<u32>) -> StateSnapshot {
        let descriptor = descriptor(0, 1, None);
        let mut groups = BTreeMap::new();
        for value in values {
            let (at, hash) = (Timestamp(value.into()), hash_of(&value));
            let group = key_group(hash, GROUPS);
            let image = groups.entry(group).or_insert_with(|| KeyGroupSnapshot {
                group,
                entries: 0,
                bytes: ChunkedBuffer::default(),
            });
            image.entries += 1;
            let encoded = descriptor.encode(&StreamRecord { at, hash, value }, image.bytes.end());
            encoded.expect("encodes");
        }
        StateSnapshot {
            name: RECEIVED.to_owned(),
            kind: descriptor.kind(),
            key_type: String::new(),
            value_type: descriptor.value_type(),
            data: StateData::Groups(groups.into_values().collect()),
        }
    }

    #[test]
    fn restored_records_go_to_the_new_owners_of_their_keys_in_order() {
        let hashes = OtherHashes;
        let sent = StateSnapshot { name: SENT.to_owned(), ..saved(200..300) };
        let image = OperatorSnapshot {
            uid: UID.to_owned(),
            name: IN_FLIGHT.to_owned(),
            max_parallelism: GROUPS,
            parallelism: 1,
            watermark: Timestamp::MIN,
            states: vec![sent, saved(0..200)],
        };
        for parallelism in 1..4 {
            hashes.change();
            let mut all = Vec::new();
            for me in 0..parallelism {
                let job = RestoredJob::new(CheckpointId(1), [(0, image.clone())]);
                let descriptor = descriptor(me, parallelism, Some(job));
                let mut replay =
                    ChannelStateReader::new(descriptor, &hash_of).expect("is restored");
                let share = KeyShare { me, parallelism, max_parallelism: GROUPS };
                let mut last = BTreeMap::new();
                while let Some(record) = replay.next().expect("decodes") {
                    assert_eq!(record.hash, hash_of(&record.value));
                    assert!(share.owns(record.hash), "{} is another's", record.value);
                    let before = last.insert(record.hash, record.value);
                    assert!(before < Some(record.value), "the order of a key");
                    all.push(record.value);
                }
            }
            all.sort_unstable();
            assert_eq!(all, (0..300).collect::<Vec<_>>(), "at {parallelism}");
        }
    }
}
