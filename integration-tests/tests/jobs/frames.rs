//! Sketches work in a frame that no record leaves, and are refused wherever one would.

use tidegate::prelude::*;
use tidegate::testing;
use tidegate::window::{Count, Frame, approx_distinct, filtered, quantiles};

/// Returns the counts of different values, and the medians of the odd ones.
fn estimates(frame: Frame) -> Result<Vec<(u64, Option<[f64; 1]>)>> {
    let results = testing::run(1, move |env| {
        let median = filtered(|n: &u32| n % 2 == 1, quantiles([0.5], |n: &u32| f64::from(*n)));
        env.source("numbers", Values::timestamped([(1, 2), (2, 101), (3, 101), (4, 4)]))
            .key_by(|_| 0_u8)
            .over(frame)
            .aggregate((approx_distinct(u32::clone), median))
            .map(|(_, results)| results)
    });
    results.map(|results| results.values())
}

#[test]
fn an_unbounded_frame_takes_sketches() {
    let (counts, medians): (Vec<_>, Vec<_>) =
        estimates(Frame::unbounded()).expect("it runs").into_iter().unzip();

    assert_eq!(counts, [1, 2, 2, 3]);
    assert_eq!(medians[0], None);
    assert!(medians[3].is_some_and(|[median]| (median - 101.0).abs() < 1.1), "{medians:?}");
}

#[test]
fn a_sketch_is_refused_where_rows_leave() {
    for frame in [Frame::rows(3), Frame::time(Duration::from_secs(1))] {
        let refusal = estimates(frame).expect_err("rows leave").to_string();
        assert!(refusal.contains("use Frame::unbounded()"), "{refusal}");
    }

    let groups = testing::run(1, |env| {
        let rows = env.source("rows", Values::new([Change::upsert(1_u8, 7_u32)])).with_old_rows();
        rows.group_by(|_| 0_u8).aggregate((Count, approx_distinct(u32::clone)))
    });
    let refusal = groups.map(drop).expect_err("rows may change").to_string();
    assert!(refusal.contains("can't take a row out"), "{refusal}");
}
