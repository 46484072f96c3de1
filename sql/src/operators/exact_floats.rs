//! Sums floats without rounding, so that taking a value back leaves no trace of it. Checkpoints contain these types.

use crate::row::Value;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The square of a larger number, times a count, could overflow.
const MAX_SUMMED: f64 = 1e140;

/// The count, sum and spread of floats that come and go.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct ExactFloats {
    count: i64,
    sum: ExactSum,
    /// Stays empty unless the spread is wanted.
    squares: ExactSum,
    /// NaN, the infinities and huge numbers are only counted.
    outliers: BTreeMap<Value, i64>,
}

impl ExactFloats {
    /// Adds a number with the `weight` 1, or takes it back with -1.
    pub fn add(&mut self, number: f64, weight: i64, has_squares: bool) {
        if number.is_nan() || number.abs() > MAX_SUMMED {
            super::accumulator::tally(&mut self.outliers, &number.into(), weight);
            return;
        }

        let signed = number * weight as f64;
        self.count += weight;
        self.sum.add(signed);
        if has_squares {
            self.squares.add_product(signed, number);
        }
    }

    /// Returns the count and the sum of the numbers that are no outliers.
    pub fn count_and_sum(&self) -> (i64, f64) {
        (self.count, self.sum.rounded())
    }

    /// Returns the sum of their squared distances from their mean.
    pub fn spread(&self) -> f64 {
        if self.count == 0 || self.squares.0.is_empty() {
            return 0.0;
        }

        // The count times the result is count * sum(x * x) - sum(x) * sum(x).
        let count = self.count as f64;
        let mut scaled = ExactSum::default();
        for part in &self.squares.0 {
            scaled.add_product(*part, count);
        }
        for part in &self.sum.0 {
            self.sum.0.iter().for_each(|other| scaled.add_product(-part, *other));
        }
        scaled.rounded() / count
    }

    /// Iterates over the outliers, each with its count.
    pub fn outliers(&self) -> impl Iterator<Item = (f64, i64)> {
        self.outliers.iter().map(|(value, count)| (value.float(), *count))
    }
}

/// A sum as Shewchuk's expansion: floats of rising size whose bits don't overlap. It usually has two or three.
#[derive(Clone, Default, Serialize, Deserialize)]
struct ExactSum(Vec<f64>);

impl ExactSum {
    fn add(&mut self, mut number: f64) {
        // Each part is replaced with the rounding error of its addition.
        self.0.retain_mut(|part| {
            let sum = number + *part;
            let arrived = sum - number;
            *part = (number - (sum - arrived)) + (*part - arrived);
            number = sum;
            *part != 0.0
        });

        if number != 0.0 {
            self.0.push(number);
        }
    }

    fn add_product(&mut self, one: f64, other: f64) {
        let product = one * other;
        self.add(product);
        self.add(one.mul_add(other, -product));
    }

    fn rounded(&self) -> f64 {
        self.0.iter().fold(0.0, |sum, part| sum + part)
    }
}
