//! Rows, arrays and maps as text, such as `(1, [a, NULL, 'b, c'], {k=2})`, which is their form in CSV.

use super::text::{self, Style};
use super::{Value, ValueResult, maps};
use arrow::datatypes::DataType;

/// The characters that end an item without quotes.
const ENDS: [char; 3] = [',', ')', ']'];
const ENDS_IN_MAPS: [char; 3] = [',', '=', '}'];

pub fn show(items: &[Value], data_type: &DataType, style: Style) -> String {
    if let Some(types) = maps::parts(data_type) {
        let show_pair = |pair: &Value| {
            [0, 1]
                .map(|part| show_item(&pair.items()[part], types[part], style, ENDS_IN_MAPS))
                .join("=")
        };
        return format!("{{{}}}", items.iter().map(show_pair).collect::<Vec<_>>().join(", "));
    }

    let shown = items.iter().enumerate().filter_map(|(index, item)| {
        Some(show_item(item, type_of_item(data_type, index)?, style, ENDS))
    });
    let [open, close] = brackets(data_type);
    format!("{open}{}{close}", shown.collect::<Vec<_>>().join(", "))
}

/// Puts an item in quotes if it couldn't be read back without them. Flink's `CAST` never does.
fn show_item(item: &Value, data_type: &DataType, style: Style, ends: [char; 3]) -> String {
    let shown = text::show(item, data_type, style);
    let is_leaf = !item.is_missing() && !data_type.is_nested();
    let is_unclear =
        matches!(&*shown, "" | "NULL") || shown.starts_with('\'') || shown.contains(ends);

    if style == Style::Output && is_leaf && is_unclear {
        format!("'{}'", shown.replace('\'', "''"))
    } else {
        shown
    }
}

/// Writes a row or an array in Flink's form, such as `1;2;3`, which has no quotes.
pub fn join(
    items: &[Value],
    data_type: &DataType,
    delimiter: &str,
    null: &str,
) -> ValueResult<String> {
    let show = |(index, item): (usize, &Value)| {
        let shown = match type_of_item(data_type, index) {
            Some(item_type) if !item.is_null() => text::show(item, item_type, Style::Output),
            _ => null.to_owned(),
        };
        if shown.contains(delimiter) {
            return Err(format!(
                "the item '{:.60}' contains '{delimiter}', and would be read as two; choose another 'csv.array-element-delimiter'",
                text::printable(&shown)
            ));
        }
        Ok(shown)
    };
    Ok(items.iter().enumerate().map(show).collect::<ValueResult<Vec<_>>>()?.join(delimiter))
}

/// Reads a row or an array in Flink's form. Like a whole field, an empty item is `NULL`.
pub fn split(field: &str, data_type: &DataType, delimiter: &str, null: &str) -> Option<Value> {
    let parse = |(index, item): (usize, &str)| match type_of_item(data_type, index)? {
        _ if item.is_empty() || item == null => Some(Value::Null),
        item_type => text::parse_field(item, item_type).ok(),
    };
    let items: Vec<_> = field.split(delimiter).enumerate().map(parse).collect::<Option<_>>()?;
    has_all_fields(&items, data_type).then(|| Value::list(items))
}

/// Returns `true` if a field looks like our own form, even if one of its ends is lost.
pub fn has_bracket(field: &str, data_type: &DataType) -> bool {
    let [_, close] = brackets(data_type);
    let field = field.trim_ascii();
    field.starts_with(['[', '(', '{']) || field.ends_with(close)
}

fn has_all_fields(items: &[Value], data_type: &DataType) -> bool {
    !matches!(data_type, DataType::Struct(fields) if items.len() < fields.len())
}

/// Reads a whole text.
pub fn parse(mut text: &str, data_type: &DataType) -> Option<Value> {
    take_items(&mut text, data_type).filter(|_| text.is_empty())
}

/// Takes a row or an array from the start of `rest`.
fn take_items(rest: &mut &str, data_type: &DataType) -> Option<Value> {
    let [open, close] = brackets(data_type);
    *rest = rest.strip_prefix(open)?;

    let mut items = Vec::new();
    while !rest.starts_with(close) {
        if !items.is_empty() {
            *rest = rest.strip_prefix(", ").or(rest.strip_prefix(','))?;
        }
        items.push(match maps::parts(data_type) {
            Some(types) => take_pair(rest, types)?,
            None => take_item(rest, type_of_item(data_type, items.len())?, ENDS)?,
        });
    }
    *rest = &rest[1..];
    if maps::is_map(data_type) {
        return Some(maps::union(&[Value::list(items)]));
    }

    has_all_fields(&items, data_type).then(|| Value::list(items))
}

fn take_pair(rest: &mut &str, [key, value]: [&DataType; 2]) -> Option<Value> {
    let key = take_item(rest, key, ENDS_IN_MAPS)?;
    *rest = rest.strip_prefix('=')?;
    Some(Value::list([key, take_item(rest, value, ENDS_IN_MAPS)?]))
}

fn take_item(rest: &mut &str, data_type: &DataType, ends: [char; 3]) -> Option<Value> {
    if data_type.is_nested() && !rest.starts_with("NULL") {
        return take_items(rest, data_type);
    }
    if rest.starts_with('\'') {
        return text::parse_field(&take_quoted(rest)?, data_type).ok();
    }

    let (word, after) = rest.split_at(rest.find(ends)?);
    *rest = after;
    if word == "NULL" { Some(Value::Null) } else { text::parse_field(word, data_type).ok() }
}

/// Takes a text in quotes, in which each quote is doubled.
fn take_quoted(rest: &mut &str) -> Option<String> {
    let mut pieces = Vec::new();
    while let Some(inside) = rest.strip_prefix('\'') {
        let (piece, after) = inside.split_once('\'')?;
        pieces.push(piece);
        *rest = after;
    }
    Some(pieces.join("'"))
}

fn type_of_item(data_type: &DataType, index: usize) -> Option<&DataType> {
    match data_type {
        DataType::Struct(fields) => fields.get(index).map(|field| field.data_type()),
        DataType::List(item) => Some(item.data_type()),
        _ => None,
    }
}

fn brackets(data_type: &DataType) -> [char; 2] {
    match data_type {
        DataType::Struct(_) => ['(', ')'],
        map if maps::is_map(map) => ['{', '}'],
        _ => ['[', ']'],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::row::types;
    use proptest::prelude::*;

    fn row_type() -> DataType {
        let texts = types::array_of(DataType::Utf8);
        DataType::Struct(vec![types::column("s", DataType::Utf8), types::column("l", texts)].into())
    }

    proptest! {
        #[test]
        fn any_texts_come_back(texts in prop::collection::vec(prop::option::of("NULL|[ä ,'()\\[\\]]{0,4}"), 1..5)) {
            let mut values = texts.into_iter().map(|text| text.map_or(Value::Null, Value::from));
            let first = values.next().expect("there is one");
            let row = Value::list(vec![first, Value::list(values.collect::<Vec<_>>())]);

            let shown = text::show(&row, &row_type(), Style::Output);
            prop_assert_eq!(parse(&shown, &row_type()), Some(row), "{}", shown);
        }
    }

    #[test]
    fn other_shapes_are_refused() {
        for text in
            ["", "(a)", "(a, [], b)", "(a, [b)", "(a, []) ", "('a, [])", "(a, NULLs)", "[a, []]"]
        {
            assert_eq!(parse(text, &row_type()), None, "{text}");
        }
    }
}
