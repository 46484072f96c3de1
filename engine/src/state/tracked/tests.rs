//! Tests that a copy which applies the snapshots of changes equals the table at their barriers.

use super::*;
use crate::checkpoint::Entries;
use crate::checkpoint::backing_store::StateMemory;
use crate::testing::MapBacking;
use proptest::prelude::*;
use serde::de::DeserializeOwned;
use std::collections::HashMap;

type Model = HashMap<u8, u32>;

const GROUPS: u32 = 8;

#[derive(Clone, Copy, Debug)]
enum Op {
    Set(u8, u32),
    Add(u8),
    Remove(u8),
    Turn,
    Start { restarts: bool },
    Save(usize),
}

fn ops() -> impl Strategy<Value = Vec<Op>> {
    let op = prop_oneof![
        6 => (0u8..40, any::<u32>()).prop_map(|(key, value)| Op::Set(key, value / 2)),
        6 => (0u8..40).prop_map(Op::Add),
        4 => (0u8..40).prop_map(Op::Remove),
        1 => Just(Op::Turn),
        1 => any::<bool>().prop_map(|restarts| Op::Start { restarts }),
        3 => (1usize..6).prop_map(Op::Save),
    ];
    prop::collection::vec(op, 0..300)
}

fn decoded<E: DeserializeOwned>(section: KeyedSection) -> Vec<E> {
    let mut all = Vec::new();
    for group in section.into_groups().expect("has entries") {
        let bytes = group.bytes.joined();
        let mut entries = Entries::new(&bytes);
        all.extend(std::iter::from_fn(|| entries.take_next().expect("decodes")));
    }
    all
}

/// A snapshot in progress.
struct Pending {
    sections: [KeyedSection; 2],
    at_barrier: Model,
    restarts: bool,
}

impl Pending {
    /// Checks the complete snapshot against `base`, which it replaces if it has restarted the tracking.
    fn finish(self, base: &mut Model) {
        let ([changed, removed], mut copy) = (self.sections, base.clone());
        decoded::<u8>(removed).iter().for_each(|key| _ = copy.remove(key));
        copy.extend(decoded::<(u8, u32)>(changed));
        assert_eq!(copy, self.at_barrier);
        if self.restarts {
            *base = copy;
        }
    }
}

fn run(table: BackedTable<u8, u32>, ops: &[Op]) -> Result {
    let mut table = Tracked::new(table);
    let (mut model, mut base, mut pending) = (Model::new(), Model::new(), None::<Pending>);
    for op in ops.iter().chain(&[Op::Save(usize::MAX)]) {
        match *op {
            Op::Set(key, value) => {
                table.set(key_hash(&key), key, value)?;
                model.insert(key, value);
            }
            Op::Add(key) => {
                *table.get_or_insert_with(key_hash(&key), key, || 0)? += 1;
                *model.entry(key).or_default() += 1;
            }
            Op::Remove(key) => assert_eq!(table.remove(key_hash(&key), &key)?, model.remove(&key)),
            Op::Turn => table.table.enforce_memory_limit()?,
            Op::Start { restarts } if pending.is_none() => {
                assert!(table.start_changes(restarts));
                pending = Some(Pending {
                    sections: [(); 2].map(|()| KeyedSection::new(GROUPS)),
                    at_barrier: model.clone(),
                    restarts,
                });
            }
            Op::Start { .. } => {}
            Op::Save(budget) => {
                if let Some(mut snapshot) = pending.take() {
                    match table.continue_changes(snapshot.sections.each_mut(), budget)? {
                        true => snapshot.finish(&mut base),
                        false => pending = Some(snapshot),
                    }
                }
            }
        }
    }
    assert!(pending.is_none(), "a step without a limit is the last one");
    Ok(())
}

proptest! {
    #[test]
    fn the_changes_are_those_at_the_barrier(ops in ops(), spills: bool) {
        let mut table = BackedTable::default();
        if spills {
            let memory = StateMemory::new(100);
            let spilled = table.spill(&mut || Ok((GROUPS, Box::new(MapBacking::default()), memory.claim())));
            spilled.expect("spills");
        }
        prop_assert_eq!(run(table, &ops), Ok(()));
    }
}

#[test]
fn values_that_can_change_while_they_are_read_are_saved_whole() {
    let mut plain = Tracked::new(BackedTable::<u8, u32>::default());
    assert!(plain.start_changes(false));

    let mut cells = Tracked::new(BackedTable::<u8, std::cell::Cell<u32>>::default());
    assert!(!cells.start_changes(false));
}
