//! Functions of arrays. They compare items as keys do, so `NULL` equals `NULL`.

use super::Functions;
use super::operators::unify;
use super::text::join;
use super::typed::Typed;
use crate::problem::PlanResult;
use crate::row::{Value, ValueResult, types};
use arrow::datatypes::DataType;
use rustc_hash::FxHashSet;

/// Each view may double an array.
const MAX_ITEMS: usize = 16_000_000;

pub fn register(functions: &mut Functions) {
    add_with_item(functions, "array_contains", Some(DataType::Boolean), |items, item| {
        items.contains(item).into()
    });
    add_with_item(functions, "array_position", Some(DataType::Int32), |items, item| {
        let position = items.iter().position(|known| known == item).map_or(0, |index| index + 1);
        (!item.is_null()).then_some(Value::Int(position as i64)).into()
    });
    add_with_item(functions, "array_append", None, |items, item| {
        copied(items.iter().chain([item]))
    });
    add_with_item(functions, "array_prepend", None, |items, item| {
        copied([item].into_iter().chain(items))
    });
    add_with_item(functions, "array_remove", None, |items, item| {
        copied(items.iter().filter(|known| *known != item))
    });

    add_of_arrays(functions, "array_concat(array..)", |arrays| {
        copied(arrays.iter().flat_map(Value::items))
    });
    add_of_arrays(functions, "array_reverse(array)", |arrays| {
        copied(arrays[0].items().iter().rev())
    });
    add_of_arrays(functions, "array_distinct(array)", |arrays| distinct(arrays[0].items().iter()));
    add_of_arrays(functions, "array_union(array, array)", |arrays| {
        distinct(arrays.iter().flat_map(Value::items))
    });
    add_of_arrays(functions, "array_except(array, array)", except);
    add_of_arrays(functions, "array_intersect(array, array)", |arrays| {
        let others = FxHashSet::from_iter(arrays[1].items());
        distinct(arrays[0].items().iter().filter(|item| others.contains(item)))
    });

    functions
        .add("array_slice(array, integer, integer?)", |arguments| keeping_type(arguments, slice));
    functions.add("array_sort(array, condition?, condition?)", |arguments| {
        keeping_type(arguments, sorted)
    });
    functions.add("array_join(array, text, text?)", joined);

    add_choice(functions, "array_max", |items| Ok(items.iter().max()));
    add_choice(functions, "array_min", |items| {
        Ok(items.iter().filter(|item| !item.is_null()).min())
    });
    add_choice(functions, "element", |items| match items {
        [] | [_] => Ok(items.first()),
        _ => Err("the array has more than one element".to_owned()),
    });
}

/// Adds a function of an array and an item, which may be `NULL`. By default, its result is such an array.
fn add_with_item(
    functions: &mut Functions,
    name: &str,
    result: Option<DataType>,
    compute: fn(&[Value], &Value) -> Value,
) {
    functions.add(&format!("{name}(array, value)"), move |arguments| {
        let present = Typed::column(0, types::element_of(&arguments[0].data_type).clone());
        let item = unify(vec![arguments[1].clone(), present])?.remove(0);
        let array = arguments[0].clone().cast(&types::array_of(item.data_type.clone()))?;

        let result = result.clone().unwrap_or(array.data_type.clone());
        Typed::by_row(vec![array, item], result, move |values| {
            Ok((!values[0].is_null()).then(|| compute(values[0].items(), &values[1])).into())
        })
    });
}

fn add_of_arrays(functions: &mut Functions, signature: &str, compute: fn(&[Value]) -> Value) {
    functions.add(signature, move |arrays| keeping_type(unify(arrays)?, compute));
}

/// Adds a function whose result is one of the items.
fn add_choice(
    functions: &mut Functions,
    name: &str,
    choose: fn(&[Value]) -> ValueResult<Option<&Value>>,
) {
    functions.add(&format!("{name}(array)"), move |arguments| {
        let result = types::element_of(&arguments[0].data_type).clone();
        Typed::strict(arguments, result, move |values| {
            Ok(choose(values[0].items())?.cloned().into())
        })
    });
}

/// Calls a function whose result has the type of its first argument.
pub fn keeping_type(arguments: Vec<Typed>, compute: fn(&[Value]) -> Value) -> PlanResult<Typed> {
    let result = arguments[0].data_type.clone();
    Typed::strict(arguments, result, move |values| {
        if values.iter().map(|value| value.items().len()).sum::<usize>() > MAX_ITEMS {
            return Err(format!("the arguments have more than {MAX_ITEMS} items"));
        }
        Ok(compute(values))
    })
}

fn copied<'a>(items: impl Iterator<Item = &'a Value>) -> Value {
    Value::list(items.cloned())
}

fn distinct<'a>(items: impl Iterator<Item = &'a Value>) -> Value {
    let mut seen = FxHashSet::default();
    copied(items.filter(|item| seen.insert(*item)))
}

fn except(arrays: &[Value]) -> Value {
    let others = FxHashSet::from_iter(arrays[1].items());
    distinct(arrays[0].items().iter().filter(|item| !others.contains(item)))
}

/// Both positions are included. 0 counts as 1, and a negative one from the end.
fn slice(values: &[Value]) -> Value {
    let items = values[0].items();
    let position = |value: &Value| match value.int() {
        from_end @ ..0 => (from_end + items.len() as i64 + 1).max(0) as usize,
        position => position.max(1) as usize,
    };
    let last = values.get(2).map_or(items.len(), position);
    copied(items.iter().take(last).skip(position(&values[1]).saturating_sub(1)))
}

fn sorted(values: &[Value]) -> Value {
    let ascends = values.get(1).is_none_or(Value::is_true);
    let has_nulls_first = values.get(2).map_or(ascends, Value::is_true);

    let mut items = values[0].items().to_vec();
    items.sort_by(|one, other| if ascends { one.cmp(other) } else { other.cmp(one) });
    items.sort_by_key(|item| item.is_null() != has_nulls_first);
    Value::list(items)
}

fn joined(mut arguments: Vec<Typed>) -> PlanResult<Typed> {
    arguments[0] = arguments[0].clone().cast(&types::array_of(DataType::Utf8))?;
    Typed::strict(arguments, DataType::Utf8, |values| {
        let items = values[0]
            .items()
            .iter()
            .map(|item| values.get(2).filter(|_| item.is_null()).unwrap_or(item));
        join(values[1].text(), &Vec::from_iter(items.cloned()))
    })
}
