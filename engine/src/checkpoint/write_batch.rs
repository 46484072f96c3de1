//! Write batches: changes of spilled state that are written together.

use super::progress;
use crate::error::Result;

/// A batch of changes to a backing store.
#[derive(Clone, Debug, Default)]
pub struct WriteBatch {
    bytes: Vec<u8>,
    /// The end of each key in `bytes`, and its operation.
    ends: Vec<(usize, End)>,
}

/// An operation, with the end of its value or of its second key.
#[derive(Clone, Copy, Debug)]
enum End {
    Put(usize, Replaced),
    Delete(Replaced),
    DeleteRange(usize),
}

/// The length of the value that a change replaces, if the store certainly has one.
type Replaced = Option<u16>;

/// A change of a write batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteOp<'a> {
    /// Stores the value of a key.
    Put(&'a [u8], &'a [u8]),
    /// Deletes a key.
    Delete(&'a [u8]),
    /// Deletes a range of keys. The first bound is inclusive, the second exclusive.
    DeleteRange(&'a [u8], &'a [u8]),
}

impl WriteBatch {
    /// Adds a write. `encode` appends the key and then the value, and returns the end of the key.
    pub fn put(&mut self, encode: impl FnOnce(&mut Vec<u8>) -> Result<usize>) -> Result {
        let key = encode(&mut self.bytes)?;
        self.ends.push((key, End::Put(self.bytes.len(), None)));
        progress::entry_moved();
        Ok(())
    }

    /// Adds the deletion of the key that `encode` appends.
    pub fn delete(&mut self, encode: impl FnOnce(&mut Vec<u8>) -> Result) -> Result {
        encode(&mut self.bytes)?;
        self.ends.push((self.bytes.len(), End::Delete(None)));
        Ok(())
    }

    /// Adds the write of an encoded value, or the deletion of its key.
    pub(crate) fn set(&mut self, key: &[u8], value: Option<&[u8]>) {
        self.bytes.extend_from_slice(key);
        let key_end = self.bytes.len();
        self.bytes.extend_from_slice(value.unwrap_or_default());

        let end = value.map_or(End::Delete(None), |_| End::Put(self.bytes.len(), None));
        self.ends.push((key_end, end));
        progress::entry_moved();
    }

    /// Promises that the last change replaces a value of this length. The store may then skip a read.
    pub fn set_replaced(&mut self, length: u16) {
        if let Some((_, End::Put(_, replaced) | End::Delete(replaced))) = self.ends.last_mut() {
            *replaced = Some(length);
        }
    }

    /// Adds the deletion of all keys from `from` up to, but without, `to`.
    pub fn delete_range(&mut self, from: &[u8], to: &[u8]) {
        self.bytes.extend_from_slice(from);
        let middle = self.bytes.len();
        self.bytes.extend_from_slice(to);
        self.ends.push((middle, End::DeleteRange(self.bytes.len())));
    }

    /// Moves all changes of `other` to the end of this batch.
    pub fn append(&mut self, other: &mut WriteBatch) {
        // The swap copies nothing, and `other` keeps the allocated memory of this batch.
        if self.is_empty() {
            std::mem::swap(self, other);
            return;
        }

        let before = self.bytes.len();
        self.bytes.append(&mut other.bytes);
        self.ends.extend(other.ends.drain(..).map(|(key, end)| {
            let end = match end {
                End::Put(end, replaced) => End::Put(before + end, replaced),
                End::Delete(replaced) => End::Delete(replaced),
                End::DeleteRange(end) => End::DeleteRange(before + end),
            };
            (before + key, end)
        }));
    }

    /// Returns `true` if the batch has no changes.
    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// Returns the number of changes.
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    /// Returns the size of all keys and values in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Iterates over the changes in the order in which they were added.
    pub fn iter(&self) -> impl Iterator<Item = WriteOp<'_>> {
        let mut from = 0;
        self.ends.iter().map(move |(key_end, end)| {
            let key = &self.bytes[from..*key_end];
            let rest = |until: usize| &self.bytes[*key_end..until];
            from = match end {
                End::Put(end, _) | End::DeleteRange(end) => *end,
                End::Delete(_) => *key_end,
            };

            match end {
                End::Put(end, _) => WriteOp::Put(key, rest(*end)),
                End::Delete(_) => WriteOp::Delete(key),
                End::DeleteRange(end) => WriteOp::DeleteRange(key, rest(*end)),
            }
        })
    }

    /// Returns the length that [`WriteBatch::set_replaced`] has set for each change, in their order.
    pub fn replaced(&self) -> impl Iterator<Item = Option<u16>> {
        self.ends.iter().map(|(_, end)| match end {
            End::Put(_, replaced) | End::Delete(replaced) => *replaced,
            End::DeleteRange(_) => None,
        })
    }

    /// Removes all changes and keeps the allocated memory.
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.ends.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_returned_in_the_order_of_their_addition() {
        let mut changes = WriteBatch::default();
        let put = changes.put(|bytes| {
            bytes.extend(b"keyvalue");
            Ok(3)
        });
        put.expect("encodes");
        changes.delete_range(b"a", b"b");
        changes
            .delete(|bytes| {
                bytes.extend(b"key");
                Ok(())
            })
            .expect("encodes");
        let (first, mut rest) = (changes.clone(), changes.clone());
        changes.append(&mut rest);
        let twice: Vec<_> = first.iter().chain(first.iter()).collect();
        assert_eq!(changes.iter().collect::<Vec<_>>(), twice);
        changes = first;
        let all: Vec<_> = changes.iter().collect();
        let expected = [
            WriteOp::Put(b"key", b"value"),
            WriteOp::DeleteRange(b"a", b"b"),
            WriteOp::Delete(b"key"),
        ];
        assert_eq!(all, expected);
        assert_eq!(changes.len(), 3);
        changes.clear();
        assert!(changes.is_empty() && changes.iter().next().is_none());
    }
}
