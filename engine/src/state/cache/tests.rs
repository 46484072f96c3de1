//! Tests of [`WriteBackCache`]: as a map under a memory limit, and during snapshots.

use super::slots::Slot;
use super::*;
use crate::checkpoint::backing_store::StateMemory;
use crate::checkpoint::{CheckpointedState, Entries, KeyedSection, StateData};
use crate::hash::key_group;
use crate::state::{BackedTable, KeyTable};
use crate::testing::MapBacking;
use proptest::prelude::*;
use std::collections::HashMap;

type Model = HashMap<u16, u32>;

const GROUPS: u32 = 8;

fn cache(limit: u64) -> (WriteBackCache<u16, u32>, MapBacking) {
    let store = MapBacking::default();
    let claim = StateMemory::new(limit).claim();
    (WriteBackCache::new(Box::new(store.clone()), claim, GROUPS), store)
}

fn saved(section: KeyedSection) -> Model {
    let groups = match section.into_data() {
        StateData::Groups(groups) => groups,
        StateData::Streamed(streamed) => streamed.gather().expect("reads"),
        other => unreachable!("{other:?} is not what a cache saves"),
    };
    let mut all = Model::new();
    for group in groups {
        let bytes = group.bytes.joined();
        let mut decoded = Entries::new(&bytes);
        let before = all.len() as u64;
        while let Some((key, value)) = decoded.take_next::<(u16, u32)>().expect("decodes") {
            assert_eq!(key_group(key_hash(&key), GROUPS), group.group);
            assert_eq!(all.insert(key, value), None, "{key} was saved twice");
        }
        assert_eq!(all.len() as u64 - before, group.entries);
    }
    all
}

#[derive(Clone, Debug)]
enum Op {
    Set(u16, u32),
    Add(u16, u32),
    Change(u16, u32),
    Get(u16),
    Remove(u16),
    Turn,
    Freeze,
    Save(usize),
    Thaw,
    Each,
}

fn ops() -> impl Strategy<Value = Vec<Op>> {
    let (key, value) = (prop_oneof![0u16..30, 0u16..600], 0u32..9);
    let op = prop_oneof![
        20 => (key.clone(), value.clone()).prop_map(|(k, v)| Op::Set(k, v)),
        30 => (key.clone(), value.clone()).prop_map(|(k, v)| Op::Add(k, v)),
        15 => (key.clone(), value).prop_map(|(k, v)| Op::Change(k, v)),
        15 => key.clone().prop_map(Op::Get),
        20 => key.prop_map(Op::Remove),
        30 => Just(Op::Turn),
        5 => Just(Op::Freeze),
        20 => (0usize..20).prop_map(Op::Save),
        1 => Just(Op::Thaw),
        1 => Just(Op::Each),
    ];
    prop::collection::vec(op, 0..800)
}

fn step(cache: &mut WriteBackCache<u16, u32>, model: &mut Model, op: &Op) -> Result {
    match *op {
        Op::Set(k, v) => {
            cache.set(key_hash(&k), k, v)?;
            model.insert(k, v);
        }
        Op::Add(k, v) => {
            *cache.get_or_insert_with(key_hash(&k), k, || 0)? += v;
            *model.entry(k).or_insert(0) += v;
        }
        Op::Change(k, v) => {
            let (mine, theirs) = (cache.get_mut(key_hash(&k), &k)?, model.get_mut(&k));
            assert_eq!(mine, theirs);
            if let (Some(mine), Some(theirs)) = (mine, theirs) {
                (*mine, *theirs) = (v, v);
            }
        }
        Op::Get(k) => assert_eq!(cache.get(key_hash(&k), &k)?, model.get(&k)),
        Op::Remove(k) => assert_eq!(cache.remove(key_hash(&k), &k)?, model.remove(&k)),
        Op::Turn => cache.enforce_memory_limit()?,
        Op::Each => {
            let mut all = Model::new();
            cache.each(|k, v| {
                assert_eq!(all.insert(*k, *v), None);
                Ok(())
            })?;
            assert_eq!(&all, model);
        }
        Op::Freeze | Op::Save(_) | Op::Thaw => unreachable!("not a change"),
    }
    Ok(())
}

proptest! {
    #[test]
    fn behaves_like_a_map_under_any_memory_limit(
        ops in ops(), limit in 0u64..4000, streams: bool,
    ) {
        let (mut cache, _) = cache(limit);
        let mut model = Model::new();
        let mut snapshot: Option<(Model, KeyedSection)> = None;
        for op in ops.iter().chain([&Op::Save(usize::MAX), &Op::Each]) {
            match op {
                Op::Freeze if snapshot.is_none() => {
                    cache.start_snapshot().expect("freezes");
                    snapshot = Some((model.clone(), KeyedSection::new(GROUPS).streaming(streams)));
                }
                Op::Freeze => {}
                Op::Thaw => {
                    cache.abort_snapshot();
                    snapshot = None;
                }
                Op::Save(budget) => {
                    if let Some((then, mut section)) = snapshot.take() {
                        if cache.write_snapshot(&mut section, *budget).expect("saves") {
                            prop_assert_eq!(saved(section), then);
                        } else {
                            snapshot = Some((then, section));
                        }
                    }
                }
                op => step(&mut cache, &mut model, op).expect("no error"),
            }
            let slots = &cache.slots;
            let dirty = slots.table.iter().filter(|slot| slot.dirty != 0).count();
            prop_assert_eq!(slots.dirty, dirty);
        }
        prop_assert!(snapshot.is_none());
    }
}

