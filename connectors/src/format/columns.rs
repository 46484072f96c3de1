//! Records as columns of Arrow, for Parquet and Iceberg.

pub(crate) mod blocks;
#[cfg(feature = "iceberg")]
pub(crate) mod conform;
pub(crate) mod meaning;
pub(crate) mod schema;
pub(crate) mod skipped;
pub(crate) mod trees;
