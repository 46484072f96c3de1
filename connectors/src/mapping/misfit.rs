//! The reasons why a value doesn't fit a type or a schema, with the path of the field.

use super::short_name;
use crate::kit::advice::ALLOW_NULL;
use crate::kit::late_type::LateType;
use serde::de::{Expected, Unexpected};
use std::fmt;

pub(crate) type Result<T> = std::result::Result<T, Misfit>;

/// An error of one word, so that results stay small.
#[derive(Debug)]
pub(crate) struct Misfit(Box<Details>);

#[derive(Debug)]
struct Details {
    cause: Cause,
    path: String,
    reason: String,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Cause {
    /// The schema lacks the field at the path.
    MissingField,
    /// No value of the schema's type fits.
    Type,
    /// Other values may fit.
    Value,
    /// The bytes are not a record, or exceed a limit.
    Damage,
    /// A union has several records, and the name of the value chooses none.
    Unnamed,
    /// The fields of the value choose none either.
    Ambiguous,
}

impl Misfit {
    #[cold]
    pub fn new(cause: Cause, reason: impl fmt::Display) -> Self {
        Misfit(Box::new(Details { cause, path: String::new(), reason: reason.to_string() }))
    }

    pub fn value(reason: impl fmt::Display) -> Self {
        Self::new(Cause::Value, reason)
    }

    pub fn mismatch(reason: impl fmt::Display) -> Self {
        Self::new(Cause::Type, reason)
    }

    pub fn damage(reason: impl fmt::Display) -> Self {
        Self::new(Cause::Damage, reason)
    }

    pub fn missing(field: &str) -> Self {
        Self::new(Cause::MissingField, "").within(field)
    }

    /// Adds the field that contains the error.
    #[cold]
    pub fn within(mut self, field: &str) -> Self {
        let dot = if self.0.path.is_empty() { "" } else { "." };
        self.0.path = format!("{field:.100}{dot}{}", self.0.path);
        self
    }

    pub fn cause(&self) -> Cause {
        self.0.cause
    }

    /// Returns the fields that lead to the value, joined by dots.
    pub fn path(&self) -> &str {
        &self.0.path
    }

    /// Returns the path and the reason. `noun` is the format's word for a field.
    #[cold]
    pub fn describe(&self, noun: &str) -> String {
        match (self.0.cause, self.path()) {
            (Cause::MissingField, path) => format!("missing field `{path}`"),
            (_, "") => self.0.reason.clone(),
            (_, path) => format!("{noun} '{path}': {}", self.0.reason),
        }
    }

    /// Returns `true` if the error doesn't depend on the values of a record.
    pub fn concerns_type(&self) -> bool {
        matches!(self.0.cause, Cause::MissingField | Cause::Type)
    }

    /// Returns the words that follow "the schema".
    #[cold]
    pub fn explain<T>(self) -> String {
        let name = if LateType::is_in_force() { "the table" } else { short_name::<T>() };
        match self.0.cause {
            Cause::MissingField => {
                format!("has no field '{}', which {name} needs", self.0.path)
            }
            Cause::Damage => format!("does not fit the bytes: {self}"),
            _ => format!("does not fit {name}: {self}"),
        }
    }
}

impl fmt::Display for Misfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.describe("field"))
    }
}

impl std::error::Error for Misfit {}

impl serde::ser::Error for Misfit {
    fn custom<T: fmt::Display>(reason: T) -> Self {
        Self::value(reason)
    }
}

impl serde::de::Error for Misfit {
    fn custom<T: fmt::Display>(reason: T) -> Self {
        Self::value(reason)
    }

    fn missing_field(field: &'static str) -> Self {
        Self::missing(field)
    }

    fn invalid_type(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        match found {
            Unexpected::Unit => {
                Self::value(format_args!("expected {expected}, found null; {ALLOW_NULL}"))
            }
            _ => Self::mismatch(format_args!("expected {expected}, found {found}")),
        }
    }
}
