//! One hash per record, the same on every machine and in every version of Tidegate.
//!
//! The partitioner hashes a key once. The hash selects the subtask, the key group and the bucket of the state table.
//! Snapshots depend on the function, so it is fixed under [`KEY_HASH_VERSION`]. The mixing step is the folded 128-bit
//! multiplication of wyhash (Wang Yi): two cheap instructions, and both halves of the result are usable.
//!
//! Bits of the hash, from the top: 7 tag bits of the state table, then the key group's bits; the low
//! bits are the table's bucket. So neither a partition nor a key group takes entropy from a table.

use std::hash::{BuildHasher, Hash, Hasher, RandomState};

/// The version of the function below; part of every snapshot.
pub const KEY_HASH_VERSION: u32 = 1;

pub use crate::constants::DEFAULT_MAX_PARALLELISM;

pub(crate) const SEED: u64 = 0x9E37_79B9_7F4A_7C15;
const MULTIPLIER: u64 = 0xA076_1D64_78BD_642F;

/// The bits of a hash that [`key_group`] reads.
const GROUP_BITS: u64 = (u32::MAX as u64) << 24;

/// The upper half of the `i128` with which [`hash_part`] speaks to a [`KeyHasher`]. No decimal is that large.
const PART_MARK: i128 = 0x7C3A_91D5_0B6E_F427;

/// A `Hasher` with a specified result: integers are taken as little-endian 64-bit numbers.
#[derive(Clone, Copy, Debug)]
pub struct KeyHasher(u64);

impl Default for KeyHasher {
    #[inline]
    fn default() -> Self {
        KeyHasher(seed())
    }
}

#[cfg(test)]
thread_local! {
    /// Changes the hashes of all keys in tests, as another program may: see `testing::other_hashes`.
    pub(crate) static SALT: std::cell::Cell<u64> = const { std::cell::Cell::new(0) };
}

#[cfg(test)]
fn seed() -> u64 {
    SEED ^ SALT.get()
}

#[cfg(not(test))]
#[inline]
fn seed() -> u64 {
    SEED
}

#[inline]
fn fold(a: u64, b: u64) -> u64 {
    let product = u128::from(a).wrapping_mul(u128::from(b));
    (product as u64) ^ ((product >> 64) as u64)
}

macro_rules! write_ints {
    ($($name:ident: $int:ty),*) => {
        $(#[inline] fn $name(&mut self, value: $int) { self.write_u64(value as u64) })*
    };
}

impl Hasher for KeyHasher {
    #[inline]
    fn finish(&self) -> u64 {
        self.0
    }

    #[inline]
    fn write_u64(&mut self, value: u64) {
        self.0 = fold(self.0 ^ value, MULTIPLIER);
    }

    write_ints!(write_u8: u8, write_u16: u16, write_u32: u32, write_usize: usize,
        write_i8: i8, write_i16: i16, write_i32: i32, write_i64: i64, write_isize: isize);

    #[inline]
    fn write_u128(&mut self, value: u128) {
        self.write_u64(value as u64);
        self.write_u64((value >> 64) as u64);
    }

    #[inline]
    fn write_i128(&mut self, value: i128) {
        if value >> 64 == PART_MARK {
            self.0 = part_hash(self.0, value as u64);
        } else {
            self.write_u128(value.cast_unsigned());
        }
    }

    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks();
        for word in words {
            self.write_u64(u64::from_le_bytes(*word));
        }

        // A copy of the rest into a word would be a call, and reading that word would wait for its single bytes.
        let last = match bytes.last_chunk() {
            Some(end) => u64::from_le_bytes(*end).unbounded_shr(64 - 8 * rest.len() as u32),
            None => rest.iter().rfold(0, |word, byte| (word << 8) | u64::from(*byte)),
        };
        // The length separates "a" from "a\0".
        self.0 ^= (bytes.len() as u64).rotate_left(32);
        self.write_u64(last);
    }
}

/// Returns the hash of a key, by [`KeyHasher`].
#[inline]
pub fn key_hash<K: Hash + ?Sized>(key: &K) -> u64 {
    let mut hasher = KeyHasher::default();
    key.hash(&mut hasher);
    hasher.finish()
}

/// Returns the hash of a numbered part of a key's state. It has the key's group, but a bucket of its own.
#[inline]
pub(crate) fn part_hash(key_hash: u64, number: u64) -> u64 {
    key_hash & GROUP_BITS | fold(key_hash ^ number, MULTIPLIER) & !GROUP_BITS
}

