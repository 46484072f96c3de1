//! Rescaling restores every key and element exactly once, in the subtask that owns it.

use super::*;
use crate::checkpoint::incremental::{FilesIndex, IncrementalSnapshot};
use crate::checkpoint::snapshot::KeyGroupSnapshot;
use crate::hash::owner_of_group;
use proptest::prelude::*;

fn state(name: &str, kind: StateKind, data: StateData) -> StateSnapshot {
    StateSnapshot {
        name: name.to_owned(),
        kind,
        key_type: if kind == StateKind::Keyed { "u64" } else { "" }.to_owned(),
        value_type: "u64".to_owned(),
        data,
    }
}

/// Returns the snapshot of subtask `me`: its key groups as entries and as files, and two elements.
fn saved(me: u32, parallelism: u32, max_parallelism: u32) -> OperatorSnapshot {
    let mine =
        (0..max_parallelism).filter(|g| owner_of_group(*g, max_parallelism, parallelism) == me);
    let mine: Vec<u32> = mine.collect();
    let group = |group: &u32| KeyGroupSnapshot {
        group: *group,
        entries: 1,
        bytes: group.to_le_bytes().to_vec().into(),
    };
    let files = IncrementalSnapshot {
        index: FilesIndex {
            format: "map".to_owned(),
            groups: mine.first().copied().zip(mine.last().copied()),
            entries: mine.len() as u64,
            files: Vec::new(),
        },
        manifest: me.to_le_bytes().to_vec(),
        ..IncrementalSnapshot::default()
    };
    let elements = || vec![vec![me as u8, 0], vec![me as u8, 1]];
    OperatorSnapshot {
        uid: "uid".to_owned(),
        name: "name".to_owned(),
        max_parallelism,
        parallelism,
        watermark: Timestamp(i64::from(me)),
        states: vec![
            state("keyed", StateKind::Keyed, StateData::Groups(mine.iter().map(group).collect())),
            state("files", StateKind::Keyed, StateData::Files(files)),
            state("list", StateKind::List, StateData::Elements(elements())),
            state("union", StateKind::Union, StateData::Elements(elements())),
        ],
    }
}

proptest! {
    /// Rescales between any two parallelisms up to the number of key groups. Each key group and
    /// each list element goes to one subtask. Files go to all subtasks that own some of their
    /// groups.
    #[test]
    fn rescaling_restores_every_key_group_and_element_once(
        (max, old, new) in (1..200u32).prop_flat_map(|max| {
            let any = || prop_oneof![1 => Just(max), 1 => Just(1), 4 => 1..=max];
            (Just(max), any(), any())
        }),
    ) {
        let images = (0..old).map(|me| (me, saved(me, old, max)));
        let job = RestoredJob::new(CheckpointId(1), images).of_same_program(true);
        let (mut groups, mut elements) = (Vec::new(), Vec::new());
        for me in 0..new {
            let mut mine = job.operator("uid", me, new, max).expect("fits").expect("was saved");
            prop_assert_eq!(mine.watermark(), Timestamp(0));
            prop_assert_eq!(mine.rescaled_from(), (old != new).then_some(old));
            let keyed = mine.groups("keyed", ("u64", "u64")).expect("of these types");
            let mut numbers = Vec::new();
            let read = mine.read_groups(&keyed, &mut |_, bytes| {
                numbers.push(u32::from_le_bytes(*bytes.first_chunk().expect("its number")));
                Ok(())
            });
            read.expect("they are here");
            for group in numbers {
                prop_assert_eq!(owner_of_group(group, max, new), me);
                groups.push(group);
            }
            let files = mine.files("files").expect("there are as many groups as subtasks");
            let from: Vec<u32> = files.images.iter().map(|image| image.manifest[0].into()).collect();
            let needed = (0..max).filter(|g| owner_of_group(*g, max, new) == me);
            for group in needed {
                prop_assert!(from.contains(&owner_of_group(group, max, old)));
                prop_assert!(files.groups.contains(&group));
            }
            let list = mine.elements("list", StateKind::List, "u64").expect("a list");
            elements.extend(list.into_iter().map(<[u8]>::to_vec));
            let union = mine.elements("union", StateKind::Union, "u64").expect("a union");
            prop_assert_eq!(union.len() as u32, old * 2);
        }
        groups.sort_unstable();
        prop_assert_eq!(groups, (0..max).collect::<Vec<_>>());
        elements.sort_unstable();
        let all: Vec<Vec<u8>> = (0..old).flat_map(|me| [vec![me as u8, 0], vec![me as u8, 1]]).collect();
        prop_assert_eq!(elements, all);
    }
}

#[test]
fn another_program_reads_all_key_groups_and_files() {
    let job = RestoredJob::new(CheckpointId(1), (0..3).map(|me| (me, saved(me, 3, 8))));
    for me in 0..2 {
        let share = job.operator("uid", me, 2, 8).expect("fits");
        let mut mine = share.expect("was saved");
        let groups = mine.groups("keyed", ("u64", "u64")).expect("of these types");
        assert_eq!(groups.len(), 8);
        let files = mine.files("files").expect("all of them");
        assert_eq!((files.images.len(), files.groups), (3, 0..8));
    }
}

#[test]
fn the_advice_for_a_changed_type_differs_for_state_and_in_flight_records() {
    let refused = |name: &str| {
        let image = OperatorSnapshot { name: name.to_owned(), ..saved(0, 1, 4) };
        let job = RestoredJob::new(CheckpointId(1), [(0, image)]);
        let share = job.operator("uid", 0, 1, 4).expect("it fits");
        let mut share = share.expect("there is one");
        let elements = share.elements("list", StateKind::List, "alloc::string::String");
        elements.expect_err("another type").to_string()
    };
    let of_state = refused("total");
    assert!(of_state.contains("declare a migration"), "{of_state}");
    let of_records = refused(IN_FLIGHT);
    assert!(!of_records.contains("migration"), "{of_records}");
    assert!(of_records.contains("a savepoint contains none"), "{of_records}");
}

#[test]
fn files_of_a_sink_need_no_backing_store() {
    let mut image = saved(0, 1, 4);
    let has_files = |image: &OperatorSnapshot| {
        RestoredJob::new(CheckpointId(1), [(0, image.clone())]).has_files()
    };
    assert!(has_files(&image), "of keyed state");
    for state in &mut image.states {
        state.kind = StateKind::Union;
    }
    assert!(!has_files(&image), "of a sink");
}

#[test]
fn fields_of_unknown_types_are_named() {
    let mut image = saved(0, 1, 4);
    for state in &mut image.states {
        state.key_type = "job::Key ~(str,?)".to_owned();
        state.value_type = "job::Total ~{since:str,count:?}".to_owned();
    }
    let job = RestoredJob::new(CheckpointId(1), [(0, image)]);
    let share = job.operator("uid", 0, 1, 4).expect("it fits");
    let share = share.expect("there is one");
    let types = ("job::Key ~(str,u8)", "job::Total ~{since:str,count:i64}");
    let unknown = share.unknown_fields("keyed", types);
    assert_eq!(unknown, ["1 of the key", "count"]);
}
