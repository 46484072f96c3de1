//! The first half of a `GROUP BY` over a whole file. It runs inside the source, on columns, so most rows are never built.

use super::accumulator::{Accumulator, Call};
use super::calc::Calc;
use crate::calc::Program;
use crate::functions::aggregates::Aggregate;
use crate::row::arrays::from_array;
use crate::row::batch::Batch;
use crate::row::{RowChange, Value};
use crate::tables::columns::Summarize;
use arrow::array::{Array, ArrayRef, AsArray, Int32DictionaryArray};
use arrow::datatypes::Fields;
use arrow::row::{RowConverter, SortField};
use rustc_hash::FxHashMap;
use std::collections::HashMap;
use std::hash::BuildHasherDefault;
use std::sync::Arc;
use tidegate::Result;
use tidegate_engine::checkpoint::codec;
use tidegate_engine::hash::KeyHasher;
use tidegate_engine::memory::prefetch_start;
use tidegate_engine::state::Size;

/// The groups of a source are outside of the limit on state, and leave in one turn.
const MAX_BYTES: usize = 16 << 20;

/// The memory of a group beside its values: its places in the table and the lists, and their spare room.
const GROUP_BYTES: usize = 64;

/// No text has this byte.
const NULL_TEXT: &[u8] = &[0xff];

/// The group of a dictionary's entry that no row has used yet.
const UNKNOWN_GROUP: u32 = u32::MAX;

/// Keys often differ only at their end. Those are the high bits of a word, which `FxHashMap` would not use.
type AllBits = BuildHasherDefault<KeyHasher>;

/// The groups of the rows that one subtask has read.
#[derive(Clone)]
pub struct Summarizer {
    program: Arc<Program>,
    columns: Fields,
    key_count: usize,
    calls: Vec<Call>,
    /// The number of each group, by the bytes of its key.
    of_short_keys: HashMap<(u64, u64), u32, AllBits>,
    of_long_keys: FxHashMap<Box<[u8]>, u32>,
    /// The texts of the latest dictionary, which all batches of a row group share, and the group of each.
    dictionary: Option<(ArrayRef, Vec<u32>)>,
    keys: Vec<Value>,
    rows: Vec<u64>,
    /// For each call, the accumulators of all groups.
    accumulators: Vec<Vec<Accumulator>>,
    bytes: usize,
}

impl Summarizer {
    /// Returns `None` if an accumulator can grow, or if a key is a float, of which equal ones may have other bytes.
    pub fn new(input: &Calc, calls: &[Call]) -> Option<Self> {
        let can_grow = |call: &Call| {
            let keeps_text = call.function.chooses() && !call.argument_type.is_primitive();
            call.is_distinct || call.function.gathers() || keeps_text
        };
        let mut key_types = input.columns[..input.keys].iter().map(|key| key.data_type());
        if calls.iter().any(can_grow) || key_types.any(|key| key.is_floating() || key.is_nested()) {
            return None;
        }
        if !input.program.suits_columns(&input.columns) {
            return None;
        }

        Some(Summarizer {
            program: input.program.clone(),
            columns: input.columns.clone(),
            key_count: input.keys,
            calls: calls.to_vec(),
            of_short_keys: HashMap::default(),
            of_long_keys: FxHashMap::default(),
            dictionary: None,
            keys: Vec::new(),
            rows: Vec::new(),
            accumulators: vec![Vec::new(); calls.len()],
            bytes: 0,
        })
    }

    /// Returns the column of the table that is the whole key.
    pub fn key_column(&self) -> Option<usize> {
        (self.key_count == 1).then(|| self.program.column_moved_to(0))?
    }

    /// Returns the number of each row's group.
    fn find_groups(&mut self, batch: &Batch) -> Option<Vec<u32>> {
        let keys = &batch.columns[..self.key_count];
        Some(match keys {
            _ if batch.rows == 0 => Vec::new(),
            [] => vec![self.group_of(&[], keys, 0); batch.rows],
            [only] if let Some(texts) = only.as_string_opt::<i32>() => {
                let bytes = texts.iter().map(|text| text.map_or(NULL_TEXT, str::as_bytes));
                bytes.enumerate().map(|(row, bytes)| self.group_of(bytes, keys, row)).collect()
            }
            [only] if let Some(dictionary) = only.as_dictionary_opt() => {
                self.groups_by_dictionary(dictionary, keys)
            }
            _ => {
                let types = keys.iter().map(|key| SortField::new(key.data_type().clone()));
                let encoded =
                    RowConverter::new(types.collect()).ok()?.convert_columns(keys).ok()?;
                encoded
                    .iter()
                    .enumerate()
                    .map(|(row, key)| self.group_of(key.data(), keys, row))
                    .collect()
            }
        })
    }

    /// Looks up each text once for its row group, instead of once for each row.
    fn groups_by_dictionary(
        &mut self,
        column: &Int32DictionaryArray,
        keys: &[ArrayRef],
    ) -> Vec<u32> {
        let texts = column.values().as_string::<i32>();
        let mut of_entries = match self.dictionary.take() {
            Some((known, groups)) if known.to_data().ptr_eq(&texts.to_data()) => groups,
            _ => vec![UNKNOWN_GROUP; texts.len()],
        };

        let groups = column.keys().iter().enumerate().map(|(row, entry)| {
            let Some(entry) = entry else { return self.group_of(NULL_TEXT, keys, row) };
            let group = &mut of_entries[entry as usize];
            if *group == UNKNOWN_GROUP {
                *group = self.group_of(texts.value(entry as usize).as_bytes(), keys, row);
            }
            *group
        });
        let groups = groups.collect();

        self.dictionary = Some((column.values().clone(), of_entries));
        groups
    }

