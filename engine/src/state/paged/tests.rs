//! Maps and lists with tails against those of the standard library, through checkpoints, rescales and handovers.

mod long_items;
mod maps;
mod repairs;

use super::*;
use crate::checkpoint::codec::decode;
use crate::checkpoint::handover::TrackedTable;
use crate::checkpoint::lookup::{Lookup, StateAnswer, StateQuery};
use crate::checkpoint::{CheckpointedState, Entries, Identity, KeyedSection, StateVisitor};
use crate::clock::Clock;
use crate::error::Result;
use crate::exchange::Keyed;
use crate::hash::{key_group, key_hash, part_hash};
use crate::operator::Operator;
use crate::side::SideOutput;
use crate::stage::Collector;
use crate::state::registry::At;
use crate::state::{KeyedStates, SortedState};
use crate::testing::cut::{Case, Kept, Step, cuts};
use crate::time::Timestamp;
use proptest::prelude::*;
use std::cmp::Ordering;
use std::collections::{BTreeMap, HashSet, VecDeque};

#[derive(Clone, Copy, Debug)]
enum Do {
    Insert(u8),
    Update(u8),
    Remove(u8),
    Get(u8),
    Range(u8, u8),
    Drain(u8, u8),
    Clear,
}

fn actions() -> impl Strategy<Value = Vec<(u8, Do)>> {
    let action = (0..100_u8, 0..80_u8, 0..80_u8).prop_map(|(kind, one, other)| match kind {
        0..45 => Do::Insert(one),
        45..60 => Do::Update(one),
        60..85 => Do::Remove(one),
        85..92 => Do::Get(one),
        92..97 => Do::Range(one, other),
        97..99 => Do::Drain(one, other),
        _ => Do::Clear,
    });
    prop::collection::vec((0..2_u8, action), 0..250)
}

/// The values that an action returns, and the length of the map afterwards.
type Seen = (Vec<i64>, usize);

fn in_model(map: &mut BTreeMap<u8, i64>, action: Do, value: i64) -> Seen {
    let seen = match action {
        Do::Insert(entry) => Vec::from_iter(map.insert(entry, value)),
        Do::Update(entry) => vec![std::mem::replace(map.entry(entry).or_default(), value)],
        Do::Remove(entry) => Vec::from_iter(map.remove(&entry)),
        Do::Get(entry) => Vec::from_iter(map.get(&entry).copied()),
        Do::Range(from, to) => map
            .iter()
            .rev()
            .filter(|(entry, _)| (from..=to).contains(entry))
            .map(|(_, value)| *value)
            .collect(),
        Do::Drain(from, to) => (from..to).filter_map(|entry| map.remove(&entry)).collect(),
        Do::Clear => std::mem::take(map).into_values().collect(),
    };
    (seen, map.len())
}

struct Sorting {
    states: KeyedStates<u8>,
    map: SortedState<u8, u8, i64>,
}

impl Sorting {
    fn new() -> Self {
        let mut states = KeyedStates::new("sorting", Clock::System);
        Sorting { map: states.sorted("map").expect("it is the first state"), states }
    }
}

impl Operator<Keyed<u8, (u8, Do)>> for Sorting {
    type Out = Seen;

    fn process<C: Collector<Seen>>(
        &mut self,
        at: Timestamp,
        record: Keyed<u8, (u8, Do)>,
        out: &mut C,
    ) -> Result {
        let (map, cx) = (&self.map, &At::new(record.key));
        let seen = match record.value.1 {
            Do::Insert(entry) => Vec::from_iter(map.insert(cx, entry, at.0)),
            Do::Update(entry) => {
                vec![map.update(cx, entry, |value| std::mem::replace(value, at.0))]
            }
            Do::Remove(entry) => Vec::from_iter(map.remove(cx, &entry)),
            Do::Get(entry) => {
                Vec::from_iter(map.contains(cx, &entry).then(|| map.get(cx, &entry).unwrap_or(-1)))
            }
            Do::Range(from, to) => map.range(cx, from..=to).rev().map(|(_, value)| value).collect(),
            Do::Drain(from, to) => {
                map.range(cx, from..to).filter_map(|(entry, _)| map.remove(cx, &entry)).collect()
            }
            Do::Clear => {
                let all = map.range(cx, ..).map(|(_, value)| value).collect();
                map.clear(cx);
                assert!(map.is_empty(cx));
                all
            }
        };
        out.collect(at, (seen, map.len(cx)))
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.states.state(state)
    }
}

