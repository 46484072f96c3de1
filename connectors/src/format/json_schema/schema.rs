//! The part of a JSON Schema that consumers' types depend on: types, names, symbols, and the units of times.
//!
//! All that is not understood allows any value. So no valid record is refused.

use crate::format::registry::RegisteredSchema;
use crate::mapping::times::TimeType;
use crate::mapping::tree::Tree;
use serde_json::Value;
use std::collections::{BTreeMap, HashMap};

/// The most steps through references and alternatives: for one value, and for the whole schema.
const MAX_STEPS: usize = 256;
const MAX_TOTAL_STEPS: usize = 100_000;

/// The index of a value's alternatives in its schema.
pub(super) type NodeId = usize;

/// The node that allows any value.
pub(super) const ANY: NodeId = 0;

pub(super) struct Schema {
    /// The indexes in `shapes` of each node's alternatives.
    nodes: Vec<Vec<usize>>,
    shapes: Vec<Shape>,
    pub root: NodeId,
    pub has_times: bool,
}

/// One alternative for a value. By default, it allows all.
#[derive(Default)]
pub(super) struct Shape {
    /// Names such as `integer`; empty for all types.
    types: Vec<String>,
    pub time: Option<TimeType>,
    pub symbols: Option<Vec<Value>>,
    pub properties: BTreeMap<String, NodeId>,
    pub required: Vec<String>,
    others: NodeId,
    pub items: NodeId,
}

impl Shape {
    fn allows(&self, kind: &str) -> bool {
        let is_allowed =
            |allowed: &String| allowed == kind || (allowed == "number" && kind == "integer");
        self.types.is_empty() || self.types.iter().any(is_allowed)
    }

    pub fn property(&self, name: &str) -> NodeId {
        self.properties.get(name).copied().unwrap_or(self.others)
    }
}

impl Schema {
    /// Parses a schema. The error follows the words "the schema".
    pub fn parse(registered: &RegisteredSchema) -> Result<Self, String> {
        let root: Value = serde_json::from_str(&registered.text)
            .map_err(|error| format!("is not JSON: {error}"))?;
        let documents = registered
            .references
            .iter()
            .filter_map(|other| Some((&*other.name, serde_json::from_str(&other.text).ok()?)))
            .collect();

        let mut parser = Parser {
            documents: &documents,
            open: Vec::new(),
            shapes: vec![Shape::default()],
            known: HashMap::new(),
            steps: 0,
        };
        let root = parser.node(Place { json: &root, document: &root });
        let mut nodes = vec![vec![ANY]];
        while let Some(place) = parser.open.get(nodes.len() - 1).copied() {
            nodes.push(parser.alternatives(place).unwrap_or_else(|| vec![ANY]));
        }

        let has_times = parser.shapes.iter().any(|shape| shape.time.is_some());
        Ok(Schema { nodes, shapes: parser.shapes, root, has_times })
    }

    fn alternatives(&self, node: NodeId) -> impl Iterator<Item = &Shape> {
        self.nodes[node].iter().map(|shape| &self.shapes[*shape])
    }

    pub fn any(&self) -> &Shape {
        &self.shapes[ANY]
    }

    /// Returns the alternative for a type of JSON; `None` if there is none. Several alternatives allow any value.
    pub fn shape(&self, node: NodeId, kind: &str) -> Option<&Shape> {
        let mut fitting = self.alternatives(node).filter(|shape| shape.allows(kind));
        let first = fitting.next()?;
        Some(if fitting.next().is_some() { self.any() } else { first })
    }

    pub fn time(&self, node: NodeId) -> Option<TimeType> {
        self.shape(node, "integer")?.time
    }

    pub fn is_forbidden(&self, node: NodeId) -> bool {
        self.nodes[node].is_empty()
    }

    /// Returns the types of a node for a message.
    pub fn describe(&self, node: NodeId) -> String {
        let types: Vec<&str> =
            self.alternatives(node).flat_map(|shape| &shape.types).map(String::as_str).collect();
        if types.is_empty() { "no such value".to_owned() } else { types.join(" or ") }
    }

