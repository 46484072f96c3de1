//! The ways in which a CSV file writes numbers and missing values.

use crate::kit::advice::{DECIMAL_COMMA, DECIMAL_COMMA_AND_THOUSANDS, DECIMAL_POINT, THOUSANDS};
use crate::mapping::names::warn_once;
use crate::mapping::short_text::ShortText;
use std::fmt::{self, Write};
use std::ops::Deref;
use std::sync::Once;

/// The texts that databases, R and spreadsheets write for a missing value, in lower case.
const USUAL_NULLS: [&str; 10] =
    ["null", "\\n", "na", "n/a", "#n/a", "nan", "none", "nil", "-", "?"];

const USUAL_THOUSANDS_SEPARATORS: [char; 7] =
    ['.', ',', ' ', '\'', '\u{2019}', '\u{a0}', '\u{202f}'];

#[derive(Clone, Debug, Default)]
pub(super) struct Notation {
    pub null_texts: Vec<String>,
    pub numbers: Numbers,
    /// `true` for a file with `;`, which spreadsheets write where a point separates thousands.
    pub doubts_points: bool,
}

impl Notation {
    #[inline]
    pub fn is_null(&self, field: &str) -> bool {
        self.null_texts.iter().any(|null| null == field.trim())
    }

    /// Warns if a field that is read as a float may mean a thousand times as much.
    #[inline]
    pub fn check_point(&self, field: &str) {
        static WARNING: Once = Once::new();
        const GROUPED: Numbers =
            Numbers { has_decimal_comma: true, thousands_separator: Some('.') };

        let has_three_places = || field.bytes().nth_back(3) == Some(b'.');
        if self.doubts_points
            && !WARNING.is_completed()
            && has_three_places()
            && GROUPED.translate(field).is_some()
        {
            let warning = format!(
                "'{field}' is read with a decimal point; if that separates thousands, set {}, and otherwise {DECIMAL_POINT}",
                GROUPED.options()
            );
            WARNING.call_once(|| warn_once(Some(warning)));
        }
    }

    /// Returns the option for a field that can't be read, and that looks like a missing value.
    #[cold]
    pub fn null_advice(&self, field: &str) -> Option<String> {
        let field = field.trim();
        let is_usual = USUAL_NULLS.iter().any(|null| null.eq_ignore_ascii_case(field));
        (is_usual && !self.is_null(field))
            .then(|| format!("; if it means a missing value, set .null_text({field:?})"))
    }
}

/// The way in which numbers are written.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Numbers {
    pub has_decimal_comma: bool,
    pub thousands_separator: Option<char>,
}

impl Numbers {
    /// Returns `true` if numbers are written as in Rust.
    #[inline(always)]
    pub fn is_plain(self) -> bool {
        self == Numbers::default()
    }

    fn point(self) -> char {
        if self.has_decimal_comma { ',' } else { '.' }
    }

    pub fn check(self) -> Result<(), String> {
        match self.thousands_separator {
            Some(separator)
                if separator == self.point() || separator.is_alphanumeric() || separator == '-' =>
            {
                Err(format!(
                    "invalid {}: it has another meaning in numbers; a point needs {DECIMAL_COMMA}",
                    THOUSANDS.with(separator)
                ))
            }
            _ => Ok(()),
        }
    }

    /// Returns a number as Rust writes it; `None` if a point or a separator is in the wrong place.
    pub fn translate(self, field: &str) -> Option<impl Deref<Target = str> + use<>> {
        let (whole, fraction) = field.split_once(self.point()).unwrap_or((field, ""));
        let is_separator = |c: char| Some(c) == self.thousands_separator;

        let mut groups = whole.trim_start_matches(['-', '+']).split(is_separator);
        let first = groups.next()?;
        let is_grouped = groups.all(|group| {
            group.len() == 3 && (1..=3).contains(&first.len()) && !first.starts_with('0')
        });
        let has_stray_point = self.has_decimal_comma && !is_separator('.') && field.contains('.');
        if !is_grouped || has_stray_point || fraction.contains(is_separator) {
            return None;
        }

        Some(ShortText::new(fmt::from_fn(|f| {
            field
                .chars()
                .filter(|c| !is_separator(*c))
                .try_for_each(|c| f.write_char(if c == self.point() { '.' } else { c }))
        })))
    }

    /// Returns the options with which a field is a number that `is_valid` accepts.
    #[cold]
    pub fn advice(field: &str, is_valid: impl Fn(&str) -> bool) -> String {
        let separator_choices =
            USUAL_THOUSANDS_SEPARATORS.into_iter().filter(|c| field.contains(*c)).map(Some);
        let mut advice = String::new();

        for thousands_separator in separator_choices.chain([None]) {
            let found = [false, true]
                .into_iter()
                .map(|has_decimal_comma| Numbers { has_decimal_comma, thousands_separator })
                .filter(|numbers| !numbers.is_plain() && numbers.check().is_ok())
                .find_map(|numbers| {
                    Some((numbers, numbers.translate(field).filter(|number| is_valid(number))?))
                });

            if let Some((numbers, number)) = found {
                advice += &format!("; if it means {:.40}, set {}", &*number, numbers.options());
            }
        }
        advice
    }

    fn options(self) -> String {
        match self.thousands_separator {
            Some(separator) if self.has_decimal_comma => {
                DECIMAL_COMMA_AND_THOUSANDS.with(separator)
            }
            Some(separator) => THOUSANDS.with(separator),
            None => DECIMAL_COMMA.to_string(),
        }
    }
}
