//! `CAST` with Flink's results, except that a number which doesn't fit is an error.

use super::decimal::{self, Digits};
use super::text::{self, Style};
use super::time::{self, DAY_MILLIS};
use super::{Value, ValueResult, maps, types, zones};
use arrow::datatypes::DataType::{self, *};
use arrow::datatypes::i256;

pub fn is_possible(from: &DataType, to: &DataType) -> bool {
    match (from, to) {
        (Interval(_), _) => false,
        (Null, _) | (_, Utf8) => true,
        (Utf8, _) => !to.is_nested(),
        _ if maps::is_map(from) != maps::is_map(to) => false,
        (Date32, Timestamp(..)) | (Timestamp(..), Date32 | Time32(_) | Timestamp(..)) => true,
        (List(from), List(to)) => is_possible(from.data_type(), to.data_type()),
        (Struct(from), Struct(to)) => {
            from.len() == to.len()
                && from
                    .iter()
                    .zip(to)
                    .all(|(from, to)| is_possible(from.data_type(), to.data_type()))
        }
        _ if from == to => true,
        (_, Boolean) => from.is_integer(),
        _ => (from.is_numeric() || *from == Boolean) && to.is_numeric(),
    }
}

pub fn cast(value: &Value, from: &DataType, to: &DataType) -> ValueResult {
    match (value, from, to) {
        _ if value.is_null() || from == to => Ok(value.clone()),
        (_, _, Utf8) => {
            time::check_all(value, from).map(|()| text::show(value, from, Style::Cast).into())
        }
        (Value::Text(_), _, Binary) => Ok(value.bytes().into()),
        (Value::Text(text), ..) if to.is_integer() => text::parse(without_fraction(text), to),
        (Value::Text(text), ..) => text::parse(text, to),
        (Value::Bool(_), ..) => cast(&Value::Int(value.is_true().into()), &Int64, to),
        (Value::Int(number), _, Boolean) => Ok(Value::from(*number != 0)),
        (Value::Time(_) | Value::Micros(_), ..) if zones::of(from) != zones::of(to) => {
            let local = zones::to_local(value, zones::of(from));
            let converted = cast(&local, &zones::strip(from), &zones::strip(to))?;
            Ok(zones::to_instant(&converted, zones::of(to)))
        }
        (Value::Time(_) | Value::Micros(_), _, Time32(_)) => {
            Ok(Value::Time(value.int().rem_euclid(DAY_MILLIS)))
        }
        (Value::Time(_) | Value::Micros(_), _, Date32 | Timestamp(..)) => {
            Ok(time::value_at(value.micros(), to))
        }
        (Value::List(items), List(old), List(new)) => {
            let items =
                list(items.iter().map(|item| cast(item, old.data_type(), new.data_type())))?;
            Ok(if maps::is_map(to) { maps::union(&[items]) } else { items })
        }
        (Value::List(items), Struct(from), Struct(to)) => list(
            items
                .iter()
                .zip(from)
                .zip(to)
                .map(|((item, from), to)| cast(item, from.data_type(), to.data_type())),
        ),
        _ if from.is_numeric() && to.is_numeric() => cast_number(value, from, to),
        _ => Err(format!(
            "expected {}, found {}",
            types::name(to),
            text::show(value, from, Style::Output)
        )),
    }
}

fn list(items: impl Iterator<Item = ValueResult>) -> ValueResult {
    items.collect::<ValueResult<Vec<_>>>().map(Value::list)
}

fn without_fraction(text: &str) -> &str {
    match text.trim_ascii().split_once('.') {
        Some((whole, fraction)) if fraction.bytes().all(|byte| byte.is_ascii_digit()) => whole,
        _ => text,
    }
}

fn cast_number(value: &Value, from: &DataType, to: &DataType) -> ValueResult {
    let scale = Digits::of(from).scale;
    match (value, to) {
        (Value::Int(number), Float64) => Ok((*number as f64).into()),
        (Value::Int(number), Float32) => Ok(f64::from(*number as f32).into()),
        (Value::Float(_), Float64) => Ok(value.clone()),
        (Value::Float(number), Float32) => Ok(f64::from(number.get() as f32).into()),
        // The way through text is the only one that rounds just once.
        (Value::Decimal(_), Float32 | Float64) | (Value::Float(_), Decimal128(..)) => {
            text::parse(&text::show(value, from, Style::Output), to)
        }
        (Value::Float(number), _) => {
            decimal::fit(number.get().is_finite().then_some(number.get() as i128), to)
        }
        (_, Decimal128(_, new_scale)) => decimal::fit(
            decimal::shift(decimal::wide(value), i32::from(*new_scale) - scale)
                .and_then(i256::to_i128),
            to,
        ),
        _ if scale == 0 => decimal::fit(Some(value.digits()), to),
        _ => decimal::fit(Some(value.digits() / 10_i128.pow(scale as u32)), to),
    }
}
