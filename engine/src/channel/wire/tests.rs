//! Tests for the encoding of batches, with segments of any size.

use super::*;
use crate::memory::MemoryManager;
use proptest::prelude::*;
use std::collections::BTreeMap;

type Value = (u64, String, Option<i32>);

fn batch(records: Vec<(i64, u64, Value)>, signals: Vec<Signal>) -> AnyBatch {
    let mut batch = Batch::with_capacity(records.len());
    batch.records.extend(records.into_iter().map(|(at, hash, value)| StreamRecord {
        at: Timestamp(at),
        hash,
        value,
    }));
    batch.signals = signals;
    batch.starved = true;
    Box::new(batch)
}

/// Returns an empty frame. Its pool has two segments, so longer frames have extra ones, too.
fn frame(segment_bytes: usize) -> FrameBuffer {
    let pool = MemoryManager::default().network_buffer_pool(segment_bytes, 0, 2);
    FrameBuffer::new(&pool.expect("the sizes are valid"))
}

fn bytes_of(frame: &FrameBuffer) -> Vec<u8> {
    frame.segments().flatten().copied().collect()
}

fn read(bytes: &[u8], segment_bytes: usize) -> Result<Batch<Value>> {
    let mut received = frame(segment_bytes);
    received.extend(bytes);
    EncodedBatch::open(received)?.0.decode()
}

/// Returns the encoding of a value.
fn put<T: Serialize>(value: &T) -> Result<Vec<u8>> {
    let (at, hash) = (Timestamp(0), 0);
    let record = [StreamRecord { at, hash, value }];
    let mut scratch = Vec::new();
    let bytes = put_alone(type_name::<T>(), &mut scratch, |room| {
        let (_, bytes, result) = put_records(&record, room);
        result.map(|()| bytes)
    })?;
    Ok(bytes[LEAST_RECORD..].to_vec())
}

proptest! {
    #[test]
    fn batches_come_back_whole_however_small_the_frames_and_segments(
        records in prop::collection::vec(any::<(i64, u64, Value)>(), 0..50),
        max_bytes in 1usize..3000,
        segment_bytes in 1usize..700,
    ) {
        let unaligned = Barrier::checkpoint(7).to_unaligned();
        let watermark = |at| Signal::Watermark(Timestamp(at));
        let signals = vec![watermark(3), Signal::Idle, watermark(4), Signal::Barrier(unaligned)];
        let mut sent = batch(records.clone(), signals.clone());
        let (mut received, mut last) = (Vec::new(), false);
        while !last {
            let mut frame = frame(segment_bytes);
            wire::<Value>().encode(&mut sent, &mut frame, max_bytes).expect("encodes");
            last = sent.downcast_ref::<Batch<Value>>().is_some_and(Batch::is_empty);
            let part = read(&bytes_of(&frame), segment_bytes).expect("is sound");
            prop_assert!(frame.len() <= max_bytes || part.records.len() <= 1);
            prop_assert_eq!(&part.signals, if last { &signals[..] } else { &[] });
            received.extend(part.records.into_iter().map(|r| (r.at.0, r.hash, r.value)));
        }
        prop_assert_eq!(received, records);
    }

    #[test]
    fn damaged_frames_are_errors(
        records in prop::collection::vec(any::<(i64, u64, Value)>(), 0..5),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..5),
        cut in prop::option::of(any::<prop::sample::Index>()),
    ) {
        let mut frame = frame(100);
        wire::<Value>()
            .encode(&mut batch(records, vec![Signal::Idle]), &mut frame, FRAME_BYTES)
            .expect("encodes");
        let mut bytes = bytes_of(&frame);
        for (index, byte) in changes {
            let index = index.index(bytes.len());
            bytes[index] = byte;
        }
        bytes.truncate(cut.map_or(usize::MAX, |cut| cut.index(bytes.len())));
        // It must come back with a batch or an error, and quickly.
        drop(read(&bytes, 100));
    }
}

/// A value of each kind that serde knows.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Kind {
    Unit,
    Newtype(Box<Kind>),
    Tuple(u8, i16, f32, char, bool, ()),
    Struct {
        texts: Vec<String>,
        lookup: BTreeMap<String, Option<u128>>,
        array: [i64; 3],
        #[serde(skip, default)]
        skipped: u32,
        last: (f64, i8),
    },
}

