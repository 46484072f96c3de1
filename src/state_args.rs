//! Command-line options for the backend of keyed state.

use crate::show_default::ShowDefault;
use clap::Args;
use std::path::PathBuf;
use tidegate_engine::constants::{DEFAULT_STATE_DIR, DEFAULT_STATE_DIR_ON_DISK};
use tidegate_engine::state::{AutoState, RocksDbSettings, StateBackend};

/// Memory that a process uses without any state. With a smaller limit for state, state is in RocksDB from the start.
const STATELESS_PROCESS_BYTES: u64 = 64 << 20;

/// The options for the backend of keyed state, a part of [`EnvArgs`](crate::EnvArgs).
#[derive(Args, Clone, Debug, Default)]
pub struct StateArgs {
    /// Storage of keyed state: memory; rocksdb for state that doesn't fit into --state-memory; or auto, which
    /// moves state to RocksDB when the process uses half of the available memory
    #[arg(long, value_name = "BACKEND", value_enum, show_default("auto"))]
    pub state_backend: Option<StateBackendName>,
    /// Megabytes of memory for keyed state with `--state-backend rocksdb`, including indexes and caches
    #[arg(long, value_name = "MB", value_parser = clap::value_parser!(u64).range(1..=1 << 20),
        show_default(RocksDbSettings::default().table_memory >> 20))]
    pub state_memory: Option<u64>,
    /// Folder for RocksDB's files while the job runs
    #[arg(long, value_name = "DIR",
        show_default(format_args!("{DEFAULT_STATE_DIR}, or {DEFAULT_STATE_DIR_ON_DISK} if /tmp is in memory")))]
    pub state_dir: Option<PathBuf>,
}

impl StateArgs {
    /// Returns the backend that the options choose. They complete the configured settings of RocksDB.
    pub(crate) fn backend(&self, mut rocksdb: RocksDbSettings) -> StateBackend {
        if let Some(folder) = &self.state_dir {
            rocksdb.state_dir.clone_from(folder);
        }
        if let Some(megabytes) = self.state_memory {
            rocksdb.table_memory = megabytes << 20;
        }

        match self.state_backend {
            Some(StateBackendName::Memory) => StateBackend::Memory,
            Some(StateBackendName::Rocksdb) if rocksdb.table_memory < STATELESS_PROCESS_BYTES => {
                StateBackend::RocksDb(rocksdb)
            }
            // State that fits into memory stays there, because RocksDB costs two thirds of the speed.
            Some(StateBackendName::Rocksdb) => StateBackend::Auto(AutoState {
                moves_at: Some(rocksdb.table_memory),
                required: true,
                rocksdb,
            }),
            None | Some(StateBackendName::Auto) => {
                StateBackend::Auto(AutoState { rocksdb, ..AutoState::default() })
            }
        }
    }
}

/// The backends that `--state-backend` knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum StateBackendName {
    /// Starts in memory, and moves to RocksDB when memory runs short.
    Auto,
    /// Keeps all state in memory.
    Memory,
    /// Keeps state in memory up to `--state-memory`, and larger state in RocksDB with a cache in memory.
    Rocksdb,
}
