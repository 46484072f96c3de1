//! Large maps that another program restores: with another order, hash, type or time to live.

use crate::checkpoint::backing_store::BackingStoreFactory;
use crate::checkpoint::codec::decode;
use crate::checkpoint::lookup::{Lookup, StateAnswer, StateQuery};
use crate::checkpoint::progress::Listening;
use crate::checkpoint::visitor::SnapshotBuilder;
use crate::checkpoint::{
    CheckpointId, Identity, OperatorSnapshot, RestoredJob, StateData, StateSnapshot, StateVisitor,
};
use crate::clock::Clock;
use crate::state::registry::At;
use crate::state::{KeyedStates, StateTtl};
use crate::testing::MemorySpill;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

const GROUPS: u32 = 8;
const TEN_SECONDS: Duration = Duration::from_secs(10);
const TTL: StateTtl = StateTtl::new(TEN_SECONDS);

thread_local! {
    /// The one number that the present program sorts last, and hashes differently.
    static ODD_ONE: Cell<u32> = const { Cell::new(u32::MAX) };
    /// `true` if it sorts that number first instead.
    static IS_ODD_ONE_FIRST: Cell<bool> = const { Cell::new(false) };
    /// A number that it takes for 0.
    static ALSO_ZERO: Cell<u32> = const { Cell::new(0) };
    static COMPARES_LAST_DIGIT: Cell<bool> = const { Cell::new(false) };
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Id(u32);

impl Id {
    fn rank(&self) -> (bool, u32) {
        let number = match self.0 {
            number if number == ALSO_ZERO.get() => 0,
            number if COMPARES_LAST_DIGIT.get() => number % 10,
            number => number,
        };
        ((self.0 == ODD_ONE.get()) != IS_ODD_ONE_FIRST.get(), number)
    }
}

impl PartialEq for Id {
    fn eq(&self, other: &Self) -> bool {
        self.rank() == other.rank()
    }
}

impl Eq for Id {}

impl Hash for Id {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.rank().hash(hasher);
    }
}

impl Ord for Id {
    fn cmp(&self, other: &Self) -> Ordering {
        self.rank().cmp(&other.rank())
    }
}

