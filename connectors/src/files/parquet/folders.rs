//! The values that folders such as `date=2026-03-01` give to the rows of their files.

use crate::files::bundled::NULL_PARTITION;
use crate::mapping::times::{Form, Time};
use crate::mapping::tree::Tree;
use crate::mapping::type_fields::{FieldKind, is_instant_at, kind_at};
use jiff::civil::Date;
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;
use std::path::Path;

/// The milliseconds of March 1973. A smaller number more likely counts days or seconds, or is a part of a date.
const LEAST_MILLIS: u64 = 100_000_000_000;

/// The names for null that Hive and Flink write.
const NULLS: [&str; 2] = [NULL_PARTITION, "__DEFAULT_PARTITION__"];

/// Returns the name and the value of each such folder above a file, the outermost first.
pub fn partitions_of(file: &Path) -> Vec<(String, Option<String>)> {
    let folders = file.parent().into_iter().flatten();
    let pairs = folders.filter_map(|folder| folder.to_str()?.split_once('='));
    pairs
        .map(|(name, value)| (unescape(name), (!NULLS.contains(&value)).then(|| unescape(value))))
        .collect()
}

fn unescape(text: &str) -> String {
    percent_decode_str(text).decode_utf8().unwrap_or(text.into()).into_owned()
}

/// Returns the value of a folder for a field of `T`, or for a type without known fields.
pub(super) fn value_for<T: DeserializeOwned>(
    field: Option<&'static str>,
    text: Option<&str>,
) -> Tree<'static> {
    let kind = field.map_or(FieldKind::Any, |field| kind_at::<T>(&[field]));
    let Some(text) = text else {
        // The empty text shares its folder with null.
        let is_text = matches!(kind, FieldKind::Text);
        return if is_text { Tree::Unset(Tree::Text("".into()).into()) } else { Tree::Null };
    };

    match kind {
        _ if field.is_some_and(|field| is_instant_at::<T>(&[field])) => instant(text),
        FieldKind::Bool if let Ok(value) = text.to_ascii_lowercase().parse() => Tree::Bool(value),
        FieldKind::Integer | FieldKind::Float => Tree::Literal(text.to_owned().into()),
        _ => Tree::Text(text.to_owned().into()),
    }
}

/// Reads a date or a time, which is in UTC unless it has an offset, or a number that can only be milliseconds.
fn instant(text: &str) -> Tree<'static> {
    let Ok(number) = text.parse::<i64>() else {
        return Time::parse(Form::LocalOrUtc, text)
            .map_or(Tree::Text(text.to_owned().into()), Tree::Time);
    };

    let date = text.get(..8).and_then(|digits| digits.parse::<Date>().ok());
    match (text.len(), date.filter(|date| (1900..2200).contains(&date.year()))) {
        (8, Some(date)) => return Tree::Time(Time::of_civil(Form::LocalOrUtc, date.into())),
        // It may be a date with minutes or seconds.
        (12 | 14, Some(_)) => {}
        _ if number == 0 || number.unsigned_abs() >= LEAST_MILLIS => {
            return Tree::Time(Time::of_millis(number));
        }
        _ => {}
    }
    Tree::Invalid(format!(
        "the {text} in the name of its folder may mean several times; read it as a number or a text"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidegate_engine::time::Timestamp;

    #[test]
    fn a_folder_gives_its_time_or_an_error() {
        let midnight = 1_706_659_200_000;
        for (text, millis) in [
            ("20240131", Some(midnight)),
            ("2024-01-31", Some(midnight)),
            ("2024-01-31 00:00:01.5", Some(midnight + 1500)),
            ("2024-01-31 01:00:00+01", Some(midnight)),
            ("1706659200000", Some(midnight)),
            ("1706659200", None),
            ("2024", None),
            ("2024013110", None),
            ("202401311030", None),
            ("20240131103000", None),
        ] {
            assert_eq!(instant(text).read(true).ok(), millis.map(Timestamp), "{text}");
        }
    }
}
