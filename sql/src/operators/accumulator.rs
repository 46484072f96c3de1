//! Computes one aggregate. Checkpoints contain its accumulator: add variants only at the end.

mod gathered;
mod wide_sums;

use super::arrivals::{self, Arrivals};
use super::exact_floats::ExactFloats;
use crate::functions::aggregates::Aggregate;
use crate::row::decimal::{self, Digits};
use crate::row::{Value, cast};
use arrow::datatypes::{DataType, i256};
use gathered::Gathered;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use tidegate::Result;
use tidegate_engine::state::paged::{Edit, PagedMap, Tree};

/// The state of one aggregate for one group.
#[derive(Clone, Serialize, Deserialize)]
pub enum Accumulator {
    /// The query didn't have this aggregate, or its argument, for some of the rows. It stays so, and its result is unknown.
    Absent,
    Count(i64),
    /// The sum has 128 bits, so that an overflow of its type doesn't depend on the order of rows.
    Exact {
        count: i64,
        sum: i128,
    },
    /// Not even 128 bits were enough for version 0.1.2.
    Overflow,
    /// `squares` sums the squared distances from the mean.
    Floats {
        count: i64,
        sum: f64,
        squares: f64,
    },
    Single(Value),
    /// Values in the order of their rows. For `COLLECT`, the pairs of a multiset. For exact numbers, their [wide sums](wide_sums).
    Texts(Gathered),
    /// Each value with the number of its rows, so that the next one is known when the least or greatest leaves.
    /// For the first or last value, its [arrivals].
    Sorted(BTreeMap<Value, i64>),
    /// Such counts, and the aggregate of the values.
    Distinct(Box<(BTreeMap<Value, i64>, Accumulator)>),
    /// Floats of rows that may be taken back.
    ExactFloats(Box<ExactFloats>),
}

impl Accumulator {
    /// Returns the content of [`Accumulator::Distinct`].
    pub fn distinct(&self) -> Option<&(BTreeMap<Value, i64>, Accumulator)> {
        if let Accumulator::Distinct(distinct) = self { Some(distinct) } else { None }
    }

    /// Returns its values with their counts, if it keeps them.
    pub fn counts(&mut self) -> Option<&mut BTreeMap<Value, i64>> {
        match self {
            Accumulator::Sorted(counts) => Some(counts),
            Accumulator::Distinct(distinct) => Some(&mut distinct.0),
            _ => None,
        }
    }
}

/// One aggregate of a query.
#[derive(Clone)]
pub struct Call {
    pub function: Aggregate,
    /// The place of its argument; `None` for the 1 that stands for `*`.
    pub column: Option<usize>,
    pub argument_type: DataType,
    pub result_type: DataType,
    pub is_distinct: bool,
    /// Rows may be taken back. A sum of floats is then exact, so it doesn't depend on their order.
    pub retracts: bool,
    pub separator: Value,
}

