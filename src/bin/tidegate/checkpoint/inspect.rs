//! The output of `tidegate checkpoint inspect`. Reads only the metadata, so it is fast for any size of state.

use crate::table::{Table, bytes};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tidegate::engine::checkpoint::entry_type::TYPES;
use tidegate::engine::checkpoint::index::{DataIndex, OperatorIndex, StateIndex};
use tidegate::engine::checkpoint::schema::paths_only;
use tidegate::engine::checkpoint::storage::METADATA;
use tidegate::engine::checkpoint::{BarrierKind, CheckpointMetadata, SPLITS, StateKind};
use tidegate::engine::time::Timestamp;

/// Returns the whole output.
pub(crate) fn render(location: &str, metadata: &CheckpointMetadata) -> String {
    let mut text = head(location, metadata);
    let tables = [operators(metadata), states(metadata), positions(metadata), subtasks(metadata)];
    for table in tables.into_iter().filter(|table| !table.is_empty()) {
        text.push('\n');
        text.push_str(&table.render());
    }
    text
}

/// Returns the metadata without the content of embedded files, which has the job's keys and values.
pub(crate) fn to_json(metadata: &CheckpointMetadata) -> Value {
    let mut json = json!(metadata);
    for list in ["/subtasks", "/base/subtasks"] {
        let subtasks = json.pointer_mut(list).and_then(Value::as_array_mut).into_iter().flatten();
        for content in subtasks.filter_map(|subtask| subtask.get_mut("embedded")) {
            *content = Value::Bool(true);
        }
    }
    json
}

fn head(location: &str, metadata: &CheckpointMetadata) -> String {
    let files = metadata.file_count();
    let lines = [
        ("folder", location.to_owned()),
        ("job", metadata.job.clone()),
        ("checkpoint", format!("{} ({})", metadata.id, kind_name(metadata.kind))),
        ("created", metadata.created.to_string()),
        ("attempt", metadata.attempt.to_string()),
        (
            "written by",
            format!("tidegate {}, format {}", metadata.tidegate_version, metadata.format_version),
        ),
        ("graph", metadata.graph_hash.clone()),
        ("key hash", format!("version {}", metadata.key_hash_version)),
        (
            "files",
            format!("{files} ({} shared), {}", metadata.shared.len(), bytes(metadata.bytes())),
        ),
    ];

    lines
        .into_iter()
        .map(|(name, value)| format!("{name:<12}{}\n", value.replace(char::is_control, "?")))
        .collect()
}

fn all_operators(metadata: &CheckpointMetadata) -> impl Iterator<Item = &OperatorIndex> {
    metadata.subtasks.iter().flat_map(|s| &s.index.operators)
}

fn operators(metadata: &CheckpointMetadata) -> Table {
    let mut table =
        Table::new(&["operator", "name", ">parallelism", ">key groups", ">bytes", "watermark"]);

    let mut by_uid: BTreeMap<&str, Vec<&OperatorIndex>> = BTreeMap::new();
    for operator in all_operators(metadata) {
        by_uid.entry(&operator.uid).or_default().push(operator);
    }

    for (uid, subtasks) in by_uid {
        let states = subtasks.iter().flat_map(|subtask| &subtask.states);
        let watermark = subtasks.iter().map(|subtask| subtask.watermark).min();
        table.row([
            uid.to_owned(),
            subtasks[0].name.clone(),
            subtasks[0].parallelism.to_string(),
            subtasks[0].max_parallelism.to_string(),
            bytes(states.map(|state| state.data.bytes()).sum()),
            watermark.map_or_else(String::new, watermark_text),
        ]);
    }
    table
}

/// Returns the text for an operator's watermark.
fn watermark_text(watermark: Timestamp) -> String {
    match watermark {
        Timestamp::MIN => "none".to_owned(),
        Timestamp::MAX => "end of input".to_owned(),
        at => at.to_string(),
    }
}

