//! Parses an Avro schema into nodes. Named types refer to each other by index, so they may be recursive.

use super::input::MAX_DEPTH;
use super::keys::Keys;
use super::logical::Logical;
use super::memo::Memo;
use crate::mapping::json::depth;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::{HashMap, HashSet};
use std::sync::LazyLock;

/// The index of a node in its schema.
pub(super) type NodeId = usize;

/// The length limit of a full name. Each type inside a namespace has a copy of it.
const MAX_NAME_BYTES: usize = 1024;

/// The deepest nesting of a schema's JSON. An optional record takes four levels: union, record, fields and field.
const MAX_JSON_DEPTH: usize = 5 * MAX_DEPTH as usize;

#[derive(Debug)]
pub(crate) struct Schema {
    pub(super) nodes: Vec<Node>,
    root: NodeId,
    /// `true` if a time doesn't count milliseconds.
    pub(super) has_other_units: bool,
}

#[derive(Debug, Default)]
pub(super) struct Node {
    pub kind: Kind,
    pub logical: Logical,
    /// The full name of a named type; otherwise that of its kind, such as `long`.
    pub name: String,
    /// The names of a record's fields, for each struct.
    pub keys: Memo<Keys>,
    /// The enums in which the variant with this node's name has no content, so that it doesn't mean the node.
    pub plain_enums: Memo<()>,
}

#[derive(Debug, Default)]
pub(super) enum Kind {
    #[default]
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Fixed(usize),
    Enum(Vec<String>),
    Array(NodeId),
    Map(NodeId),
    Union(Vec<NodeId>),
    Record(Vec<Field>),
}

#[derive(Debug)]
pub(super) struct Field {
    pub name: String,
    pub aliases: Vec<String>,
    pub node: NodeId,
    pub default: Option<Value>,
}

/// The types of the keys of maps, and of single bytes.
pub(super) static KEY: LazyLock<Node> = LazyLock::new(|| Node::new(Kind::String, "string"));
pub(super) static BYTE: LazyLock<Node> = LazyLock::new(|| Node::new(Kind::Int, "byte"));

impl Node {
    fn new(kind: Kind, name: &str) -> Self {
        Node { kind, name: name.to_owned(), ..Node::default() }
    }

    fn parse(kind: Kind, name: &str, json: &Value) -> Result<Self, String> {
        Ok(Node { logical: Logical::parse(json, &kind)?, ..Node::new(kind, name) })
    }

    /// Returns `true` for the name of a Rust type or variant that means this node.
    pub fn is_named(&self, name: &str) -> bool {
        self.name == name
            || self.name.rsplit('.').next().is_some_and(|short| short.eq_ignore_ascii_case(name))
    }
}

impl Schema {
    /// Parses a schema, and others whose named types it uses. The error follows the words "the schema".
    pub(crate) fn parse(text: &str, references: &[&str]) -> Result<Self, String> {
        let invalid = |reason| format!("is not valid Avro: {reason}");

        let mut parser = Parser::default();
        let root = parser.parse_text(text).map_err(invalid)?;
        for reference in references {
            parser.parse_text(reference).map_err(invalid)?;
        }

        let undefined = parser.named.iter().filter(|(_, id)| parser.nodes[**id].name.is_empty());
        if let Some((name, _)) = undefined.min() {
            return Err(invalid(format!("unknown type '{name}'")));
        }

        let has_other_units = parser
            .nodes
            .iter()
            .any(|node| matches!(node.logical, Logical::Time(time) if !time.counts_millis()));
        Ok(Schema { has_other_units, nodes: parser.nodes, root })
    }

    /// Returns the name of a schema, which may use the types of others.
    pub(super) fn name_in(text: &str) -> Option<String> {
        let mut parser = Parser::default();
        let root = parser.parse_text(text).ok()?;
        Some(parser.nodes.swap_remove(root).name).filter(|name| !name.is_empty())
    }

