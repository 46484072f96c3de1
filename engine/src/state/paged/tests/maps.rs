//! `MapState` with pages, against a plain map with times.

use crate::build::OpenContext;
use crate::checkpoint::StateVisitor;
use crate::error::Result;
use crate::exchange::Keyed;
use crate::operator::Operator;
use crate::side::SideOutput;
use crate::stage::Collector;
use crate::state::registry::At;
use crate::state::{Expiring, Forever, KeyedStates, Lifetime, MapState, StateTtl};
use crate::testing::cut::{Case, Kept, Step, cuts};
use crate::time::Timestamp;
use proptest::prelude::*;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::time::Duration;

const TTL: i64 = 60;

/// A key of a map that shares its hash with another one.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Colliding(u8);

impl Hash for Colliding {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        hasher.write_u8(if self.0 < 20 { self.0 / 2 } else { self.0 });
    }
}

#[derive(Clone, Copy, Debug)]
enum Do {
    Insert(u8),
    Update(u8),
    Remove(u8),
    Get(u8),
    List,
    DropMultiples(u8),
    Take,
    Clear,
}

type Action = (u8, Do);

fn script() -> impl Strategy<Value = Vec<Step<Action>>> {
    let step = (0..200_u8, 0..2_u8, 0..80_u8).prop_map(|(kind, key, entry)| {
        let action = match kind {
            0..90 => Do::Insert(entry),
            90..115 => Do::Update(entry),
            115..145 => Do::Remove(entry),
            145..165 => Do::Get(entry),
            165..171 => Do::List,
            171..175 => Do::DropMultiples(entry % 4 + 1),
            175 => Do::Take,
            176 => Do::Clear,
            _ => return Step::Advance(u64::from(entry) / 4),
        };
        Step::Record(entry.into(), (key, action))
    });
    prop::collection::vec(step, 0..300)
}

/// The entries that an action returns, and the length of the map afterwards.
type Seen = (Vec<(u8, i64)>, usize);

/// The values of one key, each with the time at which its life began.
type Model = BTreeMap<u8, (i64, i64)>;

fn in_model(map: &mut Model, action: Do, value: i64, now: i64, renews: bool) -> Seen {
    let pair = |entry: u8, found: Option<(i64, i64)>| {
        Vec::from_iter(found.map(|(value, _)| (entry, value)))
    };
    let all: Vec<_> = map.iter().map(|(entry, (value, _))| (*entry, *value)).collect();

    let seen = match action {
        Do::Insert(entry) => pair(entry, map.insert(entry, (value, now))),
        Do::Update(entry) => pair(entry, map.insert(entry, (value, now)).or(Some((0, 0)))),
        Do::Remove(entry) => pair(entry, map.remove(&entry)),
        Do::Get(entry) => {
            map.get_mut(&entry).into_iter().filter(|_| renews).for_each(|(_, since)| *since = now);
            pair(entry, map.get(&entry).copied())
        }
        Do::List => {
            map.values_mut().filter(|_| renews).for_each(|(_, since)| *since = now);
            all
        }
        Do::DropMultiples(of) => {
            map.retain(|entry, _| entry % of != 0);
            map.values_mut().for_each(|(_, since)| *since = now);
            all
        }
        Do::Take => {
            map.clear();
            all
        }
        Do::Clear => {
            map.clear();
            Vec::new()
        }
    };
    (seen, map.len())
}

fn expected(script: &[Step<Action>], ttl: i64, renews: bool) -> Vec<(Timestamp, Seen)> {
    let mut models = [Model::new(), Model::new()];
    let mut now = 0;
    let mut results = Vec::new();

    for step in script {
        match *step {
            Step::Record(at, (key, action)) => {
                let map = &mut models[usize::from(key)];
                map.retain(|_, (_, since)| now - *since < ttl);
                results.push((Timestamp(at), in_model(map, action, at, now, renews)));
            }
            Step::Advance(by) => now += by as i64,
            Step::Watermark(_) => {}
        }
    }
    results.sort();
    results
}

