//! The data that one JobManager holds besides the replicated cluster state.

mod log_store;
pub(crate) mod manager;
pub(crate) mod process_key;
pub(crate) mod program_store;
pub(crate) mod region_watch;
pub(crate) mod report_cache;
pub(crate) mod sessions;
pub(crate) mod timelines;
