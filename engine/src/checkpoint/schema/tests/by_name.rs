//! Pairs of an old and a new type: the right value or the right rejection, and the check of an upgrade says the same.

use crate::checkpoint::visitor::SnapshotBuilder;
use crate::checkpoint::{
    CheckpointId, Identity, Key, Participant, ParticipantSettings, Rehearsal, RestoredJob,
    StateValue, StateVisitor,
};
use crate::error::Result;
use crate::hash::key_hash;
use crate::state::KeyTable;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::fmt::Debug;

#[derive(Clone, Copy, PartialEq)]
enum Saved {
    Described,
    /// By a version that stored only the names of types.
    Named,
    /// Described, and restored with `--allow-non-restored-state`.
    Droppable,
}

/// Saves one entry, and returns it as the new types print it.
fn restore<K: Key + Debug, V: StateValue + Debug>(
    key: impl Key,
    value: impl StateValue,
    saved: Saved,
) -> Result<String> {
    let mut old = KeyTable::default();
    old.insert(key_hash(&key), key, value);
    let mut builder = SnapshotBuilder::new(8);
    StateVisitor::start_snapshot(&mut builder).keyed("last", &mut old)?;
    StateVisitor::save(&mut builder, usize::MAX).keyed("last", &mut old)?;

    let states =
        if saved == Saved::Named { builder.into_states() } else { builder.into_described_states() };
    let identity = Identity { uid: "totals".to_owned(), me: 0, parallelism: 1, max_parallelism: 8 };
    let job =
        RestoredJob::new(CheckpointId(1), [(0, identity.image("totals", Timestamp::MIN, states))])
            .allow_non_restored_state(saved == Saved::Droppable);

    let mut new = KeyTable::<K, V>::default();
    let check = Participant::new(ParticipantSettings {
        rehearsal: Some(Rehearsal::Check),
        ..ParticipantSettings::default()
    });
    StateVisitor::load(&mut job.share_of(&identity)?.unwrap().loaded_by(&check))
        .keyed("last", &mut new)?;
    let restored =
        StateVisitor::load(&mut job.share_of(&identity)?.unwrap()).keyed("last", &mut new);
    assert_eq!(check.take_problems().pop(), restored.clone().err(), "the check says the same");

    restored.map(|()| new.iter().map(|(key, value)| format!("{key:?}: {value:?}")).collect())
}

#[track_caller]
fn becomes<V: StateValue + Debug>(old: impl StateValue + Clone, expected: &str) {
    for saved in [Saved::Described, Saved::Named] {
        assert_eq!(restore::<u8, V>(7_u8, old.clone(), saved), Ok(format!("7: {expected}")));
    }
}

#[track_caller]
fn is_rejected<V: StateValue + Debug>(old: impl StateValue + Clone, reason: &str) {
    for saved in [Saved::Described, Saved::Named] {
        let error = restore::<u8, V>(7_u8, old.clone(), saved).unwrap_err().to_string();
        assert!(error.contains("state 'last'") && error.contains(reason), "{error}");
    }
}

macro_rules! types {
    ($($item:item)*) => {$(
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        $item
    )*};
}

