//! Measures the memory and processor time of this process, of other processes and of the machine.

mod budget;
mod control_groups;
mod share;

pub use budget::{MemoryBudget, MemoryFractions};
pub use control_groups::{ControlGroups, FullGroup};
pub use share::{MemoryBoard, MemoryParts, granted_memory};
pub(crate) use share::{MemoryShare, granted_fractions};

use super::processes::{ProcessStatus, TICKS_PER_SECOND};
use crate::monitoring::worker_board::WorkerBoard;
use rustix::time::{ClockId, clock_gettime};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tidegate_engine::checkpoint::backing_store::StateMemory;
use tidegate_engine::memory::{MemoryManager, trim_allocator};

/// A process is trimmed again once it has grown by its memory divided by this.
const TRIM_DIVISOR: u64 = 16;

/// Returns the processor time that this process has used.
pub fn cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec.max(0) as u64, time.tv_nsec.max(0) as u32)
}

/// Returns the total idle time of this machine's cores; `None` if the system does not report it.
pub(crate) fn idle_time() -> Option<Duration> {
    let all = std::fs::read_to_string("/proc/stat").ok()?;
    // After the word `cpu` come the ticks for user, nice, system, idle, and waiting for disks.
    let ticks: u64 =
        all.split_whitespace().skip(4).take(2).map(|ticks| ticks.parse().unwrap_or(0)).sum();
    Some(Duration::from_millis(ticks * 1000 / TICKS_PER_SECOND))
}

/// The memory budgets and limits of a job.
#[derive(Clone, Debug, Default)]
pub struct MemoryUse {
    /// The budget of pooled memory.
    pub budget: MemoryManager,
    /// Limit of the process's resident bytes, if there is one.
    pub resident_limit: Option<u64>,
    /// Memory of the tables whose state can spill.
    pub state: Option<StateMemory>,
    /// Resident bytes of the process at which state spills from memory. `None` if it never does.
    pub spill_threshold: Option<u64>,
    /// The memory use that workers report.
    pub workers: WorkerBoard,
}

impl MemoryUse {
    /// Spills state from memory once the process has grown beyond its limit. Warns once if the state can't spill.
    pub fn watch_state(&mut self) {
        self.watch_state_without(0);
    }

    /// Works like [`Self::watch_state`], but doesn't count `network` bytes of the process.
    pub(crate) fn watch_state_without(&mut self, network: u64) {
        trim_if_short();

        let Some(limit) = self.spill_threshold else {
            return;
        };
        if resident_bytes().is_none_or(|bytes| bytes.saturating_sub(network) <= limit) {
            return;
        }

        match &self.state {
            Some(state) if state.must_spill() => {}
            Some(state) => {
                tracing::info!(
                    limit,
                    "spilling state to RocksDB, because the process exceeds its limit"
                );
                state.request_spill();
            }
            None => {
                self.spill_threshold = None;
                tracing::warn!(
                    "the process uses more than {} MiB, and its keyed state can't move to disk, as this program was \
                     built without RocksDB; add the feature `rocksdb` of tidegate before memory runs out",
                    limit >> 20
                );
            }
        }
    }

    /// Returns the largest used share, 0 to 1, of the budget, the resident limit, the tables' memory and the workers'
    /// memory. Tables count only beyond their limit, as full tables are normal.
    pub fn share(&self) -> f64 {
        self.share_without(0)
    }

    /// Works like [`Self::share`], but doesn't count `network` bytes of the process.
    pub(crate) fn share_without(&self, network: u64) -> f64 {
        let stats = self.budget.stats();
        let pooled = stats.current_usage as f64 / stats.max_bytes.max(1) as f64;
        let resident = match (self.resident_limit, resident_bytes()) {
            (Some(limit), Some(bytes)) => {
                bytes.saturating_sub(network) as f64 / limit.max(1) as f64
            }
            _ => 0.0,
        };
        let beyond = self.state.as_ref().map_or(0.0, |state| state.pressure() - 1.0);

        let in_process = pooled.max(resident).max(beyond);
        in_process.max(self.workers.memory()).min(1.0)
    }
}

/// Gives free pages back once the process has half of its memory. They would count against its limit, and make state spill.
fn trim_if_short() {
    static TOTAL: LazyLock<Option<u64>> = LazyLock::new(total_memory);
    /// The fewest resident bytes since the last trim.
    static LOWEST: AtomicU64 = AtomicU64::new(0);

    let Some((resident, total)) = resident_bytes().zip(*TOTAL) else { return };
    // Pages that are in constant use would only be fetched again.
    let has_grown = resident > LOWEST.fetch_min(resident, Relaxed) + total / TRIM_DIVISOR;
    if resident > total / 2 && has_grown {
        trim_allocator();
        LOWEST.store(resident_bytes().unwrap_or(resident), Relaxed);
    }
}

