//! Tests the pressure monitor with given intervals instead of a clock.

use super::*;
use crate::pressure::topology::VertexTopology;

fn around(memory: f64) -> Surroundings {
    Surroundings { memory, ..Surroundings::default() }
}

const TICK_INTERVAL: Duration = Duration::from_millis(100);

fn vertex(name: &str, producers: Vec<usize>) -> VertexTopology {
    let (least_credits, most_credits) = (1_000, 16_000);
    VertexTopology {
        name: name.to_owned(),
        task: 0,
        parallelism: 1,
        least_credits: if producers.is_empty() { 0 } else { least_credits },
        most_credits: if producers.is_empty() { 0 } else { most_credits },
        producers,
        mixed: false,
    }
}

fn line() -> JobTopology {
    JobTopology(vec![vertex("read", vec![]), vertex("work", vec![0]), vertex("out", vec![1])])
}

fn monitor(throttle: ThrottlePolicy) -> PressureMonitor {
    PressureMonitor::new(line(), PressureSettings { throttle, ..PressureSettings::default() })
}

/// Returns the metrics of a job that keeps up: everything read is processed and written, with little in flight.
fn flowing(tick: u64) -> Vec<Measured> {
    let at = |records: u64| Measured {
        records_in: records,
        records_out: records,
        credits: 8_000,
        ..Measured::default()
    };
    vec![at(10_000 * tick + 50), at(10_000 * tick), at(10_000 * tick)]
}

/// Returns the metrics of a blocked job: the sink receives nothing, and everything before it is full.
fn blocked(ticks: u64) -> Vec<Measured> {
    let pressed = ticks * 100_000_000;
    let base = Measured { backpressured_ns: pressed, ..Measured::default() };
    vec![
        Measured { records_in: 5_000, records_out: 4_000, buffered: 1_000, ..base },
        Measured { records_in: 3_000, records_out: 2_000, buffered: 1_000, ..base },
        Measured { records_in: 1_000, records_out: 1_000, credits: 0, ..base },
    ]
}

#[test]
fn a_job_that_keeps_up_is_healthy() {
    let mut monitor = monitor(ThrottlePolicy::OnCritical);
    for tick in 1..=20 {
        let seen = monitor.tick(&flowing(tick), TICK_INTERVAL, around(0.1));
        assert_eq!((seen.changes, seen.decisions), (vec![], vec![]));
        for report in seen.reports {
            assert_eq!(report.level, PressureLevel::Healthy, "{report:?}");
        }
    }
}

#[test]
fn a_blocked_sink_and_its_producers_are_critical_but_credits_suffice() {
    let mut monitor = monitor(ThrottlePolicy::OnCritical);
    let mut levels = Vec::new();
    let mut last = Tick::default();
    for tick in 1..=40 {
        last = monitor.tick(&blocked(tick), TICK_INTERVAL, around(0.0));
        assert_eq!(last.decisions, [], "credits bound this already");
        levels.extend(last.changes.iter().map(|(id, before)| (*id, *before)));
    }
    let sink = &last.reports[2];
    assert_eq!((sink.sample.queue, sink.sample.credit), (1.0, 1.0));
    assert!(sink.sample.latency_ms >= 3_000.0, "{sink:?}");
    assert_eq!(PressureLevel::of(combine(&sink.sample, &super::super::VERTEX_WEIGHTS)), sink.level);
    assert_eq!(sink.level, PressureLevel::Critical);
    assert_eq!(last.reports[1].level, PressureLevel::Critical);
    assert!(last.reports[0].level >= PressureLevel::Moderate, "{:?}", last.reports[0]);
    let of_sink: Vec<_> = levels.iter().filter(|(id, _)| *id == 2).map(|(_, l)| *l).collect();
    let all = [PressureLevel::Healthy, PressureLevel::Moderate, PressureLevel::High];
    assert_eq!(of_sink, all, "each level was reached once");
}

/// A slow consumer grants far fewer credits than the water marks of a wide job, so its account never fills.
#[test]
fn levels_do_not_depend_on_the_water_marks() {
    let levels = |least_credits: u32| {
        let mut topology = line();
        for vertex in &mut topology.0[1..] {
            vertex.least_credits = least_credits;
            vertex.most_credits = 16 * least_credits;
        }

        let mut monitor = PressureMonitor::new(topology, PressureSettings::default());
        let ticks = (1..=40).map(|tick| monitor.tick(&blocked(tick), TICK_INTERVAL, around(0.0)));
        let reports = ticks.last().expect("there are some").reports;
        [reports[0].level, reports[1].level]
    };
    assert_eq!(levels(1_000_000), levels(1_000));
    assert_eq!(levels(1_000_000)[1], PressureLevel::Critical);
}

#[test]
fn critical_memory_limits_the_source_to_the_slowest_vertex_until_it_is_below_high() {
    let mut monitor = monitor(ThrottlePolicy::OnCritical);
    let decided = |monitor: &mut PressureMonitor, tick, memory| {
        monitor.tick(&flowing(tick), TICK_INTERVAL, around(memory)).decisions
    };
    for tick in 1..=30 {
        assert_eq!(decided(&mut monitor, tick, 0.89), []);
    }
    let [Decision::Hold { vertex: 0, rate }] = decided(&mut monitor, 31, 0.9)[..] else {
        panic!("the source is held")
    };
    assert!((99_000.0..101_000.0).contains(&rate), "{rate}");
    assert_eq!(decided(&mut monitor, 32, 1.0), [], "held once");
    assert_eq!(decided(&mut monitor, 33, 0.8), [], "0.8 is not below high");
    assert!(monitor.tick(&flowing(34), TICK_INTERVAL, around(0.85)).reports[0].held);
    assert_eq!(decided(&mut monitor, 35, 0.79), [Decision::Release { vertex: 0 }]);
    assert_eq!(decided(&mut monitor, 36, 0.79), []);
}