type Map<L> = MapState<u8, Colliding, i64, L>;
type Declare<L> = fn(&mut KeyedStates<u8>) -> Result<Map<L>>;

struct Mapping<L: Lifetime> {
    declare: Declare<L>,
    opened: Option<(KeyedStates<u8>, Map<L>)>,
}

impl<L: Lifetime> Operator<Keyed<u8, Action>> for Mapping<L> {
    type Out = Seen;

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        let mut states = KeyedStates::new("mapping", context.clock());
        let map = (self.declare)(&mut states)?;
        self.opened = Some((states, map));
        Ok(())
    }

    fn process<C: Collector<Seen>>(
        &mut self,
        at: Timestamp,
        record: Keyed<u8, Action>,
        out: &mut C,
    ) -> Result {
        let (_, map) = self.opened.as_ref().expect("it is open");
        let cx = &At::new(record.key);
        let pair =
            |entry: u8, value: Option<i64>| Vec::from_iter(value.map(|value| (entry, value)));

        let mut seen = Vec::new();
        match record.value.1 {
            Do::Insert(entry) => seen = pair(entry, map.insert(cx, Colliding(entry), at.0)),
            Do::Update(entry) => {
                let old = map.update(cx, Colliding(entry), |value| std::mem::replace(value, at.0));
                seen.push((entry, old));
            }
            Do::Remove(entry) => seen = pair(entry, map.remove(cx, &Colliding(entry))),
            Do::Get(entry) => seen = pair(entry, map.get(cx, &Colliding(entry))),
            Do::List => map.for_each(cx, |entry, value| seen.push((entry.0, *value))),
            Do::DropMultiples(of) => map.retain(cx, |entry, value| {
                seen.push((entry.0, *value));
                entry.0 % of != 0
            }),
            Do::Take => {
                seen.extend(map.take(cx).into_iter().map(|(entry, value)| (entry.0, value)))
            }
            Do::Clear => map.clear(cx),
        }

        seen.sort_unstable();
        assert_eq!(map.is_empty(cx), map.len(cx) == 0);
        out.collect(at, (seen, map.len(cx)))
    }

    fn next_timer(&self) -> Option<Timestamp> {
        self.opened.as_ref()?.0.next_sweep()
    }

    fn timer<C: Collector<Seen>>(&mut self, now: Timestamp, _: &mut C) -> Result {
        self.opened.as_mut().expect("it is open").0.sweep(now);
        Ok(())
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.opened.as_mut().expect("it is open").0.state(state)
    }
}

fn check<L: Lifetime>(
    declare: Declare<L>,
    script: &[Step<Action>],
    cuts: &[(prop::sample::Index, u32)],
    expected: Vec<(Timestamp, Seen)>,
) -> Result<(), TestCaseError> {
    let make = || Mapping { declare, opened: None };
    let case =
        Case { make: &make, key: |(key, _): &Action| *key, tag: &SideOutput::<()>::new("late") };
    prop_assert_eq!(case.run(script, &[], Kept::InMemory).emitted, expected);
    case.holds(script, cuts)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn a_large_map_is_exact_through_checkpoints_and_rescales(script in script(), cuts in cuts()) {
        check::<Forever>(|states| states.map("map"), &script, &cuts, expected(&script, i64::MAX, false))?;
    }

    #[test]
    fn the_entries_of_a_large_map_expire(script in script(), cuts in cuts(), renews: bool) {
        const ON_WRITE: StateTtl = StateTtl::new(Duration::from_millis(TTL as u64));
        let declare: Declare<Expiring> = if renews {
            |states| states.map_with("map", ON_WRITE.update_on_read())
        } else {
            |states| states.map_with("map", ON_WRITE)
        };
        check(declare, &script, &cuts, expected(&script, TTL, renews))?;
    }
}