/// Returns the resident bytes of this process. `None` if the system does not report them.
pub fn resident_bytes() -> Option<u64> {
    resident_bytes_of("self")
}

fn resident_bytes_of(process: &str) -> Option<u64> {
    let text = std::fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    kibibytes(&text, "VmRSS:")
}

/// Returns the bytes of a process that the system can't drop and read again from files. `None` if it has ended.
pub fn unshared_bytes_of(process: u32) -> Option<u64> {
    let text = std::fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    match ["RssAnon:", "RssShmem:"].map(|name| kibibytes(&text, name)) {
        [Some(anonymous), shared] => Some(anonymous + shared.unwrap_or(0)),
        // Some sandboxes report only the sum.
        [None, _] => kibibytes(&text, "VmRSS:"),
    }
}

/// Returns `true` if a process runs.
#[cfg(feature = "rocksdb")]
pub(crate) fn is_running(process: u32) -> bool {
    // In containers, processes that have ended often remain as zombies, because no parent waits for them.
    ProcessStatus::read(process).is_some_and(|status| !status.is_zombie)
}

/// Returns the resident bytes and the processor time of another process. `None` if it has ended.
pub fn usage_of(process: u32) -> Option<(u64, Duration)> {
    let status = ProcessStatus::read(process)?;
    let bytes = resident_bytes_of(&process.to_string())?;
    Some((bytes, status.cpu_time))
}

/// Returns half of the memory that [`total_memory`] finds.
pub fn half_of_available_memory() -> Option<u64> {
    total_memory().map(|bytes| bytes / 2)
}

/// Returns the memory that this process may use: that of the machine, or less if a control group or `TIDEGATE_MEMORY`
/// limits it. `None` if the system does not report any.
pub fn total_memory() -> Option<u64> {
    let limits = [machine_memory(), ControlGroups::of_process().memory_limit(), granted_memory()];
    limits.into_iter().flatten().min()
}

/// Returns the memory of the machine. `None` if the system does not report it.
pub(crate) fn machine_memory() -> Option<u64> {
    let text = std::fs::read_to_string("/proc/meminfo").ok()?;
    kibibytes(&text, "MemTotal:")
}

/// Returns the bytes on a line of `/proc` that begins with `name`, and has a number of kB.
fn kibibytes(text: &str, name: &str) -> Option<u64> {
    let value = text.lines().find_map(|line| line.strip_prefix(name))?;
    let kib: u64 = value.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kib.checked_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_share_counts() {
        let mut memory = MemoryUse {
            budget: MemoryManager::new(1 << 20),
            resident_limit: None,
            state: None,
            spill_threshold: None,
            workers: WorkerBoard::default(),
        };
        assert_eq!(memory.share(), 0.0);
        let _half = memory.budget.allocate(1 << 19).expect("within the budget");
        assert_eq!(memory.share(), 0.5);
        let resident = resident_bytes().expect("Linux says it");
        assert!(resident > 100_000, "{resident}");
        memory.resident_limit = Some(resident / 2);
        assert_eq!(memory.share(), 1.0);
        assert_eq!(memory.share_without(u64::MAX), 0.5, "segments don't count");
        memory.resident_limit = None;
        let state = StateMemory::new(100);
        let mut tables = state.claim();
        memory.state = Some(state);
        tables.set(100);
        assert_eq!(memory.share(), 0.5, "full is as it should be");
        tables.set(180);
        assert_eq!(memory.share(), 0.8);
        let usage = usage_of(std::process::id()).expect("it runs");
        assert!(usage.0 > 100_000, "{usage:?}");
        let half = half_of_available_memory().expect("Linux says it");
        assert!(half > resident / 2, "{half}");
        memory.spill_threshold = Some(u64::MAX);
        memory.watch_state();
        let short = |memory: &MemoryUse| memory.state.as_ref().is_some_and(StateMemory::must_spill);
        assert!(!short(&memory));
        memory.spill_threshold = Some(1);
        memory.watch_state_without(u64::MAX);
        assert!(!short(&memory), "segments don't count");
        memory.watch_state();
        assert!(short(&memory));
        memory.state = None;
        memory.watch_state();
        assert_eq!(memory.spill_threshold, None, "it warns once");
    }
}