    #[inline(always)]
    fn group_of(&mut self, bytes: &[u8], keys: &[ArrayRef], row: usize) -> u32 {
        let known = match packed(bytes) {
            Some(short) => self.of_short_keys.get(&short),
            None => self.of_long_keys.get(bytes),
        };
        known.copied().unwrap_or_else(|| self.add_group(bytes, keys, row))
    }

    #[cold]
    fn add_group(&mut self, bytes: &[u8], keys: &[ArrayRef], row: usize) -> u32 {
        let values: Vec<_> = keys.iter().flat_map(|key| from_array(&key.slice(row, 1))).collect();
        self.bytes += GROUP_BYTES + bytes.len() + Size::of(&values).bytes;

        let number = self.keys.len() as u32;
        match packed(bytes) {
            Some(short) => self.of_short_keys.insert(short, number),
            None => self.of_long_keys.insert(bytes.into(), number),
        };
        self.keys.push(Value::key(&values));
        self.rows.push(0);
        for (call, accumulators) in self.calls.iter().zip(&mut self.accumulators) {
            if !counts_rows(call) {
                accumulators.push(call.create());
                self.bytes += size_of::<Accumulator>();
            }
        }
        number
    }

    fn summary_of(&self, group: usize) -> Result<RowChange> {
        let accumulators = self.calls.iter().zip(&self.accumulators).map(|(call, of_call)| {
            if counts_rows(call) {
                Accumulator::Count(self.rows[group] as i64)
            } else {
                of_call[group].clone()
            }
        });
        let encoded = codec::encode(&accumulators.collect::<Vec<_>>())?;
        Ok(RowChange::summary(
            self.keys[group].key_columns(self.key_count),
            self.rows[group],
            &encoded,
        ))
    }
}

impl Summarize for Summarizer {
    fn add(&mut self, batch: &Batch) -> bool {
        let Some(batch) = self.program.run_on_columns(batch, &self.columns, |_| {}) else {
            return false;
        };
        let values_of = |call: &Call| Some(from_array(&batch.columns[call.column?]));
        let arguments: Vec<_> = self.calls.iter().map(values_of).collect();
        if self
            .calls
            .iter()
            .zip(&arguments)
            .any(|(call, values)| may_lose_sign(call, values.as_deref()))
        {
            return false;
        }
        let Some(groups) = self.find_groups(&batch) else { return false };

        groups.iter().for_each(|group| self.rows[*group as usize] += 1);
        for ((call, accumulators), values) in
            self.calls.iter().zip(&mut self.accumulators).zip(arguments)
        {
            if counts_rows(call) {
                continue;
            }
            groups.iter().for_each(|group| prefetch_start(&accumulators[*group as usize]));
            for (row, group) in groups.iter().enumerate() {
                let value = values.as_ref().map_or(&Value::Int(1), |values| &values[row]);
                call.add(&mut accumulators[*group as usize], value, 1);
            }
        }
        true
    }

    fn is_full(&self) -> bool {
        self.bytes > MAX_BYTES
    }

    fn counts(&self) -> (u64, u64) {
        (self.rows.iter().sum(), self.keys.len() as u64)
    }

    fn rounds(&self) -> bool {
        let sums = |call: &Call| call.function != Aggregate::Count && !call.function.chooses();
        self.calls.iter().any(|call| sums(call) && call.argument_type.is_floating())
    }

    fn into_summaries(self: Box<Self>) -> Box<dyn Iterator<Item = Result<RowChange>>> {
        Box::new((0..self.keys.len()).map(move |group| self.summary_of(group)))
    }
}

/// Returns `true` if the result may be -0.0, which would be encoded as 0.0.
fn may_lose_sign(call: &Call, values: Option<&[Value]>) -> bool {
    let is_negative_zero = |value: &Value| value.float() == 0.0 && value.float().is_sign_negative();
    call.function.chooses() && values.unwrap_or_default().iter().any(is_negative_zero)
}

fn counts_rows(call: &Call) -> bool {
    call.function == Aggregate::Count && call.column.is_none()
}

/// Returns up to 15 bytes and their number as two words, which a table compares without following a pointer.
#[inline(always)]
fn packed(bytes: &[u8]) -> Option<(u64, u64)> {
    let length = bytes.len() as u64;
    match bytes.first_chunk().zip(bytes.last_chunk()) {
        _ if length > 15 => None,
        // The words overlap, so the length can replace a byte of the second.
        Some((first, last)) => {
            Some((u64::from_le_bytes(*first), u64::from_le_bytes(*last) & !0xff | length))
        }
        None => Some((bytes.iter().fold(0, |word, byte| word << 8 | u64::from(*byte)), length)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    #[test]
    fn short_keys_differ_in_each_byte_and_in_their_length() {
        let mut seen = HashSet::new();
        for length in 0..=15 {
            for marked in 0..=length {
                let key: Vec<u8> = (0..length).map(|index| u8::from(index == marked)).collect();
                assert!(seen.insert(packed(&key).unwrap()), "{key:?}");
            }
        }
    }
}
