//! Rows as the columns that a file has stored, before anybody has paid for their single values.

use super::arrays::{from_array, to_array};
use super::layout::{Exactness, Layout, TableRow};
use super::time::{self, DAY_MICROS};
use super::{Row, Value};
use arrow::array::{ArrayRef, AsArray, BooleanArray, Int64Array, new_null_array};
use arrow::compute::{FilterBuilder, cast};
use arrow::datatypes::{DataType, Date32Type, Decimal128Type, Int64Type, TimeUnit};
use std::sync::Arc;
use tidegate_connectors::files::Columns;

/// The last day of 9999 is beyond the instants that the connectors can read.
const USUAL_MICROS: std::ops::Range<i64> = time::RANGE.start..time::RANGE.end - 2 * DAY_MICROS;

/// The rows whose values are made together. The allocator serves only so many from its cache.
const ROWS_AT_ONCE: usize = 128;

/// Some rows, with an array for each of their columns.
#[derive(Clone)]
pub struct Batch {
    pub rows: usize,
    /// Text may be a dictionary, if [`Summarize`](crate::tables::columns::Summarize) groups by it.
    pub columns: Vec<ArrayRef>,
}

impl Batch {
    /// Returns the rows of a file; `None` if a value needs a conversion or a check that only single rows get.
    pub fn of_file(layout: &Layout, file: &Columns<'_>) -> Option<Self> {
        Batch::converted(layout, file, layout.rules.exactness, |_| None)
    }

    /// Does the same, but puts `NULL` into such columns.
    pub fn of_bounds(layout: &Layout, bounds: &Columns<'_>) -> Option<Self> {
        Batch::converted(layout, bounds, Exactness::Rounding, |data_type| {
            Some(new_null_array(data_type, bounds.rows))
        })
    }

    fn converted(
        layout: &Layout,
        file: &Columns<'_>,
        exactness: Exactness,
        replacement: impl Fn(&DataType) -> Option<ArrayRef>,
    ) -> Option<Self> {
        let constants = file.constants::<TableRow>()?.values;
        let mut columns = vec![None; layout.width];

        for column in &layout.columns {
            let Some(index) = column.index else { continue };
            let data_type = &column.data_type;
            columns[index] = match file.fields.iter().find(|(name, _)| *name == column.name) {
                Some((_, stored)) => stored
                    .as_ref()
                    .and_then(|stored| conform(stored, data_type, exactness))
                    .or_else(|| replacement(data_type)),
                None => Some(to_array(&vec![&constants[index]; file.rows], data_type)),
            };
        }
        Some(Batch { rows: file.rows, columns: columns.into_iter().collect::<Option<_>>()? })
    }

    /// Returns the rows for which a mask is true.
    pub fn filter(&self, mask: &BooleanArray) -> Option<Self> {
        let filter = FilterBuilder::new(mask).optimize().build();
        let columns = self.columns.iter().map(|column| filter.filter(column).ok());
        Some(Batch { rows: filter.count(), columns: columns.collect::<Option<_>>()? })
    }

    /// Iterates over its rows. Columns with the same array share their values, because state may keep both.
    pub fn to_rows(&self) -> impl Iterator<Item = Row> {
        let original_of = |column| self.columns.iter().position(|known| Arc::ptr_eq(known, column));
        let originals: Vec<_> = self.columns.iter().filter_map(original_of).collect();

        (0..self.rows).step_by(ROWS_AT_ONCE).flat_map(move |start| {
            let count = ROWS_AT_ONCE.min(self.rows - start);
            let mut columns: Vec<Vec<Value>> = Vec::with_capacity(self.columns.len());
            for (column, original) in self.columns.iter().zip(&originals) {
                let copy = columns.get(*original).cloned();
                columns.push(copy.unwrap_or_else(|| from_array(&column.slice(start, count))));
            }

            (0..count).map(move |row| {
                columns.iter_mut().map(|values| std::mem::take(&mut values[row])).collect()
            })
        })
    }
}

/// Gives an array the type of its column, if all values come out as they would one by one.
fn conform(stored: &ArrayRef, wanted: &DataType, exactness: Exactness) -> Option<ArrayRef> {
    use DataType::{Binary, Boolean, Date32, Decimal128, Dictionary, Timestamp, Utf8};

    let fits = match (stored.data_type(), wanted) {
        (Timestamp(from, _), Timestamp(to, None)) => {
            return conform_times(stored, *from, *to, exactness);
        }
        (from, to) if from != to && from.is_integer() && to.is_integer() => {
            // A number that is too large becomes null.
            return cast(stored, to).ok().filter(|cast| cast.null_count() == stored.null_count());
        }
        (Dictionary(..), Utf8) => true,
        (from, to) if from != to => false,
        (_, Decimal128(precision, _)) => {
            stored.as_primitive::<Decimal128Type>().validate_decimal_precision(*precision).is_ok()
        }
        (_, Date32) => stored
            .as_primitive::<Date32Type>()
            .iter()
            .flatten()
            .all(|days| USUAL_MICROS.contains(&i64::from(days).saturating_mul(DAY_MICROS))),
        (_, other) => other.is_numeric() || matches!(other, Binary | Boolean | Utf8),
    };
    fits.then(|| stored.clone())
}

fn conform_times(
    stored: &ArrayRef,
    from: TimeUnit,
    to: TimeUnit,
    exactness: Exactness,
) -> Option<ArrayRef> {
    let wanted = DataType::Timestamp(to, None);
    let factor = (nanos_in(from) / nanos_in(to)).max(1);
    let divisor = (nanos_in(to) / nanos_in(from)).max(1);
    let micros_per_unit = time::resolution(&wanted);

    let counts = cast(stored, &DataType::Int64).ok()?;
    let converted: Int64Array = counts.as_primitive::<Int64Type>().unary_opt(|count| {
        if divisor > 1 && exactness == Exactness::Sampled && count % divisor != 0 {
            return None;
        }
        let count =
            if divisor > 1 { count.div_euclid(divisor) } else { count.checked_mul(factor)? };
        USUAL_MICROS.contains(&count.checked_mul(micros_per_unit)?).then_some(count)
    });
    cast(&converted, &wanted).ok().filter(|times| times.null_count() == stored.null_count())
}

fn nanos_in(unit: TimeUnit) -> i64 {
    match unit {
        TimeUnit::Second => 1_000_000_000,
        TimeUnit::Millisecond => 1_000_000,
        TimeUnit::Microsecond => 1000,
        TimeUnit::Nanosecond => 1,
    }
}
