//! Shapes as checkpoints store them, and the shapes of stored names.
//!
//! The text is that of a schema, with three additions: `time`, `^2` for the shape two levels up, and names in quotes.

use super::shape::{Shape, joined};
use super::trace::DEPTH;
use super::{MARK, advance, path, separator, strip_char, word};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

impl Shape {
    /// Returns the text that checkpoints store.
    pub(crate) fn to_schema(&self) -> String {
        match self {
            Shape::Unit => "unit".to_owned(),
            Shape::Time => "time".to_owned(),
            Shape::Text => "str".to_owned(),
            Shape::Optional(inner) => format!("option({})", inner.to_schema()),
            Shape::List(element) => format!("seq({})", element.to_schema()),
            Shape::Map(key, value) => format!("map({},{})", key.to_schema(), value.to_schema()),
            Shape::Tuple(parts) => format!("({})", joined(parts, ",", Shape::to_schema)),
            Shape::Struct(fields) => format!("{{{}}}", joined(fields, ",", member_text)),
            Shape::Enum(variants) => format!("<{}>", joined(variants, "|", member_text)),
            Shape::Outer(levels) => format!("^{levels}"),
            plain => plain.to_string(),
        }
    }

    /// Parses a stored text. An invalid one is an unknown shape.
    pub(crate) fn from_schema(mut text: &str) -> Shape {
        schema(&mut text, 0).filter(|_| text.is_empty()).unwrap_or(Shape::Unknown)
    }

    /// Returns the shape that a stored name describes.
    pub(crate) fn from_stored_name(mut name: &str) -> Shape {
        match name.split_once(MARK) {
            Some((_, schema)) => Shape::from_schema(schema),
            None => {
                standard_type(&mut name, 0).filter(|_| name.is_empty()).unwrap_or(Shape::Unknown)
            }
        }
    }
}

impl Serialize for Shape {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.to_schema())
    }
}

impl<'de> Deserialize<'de> for Shape {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(|text| Shape::from_schema(&text))
    }
}

fn member_text((name, shape): &(String, Shape)) -> String {
    if word(&mut name.as_str()) == name {
        return format!("{name}:{}", shape.to_schema());
    }
    format!("{}:{}", serde_json::Value::from(name.as_str()), shape.to_schema())
}

/// Variants and wrappers of entries add levels to those that the tracer counts.
const MAX_DEPTH: usize = 3 * DEPTH;

/// Removes the schema at the beginning of a text.
fn schema(text: &mut &str, depth: usize) -> Option<Shape> {
    if depth > MAX_DEPTH {
        return None;
    }
    if strip_char(text, '?') {
        return Some(Shape::Unknown);
    }
    if strip_char(text, '{') {
        return list(text, '}', |text| member(text, depth + 1)).map(Shape::Struct);
    }
    if strip_char(text, '<') {
        return list(text, '>', |text| member(text, depth + 1)).map(Shape::Enum);
    }

    let name = word(text);
    if let Some(levels) = name.strip_prefix('^') {
        return Some(levels.parse().map_or(Shape::Unknown, Shape::Outer));
    }
    if strip_char(text, '(') {
        return Some(Shape::container(name, list(text, ')', |text| schema(text, depth + 1))?));
    }
    Some(Shape::plain(name))
}

/// Removes a field or a variant.
fn member(text: &mut &str, depth: usize) -> Option<(String, Shape)> {
    let name = if text.starts_with('"') { quoted(text)? } else { word(text).to_owned() };

    // In stored names, the fields of a variant follow without a colon.
    let has_colon = strip_char(text, ':');
    let shape = schema(text, depth)?;
    Some((name, if has_colon { shape } else { shape.into_content() }))
}

fn quoted(text: &mut &str) -> Option<String> {
    let mut values = serde_json::Deserializer::from_str(text).into_iter();
    let name = values.next()?.ok()?;
    advance(text, values.byte_offset());
    Some(name)
}

fn list<T>(text: &mut &str, close: char, item: impl Fn(&mut &str) -> Option<T>) -> Option<Vec<T>> {
    let mut items = Vec::new();
    while !strip_char(text, close) {
        let before = text.len();
        items.push(item(text)?);
        separator(text);
        strip_char(text, ' ');

        if text.len() == before {
            return None;
        }
    }
    Some(items)
}

/// Removes the name of a type that is stored without a schema, because the standard library defines it.
fn standard_type(text: &mut &str, depth: usize) -> Option<Shape> {
    let part = |text: &mut &str| standard_type(text, depth + 1);
    if depth > MAX_DEPTH {
        return None;
    }
    if strip_char(text, '(') {
        let parts = list(text, ')', part)?;
        return Some(if parts.is_empty() { Shape::Unit } else { Shape::Tuple(parts) });
    }
    if strip_char(text, '[') {
        let element = part(text)?;
        let (length, rest) = text.split_once(']')?;
        *text = rest;
        return Some(match length.strip_prefix("; ") {
            Some(length) => element.repeated(length.parse().ok()?),
            None => Shape::List(Box::new(element)),
        });
    }

    let path = path(text);
    let mut arguments = if strip_char(text, '<') { list(text, '>', part)? } else { Vec::new() };
    let name = match path.split_once("::") {
        None => return Some(Shape::plain(path)),
        Some(("tidegate_engine", "time::Timestamp")) => return Some(Shape::Time),
        Some(("alloc" | "core" | "std", below)) => below.rsplit("::").next()?,
        Some(_) => return Some(Shape::Unknown),
    };

    Some(match name {
        "String" | "PathBuf" => Shape::Text,
        "Option" => Shape::container("option", arguments),
        "Vec" | "VecDeque" | "BTreeSet" | "HashSet" | "BinaryHeap" => {
            Shape::container("seq", arguments)
        }
        "BTreeMap" | "HashMap" => Shape::container("map", arguments),
        "Box" | "Rc" | "Arc" | "Reverse" | "NonZero" | "Wrapping" => arguments.pop()?,
        "Duration" => Shape::from_schema("{secs:u64,nanos:u32}"),
        _ => Shape::Unknown,
    })
}
