//! Paths into JSON, with keys, indexes and wildcards.

use serde::de::{Deserialize, Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::collections::HashMap;

pub struct JsonPath {
    steps: Vec<Step>,
    /// A path that leads nowhere gives an empty result, and no error.
    pub is_lax: bool,
}

#[derive(PartialEq)]
enum Step {
    Key(String),
    /// A negative one counts from the end.
    Index(isize),
    All,
}

impl JsonPath {
    pub fn parse(text: &str) -> Option<Self> {
        let mut rest =
            text.trim_start_matches("lax ").trim_start_matches("strict ").strip_prefix('$')?;
        let mut steps = Vec::new();

        while !rest.is_empty() {
            let part;
            if let Some(after) = rest.strip_prefix("[*]").or(rest.strip_prefix(".*")) {
                rest = after;
                steps.push(Step::All);
            } else if let Some(inside) = rest.strip_prefix('[').or(rest.strip_prefix(".[")) {
                let step;
                (step, rest) = Step::in_brackets(inside.trim_start())?;
                steps.push(step);
            } else {
                let key = rest.strip_prefix('.')?;
                (part, rest) = key.split_at(key.find(['.', '[', '*', '(']).unwrap_or(key.len()));
                steps.push(Step::Key((!part.is_empty()).then(|| part.to_owned())?));
            }
        }
        Some(JsonPath { steps, is_lax: text.starts_with("lax ") })
    }

    /// Returns the JSON at the path as it is written, so that a number keeps its digits. A wildcard gives an array.
    pub fn find<'a>(&self, json: &'a str) -> Option<std::borrow::Cow<'a, str>> {
        let single = self.steps.iter().take_while(|step| **step != Step::All).count();
        let (single, rest) = self.steps.split_at(single);
        let found = single
            .iter()
            .try_fold(serde_json::from_str(json).ok()?, |found, step| step.follow(found))?;
        if rest.is_empty() {
            return (found.get() != "null").then(|| found.get().into());
        }

        let all = rest.iter().fold(vec![found], |found, step| match step {
            Step::All => found.into_iter().flat_map(children).collect(),
            _ => found.into_iter().filter_map(|value| step.follow(value)).collect(),
        });
        serde_json::to_string(&all).ok().map(Into::into)
    }
}

impl Step {
    /// Reads a key in quotes or an index. Also returns the text after the closing bracket.
    fn in_brackets(inside: &str) -> Option<(Step, &str)> {
        match inside.chars().next()? {
            quote @ ('\'' | '"') => {
                let (key, rest) = inside[1..].split_once(&format!("{quote}]"))?;
                Some((Step::Key(key.to_owned()), rest))
            }
            _ => {
                let (index, rest) = inside.split_once(']')?;
                Some((Step::Index(index.trim_end().parse().ok()?), rest))
            }
        }
    }

    fn follow<'a>(&self, json: &'a RawValue) -> Option<&'a RawValue> {
        match self {
            Step::Key(key) => {
                serde_json::from_str::<HashMap<String, &RawValue>>(json.get()).ok()?.remove(key)
            }
            Step::Index(index) => {
                let items: Vec<&RawValue> = serde_json::from_str(json.get()).ok()?;
                let start = if *index < 0 { items.len() } else { 0 };
                items.get(start.checked_add_signed(*index)?).copied()
            }
            Step::All => None,
        }
    }
}

fn children(json: &RawValue) -> Vec<&RawValue> {
    let of_object = |_| serde_json::from_str(json.get()).map(|Members(values)| values);
    serde_json::from_str(json.get()).or_else(of_object).unwrap_or_default()
}

/// The values of an object, in their order.
struct Members<'a>(Vec<&'a RawValue>);

impl<'de> Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        input.deserialize_map(Members(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Members<'de> {
    type Value = Self;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut object: A) -> Result<Self, A::Error> {
        while let Some((IgnoredAny, value)) = object.next_entry()? {
            self.0.push(value);
        }
        Ok(self)
    }
}
