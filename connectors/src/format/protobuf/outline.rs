//! Finds the messages and fields in a `.proto` file of any syntax or edition. A record names its type by the indexes of
//! nested messages.

use crate::format::registry::RegisteredSchema;
use base64::prelude::{BASE64_STANDARD, Engine};
use prost::Message as _;
use prost_reflect::prost_types::field_descriptor_proto::Type;
use prost_reflect::prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorProto};
use std::collections::HashMap;

/// The deepest nesting of messages, and their highest number.
const MAX_DEPTH: usize = 32;
const MAX_MESSAGES: usize = 10_000;
const MAX_NAME_BYTES: usize = 1024;

/// The indexes and the full name of each message of a file.
pub(super) type MessageNames = Vec<(Vec<i64>, String)>;

pub(super) struct Outline {
    pub names: MessageNames,
    /// The types of the file and of its imports, by their full names.
    types: HashMap<String, Definition>,
}

pub(super) enum Definition {
    Enum,
    Message(Vec<Field>),
}

#[derive(Default)]
pub(super) struct Field {
    pub number: u32,
    pub name: String,
    /// The type as the file writes it.
    pub kind: String,
    pub oneof: Option<String>,
    pub is_repeated: bool,
    pub is_required: bool,
}

impl Outline {
    /// Parses a schema. The error follows the words "the schema".
    pub fn parse(schema: &RegisteredSchema) -> Result<Self, String> {
        let mut outline = Outline::of_file(&schema.text)?;
        for reference in &schema.references {
            outline.types.extend(Outline::of_file(&reference.text)?.types);
            if outline.types.len() > MAX_MESSAGES {
                return Err(too_large());
            }
        }
        Ok(outline)
    }

    fn of_file(file: &str) -> Result<Self, String> {
        // Python's client registers a descriptor as Base64, and some registries return that unchanged.
        if let Ok(bytes) = BASE64_STANDARD.decode(file)
            && let Ok(file) = FileDescriptorProto::decode(&bytes[..])
        {
            let messages: String = file.message_type.iter().map(message_text).collect();
            return Outline::of_file(&format!("package {}; {messages}", file.package()));
        }

        let mut parser = Parser::default();
        let mut statement = Vec::new();
        let mut brackets = 0_usize;
        for token in tokens(file.trim_start_matches('\u{feff}')) {
            match token {
                // The options of a field may have braces.
                "[" => brackets += 1,
                "]" => brackets = brackets.saturating_sub(1),
                _ if brackets > 0 => {}
                ";" | "{" | "}" => {
                    parser.add(&statement, token)?;
                    statement.clear();
                }
                _ => statement.push(token),
            }
        }
        Ok(parser.finish())
    }

    /// Returns the full name and the definition of a type that the message `scope` names.
    pub fn resolve(&self, name: &str, scope: &str) -> Option<(&String, &Definition)> {
        if let Some(full) = name.strip_prefix('.') {
            return self.types.get_key_value(full);
        }

        std::iter::successors(Some(scope), |scope| Some(scope.rsplit_once('.')?.0))
            .chain([""])
            .find_map(|scope| self.types.get_key_value(&join(scope, name)))
    }
}

/// An open brace.
enum Block<'a> {
    Message { index: i64, position: usize },
    Oneof(&'a str),
    Other,
}

#[derive(Default)]
struct Parser<'a> {
    package: &'a str,
    open: Vec<Block<'a>>,
    next_index: i64,
    /// These names lack the package, which may come last.
    names: MessageNames,
    types: Vec<(String, Definition)>,
}

impl<'a> Parser<'a> {
    /// Returns the index, and the position in `types`, of each open message.
    fn open_messages(&self) -> impl Iterator<Item = (i64, usize)> {
        self.open.iter().filter_map(|block| match block {
            Block::Message { index, position } => Some((*index, *position)),
            _ => None,
        })
    }

    fn define(&mut self, name: &str, definition: Definition) -> usize {
        let scope = self.open_messages().last().map_or("", |(_, position)| &self.types[position].0);
        self.types.push((join(scope, name), definition));
        self.types.len() - 1
    }

