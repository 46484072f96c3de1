//! A savepoint whose frames have the accumulators of groups: sums that subtract rows, and extremes that sort all values.

use super::super::job::{Run, env, target};
use super::rocksdb;
use super::rolling::source;
use integration_tests::until;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tidegate::checkpoint::SavepointKind;
use tidegate::prelude::*;
use tidegate::window::{Count, Frame, avg, distinct, filtered, max, min, sum, top};

const GOLDEN: &str = "tests/golden/frames";

/// This row has left its frame before the savepoint, but has spoiled the saved sum.
const OUTLIER: u64 = 230;

/// The first result after the savepoint, and the last one.
const CHECKED: [u64; 2] = [400, 601];

fn define(env: &StreamEnv, pause: Option<Arc<AtomicBool>>) -> Collect<String> {
    let times = WatermarkStrategy::bounded_out_of_orderness(Duration::from_millis(199))
        .timestamps(|n: &u64| *n as i64);
    let (one, other) =
        env.source("numbers", source(pause)).parallelism(1).watermarks(times).boxed().fork();
    let aggregator = || {
        let is_early = |n: &u64| *n < 390;
        (
            (Count, sum(u64::clone), avg(|n: &u64| if *n == OUTLIER { 9.9e37 } else { *n as f64 })),
            (min(u64::clone), filtered(is_early, max(u64::clone)), distinct(u64::clone)),
            top(2, |n: &u64| n % 350),
        )
    };

    let lines = Collect::new();
    for (numbers, frame, uid) in
        [(one, Frame::rows(150), "rows"), (other, Frame::unbounded(), "all")]
    {
        numbers
            .key_by(|_| 0_u8)
            .over(frame)
            .aggregate(aggregator())
            .uid(uid)
            .filter(|(n, _)| CHECKED.contains(n))
            .map(move |result| format!("{uid} {result:.1?}"))
            .sink("lines", lines.clone());
    }
    lines
}

#[test]
#[ignore = "writes the golden savepoint"]
fn write_frames() {
    assert!(!Path::new(GOLDEN).exists(), "golden data is never overwritten");
    let folder = tempfile::tempdir().expect("a folder");
    let run = Run { parallelism: 1, state: rocksdb(folder.path()), ..Run::default() };
    let env = env(&run, &folder.path().join("checkpoints"));
    let paused = Arc::new(AtomicBool::new(false));
    define(&env, Some(paused.clone()));

    let job = env.start("frames").expect("it starts");
    until("it has read them", || paused.load(Ordering::SeqCst));
    let golden = std::path::absolute(GOLDEN).expect("a path");
    job.take_savepoint(SavepointKind::Stop, Some(target(&golden))).expect("a savepoint");
    job.wait().expect("it ends well");
}

#[test]
fn frames_with_earlier_accumulators_resume_without_their_traces() {
    for (parallelism, spills) in [(1, false), (3, true)] {
        let folder = tempfile::tempdir().expect("a folder");
        let mut run = Run { parallelism, ..Run::from(Path::new(GOLDEN)) };
        if spills {
            run.state = rocksdb(folder.path());
        }
        let env = env(&run, &folder.path().join("checkpoints"));
        let lines = define(&env, None);
        env.execute("frames").expect("it ends well");

        let mut lines = lines.values();
        lines.sort();
        let [early, late] = [401.0, 602.0].map(|rows| 9.9e37 / rows);
        let expected = [
            format!("all (400, ((401, 80200, {early:.1}), (0, Some(389), 401), [349, 348]))"),
            format!("all (601, ((602, 180901, {late:.1}), (0, Some(389), 602), [349, 348]))"),
            "rows (400, ((150, 48825, 325.5), (251, Some(389), 150), [349, 348]))".to_owned(),
            "rows (601, ((150, 78975, 526.5), (452, None, 150), [601, 600]))".to_owned(),
        ];
        assert_eq!(lines, expected);
    }
}
