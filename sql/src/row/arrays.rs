//! Values as Arrow's arrays, and back.

use super::Value;
use super::time::DAY_MILLIS;
use arrow::array::{
    Array, ArrayRef, AsArray, BinaryArray, BooleanArray, ListArray, NullBufferBuilder,
    PrimitiveArray, StringBuilder, StructArray, new_null_array,
};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::datatypes::*;
use std::borrow::Borrow;
use std::sync::Arc;

pub fn to_array(values: &[&Value], data_type: &DataType) -> ArrayRef {
    let present = || values.iter().map(|value| (!value.is_null()).then_some(*value));
    match data_type {
        DataType::Utf8 => {
            let bytes = values.iter().map(|value| value.text().len()).sum();
            let mut texts = StringBuilder::with_capacity(values.len(), bytes);
            texts.extend(present().map(|value| value.map(Value::text)));
            Arc::new(texts.finish())
        }
        DataType::Binary => {
            Arc::new(BinaryArray::from_iter(present().map(|value| value.map(Value::bytes))))
        }
        DataType::List(item) => {
            let offsets =
                OffsetBuffer::from_lengths(values.iter().map(|value| value.items().len()));
            let items: Vec<_> = values.iter().flat_map(|value| value.items()).collect();
            Arc::new(ListArray::new(
                item.clone(),
                offsets,
                to_array(&items, item.data_type()),
                nulls(values),
            ))
        }
        DataType::Struct(fields) => {
            let columns = fields.iter().enumerate().map(|(index, field)| {
                let parts =
                    values.iter().map(|value| value.items().get(index).unwrap_or(Value::NULL));
                to_array(&parts.collect::<Vec<_>>(), field.data_type())
            });
            Arc::new(StructArray::new(fields.clone(), columns.collect(), nulls(values)))
        }
        _ => to_fixed_array(values.iter().copied(), data_type)
            .unwrap_or_else(|| new_null_array(data_type, values.len())),
    }
}

/// Does the same for a type whose values all have one size; `None` for any other.
#[inline]
pub fn to_fixed_array(
    values: impl ExactSizeIterator<Item: Borrow<Value>>,
    data_type: &DataType,
) -> Option<ArrayRef> {
    Some(match data_type {
        DataType::Boolean => {
            let truth = |value: &Value| (!value.is_null()).then(|| value.is_true());
            Arc::new(BooleanArray::from(Vec::from_iter(values.map(|value| truth(value.borrow())))))
        }
        DataType::Int8 => numbers::<Int8Type>(values, data_type, |value| value.int() as i8),
        DataType::Int16 => numbers::<Int16Type>(values, data_type, |value| value.int() as i16),
        DataType::Int32 => numbers::<Int32Type>(values, data_type, |value| value.int() as i32),
        DataType::Int64 => numbers::<Int64Type>(values, data_type, Value::int),
        DataType::Float32 => {
            numbers::<Float32Type>(values, data_type, |value| value.float() as f32)
        }
        DataType::Float64 => numbers::<Float64Type>(values, data_type, Value::float),
        DataType::Decimal128(..) => numbers::<Decimal128Type>(values, data_type, Value::digits),
        DataType::Date32 => numbers::<Date32Type>(values, data_type, |value| {
            value.int().div_euclid(DAY_MILLIS) as i32
        }),
        DataType::Time32(_) => {
            numbers::<Time32MillisecondType>(values, data_type, |value| value.int() as i32)
        }
        DataType::Timestamp(TimeUnit::Second, _) => {
            numbers::<TimestampSecondType>(values, data_type, |value| value.int().div_euclid(1000))
        }
        DataType::Timestamp(TimeUnit::Microsecond, _) => {
            numbers::<TimestampMicrosecondType>(values, data_type, Value::micros)
        }
        DataType::Timestamp(..) => {
            numbers::<TimestampMillisecondType>(values, data_type, Value::int)
        }
        _ => return None,
    })
}

fn nulls(values: &[&Value]) -> Option<NullBuffer> {
    values
        .iter()
        .any(|value| value.is_null())
        .then(|| values.iter().map(|value| !value.is_null()).collect())
}