#[test]
fn a_filter_does_not_lower_the_rate() {
    let mut monitor = monitor(ThrottlePolicy::OnCritical);
    for tick in 1..=30 {
        let mut now = flowing(tick);
        now[1].records_out = 100 * tick;
        now[2] = Measured { records_in: 100 * tick, ..now[2] };
        monitor.tick(&now, TICK_INTERVAL, around(0.0));
    }
    let rate = monitor.sustained(0);
    assert!((99_000.0..101_000.0).contains(&rate), "{rate}");
}

/// Gives the monitor these intervals with full memory, and returns the rates at which it holds the source.
fn holds(monitor: &mut PressureMonitor, ticks: impl Iterator<Item = Vec<Measured>>) -> Vec<f64> {
    let decisions = ticks.flat_map(|now| monitor.tick(&now, TICK_INTERVAL, around(1.0)).decisions);
    let rates = decisions.map(|decision| match decision {
        Decision::Hold { vertex: 0, rate } => rate,
        other => panic!("{other:?}"),
    });
    rates.collect()
}

#[test]
fn a_source_that_starts_with_full_memory_is_held_at_the_rate_that_it_reaches() {
    let mut monitor = monitor(ThrottlePolicy::OnCritical);
    for start in ["the start", "a restart"] {
        let opening = (0..30).map(|_| vec![Measured::default(); 3]);
        let rates = holds(&mut monitor, opening.chain((0..30).map(flowing)));
        let is_fair = matches!(rates[..], [rate] if (60_000.0..=100_000.0).contains(&rate));
        assert!(is_fair, "after {start}: {rates:?}");
    }
}

#[test]
fn a_source_that_reads_nothing_is_held_when_it_reads_again() {
    let mut monitor = monitor(ThrottlePolicy::OnCritical);
    for tick in 1..=60 {
        monitor.tick(&flowing(tick.min(30)), TICK_INTERVAL, around(0.0));
    }
    assert_eq!(holds(&mut monitor, (0..30).map(|_| flowing(30))), [0.0; 0]);
    let rates = holds(&mut monitor, (31..60).map(flowing));
    assert!(matches!(rates[..], [rate] if rate >= 30_000.0), "{rates:?}");
}

#[test]
fn a_slow_source_keeps_the_minimum() {
    let trickle = |records_in| {
        let each = Measured { records_in, ..Measured::default() };
        vec![each; 3]
    };
    let mut monitor = monitor(ThrottlePolicy::OnCritical);
    assert_eq!(holds(&mut monitor, (1..30).map(trickle)), [MIN_RATE]);
}

#[test]
fn errors_after_a_source_throttle_it_and_its_own_errors_do_not() {
    for (failing, held) in [(0, false), (1, true), (2, true)] {
        let mut monitor = monitor(ThrottlePolicy::OnCritical);
        for tick in 1..=5 {
            monitor.tick(&flowing(tick), TICK_INTERVAL, around(0.0));
        }
        let mut now = flowing(6);
        now[failing].dead_letters = 1_000_000;
        let decisions = monitor.tick(&now, TICK_INTERVAL, around(0.0)).decisions;
        assert_eq!(!decisions.is_empty(), held, "vertex {failing}: {decisions:?}");
    }
}

#[test]
fn single_failures_while_little_else_moves_throttle_no_source() {
    let mut monitor = monitor(ThrottlePolicy::OnCritical);
    monitor.tick(&flowing(1), TICK_INTERVAL, around(0.0));
    for failures in 1..=20 {
        let mut now = flowing(1);
        // A source that reads nothing would not be held anyway.
        now[0].records_in += failures;
        now[2].dead_letters = failures;
        let decisions = monitor.tick(&now, TICK_INTERVAL, around(0.0)).decisions;
        assert_eq!(decisions, [], "after {failures} failures");
    }
}

#[test]
fn without_throttling_the_monitor_only_measures() {
    let mut monitor = monitor(ThrottlePolicy::Off);
    for tick in 1..=10 {
        let seen = monitor.tick(&flowing(tick), TICK_INTERVAL, around(1.0));
        assert_eq!(seen.decisions, []);
        assert_eq!(seen.reports[0].sample.memory, 1.0);
    }
}

#[test]
fn an_account_is_throttled_at_the_high_water_mark_and_recovers_on_completion() {
    let mut monitor = monitor(ThrottlePolicy::Off);
    let sent = |sent, received| {
        let producer = Measured { records_out: sent, ..Measured::default() };
        let consumer = Measured { records_in: received, ..Measured::default() };
        vec![producer, consumer, Measured::default()]
    };
    monitor.tick(&sent(1_000, 0), TICK_INTERVAL, around(0.0));
    let account = &monitor.vertices[1].flow;
    assert_eq!((account.back_pressure_level(), account.status()[0].in_flight), (1.0, 1_000));
    monitor.tick(&sent(2_000, 0), TICK_INTERVAL, around(0.0));
    assert!(monitor.vertices[1].flow.is_throttled("work"));
    assert_eq!(monitor.vertices[1].unfunded, 1_000);
    for _ in 0..5 {
        monitor.tick(&sent(2_000, 2_000), TICK_INTERVAL, around(0.0));
    }
    assert_eq!(monitor.vertices[1].unfunded, 0);
    assert_eq!(monitor.vertices[1].flow.back_pressure_level(), 0.0);
}
