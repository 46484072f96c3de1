//! Tests of state with a time to live, and of state migrations.

mod migration;

use crate::checkpoint::backing_store::{BackingStoreFactory, StateMemory};
use crate::checkpoint::snapshot::StateKind;
use crate::checkpoint::visitor::SnapshotBuilder;
use crate::checkpoint::{
    CheckpointId, OperatorSnapshot, RestoredJob, StateData, StateSnapshot, StateVisitor,
};
use crate::clock::Clock;
use crate::state::registry::At;
use crate::state::*;
use crate::testing::{MapBacking, MemorySpill};
use crate::time::Timestamp;
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::time::Duration;

const TTL: i64 = 10;

fn image(states: &mut KeyedStates<u64>) -> Vec<StateSnapshot> {
    let mut capture = SnapshotBuilder::new(8).incremental(true);
    let freeze = states.state(&mut StateVisitor::start_snapshot(&mut capture));
    freeze.expect("freezes");
    while !capture.complete() {
        let save = states.state(&mut StateVisitor::save(&mut capture, 3));
        save.expect("saves");
    }
    capture.into_states()
}

fn load(states: &mut KeyedStates<u64>, saved: Vec<StateSnapshot>) -> crate::error::Result {
    let image = OperatorSnapshot {
        uid: "totals".to_owned(),
        name: "totals".to_owned(),
        max_parallelism: 8,
        parallelism: 1,
        watermark: Timestamp::MIN,
        states: saved,
    };
    let job = RestoredJob::new(CheckpointId(1), [(0, image)]);
    let mine = job.operator("totals", 0, 1, 8).expect("has key groups");
    let mut mine = mine.expect("was saved");
    states.state(&mut StateVisitor::load(&mut mine))
}

fn keyed(image: &[StateSnapshot]) -> impl Iterator<Item = &StateSnapshot> {
    image.iter().filter(|state| state.kind == StateKind::Keyed)
}

fn entries(image: &StateSnapshot) -> u64 {
    match &image.data {
        StateData::Groups(groups) => groups.iter().map(|g| g.entries).sum(),
        _ => unreachable!("keyed state has groups"),
    }
}

#[derive(Clone, Debug)]
enum Op {
    Set(u64, i64),
    Update(u64, i64),
    Get(u64),
    Take(u64),
    Push(u64, i64),
    List(u64),
    Insert(u64, u8, i64),
    Remove(u64, u8),
    Entry(u64, u8),
    Entries(u64),
    Advance(i64),
    Sweep,
    SaveAndLoad,
}

fn ops() -> impl Strategy<Value = Vec<Op>> {
    let key = || 0u64..4;
    let op = prop_oneof![
        (key(), 0i64..99).prop_map(|(k, v)| Op::Set(k, v)),
        (key(), 0i64..99).prop_map(|(k, v)| Op::Update(k, v)),
        key().prop_map(Op::Get),
        key().prop_map(Op::Take),
        (key(), 0i64..99).prop_map(|(k, v)| Op::Push(k, v)),
        key().prop_map(Op::List),
        (key(), 0u8..3, 0i64..99).prop_map(|(k, e, v)| Op::Insert(k, e, v)),
        (key(), 0u8..3).prop_map(|(k, e)| Op::Remove(k, e)),
        (key(), 0u8..3).prop_map(|(k, e)| Op::Entry(k, e)),
        key().prop_map(Op::Entries),
        (1i64..8).prop_map(Op::Advance),
        Just(Op::Sweep),
        Just(Op::SaveAndLoad),
    ];
    prop::collection::vec(op, 0..120)
}

struct Handles {
    states: KeyedStates<u64>,
    value: ValueState<u64, i64, Expiring>,
    list: ListState<u64, i64, Expiring>,
    map: MapState<u64, u8, i64, Expiring>,
}

fn declare(clock: &Clock, ttl: StateTtl) -> Handles {
    let mut states = KeyedStates::new("totals", clock.clone());
    Handles {
        value: states.value_with("value", ttl).expect("a new name"),
        list: states.list_with("list", ttl).expect("a new name"),
        map: states.map_with("map", ttl).expect("a new name"),
        states,
    }
}

/// Values by key or entry, each with the time at which its life began.
#[derive(Default)]
struct Model<I>(BTreeMap<I, (i64, i64)>);

