//! The shape of a type: all that it takes to read its stored values without the type itself.

use super::aliases::remove_aliases;
use super::node::{Node, Variant};
use super::trace::{Rules, trace_values};
use crate::checkpoint::codec::StateValue;
use crate::sync::Mutex;
use crate::time::Timestamp;
use std::any::{TypeId, type_name};
use std::collections::BTreeMap;
use std::fmt;

/// A type as serde sees it. Newtypes and boxes have the shape of their content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shape {
    /// A type that could not be traced.
    Unknown,
    /// `()`, or a struct or variant without fields.
    Unit,
    /// `bool`.
    Bool,
    /// An integer without a sign, with its number of bits.
    Unsigned(u32),
    /// An integer with a sign, with its number of bits.
    Signed(u32),
    /// A floating-point number, with its number of bits.
    Float(u32),
    /// A [`Timestamp`], which is stored as an `i64`.
    Time,
    /// `char`.
    Char,
    /// Text, or a type that is stored as text.
    Text,
    /// A string of bytes.
    Bytes,
    /// An `Option`.
    Optional(Box<Shape>),
    /// A list or a set.
    List(Box<Shape>),
    /// A map from keys to values.
    Map(Box<Shape>, Box<Shape>),
    /// A tuple or an array.
    Tuple(Vec<Shape>),
    /// The fields of a struct.
    Struct(Vec<(String, Shape)>),
    /// The variants of an enum, each with its content.
    Enum(Vec<(String, Shape)>),
    /// In a recursive type: the shape that many levels up.
    Outer(usize),
}

