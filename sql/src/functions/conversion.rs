//! `CAST` and `TRY_CAST`. The parser passes the name of the type, its length, and whether text is padded to that.

use super::text::check_length;
use super::typed::{Typed, check_cast};
use super::{Functions, constant};
use crate::parse::type_named;
use crate::problem::Planned;
use crate::row::cast::cast;
use crate::row::{Outcome, Value, time};
use arrow::datatypes::DataType;

pub fn register(functions: &mut Functions) {
    functions.add("cast(value, text, integer?, condition?)", |arguments| {
        convert(arguments, Typed::cast)
    });
    functions.add("try_cast(value, text, integer?, condition?)", |arguments| {
        convert(arguments, try_cast)
    });
}

fn convert(
    mut arguments: Vec<Typed>,
    cast: fn(Typed, &DataType) -> Planned<Typed>,
) -> Planned<Typed> {
    let target = type_named(constant(&arguments.remove(1), "the type")?.text())?;
    arguments[0] = cast(arguments[0].clone(), &target)?;

    if arguments.len() == 1 {
        Ok(arguments.remove(0))
    } else {
        Typed::strict(arguments, target, apply_length)
    }
}

fn try_cast(value: Typed, target: &DataType) -> Planned<Typed> {
    let from = value.data_type.clone();
    let to = target.clone();
    check_cast(&from, &to)?;
    Typed::strict(vec![value], target.clone(), move |values| {
        Ok(cast(&values[0], &from, &to).unwrap_or_default())
    })
}

fn apply_length(values: &[Value]) -> Outcome {
    let length = values[1].int().max(0) as usize;
    let is_padded = values.len() > 2;

    Ok(match &values[0] {
        Value::Text(text) if is_padded => {
            check_length(length)?;
            String::from_iter(text.chars().chain(std::iter::repeat(' ')).take(length)).into()
        }
        Value::Text(text) => String::from_iter(text.chars().take(length)).into(),
        Value::Bytes(bytes) => bytes[..length.min(bytes.len())].into(),
        Value::Time(millis) if length < 3 => {
            Value::Time(time::floor(*millis, [1000, 100, 10][length]))
        }
        other => other.clone(),
    })
}