/// Makes a [`KeyHasher`] that has just hashed a key end with the [`part_hash`].
#[inline]
pub(crate) fn hash_part(hasher: &mut impl Hasher, number: u64) {
    hasher.write_i128(PART_MARK << 64 | i128::from(number));
}

/// Returns a random number for unique names and ids. It isn't suitable for secrets.
pub fn random() -> u64 {
    // Each `RandomState` has other random keys, so even the hash of nothing is a random number.
    RandomState::new().build_hasher().finish()
}

/// Returns the key group of a hash: a number below `max_parallelism`.
#[inline]
pub fn key_group(hash: u64, max_parallelism: u32) -> u32 {
    let bits = (hash >> 24) as u32;
    ((u64::from(bits) * u64::from(max_parallelism)) >> 32) as u32
}

/// Returns the subtask that owns a key group. Each subtask owns one contiguous range of groups.
#[inline]
pub fn owner_of_group(group: u32, max_parallelism: u32, parallelism: u32) -> u32 {
    (u64::from(group) * u64::from(parallelism) / u64::from(max_parallelism)) as u32
}

/// The key groups that one subtask owns. When state is restored, only this type decides who owns a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyShare {
    /// The subtask's number.
    pub me: u32,
    /// Number of subtasks.
    pub parallelism: u32,
    /// Number of key groups.
    pub max_parallelism: u32,
}

impl KeyShare {
    /// All keys, for the only subtask of an operator.
    pub const ALL: KeyShare = KeyShare { me: 0, parallelism: 1, max_parallelism: 1 };

    /// Returns the key groups that the subtask owns. There are none if its number is beyond the parallelism.
    pub fn groups(&self) -> std::ops::Range<u32> {
        // `owner_of_group` rounds down, so its inverse must round up.
        let first_of = |subtask: u32| {
            let before = u64::from(subtask.min(self.parallelism)) * u64::from(self.max_parallelism);
            before.div_ceil(self.parallelism.max(1).into()) as u32
        };
        first_of(self.me)..first_of(self.me.saturating_add(1))
    }

    /// Returns `true` if the subtask owns this key group.
    pub fn owns_group(&self, group: u32) -> bool {
        owner_of_group(group, self.max_parallelism, self.parallelism) == self.me
    }

    /// Returns `true` if the subtask owns the keys with this hash.
    #[inline]
    pub fn owns(&self, hash: u64) -> bool {
        self.owns_group(key_group(hash, self.max_parallelism))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn the_function_is_fixed() {
        // Golden values: a change here makes old snapshots unreadable and needs a new version.
        assert_eq!(key_hash(&1u64), 0x0093_c56e_1dcb_401d);
        assert_eq!(key_hash("tide"), 0xce25_3eae_9ed3_ac4b);
        assert_eq!(key_hash(&(7u32, "a")), 0x98a2_29f1_d978_2385);

        let hashes = (0..=25).map(|length| key_hash(&"each length up to 25 bytes"[..length]));
        assert_eq!(hashes.fold(0, |all, hash| all ^ hash), 0xf035_3635_f7af_2212);
    }

    #[test]
    fn dense_keys_spread_over_groups_and_buckets() {
        let mut groups = vec![0u32; 128];
        let mut buckets = vec![0u32; 1024];
        for k in 0..128_000u64 {
            let h = key_hash(&k);
            groups[key_group(h, 128) as usize] += 1;
            buckets[(h & 1023) as usize] += 1;
        }
        assert!(groups.iter().all(|n| (700..1300).contains(n)), "{groups:?}");
        assert!(buckets.iter().all(|n| *n > 40), "{buckets:?}");
    }

    proptest! {
        #[test]
        fn every_group_has_one_owner_and_ranges_are_contiguous(max in 1u32..2000, p in 1u32..2000) {
            prop_assume!(p <= max);
            let owners: Vec<u32> = (0..max).map(|g| owner_of_group(g, max, p)).collect();
            prop_assert!(owners.windows(2).all(|w| w[1] == w[0] || w[1] == w[0] + 1));
            prop_assert_eq!(owners[0], 0);
            prop_assert_eq!(owners[max as usize - 1], p - 1);
        }

        #[test]
        fn a_group_is_below_the_maximum(hash: u64, max in 1u32..40_000) {
            prop_assert!(key_group(hash, max) < max);
        }
    }
}
