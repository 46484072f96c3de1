//! The source's split in checkpoints.

use pgwire_replication::Lsn;
use serde::{Deserialize, Serialize};
use tidegate_engine::checkpoint::codec;
use tidegate_engine::error::{Error, Result};

const VERSION: u8 = 1;

/// A place in the log. It follows the transactions that commit before `lsn`, and some changes of the one that commits there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Place {
    pub lsn: u64,
    pub changes: u64,
}

impl Place {
    pub fn before(lsn: Lsn) -> Self {
        Place { lsn: lsn.0, changes: 0 }
    }
}

/// The log to which a place refers. A standby that takes over keeps the system, and begins a new timeline.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct History {
    pub system: String,
    pub timeline: u32,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Position {
    /// A random number that a job from scratch chooses. By it, a run recognizes the connections of its predecessors.
    pub lineage: u64,
    /// `None` before the first connection.
    pub history: Option<History>,
    pub place: Place,
    pub tables: Vec<TablePosition>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct TablePosition {
    pub name: String,
    pub identity: Identity,
    /// The key after which the snapshot continues; empty at its start, and `None` after its end.
    pub unread_after: Option<Vec<String>>,
}

/// The properties of a table whose change the log doesn't show.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Identity {
    pub oid: u32,
    /// The id of its entry in the publication; `None` if that has whole schemas, or lacks it.
    pub membership: Option<u32>,
    /// The numbers of the primary key's columns.
    pub key: Vec<i16>,
}

impl Identity {
    /// Describes how a table has changed, if it has.
    pub fn difference(&self, now: &Identity, table: &str) -> Option<String> {
        let event = if self.oid != now.oid {
            "was replaced by another one"
        } else if self.membership != now.membership {
            "has left the publication"
        } else if self.key != now.key {
            "has another primary key"
        } else {
            return None;
        };
        Some(format!("the table '{table}' {event}"))
    }
}

impl Position {
    pub fn encode(&self) -> Result<Vec<u8>> {
        codec::encode(&(VERSION, self))
    }

    pub fn decode(bytes: &[u8]) -> Result<Self> {
        match bytes.split_first() {
            Some((&VERSION, rest)) => codec::decode(rest),
            _ => Err(Error::user(
                "the position in the checkpoint has an unknown format; resume with the version that wrote it",
            )),
        }
    }

    pub fn describe(&self, slot: &str) -> Vec<String> {
        let log = format!("slot {slot}: {}, change {}", Lsn(self.place.lsn), self.place.changes);
        let snapshots = self.tables.iter().filter_map(|table| {
            let key = table.unread_after.as_ref()?.join(", ");
            Some(format!("{}: snapshot after the key ({key})", table.name))
        });
        std::iter::once(log).chain(snapshots).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_position_opens() {
        let stored =
            b"\x01\x07\x01\x0277\x01\x10\x03\x01\x06orders\x09\x01\x08\x01\x02\x01\x01\x0242";
        let position = Position::decode(stored).unwrap();

        assert_eq!(
            position.describe("shop"),
            ["slot shop: 0/10, change 3", "orders: snapshot after the key (42)"]
        );
        assert_eq!(position.encode().unwrap(), stored);
    }
}