impl Call {
    #[inline]
    pub fn argument<'a>(&self, row: &'a [Value]) -> &'a Value {
        self.column.map_or(&Value::Int(1), |column| &row[column])
    }

    /// Returns `true` if its accumulator has [counts](Accumulator::counts).
    pub fn keeps_counts(&self) -> bool {
        self.is_distinct || self.retracts && self.function.chooses()
    }

    pub fn create(&self) -> Accumulator {
        let plain = match self.function {
            Aggregate::Count => Accumulator::Count(0),
            function if function.chooses() && self.retracts => Accumulator::Sorted(BTreeMap::new()),
            function if function.chooses() => Accumulator::Single(Value::Null),
            function if function.gathers() => Accumulator::Texts(Gathered::default()),
            _ if self.argument_type.is_floating() && self.retracts => {
                Accumulator::ExactFloats(Box::default())
            }
            _ if self.argument_type.is_floating() => {
                Accumulator::Floats { count: 0, sum: 0.0, squares: 0.0 }
            }
            Aggregate::Spread { .. } => Accumulator::Texts(wide_sums::empty().into()),
            _ => Accumulator::Exact { count: 0, sum: 0 },
        };
        // Repeated values change no minimum or maximum, and only one map of an accumulator has pages.
        if self.is_distinct && !matches!(plain, Accumulator::Sorted(_)) {
            Accumulator::Distinct(Box::new((BTreeMap::new(), plain)))
        } else {
            plain
        }
    }

    /// Adds a value with the `weight` 1, or takes it back with -1.
    #[inline(always)]
    pub fn add(&self, accumulator: &mut Accumulator, value: &Value, weight: i64) {
        // Counts and sums of integers are most of all calls, and need no call of a function.
        match (&mut *accumulator, value) {
            (Accumulator::Count(count), Value::Int(_)) => *count += weight,
            (Accumulator::Exact { .. }, Value::Int(number)) => {
                add_exact(accumulator, weight, i128::from(*number) * i128::from(weight))
            }
            (_, Value::Null) => {}
            _ => self.add_any(accumulator, value, weight),
        }
    }

    fn add_any(&self, accumulator: &mut Accumulator, value: &Value, weight: i64) {
        match accumulator {
            _ if value.is_unknown() => *accumulator = Accumulator::Absent,
            Accumulator::Absent | Accumulator::Overflow => {}
            Accumulator::Count(count) => *count += weight,
            Accumulator::Exact { .. } => {
                add_exact(accumulator, weight, value.digits() * i128::from(weight))
            }
            Accumulator::Floats { .. } => {
                add_floats(accumulator, weight, value.float() * weight as f64, 0.0)
            }
            Accumulator::ExactFloats(floats) => {
                floats.add(value.float(), weight, matches!(self.function, Aggregate::Spread { .. }))
            }
            Accumulator::Single(known) => {
                let replaces = match self.function {
                    Aggregate::Min => value < known,
                    Aggregate::Max => value > known,
                    other => other == Aggregate::Last,
                };
                if replaces || known.is_null() {
                    *known = value.clone();
                }
            }
            Accumulator::Texts(sums) if !self.function.gathers() => {
                wide_sums::add(sums.as_list(), value.digits(), weight)
            }
            Accumulator::Texts(pairs) if self.function == Aggregate::Collect => {
                pairs.count(value, weight)
            }
            Accumulator::Texts(values) => gather(values.as_list(), value, weight),
            Accumulator::Sorted(counts) => _ = tally(counts, value, weight),
            Accumulator::Distinct(distinct) => {
                let (counts, inner) = &mut **distinct;
                if tally(counts, value, weight) {
                    self.add(inner, value, weight.signum());
                }
            }
        }
    }

    fn follows_arrivals(&self) -> bool {
        self.retracts && matches!(self.function, Aggregate::First | Aggregate::Last)
    }

    /// Adds a value to an accumulator whose counts may continue in `tail`.
    #[inline]
    pub fn add_paged(
        &self,
        accumulator: &mut Accumulator,
        mut tail: Tree<'_, Value, Value, i64>,
        value: &Value,
        weight: i64,
    ) -> Result {
        tail.count_new(value);
        let counts = accumulator.counts().map(|head| PagedMap::new(head, tail));
        let counts = counts.filter(|_| !value.is_missing());
        let Some(mut counts) =
            counts.filter(|counts| !counts.fits_head() || self.follows_arrivals())
        else {
            self.add(accumulator, value, weight);
            return Ok(());
        };

        if self.follows_arrivals() {
            let mut arrivals =
                Arrivals { map: counts, prefers_newer: self.function == Aggregate::Last };
            return if weight > 0 { arrivals.add(value) } else { arrivals.take_back(value) };
        }

        let has_come_or_gone = counts.edit(value.clone(), |found| match found {
            None if weight < 0 => (Edit::Keep, false),
            None => (Edit::Insert(weight), true),
            Some(count) if *count + weight <= 0 => (Edit::Remove, true),
            Some(count) => {
                *count += weight;
                (Edit::Keep, false)
            }
        })?;

        if has_come_or_gone && let Accumulator::Distinct(distinct) = accumulator {
            self.add(&mut distinct.1, value, weight);
        }
        Ok(())
    }

    /// Adds the accumulator of later rows.
    pub fn merge(&self, into: &mut Accumulator, other: &Accumulator) {
        match (&mut *into, other) {
            (Accumulator::Absent, _) => {}
            (_, Accumulator::Absent | Accumulator::Overflow) => *into = other.clone(),
            (_, Accumulator::Count(count)) => self.add(into, &Value::Int(1), *count),
            (_, Accumulator::Exact { count, sum }) => add_exact(into, *count, *sum),
            (_, Accumulator::Floats { count, sum, squares }) => {
                add_floats(into, *count, *sum, *squares)
            }
            (_, Accumulator::ExactFloats(floats)) => {
                let (count, sum) = floats.count_and_sum();
                add_floats(into, count, sum, floats.spread());
                for (number, count) in floats.outliers() {
                    add_floats(into, count, number * count as f64, 0.0);
                }
            }
            (_, Accumulator::Single(value)) => self.add(into, value, 1),
            (_, Accumulator::Texts(sums)) if !self.function.gathers() => {
                widen(into);
                if let Accumulator::Texts(into) = into {
                    wide_sums::merge(into.as_list(), sums.iter());
                }
            }
            (_, Accumulator::Texts(pairs)) if self.function == Aggregate::Collect => pairs
                .iter()
                .map(Value::items)
                .for_each(|pair| self.add(into, &pair[0], pair[1].int())),
            (_, Accumulator::Texts(texts)) => texts.iter().for_each(|text| self.add(into, text, 1)),
            (_, Accumulator::Sorted(counts)) => {
                counts.iter().for_each(|(value, count)| self.add(into, value, *count))
            }
            (_, Accumulator::Distinct(distinct)) => {
                distinct.0.iter().for_each(|(value, count)| self.add(into, value, *count))
            }
        }
    }

    /// Returns the result. One that doesn't fit its type is a decimal, which the next `Calc` refuses.
    #[inline(always)]
    pub fn result(&self, accumulator: &Accumulator) -> Value {
        match accumulator.distinct().map_or(accumulator, |(_, inner)| inner) {
            Accumulator::Count(count) => Value::Int(*count),
            other => self.any_result(other),
        }
    }

    fn any_result(&self, accumulator: &Accumulator) -> Value {
        match accumulator {
            Accumulator::Absent => Value::Unknown,
            Accumulator::Exact { count: 0, .. } | Accumulator::Floats { count: 0, .. } => {
                Value::Null
            }
            Accumulator::ExactFloats(_) => {
                let mut rounded = Accumulator::Floats { count: 0, sum: 0.0, squares: 0.0 };
                self.merge(&mut rounded, accumulator);
                self.result(&rounded)
            }
            Accumulator::Count(count) => Value::Int(*count),
            Accumulator::Exact { count, sum } => self.exact_result(*count, *sum),
            Accumulator::Overflow => Value::decimal(i128::MAX),
            Accumulator::Floats { count, sum, squares } => {
                self.float_result(*count as f64, *sum, *squares)
            }
            Accumulator::Single(value) => value.clone(),
            Accumulator::Texts(sums) if !self.function.gathers() => {
                wide_sums::result(self, sums.iter())
            }
            Accumulator::Texts(values) => self.gathered_result(values),
            Accumulator::Sorted(head) if self.follows_arrivals() => arrivals::result(head),
            Accumulator::Sorted(counts) if self.function == Aggregate::Min => {
                counts.keys().next().cloned().into()
            }
            Accumulator::Sorted(counts) => counts.keys().next_back().cloned().into(),
            Accumulator::Distinct(distinct) => self.result(&distinct.1),
        }
    }

    fn gathered_result(&self, values: &Gathered) -> Value {
        match self.function {
            Aggregate::Collect => Value::list(values.iter().cloned()),
            _ if values.iter().next().is_none() => Value::Null,
            // Each is in a row of its own, so that a `NULL` counts.
            Aggregate::Array => Value::list(values.iter().map(|row| row.items()[0].clone())),
            _ => values
                .iter()
                .map(Value::text)
                .collect::<Vec<_>>()
                .join(self.separator.text())
                .into(),
        }
    }

    fn exact_result(&self, count: i64, sum: i128) -> Value {
        match (self.function, &self.result_type) {
            (Aggregate::Sum, DataType::Decimal128(..)) => Value::decimal(sum),
            (Aggregate::Sum, _) => {
                i64::try_from(sum).map_or_else(|_| Value::decimal(sum), Value::Int)
            }
            (_, DataType::Decimal128(_, scale)) => {
                let sum = decimal::shift(
                    i256::from_i128(sum),
                    i32::from(*scale) - Digits::of(&self.argument_type).scale,
                );
                Value::decimal(
                    sum.and_then(|sum| decimal::divide(sum, count.into())?.to_i128())
                        .unwrap_or(i128::MAX),
                )
            }
            // As in Flink, the average of integers is one.
            _ => Value::Int((sum / i128::from(count)) as i64),
        }
    }

    fn float_result(&self, count: f64, sum: f64, squares: f64) -> Value {
        let result = match self.function {
            Aggregate::Spread { is_sample: true, .. } if count == 1.0 => return Value::Null,
            Aggregate::Spread { is_sample, is_root } => {
                let variance = squares.abs() / (count - f64::from(is_sample));
                if is_root { variance.sqrt() } else { variance }
            }
            Aggregate::Average => sum / count,
            _ => sum,
        };
        cast::cast(&result.into(), &DataType::Float64, &self.result_type).unwrap_or_default()
    }
}

