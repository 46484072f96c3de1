//! Functions that build and read values of `ROW` and `ARRAY`.

use super::operators::unify;
use super::typed::Typed;
use super::{Functions, constant};
use crate::problem::{PlanResult, Problem, refuse};
use crate::row::{Value, maps, types};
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
    functions.add("item(collection, value)", item);
    functions.add_strict("cardinality(collection)", DataType::Int32, |values| {
        Ok(Value::Int(values[0].items().len() as i64))
    });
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

fn item(arguments: Vec<Typed>) -> PlanResult<Typed> {
    let [collection, index] = [0, 1].map(|place| arguments[place].clone());
    if maps::is_map(&collection.data_type) {
        return super::maps::value_at(collection, index);
    }
    if !index.data_type.is_integer() && !index.data_type.is_null() {
        refuse!(
            "the index of an ARRAY is an integer, not {}; convert it with CAST",
            types::name(&index.data_type)
        );
    }

    let result = types::element_of(&collection.data_type).clone();
    Typed::strict(arguments, result, |values| {
        let index = usize::try_from(values[1].int().saturating_sub(1)).ok();
        Ok(index.and_then(|index| values[0].items().get(index)).cloned().into())
    })
}
