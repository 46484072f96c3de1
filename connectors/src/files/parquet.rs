//! Parquet files, in local folders and in buckets.

pub(crate) mod chunks;
pub(super) mod columns;
pub(super) mod folders;
pub(crate) mod footer;
mod opening;
mod projection;
mod reader;
pub(crate) mod rows;
mod sink;
mod source;
mod thread;

pub use sink::ParquetOut;
pub use source::ParquetSource;

use parquet::basic::{Compression, ZstdLevel};
use parquet::file::properties::WriterProperties;

/// The encoded size of a row group. A writer has one in memory.
const ROW_GROUP_BYTES: usize = 32 << 20;

pub(crate) fn writer_properties() -> WriterProperties {
    WriterProperties::builder()
        .set_compression(Compression::ZSTD(ZstdLevel::default()))
        .set_max_row_group_bytes(Some(ROW_GROUP_BYTES))
        .build()
}
