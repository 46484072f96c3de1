//! The answer of each step, from all of its input at once. It shares no code with the engine.

use super::plan::{Aligned, Form, MAX_ROWS, Partner, Plan, Row, Step};
use std::collections::{BTreeMap, BTreeSet};

/// The milliseconds by which the clocks of India are ahead.
const INDIA: i64 = 19_800_000;

/// Returns `true` if the job must not start.
pub fn is_refused(plan: &Plan) -> bool {
    plan.steps.iter().any(|step| matches!(step, Step::Totals { is_early: true, .. }))
}

pub fn is_small(plan: &Plan) -> bool {
    let small = |rows: Vec<Row>, step: &Step| {
        Some(apply(*step, &rows)).filter(|rows| rows.len() <= MAX_ROWS)
    };
    plan.steps.iter().try_fold(plan.input(), small).is_some()
}

pub fn answer(plan: &Plan) -> Vec<Row> {
    let rows = plan.steps.iter().fold(plan.input(), |rows, step| apply(*step, &rows));
    comparable(plan, rows)
}

/// Returns the output in an order. Only the sums of a table's changes are final.
pub fn comparable(plan: &Plan, mut rows: Vec<Row>) -> Vec<Row> {
    if let Some(Step::Table { .. }) = plan.steps.last() {
        rows = sums(rows.iter().map(|row| Row { at: 0, ..*row }));
        rows.retain(|row| row.value != 0);
    }
    rows.sort();
    rows
}

fn apply(step: Step, rows: &[Row]) -> Vec<Row> {
    let (left, right): (Vec<Row>, Vec<Row>) = rows.iter().partition(|row| row.value % 2 == 0);
    let pairs =
        || left.iter().flat_map(|a| right.iter().filter(|b| b.key == a.key).map(move |b| (*a, *b)));

    let results = match step {
        Step::Windows(_, Form::Never) => Vec::new(),
        Step::Windows(windows, Form::WithoutKeys) => regroup(&window_sums(windows, rows), |_| 0),
        Step::Windows(windows, Form::Delta) => sums_of_several(windows, rows),
        Step::Windows(windows, _) => window_sums(windows, rows),
        Step::LocalWindows(size) => {
            shifted(&window_sums(tumbling(size), &shifted(rows, INDIA)), -INDIA)
        }
        Step::Sessions { gap, .. } => sessions(gap, rows),
        Step::Totals { windows, is_keyed, .. } => {
            regroup(&window_sums(windows, rows), |key| if is_keyed { key % 2 } else { 0 })
        }
        Step::Silences { length, .. } => silences(length, rows),
        Step::Buckets => window_sums(tumbling(10), rows),
        Step::FirstWithin(interval) => first_within(interval, rows),
        Step::WindowJoin(size) => pairs()
            .filter(|(a, b)| a.at / size == b.at / size)
            .map(|(a, b)| Row {
                at: a.at / size * size + size - 1,
                key: a.key,
                value: a.value / 2 + b.value,
            })
            .collect(),
        Step::CoGroup(size) => {
            let weighed = rows
                .iter()
                .map(|row| Row { value: if row.value % 2 == 0 { 10 } else { 1 }, ..*row });
            window_sums(tumbling(size), &weighed.collect::<Vec<_>>())
        }
        Step::IntervalJoin { lower, upper } => pairs()
            .filter(|(a, b)| (lower..=upper).contains(&(b.at - a.at)))
            .map(|(a, b)| Row { at: a.at.max(b.at), key: a.key, value: a.value / 2 + b.value })
            .collect(),
        Step::AsOfJoin { max_age } => left
            .iter()
            .map(|a| {
                let valid = right
                    .iter()
                    .filter(|b| b.key == a.key && (0..=max_age).contains(&(a.at - b.at)));
                Row { value: a.value + valid.map(|b| b.at).max().unwrap_or(0), ..*a }
            })
            .collect(),
        Step::AsyncMap { .. } => {
            rows.iter().map(|row| Row { value: row.value + 1, ..*row }).collect()
        }
        Step::Union(size) => [left.clone(), window_sums(tumbling(size), &right)].concat(),
        Step::NewKeys { .. } => {
            rows.iter().map(|row| Row { key: (row.value % 5) as u8, ..*row }).collect()
        }
        Step::Over(span) => frames(span, rows),
        Step::OuterIntervalJoin { lower, upper, is_full } => {
            outer_join(lower, upper, is_full, rows)
        }
        Step::Table { is_top, partner } => return table(is_top, partner, rows),
    };
    results.into_iter().map(|row| Row { value: row.value % 1000, ..row }).collect()
}

fn tumbling(size: i64) -> Aligned {
    Aligned::Sliding { size, slide: size }
}

fn shifted(rows: &[Row], millis: i64) -> Vec<Row> {
    rows.iter().map(|row| Row { at: row.at + millis, ..*row }).collect()
}

