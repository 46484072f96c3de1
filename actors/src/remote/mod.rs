//! One job in several processes: a master, which has no subtasks, and workers, which run them.
//!
//! The master starts its own program again as each worker, with the same arguments, so that all of them build the same
//! job. It sends orders and receives reports over one connection for each worker. Workers send batches to each other over
//! one connection for each pair. Each channel has its part of the network memory, so a reader never waits for a subtask,
//! and no channel blocks another one on the same connection.
//!
//! | file | has |
//! |---|---|
//! | `settings`, `ranges` | the number of workers, and the division of subtasks among them |
//! | `assignment`, `process`, `output`, `exit` | the processes of workers: their environment, start, output and end |
//! | `calls` | requests for workers that a cluster starts |
//! | `master` | the master's side: starts workers and attempts, receives reports, replaces lost workers |
//! | `worker` | the worker's side: connects to the others, and runs subtasks for the master |
//! | `protocol` | the messages between master and workers |
//! | `connection`, `socket`, `frame` | connections, and the frames that cross them |
//! | `border`, `parcel`, `network_memory` | the records between workers, and the segments that hold them |
//! | `board` | the latest metrics of all workers, for readers in the master |

mod assignment;
mod board;
mod border;
mod calls;
mod connection;
mod exit;
mod frame;
#[cfg(test)]
mod fuzz_tests;
mod master;
#[cfg(test)]
mod master_tests;
mod network_memory;
mod output;
mod parcel;
mod process;
mod protocol;
mod ranges;
mod settings;
mod socket;
mod worker;

pub use assignment::{Assignment, worker_environment, worker_slots};
pub use board::WorkerBoard;
pub(crate) use border::Border;
pub use calls::{WorkerCall, WorkerCalls, WorkerEnd};
pub use exit::{last_words, was_killed};
pub use frame::RemoteSubtask;
pub(crate) use master::{AttemptPlan, Receivers, Workers};
pub use network_memory::{NetworkMemory, SEGMENT_BYTES};
pub use parcel::Parcel;
pub(crate) use protocol::RestoredFrom;
pub use ranges::SubtaskRanges;
pub use settings::{WorkerCommand, WorkerSettings};
pub use worker::serve;
