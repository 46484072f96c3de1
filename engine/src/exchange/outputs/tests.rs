//! Tests for flushing, credit and recycled buffers.

use super::*;
use crate::channel::Outbox;
use crate::checkpoint::Barrier;

#[derive(Default)]
struct Sent(Vec<usize>);

impl Outbox for Sent {
    fn send(&mut self, _edge: EdgeId, _to: u32, message: Message) -> Option<AnyBatch> {
        if let Message::Batch { batch, .. } = message {
            let batch = batch.downcast::<Batch<u32>>().expect("of this type");
            self.0.push(batch.records.len());
        }
        None
    }
}

/// Runs a turn. Returns the sizes of the batches that left, `again` and `wake_at`.
fn turn(outputs: &mut Outputs<u32>) -> (Vec<usize>, bool, Timestamp) {
    let mut sent = Sent::default();
    let mut turn = Turn::new(Timestamp(0), &mut sent);
    outputs.turn(&mut turn, &Sampling::default()).expect("encodes nothing");
    let Turn { again, wake_at, .. } = turn;
    (sent.0, again, wake_at)
}

fn push(outputs: &mut Outputs<u32>, records: u32) {
    for value in 0..records {
        let (at, hash) = (Timestamp(0), 0);
        outputs.push(1, StreamRecord { at, hash, value });
    }
}

#[test]
fn room_gained_within_a_turn_asks_for_another_turn() {
    let settings = ChannelSettings {
        initial_credits: 8,
        batch_records: 4,
        flush_interval_ms: 10,
        ..ChannelSettings::default()
    };
    let mut outputs = Outputs::new(EdgeId(0), 0, 1..2, 2, settings);
    push(&mut outputs, 14);
    assert_eq!(turn(&mut outputs), (vec![4, 4], false, Timestamp::MAX));
    assert!(!outputs.room(), "the third batch waits for credit");
    outputs.credit(1, 4, 8, &mut Vec::new());
    assert_eq!(turn(&mut outputs), (vec![4], true, Timestamp::MAX));
    assert!(outputs.room());
    let flushes = Timestamp(10);
    assert_eq!(turn(&mut outputs), (vec![], false, flushes), "two are left");
}

#[test]
fn a_burst_for_one_channel_leaves_room_for_the_others() {
    let settings = ChannelSettings {
        initial_credits: 8,
        batch_records: 16,
        flush_interval_ms: 10,
        ..ChannelSettings::default()
    };
    // Batches of half of the first grant. Twelve records may wait for all channels, and a window of eight for one.
    let mut outputs = Outputs::new(EdgeId(0), 0, 1..5, 5, settings);
    push(&mut outputs, 12);
    assert_eq!(turn(&mut outputs).0, [4, 4]);
    push(&mut outputs, 4);
    assert!(outputs.room(), "eight wait");
    push(&mut outputs, 4);
    assert!(!outputs.room());
    outputs.credit(1, 4, 8, &mut Vec::new());
    assert_eq!(turn(&mut outputs), (vec![4], true, Timestamp::MAX));
    assert!(outputs.room(), "and who waited for that is asked again");
    assert_eq!(turn(&mut outputs), (vec![], false, Timestamp::MAX));
}

#[test]
fn watermarks_wait_for_credit_and_only_the_newest_is_sent() {
    let settings =
        ChannelSettings { initial_credits: 2, flush_interval_ms: 0, ..ChannelSettings::default() };
    let mut outputs = Outputs::new(EdgeId(0), 0, 1..2, 2, settings);
    let mut left = Vec::new();
    for at in 0..100 {
        outputs.signal(Signal::Watermark(Timestamp(at)));
        left.extend(turn(&mut outputs).0);
    }
    assert_eq!(left, [0, 0], "as much as was granted, and no more");
    let waiting = outputs.channels[0].sealed.len();
    assert_eq!((waiting, outputs.channels[0].watermark), (1, Some(Timestamp(99))));
    outputs.signal(Signal::Barrier(Barrier::checkpoint(1)));
    outputs.credit(1, 1, 2, &mut Vec::new());
    assert_eq!(turn(&mut outputs).0, [0, 0], "a barrier needs no credit");
}

