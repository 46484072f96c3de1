//! Channel state: the in-flight records that are part of an unaligned checkpoint.
//!
//! An unaligned checkpoint takes the snapshot of a subtask immediately, no matter what waits in the subtask's channels.
//! Records that a barrier has overtaken still precede it, so they become part of the snapshot. The sending end persists
//! the records that have not left (`writer::SENT`). The receiving end persists the records that a channel delivers
//! between the snapshot and its own barrier (`writer::RECEIVED`). See Chandy and Lamport, "Distributed Snapshots:
//! Determining Global States of Distributed Systems" (1985).
//!
//! A later attempt replays these records before any new input, received ones first (`reader::ChannelStateReader`).
//! Signals are not persisted: the producers send watermarks and the end of input again.

mod input;
mod reader;
mod writer;

pub(super) use input::InputChannelState;
pub(super) use writer::{ChannelStateWriter, SENT};

use crate::channel::{Record, StreamRecord};
use crate::checkpoint::codec::{decode_from, encode_into};
use crate::checkpoint::{Identity, Participant, StateKind, stored_name};
use crate::error::{Error, Result};
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::marker::PhantomData;

/// The rule by which restored in-flight records find their subtask.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Repartition {
    /// The subtask that owns the record's key group.
    ByKeyGroup,
    /// Any subtask: records are distributed in turn.
    RoundRobin,
}

/// Describes how both ends of an edge save its channel state.
pub struct ChannelStateDescriptor<T> {
    /// Identity of the edge in checkpoints.
    pub identity: Identity,
    /// The rule by which restored records find their subtask.
    pub dealing: Repartition,
    /// `true` if barriers may overtake on this edge. Otherwise it only replays the records of an earlier attempt.
    pub overtakes: bool,
    /// The subtask's participant in checkpoints.
    pub participant: Participant,
    /// The type of the records.
    pub record: PhantomData<fn() -> T>,
}

impl<T> Clone for ChannelStateDescriptor<T> {
    fn clone(&self) -> Self {
        ChannelStateDescriptor {
            identity: self.identity.clone(),
            dealing: self.dealing,
            overtakes: self.overtakes,
            participant: self.participant.clone(),
            record: PhantomData,
        }
    }
}

/// Bytes before the value of an encoded record: its time and its hash.
const HEAD_BYTES: usize = 16;

impl<T: Record> ChannelStateDescriptor<T> {
    /// Returns the name of the records' type in checkpoints.
    fn value_type(&self) -> String {
        stored_name::<T>().to_owned()
    }

    fn kind(&self) -> StateKind {
        match self.dealing {
            Repartition::ByKeyGroup => StateKind::Keyed,
            Repartition::RoundRobin => StateKind::List,
        }
    }

    fn encode(&self, record: &StreamRecord<T>, into: &mut Vec<u8>) -> Result {
        into.extend(record.at.0.to_le_bytes());
        into.extend(record.hash.to_le_bytes());
        encode_into(&record.value, into).map_err(|error| error.at(&self.identity.uid))
    }

    fn decode(&self, bytes: &[u8]) -> Result<(StreamRecord<T>, usize)> {
        let (head, rest) = bytes
            .split_at_checked(HEAD_BYTES)
            .ok_or_else(|| Error::user("a record in flight is cut off").at(&self.identity.uid))?;

        let word = |at: usize| {
            let mut word = [0; 8];
            word.copy_from_slice(&head[at..at + 8]);
            word
        };
        let at = Timestamp(i64::from_le_bytes(word(0)));
        let hash = u64::from_le_bytes(word(8));

        let (value, taken) = decode_from(rest).map_err(|error| error.at(&self.identity.uid))?;
        Ok((StreamRecord { at, hash, value }, HEAD_BYTES + taken))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkpoint::schema::is_compatible;
    use crate::exchange::Either;

    #[derive(serde::Serialize, serde::Deserialize)]
    struct Order {
        amount: u32,
    }

    #[test]
    fn records_saved_by_the_former_codec_are_still_read() {
        let (now, order) = (stored_name::<Either<Order, u8>>(), stored_name::<Order>());
        assert!(order.contains("amount"), "{order}");
        // The name of the type when each of the two streams had its own codec.
        let (path, _) = now.split_once('<').expect("it is generic");
        let before = format!("{path}<{order}, u8>");
        assert!(is_compatible(&before, now), "{before} and {now}");
        let mut bytes = vec![1];
        encode_into(&7_u8, &mut bytes).expect("encodes");
        let decoded = decode_from::<Either<Order, u8>>(&bytes).expect("decodes");
        assert!(matches!(decoded, (Either::Second(7), 2)));
    }
}
