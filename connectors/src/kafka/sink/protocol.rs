//! The operations of Kafka that exactly-once output needs. As a trait, so that a simulated broker can crash, forget
//! and repeat requests in tests.

use super::committable::Owner;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use tidegate_engine::error::{Error, Result};

/// Progress of a slot: the output that is committed. It is written in the same transaction as the output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Marker {
    /// All output up to this checkpoint is committed.
    pub(crate) checkpoint: u64,
    /// The attempt that owns the slot. All others are fenced.
    pub(crate) owner: Owner,
    /// Earlier owners since the last commit, the latest last. Their output in a checkpoint still continues the
    /// committed output.
    pub(crate) previous_owners: Vec<Owner>,
}

/// JSON format of a marker, so that people can read it.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Written {
    checkpoint: u64,
    owner: String,
    #[serde(default)]
    heir_of: Vec<String>,
}

/// The most earlier owners in a marker.
const MAX_EARLIER_OWNERS: usize = 32;

impl Marker {
    /// Creates the marker of a slot whose output up to `checkpoint` was committed by `owner`.
    pub(crate) fn new(checkpoint: u64, owner: Owner) -> Self {
        Marker { checkpoint, owner, previous_owners: Vec::new() }
    }

    /// Creates the marker of a slot that `owner` takes over from the owner in `before`.
    pub(crate) fn take_over(checkpoint: u64, owner: Owner, before: &Marker) -> Self {
        let mut previous_owners = before.previous_owners.clone();
        previous_owners.push(before.owner);
        // A job that fails again and again before its first commit must not grow the marker forever.
        previous_owners.drain(..previous_owners.len().saturating_sub(MAX_EARLIER_OWNERS));
        Marker { checkpoint, owner, previous_owners }
    }

    /// Returns `true` if the output of `owner` after this marker continues the committed output.
    pub(crate) fn is_continued_by(&self, owner: Owner) -> bool {
        self.owner == owner || self.previous_owners.contains(&owner)
    }

    pub(crate) fn encode(&self) -> Result<Vec<u8>> {
        let hex = |owner: &Owner| format!("{:016x}", owner.0);
        let written = Written {
            checkpoint: self.checkpoint,
            owner: hex(&self.owner),
            heir_of: self.previous_owners.iter().map(hex).collect(),
        };
        serde_json::to_vec(&written).map_err(Error::internal)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let written: Written = serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
        let owner = |hex: &String| {
            u64::from_str_radix(hex, 16).map(Owner).map_err(|error| error.to_string())
        };
        Ok(Marker {
            checkpoint: written.checkpoint,
            owner: owner(&written.owner)?,
            previous_owners: written.heir_of.iter().map(owner).collect::<Result<_, _>>()?,
        })
    }
}

/// Error of a step of a commit.
#[derive(Debug)]
pub(crate) enum CommitError {
    /// Permanent: another attempt would fail too.
    Fatal(Error),
    /// Unknown outcome: a connection was lost, an answer did not arrive, or another instance has fenced this one.
    /// The instance can't be used any more. Only the markers tell what happened, read after a new instance was
    /// created.
    Unsure(String),
}

impl From<Error> for CommitError {
    fn from(error: Error) -> Self {
        CommitError::Fatal(error)
    }
}

/// The markers of all slots.
pub(crate) type Markers = BTreeMap<u32, Marker>;

/// The operations that the committers of one sink need.
pub(crate) trait Broker {
    /// The kind of its producers.
    type Instance: Instance;

    /// Creates an instance with the slot's transactional id. Afterwards no older instance with this id can commit,
    /// and the outcome of their transactions is final.
    fn fence(&self, slot: u32) -> Result<Self::Instance, CommitError>;

    /// Fences several slots, at the same time if that is faster. Returns the result of each.
    fn fence_all(&self, slots: &[u32]) -> Vec<Result<Self::Instance, CommitError>> {
        slots.iter().map(|slot| self.fence(*slot)).collect()
    }

    /// Returns all slots that ever existed, and the markers that are visible now. Open transactions may still
    /// change them.
    fn read_visible(&self) -> Result<(BTreeSet<u32>, Markers), CommitError>;

    /// Returns the markers of all transactions that ended before the call.
    fn markers(&self) -> Result<Markers, CommitError>;

    /// Returns `true` if the caller should read the markers although it knows its own, to notice their loss.
    fn is_check_due(&self) -> bool;

    /// Waits before the next attempt. Returns `false` after too many of them.
    fn pause(&self, tries: u32) -> bool;

    /// Returns the addresses of the brokers, for errors.
    fn servers(&self) -> &str;
}

/// A producer with one epoch.
pub(crate) trait Instance {
    /// Begins the transaction.
    fn begin(&mut self) -> Result<(), CommitError>;

    /// Sends records.
    fn produce(&mut self, records: &[u8]) -> Result<(), CommitError>;

    /// Sends the marker.
    fn mark(&mut self, marker: &Marker) -> Result<(), CommitError>;

    /// Commits the transaction.
    fn commit(&mut self) -> Result<(), CommitError>;

    /// Returns `true` if another transaction may follow a successful commit. That needs an answer to each request so far: a
    /// broker can't tell a late request from one of the next transaction.
    fn is_reusable(&self) -> bool;
}
