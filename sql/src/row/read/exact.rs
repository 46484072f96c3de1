//! Notices the values of a file that their column would round.

use crate::row::layout::{Column, Exactness};
use crate::row::time::{self, DAY_MICROS};
use crate::row::{ValueResult, text, types};
use arrow::datatypes::DataType;

/// Fails if a column has no room for all digits of a text.
pub(super) fn check_text(text: &str, column: &Column, exactness: Exactness) -> ValueResult<()> {
    let data_type = &column.data_type;
    let is_cut = match data_type {
        _ if exactness == Exactness::Rounding => false,
        DataType::Decimal128(..) | DataType::Date32 => is_rounded(text, data_type),
        _ if exactness == Exactness::Declared => false,
        DataType::Timestamp(..) | DataType::Time32(_) => is_rounded(text, data_type),
        DataType::Float32 => !prints_as(text.parse::<f32>().unwrap_or_default(), text),
        DataType::Float64 => !prints_as(text.parse::<f64>().unwrap_or_default(), text),
        other => other.is_integer() && text::is_code(text),
    };

    if is_cut && [types::TIME, types::FINE_TIMESTAMP].contains(data_type) {
        warn_of_finest_type(text, column);
    } else if is_cut {
        return Err(too_fine(text, data_type));
    }
    Ok(())
}

/// Returns `true` for a decimal or a time with more digits than its type.
pub(super) fn is_rounded(text: &str, data_type: &DataType) -> bool {
    match data_type {
        DataType::Decimal128(_, scale) => places(text) > i64::from(*scale),
        DataType::Date32 => has_time_of_day(text),
        DataType::Timestamp(..) | DataType::Time32(_) => {
            places(text) > 6 - i64::from(time::resolution(data_type).ilog10())
        }
        _ => false,
    }
}

/// Returns `true` for a time that is not midnight. A plain date is not parsed for that.
pub(super) fn has_time_of_day(text: &str) -> bool {
    text.len() > "2026-03-01".len()
        && time::parse_leniently(text).is_some_and(|at| at % DAY_MICROS != 0)
}

/// Fails if a sampled column would round an integer, or give it another meaning.
pub(super) fn check_integer(number: i64, data_type: &DataType) -> ValueResult<()> {
    let kept = match data_type {
        DataType::Float32 => number as f32 as i128,
        DataType::Float64 => number as f64 as i128,
        other if other.is_temporal() || *other == DataType::Boolean => {
            return Err(text::invalid(&number.to_string(), other));
        }
        _ => return Ok(()),
    };
    if kept == number.into() { Ok(()) } else { Err(too_fine(&number.to_string(), data_type)) }
}

fn prints_as(float: impl ToString, decimal: &str) -> bool {
    let has_fraction = decimal.contains('.');
    float.to_string()
        == if has_fraction { decimal.trim_end_matches('0').trim_end_matches('.') } else { decimal }
}

/// Returns `true` if a `FLOAT` has exactly this value.
pub(super) fn is_single(number: f64) -> bool {
    f64::from(number as f32) == number || number.is_nan()
}

/// Returns the text of a float for a decimal with this scale. A `FLOAT` of 0.1 arrives as 0.10000000149.
pub(super) fn text_of_float(number: f64, scale: i8) -> String {
    let text = format!("{number:?}");
    if is_single(number) && places(&text) > scale.into() {
        format!("{:?}", number as f32)
    } else {
        text
    }
}

pub(super) fn too_fine(text: &str, data_type: &DataType) -> String {
    format!(
        "'{:.60}' would lose digits as {}; declare a type that holds it",
        text::printable(text),
        types::name(data_type)
    )
}

/// Returns the place after the point of the last digit that isn't 0.
fn places(text: &str) -> i64 {
    let (number, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (_, rest) = number.split_once('.').unwrap_or_default();
    let fraction =
        rest.split(|character: char| !character.is_ascii_digit()).next().unwrap_or_default();
    fraction.trim_end_matches('0').len() as i64 - i64::from(exponent.parse::<i32>().unwrap_or(0))
}

/// SQL has no finer time to declare, and a refusal would shut out most files of pandas.
#[cold]
fn warn_of_finest_type(text: &str, column: &Column) {
    column.warning.call_once(|| {
        tracing::warn!(
            "times such as {:.60} in '{}' lose their last digits as {}; to keep them, declare a STRING with CREATE TABLE",
            text::printable(text),
            text::printable(&column.name),
            types::name(&column.data_type)
        );
    });
}
