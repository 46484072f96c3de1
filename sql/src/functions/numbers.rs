//! Functions of numbers.

use super::operators::binary;
use super::typed::Typed;
use super::{Functions, constant, time};
use crate::problem::{PlanResult, refuse};
use crate::row::decimal::{self, Digits, MAX_DIGITS};
use crate::row::text::{self, Style};
use crate::row::{Value, ValueResult, types};
use arrow::datatypes::DataType::{self, Float64};
use arrow::datatypes::i256;
use datafusion_expr::Operator;
use datafusion_functions::math;

pub fn register(functions: &mut Functions) {
    functions.add("mod(number, number)", |values| {
        binary(values[0].clone(), Operator::Modulo, values[1].clone())
    });
    functions.add("abs(number)", |values| same_type(values, f64::abs, |digits, _| digits.abs()));
    functions.add("sign(number)", |values| {
        same_type(
            values,
            |number| if number == 0.0 { number } else { number.signum() },
            |digits, one| digits.signum() * one,
        )
    });

    functions.add("round(number, integer?)", |values| round(values, Rounding::Nearest));
    functions.add("truncate(number, integer?)", |values| round(values, Rounding::TowardZero));
    functions.add("floor(value, text?)", |values| round_either(values, Rounding::Down));
    functions.add("ceil|ceiling(value, text?)", |values| round_either(values, Rounding::Up));

    functions.add("pi()", |_| Ok(Typed::literal(&std::f64::consts::PI.into())));
    functions.add("e()", |_| Ok(Typed::literal(&std::f64::consts::E.into())));
    functions.add_strict("power(double, double)", Float64, |values| {
        Ok(values[0].float().powf(values[1].float()).into())
    });
    functions.add_strict("sqrt(double)", Float64, |values| Ok(values[0].float().sqrt().into()));
    functions.add_strict("log(double, double?)", Float64, |values| match values {
        [base, number] => Ok(number.float().log(base.float()).into()),
        _ => Ok(values[0].float().ln().into()),
    });

    functions.add_library("exp(double)", Float64, math::exp);
    functions.add_library("ln(double)", Float64, math::ln);
    functions.add_library("log2(double)", Float64, math::log2);
    functions.add_library("log10(double)", Float64, math::log10);
    functions.add_library("sin(double)", Float64, math::sin);
    functions.add_library("cos(double)", Float64, math::cos);
    functions.add_library("tan(double)", Float64, math::tan);
    functions.add_library("cot(double)", Float64, math::cot);
    functions.add_library("sinh(double)", Float64, math::sinh);
    functions.add_library("cosh(double)", Float64, math::cosh);
    functions.add_library("tanh(double)", Float64, math::tanh);
    functions.add_library("asin(double)", Float64, math::asin);
    functions.add_library("acos(double)", Float64, math::acos);
    functions.add_library("atan(double)", Float64, math::atan);
    functions.add_library("atan2(double, double)", Float64, math::atan2);
    functions.add_library("degrees(double)", Float64, math::degrees);
    functions.add_library("radians(double)", Float64, math::radians);
}

/// Keeps the type of a number. `of_exact` gets its digits, and those of 1.
fn same_type(
    arguments: Vec<Typed>,
    of_float: fn(f64) -> f64,
    of_exact: fn(i128, i128) -> i128,
) -> PlanResult<Typed> {
    let data_type = arguments[0].data_type.clone();
    let one = 10_i128.pow(Digits::of(&data_type).scale as u32);

    Typed::strict(arguments, data_type.clone(), move |values| match &values[0] {
        Value::Float(number) => Ok(of_float(number.get()).into()),
        exact => decimal::fit(Some(of_exact(exact.digits(), one)), &data_type),
    })
}

/// The direction in which digits are dropped.
#[derive(Clone, Copy, PartialEq)]
enum Rounding {
    Nearest,
    TowardZero,
    Down,
    Up,
}

impl Rounding {
    /// Removes the last `count` digits.
    fn apply(self, digits: i256, count: i32) -> Option<i256> {
        let unit = decimal::power_of_ten(count.clamp(0, MAX_DIGITS + 1) as u32)?;
        let rest = digits % unit;

        Some(match self {
            Rounding::Nearest => decimal::divide(digits, unit)?,
            Rounding::Down if rest < i256::ZERO => digits / unit - i256::ONE,
            Rounding::Up if rest > i256::ZERO => digits / unit + i256::ONE,
            _ => digits / unit,
        })
    }
}

fn round_either(arguments: Vec<Typed>, rounding: Rounding) -> PlanResult<Typed> {
    match (&arguments[0].data_type, arguments.len()) {
        (DataType::Timestamp(..) | DataType::Date32 | DataType::Time32(_), 2) => {
            time::round(arguments, rounding == Rounding::Up)
        }
        (number, 1) if number.is_numeric() || number.is_null() => round(arguments, rounding),
        (other, _) => refuse!(
            "FLOOR and CEIL take a number, or a time and a unit as in FLOOR(time TO HOUR); found {}",
            types::name(other)
        ),
    }
}

fn round(arguments: Vec<Typed>, rounding: Rounding) -> PlanResult<Typed> {
    let places =
        arguments.get(1).map(|places| constant(places, "the number of places")).transpose()?;
    let places =
        places.map_or(0, |places| places.int().clamp((-MAX_DIGITS - 1).into(), 400) as i32);

    let Digits { whole, scale } = Digits::of(&arguments[0].data_type);
    let result = match &arguments[0].data_type {
        DataType::Decimal128(..) if places < scale => {
            Digits { whole: whole + 1, scale: places.max(0) }.to_type()
        }
        other => other.clone(),
    };

    Typed::strict(arguments, result.clone(), move |values| match &values[0] {
        Value::Float(number) if rounding == Rounding::Down => Ok(number.get().floor().into()),
        Value::Float(number) if rounding == Rounding::Up => Ok(number.get().ceil().into()),
        float @ Value::Float(_) => round_float(float, &result, places, rounding),
        exact => {
            let rounded = rounding.apply(decimal::wide(exact), scale - places);
            decimal::fit(
                rounded.and_then(|digits| decimal::shift(digits, (-places).max(0))?.to_i128()),
                &result,
            )
        }
    })
}

/// Rounds the number as it is printed, like Flink: 2.675 becomes 2.68, although the float is a little less.
fn round_float(
    value: &Value,
    data_type: &DataType,
    places: i32,
    rounding: Rounding,
) -> ValueResult {
    /// More than a float has, so that only `rounding` rounds.
    const GUARD_DIGITS: i32 = 20;

    let digits =
        decimal::parse(&text::show(value, data_type, Style::Output), places + GUARD_DIGITS);
    match digits.and_then(|digits| rounding.apply(i256::from_i128(digits), GUARD_DIGITS)?.to_i128())
    {
        Some(rounded) => text::parse(&format!("{rounded}e{}", -places), data_type),
        // It is so large that it has no digit at that place.
        None => Ok(value.clone()),
    }
}
