//! Divides a worker's memory among state, network and the program, and measures its use.

use super::Worker;
use crate::network::network_memory::{NetworkMemory, SEGMENT_BYTES};
use crate::remote::assignment::count_channels;
use crate::subtask::memory::ProcessMemory;
use crate::system::memory_use::{
    MemoryBudget, MemoryParts, MemoryShare, machine_memory, resident_bytes, total_memory,
};
use actix::Arbiter;
use tidegate_engine::memory::{DEFAULT_MAX_MEMORY, MemoryManager};
use tidegate_engine::metrics::MetricSample;
use tidegate_engine::state::{RocksDbSettings, StateBackend};

/// The least memory for tables and for the block cache, however small the worker's budget is.
const MIN_TABLE_BYTES: u64 = 1 << 10;
const MIN_CACHE_BYTES: u64 = 1 << 20;

/// The memory of a worker.
pub(super) struct WorkerMemory {
    limits: MemoryLimits,
    pub network: NetworkMemory,
    pub process: ProcessMemory,
    /// The share of this process in its TaskManager's memory; `None` without a TaskManager.
    share: Option<MemoryShare>,
}

impl WorkerMemory {
    /// Returns the job's state backend with this worker's limits.
    pub fn state_backend(&self, state: &StateBackend) -> StateBackend {
        self.limits.divide(state)
    }
}

impl Worker {
    /// Returns a thread for each core of this worker. The `workers` of a job on one machine share its cores equally.
    pub(super) fn start_threads(&self, workers: u32) -> Vec<Arbiter> {
        let widest = self.job.tasks.iter().map(|task| task.parallelism).max().unwrap_or(1);
        let cores = (self.settings.cores / workers as usize).clamp(1, widest as usize);
        self.threads.start(cores)
    }

    /// Divides the memory of this worker, which is one of the job's `workers` on its machine.
    pub(super) fn divide_memory(&self, workers: u32) -> WorkerMemory {
        let share = MemoryShare::of_process();
        let workers = u64::from(workers.max(1));
        // Several TaskManagers without a limit each count the whole machine.
        let total = match &share {
            Some(share) => share.bytes.min(machine_memory().unwrap_or(u64::MAX) / workers),
            None => total_memory().unwrap_or(DEFAULT_MAX_MEMORY as u64) / workers,
        };
        let budget = self.assignment.fractions.divide(total);
        let limits = MemoryLimits { budget, workers };
        let channels = count_channels(&self.job, &self.assignment);

        let mut memory = self.memory.borrow_mut();
        memory.budget = MemoryManager::new(limits.user_bytes(memory.budget.stats().max_bytes));
        memory.spill_threshold = limits.spill_threshold(&self.job.settings.state);
        limits.log(&self.job.settings.state, channels);

        WorkerMemory {
            limits,
            network: NetworkMemory::new(budget.network, channels),
            process: ProcessMemory {
                total,
                spill_threshold: memory.spill_threshold,
                slots: self.assignment.ranges.slots_of(self.assignment.worker),
            },
            share,
        }
    }

    /// Returns the used share of this worker's memory, and spills state if that is necessary.
    pub(super) fn measure_memory(&self) -> f64 {
        // Full segments only mean that a receiver is slow. They must neither throttle sources nor push state to disk.
        let network = self.own_memory.get().map_or(0, |own| own.network.allocated_bytes());
        let mut memory = self.memory.borrow_mut();
        memory.watch_state_without(network);
        memory.share_without(network)
    }

    /// Shows the TaskManager how much of the budget is in use, and returns the same as metrics.
    pub(super) fn publish_memory(&self) -> Vec<MetricSample> {
        let Some(own) = self.own_memory.get() else {
            return Vec::new();
        };

        let budget = own.limits.budget;
        let segments = own.network.stats();
        let state = self.state.coordinator().map(|state| state.report());
        let used = MemoryParts {
            state: state.map_or(0, |state| state.table_bytes + state.cache_bytes),
            network: (segments.in_use * SEGMENT_BYTES) as u64,
        };
        if let Some(share) = &own.share {
            share.publish(used);
        }

        let labels =
            [("job", self.job.name.clone()), ("worker", self.assignment.worker.to_string())];
        let values = [
            ("memory.limit.bytes", budget.total),
            ("memory.resident.bytes", resident_bytes().unwrap_or(0)),
            ("memory.state.limit.bytes", budget.state),
            ("segments.extra", segments.denied),
            ("segments.free", (segments.max - segments.in_use) as u64),
            ("segments.used", segments.in_use as u64),
        ]
        .map(|(name, value)| (name, value as f64));
        crate::monitoring::telemetry::gauges("worker", &labels, &values)
    }
}

/// The limits that follow from a worker's budget.
struct MemoryLimits {
    budget: MemoryBudget,
    /// The job's workers on this machine. Sizes that the user has chosen are for all of them together.
    workers: u64,
}

impl MemoryLimits {
    /// Returns the budget of the `MemoryManager` for user code, if the job has `all` bytes for it.
    fn user_bytes(&self, all: usize) -> usize {
        let bytes = all / self.workers as usize;
        match all {
            DEFAULT_MAX_MEMORY => bytes.min(self.budget.program() as usize),
            _ => bytes,
        }
    }

