//! Arithmetic, comparisons, logic and `CASE`. Operands are converted by Flink's rules, and an overflow is an error.

use super::typed::{Typed, to_arrays};
use crate::problem::{PlanResult, Problem, refuse};
use crate::row::arrays::from_array;
use crate::row::decimal::{self, Digits, MIN_SCALE};
use crate::row::{Float, Value, time, types, zones};
use arrow::array::{ArrayRef, AsArray, Decimal128Array, Decimal128Builder};
use arrow::datatypes::{DataType, Int64Type, Schema, i256};
use datafusion_common::ScalarValue;
use datafusion_expr::Operator::{self, *};
use datafusion_physical_expr::expressions::{self as physical, BinaryExpr, CaseExpr};
use std::sync::Arc;

pub fn binary(left: Typed, operator: Operator, right: Typed) -> PlanResult<Typed> {
    match operator {
        And | Or => native(&[condition(left)?, condition(right)?], operator, DataType::Boolean),
        Plus | Minus | Multiply | Divide | Modulo => arithmetic(left, operator, right),
        Lt | LtEq | Gt | GtEq => {
            compare(unify(text_as_number(with_numbers(vec![left, right])?)?)?, operator)
        }
        _ => compare(unify(with_flags(with_numbers(vec![left, right])?)?)?, operator),
    }
}

fn compare(operands: Vec<Typed>, operator: Operator) -> PlanResult<Typed> {
    // As in Java, NaN is neither less nor greater than anything, and equals nothing.
    let of_floats: Option<fn(&f64, &f64) -> bool> = match operator {
        _ if !operands[0].data_type.is_floating() => None,
        Eq => Some(f64::eq),
        NotEq => Some(f64::ne),
        Lt => Some(f64::lt),
        LtEq => Some(f64::le),
        Gt => Some(f64::gt),
        GtEq => Some(f64::ge),
        _ => None,
    };

    match of_floats {
        Some(holds) => Typed::strict(operands, DataType::Boolean, move |values| {
            Ok(Value::from(holds(&values[0].float(), &values[1].float())))
        }),
        None => native(&comparable(operands)?, operator, DataType::Boolean),
    }
}

/// Reads digits in quotes as a number if they are compared with integers, as the names of folders often are.
fn with_numbers(values: Vec<Typed>) -> PlanResult<Vec<Typed>> {
    let has_integer = values.iter().any(|value| value.data_type.is_integer());
    let convert = |value: Typed| match &value.constant {
        Some(ScalarValue::Utf8(Some(text))) if has_integer && text.parse::<i64>().is_ok() => {
            value.cast(&DataType::Int64)
        }
        _ => Ok(value),
    };
    values.into_iter().map(convert).collect()
}

/// Reads a text such as `'true'` as a condition if it is compared with one.
fn with_flags(values: Vec<Typed>) -> PlanResult<Vec<Typed>> {
    let has_flag = values.iter().any(|value| value.data_type == DataType::Boolean);
    let convert = |value: Typed| match value.data_type {
        DataType::Utf8 if has_flag => value.cast(&DataType::Boolean),
        _ => Ok(value),
    };
    values.into_iter().map(convert).collect()
}

/// Reads a text as a number if it is compared with one. Flink refuses that for `=`.
fn text_as_number(values: Vec<Typed>) -> PlanResult<Vec<Typed>> {
    let Some(number) =
        values.iter().map(|value| value.data_type.clone()).find(DataType::is_numeric)
    else {
        return Ok(values);
    };
    // The text may have a fraction, and an integer may be too large for a float.
    let number = if number.is_integer() { DataType::Decimal128(38, 18) } else { DataType::Float64 };
    values
        .into_iter()
        .map(
            |value| if value.data_type == DataType::Utf8 { value.cast(&number) } else { Ok(value) },
        )
        .collect()
}

fn native(operands: &[Typed], operator: Operator, result: DataType) -> PlanResult<Typed> {
    let operation =
        BinaryExpr::new(operands[0].physical.clone(), operator, operands[1].physical.clone());
    Typed::node(Arc::new(operation.with_fail_on_overflow(true)), operands, result)
}

pub fn condition(value: Typed) -> PlanResult<Typed> {
    match &value.data_type {
        DataType::Boolean | DataType::Null => value.cast(&DataType::Boolean),
        other => {
            refuse!("expected a condition, found {}; compare it with something", types::name(other))
        }
    }
}

