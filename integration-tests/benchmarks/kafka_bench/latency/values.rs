//! The state of the jobs that write exactly once: a value for each key, and a timer for each record.

use anyhow::{Result, ensure};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;
use std::{fmt, thread};
use tidegate::RunningJob;
use tidegate::checkpoint::{CheckpointLocation, Checkpointing, LocalStorage};
use tidegate::connectors::{BlackHole, Generator};
use tidegate::prelude::*;
use tidegate::state::{RocksDbSettings, StateBackend, key_hash};

/// The uid of the operator with the state.
pub const UID: &str = "values";

/// Shorter than the warm-up, so that timers fire all through the measurement.
const TIMER_DELAY: Duration = Duration::from_secs(3);

/// The size of a job, and its state backend.
#[derive(Clone, Copy)]
pub struct Setup {
    pub keys: u64,
    pub parallelism: u32,
    pub spills: bool,
}

impl Setup {
    pub fn create_env(self, folder: &Path) -> StreamEnv {
        let mut env = StreamEnv::with_parallelism(self.parallelism);
        if self.spills {
            let settings =
                RocksDbSettings { state_dir: folder.join("state"), ..Default::default() };
            env.settings_mut().state = StateBackend::RocksDb(settings);
        }
        env
    }

    /// Returns the seconds until a job that starts from `saved` has processed a record.
    pub fn time_restore(self, folder: &Path, saved: &Path) -> Result<f64> {
        let mut env = self.create_env(folder);
        let (storage, folder) = LocalStorage::of_checkpoint(saved);
        let mut checkpointing =
            Checkpointing::restoring(CheckpointLocation { storage: Arc::new(storage), folder });
        checkpointing.allow_non_restored_state = true;
        env.run_settings_mut().checkpointing = Some(checkpointing);

        let function = ChangeValue::default();
        let one_key = env.source("one key", Generator::new(1, |key| (key, None))).uid("one key");
        let values = one_key.key_by(|(key, _)| *key).process(function.clone()).uid(UID);
        values.sink("nothing", BlackHole).uid("nothing");

        let began = Instant::now();
        let job = env.start("restore")?;
        let waited = function.wait_for_keys(&job, 1).map(|()| began.elapsed().as_secs_f64());
        job.wait()?;
        waited
    }
}

impl fmt::Display for Setup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let backend = if self.spills { "RocksDB" } else { "memory" };
        write!(f, "{} keys in {backend}, parallelism {}", self.keys, self.parallelism)
    }
}

/// A key, and the record that changes its value. Without one, the value is only created.
type Change = (u64, Option<Vec<u8>>);

#[derive(Clone, Default)]
pub struct ChangeValue {
    created: Arc<AtomicU64>,
}

impl ChangeValue {
    /// Waits until the clones of this function have created so many values.
    pub fn wait_for_keys(&self, job: &RunningJob, keys: u64) -> Result<()> {
        loop {
            let has_ended = job.ended();
            if self.created.load(Relaxed) >= keys {
                return Ok(());
            }
            ensure!(!has_ended, "the job has failed before it had its keys");
            thread::park_timeout(Duration::from_millis(2));
        }
    }
}

impl KeyedProcessFunction<u64, Change> for ChangeValue {
    type Out = Vec<u8>;
    type State = ValueState<u64, [u64; 11]>;

    fn open(
        &mut self,
        states: &mut KeyedStates<u64>,
        _: &mut OpenContext<'_>,
    ) -> tidegate::Result<Self::State> {
        states.value("values")
    }

    fn process<C: Collector<Vec<u8>>>(
        &mut self,
        values: &mut Self::State,
        cx: &ProcessContext<'_, u64>,
        (key, record): Change,
        out: &mut C,
    ) -> tidegate::Result {
        // Hashes can't be compressed.
        let first = || std::array::from_fn(|position| key_hash(&(key, position)));
        values.update_or(cx, first, |value| value[0] = value[0].wrapping_add(1));

        let Some(record) = record else {
            self.created.fetch_add(1, Relaxed);
            return Ok(());
        };
        cx.register_processing_timer(cx.processing_time() + TIMER_DELAY);
        out.collect(cx.timestamp(), record)
    }
}
