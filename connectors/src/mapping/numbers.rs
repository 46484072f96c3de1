//! Converts between integers, floats and their text. A number that its type can't hold is an error.

use super::is_type;
use super::misfit::Misfit;
use serde::de::{Error, Visitor};

/// The name of the newtype that marks an integer as the digits of a decimal, with a zero for each place after the point.
/// A name is all that serde passes on to a format.
const SCALED_NAME: &str = "$Unscaled.00000000000000000000000000000000000000";

/// The name without a number of places.
const UNSCALED_NAME: &str = "$Unscaled";

/// The meaning of an integer that is read from a decimal, or written as one.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) enum Scale {
    /// The number itself.
    #[default]
    Plain,
    /// Its digits without the point, with as many places as the schema has.
    OfSchema,
    /// Its digits without the point, with this many places.
    Places(u8),
}

impl Scale {
    pub const fn newtype_name(places: Option<u8>) -> &'static str {
        match places {
            None => UNSCALED_NAME,
            Some(places) => SCALED_NAME.split_at(UNSCALED_NAME.len() + 1 + places as usize).0,
        }
    }

    /// Returns the scale that a newtype asks for; `None` for the newtypes of users.
    #[inline(always)]
    pub fn of_newtype(name: &str) -> Option<Self> {
        let places = name.strip_prefix(UNSCALED_NAME)?.strip_prefix('.');
        Some(places.map_or(Scale::OfSchema, |zeros| Scale::Places(zeros.len() as u8)))
    }

    /// Fails unless the integer is the number itself. A float of 12.0 may mean 12 cents or 1200.
    pub fn expect_plain(self) -> Result<(), Misfit> {
        match self {
            Scale::Plain => Ok(()),
            _ => Err(Misfit::mismatch(
                "an unscaled integer needs a decimal or an integer, not a float; use an f64",
            )),
        }
    }
}

/// Returns `3` for `3.0`, as pandas writes the integers of a column with gaps. Other text stays as it is, and so does
/// `1.000`, which means a thousand in many countries.
pub fn without_zero_fraction(text: &str) -> &str {
    let is_zero = |fraction: &str| {
        !matches!(fraction.len(), 0 | 3) && fraction.bytes().all(|digit| digit == b'0')
    };
    match text.split_once('.') {
        Some((whole, fraction)) if is_zero(fraction) => whole,
        _ => text,
    }
}

/// Returns the integer that equals a float.
pub(crate) fn whole(number: f64) -> Result<i128, Misfit> {
    if number.fract() != 0.0 || number.abs() >= 1e38 {
        return Err(Misfit::value(format_args!("expected an integer, found {number:?}")));
    }
    Ok(number as i128)
}

/// Rounds a float to 32 bits. Fails if it would become infinite.
#[inline(always)]
pub fn narrow<E: Error>(number: f64) -> Result<f32, E> {
    let narrow = number as f32;
    if narrow.is_infinite() && number.is_finite() {
        return Err(E::custom(format_args!("{number:e} is too large for a float of 32 bits")));
    }
    Ok(narrow)
}

/// Returns `true` if a text has been parsed as an infinite float, although it has digits.
#[inline]
pub fn has_overflowed(text: &str, parsed: f64) -> bool {
    parsed.is_infinite() && text.contains(|c: char| c.is_ascii_digit())
}

/// Parses digits as a float. Fails if they would become infinite.
pub(crate) fn parse_finite(digits: &str) -> Result<f64, Misfit> {
    digits
        .parse()
        .ok()
        .filter(|number: &f64| number.is_finite())
        .ok_or_else(|| Misfit::value(format_args!("{digits:.40} is too large for a float")))
}

/// Returns the float for the text that [`visit_float`] gives to NaN and infinity.
pub(crate) fn parse_non_finite(text: &str) -> Option<f64> {
    match text {
        "NaN" => Some(f64::NAN),
        "inf" => Some(f64::INFINITY),
        "-inf" => Some(f64::NEG_INFINITY),
        _ => None,
    }
}

#[inline(always)]
pub(crate) fn visit_float<'de, V: Visitor<'de>, E: Error>(
    number: f64,
    visitor: V,
) -> Result<V::Value, E> {
    if is_type::<V::Value, f32>() {
        return visitor.visit_f32(narrow(number)?);
    }
    // A `serde_json::Value` would turn NaN and infinity into null.
    if is_type::<V::Value, serde_json::Value>() && !number.is_finite() {
        return visitor.visit_string(number.to_string());
    }
    visitor.visit_f64(number)
}

/// Visits a float of 32 bits. A finite one is not widened, which would change the digits that it prints.
#[inline(always)]
pub(crate) fn visit_narrow<'de, V: Visitor<'de>, E: Error>(
    number: f32,
    visitor: V,
) -> Result<V::Value, E> {
    if number.is_finite() {
        return visitor.visit_f32(number);
    }
    visit_float(number.into(), visitor)
}

/// Visits an integer with 64 bits if it fits, as most types accept no more.
pub(crate) fn visit_integer<'de, V: Visitor<'de>, E: Error>(
    number: i128,
    visitor: V,
) -> Result<V::Value, E> {
    match (i64::try_from(number), u64::try_from(number)) {
        (Ok(number), _) => visitor.visit_i64(number),
        (_, Ok(number)) => visitor.visit_u64(number),
        _ => visitor.visit_i128(number),
    }
}
