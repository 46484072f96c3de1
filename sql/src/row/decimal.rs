//! Exact numbers, with Flink's scales and its rounding: a half goes away from zero.

use super::{Value, ValueResult, types};
use arrow::datatypes::{DataType, i256};

pub const MAX_DIGITS: i32 = 38;
/// A quotient has at least so many digits after the point, and a result that is too long keeps them.
pub const MIN_SCALE: i32 = 6;

/// The number of digits before and after the point.
#[derive(Clone, Copy)]
pub struct Digits {
    pub whole: i32,
    pub scale: i32,
}

impl Digits {
    pub fn of(exact: &DataType) -> Self {
        let (precision, scale) = match exact {
            DataType::Decimal128(precision, scale) => (i32::from(*precision), i32::from(*scale)),
            DataType::Int8 => (3, 0),
            DataType::Int16 => (5, 0),
            DataType::Int32 => (10, 0),
            _ => (19, 0),
        };
        Digits { whole: precision - scale, scale }
    }

    /// Returns the type with these digits. If they are too many, those after the point give way.
    pub fn to_type(self) -> DataType {
        let scale = self.scale.min((MAX_DIGITS - self.whole).max(MIN_SCALE));
        DataType::Decimal128((self.whole + scale).clamp(1, MAX_DIGITS) as u8, scale as i8)
    }
}

pub fn common(one: &DataType, other: &DataType) -> DataType {
    let [one, other] = [one, other].map(Digits::of);
    let scale = one.scale.max(other.scale);
    Digits { whole: one.whole.max(other.whole).min(MAX_DIGITS - scale), scale }.to_type()
}

pub fn wide(value: &Value) -> i256 {
    i256::from_i128(value.digits())
}

pub fn power_of_ten(exponent: u32) -> Option<i256> {
    10_i128
        .checked_pow(exponent)
        .map(i256::from_i128)
        .or_else(|| i256::from(10).checked_pow(exponent))
}

pub fn divide(dividend: i256, divisor: i256) -> Option<i256> {
    let half = divisor.checked_abs()? >> 1_u8;
    dividend.checked_add(half * dividend.signum())?.checked_div(divisor)
}

/// Adds places after the point, or rounds some away.
#[inline]
pub fn shift(digits: i256, places: i32) -> Option<i256> {
    if places == 0 {
        return Some(digits);
    }
    match (places, power_of_ten(places.unsigned_abs())) {
        (1.., factor) => digits.checked_mul(factor?),
        (_, Some(divisor)) => divide(digits, divisor),
        (_, None) => Some(i256::ZERO),
    }
}

/// Returns the value of an integer or decimal type with these digits. `None` stands for too many of them.
pub fn fit(digits: Option<i128>, exact: &DataType) -> ValueResult {
    let value = digits.and_then(|digits| match exact {
        DataType::Decimal128(precision, _) => (digits.unsigned_abs()
            < 10_u128.pow((*precision).into()))
        .then(|| Value::decimal(digits)),
        DataType::Int8 => i8::try_from(digits).ok().map(|number| Value::Int(number.into())),
        DataType::Int16 => i16::try_from(digits).ok().map(|number| Value::Int(number.into())),
        DataType::Int32 => i32::try_from(digits).ok().map(|number| Value::Int(number.into())),
        _ => i64::try_from(digits).ok().map(Value::Int),
    });
    value.ok_or_else(|| overflow(exact))
}

#[cold]
pub fn overflow(exact: &DataType) -> String {
    format!("overflow: the number is too large for {}", types::name(exact))
}

/// Reads a number such as `-12.5` or `1e3`, and returns its digits at a scale.
pub fn parse(text: &str, scale: i32) -> Option<i128> {
    let (number, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let unsigned = number.strip_prefix(['-', '+']).unwrap_or(number);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let all = whole.bytes().chain(fraction.bytes());
    if all.clone().next().is_none() || !all.clone().all(|byte| byte.is_ascii_digit()) {
        return None;
    }

    let kept = whole.len() as i64 + i64::from(exponent.parse::<i16>().ok()?) + i64::from(scale);
    let Ok(kept) = usize::try_from(kept) else { return Some(0) };
    let mut digits = all.map(|byte| i128::from(byte - b'0')).chain(std::iter::repeat(0));
    let truncated = digits
        .by_ref()
        .take(kept)
        .try_fold(0_i128, |sum, digit| sum.checked_mul(10)?.checked_add(digit))?;

    let rounded = truncated.checked_add((digits.next() >= Some(5)).into())?;
    Some(if number.starts_with('-') { -rounded } else { rounded })
}

pub fn show(digits: i128, scale: i32) -> String {
    let places = scale as usize;
    let mut text = format!("{digits:0width$}", width = places + 1 + usize::from(digits < 0));
    if places > 0 {
        text.insert(text.len() - places, '.');
    }
    text
}
