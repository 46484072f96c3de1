//! The source's split in checkpoints.

use super::definition::{Definition, Identity};
use pgwire_replication::Lsn;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use tidegate_engine::checkpoint::codec;
use tidegate_engine::error::{Error, Result};

const VERSION: u8 = 2;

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
    pub reading: Option<Reading>,
    /// `true` until the log flows, if no operator of the job has state from before this source.
    pub is_new_job: bool,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct TablePosition {
    pub name: String,
    pub identity: Identity,
    /// The key after which the snapshot continues; empty at its start, and `None` after its end.
    pub unread_after: Option<Vec<String>>,
    /// `None` before the first look, and in version 1.
    pub definition: Option<Definition>,
    /// A snapshot replaces the changes that commit before this position, so none of them can fail the job.
    pub old_before: u64,
    /// No column has been dropped since this position.
    pub stable_since: u64,
    /// The number of the user's last request that was accepted.
    pub request: u64,
    pub wanted: Option<Wanted>,
}

impl TablePosition {
    /// Creates the position of a table that has not been read.
    pub fn new(name: String, identity: Identity) -> Self {
        TablePosition { name, identity, unread_after: Some(Vec::new()), ..TablePosition::default() }
    }
}

/// The need to read a table again.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Wanted {
    /// `true` if the rows that it lacks are to be deleted.
    pub sweeps: bool,
    /// The log must get here first, as earlier changes may be of rows that are gone.
    pub after: u64,
}

/// A reading that ends with a sweep.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Reading {
    pub id: u64,
    pub purpose: Purpose,
    pub tables: BTreeSet<String>,
    pub stage: Stage,
    /// The copies that have seen all of it, and so can tell which rows to delete.
    pub members: Members,
}

/// The uids of sinks and operators, each with the identity of its table.
pub(super) type Members = BTreeMap<String, u64>;

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(super) enum Purpose {
    Repair,
    /// The tables are empty at this place of the log, so the log waits, and no row is read.
    Truncation,
    /// A job from scratch deletes the rows that an earlier one has left in its targets.
    Leftovers,
}

/// The stages of a reading, in their order.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(super) enum Stage {
    Begin,
    Read,
    /// The rows must be committed before the sweep.
    Flush,
    Sweep,
    /// The sweep must be committed before any subtask stops noting its rows.
    Settle,
    Close,
}

/// The fields of a position in version 1.
type FirstPosition = (u64, Option<History>, Place, Vec<(String, Identity, Option<Vec<String>>)>);

impl Position {
    pub fn encode(&self) -> Result<Vec<u8>> {
        codec::encode(&(VERSION, self))
    }

    pub fn decode(bytes: &[u8]) -> Result<Self> {
        match bytes.split_first() {
            Some((&VERSION, rest)) => codec::decode(rest),
            Some((1, rest)) => {
                let (lineage, history, place, tables): FirstPosition = codec::decode(rest)?;
                let tables = tables.into_iter().map(|(name, identity, unread_after)| {
                    TablePosition { unread_after, ..TablePosition::new(name, identity) }
                });
                Ok(Position {
                    lineage,
                    history,
                    place,
                    tables: tables.collect(),
                    ..Position::default()
                })
            }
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
        let wanted =
            self.tables.iter().filter(|table| table.wanted.is_some()).map(|table| &table.name);
        let again = wanted
            .chain(self.reading.iter().flat_map(|reading| &reading.tables))
            .map(|name| format!("{name}: is being read again"));
        std::iter::once(log).chain(snapshots).chain(again).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_position_opens() {
        let stored =
            b"\x01\x07\x01\x0277\x01\x10\x03\x01\x06orders\x09\x01\x08\x01\x02\x01\x01\x0242";
        let migrated = Position::decode(stored).unwrap().encode().unwrap();
        let position = Position::decode(&migrated).unwrap();

        assert_eq!(
            position.describe("shop"),
            ["slot shop: 0/10, change 3", "orders: snapshot after the key (42)"]
        );
    }
}
