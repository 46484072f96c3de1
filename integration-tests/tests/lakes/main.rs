//! Whole jobs with buckets, Parquet and Iceberg, against MinIO, Iceberg's reference catalog and other projects' readers.

mod addresses;
mod foreign_values;
mod golden;
mod iceberg;
mod kills;
mod lake;
mod objects;
mod parquet;
mod proxy;
mod sql;
mod unreadable;
mod upserts;
