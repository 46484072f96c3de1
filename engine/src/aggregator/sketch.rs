//! Estimates from a few kilobytes of state, however many records there are.
//!
//! No estimate may depend on the order of records, or a restart would change answers. That rules out KLL, and the
//! `estimate` of HyperLogLog. Checkpoints contain the sketches' own bytes.

use super::retract::Tally;
use super::{AGGREGATE, Aggregator, Folded, OfValue, Retract};
use crate::checkpoint::StateParameters;
use crate::hash::key_hash;
use datasketches::ddsketch::{DdSketch, DdSketchBuilder, MappingKind, StoreKind};
use datasketches::hll::{HllSketch, HllType, HllUnion};
use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::hash::Hash;

/// The logarithm of the number of HyperLogLog's registers. Saved sketches depend on all three constants.
const REGISTER_BITS: u8 = 12;

/// The relative error of a quantile.
const ACCURACY: f64 = 0.01;

/// The bins for each sign. They span 17 powers of ten; values that are closer to zero share the first one.
const MAX_BINS: usize = 2048;

const VALID_CONSTANTS: &str = "all sketches have the same, valid constants";

/// Estimates the number of different values that `value` reads from the records, in at most 4 KB. The standard error is
/// 1.6 %, and far less for a few hundred values.
///
/// ```
/// use tidegate::window::{Aggregator, approx_distinct};
///
/// let visitors = approx_distinct(|visit: &u32| visit % 10_000);
/// let mut acc = visitors.create();
/// (0..30_000).for_each(|visit| visitors.add(&mut acc, visit));
/// assert!(visitors.result(&acc).abs_diff(10_000) < 500);
/// ```
pub fn approx_distinct<T, V, F>(value: F) -> impl Retract<T, Acc: Send, Out = u64, Running: Send>
where
    V: Hash,
    F: Fn(&T) -> V + Clone + Send + 'static,
{
    let estimate = Folded {
        initial: Registers::default(),
        add: Registers::insert,
        merge: Registers::merge,
        finish: Registers::current,
        name: Some("approx_distinct"),
    };
    OfValue::new(move |record: &T| key_hash(&value(record)), estimate).retracting::<Registers>()
}

#[derive(Clone)]
struct Registers(HllSketch);

impl Default for Registers {
    fn default() -> Self {
        Registers(HllSketch::new(REGISTER_BITS, HllType::Hll8).expect(VALID_CONSTANTS))
    }
}

impl Registers {
    fn merge(&mut self, other: &Self) {
        let mut union = HllUnion::new(REGISTER_BITS).expect(VALID_CONSTANTS);
        union.update(&self.0);
        union.update(&other.0);
        self.0 = union.to_sketch(HllType::Hll8);
    }
}

impl Tally<u64> for Registers {
    type Out = u64;

    const CAN_RETRACT: bool = false;

    fn insert(&mut self, hash: u64) {
        self.0.update(hash);
    }

    fn retract(&mut self, _: u64) -> bool {
        false
    }

    fn current(&self) -> u64 {
        self.0.composite_estimate().round() as u64
    }
}

/// Estimates quantiles of the numbers that `value` reads from the records, each within 1 % of its value. `ranks` lie
/// between 0 and 1, and 0.5 is the median. NaN and infinities are left out; without any other number, each result is NaN.
///
/// ```
/// use tidegate::window::{Aggregator, quantiles};
///
/// let latencies = quantiles([0.5, 0.99], |millis: &u32| f64::from(*millis));
/// let mut acc = latencies.create();
/// (0..=1000).for_each(|millis| latencies.add(&mut acc, millis));
/// let [median, p99] = latencies.result(&acc);
/// assert!((median - 500.0).abs() <= 5.0 && (p99 - 990.0).abs() <= 10.0);
/// ```
pub fn quantiles<T, F, const N: usize>(
    ranks: [f64; N],
    value: F,
) -> impl Retract<T, Acc: Send, Out = [f64; N], Running: Send>
where
    F: Fn(&T) -> f64 + Clone + Send + 'static,
{
    Quantiles { ranks, value }
}

#[derive(Clone)]
struct Quantiles<F, const N: usize> {
    ranks: [f64; N],
    value: F,
}

#[derive(Clone)]
struct Bins(DdSketch);

impl Default for Bins {
    fn default() -> Self {
        let store = StoreKind::CollapsingLowestDense { max_num_bins: MAX_BINS };
        let builder = DdSketchBuilder::new(ACCURACY).mapping(MappingKind::Cubic).store(store);
        Bins(builder.build().expect(VALID_CONSTANTS))
    }
}

impl<T, F, const N: usize> Aggregator<T> for Quantiles<F, N>
where
    F: Fn(&T) -> f64 + Clone + Send + 'static,
{
    type Acc = Bins;
    type Out = [f64; N];

    fn create(&self) -> Bins {
        Bins::default()
    }

    #[inline]
    fn add(&self, bins: &mut Bins, record: T) {
        self.insert(bins, &record);
    }

    #[inline]
    fn add_ref(&self, bins: &mut Bins, record: &T) {
        self.insert(bins, record);
    }

    fn merge(&self, into: &mut Bins, other: &Bins) {
        into.0.merge(&other.0).expect(VALID_CONSTANTS);
    }

    fn result(&self, bins: &Bins) -> [f64; N] {
        self.ranks.map(|rank| bins.0.quantile(rank).ok().flatten().unwrap_or(f64::NAN))
    }

    fn invalid_setting(&self) -> Option<String> {
        let rank = self.ranks.iter().find(|rank| !(0.0..=1.0).contains(*rank))?;
        Some(format!("there is no quantile {rank}; give ranks from 0 to 1, such as 0.99"))
    }

    fn state_parameters(&self) -> StateParameters {
        // The ranks may change, since the sketch has all of them.
        StateParameters::default().fixed(AGGREGATE, "quantiles")
    }

    fn counts_repetitions(&self) -> bool {
        true
    }
}

impl<T, F, const N: usize> Retract<T> for Quantiles<F, N>
where
    F: Fn(&T) -> f64 + Clone + Send + 'static,
{
    type Running = Bins;

    #[inline]
    fn insert(&self, bins: &mut Bins, record: &T) {
        bins.0.update((self.value)(record));
    }

    fn retract(&self, _: &mut Bins, _: &T) -> bool {
        false
    }

    fn current(&self, bins: &Bins) -> [f64; N] {
        self.result(bins)
    }

    fn can_retract(&self) -> bool {
        false
    }
}

macro_rules! save_as_bytes {
    ($state:ident($sketch:ident)) => {
        impl Serialize for $state {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_bytes(&self.0.serialize())
            }
        }

        impl<'de> Deserialize<'de> for $state {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                match deserializer.deserialize_bytes(Bytes)?.as_slice() {
                    // A type's schema is traced with made-up values, of which one must be valid.
                    [] => Ok(Self::default()),
                    bytes => $sketch::deserialize(bytes).map($state).map_err(Error::custom),
                }
            }
        }
    };
}

save_as_bytes!(Registers(HllSketch));
save_as_bytes!(Bins(DdSketch));

struct Bytes;

impl Visitor<'_> for Bytes {
    type Value = Vec<u8>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the bytes of a sketch")
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Vec<u8>, E> {
        Ok(bytes.to_vec())
    }
}
