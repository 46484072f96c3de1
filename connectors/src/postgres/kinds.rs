//! Reads the text of PostgreSQL's values, which is the same in the log and in queries.

use crate::mapping::decimal::Decimal;
use crate::mapping::json;
use crate::mapping::times::{Form, ROUNDED_KEY, Time};
use crate::mapping::tree::Tree;
use crate::mapping::type_fields::{FieldKind, ITEM, kind_at, type_name_at};
use crate::postgres::failure::Failure;
use postgres::types::Type;
use serde::de::DeserializeOwned;
use std::collections::HashMap;

/// Gives values the same text, whatever the defaults of the server and the user are.
pub(super) const TEXT_SETTINGS: &str = "SET DateStyle = ISO; SET TimeZone = UTC; SET IntervalStyle = iso_8601; \
    SET extra_float_digits = 3; SET bytea_output = hex";

/// A database without an encoding takes any bytes, and would fail to send some as UTF-8, even in columns that nobody reads.
pub(super) const RAW_BYTES: &str = "SELECT set_config('client_encoding', 'SQL_ASCII', false) WHERE getdatabaseencoding() = 'SQL_ASCII'";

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
    /// A time in the key, whose field has only milliseconds.
    WholeMillis(Form),
    /// A time of day with an offset, whose field has none.
    TimeInUtc,
    /// An interval whose field has one sign for all its parts.
    Span,
    Bytes,
    Json,
    Array(Box<Kind>),
}

/// The type of the field for a column.
#[derive(Clone, Copy, Default)]
pub(super) struct Field {
    kind: FieldKind,
    /// The kind and the name of its items, if it is a list, and otherwise its own.
    item_kind: FieldKind,
    type_name: &'static str,
}

impl Field {
    pub fn of<T: DeserializeOwned>(name: &'static str) -> Self {
        let kind = kind_at::<T>(&[name]);
        let path: &[_] = if matches!(kind, FieldKind::List) { &[name, ITEM] } else { &[name] };
        Field { kind, item_kind: kind_at::<T>(path), type_name: type_name_at::<T>(path) }
    }

    fn is_from(self, modules: [&str; 2]) -> bool {
        modules.iter().any(|module| self.type_name.starts_with(module))
    }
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
            Type::TIMETZ => Kind::TimeInUtc,
            Type::INTERVAL => Kind::Span,
            Type::BYTEA => Kind::Bytes,
            Type::JSON | Type::JSONB => Kind::Json,
            _ => Kind::Text,
        }
    }
}

impl Kind {
    /// Returns the kind that a field needs. Text stays as the server writes it.
    pub fn read_as(self, field: Field) -> Kind {
        match self {
            Kind::Json | Kind::Array(_) if matches!(field.kind, FieldKind::Text) => Kind::Text,
            Kind::Array(item) => {
                Kind::Array(item.read_as(Field { kind: field.item_kind, ..field }).into())
            }
            Kind::TimeInUtc if !field.is_from(["jiff::civil::", "chrono::naive::"]) => Kind::Text,
            Kind::Span if !field.is_from(["jiff::span::", "jiff::signed_duration::"]) => Kind::Text,
            kind => kind,
        }
    }

    /// Returns the kind for a column of the key. Sinks find a row by its fields, so those must not round it either.
    pub fn in_key(self, field: Field) -> Kind {
        match (self, field.kind) {
            (Kind::Time(form), FieldKind::Timestamp) => Kind::WholeMillis(form),
            (kind, _) => kind,
        }
    }

    /// Returns a value. One without a counterpart, such as the date `infinity`, stays text.
    pub fn parse<'a>(&self, text: &'a str) -> Tree<'a> {
        let parsed = match self {
            Kind::Text => None,
            Kind::Bool => Some(Tree::Bool(text == "t")),
            Kind::Integer => text.parse::<i64>().ok().map(|number| Tree::Integer(number.into())),
            Kind::Float => text.parse().ok().map(Tree::Double),
            Kind::Decimal => Decimal::parse(text).ok().map(Tree::Decimal),
            Kind::Time(form) => Time::parse(*form, text).ok().map(Tree::Time),
            Kind::WholeMillis(form) => {
                Time::parse(*form, text).ok().map(|time| match time.millis_of_key() {
                    Ok(_) => Tree::Time(time),
                    Err(_) => Tree::Invalid(ROUNDED_KEY.to_owned()),
                })
            }
            Kind::TimeInUtc => time_in_utc(text).map(Tree::Time),
            Kind::Span => with_leading_sign(text).map(|text| Tree::Text(text.into())),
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
            Kind::Time(_) | Kind::WholeMillis(_) => self.parse("2000-01-01 00:00:00+00"),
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

fn time_in_utc(text: &str) -> Option<Time> {
    let instant = Time::parse(Form::Instant, &format!("2000-01-01 {text}")).ok()?;
    Some(Time::of_day(instant.civil().ok()?.time()))
}

/// Turns `P-1DT-2H` into `-P1DT2H`. Returns `None` unless all parts are negative.
fn with_leading_sign(interval: &str) -> Option<String> {
    let mut numbers = interval.split(char::is_alphabetic).filter(|number| !number.is_empty());
    numbers.all(|number| number.starts_with('-')).then(|| format!("-{}", interval.replace('-', "")))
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