#[inline]
fn numbers<T: ArrowPrimitiveType>(
    values: impl ExactSizeIterator<Item: Borrow<Value>>,
    data_type: &DataType,
    get: impl Fn(&Value) -> T::Native,
) -> ArrayRef {
    let mut missing = Vec::new();
    let numbers = Vec::from_iter(values.enumerate().map(|(index, value)| {
        if value.borrow().is_null() {
            missing.push(index);
        }
        get(value.borrow())
    }));

    let mut nulls = NullBufferBuilder::new_with_len(numbers.len());
    missing.into_iter().for_each(|index| nulls.set_bit(index, false));
    Arc::new(
        PrimitiveArray::<T>::new(numbers.into(), nulls.finish()).with_data_type(data_type.clone()),
    )
}

pub fn from_array(array: &dyn Array) -> Vec<Value> {
    match array.data_type() {
        DataType::Boolean => array.as_boolean().iter().map(Value::from).collect(),
        DataType::Utf8 => texts(array.as_string::<i32>().iter()),
        DataType::Dictionary(..) => {
            let dictionary = array.as_dictionary::<Int32Type>();
            let entries = dictionary.values().as_string::<i32>();
            texts(dictionary.keys().iter().map(|entry| Some(entries.value(entry? as usize))))
        }
        DataType::Binary => array.as_binary::<i32>().iter().map(Value::from).collect(),
        DataType::Int8 => values::<Int8Type>(array, |number| Value::Int(number.into())),
        DataType::Int16 => values::<Int16Type>(array, |number| Value::Int(number.into())),
        DataType::Int32 => values::<Int32Type>(array, |number| Value::Int(number.into())),
        DataType::Int64 => values::<Int64Type>(array, Value::Int),
        DataType::Float32 => values::<Float32Type>(array, |number| f64::from(number).into()),
        DataType::Float64 => values::<Float64Type>(array, Value::from),
        DataType::Decimal128(..) => values::<Decimal128Type>(array, Value::decimal),
        DataType::Date32 => {
            values::<Date32Type>(array, |days| Value::Time(i64::from(days) * DAY_MILLIS))
        }
        DataType::Time32(_) => {
            values::<Time32MillisecondType>(array, |millis| Value::Time(millis.into()))
        }
        DataType::Timestamp(TimeUnit::Second, _) => {
            values::<TimestampSecondType>(array, |seconds| {
                Value::Time(seconds.saturating_mul(1000))
            })
        }
        DataType::Timestamp(TimeUnit::Microsecond, _) => {
            values::<TimestampMicrosecondType>(array, Value::time)
        }
        DataType::Timestamp(..) => values::<TimestampMillisecondType>(array, Value::Time),
        DataType::List(_) => array
            .as_list::<i32>()
            .iter()
            .map(|items| items.map(|items| Value::list(from_array(&items))).into())
            .collect(),
        DataType::Struct(_) => {
            let columns: Vec<_> =
                array.as_struct().columns().iter().map(|column| from_array(column)).collect();
            let row =
                |index: usize| Value::list(columns.iter().map(|column| column[index].clone()));
            (0..array.len()).map(|index| array.is_valid(index).then(|| row(index)).into()).collect()
        }
        DataType::Null => vec![Value::Null; array.len()],
        other => unreachable!("no expression has the type {other}"),
    }
}

fn values<T: ArrowPrimitiveType>(
    array: &dyn Array,
    make: impl Fn(T::Native) -> Value,
) -> Vec<Value> {
    let array = array.as_primitive::<T>();
    if array.null_count() == 0 {
        return array.values().iter().copied().map(make).collect();
    }
    array.iter().map(|number| number.map_or(Value::Null, &make)).collect()
}

/// Neighbours often have the same text, such as their day, and then share it.
fn texts<'a>(array: impl ExactSizeIterator<Item = Option<&'a str>>) -> Vec<Value> {
    let mut values: Vec<Value> = Vec::with_capacity(array.len());
    for text in array {
        values.push(match values.last() {
            Some(Value::Text(last)) if text == Some(last) => Value::Text(last.clone()),
            _ => text.into(),
        });
    }
    values
}
