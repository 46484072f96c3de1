//! The part of the state backend that needs RocksDB.

mod batch;
mod coordinator;
mod database;
mod disk_space;
mod error;
mod export;
mod factory;
mod import;
mod ingest;
mod integrity;
mod jobs;
mod key_filter;
mod layout;
mod lazy;
mod local_copies;
mod log;
mod manifest;
mod memory;
mod options;
mod process_folder;
mod queue;
mod resources;
mod scan;
mod shards;
mod sorted_run;
mod store;
#[cfg(test)]
mod tests;

pub use coordinator::StateCoordinator;
pub use factory::RocksStoreFactory;
