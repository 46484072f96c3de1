//! Checks a sink's type before its first record: a sample of the schema is read as that type, and written again.

use super::read::read;
use super::schema::{Field, Kind, Node, Schema};
use super::write::Writer;
use crate::format::registry::check_fields;
use crate::format::varint::{self, zigzag};
use crate::mapping::names::is_similar;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The depth below which the sample has no optional values, so that recursive types end.
const FILLED_DEPTH: u32 = 6;

/// The limits of a sample. Larger schemas are checked with each record only.
const MAX_DEPTH: u32 = 32;
const MAX_VALUES: usize = 100_000;

/// The text of each string. It also fits the types of times.
const TEXT: &str = "1970-01-01T00:00:00Z";

/// Returns the first difference between a type and a schema, as the words that follow "the schema".
pub(super) fn check<T: Serialize + DeserializeOwned>(writer: &mut Writer) -> Result<(), String> {
    let schema = writer.schema.clone();
    let mut sample =
        Sample { schema: &schema, bytes: Vec::new(), budget: MAX_VALUES, is_ambiguous: false };
    if sample.add(schema.root(), 0).is_some() {
        match read::<T>(&schema, &sample.bytes)
            .and_then(|record| writer.write(&record, &mut Vec::new()))
        {
            Ok(()) => return Ok(()),
            Err(error) if error.concerns_type() && !sample.is_ambiguous => {
                return Err(error.explain::<T>());
            }
            // The type may reject only the values of the sample, such as its text for a URL.
            Err(_) => {}
        }
    }

    // The sample has decided nothing, so compare only the names of the fields.
    let Kind::Record(fields) = &schema.root().kind else {
        return Ok(());
    };
    let is_required = |field: &&Field| {
        field.default.is_none()
            && field.aliases.is_empty()
            && !matches!(schema.nodes[field.node].kind, Kind::Union(_))
    };
    let is_allowed = |name: &str| {
        fields.iter().any(|field| {
            is_similar(&field.name, name) || field.aliases.iter().any(|alias| alias == name)
        })
    };
    check_fields::<T>(
        &[],
        is_similar,
        fields.iter().filter(is_required).map(|field| &*field.name),
        is_allowed,
    )
}

struct Sample<'a> {
    schema: &'a Schema,
    bytes: Vec<u8>,
    budget: usize,
    /// `true` if a union has several branches besides null, of which the type needs only one.
    is_ambiguous: bool,
}

impl Sample<'_> {
    fn add(&mut self, node: &Node, depth: u32) -> Option<()> {
        if depth >= MAX_DEPTH {
            return None;
        }
        self.budget = self.budget.checked_sub(1)?;

        let nodes = &self.schema.nodes;
        let zeros = match &node.kind {
            Kind::Null => 0,
            Kind::Float => 4,
            Kind::Double => 8,
            Kind::Fixed(size) => *size,
            Kind::String => {
                varint::append(zigzag(TEXT.len() as i64), &mut self.bytes);
                self.bytes.extend(TEXT.bytes());
                0
            }
            Kind::Record(fields) => {
                return fields.iter().try_for_each(|field| self.add(&nodes[field.node], depth + 1));
            }
            Kind::Union(branches) => {
                let has_value = |id: &usize| !matches!(nodes[*id].kind, Kind::Null);
                self.is_ambiguous |= branches.iter().filter(|id| has_value(id)).count() > 1;
                let index = branches
                    .iter()
                    .position(|id| has_value(id) == (depth < FILLED_DEPTH))
                    .unwrap_or(0);
                varint::append(zigzag(index as i64), &mut self.bytes);
                return self.add(&nodes[*branches.get(index)?], depth);
            }
            Kind::Array(item) if depth < FILLED_DEPTH => {
                varint::append(zigzag(1), &mut self.bytes);
                self.add(&nodes[*item], depth + 1)?;
                1
            }
            _ => 1,
        };

        self.budget = self.budget.checked_sub(zeros)?;
        self.bytes.resize(self.bytes.len() + zeros, 0);
        Some(())
    }
}
