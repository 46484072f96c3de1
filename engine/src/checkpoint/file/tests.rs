//! Tests that a state file is read back unchanged, and that all damage is found.

use super::*;
use crate::checkpoint::incremental::{FilesIndex, SharedFile};
use crate::checkpoint::index::GroupIndex;
use crate::checkpoint::metadata::{FileRef, SubtaskFile};
use crate::checkpoint::snapshot::{OperatorSnapshot, StateKind, StateSnapshot};
use crate::checkpoint::storage::join;
use crate::checkpoint::{Barrier, CheckpointId, Timing, write_snapshot_to};
use crate::testing::MemoryStorage;
use crate::time::Timestamp;
use proptest::collection::vec;
use proptest::prelude::*;

fn data() -> impl Strategy<Value = StateData> {
    let bytes = || vec(any::<u8>(), 0..20);
    let group = (any::<u32>(), any::<u64>(), bytes());
    let group = group.prop_map(|(group, entries, bytes)| KeyGroupSnapshot {
        group,
        entries,
        bytes: bytes.into(),
    });
    let shared = ("[a-z]{1,4}", any::<u64>(), any::<u64>());
    let shared = shared.prop_map(|(name, since, length)| SharedFile {
        file: FileRef { path: format!("shared/{name}"), length, checksum: Checksum(since) },
        name,
        since: CheckpointId(since),
    });
    let groups = prop::option::of((0..9u32, 9..12u32));
    let files = (groups, bytes(), vec(shared, 0..3));
    let files = files.prop_map(|(groups, manifest, files)| IncrementalSnapshot {
        index: FilesIndex {
            format: "rocksdb".to_owned(),
            groups,
            entries: manifest.len() as u64,
            files,
        },
        manifest,
        ..IncrementalSnapshot::default()
    });
    prop_oneof![
        files.prop_map(StateData::Files),
        vec(group, 0..4).prop_map(StateData::Groups),
        vec(bytes(), 0..4).prop_map(StateData::Elements),
    ]
}

fn state() -> impl Strategy<Value = StateSnapshot> {
    ("\\PC{0,6}", data()).prop_map(|(name, data)| StateSnapshot {
        name,
        kind: match data {
            StateData::Elements(_) => StateKind::Union,
            _ => StateKind::Keyed,
        },
        key_type: "u64".to_owned(),
        value_type: String::new(),
        data,
    })
}

fn image() -> impl Strategy<Value = TaskStateSnapshot> {
    let operator = ("\\PC{0,6}", any::<i64>(), vec(state(), 0..3));
    let operator = operator.prop_map(|(uid, watermark, states)| OperatorSnapshot {
        name: uid.clone(),
        uid,
        max_parallelism: 128,
        parallelism: 2,
        watermark: Timestamp(watermark),
        states,
    });
    (any::<u64>(), any::<u32>(), vec(operator, 0..3)).prop_map(|(id, subtask, operators)| {
        TaskStateSnapshot {
            barrier: Barrier::checkpoint(id),
            task: 3,
            subtask,
            operators,
            timing: Timing::default(),
            positions: Vec::new(),
        }
    })
}

/// Writes a snapshot. Returns the file's entry in the metadata, and its bytes.
fn write_file(image: &TaskStateSnapshot) -> (SubtaskFile, Vec<u8>) {
    let storage = MemoryStorage::default();
    let known = write_snapshot_to(&storage, "f", image).expect("writes");
    let bytes = storage.read(&join("f", &known.file.path), u64::MAX);
    (known, bytes.expect("reads"))
}

proptest! {
    #[test]
    fn a_snapshot_is_read_back_unchanged(image in image()) {
        let (known, bytes) = write_file(&image);
        prop_assert_eq!(known.file.length, bytes.len() as u64);
        let (checksum, index) = verify("f", &bytes).expect("undamaged");
        prop_assert_eq!(checksum, known.file.checksum);
        prop_assert_eq!(&index, &known.index);
        prop_assert_eq!(decode("f", &bytes).expect("undamaged"), image);
    }

    #[test]
    fn random_bytes_are_an_error(mut bytes in vec(any::<u8>(), 0..200)) {
        prop_assert!(decode("f", &bytes).is_err());
        // Random bytes between a valid beginning and a valid end are an error too.
        bytes.splice(0..0, MAGIC);
        bytes.extend(END);
        prop_assert!(decode("f", &bytes).is_err());
    }
}

