//! A timer with an encoded key. Short keys need no allocation, and are compared as numbers.

use crate::state::cache::{KeyLayout, split_group, split_number};

/// Bytes of a key that fit into [`EncodedTimer::head`], with the 2 bytes of its key group.
const HEAD_BYTES: usize = 15;

/// A timer, or a bound between timers. The order is that of time, key group and encoded key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct EncodedTimer {
    pub at: i64,
    /// The first bytes of key group and key, filled up with zeros, and then their number. Big-endian.
    head: [u64; 2],
    /// The remaining bytes of a long key.
    tail: Option<Box<[u8]>>,
}

impl EncodedTimer {
    /// Creates a timer from its key group and its encoded key.
    pub fn new(at: i64, group: u32, key: &[u8]) -> Self {
        let (first, rest) = key.split_at(key.len().min(HEAD_BYTES - 2));
        let mut head = [0; HEAD_BYTES + 1];
        head[..2].copy_from_slice(&(group as u16).to_be_bytes());
        head[2..2 + first.len()].copy_from_slice(first);
        head[HEAD_BYTES] = first.len() as u8;

        let head = u128::from_be_bytes(head);
        EncodedTimer {
            at,
            head: [(head >> 64) as u64, head as u64],
            tail: (!rest.is_empty()).then(|| rest.into()),
        }
    }

    /// Decodes the key under which the store has a timer.
    pub fn from_stored(bytes: &[u8]) -> Option<Self> {
        let (group, rest) = split_group(bytes);
        let (at, key) = split_number(rest)?;
        Some(EncodedTimer::new(at, group, key))
    }

    pub fn group(&self) -> u32 {
        (self.head[0] >> 48) as u32
    }

    /// Returns the bytes that the key has allocated.
    pub fn heap_bytes(&self) -> usize {
        self.tail.as_ref().map_or(0, |tail| tail.len())
    }

    /// Appends the encoded key, without its key group.
    pub fn append_key(&self, into: &mut Vec<u8>) {
        let head = (u128::from(self.head[0]) << 64 | u128::from(self.head[1])).to_be_bytes();
        into.extend_from_slice(&head[2..2 + usize::from(head[HEAD_BYTES])]);
        if let Some(tail) = &self.tail {
            into.extend_from_slice(tail);
        }
    }

    /// Appends the key under which the store has the timer: key group, time and key.
    pub fn append_stored(&self, into: &mut Vec<u8>) {
        KeyLayout::Numbered(self.at).prefix(self.group(), into);
        self.append_key(into);
    }

    /// Returns the smallest timer after this one.
    pub fn successor(&self) -> Self {
        let mut key = Vec::new();
        self.append_key(&mut key);
        key.push(0);
        EncodedTimer::new(self.at, self.group(), &key)
    }

    /// Returns the key in the store that divides the timers of `group` into those before this bound and the others.
    pub fn bound_in(&self, group: u32) -> Vec<u8> {
        let mut bytes = Vec::new();
        if group == self.group() {
            self.append_stored(&mut bytes);
        } else if let Some(at) = self.at.checked_add(i64::from(group < self.group())) {
            KeyLayout::Numbered(at).prefix(group, &mut bytes);
        } else {
            return end_of(group);
        }
        bytes
    }
}

/// Returns a key in the store after all timers of a key group.
pub(super) fn end_of(group: u32) -> Vec<u8> {
    // In all keys, a smaller byte follows the key group.
    [&(group as u16).to_be_bytes()[..], &[0xff]].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn fields() -> impl Strategy<Value = (i64, u32, Vec<u8>)> {
        let at = prop_oneof![Just(i64::MIN), -1i64..2, Just(i64::MAX)];
        // Mostly zeros, so that long keys have equal heads.
        let byte = prop_oneof![9 => Just(0u8), 1 => any::<u8>()];
        (at, 0u32..3, prop::collection::vec(byte, 0..18))
    }

    proptest! {
        #[test]
        fn timers_are_ordered_like_their_fields_and_their_stored_keys(a in fields(), b in fields()) {
            let [first, second] = [&a, &b].map(|(at, group, key)| EncodedTimer::new(*at, *group, key));
            prop_assert_eq!(first.cmp(&second), a.cmp(&b));
            prop_assert_eq!(first.successor() <= second, a < b);
            let mut stored = Vec::new();
            first.append_stored(&mut stored);
            prop_assert_eq!(stored < second.bound_in(a.1), a < b);
            prop_assert_eq!(EncodedTimer::from_stored(&stored), Some(first));
        }
    }
}
