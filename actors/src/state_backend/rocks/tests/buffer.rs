//! Tests the memory that the write buffers of many databases share.

use super::{GROUPS, temporary};
use crate::state_backend::StateCoordinator;
use crate::state_backend::rocks::database::Database;
use crate::state_backend::rocks::factory::RocksStoreFactory;
use crate::state_backend::rocks::layout::{SHARDS, shard_name};
use rocksdb::WriteOptions;
use rocksdb::statistics::Ticker;
use std::sync::Arc;
use tidegate_engine::checkpoint::backing_store::{BackingStore, BackingStoreFactory, WriteBatch};
use tidegate_engine::state::RocksDbSettings;

/// The number of subtasks, each with a database of a few kilobytes.
const SUBTASKS: u32 = 32;
/// The default. Half of it is the limit of all write buffers.
const CACHE_SIZE: u64 = 256 << 20;

fn coordinator(folder: &tempfile::TempDir, cache_size: u64) -> StateCoordinator {
    StateCoordinator::new(RocksDbSettings {
        state_dir: folder.path().to_owned(),
        cache_size,
        ..RocksDbSettings::default()
    })
}

fn open(state: &StateCoordinator) -> (RocksStoreFactory, Box<dyn BackingStore>) {
    let (_, factory) = state.create("tm-001", "job-123");
    let store = factory.open("uid", "values", GROUPS).expect("opens");
    (factory, store)
}

fn put(store: &mut dyn BackingStore, key: u32) {
    let mut changes = WriteBatch::default();
    let put = changes.put(|bytes| {
        bytes.extend(key.to_be_bytes());
        Ok(bytes.len())
    });
    put.and_then(|()| store.write(&changes)).expect("writes");
}

/// Returns the database of a factory that has opened one.
fn database(factory: &RocksStoreFactory) -> Arc<Database> {
    factory.backend.databases().remove(0)
}

fn flushed_bytes(database: &Database) -> u64 {
    database.options.get_ticker_count(Ticker::FlushWriteBytes)
}

#[test]
fn small_states_of_many_subtasks_stay_in_their_write_buffers() {
    let folder = temporary();
    let state = coordinator(&folder, CACHE_SIZE);
    let mut stores: Vec<_> = (0..SUBTASKS).map(|_| open(&state)).collect();
    for key in 0..20 {
        for (_, store) in &mut stores {
            put(store.as_mut(), key);
        }
    }
    let databases = stores.iter().map(|(factory, _)| database(factory));
    let flushed: Vec<u64> = databases.map(|d| flushed_bytes(&d)).collect();
    assert_eq!(flushed, [0; SUBTASKS as usize]);
}

#[test]
fn the_shards_of_a_large_state_stay_in_their_write_buffers() {
    let folder = temporary();
    let state = coordinator(&folder, CACHE_SIZE / 8);
    let (factory, _store) = open(&state);
    let database = database(&factory);
    let mut options = WriteOptions::default();
    options.disable_wal(true);
    for shard in 0..SHARDS / 4 {
        let family = shard_name(database.state(), shard);
        let family = database.family_to_write(&family).expect("creates");
        // The first 2 KiB of a buffer need no allocation.
        let value = [shard as u8; 3000];
        let written = database.db.put_cf_opt(&family, b"key", value, &options);
        written.expect("writes");
    }
    assert_eq!(flushed_bytes(&database), 0);
}

#[test]
fn a_database_that_is_deleted_is_not_written_to_the_disk_first() {
    let folder = temporary();
    let state = coordinator(&folder, CACHE_SIZE);
    let (factory, mut store) = open(&state);
    put(store.as_mut(), 1);
    // A copy shares the counters, which outlive the database.
    let counters = database(&factory).options.clone();
    drop((store, factory));
    assert!(counters.get_ticker_count(Ticker::BytesWritten) > 0);
    assert_eq!(counters.get_ticker_count(Ticker::FlushWriteBytes), 0);
}