#[test]
fn state_may_need_ten_times_the_memory_limit() {
    let keys = 40_000u16;
    let slot = size_of::<Slot<u16, u32>>() as u64;
    let limit = u64::from(keys) * slot / 10;
    let (mut cache, store) = cache(limit);
    let mut longest = 0;
    for round in 1..=3 {
        for key in 0..keys {
            *cache.get_or_insert_with(key_hash(&key), key, || 0).expect("adds") += 1;
            if key % 512 == 0 {
                cache.enforce_memory_limit().expect("makes room");
                longest = longest.max(cache.store.reservation.memory().used());
            }
        }
        assert!(longest < limit * 3 / 2, "{longest} bytes in use of {limit}");
        assert!(store.len() > usize::from(keys) / 2, "round {round}");
    }
    let mut seen = 0;
    cache
        .each(|_, count| {
            assert_eq!(*count, 3);
            seen += 1;
            Ok(())
        })
        .expect("reads");
    assert_eq!(seen, keys);
}

#[test]
fn a_table_keeps_to_the_memory_limit_while_it_moves_to_the_store() {
    let keys = 40_000u16;
    let limit = u64::from(keys) * size_of::<Slot<u16, u32>>() as u64 / 10;
    let mut table = BackedTable::default();
    for key in 0..keys {
        table.set(key_hash(&key), key, 1u32).expect("sets");
    }
    let mut open = || {
        let backing: Box<dyn BackingStore> = Box::new(MapBacking::default());
        Ok((GROUPS, backing, StateMemory::new(limit).claim()))
    };
    table.spill(&mut open).expect("moves");
    let in_memory = table.len();
    assert!(in_memory < usize::from(keys) / 5, "{in_memory} in memory");
    let mut seen = 0;
    table
        .each(|_, _| {
            seen += 1;
            Ok(())
        })
        .expect("reads");
    assert_eq!(seen, keys);
}

/// Takes a complete snapshot.
fn save(cache: &mut WriteBackCache<u16, u32>) {
    cache.start_snapshot().expect("freezes");
    let mut section = KeyedSection::new(GROUPS);
    while !cache.write_snapshot(&mut section, 64).expect("saves") {}
}

#[test]
fn a_new_key_is_looked_up_in_the_store_only_after_an_eviction() {
    let keys = 1000u16;
    let add = |cache: &mut WriteBackCache<u16, u32>, from: u16| {
        for key in from..from + keys {
            let count = cache.get_or_insert_with(key_hash(&key), key, || 0);
            *count.expect("adds") += 1;
        }
    };
    let (mut large, store) = cache(u64::MAX / 8);
    add(&mut large, 0);
    save(&mut large);
    assert_eq!(store.len(), usize::from(keys), "a checkpoint wrote them");
    add(&mut large, keys);
    assert_eq!(store.look_ups(), 0);

    let (mut small, store) = cache(100);
    add(&mut small, 0);
    // The first round only clears the `referenced` marks.
    for _ in 0..2 {
        small.enforce_memory_limit().expect("makes room");
    }
    add(&mut small, keys);
    assert_eq!(store.look_ups(), u64::from(keys));
}

#[test]
fn removed_keys_use_no_memory_after_a_checkpoint() {
    let (mut cache, store) = cache(u64::MAX / 8);
    for round in 0..3u16 {
        for key in 0..1000u16 {
            cache.set(key_hash(&key), key, 1).expect("sets");
        }
        save(&mut cache);
        for key in 0..1000u16 {
            assert_eq!(cache.remove(key_hash(&key), &key), Ok(Some(1)));
        }
        save(&mut cache);
        assert_eq!((cache.len(), store.len()), (0, 0), "round {round}");
    }
}

#[test]
fn tables_in_memory_and_caches_can_load_each_others_snapshots() {
    let mut table: KeyTable<u16, u32> = KeyTable::default();
    let (mut spilled, _) = cache(100);
    let groups = |state: &mut dyn CheckpointedState| {
        let mut section = KeyedSection::new(GROUPS);
        state.start_snapshot().expect("freezes");
        while !state.write_snapshot(&mut section, 64).expect("saves") {}
        match section.into_data() {
            StateData::Groups(groups) => groups,
            _ => unreachable!("a keyed section has groups"),
        }
    };
    for key in 0..3000 {
        table.insert(key_hash(&key), key, u32::from(key) + 1);
    }
    for group in groups(&mut table) {
        spilled.load(&mut Entries::new(&group.bytes.joined())).expect("loads");
    }
    let mut again: KeyTable<u16, u32> = KeyTable::default();
    for group in groups(&mut spilled) {
        again.load(&mut Entries::new(&group.bytes.joined())).expect("loads");
    }
    assert_eq!(table.into_iter().collect::<Model>(), again.into_iter().collect::<Model>());
}