impl<I: Ord + Clone> Model<I> {
    fn get(&mut self, id: &I, now: i64, on_read: bool) -> Option<i64> {
        let (value, at) = self.0.get_mut(id).filter(|(_, at)| now < *at + TTL)?;
        if on_read {
            *at = now;
        }
        Some(*value)
    }

    fn set(&mut self, id: I, value: i64, now: i64) -> Option<i64> {
        let before = self.get(&id, now, false);
        self.0.insert(id, (value, now));
        before
    }
}

/// Removes expired elements of a model list and returns the others.
fn live(list: &mut Vec<(i64, i64)>, now: i64, on_read: bool) -> Vec<i64> {
    list.retain(|(_, at)| now < *at + TTL);
    if on_read {
        list.iter_mut().for_each(|e| e.1 = now);
    }
    list.iter().map(|e| e.0).collect()
}

proptest! {
    #[test]
    fn state_with_a_time_to_live_behaves_like_values_with_timestamps(ops in ops(), on_read: bool) {
        let ttl = StateTtl::new(Duration::from_millis(TTL as u64));
        let ttl = if on_read { ttl.update_on_read() } else { ttl.update_on_write() };
        let (clock, mut now) = (Clock::manual(Timestamp(0)), 0);
        let mut h = declare(&clock, ttl);
        let (mut values, mut entries) = (Model::<u64>::default(), Model::<(u64, u8)>::default());
        let mut lists = BTreeMap::<u64, Vec<(i64, i64)>>::new();
        for op in ops {
            match op {
                Op::Set(k, v) => {
                    prop_assert_eq!(h.value.set(&At::new(k), v), values.set(k, v, now));
                }
                Op::Update(k, v) => {
                    h.value.update(&At::new(k), |n| *n += v);
                    let before = values.get(&k, now, false).unwrap_or(0);
                    values.set(k, before + v, now);
                }
                Op::Get(k) => {
                    prop_assert_eq!(h.value.get(&At::new(k)), values.get(&k, now, on_read));
                }
                Op::Take(k) => {
                    prop_assert_eq!(h.value.take(&At::new(k)), values.get(&k, now, false));
                    values.0.remove(&k);
                }
                Op::Push(k, v) => {
                    h.list.add(&At::new(k), v);
                    lists.entry(k).or_default().push((v, now));
                }
                Op::List(k) => {
                    let expected = live(lists.entry(k).or_default(), now, on_read);
                    prop_assert_eq!(h.list.get(&At::new(k)), expected);
                }
                Op::Insert(k, e, v) => {
                    let before = entries.set((k, e), v, now);
                    prop_assert_eq!(h.map.insert(&At::new(k), e, v), before);
                }
                Op::Remove(k, e) => {
                    let before = entries.get(&(k, e), now, false);
                    entries.0.remove(&(k, e));
                    prop_assert_eq!(h.map.remove(&At::new(k), &e), before);
                }
                Op::Entry(k, e) => {
                    let expected = entries.get(&(k, e), now, on_read);
                    prop_assert_eq!(h.map.get(&At::new(k), &e), expected);
                }
                Op::Entries(k) => {
                    let mut seen = Vec::new();
                    h.map.for_each(&At::new(k), |e, v| seen.push((*e, *v)));
                    seen.sort_unstable();
                    let get = |e| Some((e, entries.get(&(k, e), now, on_read)?));
                    let expected: Vec<_> = (0..3).filter_map(get).collect();
                    prop_assert_eq!(h.map.len(&At::new(k)), expected.len());
                    prop_assert_eq!(seen, expected);
                }
                Op::Advance(by) => {
                    now += by;
                    clock.advance(Duration::from_millis(by as u64));
                }
                Op::Sweep => h.states.sweep(Timestamp(now)),
                Op::SaveAndLoad => {
                    let saved = image(&mut h.states);
                    h = declare(&clock, ttl);
                    load(&mut h.states, saved).expect("loads");
                }
            }
        }
    }
}

