//! The error of a value that doesn't fit a shape, or of a shape that doesn't fit a type.

use crate::error::Error;
use serde::de;
use std::fmt::{self, Display};

/// Says what doesn't fit, and in which field.
#[derive(Debug)]
pub struct Mismatch(Box<Details>);

#[derive(Debug)]
struct Details {
    reason: String,
    /// The names of the field and of those around it.
    path: Vec<String>,
    is_about_value: bool,
}

/// The result of reading or writing a value by its shape.
pub type Matched<T = ()> = Result<T, Mismatch>;

impl Mismatch {
    /// Creates the error for a whole value.
    #[cold]
    pub fn new(reason: impl Display) -> Self {
        Mismatch(Box::new(Details {
            reason: reason.to_string(),
            path: Vec::new(),
            is_about_value: false,
        }))
    }

    /// Adds the name of the field around it.
    #[cold]
    pub fn within(mut self, field: &str) -> Self {
        self.0.path.insert(0, field.to_owned());
        self
    }

    /// Returns `true` if a type has rejected one value, and may accept another of the same shape.
    pub(super) fn is_about_value(&self) -> bool {
        self.0.is_about_value
    }
}

impl Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.0.path.is_empty() {
            write!(f, "in '{}', ", self.0.path.join("."))?;
        }
        f.write_str(&self.0.reason)
    }
}

impl std::error::Error for Mismatch {}

impl From<Mismatch> for Error {
    fn from(mismatch: Mismatch) -> Self {
        Error::user(mismatch)
    }
}

impl de::Error for Mismatch {
    fn custom<M: Display>(reason: M) -> Self {
        let mut mismatch = Mismatch::new(reason);
        mismatch.0.is_about_value = true;
        mismatch
    }

    fn invalid_type(found: de::Unexpected<'_>, expected: &dyn de::Expected) -> Self {
        Mismatch::new(format_args!("{expected} can't be read from a {found}"))
    }

    fn missing_field(field: &'static str) -> Self {
        Mismatch::new(format_args!(
            "the new field '{field}' was not saved; give it a value with #[serde(default)]"
        ))
    }

    fn duplicate_field(field: &'static str) -> Self {
        Mismatch::new(format_args!(
            "two saved fields would become '{field}'; remove one of its aliases"
        ))
    }
}