fn kinds() -> impl Strategy<Value = Kind> {
    let small = any::<(u8, i16, f32, char, bool)>();
    let large = any::<(Vec<String>, BTreeMap<String, Option<u128>>, [i64; 3], (f64, i8))>();
    let leaf = prop_oneof![
        Just(Kind::Unit),
        small.prop_map(|(a, b, c, d, e)| Kind::Tuple(a, b, c, d, e, ())),
        large.prop_map(|(texts, lookup, array, last)| Kind::Struct {
            texts,
            lookup,
            array,
            skipped: 0,
            last,
        }),
    ];
    leaf.prop_recursive(3, 4, 1, |inner| inner.prop_map(|kind| Kind::Newtype(Box::new(kind))))
}

proptest! {
    #[test]
    fn the_format_is_bincodes(kind in kinds()) {
        let bytes = put(&kind).expect("encodes");
        let config = bincode::config::standard().with_fixed_int_encoding();
        let expected = bincode::serde::encode_to_vec(&kind, config).expect("encodes");
        prop_assert_eq!(&bytes, &expected);
        prop_assert_eq!(encoded_size(&kind), expected.len());
        let mut rest = &bytes[..];
        prop_assert_eq!(read_value::<Kind>(&mut rest).expect("is sound"), kind);
        prop_assert!(rest.is_empty());
    }
}

#[test]
fn a_field_that_is_left_out_is_refused_by_name() {
    #[derive(Serialize)]
    struct Order {
        #[serde(skip_serializing_if = "Option::is_none")]
        note: Option<String>,
    }
    let error = put(&Order { note: None }).expect_err("can't be read back");
    assert!(error.to_string().contains("`note`"), "{error}");
}

#[test]
fn a_type_that_only_text_can_tell_is_refused_by_name() {
    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Reading {
        Number(f64),
        Text(String),
    }
    let error = wire::<Reading>().check().expect_err("bincode can't read it");
    assert!(error.to_string().contains("Reading"), "{error}");
    wire::<Value>().check().expect("bincode reads it");
}

#[test]
fn a_frame_uses_the_segments_that_it_may_and_returns_them() {
    const SEGMENT_BYTES: usize = 64 << 10;
    let pool = MemoryManager::default().network_buffer_pool(SEGMENT_BYTES, 0, 16);
    let pool = pool.expect("the sizes are valid");
    let text = |n| "x".repeat(if n % 3_000 == 0 { 300_000 } else { 500 });
    let records = (0..9_000).map(|n| (0, 0, (0, text(n), None)));
    let mut sent = batch(records.collect(), Vec::new());
    let mut received = 0;
    while received < 9_000 {
        let mut frame = FrameBuffer::new(&pool);
        wire::<Value>().encode(&mut sent, &mut frame, 16 * SEGMENT_BYTES).expect("encodes");
        assert_eq!(pool.stats().in_use, frame.segments().len());
        let (batch, _) = EncodedBatch::open(frame).expect("is sound");
        received += batch.decode::<Value>().expect("is sound").records.len();
    }
    let stats = pool.stats();
    assert_eq!((stats.in_use, stats.peak_in_use, stats.denied), (0, 16, 0));
}

#[test]
fn a_record_beyond_the_limit_is_rejected_by_its_type() {
    let error = put(&"x".repeat(LONGEST_RECORD)).expect_err("it is too long");
    assert!(error.to_string().contains("String: it takes more than"));
}

#[test]
fn a_number_of_records_that_lies_allocates_nothing() {
    let mut frame = frame(100);
    frame.extend(&[0; LEAST_RECORD]);
    let trailer = Trailer {
        spans: vec![RecordSpan { records: u32::MAX, bytes: LEAST_RECORD as u32 }],
        starved: false,
        cost: 1,
        signals: Vec::new(),
    };
    trailer.write(&mut frame).expect("encodes");
    assert!(EncodedBatch::open(frame).is_err());
    assert!(read(&[0xff; 64], 100).is_err());
}
