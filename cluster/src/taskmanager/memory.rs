//! Guards the memory that all processes of a TaskManager share.
//!
//! If the memory of a container is full, Linux may kill all of its processes. This guard ends one of them before that happens:
//! its job restarts, and the others keep running.

use super::process::Process;
use super::system;
use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};
use tidegate_actors::memory_use::{
    ControlGroups, FullGroup, MemoryBoard, MemoryFractions, MemoryParts, granted_memory,
    total_memory, unshared_bytes_of,
};
use tidegate_actors::remote::worker_slots;

/// The time between two checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The percentage of used memory at which the guard ends a process.
const FULL_PERCENT: u64 = 95;

/// The ways to reduce the memory that a job needs on one machine.
const ADVICE: &str = "give the job more slots with --parallelism, or keep its state on disk with --state-backend rocksdb";

/// A process's share of the TaskManager's memory.
#[derive(Debug, Default)]
pub(super) struct Share {
    pub bytes: u64,
    /// The worker's number; `None` for a process without subtasks, such as a master.
    pub worker: Option<u32>,
    /// The file in which the process reports its use of the share.
    board: Option<MemoryBoard>,
}

/// Checks the memory of all processes.
pub(super) struct MemoryGuard {
    groups: ControlGroups,
    /// The memory limit from the environment variables.
    granted: Option<u64>,
    fractions: MemoryFractions,
    total: u64,
    slots: u32,
    checked: Instant,
    /// The number of processes that Linux has killed for lack of memory, one and two measurements ago.
    oom_kills: [Option<u64>; 2],
}

impl MemoryGuard {
    /// Creates the guard of a TaskManager with this many slots.
    pub fn new(slots: u32, fractions: MemoryFractions) -> Self {
        let groups = ControlGroups::of_process();
        MemoryGuard {
            oom_kills: [groups.oom_kills(); 2],
            groups,
            granted: granted_memory(),
            fractions,
            total: total_memory().unwrap_or(0),
            slots: slots.max(1),
            checked: Instant::now(),
        }
    }

    /// Returns the share of a process with these environment variables. It is proportional to the worker's slots.
    pub fn share_of(&self, environment: &[(String, String)]) -> Share {
        let worker = worker_slots(environment);
        // A process without subtasks needs little memory, so the shares of workers don't account for it.
        let slots = worker.map_or(1, |(_, slots)| slots.clamp(1, self.slots));
        Share {
            bytes: self.total / u64::from(self.slots) * u64::from(slots),
            worker: worker.map(|(worker, _)| worker),
            board: MemoryBoard::new()
                .inspect_err(|error| tracing::warn!("could not share memory by slots: {error}"))
                .ok(),
        }
    }

    /// Returns the environment variables with which a process reads its share.
    pub fn environment(&self, share: &Share) -> Vec<(String, String)> {
        share
            .board
            .iter()
            .flat_map(|board| board.environment(share.bytes, self.fractions))
            .map(|(name, value)| (name.to_owned(), value))
            .collect()
    }

    /// Notes the present memory of the TaskManager, and the number of processes that Linux has killed.
    pub fn update(&mut self, total: u64) {
        self.total = total;
        // A large process exits some time after it was killed, so the count before the last one is needed, too.
        self.oom_kills = [self.groups.oom_kills(), self.oom_kills[0]];
    }

    /// Returns the memory that all slots together have for state and network.
    pub fn parts_total(&self) -> MemoryParts {
        let budget = self.fractions.divide(self.total);
        MemoryParts { state: budget.state, network: budget.network }
    }

    /// Ends the process that exceeds its share most, if the memory is almost full.
    pub fn check(&mut self, processes: &mut BTreeMap<String, Process>) {
        if self.checked.elapsed() < CHECK_INTERVAL {
            return;
        }
        self.checked = Instant::now();

        // The memory of a killed process is free only after its exit.
        let is_ending =
            processes.values().any(|process| process.is_killed && process.pid().is_some());
        let full = self.groups.find_full(FULL_PERCENT).or_else(|| self.find_spent_grant(processes));
        let Some(full) = full else {
            return;
        };
        if is_ending {
            return;
        }

        let by_group = memory_by_group();
        let used = |process: &Process| by_group.get(&process.pid()?).copied();
        let shares = processes.values().map(|process| (used(process), process.share.bytes));
        if let Some(position) = find_victim(shares, full.used)
            && let Some(victim) = processes.values_mut().nth(position)
        {
            let reason = reason(&victim.share, used(victim).unwrap_or(0), full);
            tracing::warn!("{reason}");
            victim.end_because(&reason);
        }
    }

