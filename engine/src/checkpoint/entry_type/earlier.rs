//! Derives the types of entries from stored names, for checkpoints that don't describe them.
//!
//! The wrappers are those that operators had at that time, so they never change.

use super::{EntryType, Layout};
use crate::checkpoint::schema::Shape;
use crate::checkpoint::snapshot::{OperatorSnapshot, StateKind, StateSnapshot};

pub(super) fn candidates(operator: &OperatorSnapshot, state: &StateSnapshot) -> Vec<EntryType> {
    let has_state = |name: &str| operator.states.iter().any(|state| state.name == name);
    let key = Shape::from_stored_name(&state.key_type);
    let value = value_shape(&state.value_type);

    let plain = match (state.kind, state.value_type.as_str(), value) {
        // Sources and sinks have their own formats.
        (_, "bytes", _) => return Vec::new(),
        (StateKind::Keyed, "timer" | "due", _) => {
            EntryType { layout: Layout::Timers, key, value: Shape::Unit }
        }
        (StateKind::Keyed, _, value) => {
            let has_slices = state.name == "slices" && has_state("unfired");
            EntryType {
                layout: if has_slices { Layout::Slices } else { Layout::Table },
                key,
                value,
            }
        }
        (StateKind::Broadcast, _, Shape::Tuple(pair)) if pair.len() == 2 => {
            EntryType { layout: Layout::Table, key: pair[0].clone(), value: pair[1].clone() }
        }
        (.., value) => EntryType { layout: Layout::List, key, value },
    };

    // The states of a process function may have any name.
    let may_be_wrapped = state.kind == StateKind::Keyed && !has_state("$event timers");
    let wrapped = if may_be_wrapped { wrapped(&state.name, &plain) } else { None };
    wrapped.into_iter().chain([plain]).collect()
}

/// Returns the entries of the built-in operator whose state has this name.
fn wrapped(name: &str, plain: &EntryType) -> Option<EntryType> {
    let acc = plain.value.to_schema();
    let parts = match &plain.value {
        Shape::Tuple(parts) => parts.iter().map(Shape::to_schema).collect(),
        _ => Vec::new(),
    };

    let schema = match (name, &parts[..]) {
        ("sessions", _) => {
            let session = format!("{{start:time,end:time,due:time,fired:bool,acc:{acc}}}");
            format!("{{last:{session},earlier:seq({session})}}")
        }
        ("counted", _) => format!("{{current:{acc},filled:u64,since:u64,slices:seq({acc})}}"),
        ("slices", [first, second]) => format!("{{first:seq({first}),second:seq({second})}}"),
        ("sides", [first, second]) => {
            format!("{{first:seq((time,{first})),second:seq((time,{second}))}}")
        }
        ("panes", [contents, state]) => format!(
            "{{window:{{start:time,end:time}},contents:{contents},filled:bool,newest:time,state:{state},\
             timers:seq((<Event|Processing>,time,bool))}}"
        ),
        _ => return None,
    };

    let layout = if name == "panes" { Layout::Panes } else { plain.layout };
    Some(EntryType { layout, key: plain.key.clone(), value: Shape::from_schema(&schema) })
}

fn value_shape(name: &str) -> Shape {
    if let Some(element) = name.strip_prefix("list of ") {
        return Shape::List(Box::new(element_shape(element)));
    }

    match name.strip_prefix("map of ").and_then(|types| types.split_once(" to ")) {
        Some((key, element)) => {
            Shape::Map(Box::new(Shape::from_stored_name(key)), Box::new(element_shape(element)))
        }
        None => element_shape(name),
    }
}

fn element_shape(name: &str) -> Shape {
    match name.strip_prefix("expiring ") {
        Some(value) => Shape::Struct(vec![
            ("at".to_owned(), Shape::Time),
            ("value".to_owned(), Shape::from_stored_name(value)),
        ]),
        None => Shape::from_stored_name(name),
    }
}
