//! A savepoint with frames, a running aggregate, an outer interval join and joins of tables. Their keys have pages.

use super::super::job::{Run, env, target};
use super::rocksdb;
use super::tools::exported_and_imported;
use integration_tests::until;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tidegate::checkpoint::SavepointKind;
use tidegate::connectors::{FunctionSource, SourceContext, SourceStatus};
use tidegate::operator::Source;
use tidegate::prelude::*;
use tidegate::window::{Frame, max, sum};

const GOLDEN: &str = "tests/golden/rolling";
const RELEASED: &str = "tests/golden/rolling-0.1.2";

/// The savepoint covers the numbers below this one, and only the last two follow. Each is its own event time.
const SAVED: u64 = 600;

/// Returns a source of the numbers. With `pause`, it stays at `SAVED`, and sets the flag there.
pub(super) fn source(pause: Option<Arc<AtomicBool>>) -> impl Source<Item = u64> {
    let mut next = 0;
    let read = move |ctx: &mut SourceContext<u64>| {
        if let Some(paused) = pause.as_ref().filter(|_| next == SAVED) {
            paused.store(true, Ordering::SeqCst);
            return Ok(SourceStatus::Idle(Duration::from_millis(10)));
        }

        ctx.collect(next);
        next += 1;
        Ok(if next < SAVED + 2 { SourceStatus::More } else { SourceStatus::Done })
    };
    FunctionSource::new(read).replayable()
}

/// Returns the results that need both the savepoint and the last numbers.
fn define(env: &StreamEnv, reach: i64, pause: Option<Arc<AtomicBool>>) -> Collect<String> {
    let times = WatermarkStrategy::bounded_out_of_orderness(Duration::from_millis(200))
        .timestamps(|n: &u64| *n as i64);
    let mut rest =
        Some(env.source("numbers", source(pause)).parallelism(1).watermarks(times).boxed());
    let mut numbers = || {
        let (branch, others) = rest.take().expect("it is put back").fork();
        rest = Some(others);
        branch
    };
    let mut keyed = || numbers().key_by(|n| n % 2).boxed();

    let frames =
        keyed().over(Frame::rows(150)).aggregate((sum(u64::clone), max(u64::clone))).uid("frames");
    let totals = keyed().aggregate(sum(u64::clone)).uid("totals");
    let pairs = keyed()
        .interval_join(keyed())
        .between(reach, reach)
        .left_outer()
        .map(|n, later| (*n, later.copied()))
        .uid("pairs");

    let mut rows = |is_left: bool| {
        numbers()
            .filter(move |n| (*n < SAVED) == is_left)
            .map(|n| Change::upsert(n % SAVED, n))
            .boxed()
    };
    let same = rows(true).join_table(rows(false)).map(|left, right| left + right).uid("same key");
    let foreign = rows(true)
        .join_table(rows(false))
        .on(|n| n % 2)
        .left_outer()
        .map(|_, right| right.copied())
        .uid("foreign key");

    let lines = Collect::new();
    for results in [
        frames.filter(|(n, _)| *n == SAVED).map(|result| format!("frame {result:?}")).boxed(),
        totals
            .filter(|total| total.key == 0)
            .map(|total| format!("total {:?}", total.after))
            .boxed(),
        pairs.filter(|(n, _)| (299..=302).contains(n)).map(|pair| format!("pair {pair:?}")).boxed(),
        same.filter(|row| row.key == 1).map(|row| format!("same {:?}", row.after)).boxed(),
        foreign
            .filter(|row| row.key == 501)
            .map(|row| format!("foreign {:?} {:?}", row.before, row.after))
            .boxed(),
    ] {
        results.sink("lines", lines.clone());
    }
    rest.expect("it is put back").sink("rest", BlackHole);
    lines
}

#[test]
#[ignore = "writes the golden savepoint"]
fn write_rolling() {
    assert!(!Path::new(GOLDEN).exists(), "golden data is never overwritten");
    let folder = tempfile::tempdir().expect("a folder");
    let run = Run { parallelism: 1, state: rocksdb(folder.path()), ..Run::default() };
    let env = env(&run, &folder.path().join("checkpoints"));
    let paused = Arc::new(AtomicBool::new(false));
    define(&env, 300, Some(paused.clone()));

    let job = env.start("rolling").expect("it starts");
    until("it has read them", || paused.load(Ordering::SeqCst));
    job.take_savepoint(
        SavepointKind::Stop,
        Some(target(&std::path::absolute(GOLDEN).expect("a path"))),
    )
    .expect("a savepoint");
    job.wait().expect("it ends well");
}

#[test]
fn frames_and_joins_resume_unless_their_parameters_differ() {
    let resume = |savepoint: &Path, parallelism, reach| {
        let folder = tempfile::tempdir().expect("a folder");
        let env = env(&Run { parallelism, ..Run::from(savepoint) }, folder.path());
        let lines = define(&env, reach, None);
        env.execute("rolling").map(|_| lines.values())
    };

    let golden = Path::new(GOLDEN);
    let folder = tempfile::tempdir().expect("a folder");
    let imported = exported_and_imported(golden, folder.path(), "rows.jsonl");

    for (savepoint, parallelism) in [(golden, 1), (Path::new(RELEASED), 3), (&imported, 2)] {
        let mut lines = resume(savepoint, parallelism, 300).expect("it ends well");
        lines.sort();
        let expected = [
            "foreign Some(None) Some(Some(601))",
            "frame (600, (67650, 600))",
            "pair (300, Some(600))",
            "pair (301, Some(601))",
            "pair (302, None)",
            "same Some(602)",
            "total Some(90300)",
        ];
        assert_eq!(lines, expected);
    }

    let refusal = resume(golden, 1, 400).expect_err("it lacks older rows").to_string();
    assert!(refusal.contains("upper bound"), "{refusal}");
}
