//! State is restored although it takes longer than a turn may, or doesn't fit into memory.

use super::folder;
use super::job::{Run, env, has_read};
use integration_tests::rationed::Rationed;
use serde::{Deserialize, Serialize};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use tidegate::engine::checkpoint::SavepointKind;
use tidegate::prelude::*;
use tidegate::state::{AutoState, RocksDbSettings, StateBackend};

/// Stops a job in which each key has a value, and resumes it with other settings. Returns how many keys still had theirs.
fn restore<V: StateValue + Clone + Default + Send>(
    keys: u64,
    configure: impl FnOnce(&mut StreamEnv),
) -> usize {
    let folder = folder();
    let known = Collect::new();
    let define = |run, ration| {
        let env = env(&Run { parallelism: 1, ..run }, folder.path());
        env.source("events", Rationed(Generator::new(2 * keys, |n| n), ration))
            .key_by(move |n| n % keys)
            .fold(None, |value, _, _| value.replace(V::default()).is_some())
            .filter(|is_known| *is_known)
            .sink("known", known.clone());
        env
    };

    let job = define(Run::default(), keys as usize).start("large").expect("it starts");
    has_read(&job, keys);
    let savepoint = job.take_savepoint(SavepointKind::Stop, None).expect("a savepoint");
    job.wait().expect("it stops");

    let mut resumed = define(Run::from(savepoint.as_ref()), usize::MAX);
    configure(&mut resumed);
    resumed.execute("large").expect("it resumes");
    known.take().len()
}

/// A value that takes 5 ms to read.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(from = "u8")]
struct Slow(u8);

impl From<u8> for Slow {
    fn from(byte: u8) -> Self {
        std::thread::park_timeout(Duration::from_millis(5));
        Slow(byte)
    }
}

#[test]
fn a_load_that_advances_may_take_longer_than_a_turn() {
    let known =
        restore::<Slow>(1200, |env| env.run_settings_mut().patience.turn = Duration::from_secs(3));

    assert_eq!(known, 1200);
}

static IN_MEMORY: AtomicU64 = AtomicU64::new(0);
static MOST_IN_MEMORY: AtomicU64 = AtomicU64::new(0);

/// A value that counts its instances.
#[derive(Serialize, Deserialize)]
#[serde(from = "u8")]
struct Counted(u8);

impl From<u8> for Counted {
    fn from(byte: u8) -> Self {
        MOST_IN_MEMORY.fetch_max(IN_MEMORY.fetch_add(1, SeqCst) + 1, SeqCst);
        Counted(byte)
    }
}

impl Default for Counted {
    fn default() -> Self {
        Counted::from(0)
    }
}

impl Clone for Counted {
    fn clone(&self) -> Self {
        Counted::from(self.0)
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        IN_MEMORY.fetch_sub(1, SeqCst);
    }
}

#[test]
fn a_savepoint_that_is_larger_than_memory_is_never_in_it_as_a_whole() {
    const KEYS: u64 = 40_000;
    let tables = folder();
    let backend = StateBackend::Auto(AutoState {
        moves_at: Some(1 << 20),
        required: true,
        rocksdb: RocksDbSettings {
            state_dir: tables.path().into(),
            table_memory: 40_000,
            ..RocksDbSettings::default()
        },
    });

    let known = restore::<Counted>(KEYS, |env| {
        env.settings_mut().state = backend;
        MOST_IN_MEMORY.store(0, SeqCst);
    });

    let most = MOST_IN_MEMORY.load(SeqCst);
    assert!(most < KEYS / 2, "{most} of {KEYS} values were in memory");
    assert_eq!(known as u64, KEYS);
}
