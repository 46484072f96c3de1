//! Reads the text of PostgreSQL's values, which is the same in the log and in queries.

use crate::mapping::decimal::Decimal;
use crate::mapping::json;
use crate::mapping::times::{Form, Time};
use crate::mapping::tree::Tree;
use crate::postgres::failure::Failure;
use postgres::types::Type;
use std::collections::HashMap;

/// Gives values the same text, whatever the defaults of the server and the user are.
pub(super) const TEXT_SETTINGS: &str = "SET DateStyle = ISO; SET TimeZone = UTC; SET IntervalStyle = iso_8601; \
    SET extra_float_digits = 3; SET bytea_output = hex";

const DERIVED_TYPES: &str = "
    SELECT oid, typtype <> 'd', CASE typtype WHEN 'd' THEN typbasetype ELSE typelem END
    FROM pg_type WHERE typtype = 'd' OR typinput = 'array_in'::regproc AND typdelim = ','";

/// PostgreSQL's own limit.
const MAX_DIMENSIONS: usize = 6;
/// The tree of an array may be 25 times as large as its text.
const MAX_ARRAY_BYTES: usize = 16 << 20;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Kind {
    Text,
    Bool,
    Integer,
    Float,
    Decimal,
    Time(Form),
    Bytes,
    Json,
    Array(Box<Kind>),
}

/// The domains and arrays of a database. Each has `true` if it is an array, and the type that it consists of.
pub(super) struct Kinds(HashMap<u32, (bool, u32)>);

impl Kinds {
    pub fn load(client: &mut postgres::Client) -> Result<Self, Failure> {
        let rows = client.query_typed(DERIVED_TYPES, &[])?;
        let types =
            rows.iter().map(|row| Ok((row.try_get(0)?, (row.try_get(1)?, row.try_get(2)?))));
        types.collect::<Result<_, _>>().map(Kinds)
    }

    pub fn of(&self, type_oid: u32) -> Kind {
        if let Some(&(is_array, inner)) = self.0.get(&type_oid) {
            return if is_array { Kind::Array(self.of(inner).into()) } else { self.of(inner) };
        }

        match Type::from_oid(type_oid).unwrap_or(Type::TEXT) {
            Type::BOOL => Kind::Bool,
            Type::INT2 | Type::INT4 | Type::INT8 | Type::OID => Kind::Integer,
            Type::FLOAT4 | Type::FLOAT8 => Kind::Float,
            Type::NUMERIC => Kind::Decimal,
            Type::DATE => Kind::Time(Form::Date),
            Type::TIMESTAMP => Kind::Time(Form::LocalOrUtc),
            Type::TIMESTAMPTZ => Kind::Time(Form::Instant),
            Type::BYTEA => Kind::Bytes,
            Type::JSON | Type::JSONB => Kind::Json,
            _ => Kind::Text,
        }
    }
}

impl Kind {
    /// Returns a value. One without a counterpart, such as the date `infinity`, stays text.
    pub fn parse<'a>(&self, text: &'a str) -> Tree<'a> {
        let parsed = match self {
            Kind::Text => None,
            Kind::Bool => Some(Tree::Bool(text == "t")),
            Kind::Integer => text.parse::<i64>().ok().map(|number| Tree::Integer(number.into())),
            Kind::Float => text.parse().ok().map(Tree::Double),
            Kind::Decimal => Decimal::parse(text).ok().map(Tree::Decimal),
            Kind::Time(form) => Time::parse(*form, text).ok().map(Tree::Time),
            Kind::Bytes => parse_hex(text).map(|bytes| Tree::Bytes(bytes.into())),
            Kind::Json => Some(
                json::parse(text.as_bytes())
                    .unwrap_or_else(|misfit| Tree::Invalid(misfit.to_string())),
            ),
            Kind::Array(_) if text.len() > MAX_ARRAY_BYTES => Some(Tree::Invalid(
                "the array has more than 16 MiB; read it as a String".to_owned(),
            )),
            // Bounds such as `[0:2]=` may come first.
            Kind::Array(item) => {
                text.split_once('{').and_then(|(_, mut rest)| item.take_items(&mut rest, 1))
            }
        };
        parsed.unwrap_or(Tree::Text(text.into()))
    }

    /// Returns a value by which the type of a field can be checked.
    pub fn example(&self) -> Tree<'static> {
        match self {
            Kind::Json => Tree::Null,
            Kind::Time(_) => self.parse("2000-01-01 00:00:00+00"),
            Kind::Bytes => self.parse(r"\x"),
            Kind::Array(_) => self.parse("{}"),
            _ => self.parse("0"),
        }
    }

    /// Removes the items of an array, and its closing brace.
    fn take_items<'a>(&self, rest: &mut &'a str, dimension: usize) -> Option<Tree<'a>> {
        let mut items = Vec::new();
        loop {
            let start = *rest;
            let mut characters = start.chars();
            let first = characters.next()?;
            *rest = characters.as_str();

            match first {
                '}' => return Some(Tree::List(items)),
                ',' => {}
                '{' if dimension == MAX_DIMENSIONS => return None,
                '{' => items.push(self.take_items(rest, dimension + 1)?),
                '"' => items.push(self.parse(&take_quoted(rest)?).into_owned()),
                _ => {
                    let word;
                    (word, *rest) = start.split_at(start.find([',', '}'])?);
                    items.push(if word == "NULL" { Tree::Null } else { self.parse(word) });
                }
            }
        }
    }
}

/// Removes an item, and its closing quote.
fn take_quoted(rest: &mut &str) -> Option<String> {
    let mut characters = rest.chars();
    let mut item = String::new();
    loop {
        match characters.next()? {
            '"' => break,
            '\\' => item.push(characters.next()?),
            plain => item.push(plain),
        }
    }

    *rest = characters.as_str();
    Some(item)
}

fn parse_hex(text: &str) -> Option<Vec<u8>> {
    hex::decode(text.strip_prefix(r"\x")?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn read(text: &str) -> Option<Vec<Option<String>>> {
        Kind::Array(Kind::Text.into()).parse(text).read(true).ok()
    }

    proptest! {
        #[test]
        fn an_array_is_read_whole_or_not_at_all(items in prop::collection::vec(prop::option::of(r#"NULL|[a{},"\\ é]{0,4}"#), 0..4)) {
            let written = items.iter().map(|item| item.as_ref().map_or("NULL".to_owned(), |text| format!("{text:?}")));
            let text = format!("{{{}}}", Vec::from_iter(written).join(","));

            prop_assert_eq!(read(&text), Some(items));
            for (end, _) in text.char_indices() {
                prop_assert_eq!(read(&text[..end]), None);
            }
        }
    }
}