    /// Adds a statement, which `end` follows.
    fn add(&mut self, statement: &[&'a str], end: &str) -> Result<(), String> {
        let is_ignored = matches!(self.open.last(), Some(Block::Other));
        match (statement, end) {
            (_, "}") => {
                if let Some(Block::Message { index, .. }) = self.open.pop() {
                    self.next_index = index + 1;
                }
            }
            (_, "{") if is_ignored => self.open.push(Block::Other),
            _ if is_ignored => {}
            (["package", name], ";") if self.open.is_empty() => self.package = name,
            ([.., "message", name], "{") => self.open_message(name),
            (["oneof", name], "{") if name.len() <= MAX_NAME_BYTES => {
                self.open.push(Block::Oneof(name))
            }
            ([.., "enum", name], "{") => {
                self.define(name, Definition::Enum);
                self.open.push(Block::Other);
            }
            _ => {
                self.add_field(statement);
                if end == "{" {
                    self.open.push(Block::Other);
                }
            }
        }

        let name_bytes = self.package.len() + self.types.last().map_or(0, |(name, _)| name.len());
        if self.open.len() > MAX_DEPTH
            || self.types.len() > MAX_MESSAGES
            || name_bytes > MAX_NAME_BYTES
        {
            return Err(too_large());
        }
        Ok(())
    }

    fn open_message(&mut self, name: &str) {
        let position = self.define(name, Definition::Message(Vec::new()));
        let index = std::mem::take(&mut self.next_index);
        self.open.push(Block::Message { index, position });

        let indexes = self.open_messages().map(|(index, _)| index).collect();
        self.names.push((indexes, self.types[position].0.clone()));
    }

    /// Adds the field that a statement defines, if any.
    fn add_field(&mut self, statement: &[&str]) -> Option<()> {
        let (_, message) = self.open_messages().last()?;
        let mut field = match statement {
            ["option", ..] => return None,
            ["map", "<", key, ",", value, ">", name, "=", number] => {
                let entry = format!("{name} entry");
                let fields = vec![Field::new(key, "key", "1")?, Field::new(value, "value", "2")?];
                self.define(&entry, Definition::Message(fields));
                Field::new(&entry, name, number)?
            }
            [.., kind, name, "=", number] => Field::new(kind, name, number)?,
            _ => return None,
        };

        field.is_repeated = matches!(statement[0], "repeated" | "map");
        field.is_required = statement[0] == "required";
        if let Some(Block::Oneof(name)) = self.open.last() {
            field.oneof = Some((*name).to_owned());
        }

        if let Definition::Message(fields) = &mut self.types[message].1 {
            fields.push(field);
        }
        Some(())
    }

    fn finish(self) -> Outline {
        let names =
            self.names.into_iter().map(|(indexes, name)| (indexes, join(self.package, &name)));
        let types = self
            .types
            .into_iter()
            .map(|(name, definition)| (join(self.package, &name), definition));
        Outline { names: names.collect(), types: types.collect() }
    }
}

impl Field {
    fn new(kind: &str, name: &str, number: &str) -> Option<Self> {
        let number = match number.as_bytes() {
            [b'0', b'x' | b'X', ..] => u32::from_str_radix(&number[2..], 16),
            [b'0', ..] => u32::from_str_radix(number, 8),
            _ => number.parse(),
        };
        Some(Field {
            number: number.ok()?,
            name: name.to_owned(),
            kind: kind.to_owned(),
            ..Field::default()
        })
    }
}

fn join(scope: &str, name: &str) -> String {
    match scope {
        "" => name.to_owned(),
        _ => format!("{scope}.{name}"),
    }
}

fn too_large() -> String {
    format!(
        "has more than {MAX_MESSAGES} messages, {MAX_DEPTH} levels, or {MAX_NAME_BYTES} bytes in a name"
    )
}

/// Splits a file into names and single characters, without comments and strings.
fn tokens(mut rest: &str) -> impl Iterator<Item = &str> {
    let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '.';
    std::iter::from_fn(move || {
        loop {
            rest = rest.trim_start();
            let first = rest.chars().next()?;
            if rest.starts_with("//") {
                rest = rest.split_once('\n')?.1;
            } else if let Some(comment) = rest.strip_prefix("/*") {
                rest = comment.split_once("*/")?.1;
            } else if first == '"' || first == '\'' {
                let mut is_escaped = false;
                let is_end = |c| {
                    let is_end = c == first && !is_escaped;
                    is_escaped = c == '\\' && !is_escaped;
                    is_end
                };
                rest = rest[1..].split_once(is_end)?.1;
            } else {
                let length = rest.find(|c| !is_name(c)).unwrap_or(rest.len()).max(first.len_utf8());
                let (token, after) = rest.split_at(length);
                rest = after;
                return Some(token);
            }
        }
    })
}

/// Returns a descriptor as text that this parser reads.
fn message_text(message: &DescriptorProto) -> String {
    let field_text = |field: &FieldDescriptorProto| {
        let label = field.label().as_str_name().trim_start_matches("LABEL_").to_lowercase();
        let kind = match field.r#type() {
            Type::Message => field.type_name().to_owned(),
            kind => keyword(kind),
        };

        let text = format!("{label} {kind} {} = {};", field.name(), field.number());
        match field.oneof_index.and_then(|index| message.oneof_decl.get(index as usize)) {
            Some(oneof) => format!("oneof {:.MAX_NAME_BYTES$} {{{text}}}", oneof.name()),
            None => text,
        }
    };

    let fields = message.field.iter().map(field_text);
    let content: String = fields.chain(message.nested_type.iter().map(message_text)).collect();
    format!("message {} {{{content}}}", message.name())
}

/// Returns a word such as `sint64`, `enum` or `message`.
pub(super) fn keyword(kind: Type) -> String {
    kind.as_str_name().trim_start_matches("TYPE_").to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_strings_and_other_blocks_are_not_messages() {
        let file = r#"package shop.v1; // message No {
            enum Kind { A = 0; } /* message No { */ option (x) = "\" message No {";
            message Order { string message = 1; oneof payment { int32 é = 2; } message Line {} message Note {} }
            message Refund{}"#;
        let expected = [
            (vec![0], "Order"),
            (vec![0, 0], "Order.Line"),
            (vec![0, 1], "Order.Note"),
            (vec![1], "Refund"),
        ];
        assert_eq!(
            Outline::of_file(file).map(|outline| outline.names),
            Ok(expected.map(|(indexes, name)| (indexes, format!("shop.v1.{name}"))).into())
        );
        assert!(Outline::of_file(&"message A {".repeat(100)).is_err());
    }
}
