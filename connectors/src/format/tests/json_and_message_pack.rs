//! The formats whose records name their own fields.

use super::support::*;
use crate::FileSource;
use crate::format::MessagePack;
use crate::kit::testing::{read_all, read_in_attempts};
use crate::mapping::json;
use crate::mapping::names::has_warned;
use proptest::prelude::*;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tidegate_engine::time::Timestamp;

fn unpack<T: DeserializeOwned + 'static>(bytes: &[u8]) -> Result<T, String> {
    read(MessagePack::default(), bytes)
}

fn pack(record: impl Serialize) -> Vec<u8> {
    rmp_serde::to_vec_named(&record).unwrap()
}

/// Reads a record as MessagePack and as JSON.
fn both<T: DeserializeOwned + 'static>(record: impl Serialize) -> [Result<T, String>; 2] {
    [unpack(&pack(&record)), json::read(&serde_json::to_vec(&record).unwrap())]
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct User {
    id: Option<u8>,
}

#[test]
fn keys_may_be_in_capitals_at_any_depth() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    enum Change {
        Insert { rows: Vec<Option<User>> },
    }

    for read in both(json!({ "ID": 1 })) {
        assert_eq!(read, Ok(User { id: Some(1) }));
    }
    for read in both(json!({ "Insert": { "rows": [{ "ID": 1 }] } })) {
        assert_eq!(read, Ok(Change::Insert { rows: vec![Some(User { id: Some(1) })] }));
    }
    for read in both(json!({ "ID": 1, "iD": 2 })) {
        assert_eq!(read, Ok(User { id: None }));
        assert!(has_warned("the keys are 'ID', 'iD'"));
    }
}

#[test]
fn numbers_and_times_are_converted_only_without_loss() {
    for read in both(json!([3.0, "1970-01-01T00:00:01Z"])) {
        assert_eq!(read, Ok((3_u8, Timestamp(1000))));
    }
    for read in both::<User>(json!({ "id": 3.5 })) {
        fails(read, "key 'id': expected an integer, found 3.5");
    }
    for read in both::<f32>(1e300) {
        fails(read, "too large");
    }
    for read in both(1_700_000_000_123_456_i64) {
        assert_eq!(read, Ok(Timestamp(1_700_000_000_123_456)));
        assert!(has_warned("is after the year 9999"));
    }
}

#[test]
fn nothing_may_follow_a_record() {
    fails(unpack::<Value>(br#"{"id":1}"#), "bytes follow");
    fails(unpack::<User>(&pack(User { id: None }).repeat(2)), "bytes follow");
    fails(unpack::<u8>(&[1, 0xc3]), "bytes follow");
}

#[test]
fn message_pack_has_its_own_timestamps_and_bytes() {
    for (bytes, text) in [
        (&b"\xd6\xff\0\0\0\x01"[..], "1970-01-01T00:00:01Z"),
        (b"\xd7\xff\x77\x35\x94\x01\0\0\0\0", "2106-02-07T06:28:16.5Z"),
        (b"\xc7\x0c\xff\x1d\xcd\x65\0\xff\xff\xff\xff\xff\xff\xff\xff", "1969-12-31T23:59:59.5Z"),
    ] {
        let time: jiff::Timestamp = text.parse().unwrap();
        assert_eq!(unpack(bytes), Ok(time));
        assert_eq!(unpack(bytes), Ok(Some(Timestamp::from(time))));
        assert_eq!(unpack(bytes), Ok(json!(text)));
    }

    assert_eq!(unpack(&[0x81, 7, 0xc4, 2, 1, 255]), Ok(json!({ "7": [1, 255] })));
    fails(unpack::<Value>(b"\x81\xa1a\xd4\x05\0"), "key 'a': unknown extension 5");
}

#[test]
fn enums_in_message_pack_have_a_limited_depth() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    enum Chain {
        N(Box<Chain>),
    }
    fails(unpack::<Chain>(&b"\x81\xa1N".repeat(100_000)), "levels");
}

#[test]
fn a_file_of_message_pack_needs_no_lengths() {
    let records: Vec<(u32, String)> = (0..20_000).map(|id| (id, "tea".into())).collect();
    let bytes: Vec<u8> = records.iter().flat_map(pack).collect();
    let file = tempfile::NamedTempFile::new().unwrap();
    let source = FileSource::message_pack::<(u32, String)>(file.path());

    std::fs::write(file.path(), &bytes).unwrap();
    assert_eq!(read_in_attempts(&source, &[(1, 9000, 50), (2, 77, 5)], 100, 1).unwrap(), records);

    std::fs::write(file.path(), &bytes[..14]).unwrap();
    let cut = read_all(&source, 1);
    assert_eq!(cut.values, records[..2]);
    assert!(cut.fault.unwrap().message().contains("ends too early"));

    let framed = read_all(&FileSource::decoder(MessagePack::<Value>::default(), file.path()), 1);
    assert!(framed.fault.unwrap().message().contains("FileSource::message_pack(..)"));
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Shape {
    Unit,
    Newtype(char),
    Tuple(i128, u128),
    Struct { bytes: Vec<u8> },
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::with_cases(300) })]

    #[test]
    fn the_second_attempt_reads_what_the_first_would(
        plain: (Option<String>, f64, f32, u64, i64, bool, std::net::Ipv4Addr, BTreeMap<i32, String>),
        parts: (char, i128, u128, Vec<u8>),
    ) {
        let (letter, signed, unsigned, bytes) = parts;
        let value = (plain, [Shape::Unit, Shape::Newtype(letter), Shape::Tuple(signed, unsigned), Shape::Struct { bytes }]);

        // The float makes the first attempt fail.
        for read in both((1, &value)).into_iter().chain(both((1.0, &value))) {
            prop_assert_eq!(read, Ok((1_u8, value.clone())));
        }
    }
}
