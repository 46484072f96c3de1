//! The settings that tune RocksDB. They have Flink's names.

use crate::config::Config;
use crate::config::key::{Key, Kind, key};
use crate::config::values::bytes;
use tidegate_engine::state::RocksDbSettings;

pub(in crate::config) const WRITE_BUFFER: &str = "state.backend.rocksdb.writebuffer.size";
pub(in crate::config) const BLOCK: &str = "state.backend.rocksdb.block.blocksize";
pub(in crate::config) const CACHE: &str = "state.backend.rocksdb.block.cache-size";
pub(in crate::config) const FILTER: &str = "state.backend.rocksdb.bloom-filter.bits-per-key";
const FAMILIES: &str = "state.backend.rocksdb.column-families";

pub(super) const KEYS: &[Key] = &[
    key(
        WRITE_BUFFER,
        "64 MB",
        Kind::Text,
        "Size at which a write buffer of RocksDB becomes a file; at least 64 KB",
    ),
    key(
        BLOCK,
        "64 KB",
        Kind::Text,
        "Unit in which RocksDB reads the files of windows, from 1 KB to 1 GB; other states use at most 4 KB",
    ),
    key(
        CACHE,
        "256 MB",
        Kind::Text,
        "Memory for RocksDB's block cache and write buffers in each process; at least 1 MB. A larger size than the default comes on top of the memory for state",
    ),
    key(
        FILTER,
        "10",
        Kind::Text,
        "Bits for each key in RocksDB's Bloom filters, up to 64; 0 turns them off",
    ),
    key(
        FAMILIES,
        "default,user_state,operator_state",
        Kind::Text,
        "Column families that each database of RocksDB has besides those of its state, separated by commas",
    ),
];

/// Parses a size as Flink does: a number alone counts bytes.
pub(in crate::config) fn size(text: &str) -> Option<u64> {
    text.parse().ok().or_else(|| bytes(text))
}

impl Config {
    /// Returns the settings of RocksDB. Scripts for Flink may have any size, so one beyond a limit counts as that limit.
    pub(crate) fn rocksdb(&self) -> RocksDbSettings {
        let usual = RocksDbSettings::default();
        let size_of = |name, usual, least, most| {
            self.text(name).and_then(size).map_or(usual, |size: u64| size.clamp(least, most))
        };
        let bits = self.text(FILTER).and_then(|bits| bits.parse::<f64>().ok());
        let families = self.text(FAMILIES).map(|names| {
            names
                .split(',')
                .map(str::trim)
                .filter(|name| !name.is_empty())
                .map(str::to_owned)
                .collect()
        });

        RocksDbSettings {
            write_buffer_size: size_of(WRITE_BUFFER, usual.write_buffer_size, 64 << 10, 64 << 30),
            block_size: size_of(BLOCK, usual.block_size, 1 << 10, 1 << 30),
            cache_size: size_of(CACHE, usual.cache_size, 1 << 20, 1 << 44),
            bloom_bits_per_key: bits
                .map_or(usual.bloom_bits_per_key, |bits| bits.min(64.0).round() as u32),
            column_families: families.unwrap_or_else(|| usual.column_families.clone()),
            ..usual
        }
    }
}