    /// Gives the numbers of a record their units.
    pub fn mark_times(&self, tree: &mut Tree<'_>, node: NodeId) {
        match tree {
            Tree::Literal(text) => {
                if let Some(time) = self.time(node) {
                    *tree = match text.parse() {
                        Ok(number) => Tree::Count(time, number),
                        Err(_) => Tree::Invalid(format!(
                            "expected a time as an integer, found {text:.40}"
                        )),
                    };
                }
            }
            Tree::List(items) => {
                let shape = self.shape(node, "array").unwrap_or(self.any());
                items.iter_mut().for_each(|item| self.mark_times(item, shape.items));
            }
            Tree::Map(entries) => {
                let shape = self.shape(node, "object").unwrap_or(self.any());
                for (key, value) in entries {
                    self.mark_times(value, shape.property(&key.as_key().unwrap_or_default()));
                }
            }
            _ => {}
        }
    }
}

/// A part of a document.
#[derive(Clone, Copy)]
struct Place<'a> {
    json: &'a Value,
    document: &'a Value,
}

impl<'a> Place<'a> {
    fn at(self, json: &'a Value) -> Self {
        Place { json, ..self }
    }
}

/// Parses without recursion, as a chain of references may be long or circular.
struct Parser<'a> {
    documents: &'a HashMap<&'a str, Value>,
    /// The definition of each node after [`ANY`].
    open: Vec<Place<'a>>,
    shapes: Vec<Shape>,
    /// The shapes by the address of their definition.
    known: HashMap<*const Value, usize>,
    steps: usize,
}

impl<'a> Parser<'a> {
    fn node(&mut self, place: Place<'a>) -> NodeId {
        if place.json.is_null() {
            return ANY;
        }
        self.open.push(place);
        self.open.len()
    }

    /// Returns the shapes that a value may have; `None` if they are unknown.
    fn alternatives(&mut self, place: Place<'a>) -> Option<Vec<usize>> {
        let last_step = MAX_TOTAL_STEPS.min(self.steps + MAX_STEPS);
        let mut shapes = Vec::new();
        let mut open = vec![place];

        while let Some(place) = open.pop() {
            self.steps += 1;
            if self.steps + open.len() > last_step {
                return None;
            }

            let json = place.json;
            let defines_type = !json["type"].is_null() || json["properties"].is_object();
            if let Some(reference) = json["$ref"].as_str() {
                open.push(self.follow(reference, place.document)?);
            } else if !defines_type
                && let Some(choices) = json["oneOf"].as_array().or(json["anyOf"].as_array())
            {
                open.extend(choices.iter().take(MAX_STEPS).rev().map(|choice| place.at(choice)));
            } else if !defines_type && let Some(first) = json["allOf"].get(0) {
                open.push(place.at(first));
            } else if *json != false {
                shapes.push(self.shape(place));
            }
        }
        Some(shapes)
    }

    fn follow(&self, reference: &str, mut document: &'a Value) -> Option<Place<'a>> {
        let (name, pointer) = reference.split_once('#').unwrap_or((reference, ""));
        if !name.is_empty() {
            document = self.documents.get(name)?;
        }
        Some(Place { json: document.pointer(pointer)?, document })
    }

    fn shape(&mut self, place: Place<'a>) -> usize {
        let json = place.json;
        let id = *self.known.entry(json).or_insert(self.shapes.len());
        if id < self.shapes.len() {
            return id;
        }

        // Kafka Connect puts the name of a type into its title. Any other title is prose, even `date`.
        let name = json["connect.name"]
            .as_str()
            .or(json["title"].as_str())
            .filter(|name| name.contains('.'));
        let properties = json["properties"]
            .as_object()
            .into_iter()
            .flatten()
            .map(|(name, json)| (name.clone(), self.node(place.at(json))))
            .collect();
        let mut node_unless = |keyword, exception| match json[exception] {
            Value::Null => self.node(place.at(&json[keyword])),
            _ => ANY,
        };

        let shape = Shape {
            types: texts(&json["type"]),
            time: name.and_then(TimeType::named),
            symbols: json["enum"].as_array().cloned(),
            properties,
            required: texts(&json["required"]),
            others: node_unless("additionalProperties", "patternProperties"),
            items: node_unless("items", "prefixItems"),
        };
        self.shapes.push(shape);
        id
    }
}

/// Returns a text, or the texts of a list.
fn texts(json: &Value) -> Vec<String> {
    let items = json.as_array().map_or(std::slice::from_ref(json), Vec::as_slice);
    items.iter().filter_map(Value::as_str).map(str::to_owned).collect()
}