#[test]
fn an_idle_channel_becomes_active_before_its_next_record() {
    let settings =
        ChannelSettings { batch_records: 4, flush_interval_ms: 0, ..ChannelSettings::default() };
    let mut outputs = Outputs::new(EdgeId(0), 0, 1..2, 2, settings);
    outputs.signal(Signal::Idle);
    assert_eq!(turn(&mut outputs).0, [0]);
    outputs.signal(Signal::Watermark(Timestamp(5)));
    push(&mut outputs, 4);
    assert_eq!(turn(&mut outputs).0, [0, 4]);
}

#[test]
fn the_last_real_watermark_is_sent_before_the_end_of_input() {
    let mut outputs = Outputs::<u32>::new(EdgeId(0), 0, 1..2, 2, ChannelSettings::default());
    for at in [Timestamp(249), Timestamp::MAX] {
        outputs.signal(Signal::Watermark(at));
    }
    outputs.signal(Signal::EndOfInput);
    let last = outputs.channels[0].sealed.pop_back().expect("it is sealed");
    let [came, end] = [Timestamp(249), Timestamp::MAX].map(Signal::Watermark);
    assert_eq!(last.signals, [came, end, Signal::EndOfInput]);
}

#[test]
fn the_last_emptied_batch_is_filled_first() {
    let settings = ChannelSettings { batch_records: 4, ..ChannelSettings::default() };
    let mut outputs = Outputs::new(EdgeId(0), 0, 1..2, 2, settings);
    let batch = || Box::new(Batch::<u32>::with_capacity(4));
    assert!(
        outputs.recycle(Box::new(Batch::with_capacity(0))).is_some(),
        "without room it is of no use"
    );
    let mut kept = Vec::new();
    let refused = loop {
        let batch = batch();
        let pointer = batch.records.as_ptr();
        match outputs.recycle(batch) {
            None => kept.push(pointer),
            Some(refused) => break refused.records.as_ptr() == pointer,
        }
    };
    assert!(refused, "it comes back");
    assert_eq!(kept.len(), SPARE_BUFFERS + KEPT_BUFFERS, "some for the channel and some more");

    push(&mut outputs, 12);
    let sealed = outputs.channels[0].sealed.iter();
    let sealed: Vec<_> = sealed.map(|batch| batch.records.as_ptr()).collect();
    kept.reverse();
    assert_eq!(sealed[1..], kept[..2], "after the first, which was new");
}

#[test]
fn the_batch_size_grows_with_the_credit_within_bounds() {
    let settings = |initial_credits, batch_records| ChannelSettings {
        initial_credits,
        batch_records,
        ..ChannelSettings::default()
    };
    let full = |credit| full_batch(settings(1_000, 1_024), credit, 16_384);
    // Half of the first grant; from there on a quarter of what there is; a full batch at most.
    let sizes = [0, 1_000, 2_000, 2_400, 4_096, 16_384].map(full);
    assert_eq!(sizes, [500, 500, 500, 600, 1_024, 1_024]);
    assert_eq!(full_batch(settings(1_000, 16), 9_999, 9_999), 16, "no more than is wished");
    assert_eq!(full_batch(settings(1, 1_024), 1, 1), 1, "and never none");

    let mut outputs = Outputs::new(EdgeId(0), 0, 1..2, 2, settings(8, 16));
    push(&mut outputs, 8);
    assert_eq!(turn(&mut outputs).0, [4, 4]);
    outputs.credit(1, 48, 48, &mut Vec::new());
    push(&mut outputs, 11);
    assert!(turn(&mut outputs).0.is_empty(), "twelve are a quarter of 48");
    push(&mut outputs, 1);
    assert_eq!(turn(&mut outputs).0, [12]);
}

