//! The records of the suite, and the rows that must result from them.

use crate::prelude::*;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A row with a field of each common type.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sample {
    /// The key.
    pub id: i64,
    /// Any integer.
    pub amount: i64,
    /// Any float.
    pub weight: f64,
    /// A decimal with up to 38 digits, 2 of them after the point.
    pub price: String,
    /// A time in the years 1 to 9999.
    pub sold_at: Timestamp,
    /// Any text, or null.
    pub note: Option<String>,
    /// Any bytes.
    pub photo: Vec<u8>,
}

impl Sample {
    /// Returns the output for a record that a lookup finds no row for.
    pub(super) fn missing() -> Self {
        Sample { note: Some("no row".to_owned()), ..Sample::numbered(0) }
    }

    fn numbered(number: u64) -> Self {
        Sample {
            id: number as i64,
            amount: number as i64,
            weight: number as f64 / 8.0,
            price: format!("{number}.25"),
            sold_at: Timestamp(1_700_000_000_000 + number as i64),
            note: (!number.is_multiple_of(3)).then(|| format!("note {number}")),
            photo: vec![number as u8],
        }
    }
}

/// The name of a field, and a function that gives it an extreme value.
type Limit = (&'static str, fn(&mut Sample));

/// The number of [`LIMITS`] that most systems can store. Only sinks get the others.
pub(super) const USUAL_LIMITS: usize = LIMITS.len() - 3;

pub(super) const LIMITS: &[Limit] = &[
    ("amount", |row| row.amount = i64::MIN),
    ("amount", |row| row.amount = i64::MAX),
    ("weight", |row| row.weight = f64::MAX),
    ("weight", |row| row.weight = 5e-324),
    ("weight", |row| row.weight = 0.1 + 0.2),
    ("price", |row| row.price = "9".repeat(36) + ".99"),
    ("price", |row| row.price = "-0.10".to_owned()),
    ("sold_at", |row| row.sold_at = Timestamp(-1)),
    ("sold_at", |row| row.sold_at = Timestamp(-62_135_596_800_000)),
    ("sold_at", |row| row.sold_at = Timestamp(253_402_300_799_999)),
    ("note", |row| row.note = None),
    ("note", |row| row.note = Some(String::new())),
    ("note", |row| row.note = Some("null".to_owned())),
    ("note", |row| row.note = Some("1.50".to_owned())),
    ("note", |row| row.note = Some(" \"a\", 'b'\\\r\n\tü🌊 ".to_owned())),
    ("note", |row| row.note = Some("long ".repeat(100_000))),
    ("photo", |row| row.photo = Vec::new()),
    ("photo", |row| row.photo = (0..=255).collect()),
    ("weight", |row| row.weight = f64::NAN),
    ("weight", |row| row.weight = f64::NEG_INFINITY),
    ("note", |row| row.note = Some("a\0b".to_owned())),
];

/// With such rows, a buffer without a limit shows soon.
pub(super) const LARGE_BYTES: usize = 4000;

/// With such rows, so does a buffer that counts its records, and not their bytes.
const LONG_BYTES: usize = 40_000;

/// The records of one job.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Input {
    pub count: u64,
    pub kind: Kind,
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(super) enum Kind {
    /// New rows.
    Rows,
    /// New rows, of which that with this number is bad.
    OneBad(u64),
    /// Keys that are set, deleted and set again.
    Changes,
    /// The [`LIMITS`] from this one on.
    Limits(usize),
    /// New rows of more than [`LARGE_BYTES`].
    Large,
    /// New rows of more than [`LONG_BYTES`].
    Long,
}

impl Input {
    pub fn change(&self, number: u64) -> Change<i64, Sample> {
        let mut row = Sample::numbered(number);
        match self.kind {
            Kind::Rows | Kind::OneBad(_) => {}
            Kind::Limits(first) => LIMITS[first + number as usize].1(&mut row),
            Kind::Large => row.note = Some("w".repeat(LARGE_BYTES)),
            Kind::Long => row.note = Some("w".repeat(LONG_BYTES)),
            // A few keys change until the end, so a late write shows. The others change three times, so a loss shows.
            Kind::Changes if number.is_multiple_of(5) => row.id = -1 - row.id % 7,
            Kind::Changes => row.id = row.id / 30 * 10 + row.id % 10,
        }

        let is_deletion = self.kind == Kind::Changes && number % 11 < 3;
        Change { key: row.id, before: None, after: (!is_deletion).then_some(row) }
    }

    /// Returns the rows after some of its records.
    pub fn rows(&self, numbers: impl Iterator<Item = u64>) -> Vec<Sample> {
        let changes = numbers
            .filter(|number| self.kind != Kind::OneBad(*number))
            .map(|number| self.change(number));
        let last: BTreeMap<_, _> = changes.map(|change| (change.key, change.after)).collect();
        last.into_values().flatten().collect()
    }
}
