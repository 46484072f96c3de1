//! Formats numbers and times without an allocation.

use std::fmt::Display;
use std::io::Write;
use std::ops::Deref;

const INLINE_BYTES: usize = 64;

/// A text that is on the stack, unless it is unusually long.
pub(crate) enum ShortText {
    Inline([u8; INLINE_BYTES], usize),
    Long(String),
}

impl ShortText {
    pub fn new(value: impl Display) -> Self {
        let mut bytes = [0; INLINE_BYTES];
        let mut rest = &mut bytes[..];
        if write!(rest, "{value}").is_err() {
            return ShortText::Long(value.to_string());
        }

        let length = INLINE_BYTES - rest.len();
        ShortText::Inline(bytes, length)
    }
}

impl Deref for ShortText {
    type Target = str;

    fn deref(&self) -> &str {
        match self {
            ShortText::Inline(bytes, length) => {
                str::from_utf8(&bytes[..*length]).unwrap_or_default()
            }
            ShortText::Long(text) => text,
        }
    }
}
