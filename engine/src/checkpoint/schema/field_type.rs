//! A type as sinks see it, which derive the columns of files and tables from it.

use super::aliases::remove_aliases;
use super::node::Node;
use super::shape::Shape;
use super::trace::{Budget, trace_with};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A type in the form that it has for people, in which UUIDs and addresses are text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FieldType {
    /// A type without parts, with its path in Rust. The path tells instants from dates and other text.
    Plain(Shape, &'static str),
    /// An `Option`.
    Optional(Box<FieldType>),
    /// A list or a set.
    List(Box<FieldType>),
    /// A map from keys to values.
    Map(Box<FieldType>, Box<FieldType>),
    /// The fields of a struct. Those of a tuple are named by their positions.
    Struct(Vec<(String, FieldType)>),
    /// A type that has no fixed columns, with the reason.
    Varying(&'static str),
}

impl FieldType {
    /// Traces a type.
    pub fn of<T: Serialize + DeserializeOwned>() -> Self {
        let mut values = Vec::new();
        let budget = Budget { is_human_readable: true, ..Budget::default() };
        let mut root = trace_with::<T>(budget, &mut |value| values.push(value));
        remove_aliases(&mut root, &values);
        FieldType::from_node(&root)
    }

    fn from_node(node: &Node) -> Self {
        let part = |node| Box::new(FieldType::from_node(node));

        match node {
            Node::Unseen => FieldType::Varying("its type can't be traced"),
            Node::Unreadable => FieldType::Varying(
                "it may hold any value, like `serde_json::Value` and types with `flatten`, `tag` or `untagged`",
            ),
            Node::Itself(..) => FieldType::Varying("it contains itself"),
            Node::Plain(_, offer) => FieldType::Plain(Shape::from_node(node), offer.receiver.get()),
            Node::Many(name, parts) => match name.as_str() {
                "option" => FieldType::Optional(part(&parts[0])),
                "map" => FieldType::Map(part(&parts[0]), part(&parts[1])),
                _ => FieldType::List(part(&parts[0])),
            },
            Node::Tuple(parts) => FieldType::with_fields(0_u32.., parts),
            Node::Struct(names, parts) => FieldType::with_fields(names.iter(), parts),
            Node::Enum(_)
                if Shape::from_node(node)
                    .parts()
                    .iter()
                    .all(|content| **content == Shape::Unit) =>
            {
                FieldType::Plain(Shape::Text, "")
            }
            Node::Enum(_) => FieldType::Varying("it is an enum with data"),
        }
    }

    fn with_fields(names: impl Iterator<Item: ToString>, parts: &[Node]) -> Self {
        FieldType::Struct(
            names
                .zip(parts)
                .map(|(name, part)| (name.to_string(), FieldType::from_node(part)))
                .collect(),
        )
    }
}