/// An item of a list: its rank, and a number of its own.
type Item = (u8, usize);
type ListPages = Pages<u8, Place<u8>, Item>;

struct ByRank;

impl ListOrder<Item> for ByRank {
    type Rank = u8;

    fn rank(&self, item: &Item) -> u8 {
        item.0
    }

    fn compare_ranks(&self, one: &u8, other: &u8) -> Ordering {
        one.cmp(other)
    }

    fn compare(&self, one: &Item, other: &Item) -> Ordering {
        one.0.cmp(&other.0)
    }
}

impl TailIndex<u8, Item> for &mut BTreeMap<Item, Place<u8>> {
    fn add(&mut self, place: &Place<u8>, item: &Item, before: usize) -> Result {
        assert_eq!((self.len(), self.insert(*item, *place)), (before, None));
        Ok(())
    }

    fn remove(&mut self, place: Place<u8>, item: &Item, before: usize) -> Result {
        assert_eq!((self.len(), BTreeMap::remove(self, item)), (before, Some(place)));
        Ok(())
    }
}

fn load(section: KeyedSection, mut into: impl FnMut(&mut Entries<'_>) -> Result) -> Result {
    let groups = section.into_groups().expect("it has entries");
    groups.iter().try_for_each(|group| into(&mut Entries::new(&group.bytes.joined())))
}

/// Gives the next run the changes since its base, and lets it take over. Then it prepares the run after that.
fn hand_over(running: &mut ListPages, next: &mut ListPages) -> Result {
    let [mut changed, mut removed, mut base] = [1; 3].map(KeyedSection::new);
    running.table.start_changes(false);
    running.table.continue_changes([&mut changed, &mut removed], usize::MAX)?;
    load(removed, |keys| next.table.remove_keys(keys))?;
    load(changed, |entries| next.table.load(entries))?;

    *running = std::mem::replace(next, Pages::of("list", Limits::TINY));
    running.table.track_changes(true);
    running.table.start_snapshot()?;
    running.table.write_snapshot(&mut base, usize::MAX)?;
    load(base, |entries| next.table.load(entries))
}

fn check_list(actions: &[(u8, Do)]) -> Result {
    let [mut pages, mut next] = [Limits::TINY; 2].map(|limits| Pages::of("list", limits));
    hand_over(&mut pages, &mut next)?;
    let (mut head, mut places, mut model) = (VecDeque::new(), BTreeMap::new(), Vec::<Item>::new());

    for (number, (side, action)) in actions.iter().copied().enumerate() {
        let mut list = PagedList::new(&mut head, pages.tree(&0, &[]), ByRank, &mut places)?;
        match action {
            Do::Insert(rank) | Do::Update(rank) => {
                let item = (rank / 8, number);
                let index = model.partition_point(|known| known.0 < item.0 + side);
                assert_eq!(list.partition_point(|rank| *rank < item.0 + side)?, index);
                model.insert(index, item);
                assert_eq!(
                    list.insert(item, [Ordering::Less, Ordering::Greater][usize::from(side)])?,
                    index
                );
            }
            Do::Remove(index) if !model.is_empty() => {
                let index = usize::from(index) % model.len();
                if let Some(place) = list.index.get(&model[index]).copied() {
                    assert_eq!(list.at_place(&place)?, (index, &model[index]));
                }
                assert_eq!(list.remove(index)?, model.remove(index));
            }
            Do::Get(index) => assert_eq!(list.get(index.into())?, model.get(usize::from(index))),
            Do::Range(from, to) => {
                let mut seen = Vec::new();
                list.each(from.into()..to.into(), |index, item| seen.push((index, *item)))?;
                assert!(
                    model.iter().copied().enumerate().take(to.into()).skip(from.into()).eq(seen)
                );
            }
            _ => hand_over(&mut pages, &mut next)?,
        }
    }

    let mut list = PagedList::new(&mut head, pages.tree(&0, &[]), ByRank, &mut places)?;
    for item in model {
        assert_eq!(list.pop_front_if(|_| true)?, Some(item));
    }
    assert_eq!((head.len(), pages.table.len()), (0, 0), "nothing is left behind");
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn a_sorted_state_is_a_btree_map_through_checkpoints_and_rescales(actions in actions(), cuts in cuts()) {
        let mut models = [BTreeMap::new(), BTreeMap::new()];
        let expected = (0..).zip(&actions).map(|(at, (key, action))| (Timestamp(at), in_model(&mut models[usize::from(*key)], *action, at)));
        let script: Vec<_> = (0..).zip(&actions).map(|(at, action)| Step::Record(at, *action)).collect();

        let case = Case { make: &Sorting::new, key: |(key, _): &(u8, Do)| *key, tag: &SideOutput::<()>::new("late") };
        prop_assert_eq!(case.run(&script, &[], Kept::InMemory).emitted, Vec::from_iter(expected));
        case.holds(&script, &cuts)?;
    }

    #[test]
    fn a_list_is_a_sorted_vec_through_handovers(actions in actions()) {
        prop_assert_eq!(check_list(&actions), Ok(()));
    }
}

#[test]
fn the_pages_of_a_key_share_its_group_but_not_its_bucket() {
    let of_key = key_hash("hot");
    let mut buckets = HashSet::new();
    for number in 0..1000 {
        let hash = key_hash(&PageId { key: "hot", number });
        assert_eq!(hash, part_hash(of_key, number));
        assert_eq!(key_group(hash, u32::MAX), key_group(of_key, u32::MAX));
        buckets.insert(hash % 4096);
    }
    assert!(buckets.len() > 700, "{}", buckets.len());
}

#[test]
fn large_values_get_small_pages_and_clearing_removes_all() {
    let mut pages = Pages::of("texts", Limits::USUAL);
    for number in 0..20_u8 {
        pages.tree(&0_u8, &[]).insert_new(number, "x".repeat(50_000)).unwrap();
    }
    assert!(pages.table.len() > 20);

    pages.clear(&0, &[]).unwrap();
    assert_eq!(pages.table.len(), 0);
}

#[test]
fn a_migration_is_refused() {
    let mut states = Sorting::new().states;
    states.migrate("map", |old: i32| i64::from(old));

    let error = states.state(&mut StateVisitor::abort_snapshot()).unwrap_err();
    assert!(error.message().contains("remove the migration"), "{error}");
}

#[test]
fn a_query_sees_a_whole_map_up_to_its_limit() {
    let mut states = KeyedStates::new("sorting", Clock::System);
    let map = states.sorted("map").unwrap();
    let query =
        StateQuery::Entries { uid: String::new(), state: "map".to_owned(), key: None, limit: 1 };
    let operator = &Identity { uid: String::new(), me: 0, parallelism: 1, max_parallelism: 1 };
    let mut ask = |length| {
        let expected = BTreeMap::from_iter((0..20_u8).map(|entry| (entry, "x".repeat(length))));
        for (entry, text) in expected.clone() {
            map.insert(&At::new(7_u8), entry, text);
        }

        let mut answer = StateAnswer::default();
        states
            .state(&mut StateVisitor::read(Lookup { query: &query, operator, answer: &mut answer }))
            .unwrap();
        (expected, answer)
    };

    let (expected, answer) = ask(1);
    assert_eq!(decode(&answer.entries[0]), Ok((7_u8, expected)));
    assert!(ask(300_000).1.problem.unwrap().contains("read it from a savepoint"));
}
