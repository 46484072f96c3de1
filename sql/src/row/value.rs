//! The value of one column. Its stored form and its hash must never change: add variants only at the end.

use super::items::Items;
use arcstr::ArcStr;
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use tidegate_engine::memory::prefetch_start;

/// A value of any type.
///
/// Each variant holds one integer or pointer of 64 bits, so that the compiler passes a value in two registers. Otherwise it
/// would go through the stack, and each move would stall on the write before it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub enum Value {
    #[default]
    Null,
    Bool(Truth),
    Int(i64),
    Float(Float),
    /// The digits, without the point. The type has the scale.
    Decimal(Box<i128>),
    /// Milliseconds since 1970 in UTC. A `DATE` is at midnight, and a `TIME` on the first day.
    Time(i64),
    Text(ArcStr),
    Bytes(Arc<Vec<u8>>),
    /// An `ARRAY`, a `ROW`, or a key of several columns.
    List(Items),
    /// Microseconds since 1970, for a `TIMESTAMP` between two milliseconds. Others are a `Time`, so each has one form.
    Micros(i64),
    /// A value that a step didn't store. Unlike `NULL`, it makes all that is computed from it unknown, too. Results show `NULL`.
    Unknown,
}

const _: () = assert!(size_of::<Value>() == 16);

impl Value {
    pub const NULL: &Value = &Value::Null;
    pub const UNKNOWN: &Value = &Value::Unknown;

    /// Returns the time so many microseconds after 1970.
    pub fn time(micros: i64) -> Self {
        if micros % 1000 == 0 { Value::Time(micros / 1000) } else { Value::Micros(micros) }
    }

    pub fn decimal(digits: i128) -> Self {
        Value::Decimal(Box::new(digits))
    }

    pub fn list(items: impl IntoIterator<Item = Value>) -> Self {
        Value::List(Items::new(Vec::from_iter(items).into_iter()))
    }

    /// Returns the key for some columns. A single column needs no allocation.
    #[inline]
    pub fn key(columns: &[Value]) -> Self {
        match columns {
            [] => Value::Null,
            [single] => single.clone(),
            several => Value::List(Items::new(several.iter().cloned())),
        }
    }

    /// Returns the `count` columns of which [`Value::key`] has made this value.
    pub fn key_columns(&self, count: usize) -> &[Value] {
        if count == 1 { std::slice::from_ref(self) } else { self.items() }
    }

    /// Turns `-0.0` into `0.0`, so that equal keys have the same text.
    pub fn without_negative_zero(self) -> Self {
        if let Value::Float(number) = self { (number.get() + 0.0).into() } else { self }
    }

    pub fn is_null(&self) -> bool {
        matches!(self, Value::Null)
    }

    pub fn is_unknown(&self) -> bool {
        matches!(self, Value::Unknown)
    }

    /// Returns `true` if it is `NULL` or unknown.
    pub fn is_missing(&self) -> bool {
        matches!(self, Value::Null | Value::Unknown)
    }

    /// Removes the microseconds of all times in it.
    pub fn cut_to_millis(&mut self) {
        match self {
            Value::Micros(_) => *self = Value::Time(self.int()),
            Value::List(items) => {
                let mut items = items.to_vec();
                items.iter_mut().for_each(Value::cut_to_millis);
                *self = Value::list(items);
            }
            _ => {}
        }
    }

    /// Asks the processor to load what a comparison would read.
    #[inline]
    pub fn prefetch(&self) {
        match self {
            Value::Text(text) => prefetch_start(text.as_ptr()),
            Value::List(items) => items.prefetch(),
            _ => {}
        }
    }

    /// Orders values of different kinds, of which a column has only one beside the missing ones.
    fn kind(&self) -> u8 {
        match self {
            Value::Null => 0,
            Value::Unknown => 1,
            Value::Bool(_) => 2,
            Value::Int(_) => 3,
            Value::Float(_) => 4,
            Value::Decimal(_) => 5,
            Value::Time(_) | Value::Micros(_) => 6,
            Value::Text(_) => 7,
            Value::Bytes(_) => 8,
            Value::List(_) => 9,
        }
    }
}

/// The plan has checked the types. So these return the content, and something empty for `NULL`.
impl Value {
    pub fn is_true(&self) -> bool {
        matches!(self, Value::Bool(Truth::True))
    }

    /// Returns an integer, or the milliseconds of a time.
    pub fn int(&self) -> i64 {
        match self {
            Value::Int(number) | Value::Time(number) => *number,
            Value::Micros(micros) => micros.div_euclid(1000),
            _ => 0,
        }
    }

    pub fn micros(&self) -> i64 {
        match self {
            Value::Micros(micros) => *micros,
            other => other.int().saturating_mul(1000),
        }
    }

    pub fn float(&self) -> f64 {
        match self {
            Value::Float(number) => number.get(),
            _ => 0.0,
        }
    }

    pub fn digits(&self) -> i128 {
        match self {
            Value::Decimal(digits) => **digits,
            other => other.int().into(),
        }
    }

