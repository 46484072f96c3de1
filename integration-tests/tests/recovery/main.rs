//! Jobs that fail, are killed or outgrow their memory, and still give the answer of an undisturbed run.

mod async_calls;
mod attempt_log;
mod chaos;
mod claims;
mod exports;
mod failpoints;
mod full_disks;
mod growth;
mod larger_than_memory;
mod logs;
mod pipelined_regions;
mod restarts;
mod sink_files;
mod state_backend;
mod unaligned;
mod workers;