#[test]
fn credits_bound_the_bytes_of_large_records() {
    let settings = ChannelSettings::default();
    let mut outputs = Outputs::<String>::new(EdgeId(0), 0, 1..2, 2, settings);
    let text = "x".repeat(1 << 20);
    for _ in 0..100 {
        let (at, hash, value) = (Timestamp(0), 0, text.clone());
        outputs.push(1, StreamRecord { at, hash, value });
    }
    struct Bytes(usize);
    impl Outbox for Bytes {
        fn send(&mut self, _edge: EdgeId, _to: u32, message: Message) -> Option<AnyBatch> {
            if let Message::Batch { batch, .. } = message {
                let batch = batch.downcast::<Batch<String>>().expect("of this type");
                let bytes = batch.records.iter().map(|record| record.value.len());
                self.0 += bytes.sum::<usize>();
            }
            None
        }
    }
    let mut sent = Bytes(0);
    let mut turn = Turn::new(Timestamp(0), &mut sent);
    outputs.turn(&mut turn, &Sampling::default()).expect("encodes nothing");
    assert!((1 << 20..9 << 20).contains(&sent.0), "{} bytes", sent.0);
    assert!(!outputs.room(), "the others wait");
}

#[test]
fn a_record_that_costs_more_than_a_small_window_overdraws_it() {
    let settings = ChannelSettings { credit_bytes: 1, ..ChannelSettings::default() };
    let mut outputs = Outputs::new(EdgeId(0), 0, 1..2, 2, settings).among(1_000);
    outputs.channels[0].cost = 100;
    outputs.open[1].full = 1;
    push(&mut outputs, 3);
    assert_eq!(turn(&mut outputs).0, [1], "sixteen credits are all that it would ever get");

    outputs.credit(1, 90, 16, &mut Vec::new());
    assert_eq!(turn(&mut outputs).0, [0; 0], "the debt comes first");
    outputs.credit(1, 10, 16, &mut Vec::new());
    assert_eq!(turn(&mut outputs).0, [1]);
}

#[test]
fn watermarks_without_records_wait_longer_the_more_channels_there_are() {
    let due = |channels: u32, records: u32| {
        let settings = ChannelSettings::default();
        let mut outputs = Outputs::new(EdgeId(0), 0, 1..=channels, channels + 1, settings);
        outputs.signal(Signal::Watermark(Timestamp(5)));
        turn(&mut outputs);
        push(&mut outputs, records);
        turn(&mut outputs).2.0
    };
    assert_eq!([1, 4, 32, 1_000].map(|channels| due(channels, 0)), [10, 10, 80, 200]);
    assert_eq!(due(1_000, 1), 10, "a record doesn't wait with them");
}

#[test]
fn a_resting_sender_flushes_early_unless_it_has_many_channels() {
    // Returns the milliseconds in which a batch leaves, if two records come in each.
    let flushes = |channels: u32, is_resting: bool| {
        let settings = ChannelSettings::default();
        let mut outputs = Outputs::new(EdgeId(0), 0, 1..=channels, channels + 1, settings);
        let sends = |now: &i64| {
            let mut sent = Sent::default();
            let mut turn = Turn { is_resting, ..Turn::new(Timestamp(*now), &mut sent) };
            push(&mut outputs, 1);
            outputs.turn(&mut turn, &Sampling::default()).expect("encodes nothing");
            !sent.0.is_empty()
        };
        Vec::from_iter((0..=10).flat_map(|now| [now, now]).filter(sends))
    };

    assert_eq!(flushes(4, true), Vec::from_iter(1..=10));
    assert_eq!(flushes(16, true), [4, 8]);
    assert_eq!(flushes(1_000, true), [10]);
    assert_eq!(flushes(4, false), [10]);
}