    /// Returns `true` if a field or an item takes no bytes.
    pub(super) fn has_empty_values(&self) -> bool {
        let is_empty = |id: NodeId| match &self.nodes[id].kind {
            Kind::Record(fields) => fields.is_empty(),
            kind => matches!(kind, Kind::Null | Kind::Fixed(0)),
        };
        self.nodes.iter().any(|node| match &node.kind {
            Kind::Array(item) => is_empty(*item),
            Kind::Record(fields) => fields.iter().any(|field| is_empty(field.node)),
            _ => false,
        })
    }

    #[inline(always)]
    pub(super) fn root(&self) -> &Node {
        &self.nodes[self.root]
    }

    /// Returns the CRC-64-AVRO of the schema's canonical form. Both are defined by Avro's specification.
    pub(super) fn fingerprint(&self) -> u64 {
        const EMPTY: u64 = 0xc15d_213a_a4d7_a795;
        let canonical = self.canonical_form(self.root, &mut HashSet::new());
        let shift = |hash: u64, _| (hash >> 1) ^ (EMPTY * (hash & 1));
        canonical.bytes().fold(EMPTY, |hash, byte| (0..8).fold(hash ^ u64::from(byte), shift))
    }

    fn canonical_form(&self, id: NodeId, seen: &mut HashSet<NodeId>) -> String {
        let node = &self.nodes[id];
        let is_new = seen.insert(id);
        let name = json!(node.name);
        let mut form = |id: &NodeId| self.canonical_form(*id, seen);

        match &node.kind {
            Kind::Array(items) => format!(r#"{{"type":"array","items":{}}}"#, form(items)),
            Kind::Map(values) => format!(r#"{{"type":"map","values":{}}}"#, form(values)),
            Kind::Union(branches) => {
                format!("[{}]", branches.iter().map(form).collect::<Vec<_>>().join(","))
            }
            Kind::Fixed(size) if is_new => {
                format!(r#"{{"name":{name},"type":"fixed","size":{size}}}"#)
            }
            Kind::Enum(symbols) if is_new => {
                format!(r#"{{"name":{name},"type":"enum","symbols":{}}}"#, json!(symbols))
            }
            Kind::Record(fields) if is_new => {
                let fields: Vec<String> = fields
                    .iter()
                    .map(|field| {
                        format!(r#"{{"name":{},"type":{}}}"#, json!(field.name), form(&field.node))
                    })
                    .collect();
                format!(r#"{{"name":{name},"type":"record","fields":[{}]}}"#, fields.join(","))
            }
            _ => name.to_string(),
        }
    }
}

#[derive(Default)]
struct Parser {
    nodes: Vec<Node>,
    /// The named types. One that is used before its definition has a node without a name until then.
    named: HashMap<String, NodeId>,
}

fn full_name(name: &str, namespace: &str) -> Result<String, String> {
    if name.len() + namespace.len() > MAX_NAME_BYTES {
        return Err(format!("a name has more than {MAX_NAME_BYTES} bytes"));
    }

    let is_full = name.contains('.') || namespace.is_empty();
    Ok(if is_full {
        name.trim_start_matches('.').to_owned()
    } else {
        format!("{namespace}.{name}")
    })
}

fn texts(list: &Value) -> Option<Vec<String>> {
    list.as_array()?.iter().map(|text| text.as_str().map(str::to_owned)).collect()
}

impl Parser {
    fn parse_text(&mut self, text: &str) -> Result<NodeId, String> {
        let text = text.trim_start_matches('\u{feff}');
        if depth(text.as_bytes()) > MAX_JSON_DEPTH {
            return Err(format!("it has more than {MAX_DEPTH} levels"));
        }

        let mut input = serde_json::Deserializer::from_str(text);
        input.disable_recursion_limit();
        let json = Value::deserialize(&mut input)
            .and_then(|json| input.end().map(|()| json))
            .map_err(|error| error.to_string())?;
        self.parse(&json, "")
    }

    fn add(&mut self, kind: Kind, name: &str, json: &Value) -> Result<NodeId, String> {
        self.nodes.push(Node::parse(kind, name, json)?);
        Ok(self.nodes.len() - 1)
    }

    fn id_of(&mut self, name: String) -> NodeId {
        *self.named.entry(name).or_insert_with(|| {
            self.nodes.push(Node::default());
            self.nodes.len() - 1
        })
    }

    /// Adds a type. `parse_text` has limited its depth.
    fn parse(&mut self, json: &Value, namespace: &str) -> Result<NodeId, String> {
        let name = match (json, &json["type"]) {
            (Value::Array(branches), _) => {
                let branches = branches
                    .iter()
                    .map(|branch| self.parse(branch, namespace))
                    .collect::<Result<Vec<_>, _>>()?;
                if branches.iter().any(|id| matches!(self.nodes[*id].kind, Kind::Union(_))) {
                    return Err("a union contains a union".to_owned());
                }
                return self.add(Kind::Union(branches), "union", json);
            }
            (Value::String(name), _) | (_, Value::String(name)) => name.as_str(),
            (_, Value::Null) => return Err("a type is missing".to_owned()),
            (_, inner) => return self.parse(inner, namespace),
        };

        let kind = match name {
            "null" => Kind::Null,
            "boolean" => Kind::Boolean,
            "int" => Kind::Int,
            "long" => Kind::Long,
            "float" => Kind::Float,
            "double" => Kind::Double,
            "bytes" => Kind::Bytes,
            "string" => Kind::String,
            "array" if json.is_object() => Kind::Array(self.parse(&json["items"], namespace)?),
            "map" if json.is_object() => Kind::Map(self.parse(&json["values"], namespace)?),
            "record" | "error" | "enum" | "fixed" if json.is_object() => {
                return self.define(name, json, namespace);
            }
            _ => {
                let full = full_name(name, namespace)?;
                let known = self.named.get(&full).or(self.named.get(name)).copied();
                return Ok(known.unwrap_or_else(|| self.id_of(full)));
            }
        };
        self.add(kind, name, json)
    }

    fn define(&mut self, kind: &str, json: &Value, namespace: &str) -> Result<NodeId, String> {
        let name = json["name"].as_str().ok_or_else(|| format!("a {kind} has no name"))?;
        let name = full_name(name, json["namespace"].as_str().unwrap_or(namespace))?;
        let namespace = name.rsplit_once('.').map_or("", |(namespace, _)| namespace);
        let id = self.id_of(name.clone());

        let missing = |attribute| format!("{name} has no valid {attribute}");
        let kind = match kind {
            "enum" => Kind::Enum(texts(&json["symbols"]).ok_or_else(|| missing("symbols"))?),
            "fixed" => Kind::Fixed(
                json["size"]
                    .as_u64()
                    .filter(|size| *size < 1 << 26)
                    .ok_or_else(|| missing("size"))? as usize,
            ),
            _ => {
                let fields = json["fields"].as_array().ok_or_else(|| missing("fields"))?;
                let fields = fields.iter().map(|field| {
                    Ok(Field {
                        name: field["name"]
                            .as_str()
                            .ok_or_else(|| missing("name for a field"))?
                            .to_owned(),
                        aliases: texts(&field["aliases"]).unwrap_or_default(),
                        node: self.parse(&field["type"], namespace)?,
                        default: field.get("default").cloned(),
                    })
                });
                Kind::Record(fields.collect::<Result<_, String>>()?)
            }
        };

        let mut node = Node::parse(kind, &name, json)?;
        if matches!(&node.kind, Kind::Record(fields) if self.is_variable_decimal(fields)) {
            node.logical = Logical::VARIABLE_DECIMAL;
        }

        // Circular references define a type twice.
        if self.nodes[id].name.is_empty() {
            self.nodes[id] = node;
        }
        Ok(id)
    }

    fn is_variable_decimal(&self, fields: &[Field]) -> bool {
        let [scale, value] = fields else {
            return false;
        };
        let kinds = (&self.nodes[scale.node].kind, &self.nodes[value.node].kind);
        scale.name == "scale" && value.name == "value" && matches!(kinds, (Kind::Int, Kind::Bytes))
    }
}