/// The result has all these values, so pages would save nothing.
fn gather(values: &mut Vec<Value>, value: &Value, weight: i64) {
    if weight > 0 {
        values.push(value.clone());
    } else if let Some(index) = values.iter().position(|known| known == value) {
        values.remove(index);
    }
}

#[inline]
fn add_exact(accumulator: &mut Accumulator, more: i64, added: i128) {
    if let Accumulator::Exact { count, sum } = accumulator
        && let Some(total) = sum.checked_add(added)
    {
        *count += more;
        *sum = total;
    } else {
        add_wide(accumulator, more, added);
    }
}

/// Continues a sum beyond 128 bits. It may fit again after further rows, or after some have left.
#[cold]
fn add_wide(accumulator: &mut Accumulator, more: i64, added: i128) {
    widen(accumulator);
    if let Accumulator::Texts(sums) = accumulator {
        wide_sums::merge(sums.as_list(), wide_sums::from_sum(more, added).iter());
    }
}

fn widen(accumulator: &mut Accumulator) {
    if let Accumulator::Exact { count, sum } = *accumulator {
        *accumulator = Accumulator::Texts(wide_sums::from_sum(count, sum).into());
    }
}

/// Combines the squares by Chan's formula, which stays exact for numbers with a large mean, and also takes rows back.
fn add_floats(accumulator: &mut Accumulator, more: i64, added: f64, more_squares: f64) {
    let Accumulator::Floats { count, sum, squares } = accumulator else { return };
    if *count + more == 0 {
        // Rounding errors leave with the last row.
        *accumulator = Accumulator::Floats { count: 0, sum: 0.0, squares: 0.0 };
        return;
    }

    if *count != 0 && more != 0 {
        let old = *count as f64;
        let new = more as f64;
        *squares += (added / new - *sum / old).powi(2) * old * new / (old + new);
    }
    *count += more;
    *sum += added;
    *squares += more_squares;
}

/// Changes the count of a value. Returns `true` if the value has come or gone.
pub(super) fn tally(counts: &mut BTreeMap<Value, i64>, value: &Value, weight: i64) -> bool {
    match counts.entry(value.clone()) {
        Entry::Vacant(_) if weight < 0 => return false,
        Entry::Vacant(entry) => _ = entry.insert(weight),
        Entry::Occupied(entry) if entry.get() + weight <= 0 => _ = entry.remove(),
        Entry::Occupied(entry) => {
            *entry.into_mut() += weight;
            return false;
        }
    }
    true
}
