//! The RocksDB state backend, which keeps state that is larger than memory: one database for each state of a subtask.

#[cfg(feature = "rocksdb")]
mod backend;
#[cfg(feature = "rocksdb")]
mod batch;
#[cfg(all(test, feature = "rocksdb"))]
mod buffer_tests;
#[cfg(feature = "rocksdb")]
mod compaction;
#[cfg(feature = "rocksdb")]
mod coordinator;
#[cfg(feature = "rocksdb")]
mod database;
#[cfg(feature = "rocksdb")]
mod disk_space;
#[cfg(all(test, feature = "rocksdb"))]
mod division_tests;
#[cfg(feature = "rocksdb")]
mod export;
#[cfg(all(test, feature = "rocksdb"))]
mod filter_tests;
#[cfg(feature = "rocksdb")]
mod growth;
#[cfg(feature = "rocksdb")]
mod import;
#[cfg(all(test, feature = "rocksdb"))]
mod incremental_tests;
#[cfg(feature = "rocksdb")]
mod ingest;
#[cfg(feature = "rocksdb")]
mod jobs;
#[cfg(feature = "rocksdb")]
mod key_filter;
#[cfg(feature = "rocksdb")]
mod layout;
#[cfg(feature = "rocksdb")]
mod log;
#[cfg(all(test, feature = "rocksdb"))]
mod log_tests;
#[cfg(feature = "rocksdb")]
mod memory;
#[cfg(all(test, feature = "rocksdb"))]
mod model_tests;
#[cfg(feature = "rocksdb")]
mod process_folder;
#[cfg(feature = "rocksdb")]
mod queue;
#[cfg(all(test, feature = "rocksdb"))]
mod rehash_tests;
mod report;
#[cfg(feature = "rocksdb")]
mod scan;
#[cfg(feature = "rocksdb")]
mod shards;
#[cfg(feature = "rocksdb")]
mod sorted_run;
#[cfg(feature = "rocksdb")]
mod store;
#[cfg(all(test, feature = "rocksdb"))]
mod tests;
#[cfg(all(test, feature = "rocksdb"))]
mod warm_up_tests;
#[cfg(not(feature = "rocksdb"))]
mod without_rocksdb;

#[cfg(feature = "rocksdb")]
pub use backend::RocksStoreFactory;
#[cfg(feature = "rocksdb")]
pub use coordinator::StateCoordinator;
pub(crate) use report::add_up_totals;
pub use report::{BackendId, BackendReport, StateBoard, StateReport};
#[cfg(not(feature = "rocksdb"))]
pub use without_rocksdb::StateCoordinator;