impl PartialOrd for Id {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

fn key() -> At<u8> {
    At::new(7)
}

fn states(clock: &Clock) -> KeyedStates<u8> {
    KeyedStates::new("maps", clock.clone())
}

fn spill(states: &mut KeyedStates<u8>) {
    let stores = MemorySpill::new(u64::MAX);
    let mut open =
        |name: &str| Ok((GROUPS, stores.open("maps", name, GROUPS)?, stores.memory().claim()));
    states.state(&mut StateVisitor::spill(&mut open)).unwrap();
}

fn save(states: &mut KeyedStates<u8>) -> Vec<StateSnapshot> {
    let mut builder = SnapshotBuilder::new(GROUPS);
    states.state(&mut StateVisitor::start_snapshot(&mut builder)).unwrap();
    states.state(&mut StateVisitor::save(&mut builder, usize::MAX)).unwrap();
    builder.into_described_states()
}

fn load(states: &mut KeyedStates<u8>, saved: Vec<StateSnapshot>) {
    let image = OperatorSnapshot {
        uid: "maps".to_owned(),
        name: "maps".to_owned(),
        max_parallelism: GROUPS,
        parallelism: 1,
        watermark: Timestamp::MIN,
        states: saved,
    };
    let job = RestoredJob::new(CheckpointId(1), [(0, image)]);
    let mut operator = job.operator("maps", 0, 1, GROUPS).unwrap().unwrap();
    states.state(&mut StateVisitor::load(&mut operator)).unwrap();
}

fn count_pages(saved: &[StateSnapshot]) -> u64 {
    let pages = saved.iter().find(|state| state.name == "$pages of map").unwrap();
    let StateData::Groups(groups) = &pages.data else { panic!("they are saved as entries") };
    groups.iter().map(|group| group.entries).sum()
}

#[test]
fn a_sorted_state_follows_a_new_order_of_any_one_entry() {
    for (odd_one, is_first) in (0..40).flat_map(|number| [(number, true), (number, false)]) {
        IS_ODD_ONE_FIRST.set(is_first);
        ODD_ONE.set(u32::MAX);
        let mut old = states(&Clock::System);
        let map = old.sorted("map").unwrap();
        (0..40).for_each(|number| _ = map.insert(&key(), Id(number), number));
        // An entry that has left may still bound a page.
        let kept: Vec<u32> = (0..40).filter(|number| number % 2 == 0).collect();
        (1..40).step_by(2).for_each(|number| _ = map.remove(&key(), &Id(number)));
        let saved = save(&mut old);

        ODD_ONE.set(odd_one);
        let mut new = states(&Clock::System);
        let map = new.sorted::<Id, u32>("map").unwrap();
        load(&mut new, saved);

        let expected = BTreeMap::from_iter(kept.iter().map(|number| (Id(*number), *number)));
        assert!(
            expected.iter().all(|(id, number)| map.get(&key(), id) == Some(*number)),
            "{odd_one}"
        );
        assert!(map.range(&key(), ..).eq(expected), "{odd_one}");
    }
}

#[test]
fn a_map_follows_a_new_hash_of_any_one_entry() {
    for odd_one in 0..40 {
        ODD_ONE.set(u32::MAX);
        let mut old = states(&Clock::System);
        let map = old.map("map").unwrap();
        spill(&mut old);
        (0..40).for_each(|number| _ = map.insert(&key(), Id(number), number));
        let saved = save(&mut old);
        assert!(count_pages(&saved) > 10);

        ODD_ONE.set(odd_one);
        let mut new = states(&Clock::System);
        let map = new.map::<Id, u32>("map").unwrap();
        load(&mut new, saved);

        assert_eq!((map.get(&key(), &Id(odd_one)), map.len(&key())), (Some(odd_one), 40));
    }
}

#[test]
fn entries_that_become_equal_hide_no_others() {
    // The head has the first and the last entry, whose last digit is the same.
    let mut old = states(&Clock::System);
    let map = old.sorted("map").unwrap();
    spill(&mut old);
    (0..=30).for_each(|number| _ = map.insert(&key(), Id(number), ()));
    let saved = save(&mut old);

    COMPARES_LAST_DIGIT.set(true);
    let mut new = states(&Clock::System);
    let map = new.sorted::<Id, ()>("map").unwrap();
    load(&mut new, saved);
    assert!(map.range(&key(), ..).map(|(entry, ())| entry.0 % 10).eq(0..10));
    COMPARES_LAST_DIGIT.set(false);
}

#[test]
fn keys_of_a_map_that_become_equal_hide_no_others() {
    // In some of these maps, the two entries of the head have the same last digit.
    for step in 1..40 {
        COMPARES_LAST_DIGIT.set(false);
        let mut old = states(&Clock::System);
        let map = old.map("map").unwrap();
        spill(&mut old);
        let numbers = Vec::from_iter((0..30).map(|number| number * step * 10 + number % 3));
        numbers.iter().for_each(|number| _ = map.insert(&key(), Id(*number), ()));
        let saved = save(&mut old);

        COMPARES_LAST_DIGIT.set(true);
        let mut new = states(&Clock::System);
        let map = new.map::<Id, ()>("map").unwrap();
        load(&mut new, saved);
        assert_eq!(map.len(&key()), 3, "{step}");
    }
    COMPARES_LAST_DIGIT.set(false);
}

#[test]
fn a_key_of_the_head_that_becomes_one_of_the_tail_counts_once() {
    let mut old = states(&Clock::System);
    let map = old.map("map").unwrap();
    spill(&mut old);
    (1..30).chain([0]).for_each(|number| _ = map.insert(&key(), Id(number), ()));
    let saved = save(&mut old);

    for number in 1..30 {
        ALSO_ZERO.set(number);
        let mut new = states(&Clock::System);
        let map = new.map::<Id, ()>("map").unwrap();
        load(&mut new, saved.clone());
        assert_eq!(map.len(&key()), 29, "{number}");
    }
    ALSO_ZERO.set(0);
}

#[test]
fn a_large_map_is_migrated_and_gets_a_time_to_live() {
    let clock = Clock::manual(Timestamp(0));
    let mut old = states(&clock);
    let map = old.map("map").unwrap();
    spill(&mut old);
    (0..50_u32).for_each(|number| _ = map.insert(&key(), number, number));

    let mut new = states(&clock);
    let map = new.map_with::<u32, String>("map", TTL).unwrap();
    new.migrate("map", |number: u32| number.to_string());
    load(&mut new, save(&mut old));
    assert!((0..50).all(|number| map.get(&key(), &number) == Some(number.to_string())));

    clock.advance(TEN_SECONDS);
    assert!(map.is_empty(&key()));
}

#[test]
fn a_large_map_that_loses_its_time_to_live_keeps_only_what_lives() {
    for renewed in [0, 1, 10, 45] {
        let clock = Clock::manual(Timestamp(0));
        let mut old = states(&clock);
        let map = old.map_with("map", TTL).unwrap();
        spill(&mut old);
        (0..50_u32).for_each(|number| _ = map.insert(&key(), number, number));
        clock.advance(TEN_SECONDS);
        (0..renewed).for_each(|number| _ = map.insert(&key(), number, number));

        let mut new = states(&clock);
        let map = new.map::<u32, u32>("map").unwrap();
        load(&mut new, save(&mut old));

        assert_eq!(map.len(&key()), renewed as usize);
        assert!((0..renewed).all(|number| map.remove(&key(), &number) == Some(number)));
        assert_eq!(count_pages(&save(&mut new)), 0);
    }
}

#[test]
fn an_expired_map_is_gone_within_three_lifetimes_at_any_size() {
    for has_pages in [false, true] {
        let clock = Clock::manual(Timestamp(0));
        let mut states = states(&clock);
        let map = states.map_with("map", TTL).unwrap();
        if has_pages {
            spill(&mut states);
        }
        (0..10_000_u32).for_each(|number| _ = map.insert(&key(), number, ()));

        while let Some(due) = states.next_sweep() {
            clock.advance(clock.now().until(due));
            states.sweep(clock.now());
            assert!(clock.now() <= Timestamp(0) + 4 * TEN_SECONDS, "with pages: {has_pages}");
        }
        assert_eq!((map.count_stored(&key()), count_pages(&save(&mut states))), (0, 0));
    }
}

#[test]
fn dividing_a_restored_map_extends_the_turn() {
    let mut old = states(&Clock::System);
    let map = old.map("map").unwrap();
    (0..1000_u32).for_each(|number| _ = map.insert(&key(), number, ()));

    let has_advanced = Arc::new(AtomicBool::new(false));
    let flag = has_advanced.clone();
    let listening = Listening::start(Some(Arc::new(move |_| flag.store(true, Relaxed))));
    let mut new = states(&Clock::System);
    let map = new.map::<u32, ()>("map").unwrap();
    spill(&mut new);
    load(&mut new, save(&mut old));
    drop(listening);

    has_advanced.store(false, Relaxed);
    map.insert(&key(), 1000, ());
    assert!(has_advanced.swap(false, Relaxed));

    // An endless loop of user code must still be noticed.
    (1001..3000).for_each(|number| _ = map.insert(&key(), number, ()));
    assert!(!has_advanced.load(Relaxed));
}

#[test]
fn a_query_sees_all_live_entries_of_a_large_map() {
    let clock = Clock::manual(Timestamp(0));
    let mut states = states(&clock);
    let map = states.map_with("map", TTL).unwrap();
    spill(&mut states);
    (0..50_u64).for_each(|number| _ = map.insert(&key(), number, number));
    clock.advance(TEN_SECONDS);
    (25..75).for_each(|number| _ = map.insert(&key(), number, number));
    let expected = BTreeMap::from_iter((25..75_u64).map(|number| (number, (clock.now(), number))));

    let query =
        &StateQuery::Entries { uid: String::new(), state: "map".to_owned(), key: None, limit: 1 };
    let operator = &Identity { uid: String::new(), me: 0, parallelism: 1, max_parallelism: 1 };
    let mut answer = StateAnswer::default();
    states.state(&mut StateVisitor::read(Lookup { query, operator, answer: &mut answer })).unwrap();
    assert_eq!(decode(&answer.entries[0]), Ok((7_u8, expected)));
}
