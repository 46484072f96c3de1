//! Functions of text. Positions count characters, from 1.

use super::Functions;
use super::typed::Typed;
use crate::row::{Value, ValueResult, types};
use arrow::datatypes::DataType::{Boolean, Int32, Utf8};
use datafusion_functions::{string, unicode};

const MAX_TEXT_BYTES: usize = 16_000_000;

pub fn register(functions: &mut Functions) {
    functions.add_library("upper(text)", Utf8, string::upper);
    functions.add_library("lower(text)", Utf8, string::lower);
    functions.add_library("trim|btrim(text, text?)", Utf8, string::btrim);
    functions.add_library("ltrim(text, text?)", Utf8, string::ltrim);
    functions.add_library("rtrim(text, text?)", Utf8, string::rtrim);
    functions.add_library("startswith(text, text)", Boolean, string::starts_with);
    functions.add_library("endswith(text, text)", Boolean, string::ends_with);
    functions.add_library("char_length|character_length(text)", Int32, unicode::character_length);
    functions.add_library("reverse(text)", Utf8, unicode::reverse);

    functions.add_strict("concat(text..)", Utf8, |values| join("", values));
    functions.add("concat_ws(text, text..)", |arguments| {
        Typed::by_row(arguments, Utf8, |values| {
            if values[0].is_null() { Ok(Value::Null) } else { join(values[0].text(), &values[1..]) }
        })
    });
    functions.add_strict("repeat(text, integer)", Utf8, repeat);
    functions.add_strict("replace(text, text, text)", Utf8, replace);
    functions.add_strict("lpad(text, integer, text)", Utf8, |values| {
        pad(values, |text, padding| padding + text)
    });
    functions.add_strict("rpad(text, integer, text)", Utf8, |values| {
        pad(values, |text, padding| text.to_owned() + &padding)
    });

    functions.add_part_of_text("substring|substr(text, integer, integer?)", substring);
    functions.add_part_of_text("left(text, integer)", |text, values| {
        Some(split_at(text, values[0].int()).0)
    });
    functions.add_part_of_text("right(text, integer)", |text, values| {
        Some(split_at(text, length(text).saturating_sub(values[0].int())).1)
    });
    functions.add_strict("position|locate(text, text, integer?)", Int32, |values| {
        Ok(position(&values[1], &values[0], values.get(2).map_or(1, Value::int)))
    });
    functions
        .add_strict("instr(text, text)", Int32, |values| Ok(position(&values[0], &values[1], 1)));
    functions.add_part_of_text("split_index(text, text, integer)", split_index);
    functions.add_strict("split(text, text)", types::array_of(Utf8), |values| {
        let text = values[0].text();
        let separator = values[1].text();
        let keeps_empty_parts = !text.is_empty() && !separator.is_empty();
        let parts = text.split(separator).filter(|part| keeps_empty_parts || !part.is_empty());
        Ok(Value::list(parts.map(Value::from)))
    });

    register_of_characters(functions);
}

fn register_of_characters(functions: &mut Functions) {
    // As in Flink, this is the first byte, with its sign.
    functions.add_strict("ascii(text)", Int32, |values| {
        Ok(Value::Int(values[0].bytes().first().map_or(0, |byte| byte.cast_signed().into())))
    });
    functions.add_strict("chr(integer)", Utf8, |values| {
        let code = values[0].int();
        Ok(String::from_iter((code >= 0).then_some(char::from(code as u8))).into())
    });

    functions.add_strict("initcap(text)", Utf8, |values| {
        let words =
            values[0].text().split_inclusive(|character: char| !character.is_ascii_alphanumeric());
        let words = words.map(|word| split_at(word, 1));
        Ok(words
            .map(|(first, rest)| first.to_ascii_uppercase() + &rest.to_ascii_lowercase())
            .collect::<String>()
            .into())
    });
    functions.add("translate|translate3(text, text, text)", |arguments| {
        Typed::by_row(arguments, Utf8, translate)
    });
    functions.add_strict("$overlay(text, text, integer, integer?)", Utf8, overlay);
}

/// Replaces each character of the second text with that of the third, or removes it if the third is shorter.
fn translate(values: &[Value]) -> ValueResult {
    let mut replacements = rustc_hash::FxHashMap::default();
    let mut new = values[2].text().chars();
    values[1].text().chars().for_each(|old| _ = replacements.entry(old).or_insert(new.next()));

    let characters = values[0]
        .text()
        .chars()
        .filter_map(|old| replacements.get(&old).copied().unwrap_or(Some(old)));
    Ok((!values[0].is_null()).then(|| String::from_iter(characters)).into())
}

