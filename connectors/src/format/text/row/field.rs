//! Deserializes one field of text.

use super::super::infer::{Guess, read_bool};
use super::super::notation::Numbers;
use super::super::row_error::{RowError, shorten};
use super::Row;
use crate::kit::late_type::FRACTION_NAME;
use crate::mapping::is_type;
use crate::mapping::numbers::{Scale, has_overflowed, without_zero_fraction};
use crate::mapping::times::{check_millis, is_timestamp, parse_millis};
use serde::de::{DeserializeSeed, Deserializer, EnumAccess, Error, VariantAccess, Visitor};
use serde::forward_to_deserialize_any;
use std::fmt::Display;
use std::str::FromStr;

/// One field, or the name of a column.
#[derive(Clone, Copy)]
pub(super) struct Field<'r, 'a> {
    pub text: &'a str,
    pub column: u32,
    pub row: &'r Row<'a>,
}

/// The column number of a [`Field`] that is a name and no value.
pub(super) const NAME: u32 = u32::MAX;

/// Implements methods that parse a field.
macro_rules! parsed {
    ($parse:ident: $($method:ident $visit:ident),*) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, RowError> {
            visitor.$visit(self.$parse()?)
        }
    )*};
}

impl Field<'_, '_> {
    /// Parses an integer. Bare digits mean the same in each notation.
    #[inline]
    fn integer<T: FromStr<Err: Display>>(self) -> Result<T, RowError> {
        self.row.asked.has_number.set(true);
        self.text.parse().or_else(|_| self.number(|text| without_zero_fraction(text).parse()))
    }

    #[inline]
    fn float<T: FromStr<Err: Display> + Into<f64> + Copy>(self) -> Result<T, RowError> {
        self.row.asked.has_number.set(true);
        let number: T = match self.text.parse() {
            Ok(number) if self.row.notation.numbers.is_plain() => number,
            _ => self.number(str::parse)?,
        };

        self.row.notation.check_point(self.text);
        if has_overflowed(self.text, number.into()) {
            return Err(self.unreadable(&format_args!(
                "it is too large for an {}",
                std::any::type_name::<T>()
            )));
        }
        Ok(number)
    }

    /// Parses a number in the notation of the file, which may have spaces around it.
    #[inline(never)]
    fn number<T, E: Display>(self, parse: fn(&str) -> Result<T, E>) -> Result<T, RowError> {
        let field = self.text.trim();
        let reason = match self.row.notation.numbers.translate(field).map(|number| parse(&number)) {
            Some(Ok(number)) => return Ok(number),
            Some(Err(error)) => error.to_string(),
            None => "it does not fit .decimal_comma(..) and .thousands_separator(..)".to_owned(),
        };

        let advice = Numbers::advice(field, |number| parse(number).is_ok());
        Err(self.unreadable(&format_args!("{reason}{advice}")))
    }

    fn character(self) -> Result<char, RowError> {
        self.text
            .parse()
            .or_else(|error| self.text.trim().parse().map_err(|_| self.unreadable(&error)))
    }

    /// Parses a `bool` as spreadsheets, PostgreSQL and Python write it.
    #[cold]
    fn parse_bool(self) -> Result<bool, RowError> {
        read_bool(self.text.trim())
            .ok_or_else(|| self.unreadable(&"expected 'true' or 'false', in upper or lower case"))
    }

    #[cold]
    fn unreadable(self, error: &dyn Display) -> RowError {
        RowError::custom(format_args!("'{}': {error}", shorten(self.text)))
    }
}

impl<'de> Deserializer<'de> for Field<'_, 'de> {
    type Error = RowError;

    parsed!(integer: deserialize_i8 visit_i8, deserialize_i16 visit_i16, deserialize_i32 visit_i32);
    parsed!(integer: deserialize_u8 visit_u8, deserialize_u16 visit_u16, deserialize_u32 visit_u32);
    parsed!(integer: deserialize_u64 visit_u64, deserialize_i128 visit_i128, deserialize_u128 visit_u128);
    parsed!(float: deserialize_f32 visit_f32, deserialize_f64 visit_f64);
    parsed!(character: deserialize_char visit_char);

