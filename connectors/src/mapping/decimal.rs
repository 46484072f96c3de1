//! Exact decimal numbers. Up to 38 digits, they need no allocation.

use super::misfit::{Misfit, Result};
use super::numbers::{Scale, parse_finite};
use super::short_text::ShortText;
use num_bigint::BigInt;
use std::fmt;

/// The most digits, and the largest scale. The time to convert a number grows with the square of its length.
pub(crate) const MAX_DIGITS: usize = 20_000;

/// The most bytes of a number in two's complement. Five bytes hold twelve digits.
const MAX_BYTES: usize = MAX_DIGITS * 5 / 12;

/// An integer, divided by 10 to the power of `scale`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Decimal {
    digits: Digits,
    scale: i32,
}

#[derive(Clone, Debug, PartialEq)]
enum Digits {
    Small(i128),
    Large(BigInt),
}

impl From<BigInt> for Digits {
    fn from(number: BigInt) -> Self {
        i128::try_from(&number).map_or(Digits::Large(number), Digits::Small)
    }
}

impl Digits {
    fn text(&self) -> ShortText {
        match self {
            Digits::Small(number) => ShortText::new(number),
            Digits::Large(number) => ShortText::Long(number.to_string()),
        }
    }

    /// Multiplies by a power of 10. Returns `None` if the result is not an integer.
    fn shift(self, places: i32) -> Option<Self> {
        if let (Digits::Small(number), Some(factor)) =
            (&self, 10_i128.checked_pow(places.unsigned_abs()))
        {
            if places < 0 {
                return (number % factor == 0).then_some(Digits::Small(number / factor));
            }
            if let Some(product) = number.checked_mul(factor) {
                return Some(Digits::Small(product));
            }
        }

        let number = match self {
            Digits::Small(number) => BigInt::from(number),
            Digits::Large(number) => number,
        };
        let factor = BigInt::from(10).pow(places.unsigned_abs());
        if places < 0 {
            return (&number % &factor == BigInt::ZERO).then(|| (number / factor).into());
        }
        Some((number * factor).into())
    }
}

impl Decimal {
    fn new(digits: Digits, scale: i64) -> Result<Self> {
        if scale.unsigned_abs() > MAX_DIGITS as u64 {
            return Err(too_many_digits(MAX_DIGITS));
        }
        Ok(Decimal { digits, scale: scale as i32 })
    }

    /// Reads digits as Java writes them: big-endian, in two's complement.
    pub fn of_bytes(bytes: &[u8], scale: i64) -> Result<Self> {
        let digits = if bytes.len() <= size_of::<i128>() {
            let sign = -i128::from(bytes.first().is_some_and(|first| *first >= 0x80));
            Digits::Small(bytes.iter().fold(sign, |number, byte| number << 8 | i128::from(*byte)))
        } else if bytes.len() <= MAX_BYTES {
            BigInt::from_signed_bytes_be(bytes).into()
        } else {
            return Err(too_many_digits(MAX_DIGITS));
        };
        Decimal::new(digits, scale)
    }

    /// Parses text such as `-12.30` or `1E+3`.
    pub fn parse(text: &str) -> Result<Self> {
        let invalid = || {
            Misfit::value(format_args!(
                "invalid decimal '{text:.40}': expected a number such as 12.30"
            ))
        };

        let (number, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let exponent: i32 = exponent.parse().map_err(|_| invalid())?;
        let (sign, number) = number.split_at(number.starts_with(['-', '+']).into());
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));

        if !whole.bytes().chain(fraction.bytes()).all(|digit| digit.is_ascii_digit()) {
            return Err(invalid());
        }
        if whole.len() + fraction.len() > MAX_DIGITS {
            return Err(too_many_digits(MAX_DIGITS));
        }

