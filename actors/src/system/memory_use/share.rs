//! The share of a process in its TaskManager's memory, and the report of what it uses.
//!
//! The shares are proportional to slots, and add up to the whole memory.

use super::MemoryFractions;
use rustix::fs::{MemfdFlags, memfd_create};
use serde::{Deserialize, Serialize};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

/// Environment variable with the bytes of memory that a process may use.
const SHARE: &str = "TIDEGATE_MEMORY";

/// Environment variable with the path of a [`MemoryBoard`]. Older programs find no text in it, and give state half of
/// their share.
const BOARD: &str = "TIDEGATE_MEMORY_BOARD";

/// Environment variable with the [`MemoryFractions`] of a TaskManager.
const FRACTIONS: &str = "TIDEGATE_MEMORY_FRACTIONS";

/// The position of a report on its board. Older TaskManagers write to the bytes before it.
const REPORT_OFFSET: u64 = 64;

/// Returns the bytes of memory that the environment grants to this process.
pub fn granted_memory() -> Option<u64> {
    std::env::var(SHARE).ok()?.trim().parse().ok()
}

/// Returns the fractions that a TaskManager has set for this process.
pub(crate) fn granted_fractions() -> Option<MemoryFractions> {
    std::env::var(FRACTIONS).ok()?.parse().ok()
}

/// Bytes of memory for state and for the network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MemoryParts {
    /// Tables and block cache of state that can spill.
    pub state: u64,
    /// Segments with frames.
    pub network: u64,
}

/// A file in which a process shows its TaskManager how much memory it uses.
#[derive(Debug)]
pub struct MemoryBoard(File);

impl MemoryBoard {
    /// Creates a board in memory, which leaves no file behind.
    pub fn new() -> io::Result<Self> {
        let file = memfd_create("tidegate-memory", MemfdFlags::CLOEXEC)?;
        Ok(MemoryBoard(file.into()))
    }

    /// Returns the variables for the process of this board.
    pub fn environment(
        &self,
        share: u64,
        fractions: MemoryFractions,
    ) -> [(&'static str, String); 3] {
        let process = std::process::id();
        let file = self.0.as_raw_fd();
        [
            (SHARE, share.to_string()),
            (BOARD, format!("/proc/{process}/fd/{file}")),
            (FRACTIONS, fractions.to_string()),
        ]
    }

    /// Returns the latest report of the process; zeros before the first.
    pub fn read(&self) -> MemoryParts {
        let mut numbers = [[0; 8]; 2];
        // The board is empty until the first report.
        let _ = self.0.read_exact_at(numbers.as_flattened_mut(), REPORT_OFFSET);
        let [state, network] = numbers.map(u64::from_le_bytes);
        MemoryParts { state, network }
    }
}

/// The share of this process in the memory of its TaskManager.
#[derive(Clone, Debug)]
pub(crate) struct MemoryShare {
    pub bytes: u64,
    board: PathBuf,
}

impl MemoryShare {
    /// Returns the share that a TaskManager gave this process.
    pub fn of_process() -> Option<Self> {
        let board = std::env::var_os(BOARD)?.into();
        let bytes = granted_memory()?;
        Some(MemoryShare { bytes, board })
    }

    /// Shows the TaskManager how much memory this process uses.
    pub fn publish(&self, used: MemoryParts) {
        let numbers = [used.state, used.network].map(u64::to_le_bytes);
        // After an error, the TaskManager shows the last numbers.
        let _ = OpenOptions::new()
            .write(true)
            .open(&self.board)
            .and_then(|board| board.write_all_at(numbers.as_flattened(), REPORT_OFFSET));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_taskmanager_reads_what_its_process_writes() {
        let board = MemoryBoard::new().unwrap();
        let [_, (_, path), _] = board.environment(1 << 20, MemoryFractions::default());
        let share = MemoryShare { bytes: 1 << 20, board: path.into() };
        assert_eq!(board.read(), MemoryParts::default(), "nothing is known yet");
        for (state, network) in [(u64::MAX, u64::MAX), (8 << 40, 0)] {
            share.publish(MemoryParts { state, network });
            assert_eq!(board.read(), MemoryParts { state, network });
        }
    }
}
