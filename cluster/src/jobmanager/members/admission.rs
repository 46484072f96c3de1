//! The messages between the members of a cluster and a JobManager without a cluster state.

use crate::registry::Member;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The path at which a JobManager answers whether it has a cluster state.
pub(crate) const FOUNDING_PATH: &str = "/tidegate/v1/internal/founding";

/// The path at which a new JobManager joins.
pub(crate) const JOIN_PATH: &str = "/tidegate/v1/internal/members";

/// The answer of a JobManager to one that has no cluster state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Founding {
    /// It has no cluster state either.
    New,
    /// It belongs to a cluster.
    Member,
}

/// The answer to a JobManager that joins: its number, and all members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Admission {
    pub id: u64,
    pub members: BTreeMap<u64, Member>,
}
