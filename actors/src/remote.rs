//! One job in several processes: a master, which has no subtasks, and workers, which run them.
//!
//! The master starts its own program again as each worker, with the same arguments, so that all of them build the same
//! job. It sends orders and receives reports over one connection for each worker. Workers send batches to each other over
//! one connection for each pair. Each channel has its part of the network memory, so a reader never waits for a subtask,
//! and no channel blocks another one on the same connection.
//!
//! | file | has |
//! |---|---|
//! | `settings` | the number of workers, their slots, and the command that starts them |
//! | `assignment`, `process`, `output` | the processes of workers: their environment, start, end and output |
//! | `calls` | requests for workers that a cluster starts |
//! | `master` | the master's side: starts workers and attempts, receives reports, replaces lost workers |
//! | `worker` | the worker's side: connects to the others, and runs subtasks for the master |
//! | `connection`, `socket` | the connections between the processes |
//!
//! The messages and frames on these connections are in `network/`. The division of subtasks among workers, and the latest
//! metrics of each worker, are in `monitoring/`.

mod assignment;
mod calls;
mod connection;
mod master;
mod output;
mod process;
mod settings;
mod shares;
mod socket;
#[cfg(test)]
mod tests;
mod worker;

pub use crate::monitoring::ranges::SubtaskRanges;
pub use crate::monitoring::worker_board::WorkerBoard;
pub use crate::network::frame::RemoteSubtask;
pub use crate::network::network_memory::{NetworkMemory, SEGMENT_BYTES};
pub use crate::network::received_frame::ReceivedFrame;
pub use crate::system::exit::{last_words, was_killed};
pub use assignment::{Assignment, worker_environment, worker_slots};
pub use calls::{WorkerCall, WorkerCalls, WorkerEnd};
pub(crate) use master::{AttemptPlan, Receivers, Workers};
pub use settings::{WorkerCommand, WorkerSettings};
pub use worker::serve;

/// The earlier name of [`ReceivedFrame`].
#[deprecated(note = "use `ReceivedFrame`")]
pub type Parcel = ReceivedFrame;
