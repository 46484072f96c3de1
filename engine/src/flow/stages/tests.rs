//! Tests for credits and alarms.

use super::*;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

fn held(held: usize) -> StageReport {
    StageReport { held, ..StageReport::default() }
}

#[test]
fn a_full_stage_holds_back_those_before_it_and_not_those_behind() {
    let control = StageControl::default();
    let refusals = Arc::new(AtomicU32::new(0));
    let counted = refusals.clone();
    control.on_refusal(move |_| {
        counted.fetch_add(1, SeqCst);
    });
    for kind in [StageKind::Gateway, StageKind::Ingress, StageKind::FinalSink] {
        control.join(&kind.to_string(), 0, 2, StageLimits::of(kind));
    }
    control.report("ingress", 0, held(1124));
    assert_eq!(control.request_credits("gateway", 5), 5, "below the trigger");
    control.report("ingress", 1, held(1125));
    for _ in 0..3 {
        assert_eq!(control.request_credits("gateway", 5), 0);
    }
    assert_eq!(refusals.load(SeqCst), 1, "it is told once");
    assert_eq!(control.request_credits("final sink", 5), 5);
    assert_eq!(control.request_credits("ingress", 5), 5);
    control.report("ingress", 1, held(0));
    assert_eq!(control.request_credits("gateway", 5), 5);
    let names: Vec<_> = control.stages().into_iter().map(|s| s.name).collect();
    assert_eq!(names, ["gateway", "ingress", "final sink"]);
}

#[test]
fn slow_and_failing_work_makes_earlier_stages_pause() {
    let control = StageControl::default();
    control.join("sink", 0, 1, StageLimits::of(StageKind::FinalSink));
    control.join("gateway", 0, 1, StageLimits::of(StageKind::Gateway));
    assert!(!control.should_throttle("gateway"));
    control.request_credits("sink", 2000);
    for _ in 0..30 {
        control.report(
            "sink",
            0,
            StageReport { held: 2000, latency: Duration::from_secs(2), done: 1, failed: 9 },
        );
    }
    assert!(control.should_throttle("gateway"));
    let sink = &control.stages()[1];
    assert!(sink.level >= PressureLevel::High && sink.error_rate > 0.8, "{sink:?}");
}