    pub fn text(&self) -> &str {
        match self {
            Value::Text(text) => text,
            _ => "",
        }
    }

    pub fn bytes(&self) -> &[u8] {
        match self {
            Value::Bytes(bytes) => bytes,
            other => other.text().as_bytes(),
        }
    }

    pub fn items(&self) -> &[Value] {
        match self {
            Value::List(items) => items,
            _ => &[],
        }
    }
}

impl Value {
    #[inline(never)]
    fn equals_any(&self, other: &Self) -> bool {
        use Value::{List, Micros, Text, Time};

        match (self, other) {
            (Text(one), Text(other)) => one == other,
            (List(one), List(other)) => one[..] == other[..],
            (Time(_), Micros(_)) | (Micros(_), Time(_)) => false,
            _ => self.compare_any(other).is_eq(),
        }
    }

    #[inline(never)]
    fn compare_any(&self, other: &Self) -> Ordering {
        use Value::{Bool, Bytes, Decimal, Float, Int, List, Micros, Text, Time};

        match (self, other) {
            (Bool(one), Bool(other)) => one.cmp(other),
            (Int(one), Int(other)) | (Time(one), Time(other)) => one.cmp(other),
            (Time(_) | Micros(_), Time(_) | Micros(_)) => self.micros().cmp(&other.micros()),
            (Float(one), Float(other)) => one.cmp(other),
            (Decimal(one), Decimal(other)) => one.cmp(other),
            (Text(one), Text(other)) => one.cmp(other),
            (Bytes(one), Bytes(other)) => one.cmp(other),
            (List(one), List(other)) => one[..].cmp(other),
            _ => self.kind().cmp(&other.kind()),
        }
    }
}

impl PartialEq for Value {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Value::Int(one), Value::Int(other)) => one == other,
            _ => self.equals_any(other),
        }
    }
}

impl Eq for Value {}

impl Ord for Value {
    /// A search of sorted state compares dozens of values, so integers need no call.
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Value::Int(one), Value::Int(other)) => one.cmp(other),
            _ => self.compare_any(other),
        }
    }
}

impl PartialOrd for Value {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Hash for Value {
    #[inline(always)]
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self {
            Value::Int(number) | Value::Time(number) | Value::Micros(number) => {
                state.write_i64(*number)
            }
            Value::Null | Value::Unknown => state.write_u64(u64::MAX),
            Value::Bool(truth) => state.write_u64(*truth as u64),
            Value::Float(number) => state.write_u64(number.canonical().to_bits()),
            Value::Decimal(digits) => state.write_i128(**digits),
            Value::Text(_) | Value::Bytes(_) => state.write(self.bytes()),
            Value::List(items) => hash_all(items, state),
        }
    }
}

/// Keeps the recursion out of [`Value::hash`], which could not be inlined otherwise.
#[inline(never)]
fn hash_all(items: &[Value], state: &mut impl Hasher) {
    items.iter().for_each(|item| item.hash(state));
}

impl From<bool> for Value {
    fn from(is_true: bool) -> Self {
        Value::Bool(is_true.into())
    }
}

impl From<f64> for Value {
    fn from(number: f64) -> Self {
        Value::Float(number.into())
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Value::Text(text.into())
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Value::Text(text.into())
    }
}

impl From<&[u8]> for Value {
    fn from(bytes: &[u8]) -> Self {
        Value::Bytes(Arc::new(bytes.to_vec()))
    }
}

impl<T: Into<Value>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Self {
        value.map_or(Value::Null, Into::into)
    }
}

/// A `bool` of 64 bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "bool", into = "bool")]
#[repr(u64)]
pub enum Truth {
    False,
    True,
}

impl From<bool> for Truth {
    fn from(is_true: bool) -> Self {
        if is_true { Truth::True } else { Truth::False }
    }
}

impl From<Truth> for bool {
    fn from(truth: Truth) -> Self {
        truth == Truth::True
    }
}

/// The bits of a float with one zero and one NaN, which is the greatest number.
#[derive(Clone, Copy, Deserialize)]
#[serde(from = "f64")]
pub struct Float(u64);

impl Float {
    pub fn get(self) -> f64 {
        f64::from_bits(self.0)
    }

    pub fn canonical(self) -> f64 {
        if self.get().is_nan() { f64::from_bits(0x7ff8 << 48) } else { self.get() + 0.0 }
    }
}

impl From<f64> for Float {
    fn from(number: f64) -> Self {
        Float(number.to_bits())
    }
}

impl fmt::Debug for Float {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.get().fmt(f)
    }
}

impl Serialize for Float {
    /// Equal keys must have equal bytes, because RocksDB finds them by those.
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_f64(self.canonical())
    }
}

impl Ord for Float {
    fn cmp(&self, other: &Self) -> Ordering {
        self.canonical().total_cmp(&other.canonical())
    }
}

impl PartialOrd for Float {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Float {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Float {}
