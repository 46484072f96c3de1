//! Functions that build and read values of `ROW` and `ARRAY`.

use super::operators::unify;
use super::typed::Typed;
use super::{Functions, constant};
use crate::problem::{PlanResult, Problem, refuse};
use crate::row::{Value, types};
use arrow::datatypes::DataType;

pub fn register(functions: &mut Functions) {
    functions.add("row(value..)", |values| {
        let fields = values
            .iter()
            .enumerate()
            .map(|(index, value)| types::column(&format!("EXPR${index}"), value.data_type.clone()));
        let result = DataType::Struct(fields.collect());
        Typed::by_row(values, result, |values| Ok(Value::list(values.to_vec())))
    });
    functions.add("array(value..)", |values| {
        let values = unify(values)?;
        let result = types::array_of(values[0].data_type.clone());
        Typed::by_row(values, result, |values| Ok(Value::list(values.to_vec())))
    });

    functions.add("field(value, text)", field);
    functions.add("item(array, integer)", item);
    functions.add_strict("cardinality(array)", DataType::Int32, |values| {
        Ok(Value::Int(values[0].items().len() as i64))
    });
    functions.add("array_contains(array, value)", contains);
}

fn field(arguments: Vec<Typed>) -> PlanResult<Typed> {
    let name = constant(&arguments[1], "the name of a field")?;
    let name = name.text();
    let DataType::Struct(fields) = &arguments[0].data_type else {
        refuse!(near: name, "{} has no field '{name}'; only a ROW has fields", types::name(&arguments[0].data_type));
    };

    let (index, field) = fields
        .find(name)
        .ok_or_else(|| Problem::unknown("field", name, fields.iter().map(|field| field.name())))?;
    let result = field.data_type().clone();
    Typed::strict(arguments, result, move |values| Ok(values[0].items()[index].clone()))
}

fn item_type(array: &Typed) -> DataType {
    match &array.data_type {
        DataType::List(item) => item.data_type().clone(),
        _ => DataType::Null,
    }
}

fn item(arguments: Vec<Typed>) -> PlanResult<Typed> {
    let result = item_type(&arguments[0]);
    Typed::strict(arguments, result, |values| {
        let index = usize::try_from(values[1].int().saturating_sub(1)).ok();
        Ok(index.and_then(|index| values[0].items().get(index)).cloned().into())
    })
}

fn contains(arguments: Vec<Typed>) -> PlanResult<Typed> {
    let wanted =
        unify(vec![arguments[1].clone(), Typed::column(0, item_type(&arguments[0]))])?.remove(0);
    let array = arguments[0].clone().cast(&types::array_of(wanted.data_type.clone()))?;

    Typed::by_row(vec![array, wanted], DataType::Boolean, |values| {
        Ok((!values[0].is_null())
            .then(|| Value::from(values[0].items().contains(&values[1])))
            .into())
    })
}