impl Shape {
    /// Returns the shape of a type. It is computed once per type and program.
    pub fn of<T: StateValue>() -> &'static Shape {
        Shape::cached(TypeId::of::<T>(), || {
            let mut values = Vec::new();
            let mut root = trace_values::<T>(Rules::Present, &mut |value| values.push(value));
            remove_aliases(&mut root, &values);
            root
        })
    }

    fn cached(id: TypeId, trace: fn() -> Node) -> &'static Shape {
        static KNOWN: Mutex<BTreeMap<TypeId, &Shape>> = Mutex::new(BTreeMap::new());
        if let Some(shape) = KNOWN.lock().get(&id) {
            return shape;
        }

        // Without the lock, because this runs the type's own code.
        let shape = Shape::from_node(&trace());
        KNOWN.lock().entry(id).or_insert_with(|| Box::leak(Box::new(shape)))
    }

    pub(super) fn from_node(node: &Node) -> Shape {
        let all = |nodes: &[Node]| nodes.iter().map(Shape::from_node).collect::<Vec<_>>();

        match node {
            Node::Unseen | Node::Unreadable => Shape::Unknown,
            Node::Itself(levels, _) => Shape::Outer(*levels),
            Node::Plain(_, offer) if offer.receiver.get() == type_name::<Timestamp>() => {
                Shape::Time
            }
            Node::Plain(name, _) => Shape::plain(name),
            Node::Many(name, children) => Shape::container(name, all(children)),
            Node::Tuple(children) => Shape::Tuple(all(children)),
            Node::Struct(names, children) => Shape::Struct(
                names.iter().map(|name| (*name).to_owned()).zip(all(children)).collect(),
            ),
            Node::Enum(variants) => {
                // Aliases count as variants at the end, which the type has rejected.
                let is_real = |variant: &Variant| {
                    variant.tries == 0 || !matches!(variant.content, Node::Unseen)
                };
                let real = variants.iter().rposition(is_real).map_or(0, |last| last + 1);
                let variants = variants[..real].iter().map(|variant| {
                    let name = variant.written.unwrap_or(variant.name);
                    (name.to_owned(), Shape::from_node(&variant.content).into_content())
                });
                Shape::Enum(variants.collect())
            }
        }
    }

    /// Returns the shape without parts that has this name in a schema.
    pub(super) fn plain(name: &str) -> Shape {
        let bits = || name[1..].parse().unwrap_or(64);

        match name {
            "" | "unit" => Shape::Unit,
            "bool" => Shape::Bool,
            "u8" | "u16" | "u32" | "u64" | "u128" | "usize" => Shape::Unsigned(bits()),
            "i8" | "i16" | "i32" | "i64" | "i128" | "isize" => Shape::Signed(bits()),
            "f32" | "f64" => Shape::Float(bits()),
            "time" => Shape::Time,
            "char" => Shape::Char,
            "str" => Shape::Text,
            "bytes" => Shape::Bytes,
            _ => Shape::Unknown,
        }
    }

    /// Returns the container that has this name in a schema.
    pub(super) fn container(name: &str, parts: Vec<Shape>) -> Shape {
        let length = name.strip_prefix("tuple").and_then(|length| length.parse().ok());

        match (name, &parts[..], length) {
            ("", ..) => Shape::Tuple(parts),
            ("option", [inner], _) => Shape::Optional(Box::new(inner.clone())),
            ("seq", [element], _) => Shape::List(Box::new(element.clone())),
            ("map", [key, value], _) => Shape::Map(Box::new(key.clone()), Box::new(value.clone())),
            (_, [element], Some(length)) => element.repeated(length),
            _ => Shape::Unknown,
        }
    }

    /// Returns an array of this shape.
    pub(super) fn repeated(&self, length: usize) -> Shape {
        /// Keeps a short text of nested arrays from filling the memory.
        const MAX_PARTS: usize = 1 << 14;

        if self.descendants().len().saturating_mul(length) > MAX_PARTS {
            return Shape::Unknown;
        }
        Shape::Tuple(vec![self.clone(); length])
    }

    /// Returns the content of a variant with these fields. A single field counts as a newtype.
    pub(super) fn into_content(self) -> Shape {
        match self {
            Shape::Tuple(mut fields) if fields.len() == 1 => fields.remove(0),
            fields => fields,
        }
    }

    /// Returns the shapes directly inside of this one.
    pub(super) fn parts(&self) -> Vec<&Shape> {
        match self {
            Shape::Optional(inner) | Shape::List(inner) => vec![inner],
            Shape::Map(key, value) => vec![key, value],
            Shape::Tuple(parts) => parts.iter().collect(),
            Shape::Struct(parts) | Shape::Enum(parts) => {
                parts.iter().map(|(_, part)| part).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Returns this shape and all that it contains.
    pub(super) fn descendants(&self) -> Vec<&Shape> {
        std::iter::once(self).chain(self.parts().into_iter().flat_map(Shape::descendants)).collect()
    }

    /// Returns `true` if no part is unknown.
    pub fn is_known(&self) -> bool {
        !self.descendants().contains(&&Shape::Unknown)
    }

    /// Returns the names of a struct's fields.
    pub fn field_names(&self) -> Vec<&str> {
        match self {
            Shape::Struct(fields) => fields.iter().map(|(name, _)| name.as_str()).collect(),
            _ => Vec::new(),
        }
    }
}

/// Writes the shape as people write types.
impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Shape::Unknown => f.write_str("?"),
            Shape::Unit => f.write_str("()"),
            Shape::Bool => f.write_str("bool"),
            Shape::Unsigned(bits) => write!(f, "u{bits}"),
            Shape::Signed(bits) => write!(f, "i{bits}"),
            Shape::Float(bits) => write!(f, "f{bits}"),
            Shape::Time => f.write_str("Timestamp"),
            Shape::Char => f.write_str("char"),
            Shape::Text => f.write_str("String"),
            Shape::Bytes => f.write_str("bytes"),
            Shape::Optional(inner) => write!(f, "Option<{inner}>"),
            Shape::List(element) => write!(f, "Vec<{element}>"),
            Shape::Map(key, value) => write!(f, "Map<{key}, {value}>"),
            Shape::Tuple(parts) => write!(f, "({})", joined(parts, ", ", Shape::to_string)),
            Shape::Struct(fields) => {
                write!(
                    f,
                    "{{ {} }}",
                    joined(fields, ", ", |(name, field)| format!("{name}: {field}"))
                )
            }
            Shape::Enum(variants) => {
                f.write_str(&joined(variants, " | ", |(name, content)| match content {
                    Shape::Unit => name.clone(),
                    Shape::Tuple(_) => format!("{name}{content}"),
                    Shape::Struct(_) => format!("{name} {content}"),
                    _ => format!("{name}({content})"),
                }))
            }
            Shape::Outer(_) => f.write_str("Self"),
        }
    }
}

pub(super) fn joined<T>(parts: &[T], separator: &str, text: impl Fn(&T) -> String) -> String {
    parts.iter().map(text).collect::<Vec<_>>().join(separator)
}