/// Adds the values of each key and time.
fn sums(rows: impl Iterator<Item = Row>) -> Vec<Row> {
    let mut sums = BTreeMap::new();
    for row in rows {
        *sums.entry((row.at, row.key)).or_default() += row.value;
    }
    sums.into_iter().map(|((at, key), value)| Row { at, key, value }).collect()
}

fn regroup(rows: &[Row], group: impl Fn(u8) -> u8) -> Vec<Row> {
    sums(rows.iter().map(|row| Row { key: group(row.key), ..*row }))
}

fn window_sums(windows: Aligned, rows: &[Row]) -> Vec<Row> {
    let contains = move |end: i64, at: i64| match windows {
        Aligned::Sliding { size, slide } => (end - size).rem_euclid(slide) == 0 && end - size <= at,
        Aligned::Cumulative { step, period } => {
            end % step == 0 && (end - 1) / period == at / period
        }
    };
    // No window is longer than that.
    let ends = |row: Row| (row.at + 1..row.at + 50).filter(move |end| contains(*end, row.at));
    sums(rows.iter().flat_map(|row| ends(*row).map(|end| Row { at: end - 1, ..*row })))
}

/// Returns the sums of the windows that have more than one record.
fn sums_of_several(windows: Aligned, rows: &[Row]) -> Vec<Row> {
    let ones: Vec<_> = rows.iter().map(|row| Row { value: 1, ..*row }).collect();
    let counted = window_sums(windows, rows).into_iter().zip(window_sums(windows, &ones));
    counted.filter(|(_, count)| count.value > 1).map(|(sum, _)| sum).collect()
}

fn sessions(gap: i64, rows: &[Row]) -> Vec<Row> {
    let ends = silences(gap, rows);
    let end_of = |row: &Row| {
        ends.iter()
            .filter(|end| end.key == row.key && end.at >= row.at + gap)
            .map(|end| end.at)
            .min()
    };
    sums(rows.iter().filter_map(|row| Some(Row { at: end_of(row)? - 1, ..*row })))
}

fn times(rows: &[Row]) -> BTreeSet<(u8, i64)> {
    rows.iter().map(|row| (row.key, row.at)).collect()
}

fn silences(length: i64, rows: &[Row]) -> Vec<Row> {
    let times = times(rows);
    let silent = times
        .iter()
        .filter(|(key, at)| (1..=length).all(|later| !times.contains(&(*key, at + later))));
    silent.map(|(key, at)| Row { at: at + length, key: *key, value: *at }).collect()
}

fn first_within(interval: i64, rows: &[Row]) -> Vec<Row> {
    let mut passed: Vec<Row> = Vec::new();
    for (key, at) in times(rows) {
        if passed.last().is_none_or(|last| last.key != key || at - last.at >= interval) {
            passed.push(Row { at, key, value: at });
        }
    }
    passed
}

fn frames(span: Option<i64>, rows: &[Row]) -> Vec<Row> {
    let with_sum = |row: &Row| {
        let is_inside = |other: &&Row| {
            other.key == row.key && (0..=span.unwrap_or(i64::MAX)).contains(&(row.at - other.at))
        };
        Row { value: rows.iter().filter(is_inside).map(|other| other.value).sum(), ..*row }
    };
    rows.iter().map(with_sum).collect()
}

fn outer_join(lower: i64, upper: i64, is_full: bool, rows: &[Row]) -> Vec<Row> {
    let (left, right): (Vec<Row>, Vec<Row>) = rows.iter().partition(|row| row.value % 2 == 0);
    let is_pair = |a: &Row, b: &Row| a.key == b.key && (lower..=upper).contains(&(b.at - a.at));
    let mut results = apply(Step::IntervalJoin { lower, upper }, rows);

    let alone = left.iter().filter(|a| !right.iter().any(|b| is_pair(a, b)));
    results.extend(alone.map(|a| Row { at: a.at + upper.max(0), ..*a }));
    if is_full {
        let alone = right.iter().filter(|b| !left.iter().any(|a| is_pair(a, b)));
        results.extend(alone.map(|b| Row { at: b.at - lower.min(0), ..*b }));
    }
    results
}

fn table(is_top: bool, partner: Partner, rows: &[Row]) -> Vec<Row> {
    let mut scores: BTreeMap<u8, Vec<i64>> = BTreeMap::new();
    for row in rows {
        scores.entry(row.key).or_default().push(if is_top { row.value } else { row.at });
    }

    let sum_of = |key| rows.iter().filter(|row| row.key == key).map(|row| row.value).sum::<i64>();
    let mut results = Vec::new();
    for (key, mut scores) in scores {
        scores.sort_unstable();
        let best = scores.into_iter().rev().take(if is_top { 2 } else { 1 });
        results.extend(best.enumerate().map(|(place, score)| match partner {
            Partner::ForeignKey => score + sum_of((score % 5) as u8),
            Partner::SameKey if place == 0 => score + sum_of(key),
            _ => score,
        }));
    }
    results.into_iter().map(|score| Row { at: 0, key: (score % 3) as u8, value: score }).collect()
}
