//! Records as columns of Arrow, for Parquet and Iceberg.

pub(crate) mod blocks;
#[cfg(feature = "iceberg")]
pub(crate) mod conform;
pub(crate) mod schema;
pub(crate) mod trees;
