//! Entries as people see them: a *row* is a struct with the key, the value, and the times of a window or timer.

use crate::checkpoint::codec::{decode, encode, encode_into};
use crate::checkpoint::entry_type::RawEntry;
use crate::checkpoint::schema::{Input, Shape, to_json};
use crate::checkpoint::{Entries, EntryType, Layout, SavedParameters};
use crate::error::{Error, Result};
use crate::time::Timestamp;
use crate::window::SliceLayout;
use xxhash_rust::xxh3::Xxh3Default;

/// Converts between the entries of a state and rows, both in their stored form.
#[derive(Clone, Debug)]
pub struct Rows {
    entry_type: EntryType,
    /// Unknown in checkpoints without parameters, whose slices are shown by number.
    slices: Option<SliceLayout>,
    shape: Shape,
}

impl Rows {
    /// Creates the rows of a state whose operator has these parameters.
    pub fn new(entry_type: EntryType, parameters: Option<&SavedParameters>) -> Self {
        let slices = parameters.and_then(SliceLayout::from_parameters);
        let key = ("key", entry_type.key.clone());
        let value = ("value", entry_type.value.clone());
        let optional = |name, shape| (name, Shape::Optional(Box::new(shape)));
        let next_window = optional("next_window", Shape::Signed(64));

        let fields = match (entry_type.layout, slices) {
            (Layout::Table | Layout::Panes, _) => vec![key, value],
            (Layout::List, _) => vec![value],
            (Layout::Timers, _) => {
                vec![key, ("at", Shape::Time), optional("order", Shape::Unsigned(64))]
            }
            (Layout::Slices, Some(_)) => {
                vec![key, value, ("start", Shape::Time), optional("end", Shape::Time), next_window]
            }
            (Layout::Slices, None) => vec![key, value, ("slice", Shape::Signed(64)), next_window],
        };
        let shape = Shape::Struct(
            fields.into_iter().map(|(name, shape)| (name.to_owned(), shape)).collect(),
        );
        Rows { entry_type, slices, shape }
    }

    /// Returns the type of the entries.
    pub fn entry_type(&self) -> &EntryType {
        &self.entry_type
    }

    /// Returns the shape of a row.
    pub fn shape(&self) -> &Shape {
        &self.shape
    }

    /// Returns the shape of the keys. Fails if the state has none.
    pub fn key_shape(&self) -> Result<&Shape> {
        match self.entry_type.layout {
            Layout::List => Err(Error::user("this state is a list without keys")),
            _ => Ok(&self.entry_type.key),
        }
    }

    /// Replaces the content of `row` with the row of an entry.
    pub fn write_row(&self, entry: RawEntry<'_>, row: &mut Vec<u8>) -> Result {
        row.clear();
        row.extend_from_slice(entry.key);
        row.extend_from_slice(entry.value);

        match self.entry_type.layout {
            Layout::Timers => {
                let (at, order): (i64, u64) = decode(entry.header)?;
                encode_into(&(at, Some(order)), row)
            }
            Layout::Slices => {
                let (slice, next_window): (i64, i64) = decode(entry.header)?;
                match self.slices.map(|slices| times_of(slices, slice)) {
                    Some((start, end)) => encode_into(&(start, Some(end)), row)?,
                    None => encode_into(&slice, row)?,
                }

                // A smaller number says that no window of this slice has fired, and so does none.
                let has_fired =
                    self.slices.is_none_or(|slices| next_window > slices.first_window(slice));
                encode_into(&has_fired.then_some(next_window), row)
            }
            Layout::Table | Layout::Panes | Layout::List => Ok(()),
        }
    }

    /// Appends the row of an entry as JSON.
    pub fn write_json(&self, entry: RawEntry<'_>, json: &mut Vec<u8>) -> Result {
        let mut row = Vec::with_capacity(entry.key.len() + entry.value.len());
        self.write_row(entry, &mut row)?;
        Ok(to_json(&mut Input(&row), self.shape().into(), json)?)
    }

    /// Calls `visit` with the entry of a row.
    pub(super) fn with_entry<R>(
        &self,
        row: &[u8],
        visit: impl FnOnce(RawEntry<'_>) -> Result<R>,
    ) -> Result<R> {
        let mut input = Input(row);
        let key = input.value(&self.entry_type.key)?;
        let value = input.value(&self.entry_type.value)?;
        let mut rest = Entries::new(input.0);

        let header = match self.entry_type.layout {
            Layout::Timers => {
                let (at, order): (i64, Option<u64>) = rest.read()?;
                encode(&(at, order.unwrap_or(0)))?
            }
            Layout::Slices => {
                let slice = match self.slices {
                    Some(slices) => slice_between(slices, rest.read()?, rest.read()?)?,
                    None => rest.read()?,
                };
                encode(&(slice, rest.read::<Option<i64>>()?.unwrap_or(i64::MIN)))?
            }
            Layout::Table | Layout::Panes | Layout::List => Vec::new(),
        };
        visit(RawEntry { header: &header, key, value })
    }

    /// Returns a hash of what no two entries may share: the key, together with the window or the time.
    pub(super) fn identity(&self, entry: RawEntry<'_>) -> Result<u128> {
        let (bytes, times) = match self.entry_type.layout {
            Layout::Slices | Layout::Timers => (entry.header, 1),
            Layout::Panes => (entry.value, 2),
            Layout::Table | Layout::List => (entry.value, 0),
        };

        let mut hash = Xxh3Default::new();
        let mut input = Input(bytes);
        hash.update(entry.key);
        for _ in 0..times {
            hash.update(input.value(&Shape::Time)?);
        }
        Ok(hash.digest128())
    }
}

fn times_of(slices: SliceLayout, slice: i64) -> (Timestamp, Timestamp) {
    let (first, last) = slices.span(slice);
    (first, Timestamp(last.0.saturating_add(1)))
}

fn slice_between(slices: SliceLayout, start: Timestamp, end: Option<Timestamp>) -> Result<i64> {
    let slice = slices.slice_of(start);
    let (from, to) = times_of(slices, slice);
    if start != from || end.is_some_and(|end| end != to) {
        return Err(Error::user(format_args!(
            "its times don't fit the operator's windows: expected the start {from} and the end {to}"
        )));
    }
    Ok(slice)
}
