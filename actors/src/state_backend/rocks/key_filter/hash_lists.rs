//! The hashes of a filter's keys, in a file. They rule out the missing keys that the Bloom filter lets pass, and they fill
//! the next filter.
//!
//! A lookup in RocksDB reads a block of each sorted run, and a large state has dozens. Here, a hash selects one short list,
//! whose last entries are in memory.
//!
//! The lists only spare reads of RocksDB. So one that is too long or damaged, or that the disk can't take, lets all keys pass.

use super::range_of;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

const ENTRY_BYTES: usize = size_of::<u64>();
/// Bytes of a list that are written at a time.
const BUFFER_BYTES: usize = 512;
/// Bytes of a list that are adjacent in the file. The file has the first extents of all lists, then the second ones.
const EXTENT_BYTES: usize = 32 << 10;
/// Size beyond which reading a list would save little.
const MAX_LIST_BYTES: usize = 128 << 10;

#[derive(Clone, Copy, Default)]
struct List {
    bytes: u32,
    /// The wrapping sum of all entries, which shows damage.
    sum: u64,
    is_abandoned: bool,
}

/// The lists of one filter; see the module.
pub(super) struct HashLists {
    path: PathBuf,
    /// Created with the first full buffer.
    file: Option<File>,
    lists: Vec<List>,
    buffers: Vec<[u8; BUFFER_BYTES]>,
    /// The last list that was read.
    read: Vec<u8>,
}

impl HashLists {
    /// Creates empty lists that use about `bytes` bytes of memory.
    pub fn new(path: PathBuf, bytes: u64) -> Self {
        let count = (bytes as usize / BUFFER_BYTES).max(1);
        HashLists {
            path,
            file: None,
            lists: vec![List::default(); count],
            buffers: vec![[0; BUFFER_BYTES]; count],
            read: Vec::new(),
        }
    }

    pub fn bytes(&self) -> u64 {
        size_of_val(self.buffers.as_slice()) as u64
    }

    /// Returns the number of lists.
    pub fn len(&self) -> usize {
        self.lists.len()
    }

    /// Returns the position in the file of the byte at `offset` in a list.
    fn position(&self, number: usize, offset: usize) -> u64 {
        let extent = (offset / EXTENT_BYTES * self.lists.len() + number) as u64;
        extent * EXTENT_BYTES as u64 + (offset % EXTENT_BYTES) as u64
    }

    pub fn insert(&mut self, hash: u64) {
        let number = range_of(hash, self.len());
        let list = &mut self.lists[number];
        if list.is_abandoned {
            return;
        }

        let offset = list.bytes as usize;
        let end = offset + ENTRY_BYTES;
        let entry = &mut self.buffers[number][offset % BUFFER_BYTES..][..ENTRY_BYTES];
        entry.copy_from_slice(&hash.to_le_bytes());
        list.bytes = end as u32;
        list.sum = list.sum.wrapping_add(hash);

        if end > MAX_LIST_BYTES {
            list.is_abandoned = true;
        } else if end.is_multiple_of(BUFFER_BYTES)
            && self.write(number, end - BUFFER_BYTES).is_err()
        {
            // A full disk has better uses for the space.
            self.file = None;
            self.lists.iter_mut().for_each(|list| list.is_abandoned = true);
        }
    }

    /// Writes the buffer of a list, which starts at `offset`.
    fn write(&mut self, number: usize, offset: usize) -> io::Result<()> {
        let position = self.position(number, offset);
        let file = match &mut self.file {
            Some(file) => file,
            none => {
                let file = File::create_new(&self.path)?;
                // The open file stays usable, and its space is freed when it is closed.
                fs::remove_file(&self.path)?;
                none.insert(file)
            }
        };

        file.write_all_at(&self.buffers[number], position)
    }

    /// Returns `false` if `hash` was never inserted.
    pub fn may_contain(&mut self, hash: u64) -> bool {
        let hashes = self.hashes(range_of(hash, self.len()));
        // Without an early exit, so that the processor compares several entries at once.
        hashes.is_none_or(|hashes| hashes.fold(false, |found, other| found | (other == hash)))
    }

    /// Returns the hashes in a list, unless some of them are lost.
    pub fn hashes(&mut self, number: usize) -> Option<impl Iterator<Item = u64>> {
        let list = self.lists[number];
        if list.is_abandoned || self.read_list(number).is_err() {
            return None;
        }

        let hashes = self.read.as_chunks().0.iter().map(|entry| u64::from_le_bytes(*entry));
        (hashes.clone().fold(0, u64::wrapping_add) == list.sum).then_some(hashes)
    }

    fn read_list(&mut self, number: usize) -> io::Result<()> {
        let bytes = self.lists[number].bytes as usize;
        let written = bytes - bytes % BUFFER_BYTES;
        self.read.resize(bytes, 0);

        for start in (0..written).step_by(EXTENT_BYTES) {
            let position = self.position(number, start);
            let file = self.file.as_ref().ok_or(io::ErrorKind::NotFound)?;
            let extent = &mut self.read[start..written.min(start + EXTENT_BYTES)];
            file.read_exact_at(extent, position)?;
        }

        self.read[written..].copy_from_slice(&self.buffers[number][..bytes - written]);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::hash_of;
    use super::*;
    use crate::state_backend::rocks::tests::temporary;

    const LISTS: u64 = 3;

    fn hash(n: u64) -> u64 {
        hash_of(&n.to_be_bytes())
    }

    fn filled(path: PathBuf, keys: u64) -> HashLists {
        let mut lists = HashLists::new(path, LISTS * BUFFER_BYTES as u64);
        (0..keys).for_each(|n| lists.insert(hash(n)));
        lists
    }

    /// Returns how many of 100 keys pass, from number `first` on.
    fn passed(lists: &mut HashLists, first: u64) -> usize {
        let numbers = first..first + 100;
        numbers.filter(|n| lists.may_contain(hash(*n))).count()
    }

    #[test]
    fn the_lists_have_all_their_keys_and_no_others() {
        let folder = temporary();
        for keys in [100, 400, 15_000] {
            let mut lists = filled(folder.path().join("lists"), keys);
            assert!((0..keys).all(|n| lists.may_contain(hash(n))));
            assert_eq!(passed(&mut lists, keys), 0);
        }
    }

    #[test]
    fn a_list_that_is_too_long_or_not_written_lets_all_keys_pass() {
        let folder = temporary();
        let mut long = filled(folder.path().join("lists"), 200_000);
        let size = long.file.as_ref().and_then(|file| file.metadata().ok());
        assert_eq!(size.map(|s| s.len()), Some(LISTS * MAX_LIST_BYTES as u64));
        assert_eq!(passed(&mut long, 200_000), 100);
        let mut unwritten = filled(folder.path().join("missing/lists"), 1000);
        assert_eq!(passed(&mut unwritten, 0), 100);
    }

    #[test]
    fn a_damaged_file_hides_no_key() {
        let folder = temporary();
        let mut lists = filled(folder.path().join("lists"), 1000);
        let file = lists.file.as_ref().expect("is created");
        file.write_all_at(&[0; 100], 0).expect("writes");
        file.set_len(2 * EXTENT_BYTES as u64).expect("truncates");
        assert!((0..1000).all(|n| lists.may_contain(hash(n))));
    }
}
