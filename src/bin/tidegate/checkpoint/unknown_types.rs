//! Fields of stored states whose types a checkpoint doesn't contain.
//!
//! A program that has since changed the type of such a field would misread the state. Earlier versions stored no types for
//! fields after a time, a date, a UUID or an address.

use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use tidegate::engine::checkpoint::CheckpointMetadata;
use tidegate::engine::checkpoint::schema::unknown_fields;

/// The unknown fields of one state in a checkpoint.
pub(super) struct UnknownTypes {
    checkpoint: String,
    operator: String,
    state: String,
    fields: BTreeSet<String>,
}

impl UnknownTypes {
    /// Finds the states of a checkpoint that have unknown fields. `location` is the checkpoint's folder.
    pub(super) fn find(location: &str, metadata: &CheckpointMetadata) -> Vec<Self> {
        let mut found: BTreeMap<(&str, &str), BTreeSet<String>> = BTreeMap::new();
        for operator in metadata.subtasks.iter().flat_map(|subtask| &subtask.index.operators) {
            for state in operator.states.iter().filter(|state| state.data.bytes() > 0) {
                let mut fields = unknown_fields(&state.key_type)
                    .into_iter()
                    .map(|field| format!("{field} of the key"))
                    .chain(unknown_fields(&state.value_type))
                    .peekable();
                if fields.peek().is_some() {
                    let state = (operator.uid.as_str(), state.name.as_str());
                    found.entry(state).or_default().extend(fields);
                }
            }
        }

        found
            .into_iter()
            .map(|((operator, state), fields)| UnknownTypes {
                checkpoint: location.to_owned(),
                operator: operator.to_owned(),
                state: state.to_owned(),
                fields,
            })
            .collect()
    }

    pub(super) fn to_json(&self) -> Value {
        json!({
            "checkpoint": self.checkpoint, "operator": self.operator, "state": self.state,
            "fields": self.fields,
        })
    }
}

/// Returns a line for each state, followed by advice.
pub(super) fn render(all: &[UnknownTypes]) -> String {
    let mut text = String::new();
    for unknown in all {
        let fields: Vec<&str> = unknown.fields.iter().map(String::as_str).collect();
        text += &format!(
            "unknown  {}: operator '{}', state '{}': the types of {}\n",
            unknown.checkpoint,
            unknown.operator,
            unknown.state,
            fields.join(", ")
        );
    }

    if !all.is_empty() {
        text += "Fields of unknown types are misread if their type has changed since. Continue the job with the program \
                 that took the checkpoint: the next checkpoint records the types.\n";
    }
    text
}
