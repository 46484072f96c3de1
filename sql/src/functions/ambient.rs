//! Functions that read more than their row: chance, or the watermark.
//!
//! Views and `COALESCE` copy an expression to several places, where it must have the same value. So the parser gives each call a
//! number as its first argument, and the compiler replaces that with an input that depends only on the number and the row.

use super::Functions;
use super::typed::Typed;
use crate::problem::refuse;
use crate::row::{Value, types, zones};
use arrow::datatypes::DataType;
use fastrand::Rng;
use sha2::{Digest, Sha256};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};
use tidegate::prelude::Timestamp;
use tidegate_engine::hash::{key_hash, random};

const WATERMARK: &str = "$current_watermark";
pub const FUNCTIONS: [&str; 4] = ["$rand", "$rand_integer", "$uuid", WATERMARK];

/// Returns `true` for the name by which a query calls one of them.
pub fn is_public(name: &str) -> bool {
    FUNCTIONS.iter().any(|function| function[1..] == *name)
}

/// The first argument of such a function.
#[derive(Clone, Copy, PartialEq)]
pub enum Ambient {
    Seed { call: i64 },
    Watermark,
}

impl Ambient {
    pub fn of_call(name: &str, arguments: &[Typed]) -> Option<Self> {
        match name {
            WATERMARK => Some(Ambient::Watermark),
            _ if FUNCTIONS.contains(&name) => {
                Some(Ambient::Seed { call: arguments[0].value()?.int() })
            }
            _ => None,
        }
    }
}

/// The circumstances of one batch of rows.
#[derive(Clone, Copy)]
pub struct Surroundings {
    /// The first of the numbers that its rows have in this process.
    first_row: u64,
    watermark: Timestamp,
}

impl Surroundings {
    /// Begins a batch whose rows have numbers below `rows`.
    pub fn new(watermark: Timestamp, rows: usize) -> Self {
        static NEXT_ROW: LazyLock<AtomicU64> = LazyLock::new(|| random().into());

        // Most programs draw nothing, and shouldn't share a counter between cores.
        let first_row =
            if rows == 0 { 0 } else { NEXT_ROW.fetch_add(rows as u64, Ordering::Relaxed) };
        Surroundings { first_row, watermark }
    }

    pub fn value_of(self, ambient: Ambient, row: usize) -> Value {
        match ambient {
            Ambient::Seed { call } => Value::Int(
                key_hash(&call).wrapping_add(self.first_row).wrapping_add(row as u64) as i64,
            ),
            // Ours is a millisecond behind that of Flink.
            Ambient::Watermark => Value::Int(self.watermark.0.saturating_add(1)),
        }
    }
}

pub fn register(functions: &mut Functions) {
    functions.add_strict("$rand(ambient)", DataType::Float64, |values| {
        Ok(generator(&values[0]).f64().into())
    });
    functions.add_strict("$rand_integer(ambient, integer)", DataType::Int32, |values| {
        match i32::try_from(values[1].int()) {
            Ok(bound @ 1..) => Ok(Value::Int(generator(&values[0]).i32(0..bound).into())),
            _ => Err("the bound must be a positive INT".to_owned()),
        }
    });
    functions
        .add_strict("$uuid(ambient)", DataType::Utf8, |values| Ok(uuid(values[0].int()).into()));

    functions.add("$current_watermark(ambient, time)", |arguments| {
        let time @ DataType::Timestamp(..) = &arguments[1].data_type else {
            refuse!("CURRENT_WATERMARK takes the column with the event time");
        };
        Typed::strict(
            arguments[..1].to_vec(),
            zones::with(&types::TIMESTAMP, zones::of(time)),
            |values| Ok(crate::row::time::checked(values[0].micros()).ok().map(Value::time).into()),
        )
    });
}

fn generator(seed: &Value) -> Rng {
    Rng::with_seed(key_hash(&seed.int()))
}

/// Returns a UUID of version 4. A seed has too few bits to keep those of all jobs apart, so each process adds its own.
fn uuid(seed: i64) -> String {
    static SALT: LazyLock<[u64; 2]> = LazyLock::new(|| [random(), random()]);

    let mut bytes =
        Sha256::digest([SALT[0], SALT[1], seed as u64].map(u64::to_le_bytes).as_flattened());
    bytes[6] = 0x40 | (bytes[6] & 0x0f);
    bytes[8] = 0x80 | (bytes[8] & 0x3f);
    [0..4, 4..6, 6..8, 8..10, 10..16].map(|part| hex::encode(&bytes[part])).join("-")
}
