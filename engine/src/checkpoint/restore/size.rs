//! Estimates the memory that restored state needs once it is decoded.

use super::RestoredJob;
use crate::checkpoint::log::LogManifest;
use crate::checkpoint::snapshot::{OperatorSnapshot, StateData};

/// Bytes in memory for each encoded one: numbers are encoded with few bytes, and tables are up to half empty.
const BYTES_PER_BYTE: u64 = 3;
/// Further bytes for each entry, such as the headers of its allocations.
const BYTES_PER_ENTRY: u64 = 48;

impl RestoredJob {
    /// Estimates the bytes that the keyed state of an operator needs in memory, in all subtasks together.
    pub fn estimate_memory(&self, uid: &str) -> u64 {
        self.memory.get(uid).copied().unwrap_or(0)
    }
}

/// Estimates the bytes of the keyed state in these snapshots.
pub(super) fn estimate(images: &[OperatorSnapshot]) -> u64 {
    let states = images.iter().flat_map(|image| &image.states);
    states.map(|state| estimate_state(&state.data)).fold(0, u64::saturating_add)
}

fn estimate_state(data: &StateData) -> u64 {
    let entries = match data {
        StateData::Groups(groups) => {
            groups.iter().map(|group| group.entries).fold(0, u64::saturating_add)
        }
        StateData::Stored(stored) => {
            stored.groups().map(|group| group.index.entries).fold(0, u64::saturating_add)
        }
        StateData::Files(log) if log.index.is_only_log() => {
            // A manifest that can't be read fails the load.
            let live_bytes = LogManifest::of(log).unwrap_or_default().live_bytes;
            return in_memory(log.index.entries, live_bytes);
        }
        StateData::Elements(_) | StateData::Files(_) | StateData::Streamed(_) => return 0,
    };
    in_memory(entries, data.bytes())
}

fn in_memory(entries: u64, encoded_bytes: u64) -> u64 {
    let contents = encoded_bytes.saturating_mul(BYTES_PER_BYTE);
    contents.saturating_add(entries.saturating_mul(BYTES_PER_ENTRY))
}
