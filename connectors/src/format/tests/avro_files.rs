//! Avro container files that are empty, have other codecs, or claim too much.

use super::support::{fails, long, record};
use crate::FileSource;
use crate::kit::testing::read_all;
use ruzstd::encoding::{CompressionLevel, compress_to_vec};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;

fn with_length(bytes: &[u8]) -> Vec<u8> {
    [&long(bytes.len() as i64), bytes].concat()
}

fn container(schema: &str, codec: &str, records: i64, block: &[u8]) -> Vec<u8> {
    let entries =
        ["avro.schema", schema, "avro.codec", codec, ""].map(|text| with_length(text.as_bytes()));
    let marker = [7; 16];
    [&b"Obj\x01\x04"[..], &entries.concat(), &marker, &long(records), &with_length(block), &marker]
        .concat()
}

fn read_files<T: DeserializeOwned + 'static>(files: &[&[u8]]) -> Result<Vec<T>, String> {
    let folder = tempfile::tempdir().unwrap();
    for (number, bytes) in files.iter().enumerate() {
        std::fs::write(folder.path().join(format!("{number}.avro")), bytes).unwrap();
    }

    let read = read_all(&FileSource::avro(folder.path()), 1);
    read.fault.map_or(Ok(read.values), |fault| Err(fault.to_string()))
}

#[test]
fn an_empty_file_has_no_records() {
    assert_eq!(read_files(&[b"", &container("\"int\"", "null", 1, &[2])]), Ok(vec![1]));
}

#[test]
fn the_dates_of_sparks_old_calendar_are_converted() {
    let plain = container(r#"{"type": "int", "logicalType": "date"}"#, "null", 1, &long(-171_503));
    let mark = [with_length(b"org.apache.spark.legacyDateTime"), with_length(b"")].concat();
    let marked = [b"Obj\x01\x06", &mark[..], &plain[5..]].concat();

    assert_eq!(read_files::<String>(&[&plain, &marked]).unwrap(), ["1500-06-11", "1500-06-01"]);
}

#[test]
fn a_block_may_have_several_frames_of_zstd() {
    let frames = [[2], [4]].map(|bytes| compress_to_vec(&bytes[..], CompressionLevel::Fastest));
    assert_eq!(
        read_files(&[&container("\"int\"", "zstandard", 2, &frames.concat())]),
        Ok(vec![1, 2])
    );
}

#[test]
fn the_limit_on_values_without_bytes_is_for_the_whole_block() {
    let nulls = |records: usize, each| {
        let block = [long(each), vec![0]].concat().repeat(records);
        let file =
            container(r#"{"type": "array", "items": "null"}"#, "null", records as i64, &block);
        read_files::<IgnoredAny>(&[&file]).map(|records| records.len())
    };

    fails(nulls(400, 60_000), "claims more than");
    assert_eq!(nulls(10, 60_000), Ok(10));
    assert_eq!(nulls(40_000, 30), Ok(40_000));
}

#[test]
fn records_without_bytes_do_not_raise_that_limit() {
    let nulls = |fields| {
        let schema = record("Nulls", &vec![("field", Value::from("null")); fields]);
        let file = container(&schema.to_string(), "null", 60_000, &[]);
        read_files::<IgnoredAny>(&[&file]).map(|records| records.len())
    };

    fails(nulls(100), "claims more than");
    assert_eq!(nulls(10), Ok(60_000));
}

#[test]
fn bytes_that_would_fill_the_memory_as_numbers_are_refused() {
    let file = container("\"bytes\"", "null", 1, &with_length(&vec![0; 17 << 20]));
    fails(read_files::<Value>(&[&file]).map(|records| records.len()), "Vec<u8>");
    assert_eq!(read_files::<String>(&[&file]).unwrap()[0].len(), 17 << 20);
}
