//! Describes the entries of a state, so that they can be read without the program that saved them.
//!
//! An operator saves the descriptions of all its states as JSON, in the type name of the empty state [`TYPES`]. Earlier
//! versions ignore empty states, so the format of checkpoints is the same.

mod earlier;

use super::codec::encode_into;
use super::schema::{Input, Matched, Mismatch, Shape};
use super::snapshot::{OperatorSnapshot, StateData, StateKind, StateSnapshot};
use crate::error::Result;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The name of the state that describes the other states of its operator.
pub const TYPES: &str = "$types";

/// The arrangement of keys and values in a state's entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Layout {
    /// A key and its value.
    Table,
    /// A key and one of its windows, which begins with the window's times. A backing store has a list for each key.
    Panes,
    /// Sections of keys and values. Each has the number of its slice, and that of the first window that has not fired.
    Slices,
    /// A time, the number of the registration, and a key.
    Timers,
    /// A value without a key.
    List,
}

/// The layout and the types of a state's entries. A missing key or value has the shape [`Shape::Unit`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryType {
    /// The arrangement of the entries.
    pub layout: Layout,
    /// The shape of the keys.
    pub key: Shape,
    /// The shape of the values.
    pub value: Shape,
}

/// The stored bytes of one entry.
#[derive(Clone, Copy, Debug)]
pub struct RawEntry<'a> {
    /// The two numbers that precede the keys of slices and timers.
    pub header: &'a [u8],
    /// The key.
    pub key: &'a [u8],
    /// The value.
    pub value: &'a [u8],
}

impl Layout {
    /// Calls `read` with the header of each entry. It must take the key and the value from the input.
    pub(crate) fn walk<'a>(
        self,
        bytes: &'a [u8],
        read: &mut dyn FnMut(&'a [u8], &mut Input<'a>) -> Result,
    ) -> Result {
        let mut input = Input(bytes);

        // The elements of a list are stored one by one, and may take no bytes.
        if self == Layout::List {
            read(&[], &mut input)?;
            return Ok(require(input.0.is_empty())?);
        }

        while !input.0.is_empty() {
            let before = input.0.len();
            let numbers = if matches!(self, Layout::Slices | Layout::Timers) { 2 } else { 0 };
            let header =
                input.span(|input| (0..numbers).try_for_each(|_| input.unsigned(64).map(drop)))?;

            match self {
                Layout::Slices => {
                    Layout::Table.walk(input.bytes()?, &mut |_, entry| read(header, entry))?
                }
                _ => read(header, &mut input)?,
            }
            require(input.0.len() < before)?;
        }
        Ok(())
    }

    /// Appends an entry.
    pub(crate) fn write(self, entry: RawEntry<'_>, out: &mut Vec<u8>) -> Result {
        out.extend_from_slice(entry.header);
        if self == Layout::Slices {
            encode_into(&(entry.key.len() + entry.value.len()), out)?;
        }

        out.extend_from_slice(entry.key);
        out.extend_from_slice(entry.value);
        Ok(())
    }
}

fn require(ends_well: bool) -> Matched {
    if ends_well {
        Ok(())
    } else {
        Err(Mismatch::new("an entry doesn't end where the next one starts"))
    }
}

impl EntryType {
    /// Calls `visit` with each entry of a key group, or with one element of a state without key groups.
    pub fn each<'a>(
        &self,
        bytes: &'a [u8],
        visit: &mut dyn FnMut(RawEntry<'a>) -> Result,
    ) -> Result {
        self.layout.walk(bytes, &mut |header, input| {
            visit(RawEntry {
                header,
                key: input.value(&self.key)?,
                value: input.value(&self.value)?,
            })
        })
    }

    /// Returns the type of the entries that name the removed keys of this state.
    pub(crate) fn of_removed_keys(&self) -> EntryType {
        let layout = if self.layout == Layout::Timers { Layout::Timers } else { Layout::Table };
        EntryType { layout, key: self.key.clone(), value: Shape::Unit }
    }

    /// Returns the types that a saved state may have. There are several only in checkpoints without [`TYPES`], where a
    /// join looks like an aggregate of pairs. The last one has no wrapper around the stored name's type.
    pub(crate) fn candidates(operator: &OperatorSnapshot, state: &StateSnapshot) -> Vec<EntryType> {
        let Some(types) = operator.states.iter().find(|state| state.name == TYPES) else {
            return earlier::candidates(operator, state);
        };

        let mut types: BTreeMap<String, EntryType> =
            serde_json::from_str(&types.value_type).unwrap_or_default();
        types.remove(&state.name).into_iter().collect()
    }
}

/// Returns the state that stores these types.
pub(super) fn types_state(types: &BTreeMap<String, EntryType>) -> StateSnapshot {
    StateSnapshot {
        name: TYPES.to_owned(),
        kind: StateKind::Union,
        key_type: String::new(),
        value_type: serde_json::to_string(types).expect("it has only text"),
        data: StateData::Elements(Vec::new()),
    }
}
