//! Values of settings: how a file becomes names and texts, and which texts fit a setting.

use super::key::Kind;
use serde_json::Value;
use std::time::Duration;

/// Collects the values below `name`, each with its full name.
pub(super) fn flatten(name: &str, value: &Value, into: &mut Vec<(String, String)>) {
    match value {
        Value::Object(fields) => {
            for (segment, value) in fields {
                let full_name =
                    if name.is_empty() { segment.clone() } else { format!("{name}.{segment}") };
                flatten(&full_name, value, into);
            }
        }
        Value::Array(values) => {
            let texts = values.iter().map(plain);
            into.push((name.to_owned(), texts.collect::<Vec<_>>().join(",")));
        }
        value => into.push((name.to_owned(), plain(value))),
    }
}

fn plain(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        value => value.to_string(),
    }
}

/// Parses a time, such as `10 s` or `1 d 12 h`; a number alone counts milliseconds.
pub fn time(text: &str) -> Option<Duration> {
    if let Ok(ms) = text.parse() {
        return Some(Duration::from_millis(ms));
    }

    let parse = |text: &str| -> Option<Duration> {
        text.parse::<jiff::SignedDuration>().ok()?.try_into().ok()
    };
    if let Some(time) = parse(text) {
        return Some(time);
    }

    // Flink's units may be in capitals, too.
    let text = text.to_lowercase();
    let Some((days, rest)) = split_days(&text) else {
        return parse(&text);
    };
    let days = days.checked_mul(24 * 60 * 60).map(Duration::from_secs)?;
    if rest.is_empty() {
        return Some(days);
    }
    days.checked_add(parse(rest)?)
}

/// Splits the days off a time. Flink's configuration allows them. The parser of the rest doesn't, because the length of a
/// day depends on the calendar.
fn split_days(text: &str) -> Option<(u64, &str)> {
    let (days, rest) = text.split_at(text.find(|c: char| !c.is_ascii_digit())?);
    let rest = rest.trim_start();
    let (unit, rest) = rest.split_at(rest.find(|c: char| !c.is_alphabetic()).unwrap_or(rest.len()));
    let is_day = matches!(unit, "d" | "day" | "days");
    is_day.then_some((days.parse().ok()?, rest.trim_start()))
}

/// Fails if a value doesn't fit its setting. The error says what is expected.
pub(super) fn check(kind: Kind, value: &str) -> Result<(), String> {
    let fits = match kind {
        _ if value.is_empty() => true,
        Kind::Text | Kind::File => true,
        Kind::Number => value.parse::<u32>().is_ok_and(|number| number > 0),
        Kind::Time => time(value).is_some(),
        Kind::Flag => value.parse::<bool>().is_ok(),
        Kind::OneOf(words) => words.contains(&value),
    };

    if fits {
        return Ok(());
    }

    Err(match kind {
        Kind::Text => "expected text".to_owned(),
        Kind::File => "expected a path".to_owned(),
        Kind::Number => "expected a whole number from 1 on".to_owned(),
        Kind::Time => "expected a time such as 10 s, 500 ms, 1 h 30 min or 1 d".to_owned(),
        Kind::Flag => "expected true or false".to_owned(),
        Kind::OneOf(words) => {
            format!("expected one of {}{}", words.join(", "), suggest(value, words))
        }
    })
}

/// Returns the most similar word as advice; nothing if none is similar.
fn suggest(value: &str, words: &[&str]) -> String {
    let distance =
        |word: &&&str| strsim::damerau_levenshtein(&word.to_lowercase(), &value.to_lowercase());
    let nearest = words.iter().min_by_key(distance).filter(|word| distance(word) <= word.len() / 3);
    nearest.map_or_else(String::new, |word| format!("; did you mean '{word}'?"))
}

/// Parses a size with a unit of Flink or Kubernetes, such as `2048m` or `2 Gi`. As in Flink, all units are powers of 1,024.
pub fn bytes(text: &str) -> Option<u64> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic)?);
    let shift = match unit.to_lowercase().as_str() {
        "b" | "byte" | "bytes" => 0,
        "k" | "kb" | "ki" | "kib" | "kibibytes" => 10,
        "m" | "mb" | "mi" | "mib" | "mebibytes" => 20,
        "g" | "gb" | "gi" | "gib" | "gibibytes" => 30,
        "t" | "tb" | "ti" | "tib" | "tebibytes" => 40,
        _ => return None,
    };
    let bytes = number.trim().parse::<f64>().ok()? * (1_u64 << shift) as f64;
    (0.0..i64::MAX as f64).contains(&bytes).then_some(bytes as u64)
}
