//! The schema of a type as a tree, and its text form.

use super::values::Offer;
use std::fmt;
use std::rc::Rc;

/// A type inside of the schema, as far as it is known.
pub(super) enum Node {
    Unseen,
    /// A type that needs a self-describing format, which bincode isn't.
    Unreadable,
    /// A type that contains itself, that many levels up: it is not followed again. The node in it remembers which
    /// values were rejected.
    Itself(usize, Box<Node>),
    /// A type without parts, and the made-up value that it gets.
    Plain(&'static str, Rc<Offer>),
    /// An option, a sequence, a map or a long tuple.
    Many(String, Vec<Node>),
    Tuple(Vec<Node>),
    Struct(&'static [&'static str], Vec<Node>),
    Enum(Vec<Variant>),
}

pub(super) struct Variant {
    pub name: &'static str,
    /// The name under which it is written. It differs if the enum has aliases.
    pub written: Option<&'static str>,
    pub tries: usize,
    pub good: bool,
    pub content: Node,
}

impl Node {
    pub fn unseen(count: usize) -> Vec<Node> {
        (0..count).map(|_| Node::Unseen).collect()
    }

    /// Returns `true` if some variants or values have not been tried yet.
    pub fn is_open(&self) -> bool {
        match self {
            Node::Plain(_, offer) => offer.retries(),
            Node::Itself(_, inner) => inner.retries(),
            Node::Many(_, children) | Node::Tuple(children) | Node::Struct(_, children) => {
                children.iter().any(Node::is_open)
            }
            Node::Enum(variants) => variants.iter().any(Variant::is_open),
            Node::Unseen | Node::Unreadable => false,
        }
    }

    /// Returns `true` if no value of the type can be read back.
    pub fn is_unreadable(&self) -> bool {
        match self {
            Node::Unreadable => true,
            Node::Tuple(children) | Node::Struct(_, children) => {
                children.iter().any(Node::is_unreadable)
            }
            Node::Enum(variants) => {
                !variants.is_empty()
                    && variants.iter().all(|variant| variant.content.is_unreadable())
            }
            // An option may be empty, and a list, too.
            Node::Unseen | Node::Itself(..) | Node::Plain(..) | Node::Many(..) => false,
        }
    }

    /// Returns the text of the schema, or `None` if nothing is known.
    pub fn schema(&self) -> Option<String> {
        let schema = self.to_string();
        (schema != "?").then_some(schema)
    }

    /// Returns `true` if a field has rejected a value and gets another one in the next pass.
    fn retries(&self) -> bool {
        match self {
            Node::Unseen | Node::Unreadable => false,
            Node::Plain(_, offer) => offer.retries(),
            Node::Itself(_, inner) => inner.retries(),
            Node::Many(_, children) | Node::Tuple(children) | Node::Struct(_, children) => {
                children.iter().any(Node::retries)
            }
            Node::Enum(variants) => variants.iter().any(|variant| variant.content.retries()),
        }
    }
}

impl Variant {
    /// Returns `true` if the variant must be tried again. A failed one gets a second try, when more
    /// may be known of its fields.
    pub fn is_open(&self) -> bool {
        self.tries == 0 || (!self.good && self.tries < 2) || self.content.is_open()
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Node::Unseen | Node::Unreadable => f.write_str("?"),
            Node::Itself(..) => f.write_str("^"),
            Node::Plain(name, _) => f.write_str(name),
            Node::Many(what, children) => {
                f.write_str(what)?;
                list(f, ('(', ',', ')'), children, |f, child| child.fmt(f))
            }
            Node::Tuple(children) => list(f, ('(', ',', ')'), children, |f, child| child.fmt(f)),
            Node::Struct(names, children) => {
                list(f, ('{', ',', '}'), names.iter().zip(children), |f, (name, child)| {
                    write!(f, "{}:{child}", plain_word(name))
                })
            }
            Node::Enum(variants) => list(f, ('<', '|', '>'), variants, |f, variant| {
                write!(f, "{}", plain_word(variant.name))?;
                match &variant.content {
                    // The colon distinguishes unknown content from a variant without fields.
                    Node::Unseen | Node::Unreadable => f.write_str(":?"),
                    content => content.fmt(f),
                }
            }),
        }
    }
}

fn list<T>(
    f: &mut fmt::Formatter<'_>,
    (open, between, close): (char, char, char),
    items: impl IntoIterator<Item = T>,
    mut write_item: impl FnMut(&mut fmt::Formatter<'_>, T) -> fmt::Result,
) -> fmt::Result {
    write!(f, "{open}")?;
    for (index, item) in items.into_iter().enumerate() {
        if index > 0 {
            write!(f, "{between}")?;
        }
        write_item(f, item)?;
    }
    write!(f, "{close}")
}

/// Replaces special characters, which serde allows in renamed fields.
pub(super) fn plain_word(name: &str) -> String {
    name.chars().map(|c| if c.is_alphanumeric() { c } else { '_' }).collect()
}