    #[inline]
    fn deserialize_i64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, RowError> {
        if is_timestamp::<V::Value>() && self.text.contains(':') {
            return visitor.visit_i64(parse_millis(self.text.trim()).map_err(RowError::custom)?);
        }

        let number = self.integer()?;
        check_millis::<V::Value>(number);
        visitor.visit_i64(number)
    }

    #[inline]
    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, RowError> {
        visitor.visit_bool(match self.text {
            "true" => true,
            "false" => false,
            _ => self.parse_bool()?,
        })
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, RowError> {
        // The name of a column is always text: `NAME` is beyond all columns.
        let Some(column) = self.row.inferred.get(self.column as usize) else {
            return visitor.visit_borrowed_str(self.text);
        };

        self.row.asked.infers.set(true);
        match self.row.guess(self.column, column.shown(self.row.content(self.column))) {
            Guess::Null => visitor.visit_unit(),
            Guess::Bool(value) => visitor.visit_bool(value),
            Guess::Unsigned(number) => visitor.visit_u64(number),
            Guess::Signed(number) => visitor.visit_i64(number),
            Guess::Float(number) => {
                self.row.notation.check_point(self.text);
                visitor.visit_f64(number)
            }
            Guess::Text => visitor.visit_borrowed_str(self.row.shown_text(self.column)),
        }
    }

    #[inline]
    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, RowError> {
        visitor.visit_borrowed_str(self.text)
    }

    #[inline]
    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, RowError> {
        visitor.visit_borrowed_str(self.text)
    }

    #[inline]
    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, RowError> {
        visitor.visit_borrowed_str(self.text)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, RowError> {
        visitor.visit_borrowed_bytes(self.text.as_bytes())
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, RowError> {
        visitor.visit_borrowed_bytes(self.text.as_bytes())
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, RowError> {
        // PostgreSQL and R put a text in quotes if it only looks like a missing value.
        let is_null = if is_type::<V::Value, Option<String>>() {
            self.row.is_bare_null(self.column)
        } else {
            self.row.notation.is_null(self.text)
        };

        if self.text.is_empty() || is_null {
            return visitor.visit_none();
        }
        visitor.visit_some(self).map_err(|mut error| {
            error.message.extend(self.row.notation.null_advice(self.text));
            error
        })
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, RowError> {
        if name == FRACTION_NAME {
            self.row.notation.check_point(self.text);
        }
        if let Some(scale) = Scale::of_newtype(name)
            && self
                .row
                .notation
                .numbers
                .translate(self.text)
                .is_some_and(|number| number.contains('.'))
        {
            scale.expect_plain().map_err(RowError::custom)?;
        }
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, RowError> {
        visitor.visit_enum(self)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, RowError> {
        visitor.visit_unit()
    }

    forward_to_deserialize_any! { unit unit_struct seq tuple tuple_struct map struct }
}

impl<'de> EnumAccess<'de> for Field<'_, 'de> {
    type Error = RowError;
    type Variant = UnitOnly;

    fn variant_seed<V: DeserializeSeed<'de>>(
        self,
        seed: V,
    ) -> Result<(V::Value, UnitOnly), RowError> {
        Ok((seed.deserialize(self)?, UnitOnly))
    }
}

/// The contents of a variant: none, as a field can only name it.
pub(super) struct UnitOnly;

impl UnitOnly {
    fn unsupported<V>() -> Result<V, RowError> {
        Err(RowError::custom("a variant with contents can't be read from one field"))
    }
}

impl<'de> VariantAccess<'de> for UnitOnly {
    type Error = RowError;

    fn unit_variant(self) -> Result<(), RowError> {
        Ok(())
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, _: T) -> Result<T::Value, RowError> {
        UnitOnly::unsupported()
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, _: V) -> Result<V::Value, RowError> {
        UnitOnly::unsupported()
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        _: &'static [&'static str],
        _: V,
    ) -> Result<V::Value, RowError> {
        UnitOnly::unsupported()
    }
}
