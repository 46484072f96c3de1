//! A record of any shape, between its format and its Rust type.

mod build;
mod read;
mod renames;

use super::misfit::{Misfit, Result};
use super::short_text::ShortText;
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
    /// Bytes that stand for a text. Only a type that asks for bytes gets them.
    Spelled(Spelling, Cow<'a, [u8]>),
    List(Vec<Tree<'a>>),
    Map(Vec<(Tree<'a>, Tree<'a>)>),
    Time(Time),
    /// A number that means a time.
    Count(TimeType, i64),
    /// An integer with the attribute `unscaled`.
    Unscaled(i128, super::numbers::Scale),
    #[cfg(any(
        feature = "kafka",
        feature = "parquet",
        feature = "postgres",
        feature = "schema-registry"
    ))]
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

/// The way in which bytes stand for a text.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Spelling {
    Utf8,
    Uuid,
}

impl Spelling {
    fn text_of(self, bytes: &[u8]) -> Result<ShortText> {
        if self == Spelling::Utf8 {
            return str::from_utf8(bytes).map(ShortText::new).map_err(Misfit::value);
        }

        let number = u128::from_be_bytes(bytes.try_into().map_err(Misfit::value)?);
        let digits = ShortText::new(format_args!("{number:032x}"));
        let [a, b, c, d, e] = [0..8, 8..12, 12..16, 16..20, 20..32].map(|group| &digits[group]);
        Ok(ShortText::new(format_args!("{a}-{b}-{c}-{d}-{e}")))
    }
}

impl Tree<'_> {
    /// The memory of a node, with the spare room of its list.
    pub const BYTES: usize = 2 * size_of::<Self>();

    pub fn into_owned(self) -> Tree<'static> {
        let boxed = |tree: Box<Self>| Box::new(tree.into_owned());
        match self {
            Tree::Null => Tree::Null,
            Tree::Bool(value) => Tree::Bool(value),
            Tree::Integer(number) => Tree::Integer(number),
            Tree::Float(number) => Tree::Float(number),
            Tree::Double(number) => Tree::Double(number),
            Tree::Literal(text) => Tree::Literal(text.into_owned().into()),
            Tree::Text(text) => Tree::Text(text.into_owned().into()),
            Tree::Bytes(bytes) => Tree::Bytes(bytes.into_owned().into()),
            Tree::Spelled(spelling, bytes) => Tree::Spelled(spelling, bytes.into_owned().into()),
            Tree::List(items) => Tree::List(items.into_iter().map(Tree::into_owned).collect()),
            Tree::Map(entries) => Tree::Map(
                entries
                    .into_iter()
                    .map(|(key, value)| (key.into_owned(), value.into_owned()))
                    .collect(),
            ),
            Tree::Time(time) => Tree::Time(time),
            Tree::Count(time, number) => Tree::Count(time, number),
            Tree::Unscaled(number, scale) => Tree::Unscaled(number, scale),
            #[cfg(any(
                feature = "kafka",
                feature = "parquet",
                feature = "postgres",
                feature = "schema-registry"
            ))]
            Tree::Decimal(decimal) => Tree::Decimal(decimal),
            Tree::Wrapped { value, fields } => {
                Tree::Wrapped { value: boxed(value), fields: boxed(fields) }
            }
            Tree::Unset(default) => Tree::Unset(boxed(default)),
            Tree::Invalid(reason) => Tree::Invalid(reason),
        }
    }

    /// Returns a key as text; `None` for values that can't be keys.
    #[inline]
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