/// Returns the type in which values meet. A literal text takes the type of a time beside it.
pub fn common_type(values: &[Typed]) -> PlanResult<DataType> {
    let has_time = values.iter().any(|value| value.data_type.is_temporal());
    let has_timestamp =
        values.iter().any(|value| matches!(value.data_type, DataType::Timestamp(..)));
    let has_decimal =
        values.iter().any(|value| matches!(value.data_type, DataType::Decimal128(..)));

    values.iter().try_fold(DataType::Null, |so_far, value| {
        let next = match value.constant {
            Some(ScalarValue::Utf8(ref text)) if has_timestamp => {
                let micros = text.as_deref().and_then(time::parse_leniently).unwrap_or(0);
                if micros % 1000 == 0 { types::TIMESTAMP } else { types::FINE_TIMESTAMP }
            }
            Some(ScalarValue::Utf8(_)) if has_time => DataType::Null,
            _ if has_decimal => type_beside_decimal(value),
            _ => value.data_type.clone(),
        };
        types::common(&so_far, &next).ok_or_else(|| {
            Problem::new(format_args!(
                "{} and {} can't be compared or mixed; convert one with CAST",
                types::name(&so_far),
                types::name(&next)
            ))
        })
    })
}

/// Flink's small literals are `INT`s, and the scale of a result depends on their 10 digits.
fn type_beside_decimal(value: &Typed) -> DataType {
    match value.constant {
        Some(ScalarValue::Int64(Some(number))) if i32::try_from(number).is_ok() => DataType::Int32,
        _ => value.data_type.clone(),
    }
}

pub fn unify(values: Vec<Typed>) -> PlanResult<Vec<Typed>> {
    let common = common_type(&values)?;
    values.into_iter().map(|value| value.cast(&common)).collect()
}

fn comparable(values: Vec<Typed>) -> PlanResult<Vec<Typed>> {
    let prepare = |value: Typed| match value.data_type.clone() {
        DataType::Null => value.cast(&DataType::Boolean),
        // Arrow tells -0 from 0, and one NaN from another.
        float if float.is_floating() => Typed::strict(vec![value], float, |values| {
            Ok(Float::from(values[0].float()).canonical().into())
        }),
        _ => Ok(value),
    };
    unify(values)?.into_iter().map(prepare).collect()
}

fn arithmetic(left: Typed, operator: Operator, right: Typed) -> PlanResult<Typed> {
    match (&left.data_type, operator, &right.data_type) {
        (DataType::Interval(_), Plus, DataType::Timestamp(..) | DataType::Date32) => {
            return arithmetic(right, Plus, left);
        }
        (DataType::Timestamp(..) | DataType::Date32, Plus | Minus, DataType::Interval(_)) => {
            // As in Flink, a day that is added to an instant always has 24 hours.
            let zone = zones::of(&left.data_type);
            let time = left.relabelled(None)?;
            let result = type_after(&time.data_type, &right);
            return native(&[time.cast(&result)?, right], operator, result)?.relabelled(zone);
        }
        (one, _, other)
            if [one, other].iter().all(|operand| operand.is_numeric() || operand.is_null()) => {}
        (one, _, other) => {
            let is_interval = |operand: &DataType| matches!(operand, DataType::Interval(_));
            let advice = if is_interval(one) || is_interval(other) {
                "add each INTERVAL to a time, as in t + n * INTERVAL '1' SECOND, or use TIMESTAMPADD"
            } else if one.is_temporal() || other.is_temporal() {
                "add an INTERVAL, or use TIMESTAMPADD or TIMESTAMPDIFF"
            } else {
                "convert text with CAST, or join texts with ||"
            };
            refuse!(
                "{} {operator} {} is not defined; {advice}",
                types::name(one),
                types::name(other)
            )
        }
    }

    let operands = vec![left, right];
    match common_type(&operands)? {
        DataType::Null => Typed::of_value(Value::NULL, &DataType::Int64),
        DataType::Decimal128(..) => exact(operands, operator),
        result => native(&unify(operands)?, operator, result),
    }
}

/// Returns the type of a time to which an interval is added. It is fine enough for both.
pub fn type_after(time: &DataType, interval: &Typed) -> DataType {
    let needed = match interval.constant {
        Some(ScalarValue::IntervalMonthDayNano(Some(span))) => match span.nanoseconds {
            0 => return time.clone(),
            nanos if nanos % 1_000_000 != 0 => types::FINE_TIMESTAMP,
            nanos if nanos % 1_000_000_000 == 0 && *time != DataType::Date32 => {
                return time.clone();
            }
            _ => types::TIMESTAMP,
        },
        _ => types::TIMESTAMP,
    };
    types::common(time, &needed).unwrap_or(needed)
}

