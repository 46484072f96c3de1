//! Errors of one row of text fields.

use super::infer;
use super::notation::Numbers;
use super::row::Row;
use serde::de::{Error, Expected, Unexpected};
use std::fmt::{self, Display};
use std::ops::{Deref, DerefMut};

/// The reason why a row can't be read. It is boxed, because each good value is returned in the same place.
#[derive(Debug)]
pub(super) struct RowError(Box<Reason>);

/// The reason why a row can't be read, and the column.
#[derive(Debug)]
pub(super) struct Reason {
    pub(super) column: Option<u32>,
    pub(super) message: String,
    /// The field that the header lacks.
    pub(super) missing: Option<&'static str>,
    /// `true` if text was refused because of its type, not because of its content.
    mistyped: bool,
}

impl Deref for RowError {
    type Target = Reason;

    fn deref(&self) -> &Reason {
        &self.0
    }
}

impl DerefMut for RowError {
    fn deref_mut(&mut self) -> &mut Reason {
        &mut self.0
    }
}

impl RowError {
    /// Adds the column and advice to an error of a field with an inferred type. `refused` is the address of the text
    /// that serde refused last.
    #[cold]
    pub(super) fn explained(mut self, row: Row<'_>, refused: Option<usize>) -> Self {
        // Serde buffers the fields of such types, and its buffer has no 128-bit numbers.
        if self.message.ends_with("128 is not supported") {
            self.message += " in a struct with #[serde(flatten)] or an enum without variant names; take u64, \
                             i64 or String";
        }

        let mut columns = row.columns.iter().copied();
        match columns.find(|column| self.mistyped && Some(row.text_address(*column)) == refused) {
            Some(column) => {
                let field = row.field(column).unwrap_or_default();
                self.message += &Numbers::advice(field, |number| {
                    number != field && number.parse::<f64>().is_ok()
                });
                self.message.extend(row.notation.null_advice(field));
                self.in_field(column, field)
            }
            None => self,
        }
    }

    /// Adds the column, and the value if the message lacks it.
    #[cold]
    pub(super) fn in_field(mut self, column: u32, value: &str) -> Self {
        if self.column.is_none() {
            self.column = Some(column);
            let value = shorten(value);
            // The messages of dates don't always contain their text.
            let is_named = match &*value {
                "" => self.message.starts_with("''"),
                value => self.message.contains(value),
            };
            if !is_named {
                self.message = format!("'{value}': {}", self.message);
            }
        }
        self
    }
}

/// Returns the beginning of a value for a message of one line.
#[cold]
pub(super) fn shorten(value: &str) -> String {
    let mut shown: String =
        value.chars().take(40).map(|c| if c.is_control() { ' ' } else { c }).collect();
    if shown.len() < value.len() {
        shown.push_str("...");
    }
    shown
}

impl Display for RowError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for RowError {}

impl Error for RowError {
    #[cold]
    fn custom<M: Display>(message: M) -> Self {
        RowError(Box::new(Reason {
            column: None,
            message: message.to_string(),
            missing: None,
            mistyped: false,
        }))
    }

    #[cold]
    fn invalid_type(value: Unexpected<'_>, expected: &dyn Expected) -> Self {
        infer::refuse(&value);
        let message = format_args!("invalid type: {value}, expected {expected}");
        let mut error = RowError::custom(message);
        error.mistyped = matches!(value, Unexpected::Str(_));
        error
    }

    #[cold]
    fn missing_field(field: &'static str) -> Self {
        let mut error = RowError::custom(format_args!("column '{field}' not found"));
        error.missing = Some(field);
        error
    }
}
