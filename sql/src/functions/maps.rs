//! Functions that build and read maps.

use super::Functions;
use super::arrays::keeping_type;
use super::operators::unify;
use super::patterns::regex_of;
use super::typed::Typed;
use crate::problem::{PlanResult, refuse};
use crate::row::maps::{self, from_pairs, map_of, pair_of};
use crate::row::{Value, types};
use arrow::datatypes::DataType::{self, Utf8};

pub fn register(functions: &mut Functions) {
    functions.add("$map(value, value..)", literal);
    functions.add("map_keys(map)", |arguments| part_of_pairs(arguments, 0));
    functions.add("map_values(map)", |arguments| part_of_pairs(arguments, 1));
    functions.add("map_entries(map)", |arguments| {
        let [key, value] = parts_of(&arguments[0]);
        Typed::strict(arguments, types::array_of(pair_of(key, value)), |values| {
            Ok(values[0].clone())
        })
    });
    functions.add("map_union(map..)", |arguments| keeping_type(unify(arguments)?, maps::union));
    functions.add("map_from_arrays(array, array)", from_arrays);
    functions.add("str_to_map(text, text?, text?)", from_text);
}

fn parts_of(map: &Typed) -> [DataType; 2] {
    maps::parts(&map.data_type).unwrap_or([&DataType::Null; 2]).map(DataType::clone)
}

fn literal(arguments: Vec<Typed>) -> PlanResult<Typed> {
    if !arguments.len().is_multiple_of(2) {
        refuse!("the last key of the MAP has no value; write MAP[key, value, key, value]");
    }
    let keys = unify(arguments.iter().step_by(2).cloned().collect())?;
    let values = unify(arguments.into_iter().skip(1).step_by(2).collect())?;

    let result = map_of(keys[0].data_type.clone(), values[0].data_type.clone());
    Typed::by_row([keys, values].concat(), result, |all| {
        let (keys, values) = all.split_at(all.len() / 2);
        Ok(zipped(keys, values))
    })
}

fn zipped(keys: &[Value], values: &[Value]) -> Value {
    from_pairs(keys.iter().cloned().zip(values.iter().cloned()))
}

/// Returns `map[key]`.
pub fn value_at(map: Typed, key: Typed) -> PlanResult<Typed> {
    let [key_type, value_type] = parts_of(&map);
    let key = unify(vec![key, Typed::column(0, key_type)])?.remove(0);
    let map = map.cast(&map_of(key.data_type.clone(), value_type.clone()))?;

    Typed::strict(vec![map, key], value_type, |values| {
        let pairs = values[0].items();
        Ok(maps::search(pairs, &values[1]).ok().map(|index| pairs[index].items()[1].clone()).into())
    })
}

fn part_of_pairs(arguments: Vec<Typed>, part: usize) -> PlanResult<Typed> {
    let result = types::array_of(parts_of(&arguments[0])[part].clone());
    Typed::strict(arguments, result, move |values| {
        Ok(Value::list(values[0].items().iter().map(|pair| pair.items()[part].clone())))
    })
}

fn from_arrays(arguments: Vec<Typed>) -> PlanResult<Typed> {
    let [key, value] = [0, 1].map(|index| types::element_of(&arguments[index].data_type).clone());
    Typed::strict(arguments, map_of(key, value), |arrays| {
        match [arrays[0].items(), arrays[1].items()] {
            [keys, values] if keys.len() == values.len() => Ok(zipped(keys, values)),
            [keys, values] => {
                Err(format!("there are {} keys and {} values", keys.len(), values.len()))
            }
        }
    })
}

/// Both separators are regular expressions.
fn from_text(arguments: Vec<Typed>) -> PlanResult<Typed> {
    let separator = |index, usual: &str| {
        regex_of(arguments.get(index).unwrap_or(&Typed::literal(&usual.into())))
    };
    let of_pairs = separator(1, ",")?;
    let of_values = separator(2, "=")?;

    Typed::strict(arguments, map_of(Utf8, Utf8), move |values| {
        let mut pairs: Vec<_> = of_pairs.split(values[0].text()).collect();
        // As in Java, empty parts at the end don't count.
        while pairs.pop_if(|pair| pair.is_empty()).is_some() {}

        Ok(from_pairs(pairs.into_iter().map(|pair| {
            let mut parts = of_values.splitn(pair, 2);
            (parts.next().into(), parts.next().into())
        })))
    })
}