#[test]
fn a_large_table_stays_within_the_limit_and_completes_its_snapshots() {
    const LIMIT: u64 = 24 << 20;
    let memory = StateMemory::new(LIMIT);
    // Large slots make a large table of few keys.
    let mut cache = WriteBackCache::<u32, [u128; 32]>::new(
        Box::new(MapBacking::default().sharing_files(true)),
        memory.claim(),
        GROUPS,
    );
    let mut section = KeyedSection::new(GROUPS).sharing_files(true);
    for key in 0..40_000 {
        cache.set(key_hash(&key), key, [0; 32]).expect("sets");
        if key == 30_000 {
            cache.start_snapshot().expect("freezes");
        }
        if key % 100 == 0 {
            if cache.store.is_frozen() {
                cache.write_snapshot(&mut section, 4096).expect("saves");
            }
            cache.evict_slots().expect("makes room");
            assert!(cache.slots.table.allocation_size() as u64 <= LIMIT / 3 * 2);
        }
    }
    assert!(!cache.store.is_frozen());
}

#[test]
fn a_table_that_would_keep_its_size_does_not_restart_its_flush() {
    let (mut cache, _) = cache(u64::MAX / 8);
    cache.slots.table.reserve(800, |slot| key_hash(&slot.key));
    for key in 0..240 {
        cache.set(key_hash(&key), key, 1).expect("sets");
    }
    cache.start_snapshot().expect("freezes");
    let mut section = KeyedSection::new(GROUPS);
    let is_complete = (0..1000).any(|_| {
        cache.slots.shrink();
        cache.write_snapshot(&mut section, 64).expect("saves")
    });
    assert!(is_complete);
}

#[test]
fn a_flush_skips_the_slots_that_have_not_changed() {
    let (mut cache, _) = cache(u64::MAX / 8);
    let mut cost_after_changing = |keys: u16| {
        (0..keys).for_each(|key| cache.set(key_hash(&key), key, 1).map(drop).expect("sets"));
        cache.start_snapshot().expect("freezes");

        let mut budget = 1 << 30;
        assert!(cache.slots.flush(&mut cache.store, &mut budget).expect("flushes"));
        assert_eq!(cache.slots.dirty, 0);
        cache.abort_snapshot();
        (1 << 30) - budget
    };

    assert!(cost_after_changing(50_000) > 50_000);
    assert!(cost_after_changing(10) < 500);
}

#[test]
fn texts_count_with_their_length_before_the_first_write_back() {
    let claim = StateMemory::new(1 << 20).claim();
    let mut cache = WriteBackCache::new(Box::new(MapBacking::default()), claim, GROUPS);
    for key in 0..5_000_u32 {
        cache.set(key_hash(&key), key, "x".repeat(1_000)).expect("it is set");
        cache.evict_slots().expect("it evicts");
        assert!(cache.len() < 1_200, "{} texts of a kilobyte", cache.len());
    }
}

#[test]
fn entries_that_grow_keep_to_the_limit() {
    const LIMIT: usize = 1 << 17;
    // All keys grow, or only a few. Those are found by a whole pass, which takes some uses for each key.
    for (keys, step, numbers) in [(20_u32, 1, 20), (300, 1, 10), (300, 10, 2), (300, 10, 10)] {
        let claim = StateMemory::new(LIMIT as u64).claim();
        let mut cache = WriteBackCache::new(Box::new(MapBacking::default()), claim, GROUPS);
        let growing =
            (0..keys).step_by(step).cycle().flat_map(|key| [key; 20]).take(50_000 / numbers);

        for key in (0..keys).chain(growing) {
            let list = cache.get_or_insert_with(key_hash(&key), key, Vec::new).expect("it is read");
            list.extend(vec![0_u64; numbers]);
            cache.evict_slots().expect("it evicts");
        }

        let lists = (0..cache.buckets()).filter_map(|bucket| cache.bucket(bucket));
        let bytes: usize = lists.map(|(_, list)| size_of_val(&list[..])).sum();
        assert!(bytes < LIMIT * 3 / 2, "{keys} keys have {bytes} bytes");
    }
}

#[test]
fn an_entry_beyond_the_limit_stays_while_it_is_in_constant_use() {
    let (memory, store) = (StateMemory::new(100_000), MapBacking::default());
    let mut cache = WriteBackCache::new(Box::new(store.clone()), memory.claim(), GROUPS);
    for _ in 0..100 {
        let text = cache.get_or_insert_with(key_hash(&0), 0, || "x".repeat(1 << 20));
        text.expect("it is read").push('x');
        cache.evict_slots().expect("it evicts");
    }

    assert!(store.look_ups() < 5, "{} reads", store.look_ups());
    assert!(memory.pressure() < 1.0);
}
