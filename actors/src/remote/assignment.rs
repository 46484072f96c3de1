//! The environment variables that make a process a worker.

use crate::monitoring::ranges::SubtaskRanges;
use crate::system::memory_use::{MemoryFractions, granted_fractions};
use std::net::SocketAddr;
use tidegate_engine::channel::EdgeId;
use tidegate_engine::graph::{JobGraph, VertexId};

/// Environment variable with a worker's number, the subtask ranges of all workers, and the master's address.
const ASSIGNMENT_VARIABLE: &str = "TIDEGATE_WORKER";

/// Environment variable with the secret that a worker shows to its master and to other workers.
const TOKEN_VARIABLE: &str = "TIDEGATE_WORKER_TOKEN";

/// The work that a master has assigned to this process.
#[derive(Clone, Debug, PartialEq)]
pub struct Assignment {
    pub(super) worker: u32,
    pub(super) ranges: SubtaskRanges,
    pub(super) master: SocketAddr,
    pub(super) token: String,
    pub(super) fractions: MemoryFractions,
}

impl Assignment {
    /// Returns the assignment that a master gave this process; `None` if the process is not a worker.
    pub fn from_environment() -> Option<Self> {
        let assignment = std::env::var(ASSIGNMENT_VARIABLE).ok()?;
        let mut words = assignment.split(' ');
        Some(Assignment {
            worker: words.next()?.parse().ok()?,
            ranges: words.next()?.parse().ok()?,
            master: words.next()?.parse().ok()?,
            token: std::env::var(TOKEN_VARIABLE).ok()?,
            fractions: granted_fractions().unwrap_or_default(),
        })
    }

    /// Sets the division of the worker's memory, unless its TaskManager has done so.
    pub fn with_fractions(self, fractions: MemoryFractions) -> Self {
        let fractions = granted_fractions().unwrap_or(fractions);
        Assignment { fractions, ..self }
    }

    /// Returns `true` if this worker runs the subtasks with this number.
    pub(super) fn has_subtask(&self, subtask: u32) -> bool {
        self.ranges.worker_of(subtask) == self.worker
    }
}

/// Returns the environment variables that make a process of the same program a worker.
pub fn worker_environment(
    number: u32,
    ranges: &SubtaskRanges,
    master: SocketAddr,
    token: &str,
) -> [(&'static str, String); 2] {
    [
        (ASSIGNMENT_VARIABLE, format!("{number} {ranges} {master}")),
        (TOKEN_VARIABLE, token.to_owned()),
    ]
}

/// Returns the number and the slots of the worker that has these environment variables; `None` for other processes.
///
/// ```
/// use tidegate::actors::remote::{SubtaskRanges, worker_environment, worker_slots};
///
/// let ranges = SubtaskRanges::of_slots(&[1, 3]);
/// let variables = worker_environment(1, &ranges, ([127, 0, 0, 1], 80).into(), "secret");
/// let variables = variables.map(|(name, value)| (name.to_owned(), value));
/// assert_eq!(worker_slots(&variables), Some((1, 3)));
/// ```
pub fn worker_slots(environment: &[(String, String)]) -> Option<(u32, u32)> {
    let (_, assignment) = environment.iter().find(|(name, _)| name == ASSIGNMENT_VARIABLE)?;
    let mut words = assignment.split(' ');
    let worker = words.next()?.parse().ok()?;
    let ranges: SubtaskRanges = words.next()?.parse().ok()?;
    Some((worker, ranges.slots_of(worker)))
}

/// Returns the number of channels between this worker and the others, in both directions. Watermarks and barriers go from
/// each producer to each consumer, whatever the partitioner.
pub(super) fn count_channels(job: &JobGraph, assignment: &Assignment) -> u64 {
    let local_and_remote = |vertex: VertexId| {
        let all = job.parallelism(vertex);
        let local = (0..all).filter(|n| assignment.has_subtask(*n)).count() as u64;
        (local, u64::from(all) - local)
    };

    (0..job.edges.len() as u32)
        .map(|edge| {
            let (from, to) = job.ends(EdgeId(edge));
            let (local_producers, remote_producers) = local_and_remote(from);
            let (local_consumers, remote_consumers) = local_and_remote(to);
            local_producers * remote_consumers + remote_producers * local_consumers
        })
        .sum()
}
