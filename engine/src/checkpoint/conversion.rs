//! Converts saved entries to the types that a state has now. The state then loads them as if nothing had changed.

use super::codec::{Key, StateValue, decode, decode_from, encode_into};
use super::entry_type::{EntryType, Layout, RawEntry};
use super::schema::{
    ByName, Convert, Input, LostFields, Matched, Mismatch, Shape, check_conversion,
};
use crate::error::Result;
use crate::hash::key_hash;

/// The Rust types of a state's entries, without type parameters.
#[derive(Clone, Copy)]
pub struct EntryCodec {
    pub(super) layout: Layout,
    pub(super) key: TypeCodec,
    pub(super) value: TypeCodec,
    /// Returns the hash of an encoded key; `None` if the state doesn't tell how.
    pub(super) hash_key: Option<HashKey>,
}

pub(super) type HashKey = fn(&[u8]) -> Result<u64>;

#[derive(Clone, Copy)]
pub(super) struct TypeCodec {
    pub shape: fn() -> &'static Shape,
    convert: Convert,
    /// Returns the length of the value at the beginning.
    length: fn(&[u8]) -> Result<usize>,
}

impl TypeCodec {
    fn of<T: StateValue>() -> Self {
        TypeCodec {
            shape: Shape::of::<T>,
            convert: |saved, out| encode_into(&T::deserialize(saved)?, out).map_err(Mismatch::new),
            length: |bytes| Ok(decode_from::<T>(bytes)?.1),
        }
    }
}

impl EntryCodec {
    /// Describes entries with these keys and values. Use `()` for what the layout lacks.
    pub fn of<K: StateValue, V: StateValue>(layout: Layout) -> Self {
        EntryCodec {
            layout,
            key: TypeCodec::of::<K>(),
            value: TypeCodec::of::<V>(),
            hash_key: None,
        }
    }

    /// Describes entries that are distributed by their keys. Another program can then take their files as they are.
    pub fn keyed<K: Key, V: StateValue>(layout: Layout) -> Self {
        let hash_key: HashKey = |bytes| Ok(key_hash(&decode::<K>(bytes)?));
        EntryCodec { hash_key: Some(hash_key), ..EntryCodec::of::<K, V>(layout) }
    }

    /// Returns the description that checkpoints store.
    pub fn entry_type(&self) -> EntryType {
        EntryType {
            layout: self.layout,
            key: (self.key.shape)().clone(),
            value: (self.value.shape)().clone(),
        }
    }
}

/// The treatment of saved keys, or of saved values.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    /// They have the current type.
    Keep,
    /// The state converts them itself.
    Migrate,
    ByName(LostFields),
}

impl Step {
    /// Fails unless all values of the saved shape can take this step.
    pub fn check(self, saved: &Shape, now: TypeCodec) -> Matched {
        match self {
            Step::Keep => Ok(()),
            _ if !saved.is_known() => Err(Mismatch::new(
                "the checkpoint doesn't describe all of its fields; go back to the old type for one more checkpoint, declare \
                 a migration from a type with its fields, or give the state a new name",
            )),
            Step::Migrate => Ok(()),
            Step::ByName(lost) => check_conversion(saved, lost, now.convert),
        }
    }

    fn apply(
        self,
        input: &mut Input<'_>,
        saved: &Shape,
        now: TypeCodec,
        out: &mut Vec<u8>,
    ) -> Result {
        out.clear();
        match self {
            Step::Keep => out.extend_from_slice(input.take((now.length)(input.0)?)?),
            Step::Migrate => out.extend_from_slice(input.value(saved)?),
            Step::ByName(lost) => (now.convert)(ByName::new(input, saved, lost), out)?,
        }
        Ok(())
    }
}

/// A checked way from the saved entries of a state to its current types.
pub(super) struct Conversion {
    pub saved: EntryType,
    pub now: EntryCodec,
    pub key: Step,
    pub value: Step,
}

impl Conversion {
    /// Converts the entries of a key group, or one element of a list.
    pub fn apply(&self, bytes: &[u8]) -> Result<Vec<u8>> {
        let Conversion { saved, now, .. } = self;
        let mut converted = Vec::with_capacity(bytes.len());
        let mut key = Vec::new();
        let mut value = Vec::new();

        saved.layout.walk(bytes, &mut |header, input| {
            self.key.apply(input, &saved.key, now.key, &mut key)?;
            self.value.apply(input, &saved.value, now.value, &mut value)?;
            super::progress::entry_moved();
            saved.layout.write(RawEntry { header, key: &key, value: &value }, &mut converted)
        })?;
        Ok(converted)
    }

    /// Returns the conversion of the keys that were saved as removed.
    pub fn of_removed_keys(&self) -> Conversion {
        Conversion { saved: self.saved.of_removed_keys(), value: Step::Migrate, ..*self }
    }
}

/// Splits the lists of windows that a backing store has for each key into entries of [`Layout::Panes`].
fn split_panes(
    bytes: &[u8],
    key_length: &Measure<'_>,
    pane_length: &Measure<'_>,
) -> Result<Vec<u8>> {
    let mut entries = Vec::new();
    Layout::Table.walk(bytes, &mut |header, input| {
        let key = input.take(key_length(input.0)?)?;
        for _ in 0..input.length()? {
            let value = input.take(pane_length(input.0)?)?;
            Layout::Panes.write(RawEntry { header, key, value }, &mut entries)?;
        }
        Ok(())
    })?;
    Ok(entries)
}

/// Returns the length of the value at the beginning of some bytes.
type Measure<'a> = dyn Fn(&[u8]) -> Result<usize> + 'a;

impl EntryType {
    /// Turns the entries of a backing store's files into those of a savepoint.
    pub(crate) fn split_stored(&self, bytes: Vec<u8>) -> Result<Vec<u8>> {
        if self.layout != Layout::Panes {
            return Ok(bytes);
        }
        let length = |bytes: &[u8], shape| Ok(Input(bytes).value(shape)?.len());
        split_panes(&bytes, &|bytes| length(bytes, &self.key), &|bytes| length(bytes, &self.value))
    }
}

impl EntryCodec {
    /// Does the same as [`EntryType::split_stored`] for entries of the current types, whose shapes may be unknown.
    pub(super) fn split_stored(&self, bytes: Vec<u8>) -> Result<Vec<u8>> {
        if self.layout != Layout::Panes {
            return Ok(bytes);
        }
        split_panes(&bytes, &self.key.length, &self.value.length)
    }
}
