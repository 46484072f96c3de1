//! The reasons why a record and its Avro schema don't fit, with the path of the field.

use crate::format::short_name;
use serde::de::{Expected, Unexpected};
use std::fmt;

pub(super) type Result<T> = std::result::Result<T, AvroError>;

/// An error of one word, so that results stay small.
#[derive(Debug)]
pub(super) struct AvroError(Box<Details>);

#[derive(Debug)]
struct Details {
    cause: Cause,
    path: String,
    reason: String,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Cause {
    /// The schema lacks the field at the path.
    MissingField,
    /// No value of the schema's type fits.
    Type,
    /// Other values may fit.
    Value,
    /// The bytes are not Avro with this schema.
    Damage,
}

impl AvroError {
    #[cold]
    fn new(cause: Cause, reason: impl fmt::Display) -> Self {
        AvroError(Box::new(Details {
            cause,
            path: String::new(),
            reason: reason.to_string(),
        }))
    }

    pub fn value(reason: impl fmt::Display) -> Self {
        Self::new(Cause::Value, reason)
    }

    pub fn mismatch(reason: impl fmt::Display) -> Self {
        Self::new(Cause::Type, reason)
    }

    pub fn damage(reason: &str) -> Self {
        Self::new(Cause::Damage, reason)
    }

    pub fn missing(field: &str) -> Self {
        Self::new(Cause::MissingField, "").within(field)
    }

    /// Adds the field that contains the error.
    #[cold]
    pub fn within(mut self, field: &str) -> Self {
        let dot = if self.0.path.is_empty() { "" } else { "." };
        self.0.path = format!("{field}{dot}{}", self.0.path);
        self
    }

    /// Returns `true` if the error doesn't depend on the values of a record.
    pub fn concerns_type(&self) -> bool {
        matches!(self.0.cause, Cause::MissingField | Cause::Type)
    }

    /// Returns the words that follow "the schema".
    #[cold]
    pub fn explain<T>(self) -> String {
        match self.0.cause {
            Cause::MissingField => format!(
                "has no field '{}', which {} needs",
                self.0.path,
                short_name::<T>()
            ),
            Cause::Damage => format!("does not fit the bytes: {self}"),
            Cause::Type | Cause::Value => format!("does not fit {}: {self}", short_name::<T>()),
        }
    }
}

impl fmt::Display for AvroError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.path.as_str() {
            "" => f.write_str(&self.0.reason),
            path => write!(f, "field '{path}': {}", self.0.reason),
        }
    }
}

impl std::error::Error for AvroError {}

impl serde::ser::Error for AvroError {
    fn custom<T: fmt::Display>(reason: T) -> Self {
        Self::value(reason)
    }
}

impl serde::de::Error for AvroError {
    fn custom<T: fmt::Display>(reason: T) -> Self {
        Self::value(reason)
    }

    fn missing_field(field: &'static str) -> Self {
        Self::missing(field)
    }

    fn invalid_type(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        match found {
            Unexpected::Unit => Self::value(format_args!(
                "expected {expected}, found null; use an Option"
            )),
            _ => Self::mismatch(format_args!("expected {expected}, found {found}")),
        }
    }
}
