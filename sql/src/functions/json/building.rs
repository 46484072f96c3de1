//! Functions that write JSON. As in Flink, the keys of an object are sorted.

use super::compact;
use crate::functions::Functions;
use crate::functions::text::check_length;
use crate::functions::typed::Typed;
use crate::row::text::{self, Style};
use crate::row::{Value, ValueResult, maps, time, types, zones};
use arrow::datatypes::DataType::{self, Utf8};
use serde_json::value::RawValue;
use std::collections::BTreeMap;

pub fn register(functions: &mut Functions) {
    functions.add("json_string|$json_string(value)", |arguments| {
        let data_type = arguments[0].data_type.clone();
        let in_utc = zones::strip(&data_type);
        Typed::strict(arguments, Utf8, move |values| {
            time::check_all(&values[0], &in_utc)?;
            checked(to_json(&values[0], &data_type))
        })
    });
    functions.add_strict("json(text)", Utf8, |values| match values[0].text().trim() {
        "" => Ok(Value::Null),
        text => serde_json::from_str::<&RawValue>(text)
            .map(|_| compact(text).into())
            .map_err(|error| format!("invalid JSON: {error}")),
    });

    functions.add_strict("json_quote(text)", Utf8, |values| {
        checked(in_ascii(&quoted(values[0].text())))
    });
    functions.add_strict("json_unquote(text)", Utf8, |values| {
        Ok(serde_json::from_str::<String>(values[0].text()).map_or(values[0].clone(), Value::from))
    });

    functions.add("$json_array(array, condition)", |arguments| {
        Typed::by_row(arguments, Utf8, |values| {
            checked(array(members(values).map(|(_, json)| json)))
        })
    });
    functions.add("$json_object(array, condition)", |arguments| {
        Typed::by_row(arguments, Utf8, |values| {
            if members(values).any(|(key, _)| key.is_null()) {
                return Err("a key is NULL".to_owned());
            }
            checked(object(members(values).map(|(key, json)| (key.text().to_owned(), json))))
        })
    });
}

/// Iterates over the keys and values that the parser has put into rows. The second argument tells whether `NULL` is kept.
fn members(arguments: &[Value]) -> impl Iterator<Item = (&Value, String)> {
    arguments[0].items().iter().filter_map(|row| match row.items().last()? {
        Value::Null => arguments[1].is_true().then(|| (&row.items()[0], "null".to_owned())),
        json => Some((&row.items()[0], json.text().to_owned())),
    })
}

fn checked(json: String) -> ValueResult {
    check_length(json.len()).map(|()| json.into())
}

fn to_json(value: &Value, data_type: &DataType) -> String {
    let shown = |style| text::show(value, &zones::strip(data_type), style);
    match (value, data_type) {
        (Value::Null, _) => "null".to_owned(),
        (Value::Bool(_) | Value::Int(_), _) => shown(Style::Output),
        (Value::Float(number), _) if number.get().is_finite() => shown(Style::Cast),
        (Value::Decimal(_), _) => shown(Style::Output),
        (_, DataType::Timestamp(..)) => {
            let zone = if zones::of(data_type).is_some() { "Z" } else { "" };
            let time = time::to_civil(value.micros())
                .map_or(shown(Style::Output), |time| time.to_string());
            quoted(&(time + zone))
        }
        (_, DataType::Struct(fields)) => object(
            fields
                .iter()
                .zip(value.items())
                .map(|(field, part)| (field.name().clone(), to_json(part, field.data_type()))),
        ),
        _ if let Some([keys, values]) = maps::parts(data_type) => object(
            maps::pairs(value)
                .map(|(key, value)| (text::show(key, keys, Style::Output), to_json(value, values))),
        ),
        (Value::List(items), _) => {
            array(items.iter().map(|item| to_json(item, types::element_of(data_type))))
        }
        _ => quoted(&shown(Style::Output)),
    }
}

fn array(items: impl Iterator<Item = String>) -> String {
    format!("[{}]", Vec::from_iter(items).join(","))
}

fn object(members: impl Iterator<Item = (String, String)>) -> String {
    let members = BTreeMap::from_iter(members)
        .into_iter()
        .map(|(key, json)| format!("{}:{json}", quoted(&key)));
    format!("{{{}}}", Vec::from_iter(members).join(","))
}

fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

fn in_ascii(json: &str) -> String {
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(b'/') => r"\/".to_owned(),
        Ok(byte @ ..128) => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    json.encode_utf16().map(escape).collect()
}