types! {
    struct Old { cnt: u32, last: char }
    struct Moved { cnt: u32, last: char }
    struct Swapped { last: char, cnt: i64 }
    struct Aliased { #[serde(alias = "cnt", alias = "n")] count: u64, last: char }
    struct Renamed { #[serde(default)] count: u64, last: char }
    struct Grown { #[serde(default)] first: u8, cnt: Option<u32>, last: char, note: Option<String> }
    struct Demanding { cnt: u32, last: char, first: u8 }
    struct Narrow { cnt: u16, last: char }

    enum Step { Open, Paid(Old), Sent { to: u8 } }
    enum Shuffled { Sent { to: u16 }, Lost, #[serde(alias = "Open")] Begun, Paid(Swapped) }
    enum Settled { Begun, Lost, Paid(Swapped), Sent { to: u16 } }
    enum Fewer { Open, Paid(Old), #[serde(other)] Other }
    enum NarrowInside { Open, Paid(Narrow), Sent { to: u8 } }
    enum Two { A, B }
    enum One { #[serde(alias = "B")] A }

    #[serde(rename_all = "kebab-case")]
    struct Dated<N> { placed_at: jiff::Timestamp, day: jiff::civil::Date, order_id: N }
    enum Tree<N> { Pair(Box<Tree<N>>, Vec<Tree<N>>), Leaf(N) }
}

const OLD: Old = Old { cnt: 300, last: 'é' };

#[test]
fn fields_are_found_by_name() {
    becomes::<Moved>(OLD, "Moved { cnt: 300, last: 'é' }");
    becomes::<Swapped>(OLD, "Swapped { last: 'é', cnt: 300 }");
    becomes::<Aliased>(OLD, "Aliased { count: 300, last: 'é' }");
    becomes::<Grown>(OLD, "Grown { first: 0, cnt: Some(300), last: 'é', note: None }");
    becomes::<VecDeque<Option<Moved>>>(
        vec![None, Some(OLD)],
        "[None, Some(Moved { cnt: 300, last: 'é' })]",
    );

    is_rejected::<Renamed>(
        OLD,
        r#"nothing reads the saved field 'cnt'; rename it with #[serde(alias = "cnt")]"#,
    );
    is_rejected::<Demanding>(OLD, "the new field 'first' was not saved");
    is_rejected::<(u32, char)>(OLD, "can't become a tuple of 2");
    assert_eq!(
        restore::<u8, Renamed>(7_u8, OLD, Saved::Droppable).unwrap(),
        "7: Renamed { count: 0, last: 'é' }"
    );
}

#[test]
fn numbers_only_widen() {
    becomes::<(u16, i128, f64, i64)>(
        (255_u8, -128_i8, 0.5_f32, u32::MAX),
        "(255, -128, 0.5, 4294967295)",
    );
    becomes::<BTreeMap<u64, [i32; 2]>>(BTreeMap::from([(1_u8, [-1_i16, 1])]), "{1: [-1, 1]}");

    is_rejected::<Narrow>(OLD, "in 'cnt', u32 can't become u16");
    is_rejected::<i64>(1_u64, "u64 can't become i64");
    is_rejected::<u64>(1_i8, "i8 can't become u64");
    is_rejected::<f64>(1_u64, "u64 can't become f64");
    is_rejected::<f32>(1_f64, "f64 can't become f32");
    is_rejected::<Option<u64>>(1_u64, "can't become an Option");
    is_rejected::<Vec<u8>>(Vec::<u16>::new(), "u16 can't become u8");
}

#[test]
fn all_variants_must_fit_even_if_no_entry_has_them() {
    let all = (Step::Open, Step::Paid(OLD), Step::Sent { to: 9 });
    becomes::<[Shuffled; 3]>(all, "[Begun, Paid(Swapped { last: 'é', cnt: 300 }), Sent { to: 9 }]");

    is_rejected::<Fewer>(Step::Open, "nothing reads the saved variant 'Sent'");
    is_rejected::<NarrowInside>(Step::Open, "in 'Paid.cnt', u32 can't become u16");
}

#[test]
fn an_alias_can_be_removed_after_the_next_checkpoint() {
    let value = (
        Aliased { count: 3, last: 'x' },
        Shuffled::Begun,
        Shuffled::Paid(Swapped { last: 'y', cnt: 4 }),
    );
    assert_eq!(
        restore::<u8, (Renamed, Settled, Settled)>(7_u8, value, Saved::Described).unwrap(),
        "7: (Renamed { count: 3, last: 'x' }, Begun, Paid(Swapped { last: 'y', cnt: 4 }))"
    );
}

#[test]
fn fields_after_a_time_are_checked() {
    let old = Dated {
        placed_at: jiff::Timestamp::UNIX_EPOCH,
        day: jiff::civil::date(2026, 3, 1),
        order_id: 5_u16,
    };
    becomes::<Dated<u64>>(
        old.clone(),
        "Dated { placed_at: 1970-01-01T00:00:00Z, day: 2026-03-01, order_id: 5 }",
    );
    is_rejected::<Dated<u8>>(old, "u16 can't become u8");
}

#[test]
fn a_recursive_type_needs_its_description() {
    let tree = Tree::Pair(Box::new(Tree::Leaf(255_u8)), vec![Tree::Leaf(2)]);
    assert_eq!(
        restore::<u8, Tree<u64>>(7_u8, tree.clone(), Saved::Described).unwrap(),
        "7: Pair(Leaf(255), [Leaf(2)])"
    );

    let error = restore::<u8, Tree<u64>>(7_u8, tree, Saved::Named).unwrap_err();
    assert!(error.to_string().contains("for one more checkpoint"), "{error}");
}

#[test]
fn keys_change_too_but_two_never_become_one() {
    assert_eq!(
        restore::<Swapped, u8>(OLD, 1_u8, Saved::Named).unwrap(),
        "Swapped { last: 'é', cnt: 300 }: 1"
    );

    for merged in [
        restore::<Renamed, u8>(OLD, 1_u8, Saved::Droppable),
        restore::<One, u8>(Two::A, 1_u8, Saved::Droppable),
        restore::<u8, BTreeMap<Renamed, u8>>(7_u8, BTreeMap::from([(OLD, 1_u8)]), Saved::Droppable),
    ] {
        assert!(
            merged.as_ref().is_err_and(|error| error.to_string().contains("become one")),
            "{merged:?}"
        );
    }
}