    /// Returns the reason for the end of a process, if Linux has killed it for lack of memory.
    pub fn explain_kill(&self, share: &Share) -> Option<String> {
        let kills = self.groups.oom_kills()?;
        let before = self.oom_kills[1]?;
        if kills <= before {
            return None;
        }

        let name = share.name();
        let share = share.bytes >> 20;
        Some(format!(
            "could not keep {name} running: memory ran out faster than its TaskManager could act, and Linux killed it; \
             its share is {share} MiB; {ADVICE}"
        ))
    }

    /// Returns the memory limit from the environment, if almost all of it is in use.
    fn find_spent_grant(&self, processes: &BTreeMap<String, Process>) -> Option<FullGroup> {
        let limit = self.granted?;
        let used = processes
            .values()
            .filter_map(Process::pid)
            .chain([std::process::id()])
            .filter_map(unshared_bytes_of)
            .sum();
        (used >= limit / 100 * FULL_PERCENT).then_some(FullGroup { used, limit })
    }
}

/// Returns the memory that the running processes use for state and network.
pub(super) fn parts_used<'a>(processes: impl Iterator<Item = &'a Process>) -> MemoryParts {
    let reports = processes
        .filter(|process| process.pid().is_some())
        .filter_map(|process| Some(process.share.board.as_ref()?.read()));
    // User code can write any number there.
    reports.fold(MemoryParts::default(), |sum, used| MemoryParts {
        state: sum.state.saturating_add(used.state),
        network: sum.network.saturating_add(used.network),
    })
}

/// Returns the memory of each process group. Each started process leads a group, which includes the children that user code
/// starts.
fn memory_by_group() -> HashMap<u32, u64> {
    let mut memory = HashMap::new();
    for (pid, group) in system::groups() {
        *memory.entry(group).or_default() += unshared_bytes_of(pid).unwrap_or(0);
    }
    memory
}

/// Returns the position of the process that exceeds its share most. `shares` has the used bytes and the share of each process,
/// and `all` the used bytes of the machine, including other programs.
fn find_victim(shares: impl Iterator<Item = (Option<u64>, u64)>, all: u64) -> Option<usize> {
    let mut used_here = 0;
    let excess = shares.enumerate().filter_map(|(position, (used, share))| {
        used_here += used?;
        Some((i128::from(used?) - i128::from(share), position))
    });
    let (excess, position) = excess.max()?;

    // If other programs fill the memory, ending a small process would not help, and its next attempt would end as well.
    (excess > 0 || used_here >= all / 2).then_some(position)
}

impl Share {
    /// Returns the name of the process for messages.
    fn name(&self) -> String {
        match self.worker {
            Some(worker) => format!("worker {worker}"),
            None => "the master".to_owned(),
        }
    }
}

fn reason(share: &Share, used: u64, full: FullGroup) -> String {
    let name = share.name();
    let [used, share, all, limit] = [used, share.bytes, full.used, full.limit].map(|n| n >> 20);
    format!(
        "could not keep {name} running: its TaskManager's memory is almost full, with {all} of {limit} MiB in use, and {name} \
         used {used} MiB, with a share of {share} MiB; {ADVICE}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidegate_actors::remote::{SubtaskRanges, worker_environment};

    #[test]
    fn the_process_that_exceeds_its_share_most_has_to_end() {
        let victim = |shares: &[(Option<u64>, u64)]| find_victim(shares.iter().copied(), 100);
        assert_eq!(victim(&[(Some(900), 800), (Some(400), 100), (None, 0)]), Some(1));
        assert_eq!(victim(&[(Some(10), 100), (Some(95), 100)]), Some(1));
        assert_eq!(victim(&[(None, 100)]), None, "it has ended");
        assert_eq!(victim(&[(Some(10), 100)]), None, "others use the memory");
    }

    #[test]
    fn shares_follow_slots_and_together_are_all_of_the_memory() {
        let guard =
            MemoryGuard { total: 1000 << 20, ..MemoryGuard::new(4, MemoryFractions::default()) };
        let ranges = SubtaskRanges::of_slots(&[1, 3]);
        let share = |worker| {
            let address = ([127, 0, 0, 1], 1).into();
            let variables = worker_environment(worker, &ranges, address, "secret");
            guard.share_of(&variables.map(|(name, value)| (name.to_owned(), value)))
        };
        assert_eq!([0, 1].map(|w| share(w).bytes >> 20), [250, 750]);
        let variables = guard.environment(&share(1));
        assert!(variables.contains(&("TIDEGATE_MEMORY".to_owned(), (750 << 20).to_string())));
        let full = FullGroup { used: 960 << 20, limit: 1000 << 20 };
        let reason = reason(&share(0), 600 << 20, full);
        for expected in ["worker 0", "960 of 1000 MiB", "600 MiB", "250 MiB", "--parallelism"] {
            assert!(reason.contains(expected), "{expected}: {reason}");
        }
    }
}
