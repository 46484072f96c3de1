//! Whole jobs with buckets, Parquet and Iceberg, against MinIO, Iceberg's reference catalog and other projects' readers.

mod addresses;
mod foreign_values;
mod golden;
mod hosted;
mod iceberg;
mod kills;
mod lake;
mod mirrors;
mod objects;
mod parquet;
mod proxy;
mod scripts;
mod sql;
mod tables;
mod unreadable;
mod upkeep;
mod upserts;
