//! Settings of the state backend.

use crate::constants;
use crate::location::local_path;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// The storage of a job's keyed state while it runs.
#[non_exhaustive]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum StateBackend {
    /// Tables in memory.
    #[default]
    Memory,
    /// Tables in memory up to a limit, and RocksDB for the rest.
    RocksDb(RocksDbSettings),
    /// Tables in memory until they are large, then the same as `RocksDb`.
    Auto(AutoState),
}

/// Settings of state that moves to RocksDB when it has become large.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct AutoState {
    /// The memory of the process, in bytes, at which state moves to RocksDB. Default: half of the memory that it may
    /// use.
    pub moves_at: Option<u64>,
    /// `true` if the job fails at its start when RocksDB can't be used. Otherwise state stays in memory then.
    pub required: bool,
    /// The settings of RocksDB.
    pub rocksdb: RocksDbSettings,
}

impl StateBackend {
    /// Returns the settings of RocksDB, if state may use it.
    pub fn rocksdb(&self) -> Option<&RocksDbSettings> {
        match self {
            StateBackend::Memory => None,
            StateBackend::RocksDb(rocksdb) => Some(rocksdb),
            StateBackend::Auto(auto) => Some(&auto.rocksdb),
        }
    }
}

/// Settings of RocksDB state. Sizes are in bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct RocksDbSettings {
    /// The folder for state of running jobs. Each process creates its own folder in it. Recovery uses checkpoints,
    /// never this folder. Default: `/tmp/flink-state`. Where that is in memory, `/var/tmp/flink-state` replaces it.
    pub state_dir: PathBuf,
    /// Column families that exist from the beginning. Each state adds another. Default: `default`, `user_state`,
    /// `operator_state`.
    pub column_families: Vec<String>,
    /// The size at which the write buffer of a column family is written to a file. Default: 64 MiB.
    pub write_buffer_size: u64,
    /// The size of a block, the unit in which files are read. It applies to windows; other states use at most 4 KiB.
    /// Default: 64 KiB.
    pub block_size: u64,
    /// The memory for the block cache and the write buffers of all databases in the process, at most. Up to the default,
    /// `table_memory` may reduce it. A larger size comes on top of that limit. Default: 256 MiB.
    pub cache_size: u64,
    /// Bits per key of the Bloom filters, which rule out files without the key. Default: 10.
    pub bloom_bits_per_key: u32,
    /// `true` if RocksDB collects statistics, which become metrics. Default: `true`.
    pub statistics: bool,
    /// The memory for state in the process: typed tables in front of RocksDB, and for up to 5/8 of it indexes, filters
    /// and the block cache. Default: 512 MiB.
    pub table_memory: u64,
}

impl Default for RocksDbSettings {
    fn default() -> Self {
        let families = ["default", "user_state", "operator_state"];
        RocksDbSettings {
            state_dir: PathBuf::from(constants::DEFAULT_STATE_DIR),
            column_families: families.map(str::to_owned).to_vec(),
            write_buffer_size: 64 << 20,
            block_size: 64 << 10,
            cache_size: 256 << 20,
            bloom_bits_per_key: 10,
            statistics: true,
            table_memory: 512 << 20,
        }
    }
}

impl RocksDbSettings {
    /// Checks the settings. The error names the first invalid one and its limit.
    pub fn check(&self) -> Result<(), String> {
        local_path(&self.state_dir).map_err(|error| format!("state backend: {error}"))?;

        let sizes = [
            ("write_buffer_size", self.write_buffer_size, 64 << 10),
            ("block_size", self.block_size, 1 << 10),
            ("cache_size", self.cache_size, 1 << 20),
            ("table_memory", self.table_memory, 1 << 10),
        ];
        for (name, size, least) in sizes {
            if size < least {
                return Err(format!(
                    "state backend: {name} is {size} and has to be at least {least} bytes"
                ));
            }
        }

        if self.bloom_bits_per_key > 64 {
            return Err("state backend: bloom_bits_per_key is more than 64".to_owned());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_settings_have_defaults_and_invalid_ones_are_errors() {
        let read = serde_json::from_str::<RocksDbSettings>;
        let settings = read(r#"{"block_size": 4096}"#).unwrap();
        let defaults = RocksDbSettings::default();
        assert_eq!((settings.block_size, defaults.block_size), (4096, 65_536));
        assert_eq!(settings.write_buffer_size, 67_108_864);
        assert_eq!(settings.column_families, defaults.column_families);
        assert_eq!((defaults.check(), settings.check()), (Ok(()), Ok(())));
        assert!(read(r#"{"blocksize": 1}"#).is_err());
        assert!(read(r#"{"cache_size": 0}"#).unwrap().check().is_err());
    }
}
