//! The rules that the kit keeps for any store and lookup, shown with one in memory.

use crate::assert_fails;
use parking_lot::Mutex;
use std::sync::Arc;
use tidegate::connectors::kit::{Batch, Connect, Found, Lookup, Outcome, Row, Store, StoreSink};
use tidegate::prelude::*;
use tidegate::testing;

/// Its calls never return.
const SILENT_KEY: u8 = 255;

/// A key has as many rows as its number says.
#[derive(Clone, Default)]
struct Memory {
    /// The keys of each lookup, or the values of each batch.
    calls: Arc<Mutex<Vec<Vec<u8>>>>,
    /// The number of calls that fail at first.
    failures: usize,
}

impl Memory {
    /// Notes a call, and returns `true` if it succeeds.
    fn call(&self, content: Vec<u8>) -> bool {
        while content.contains(&SILENT_KEY) {
            std::thread::park();
        }
        let mut calls = self.calls.lock();
        calls.push(content);
        calls.len() > self.failures
    }

    fn times_asked(&self, key: u8) -> usize {
        self.calls.lock().iter().flatten().filter(|asked| **asked == key).count()
    }
}

impl Connect for Memory {
    const SYSTEM: &'static str = "the memory";
    type Connection = ();

    fn address(&self) -> String {
        "home".to_owned()
    }

    fn connect(&self) -> Result {
        Ok(())
    }
}

impl Lookup for Memory {
    type Key = u8;
    type Row = u8;

    fn find(&self, _: &mut (), keys: &[u8]) -> Result<Vec<Found<u8>>> {
        if !self.call(keys.to_vec()) {
            return Err(Error::external("it is down"));
        }
        Ok(keys
            .iter()
            .enumerate()
            .flat_map(|(index, key)| (0..*key).map(move |row| Found::Row(index, row)))
            .collect())
    }
}

/// The last digit of a number is its key. A failure concerns only odd ones.
impl Store<u8> for Memory {
    fn encode(&self, number: &u8, row: &mut Row) -> Result<(), String> {
        row.key.push(number % 10);
        row.value.push(*number);
        Ok(())
    }

    fn write(&self, _: &mut (), batch: &Batch) -> Result<Vec<Outcome>> {
        let works = self.call(batch.rows().iter().map(|row| row.value[0]).collect());
        let outcome = |row: &Row| {
            if works || row.key[0].is_multiple_of(2) {
                Outcome::Written
            } else {
                Outcome::Again("it is full".into())
            }
        };
        Ok(batch.rows().iter().map(outcome).collect())
    }
}

fn look_up(
    memory: &Memory,
    settings: LookupSettings,
    keys: &[u8],
) -> Result<Vec<(u8, Option<u8>)>> {
    // The channel has less room than the output needs.
    let found = testing::run(1, |env| {
        env.source("keys", Values::new(keys.to_vec()))
            .lookup_with(settings, memory.clone(), |key| *key)
            .rebalance()
    });
    Ok(found?.values())
}

#[test]
fn each_record_gets_all_its_rows_in_order() {
    let found = look_up(&Memory::default(), LookupSettings::new(), &[200, 0].repeat(1500)).unwrap();

    let once: Vec<_> = (0..200).map(|row| (200, Some(row))).chain([(0, None)]).collect();
    assert!(found == once.repeat(1500));
}

#[test]
fn the_cache_keeps_what_its_settings_say() {
    let lasting = LookupSettings::new().cache(1000, Duration::MAX);
    let cases = [
        (LookupSettings::new(), [false; 3]),
        (LookupSettings::new().cache(1000, Duration::ZERO), [false; 3]),
        (LookupSettings::new().cache(usize::MAX, Duration::MAX), [true, true, false]),
        (lasting.clone(), [true, true, false]),
        (lasting.cache_missing_keys(false), [false, true, false]),
    ];

    let keys = [0, 1, 101];
    for (settings, are_kept) in cases {
        let memory = Memory::default();
        look_up(&memory, settings.clone(), &keys.repeat(400)).unwrap();
        assert_eq!(keys.map(|key| memory.times_asked(key) == 1), are_kept, "{settings:?}");
    }
}

#[test]
fn retries_and_the_timeout_end_a_lookup() {
    let failing = || Memory { failures: 2, ..Memory::default() };
    assert_eq!(look_up(&failing(), LookupSettings::new().retries(2), &[1]), Ok(vec![(1, Some(0))]));
    assert_fails(look_up(&failing(), LookupSettings::new().retries(1), &[1]), "it is down");

    let hasty = LookupSettings::new().outage_timeout(Duration::ZERO);
    assert_fails(
        look_up(&Memory::default(), hasty, &[SILENT_KEY]),
        "no server at home has answered",
    );
}

#[test]
fn a_batch_has_the_last_row_of_each_key_and_a_retry_only_the_unwritten_ones() {
    let memory = Memory { failures: 1, ..Memory::default() };
    let env = StreamEnv::with_parallelism(1);
    env.source("one turn", Values::new([()]))
        .flat_map(|()| [11_u8, 12, 21, 13])
        .sink("memory", StoreSink::at_once(memory.clone()));

    env.execute("batches").unwrap();

    assert_eq!(*memory.calls.lock(), [vec![12, 21, 13], vec![21, 13]]);
}

#[test]
fn a_store_that_can_not_sweep_can_not_own_its_table() {
    let env = StreamEnv::with_parallelism(1);
    env.source("numbers", Values::new([1_u8]))
        .sink("memory", StoreSink::at_once(Memory::default()).owns_table());
    assert_fails(env.execute("owned"), "remove .owns_table()");
}

#[test]
fn a_committed_store_that_is_full_takes_a_checkpoint_early() {
    /// Each number is its own key, with 1 MB.
    struct Large(u8);

    impl Store<Large> for Memory {
        fn encode(&self, Large(number): &Large, row: &mut Row) -> Result<(), String> {
            row.key.push(*number);
            row.value = vec![*number; 1 << 20];
            Ok(())
        }

        fn write(&self, _: &mut (), batch: &Batch) -> Result<Vec<Outcome>> {
            Store::<u8>::write(self, &mut (), batch)
        }
    }

    let folder = tempfile::tempdir().unwrap();
    let mut env = integration_tests::victims::recovering(1, folder.path());
    env.settings_mut().slice = 1;
    env.settings_mut().checkpoints.as_mut().unwrap().interval = Some(Duration::from_secs(3600));
    let memory = Memory::default();
    let numbers = env.source(
        "numbers",
        Generator::new(u64::MAX, |number| Large((number % 40) as u8)).per_second(100.0),
    );
    numbers.sink("memory", StoreSink::at_once(memory.clone()).committed());

    let job = env.start("full").unwrap();
    integration_tests::until("rows are committed", || memory.times_asked(0) > 0);
    integration_tests::until("a checkpoint is counted", || {
        job.telemetry().checkpoints.latest().counts.completed > 0
    });
    job.cancel();
}