#[test]
fn expired_state_is_removed_in_small_steps_without_being_read() {
    let clock = Clock::manual(Timestamp(0));
    let mut h = declare(&clock, StateTtl::new(Duration::from_secs(10)));
    for key in 0..5_000 {
        h.value.set(&At::new(key), 1);
        h.list.add(&At::new(key), 1);
    }
    for entry in 0..=255 {
        h.map.insert(&At::new(1), entry, 1);
    }
    let left = |h: &Handles| h.states.tables().map(|t| t.len()).sum::<usize>();
    assert_eq!(left(&h), 10_001);
    clock.advance(Duration::from_secs(10));
    h.value.set(&At::new(7), 2);
    let (mut steps, mut before) = (0, left(&h));
    while let Some(at) = h.states.next_sweep()
        && at < Timestamp(30_000)
    {
        let now = clock.now().max(at);
        clock.advance(Duration::from_millis((now.0 - clock.now().0) as u64));
        h.states.sweep(now);
        let after = left(&h);
        assert!(before - after <= 2 * 1024 + 1, "one step removed too much");
        (steps, before) = (steps + 1, after);
        if now < Timestamp(20_000) {
            continue;
        }
        h.value.set(&At::new(7), 2);
    }
    assert_eq!(left(&h), 1, "after {steps} steps");
    assert_eq!(h.value.get(&At::new(7)), Some(2));
}

#[test]
fn expired_entries_of_a_large_map_are_removed_in_small_steps() {
    let clock = Clock::manual(Timestamp(0));
    let ttl = StateTtl::new(Duration::from_secs(10));
    let mut states = KeyedStates::<u64>::new("maps", clock.clone());
    let map = states.map_with::<u32, u32>("map", ttl).expect("a new name");
    let key = At::new(1);
    for entry in 0..20_000 {
        map.insert(&key, entry, 1);
    }
    clock.advance(Duration::from_secs(10));
    let all = || map.count_stored(&key);
    let mut before = all();
    let mut steps = 0;
    while before > 0 {
        clock.advance(Duration::from_secs(10));
        states.sweep(clock.now());
        let after = all();
        assert!(before - after <= 1024, "one step removed too much");
        (before, steps) = (after, steps + 1);
        assert!(steps < 1000, "the sweep does not finish");
    }
    assert!(steps > 10 && states.tables().all(|t| t.is_empty()));
}

#[test]
fn expired_state_is_not_saved() {
    let clock = Clock::manual(Timestamp(0));
    let mut h = declare(&clock, StateTtl::new(Duration::from_millis(10)));
    for key in 0..100 {
        h.value.set(&At::new(key), 1);
        h.list.add(&At::new(key), 1);
        h.map.insert(&At::new(key), 1, 1);
    }
    clock.advance(Duration::from_millis(9));
    h.value.set(&At::new(3), 2);
    h.list.add(&At::new(3), 2);
    h.map.insert(&At::new(3), 2, 2);
    clock.advance(Duration::from_millis(1));
    let saved = image(&mut h.states);
    assert_eq!(keyed(&saved).map(entries).collect::<Vec<_>>(), [1, 1, 1, 0]);
    let mut after = declare(&clock, StateTtl::new(Duration::from_millis(10)));
    load(&mut after.states, saved).expect("loads");
    assert_eq!(after.value.get(&At::new(3)), Some(2));
    assert_eq!(after.list.get(&At::new(3)), [2]);
    assert_eq!(after.map.take(&At::new(3)), [(2, 2)]);
}

#[test]
fn expired_state_leaves_the_backing_store_within_about_its_time_to_live() {
    const KEYS: u64 = 20_000;
    let clock = Clock::manual(Timestamp(0));
    let mut states = KeyedStates::<u64>::new("totals", clock.clone());
    let ttl = StateTtl::new(Duration::from_secs(1));
    let value = states.value_with::<u64>("value", ttl).expect("a new name");
    let (store, memory) = (MapBacking::default(), StateMemory::new(10_000));
    let mut open = |_: &str| Ok((8, Box::new(store.clone()) as _, memory.claim()));
    let spills = states.state(&mut StateVisitor::spill(&mut open));
    spills.expect("spills");
    let maintain = |states: &mut KeyedStates<u64>| {
        let maintained = states.state(&mut StateVisitor::enforce_memory_limit());
        maintained.expect("keeps to its memory");
    };
    for key in 0..KEYS {
        value.set(&At::new(key), key);
        if key % 100 == 0 {
            maintain(&mut states);
        }
    }
    assert!(store.len() as u64 > KEYS / 10 * 9, "{}", store.len());
    let mut steps = 0;
    for _ in 0..2_500 {
        clock.advance(Duration::from_millis(1));
        if states.next_sweep().is_some_and(|at| at <= clock.now()) {
            states.sweep(clock.now());
            steps += 1;
        }
        maintain(&mut states);
    }
    assert!((store.len() as u64) < KEYS / 20, "{} are left", store.len());
    assert!(steps < 100, "{steps} steps for what takes about 20 a pass");
}