        let joined = ShortText::new(format_args!("{sign}{whole}{fraction}"));
        let digits = match joined.parse() {
            Ok(number) => Digits::Small(number),
            Err(_) => Digits::Large(joined.parse().map_err(|_| invalid())?),
        };
        Decimal::new(digits, fraction.len() as i64 - i64::from(exponent))
    }

    /// Takes the digits that a float prints. If the schema has a scale, they are rounded as in SQL: halves away from zero.
    pub fn of_float(number: impl fmt::LowerExp, schema_scale: Option<i32>) -> Result<Self> {
        let decimal = Decimal::parse(&ShortText::new(format_args!("{number:e}")))?;
        match (&decimal.digits, schema_scale) {
            (Digits::Small(digits), Some(scale)) if scale < decimal.scale => {
                let unit = 10_i128.saturating_pow(decimal.scale.abs_diff(scale));
                let rounded = (digits + digits.signum() * (unit / 2)) / unit;
                Decimal::new(Digits::Small(rounded), scale.into())
            }
            _ => Ok(decimal),
        }
    }

    pub fn of_integer(number: i128, scale: Scale, schema_scale: Option<i32>) -> Result<Self> {
        Decimal::new(Digits::Small(number), places(scale, schema_scale)?.into())
    }

    pub fn into_integer(self, scale: Scale, schema_scale: Option<i32>) -> Result<i128> {
        match self.with_scale(places(scale, schema_scale)?)?.digits {
            Digits::Small(number) => Ok(number),
            Digits::Large(_) => {
                Err(Misfit::value("the decimal is too large for an integer; use a String"))
            }
        }
    }

    pub fn to_float(&self) -> Result<f64> {
        parse_finite(&ShortText::new(format_args!("{}e{}", &*self.digits.text(), -self.scale)))
    }

    pub fn scale(&self) -> i32 {
        self.scale
    }

    /// Returns the same number with another scale. It never rounds.
    pub fn with_scale(self, scale: i32) -> Result<Self> {
        if scale == self.scale {
            return Ok(self);
        }
        if let Some(digits) = self.digits.clone().shift(scale - self.scale) {
            return Ok(Decimal { digits, scale });
        }

        let expected = match scale {
            0.. => format!("at most {scale} digits after the point"),
            _ => format!("a multiple of 1E+{}", -scale),
        };
        Err(Misfit::value(format_args!(
            "invalid decimal '{:.60}': expected {expected}",
            self.to_string()
        )))
    }

    /// Fails if the number has more digits than `precision`.
    pub fn check_precision(&self, precision: usize) -> Result<()> {
        let count = match &self.digits {
            Digits::Small(number) => {
                number.unsigned_abs().checked_ilog10().unwrap_or(0) as usize + 1
            }
            Digits::Large(number) => number.magnitude().to_string().len(),
        };
        if count > precision {
            return Err(too_many_digits(precision));
        }
        Ok(())
    }

    /// Calls `write` with the fewest bytes that [`Decimal::of_bytes`] reads as these digits. There is at least one.
    pub fn with_bytes<R>(&self, write: impl FnOnce(&[u8]) -> R) -> R {
        match &self.digits {
            Digits::Small(number) => {
                let sign_bits = (number ^ (number >> 127)).leading_zeros() as usize;
                write(&number.to_be_bytes()[(sign_bits - 1) / 8..])
            }
            Digits::Large(number) => write(&number.to_signed_bytes_be()),
        }
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.digits.text();
        let (sign, digits) = text.split_at(text.starts_with('-').into());
        let places = self.scale.unsigned_abs() as usize;

        if self.scale > 0 {
            let (whole, fraction) = digits.split_at(digits.len().saturating_sub(places));
            write!(f, "{sign}{whole:0>1}.{fraction:0>places$}")
        } else if digits == "0" {
            f.write_str(digits)
        } else {
            write!(f, "{sign}{digits}{:0>places$}", "")
        }
    }
}

/// Returns the places after the point that an integer includes. `schema_scale` is `None` if each value has its own scale.
fn places(scale: Scale, schema_scale: Option<i32>) -> Result<i32> {
    match (scale, schema_scale) {
        (Scale::Places(places), _) => Ok(places.into()),
        (Scale::OfSchema, Some(places)) => Ok(places),
        (Scale::OfSchema, None) => Err(Misfit::mismatch(
            r#"each value has its own scale; name one, as in #[serde(with = "format::unscaled::Places::<2>")]"#,
        )),
        (Scale::Plain, Some(places @ 1..)) => Err(Misfit::mismatch(format_args!(
            r#"an integer would lose the scale of the decimal; use a String, or #[serde(with = "format::unscaled::Places::<{places}>")]"#
        ))),
        (Scale::Plain, _) => Ok(0),
    }
}

#[cold]
fn too_many_digits(limit: usize) -> Misfit {
    Misfit::value(format_args!("the decimal has more than {limit} digits"))
}
