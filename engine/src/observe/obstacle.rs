//! The obstacle that blocks a subtask although it has input.

use serde::{Deserialize, Serialize};
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The first stage of a chain that takes no record now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// An operator or sink, by name, that waits for another thread or system.
    Operator(Rc<str>),
    /// A channel without credit: the consumer has not processed what it was sent.
    Channel {
        /// The edge.
        edge: u32,
        /// The consumer's subtask number.
        to: u32,
    },
    /// Other channels whose barriers have not arrived.
    Alignment,
}

/// [`Obstacle`] as statistics have it: operators are given by number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum BlockedBy {
    /// An operator or sink.
    Operator(u32),
    /// A channel without credit.
    Channel {
        /// The edge.
        edge: u32,
        /// The consumer's subtask number.
        to: u32,
    },
    /// Other channels whose barriers have not arrived.
    Alignment,
    /// The rate limit that the user has set.
    RateLimit,
}

/// A [`BlockedBy`] that is written by one thread and read by others.
#[derive(Debug, Default)]
pub struct ObstacleCell(AtomicU64);

/// The bits of an edge's number. Subtask numbers have 32, and the kind the rest.
const EDGE_BITS: u32 = 28;

impl ObstacleCell {
    /// Stores the current obstacle.
    pub fn set(&self, obstacle: Option<BlockedBy>) {
        let (kind, edge, number) = match obstacle {
            None => (0, 0, 0),
            Some(BlockedBy::Operator(number)) => (1, 0, number),
            Some(BlockedBy::Channel { edge, to }) => (2, edge, to),
            Some(BlockedBy::Alignment) => (3, 0, 0),
            Some(BlockedBy::RateLimit) => (4, 0, 0),
        };

        // One word, so that no reader sees parts of two obstacles.
        let bits = kind << (32 + EDGE_BITS) | u64::from(edge) << 32 | u64::from(number);
        self.0.store(bits, Relaxed);
    }

    /// Returns the latest obstacle.
    pub fn get(&self) -> Option<BlockedBy> {
        let bits = self.0.load(Relaxed);
        let edge = (bits >> 32) as u32 & ((1 << EDGE_BITS) - 1);
        let number = bits as u32;

        match bits >> (32 + EDGE_BITS) {
            1 => Some(BlockedBy::Operator(number)),
            2 => Some(BlockedBy::Channel { edge, to: number }),
            3 => Some(BlockedBy::Alignment),
            4 => Some(BlockedBy::RateLimit),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_returns_what_was_stored() {
        let cell = ObstacleCell::default();
        assert_eq!(cell.get(), None);
        for obstacle in [
            BlockedBy::Operator(7),
            BlockedBy::Channel { edge: 3, to: u32::MAX },
            BlockedBy::Alignment,
            BlockedBy::RateLimit,
        ] {
            cell.set(Some(obstacle));
            assert_eq!(cell.get(), Some(obstacle));
        }
    }
}
