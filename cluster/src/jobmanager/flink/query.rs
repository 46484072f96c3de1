//! Reads the query of a request as Flink does: a repeated list is one list, and errors are JSON.

use super::FlinkError;
use actix_web::dev::Payload;
use actix_web::web::Query;
use actix_web::{FromRequest, HttpRequest};
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::future::{Ready, ready};
use std::ops::RangeInclusive;

/// The options that are lists. Clients separate their values by commas, or repeat the option.
const LISTS: [&str; 6] = ["get", "agg", "subtasks", "jobs", "taskmanagers", "programArg"];

/// The options in the query of a request.
pub(super) struct Options<T>(pub T);

impl<T: DeserializeOwned> FromRequest for Options<T> {
    type Error = FlinkError;
    type Future = Ready<Result<Self, FlinkError>>;

    fn from_request(request: &HttpRequest, _: &mut Payload) -> Self::Future {
        ready(read(request.query_string()).map(Options))
    }
}

fn read<T: DeserializeOwned>(query: &str) -> Result<T, FlinkError> {
    Query::from_query(&join_lists(query)).map(Query::into_inner).map_err(|error| {
        FlinkError::bad(format!("Bad request, could not parse parameters: {error}"))
    })
}

/// Joins the values of each repeated list with commas.
fn join_lists(query: &str) -> String {
    let mut lists = BTreeMap::<&str, Vec<&str>>::new();
    let mut joined = Vec::new();
    for option in query.split('&') {
        match option.split_once('=') {
            Some((name, value)) if LISTS.contains(&name) => {
                lists.entry(name).or_default().push(value);
            }
            _ => joined.push(option.to_owned()),
        }
    }

    joined.extend(lists.iter().map(|(name, values)| format!("{name}={}", values.join(","))));
    joined.join("&")
}

/// Returns the error for an option whose value has another form than `expected`.
pub(super) fn invalid_option(name: &str, value: &str, expected: &str) -> FlinkError {
    FlinkError::bad(format!(
        "Bad request, could not parse parameters: invalid value '{value}' of '{name}': expected {expected}"
    ))
}

/// Reads numbers and ranges of numbers, such as `0-3,7`.
pub(super) fn read_ranges(name: &str, text: &str) -> Result<Vec<RangeInclusive<u32>>, FlinkError> {
    text.split(',')
        .map(str::trim)
        .filter(|text| !text.is_empty())
        .map(|text| {
            let (first, last) = text.split_once('-').unwrap_or((text, text));
            match (first.trim().parse::<u32>(), last.trim().parse::<u32>()) {
                (Ok(first), Ok(last)) if first <= last => Ok(first..=last),
                _ => Err(invalid_option(name, text, "numbers and ranges, such as 0-3,7")),
            }
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::Deserialize;

    #[derive(Debug, PartialEq, Deserialize)]
    struct Both {
        get: Option<String>,
        parallelism: Option<u32>,
    }

    #[test]
    fn repeated_lists_are_one_list() {
        let read = |query: &str| read::<Both>(query).map_err(|error| error.to_string());
        let both = |get: &str, parallelism| Both { get: Some(get.to_owned()), parallelism };
        assert_eq!(read("get=a&get=b"), Ok(both("a,b", None)));
        assert_eq!(read("get=a%20b,c&parallelism=2&get=d%26"), Ok(both("a b,c,d&", Some(2))));
        assert_eq!(read("get="), Ok(both("", None)));
        // Only one of these can be meant.
        let refused = read("parallelism=2&parallelism=3").expect_err("two values");
        assert!(refused.contains("duplicate field"), "{refused}");
    }

    #[test]
    fn ranges_include_both_ends() {
        let read = |text: &str| read_ranges("subtasks", text).map_err(|error| error.to_string());
        assert_eq!(read("0-3, 7"), Ok(vec![0..=3, 7..=7]));
        assert_eq!(read(""), Ok(Vec::new()));
        for invalid in ["x", "3-0", "-1", "1-", "0-1-2"] {
            let refused = read(invalid).expect_err(invalid);
            assert!(refused.contains(&format!("'{invalid}' of 'subtasks'")), "{refused}");
        }
    }
}
