//! Whole jobs with buckets, Parquet and Iceberg, against MinIO, Iceberg's reference catalog and other projects' readers.

mod golden;
mod iceberg;
mod kills;
mod lake;
mod objects;
mod parquet;
mod proxy;
mod sql;
mod upserts;