fn small() -> TaskStateSnapshot {
    let group = |group| KeyGroupSnapshot { group, entries: 2, bytes: vec![group as u8; 9].into() };
    let state = |name: &str, kind, data| StateSnapshot {
        name: name.to_owned(),
        kind,
        key_type: "u64".to_owned(),
        value_type: "i32".to_owned(),
        data,
    };
    TaskStateSnapshot {
        barrier: Barrier::checkpoint(7),
        task: 1,
        subtask: 0,
        operators: vec![OperatorSnapshot {
            uid: "count".to_owned(),
            name: "count by user".to_owned(),
            max_parallelism: 128,
            parallelism: 1,
            watermark: Timestamp(5),
            states: vec![
                state("counts", StateKind::Keyed, StateData::Groups(vec![group(3), group(90)])),
                state("splits", StateKind::List, StateData::Elements(vec![vec![1, 2], vec![]])),
            ],
        }],
        timing: Timing::default(),
        positions: Vec::new(),
    }
}

fn error(bytes: &[u8]) -> String {
    decode("chk-7/f", bytes).expect_err("damaged").to_string()
}

#[test]
fn every_changed_byte_is_found() {
    let good = write_file(&small()).1;
    for offset in 0..good.len() {
        for change in 1..=255 {
            let mut bytes = good.clone();
            bytes[offset] ^= change;
            assert!(decode("f", &bytes).is_err(), "byte {offset} xor {change:#x}");
        }
    }
}

#[test]
fn a_truncated_or_extended_file_is_an_error() {
    let good = write_file(&small()).1;
    for length in 0..good.len() {
        assert!(decode("f", &good[..length]).is_err(), "{length} bytes");
        assert!(decode("f", &good[good.len() - length..]).is_err());
    }
    for extra in [&b"\0"[..], &END] {
        assert!(decode("f", &[&good, extra].concat()).is_err());
    }
}

#[test]
fn an_error_names_the_file_and_the_section() {
    let good = write_file(&small()).1;
    let flipped = |offset: usize| {
        let mut bytes = good.clone();
        bytes[offset] ^= 1;
        error(&bytes)
    };
    let found = flipped(HEADER + 9);
    let expected = "chk-7/f is damaged (operator 'count', state 'counts', key group 90): ";
    assert!(found.starts_with(expected), "{found}");
    let found = flipped(HEADER + 18);
    assert!(found.contains("operator 'count', state 'splits')"));
    assert!(flipped(good.len() - TRAILER - 1).contains("(the index)"));
    assert!(flipped(8).contains("its beginning or end"));
    assert!(error(&good[..good.len() - 1]).contains("(the end): it is cut off"));
}

/// Returns the error for a file with a changed index, whose checksums fit the change.
fn forged(change: impl FnOnce(&mut SubtaskIndex)) -> String {
    let image = small();
    let (known, good) = write_file(&image);
    let mut index = known.index;
    let old = codec::encode(&index).expect("encodes").len();
    change(&mut index);
    let index = codec::encode(&index).expect("encodes");
    let mut bytes = good[..good.len() - TRAILER - old].to_vec();
    bytes.extend(&index);
    bytes.extend((index.len() as u64).to_le_bytes());
    bytes.extend(Checksum::of(&index).0.to_le_bytes());
    bytes.extend(Checksum::of(&bytes).0.to_le_bytes());
    bytes.extend(END);
    error(&bytes)
}

fn first_group(index: &mut SubtaskIndex) -> &mut GroupIndex {
    match &mut index.operators[0].states[0].data {
        DataIndex::Groups(groups) => &mut groups[0],
        _ => panic!("the first state is keyed"),
    }
}

#[test]
fn an_index_with_wrong_offsets_lengths_or_counts_is_an_error() {
    let impossible = "puts it where it can't be";
    for (offset, length) in [(12, u64::MAX), (12, 1 << 40), (13, 9), (u64::MAX, 9)] {
        let found = forged(|index| {
            let section = &mut first_group(index).section;
            (section.offset, section.length) = (offset, length);
        });
        assert!(found.contains(impossible), "{found}");
    }
    let found = forged(|index| drop(index.operators.pop()));
    assert!(found.contains("bytes belong to no section"), "{found}");
    let found = forged(|index| {
        let data = &mut index.operators[0].states[1].data;
        if let DataIndex::Elements { count, .. } = data {
            *count = u64::MAX;
        }
    });
    assert!(found.contains("don't add up"), "{found}");
}

#[test]
fn a_newer_format_is_not_reported_as_damage() {
    let mut bytes = write_file(&small()).1;
    bytes[8] = FORMAT as u8 + 1;
    let end = bytes.len() - 16;
    let sum = Checksum::of(&bytes[..end]).0.to_le_bytes();
    bytes[end..end + 8].copy_from_slice(&sum);
    assert!(error(&bytes).contains("written in format 3"));
}
