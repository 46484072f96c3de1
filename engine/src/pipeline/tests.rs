//! Stages on a clock that the tests move.

use super::buffered::Buffered;
use super::gateway::GatewayWork;
use super::ingress::IngressWork;
use super::key_gen::KeyGenWork;
use super::*;
use crate::side::SideOutput;
use crate::testing::OperatorHarness;
use std::time::Duration;

const MILLISECOND: Duration = Duration::from_millis(1);

fn gateway(settings: Gateway) -> OperatorHarness<u64, u64, Buffered<u64, GatewayWork>> {
    OperatorHarness::new(Buffered::new(GatewayWork::new(settings)))
}

#[test]
fn a_gateway_lets_its_rate_pass_and_keeps_the_order() {
    for (rate, off) in [(1_000.0, 0.02), (1_000_000.0, 0.05)] {
        let settings = Gateway::new()
            .max_requests_per_second(rate)
            .max_concurrent_requests(1_000_000)
            .max_queue_size(100_000);
        let mut harness = gateway(settings);
        let (mut sent, mut emitted) = (0, Vec::new());
        for _ in 0..10_000 {
            while harness.has_room() {
                harness.push(sent, sent as u64).expect("it takes the record");
                sent += 1;
            }
            harness.advance(MILLISECOND).expect("time passes");
            emitted.extend(harness.values());
        }
        assert!(emitted.iter().copied().eq(0..emitted.len() as u64));
        let share = emitted.len() as f64 / (10.0 * rate);
        assert!((share - 1.0).abs() <= off, "{share} of {rate}");
    }
}

#[test]
fn watermarks_wait_for_their_records_and_the_queue_is_part_of_checkpoints() {
    let mut harness = gateway(Gateway::new().max_requests_per_second(100.0));
    for n in 0..5 {
        harness.push(n, n as u64).expect("it takes the record");
    }
    harness.watermark(4).expect("it waits");
    harness.push(9, 9).expect("it takes the record");
    harness.advance(10 * MILLISECOND).expect("one passes");
    assert_eq!(harness.values(), [0]);
    let saved = harness.save().expect("a snapshot");
    let queue = saved.states.iter().find(|state| state.name == "queue");
    assert!(queue.is_some_and(|queue| queue.data.bytes() > 0), "{saved:?}");
    harness.advance(Duration::from_secs(1)).expect("two more pass");
    for _ in 0..10 {
        harness.advance(10 * MILLISECOND).expect("the others pass");
    }
    // The harness checks that no record is late behind the watermark.
    assert_eq!(harness.values(), [1, 2, 3, 4, 9]);
    harness.end().expect("every record is accounted for");
}

#[test]
fn limits_that_let_nothing_pass_are_refused_by_name() {
    for (settings, name) in [
        (Gateway::new().max_requests_per_second(0.0), "max_requests_per_second"),
        (Gateway::new().max_requests_per_second(-5.0), "max_requests_per_second"),
        (Gateway::new().max_requests_per_second(f64::NAN), "max_requests_per_second"),
        (Gateway::new().max_concurrent_requests(0), "max_concurrent_requests"),
        (Gateway::new().max_queue_size(0), "max_queue_size"),
    ] {
        let work = GatewayWork::new(settings);
        let limits = buffered::Work::<u64>::limits(&work, "gateway");
        let error = limits.expect_err("nothing could pass").to_string();
        assert!(error.contains(name) && error.contains("gateway"), "{error}");
    }
}

#[test]
fn a_hot_key_spreads_only_if_the_load_counts() {
    for (aware, least) in [(true, 900), (false, 10)] {
        let settings = KeyGen::new().load_aware(aware).load_imbalance_threshold(100);
        let work = KeyGenWork::new(settings, |n: &u64| if n.is_multiple_of(100) { *n } else { 7 });
        let mut harness = OperatorHarness::new(Buffered::new(work));
        let mut counts = [0_u32; 10];
        for n in 0..10_000 {
            harness.push(0, n).expect("it takes the record");
            harness.turn().expect("a turn");
            for record in harness.values() {
                counts[record.partition as usize] += 1;
            }
        }
        assert_eq!(counts.iter().sum::<u32>(), 10_000);
        let fewest = counts.iter().min().copied().unwrap_or(0);
        assert_eq!(fewest >= least, aware || fewest >= 10, "{counts:?}");
        let most = counts.iter().max().copied().unwrap_or(0);
        assert_eq!(most > 9_000, !aware, "{counts:?}");
    }
}

#[test]
fn invalid_records_go_to_the_side_output_with_the_reason() {
    let tag = SideOutput::new("invalid");
    let is_small = |n: &u64| if *n < 10 { Ok(()) } else { Err("too large") };
    let work = IngressWork::new(Ingress::new().invalid(&tag), is_small, |n| n * 2);
    let (mut harness, invalid) = OperatorHarness::with_side(Buffered::new(work), &tag);
    for n in [3, 12, 4] {
        harness.push(0, n).expect("it takes the record");
    }
    harness.turn().expect("a turn");
    assert_eq!(harness.values(), [6, 8]);
    let letters = invalid.drain();
    assert_eq!(letters[0].1.record, 12);
    assert_eq!(letters[0].1.reason, "validation: too large");
    harness.end().expect("every record is accounted for");
}