/// A start outside of the text changes nothing, and a length of 0 replaces all the rest, as in Flink.
fn overlay(values: &[Value]) -> ValueResult {
    let start = values[2].int();
    if !(1..=length(values[0].text())).contains(&start) {
        return Ok(values[0].clone());
    }

    let replaced = values.get(3).map_or(length(values[1].text()), Value::int);
    let (before, rest) = split_at(values[0].text(), start - 1);
    let after = if replaced > 0 { split_at(rest, replaced).1 } else { "" };
    join("", &[before.into(), values[1].clone(), after.into()])
}

/// Refuses a result before its memory is taken.
pub fn check_length(bytes: usize) -> ValueResult<()> {
    if bytes > MAX_TEXT_BYTES {
        Err("the text would be longer than 16 MB".to_owned())
    } else {
        Ok(())
    }
}

fn length(text: &str) -> i64 {
    text.chars().count() as i64
}

fn split_at(text: &str, characters: i64) -> (&str, &str) {
    let found = text.char_indices().nth(characters.max(0) as usize);
    text.split_at(found.map_or(text.len(), |(offset, _)| offset))
}

pub fn join(separator: &str, values: &[Value]) -> ValueResult {
    let parts: Vec<_> = values.iter().filter(|value| !value.is_null()).map(Value::text).collect();
    check_length(parts.iter().map(|part| part.len() + separator.len()).sum())?;
    Ok(parts.join(separator).into())
}

fn repeat(values: &[Value]) -> ValueResult {
    let text = values[0].text();
    let times = if text.is_empty() { 0 } else { values[1].int().max(0) as usize };
    check_length(text.len().saturating_mul(times))?;
    Ok(text.repeat(times).into())
}

fn replace(values: &[Value]) -> ValueResult {
    let text = values[0].text();
    let old = values[1].text();
    let new = values[2].text();
    if new.len() > old.len() {
        check_length(text.len() + text.matches(old).count() * (new.len() - old.len()))?;
    }
    Ok(text.replace(old, new).into())
}

fn pad(values: &[Value], combine: fn(&str, String) -> String) -> ValueResult {
    let wanted = values[1].int();
    let filler = values[2].text();
    if wanted < 0 || filler.is_empty() {
        return Ok(Value::Null);
    }

    let (text, _) = split_at(values[0].text(), wanted);
    let missing = (wanted - length(text)) as usize;
    check_length((missing / length(filler) as usize).saturating_mul(filler.len()))?;
    Ok(combine(text, filler.chars().cycle().take(missing).collect()).into())
}

/// The start 0 counts as 1, and a negative one from the end.
fn substring<'a>(text: &'a str, values: &[Value]) -> Option<&'a str> {
    let count = values.get(1).map_or(i64::MAX, Value::int);
    let skipped = match values[0].int() {
        start @ ..0 => length(text) + start,
        start => (start - 1).max(0),
    };

    match (skipped, count) {
        (_, ..0) => None,
        (..0, _) => Some(""),
        _ => Some(split_at(split_at(text, skipped).1, count).0),
    }
}

fn position(text: &Value, wanted: &Value, start: i64) -> Value {
    let (skipped, text) = split_at(text.text(), start.saturating_sub(1));
    Value::Int(
        text.find(wanted.text()).map_or(0, |offset| length(skipped) + length(&text[..offset]) + 1),
    )
}

fn split_index<'a>(text: &'a str, values: &[Value]) -> Option<&'a str> {
    let separator = values[0].text();
    let index = usize::try_from(values[1].int()).ok().filter(|_| !text.is_empty())?;

    match separator.as_bytes() {
        [] => text.split(char::is_whitespace).nth(index),
        // A search for a text builds tables first, and parts are too short for that of a `char`.
        [sign] => {
            let mut ends = text.bytes().enumerate().filter(|(_, byte)| byte == sign);
            let start = if index == 0 { 0 } else { ends.nth(index - 1)?.0 + 1 };
            Some(&text[start..ends.next().map_or(text.len(), |(end, _)| end)])
        }
        _ => text.split(separator).nth(index),
    }
}
