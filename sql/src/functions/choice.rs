//! Functions that choose one of their arguments.

use super::Functions;
use super::operators::{binary, not, unify};
use super::typed::Typed;
use super::typed::references::{case, is_null};
use crate::problem::PlanResult;
use crate::row::Value;
use datafusion_common::ScalarValue;
use datafusion_expr::Operator;

pub fn register(functions: &mut Functions) {
    functions.add("coalesce(value..)", coalesce);
    functions.add("ifnull(value, value)", coalesce);
    functions.add("if(condition, value, value)", |values| {
        case(values[..1].to_vec(), values[1..].to_vec())
    });
    functions.add("nullif(value, value)", |values| {
        let is_equal = binary(values[0].clone(), Operator::Eq, values[1].clone())?;
        case(vec![is_equal], vec![Typed::literal(&ScalarValue::Null), values[0].clone()])
    });

    functions.add("elt(integer, text..)", |arguments| {
        Typed::by_row(arguments, arrow::datatypes::DataType::Utf8, |values| {
            let index = usize::try_from(values[0].int()).ok().filter(|index| *index > 0);
            Ok(index.and_then(|index| values.get(index)).cloned().into())
        })
    });
    functions.add("greatest(value..)", |values| extreme(values, |values| values.iter().max()));
    functions.add("least(value..)", |values| extreme(values, |values| values.iter().min()));
}

/// Builds a `CASE`, which computes a value only for the rows that need it.
fn coalesce(values: Vec<Typed>) -> PlanResult<Typed> {
    let conditions = values[..values.len() - 1].iter().map(|value| not(is_null(value.clone())?));
    case(conditions.collect::<PlanResult<_>>()?, values)
}

fn extreme(values: Vec<Typed>, choose: fn(&[Value]) -> Option<&Value>) -> PlanResult<Typed> {
    let values = unify(values)?;
    let result = values[0].data_type.clone();
    Typed::strict(values, result, move |values| Ok(choose(values).cloned().into()))
}