    /// Returns the resident bytes of this process at which its state spills to RocksDB; `None` if it never does.
    fn spill_threshold(&self, state: &StateBackend) -> Option<u64> {
        let StateBackend::Auto(auto) = state else {
            return None;
        };
        let limit = self.chosen_table_bytes(state).unwrap_or(0).max(self.budget.state);
        Some(auto.moves_at.map_or(limit, |at| limit.min(at / self.workers)))
    }

    /// Returns the memory for tables, if the user has chosen it with `--state-memory`. It takes precedence over the budget.
    fn chosen_table_bytes(&self, state: &StateBackend) -> Option<u64> {
        let bytes = state.rocksdb()?.table_memory;
        (bytes != RocksDbSettings::default().table_memory).then_some(bytes / self.workers)
    }

    /// Returns the settings with this worker's memory for RocksDB: two thirds for tables, and a third for the block cache.
    fn divide(&self, state: &StateBackend) -> StateBackend {
        let chosen = self.chosen_table_bytes(state);
        let mut state = state.clone();
        let rocksdb = match &mut state {
            StateBackend::RocksDb(rocksdb) => rocksdb,
            StateBackend::Auto(auto) => &mut auto.rocksdb,
            _ => return state,
        };

        let third = self.budget.state / 3;
        let cache = if rocksdb.cache_size != RocksDbSettings::default().cache_size {
            (rocksdb.cache_size / self.workers).min(third)
        } else if chosen.is_some() {
            // A larger cache would come on top of the memory that the user has chosen.
            rocksdb.cache_size.min(third)
        } else {
            third
        };
        rocksdb.table_memory = chosen.unwrap_or(2 * third).max(MIN_TABLE_BYTES);
        rocksdb.cache_size = cache.max(MIN_CACHE_BYTES);
        state
    }

    /// Logs the budget, and warns if the job may exceed it.
    fn log(&self, state: &StateBackend, channels: u64) {
        let budget = self.budget;
        tracing::info!("this worker has {budget}");

        if let Some(chosen) = self.chosen_table_bytes(state).filter(|c| *c > budget.state) {
            tracing::warn!(
                "--state-memory gives this worker {} MiB for state, and its budget has {} MiB; lower the option, or raise \
                 taskmanager.memory.managed.fraction",
                chosen >> 20,
                budget.state >> 20
            );
        }

        let needed = channels * SEGMENT_BYTES as u64;
        if needed > budget.network {
            tracing::warn!(
                "the {channels} channels of this worker take {} KiB, and its budget has {} KiB for the network; raise \
                 taskmanager.memory.network.fraction",
                needed >> 10,
                budget.network >> 10
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::memory_use::MemoryFractions;
    use tidegate_engine::state::AutoState;

    const MIB: u64 = 1 << 20;

    fn auto(moves_at: Option<u64>, table_memory: u64) -> StateBackend {
        StateBackend::Auto(AutoState {
            moves_at,
            rocksdb: RocksDbSettings { table_memory, ..RocksDbSettings::default() },
            ..AutoState::default()
        })
    }

    fn limits(megabytes: u64, workers: u64) -> MemoryLimits {
        let budget = MemoryFractions::default().divide(megabytes * MIB);
        MemoryLimits { budget, workers }
    }

    /// Returns the megabytes at which state spills, those of the tables, and those of the block cache.
    fn sizes(limits: &MemoryLimits, state: &StateBackend) -> [u64; 3] {
        let threshold = limits.spill_threshold(state).expect("it can spill");
        let state = limits.divide(state);
        let rocksdb = state.rocksdb().expect("it has RocksDB");
        [threshold, rocksdb.table_memory, rocksdb.cache_size].map(|bytes| bytes / MIB)
    }

    #[test]
    fn the_budget_bounds_state_unless_the_user_has_chosen_its_memory() {
        let limits = limits(300, 2);
        let default = RocksDbSettings::default().table_memory;
        for (state, expected) in [
            (auto(None, default), [120, 80, 40]),
            // `--state-backend rocksdb`
            (auto(Some(default), default), [120, 80, 40]),
            // `--state-memory 800`, without and with `--state-backend rocksdb`
            (auto(None, 800 * MIB), [400, 400, 40]),
            (auto(Some(800 * MIB), 800 * MIB), [400, 400, 40]),
            (auto(Some(64 * MIB), 64 * MIB), [32, 32, 40]),
        ] {
            assert_eq!(sizes(&limits, &state), expected, "{state:?}");
        }
        assert_eq!(limits.spill_threshold(&StateBackend::Memory), None);
    }

    #[test]
    fn a_worker_with_much_memory_uses_its_budget_for_state() {
        let limits = limits(8_000, 4);
        assert_eq!(sizes(&limits, &auto(None, 512 * MIB)), [3_200, 2_133, 1_066]);
        assert_eq!(sizes(&limits, &auto(None, 800 * MIB)), [3_200, 200, 256]);
        assert_eq!(limits.user_bytes(DEFAULT_MAX_MEMORY) as u64, 256 * MIB);
    }

    #[test]
    fn user_code_allocates_from_the_rest_unless_the_job_has_its_own_budget() {
        let limits = limits(300, 2);
        assert_eq!(limits.user_bytes(DEFAULT_MAX_MEMORY) as u64, 150 * MIB);
        assert_eq!(limits.user_bytes(800 << 20) as u64, 400 * MIB);
    }
}