fn states(metadata: &CheckpointMetadata) -> Table {
    let mut table = Table::new(&[
        "operator",
        "state",
        "kind",
        "key",
        "value",
        ">entries",
        ">bytes",
        ">groups",
        "largest group",
    ]);

    let mut by_name: BTreeMap<(&str, &str), Vec<&StateIndex>> = BTreeMap::new();
    for operator in all_operators(metadata) {
        for state in operator.states.iter().filter(|state| state.name != TYPES) {
            by_name.entry((&operator.uid, &state.name)).or_default().push(state);
        }
    }

    for ((uid, name), indexes) in by_name {
        let (groups, largest) = groups(&indexes);
        table.row([
            uid.to_owned(),
            name.to_owned(),
            kind(indexes[0].kind).to_owned(),
            paths_only(&indexes[0].key_type),
            paths_only(&indexes[0].value_type),
            entries(&indexes),
            bytes(sum(&indexes, DataIndex::bytes)),
            groups,
            largest,
        ]);
    }
    table
}

/// Returns the number of entries. RocksDB only estimates it, because its files also have replaced and deleted ones.
fn entries(indexes: &[&StateIndex]) -> String {
    let count = sum(indexes, DataIndex::entries);
    let is_estimate = indexes
        .iter()
        .any(|state| matches!(&state.data, DataIndex::Files { index, .. } if !index.is_only_log()));
    if is_estimate { format!("about {count}") } else { count.to_string() }
}

fn sum(indexes: &[&StateIndex], of: impl Fn(&DataIndex) -> u64) -> u64 {
    indexes.iter().map(|state| of(&state.data)).sum()
}

/// Returns the number of key groups that are not empty, and the largest one.
fn groups(indexes: &[&StateIndex]) -> (String, String) {
    let all: Vec<_> = indexes
        .iter()
        .filter_map(|state| match &state.data {
            DataIndex::Groups(groups) => Some(groups),
            _ => None,
        })
        .flatten()
        .collect();

    let Some(largest) = all.iter().max_by_key(|group| group.section.length) else {
        let files: usize = indexes.iter().map(|state| state.data.shared().len()).sum();
        let text = match files {
            0 => String::new(),
            1 => "in 1 shared file".to_owned(),
            files => format!("in {files} shared files"),
        };
        let first = indexes.iter().find_map(|state| match &state.data {
            DataIndex::Files { index, .. } => Some(index),
            _ => None,
        });
        let text = match first {
            Some(index) if index.has_log() && !index.is_only_log() => {
                format!("{text} ({} and a log of changes)", index.format)
            }
            Some(index) => format!("{text} ({})", index.format),
            None => text,
        };
        return (String::new(), text);
    };

    let text = format!("{}: {}", largest.group, bytes(largest.section.length));
    (all.len().to_string(), text)
}

/// Returns the name of a kind of checkpoint.
pub(crate) fn kind_name(kind: BarrierKind) -> &'static str {
    match kind {
        BarrierKind::Checkpoint => "checkpoint",
        BarrierKind::Savepoint => "savepoint",
        BarrierKind::Stop => "savepoint (stop)",
    }
}

fn kind(kind: StateKind) -> &'static str {
    match kind {
        StateKind::Keyed => "keyed",
        StateKind::List => "list",
        StateKind::Union => "union",
        StateKind::Broadcast => "broadcast",
    }
}

fn is_splits(state: &StateIndex) -> bool {
    (state.name.as_str(), state.kind) == (SPLITS, StateKind::List)
}

/// Returns the read positions of the sources.
fn positions(metadata: &CheckpointMetadata) -> Table {
    let mut table = Table::new(&["source", ">subtask", "position"]);
    for subtask in &metadata.subtasks {
        // Only a source keeps splits.
        let source =
            subtask.index.operators.iter().find(|operator| operator.states.iter().any(is_splits));
        for position in &subtask.positions {
            table.row([
                source.map_or_else(String::new, |source| source.uid.clone()),
                subtask.index.subtask.to_string(),
                position.clone(),
            ]);
        }
    }
    table
}

fn subtasks(metadata: &CheckpointMetadata) -> Table {
    let mut table = Table::new(&[
        ">task",
        ">subtask",
        ">bytes",
        ">start delay",
        ">alignment",
        ">pause",
        ">save",
        "file",
    ]);
    for subtask in &metadata.subtasks {
        let timing = &subtask.index.timing;
        table.row([
            subtask.index.task.to_string(),
            subtask.index.subtask.to_string(),
            bytes(subtask.file.length),
            format!("{} ms", timing.start_delay),
            format!("{} ms", timing.alignment),
            format!("{} us", timing.sync_micros),
            format!("{} ms", timing.save),
            if subtask.embedded.is_some() {
                format!("in {METADATA}")
            } else {
                subtask.file.path.clone()
            },
        ]);
    }
    table
}
