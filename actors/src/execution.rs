//! The execution of a job: its runner, its attempts, and the supervisor that ends an attempt when a subtask fails.

pub mod attempt;
pub(crate) mod job_result;
mod job_thread;
pub(crate) mod outputs;
pub(crate) mod run_settings;
pub mod runner;
pub(crate) mod signals;
pub mod supervisor;
