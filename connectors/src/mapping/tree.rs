//! A record of any shape, between its format and its Rust type.

mod build;
mod read;
mod renames;

use super::times::{Time, TimeType};
use std::borrow::Cow;

/// The start of the names by which serde_json recognizes its `RawValue` and its exact numbers.
const JSON_MARK: &str = "$serde_json::private::";

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Tree<'a> {
    Null,
    Bool(bool),
    Integer(i128),
    Float(f32),
    Double(f64),
    /// JSON as it is written. In a record that is read, it is a number.
    Literal(Cow<'a, str>),
    Text(Cow<'a, str>),
    Bytes(Cow<'a, [u8]>),
    List(Vec<Tree<'a>>),
    Map(Vec<(Tree<'a>, Tree<'a>)>),
    Time(Time),
    /// A number that means a time.
    Count(TimeType, i64),
    /// An integer with the attribute `unscaled`.
    Unscaled(i128, super::numbers::Scale),
    #[cfg(any(feature = "parquet", feature = "protobuf"))]
    Decimal(super::decimal::Decimal),
    /// A message that stands for a single value. Structs and maps get its fields, and other types the value.
    Wrapped {
        value: Box<Tree<'a>>,
        fields: Box<Tree<'a>>,
    },
    /// The default of a field that is not set. It is `None` for an `Option`, and missing in a map.
    Unset(Box<Tree<'a>>),
    /// A value that can only be ignored, with the reason.
    Invalid(String),
}

impl Tree<'_> {
    /// The memory of a node, with the spare room of its list.
    pub const BYTES: usize = 2 * size_of::<Self>();

    /// Returns a key as text; `None` for values that can't be keys.
    pub fn as_key(&self) -> Option<Cow<'_, str>> {
        match self {
            Tree::Text(text) | Tree::Literal(text) => Some(Cow::Borrowed(text)),
            Tree::Integer(number) => Some(number.to_string().into()),
            Tree::Bool(value) => Some(value.to_string().into()),
            Tree::Time(time) => Some(time.millis().ok()?.to_string().into()),
            _ => None,
        }
    }
}
