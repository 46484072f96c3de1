//! The settings of a job's worker processes.

use super::calls::WorkerCalls;
use crate::monitoring::ranges::SubtaskRanges;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

/// The worker processes of a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkerSettings {
    /// The number of workers. The process that starts the job has no subtasks itself.
    pub count: u32,
    /// The time without a report after which a worker is replaced.
    pub timeout: Duration,
    /// The command line of workers, if it differs from that of this process.
    pub command: Option<WorkerCommand>,
    /// The slots of each worker. `None` divides the subtasks evenly.
    pub slots: Option<Vec<u32>>,
    /// Starts the workers in a cluster. `None` starts them on this machine.
    pub calls: Option<WorkerCalls>,
    /// The address of this machine at which workers reach the master.
    pub host: IpAddr,
}

/// The command line that leads a worker to the right job, for programs that run several jobs, such as tests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WorkerCommand {
    /// The arguments of the program.
    pub arguments: Vec<String>,
    /// Variables that are added to the environment.
    pub environment: Vec<(String, String)>,
}

impl WorkerSettings {
    /// Returns the settings for this many workers, with a timeout of 10 seconds.
    pub fn new(count: u32) -> Self {
        WorkerSettings {
            count,
            timeout: Duration::from_secs(10),
            command: None,
            slots: None,
            calls: None,
            host: Ipv4Addr::LOCALHOST.into(),
        }
    }

    /// Returns the subtasks of each worker. `widest` is the job's highest parallelism.
    pub fn ranges(&self, widest: u32) -> SubtaskRanges {
        match &self.slots {
            Some(slots) => SubtaskRanges::of_slots(slots),
            None => SubtaskRanges::even(widest, self.count),
        }
    }
}