fn exact(operands: Vec<Typed>, operator: Operator) -> PlanResult<Typed> {
    let left = Digits::of(&type_beside_decimal(&operands[0]));
    let right = Digits::of(&type_beside_decimal(&operands[1]));
    let scale = left.scale.max(right.scale);
    let digits = match operator {
        Multiply => Digits { whole: left.whole + right.whole + 1, scale: left.scale + right.scale },
        Divide => Digits {
            whole: left.whole + right.scale,
            scale: MIN_SCALE.max(left.scale + right.whole + right.scale + 1),
        },
        Modulo => Digits { whole: left.whole.min(right.whole), scale },
        _ => Digits { whole: left.whole.max(right.whole) + 1, scale },
    };

    let result = digits.to_type();
    let Digits { whole, scale } = Digits::of(&result);
    let scales = [left.scale, right.scale, scale];
    let limit = 10_u128.pow((whole + scale) as u32);

    // A `Value` would allocate for each decimal.
    Typed::by_batch(operands, result.clone(), move |columns, rows| {
        let compute = |left: i128, right: i128| {
            if matches!(operator, Divide | Modulo) && right == 0 {
                return Err("division by zero".to_owned());
            }
            compute_exactly(i256::from_i128(left), operator, i256::from_i128(right), scales)
                .and_then(i256::to_i128)
                .filter(|digits| digits.unsigned_abs() < limit)
                .ok_or_else(|| decimal::overflow(&result))
        };

        let arrays = to_arrays(columns, rows)?;
        let mut results = Decimal128Builder::with_capacity(rows).with_data_type(result.clone());
        for pair in digits_of(&arrays[0]).iter().zip(&digits_of(&arrays[1])) {
            match pair {
                (Some(left), Some(right)) => results.append_value(compute(left, right)?),
                _ => results.append_null(),
            }
        }
        Ok(Arc::new(results.finish()))
    })
}

fn digits_of(numbers: &ArrayRef) -> Decimal128Array {
    match numbers.data_type() {
        DataType::Decimal128(..) => numbers.as_primitive().clone(),
        DataType::Int64 => numbers.as_primitive::<Int64Type>().unary(i128::from),
        _ => from_array(numbers)
            .iter()
            .map(|number| (!number.is_null()).then(|| number.digits()))
            .collect(),
    }
}

#[inline]
fn compute_exactly(left: i256, operator: Operator, right: i256, scales: [i32; 3]) -> Option<i256> {
    let [left_scale, right_scale, result_scale] = scales;
    let scale = left_scale.max(right_scale);
    let aligned = |combine: fn(i256, i256) -> Option<i256>| {
        let result = combine(
            decimal::shift(left, scale - left_scale)?,
            decimal::shift(right, scale - right_scale)?,
        )?;
        decimal::shift(result, result_scale - scale)
    };

    match operator {
        Multiply => {
            decimal::shift(left.checked_mul(right)?, result_scale - left_scale - right_scale)
        }
        Divide => {
            decimal::divide(decimal::shift(left, result_scale + right_scale - left_scale)?, right)
        }
        Modulo => aligned(i256::checked_rem),
        Minus => aligned(i256::checked_sub),
        _ => aligned(i256::checked_add),
    }
}

pub fn negate(value: Typed) -> PlanResult<Typed> {
    let data_type = value.data_type.clone();
    if !data_type.is_numeric() && !data_type.is_null() {
        refuse!("expected a number after the minus, found {}", types::name(&data_type));
    }

    Typed::strict(vec![value], data_type.clone(), move |values| match &values[0] {
        Value::Float(number) => Ok((-number.get()).into()),
        exact => decimal::fit(Some(-exact.digits()), &data_type),
    })
}

pub fn not(value: Typed) -> PlanResult<Typed> {
    let value = condition(value)?;
    Typed::node(physical::not(value.physical.clone())?, &[value], DataType::Boolean)
}

pub fn is_null(value: Typed) -> PlanResult<Typed> {
    Typed::node(physical::is_null(value.physical.clone())?, &[value], DataType::Boolean)
}

/// Returns `value IS TRUE` or `value IS FALSE`.
pub fn is(value: Typed, truth: bool) -> PlanResult<Typed> {
    binary(condition(value)?, IsNotDistinctFrom, Typed::literal(&truth.into()))
}

/// Looks for the first value among the others. `inputs` has the columns that they read.
pub fn is_in(values: Vec<Typed>, inputs: &Schema) -> PlanResult<Typed> {
    let values = comparable(with_flags(with_numbers(values)?)?)?;
    let list = values[1..].iter().map(|item| item.physical.clone()).collect();
    let search = physical::in_list(values[0].physical.clone(), list, &false, inputs)?;
    let is_found = Typed::node(search, &values, DataType::Boolean)?;
    if !values[0].data_type.is_floating() {
        return Ok(is_found);
    }

    // Arrow would find a NaN, which equals nothing.
    binary(is_found, And, compare(vec![values[0].clone(); 2], Eq)?)
}

/// Returns the result of the first condition that holds. There is one more result, for `ELSE`.
pub fn case(conditions: Vec<Typed>, results: Vec<Typed>) -> PlanResult<Typed> {
    let conditions: Vec<_> = conditions.into_iter().map(condition).collect::<PlanResult<_>>()?;
    let results = unify(results)?;
    let otherwise = results[conditions.len()].clone();
    if conditions.is_empty() || otherwise.data_type.is_null() {
        return Ok(otherwise);
    }

    let branches = conditions
        .iter()
        .zip(&results)
        .map(|(condition, result)| (condition.physical.clone(), result.physical.clone()));
    let case = CaseExpr::try_new(None, branches.collect(), Some(otherwise.physical))?;
    Typed::node(Arc::new(case), &[conditions, results].concat(), otherwise.data_type)
}
