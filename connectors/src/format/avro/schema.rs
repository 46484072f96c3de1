//! Parses an Avro schema into nodes. Named types refer to each other by index, so they may be recursive.

use super::logical::Logical;
use serde_json::{Value, json};
use std::collections::{HashMap, HashSet};
use std::sync::LazyLock;

/// The index of a node in its schema.
pub(super) type NodeId = usize;

/// The length limit of a full name. Each type inside a namespace has a copy of it.
const MAX_NAME_BYTES: usize = 1024;

#[derive(Debug)]
pub(crate) struct Schema {
    pub(super) nodes: Vec<Node>,
    root: NodeId,
}

#[derive(Debug, Default)]
pub(super) struct Node {
    pub kind: Kind,
    pub logical: Logical,
    /// The full name of a named type; otherwise that of its kind, such as `long`.
    pub name: String,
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
pub(super) static KEY: LazyLock<Node> =
    LazyLock::new(|| Node::new(Kind::String, "string", &Value::Null));
pub(super) static BYTE: LazyLock<Node> =
    LazyLock::new(|| Node::new(Kind::Int, "byte", &Value::Null));

impl Node {
    fn new(kind: Kind, name: &str, json: &Value) -> Self {
        Node {
            logical: Logical::parse(json, &kind),
            kind,
            name: name.to_owned(),
        }
    }

    /// Returns `true` for the name of a Rust type or variant that means this node.
    pub fn is_named(&self, name: &str) -> bool {
        self.name == name
            || self
                .name
                .rsplit('.')
                .next()
                .is_some_and(|short| short.eq_ignore_ascii_case(name))
    }
}

impl Schema {
    /// Parses a schema, and others whose named types it uses. The error follows the words "the schema".
    pub(crate) fn parse(text: &str, references: &[String]) -> Result<Self, String> {
        let invalid = |reason| format!("is not valid Avro: {reason}");
        let (mut parser, mut roots) = (Parser::default(), Vec::new());
        for text in [text]
            .into_iter()
            .chain(references.iter().map(String::as_str))
        {
            let json = serde_json::from_str(text.trim_start_matches('\u{feff}'))
                .map_err(|error| invalid(error.to_string()))?;
            roots.push(parser.parse(&json, "").map_err(invalid)?);
        }
        let undefined = parser
            .named
            .iter()
            .filter(|(_, id)| parser.nodes[**id].name.is_empty());
        match undefined.min() {
            Some((name, _)) => Err(invalid(format!("unknown type '{name}'"))),
            None => Ok(Schema {
                nodes: parser.nodes,
                root: roots[0],
            }),
        }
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
        canonical.bytes().fold(EMPTY, |hash, byte| {
            (0..8).fold(hash ^ u64::from(byte), shift)
        })
    }

    fn canonical_form(&self, id: NodeId, seen: &mut HashSet<NodeId>) -> String {
        let (node, is_new) = (&self.nodes[id], seen.insert(id));
        let name = json!(node.name);
        let mut form = |id: &NodeId| self.canonical_form(*id, seen);
        match &node.kind {
            Kind::Array(items) => format!(r#"{{"type":"array","items":{}}}"#, form(items)),
            Kind::Map(values) => format!(r#"{{"type":"map","values":{}}}"#, form(values)),
            Kind::Union(branches) => format!(
                "[{}]",
                branches.iter().map(form).collect::<Vec<_>>().join(",")
            ),
            Kind::Fixed(size) if is_new => {
                format!(r#"{{"name":{name},"type":"fixed","size":{size}}}"#)
            }
            Kind::Enum(symbols) if is_new => format!(
                r#"{{"name":{name},"type":"enum","symbols":{}}}"#,
                json!(symbols)
            ),
            Kind::Record(fields) if is_new => {
                let field = |field: &Field| {
                    format!(
                        r#"{{"name":{},"type":{}}}"#,
                        json!(field.name),
                        form(&field.node)
                    )
                };
                let fields: Vec<String> = fields.iter().map(field).collect();
                format!(
                    r#"{{"name":{name},"type":"record","fields":[{}]}}"#,
                    fields.join(",")
                )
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
    list.as_array()?
        .iter()
        .map(|text| text.as_str().map(str::to_owned))
        .collect()
}

impl Parser {
    fn add(&mut self, kind: Kind, name: &str, json: &Value) -> NodeId {
        self.nodes.push(Node::new(kind, name, json));
        self.nodes.len() - 1
    }

    fn id_of(&mut self, name: String) -> NodeId {
        *self.named.entry(name).or_insert_with(|| {
            self.nodes.push(Node::default());
            self.nodes.len() - 1
        })
    }

    /// Adds a type. The JSON parser has limited its depth.
    fn parse(&mut self, json: &Value, namespace: &str) -> Result<NodeId, String> {
        let name = match (json, &json["type"]) {
            (Value::Array(branches), _) => {
                let branches = branches
                    .iter()
                    .map(|branch| self.parse(branch, namespace))
                    .collect::<Result<Vec<_>, _>>()?;
                if branches
                    .iter()
                    .any(|id| matches!(self.nodes[*id].kind, Kind::Union(_)))
                {
                    return Err("a union contains a union".to_owned());
                }
                return Ok(self.add(Kind::Union(branches), "union", json));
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
        Ok(self.add(kind, name, json))
    }

    fn define(&mut self, kind: &str, json: &Value, namespace: &str) -> Result<NodeId, String> {
        let name = json["name"]
            .as_str()
            .ok_or_else(|| format!("a {kind} has no name"))?;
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
        // Circular references define a type twice.
        if self.nodes[id].name.is_empty() {
            self.nodes[id] = Node::new(kind, &name, json);
        }
        Ok(id)
    }
}
