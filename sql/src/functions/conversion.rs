//! `CAST` and `TRY_CAST`. The parser passes the name of the type, its length, and whether text is padded to that.

use super::text::check_length;
use super::typed::{Typed, check_cast};
use super::{Functions, constant};
use crate::parse::type_named;
use crate::problem::PlanResult;
use crate::row::cast::cast;
use crate::row::zones::{self, LocalZone};
use crate::row::{Value, ValueResult, time, types};
use arrow::datatypes::DataType;

pub fn register(functions: &mut Functions) {
    let zone = functions.zone;
    functions.add("cast(value, text, integer?, condition?)", move |arguments| {
        convert(arguments, zone, Typed::cast)
    });
    functions.add("try_cast(value, text, integer?, condition?)", move |arguments| {
        convert(arguments, zone, try_cast)
    });
    functions.add("typeof(value)", |arguments| {
        Ok(Typed::literal(&types::declared_name(&arguments[0].data_type).into()))
    });
}

fn convert(
    mut arguments: Vec<Typed>,
    zone: LocalZone,
    cast: fn(Typed, &DataType) -> PlanResult<Typed>,
) -> PlanResult<Typed> {
    let mut target = type_named(constant(&arguments.remove(1), "the type")?.text(), zone)?;
    if let DataType::Timestamp(..) = target {
        target =
            zones::with(&types::timestamp(digits_of_timestamp(&arguments)), zones::of(&target));
    }
    arguments[0] = cast(arguments[0].clone(), &target)?;

    if arguments.len() == 1 {
        Ok(arguments.remove(0))
    } else {
        Typed::strict(arguments, target, apply_length)
    }
}

/// Returns the precision that a cast names. Without one, a literal has the digits that its text has.
fn digits_of_timestamp(arguments: &[Typed]) -> u64 {
    match (arguments[0].value(), arguments.get(1).and_then(Typed::value)) {
        (_, Some(digits)) => digits.int() as u64,
        (Some(Value::Text(text)), None) => {
            let fraction = text.split_once(['.', ',']).map_or("", |(_, fraction)| fraction);
            fraction.bytes().take_while(u8::is_ascii_digit).count() as u64
        }
        _ => 6,
    }
}

pub fn try_cast(value: Typed, target: &DataType) -> PlanResult<Typed> {
    let from = value.data_type.clone();
    let to = target.clone();
    check_cast(&from, &to)?;
    Typed::strict(vec![value], target.clone(), move |values| {
        Ok(cast(&values[0], &from, &to).unwrap_or_default())
    })
}

fn apply_length(values: &[Value]) -> ValueResult {
    let length = values[1].int().max(0) as usize;
    let is_padded = values.len() > 2;

    Ok(match &values[0] {
        Value::Text(text) if is_padded => {
            check_length(length)?;
            text.chars().chain(std::iter::repeat(' ')).take(length).collect::<String>().into()
        }
        Value::Text(text) => text.chars().take(length).collect::<String>().into(),
        Value::Bytes(bytes) => bytes[..length.min(bytes.len())].into(),
        at @ (Value::Time(_) | Value::Micros(_)) if length < 6 => {
            Value::time(time::floor(at.micros(), 10_i64.pow(6 - length as u32)))
        }
        other => other.clone(),
    })
}
