//! The format of an entry in the state log: two lengths, key, value and checksum, padded to 8 bytes.
//!
//! The log never outlives its process, so the format may change freely.

use crate::state_backend::rocks::sorted_run::Change;
use tidegate_engine::hash::key_hash;

/// Each entry starts at a multiple of this.
pub(super) const ALIGNMENT: u64 = 8;
const CHECKSUM_BYTES: usize = 4;
/// Maximum size of both lengths together.
pub(super) const MAX_HEADER_BYTES: usize = 12;

/// The relation between an entry and RocksDB, when the entry was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stored {
    /// RocksDB has no value of the key, and no ingestion that has started adds one.
    Never,
    /// RocksDB may have an older value.
    Older,
    /// RocksDB has this value, so ingestions skip the entry.
    Same,
}

/// An entry of the state log. A deletion has no value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry<'a> {
    pub key: &'a [u8],
    pub value: Option<&'a [u8]>,
    pub stored: Stored,
}

/// The first bytes of an entry.
#[derive(Clone, Copy)]
pub(super) struct Header {
    length: usize,
    key_length: usize,
    value_length: Option<usize>,
    stored: Stored,
}

fn write_number(mut number: u64, into: &mut Vec<u8>) {
    while number >= 0x80 {
        into.push(number as u8 | 0x80);
        number >>= 7;
    }
    into.push(number as u8);
}

/// Reads a number at `at`, and moves `at` after it.
fn read_number(bytes: &[u8], at: &mut usize) -> Option<u64> {
    let mut number = 0;
    for shift in (0..42).step_by(7) {
        let byte = *bytes.get(*at)?;
        *at += 1;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

fn checksum(bytes: &[u8]) -> [u8; CHECKSUM_BYTES] {
    (key_hash(bytes) as u32).to_le_bytes()
}

/// Returns the size of an entry with a key and a value of these lengths.
pub(super) fn entry_bytes(key_length: usize, value_length: usize) -> u64 {
    let number_bytes = |number: usize| (number | 1).ilog2() as usize / 7 + 1;
    let header = Header {
        length: number_bytes(key_length << 2) + number_bytes(value_length + 1),
        key_length,
        value_length: Some(value_length),
        stored: Stored::Older,
    };
    header.entry_bytes() as u64
}

impl<'a> Entry<'a> {
    /// Appends the entry to `into`, whose length is a multiple of [`ALIGNMENT`].
    pub fn encode(&self, into: &mut Vec<u8>) {
        let start = into.len();
        write_number((self.key.len() as u64) << 2 | self.stored as u64, into);
        write_number(self.value.map_or(0, |value| value.len() as u64 + 1), into);
        into.extend_from_slice(self.key);
        into.extend_from_slice(self.value.unwrap_or_default());
        into.extend_from_slice(&checksum(&into[start..]));
        into.resize(into.len().next_multiple_of(ALIGNMENT as usize), 0);
    }

    /// Returns the change that an ingestion writes, if there is one.
    pub fn change(&self) -> Option<Change<'a>> {
        match (self.stored, self.value) {
            (Stored::Same, _) => None,
            (_, Some(value)) => Some(Change::Put(value)),
            (Stored::Older, None) => Some(Change::Delete),
            (Stored::Never, None) => Some(Change::Cancel),
        }
    }
}

impl Header {
    /// Decodes the header at the start of `bytes`. Returns `None` if it is incomplete or damaged.
    #[inline]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut length = 0;
        let first = read_number(bytes, &mut length)?;
        let second = read_number(bytes, &mut length)?;
        Some(Header {
            length,
            key_length: (first >> 2) as usize,
            value_length: (second as usize).checked_sub(1),
            stored: *[Stored::Never, Stored::Older, Stored::Same].get(first as usize & 3)?,
        })
    }

    fn checked_bytes(&self) -> usize {
        self.length + self.key_length + self.value_length.unwrap_or(0)
    }

    /// Returns the size of the whole entry.
    pub fn entry_bytes(&self) -> usize {
        (self.checked_bytes() + CHECKSUM_BYTES).next_multiple_of(ALIGNMENT as usize)
    }

    /// Returns the key of the entry at the start of `bytes`, without checking it.
    pub fn unchecked_key<'a>(&self, bytes: &'a [u8]) -> &'a [u8] {
        &bytes[self.length..][..self.key_length]
    }

    /// Decodes the entry at the start of `bytes`. Returns `None` if it is incomplete or damaged.
    #[inline]
    pub fn entry<'a>(&self, bytes: &'a [u8]) -> Option<Entry<'a>> {
        let (checked, rest) = bytes.split_at_checked(self.checked_bytes())?;
        let (key, value) = checked[self.length..].split_at(self.key_length);
        (*rest.first_chunk()? == checksum(checked)).then_some(Entry {
            key,
            value: self.value_length.map(|_| value),
            stored: self.stored,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_of_an_entry_follows_from_its_lengths() {
        let (bytes, mut encoded) = ([7; 20_000], Vec::new());
        for key in (0..40).chain(4090..4100) {
            for value in (0..135).chain(16_378..16_390) {
                let entry = Entry {
                    key: &bytes[..key],
                    value: Some(&bytes[..value]),
                    stored: Stored::Same,
                };
                encoded.clear();
                entry.encode(&mut encoded);
                assert_eq!(entry_bytes(key, value), encoded.len() as u64);
            }
        }
    }
}
