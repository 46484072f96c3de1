//! The pages of a key's trees. Checkpoints contain these types, and tools read them without knowing `S` and `V`.

use crate::checkpoint::{Entries, StateValue};
use crate::error::{Error, Result};
use crate::hash::hash_part;
use serde::{Deserialize, Serialize};
use std::hash::{Hash, Hasher};

/// The number of each key's [`Directory`].
pub(super) const DIRECTORY: u64 = 0;

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::state) struct PageId<K> {
    pub key: K,
    pub number: u64,
}

impl<K: Hash> Hash for PageId<K> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.key.hash(hasher);
        hash_part(hasher, self.number);
    }
}

/// No page is empty.
#[derive(Serialize, Deserialize)]
pub(in crate::state) enum Page<S, V> {
    Directory(Directory),
    Branch(Branch<S>),
    Leaf(Vec<(S, V)>),
}

impl<S, V> Page<S, V> {
    /// Returns the items of a leaf. Other pages have none.
    #[inline]
    pub fn items(&self) -> &[(S, V)] {
        if let Page::Leaf(items) = self { items } else { &[] }
    }
}

impl<S: StateValue, V> Page<S, V> {
    /// Reads a page whose values were saved in another format. An item that `read_value` drops is still counted above the leaf,
    /// until its tree is repaired.
    pub fn read_converted(
        entries: &mut Entries<'_>,
        mut read_value: impl FnMut(&mut Entries<'_>) -> Result<Option<V>>,
    ) -> Result<Self> {
        /// A page up to its first item.
        #[derive(Deserialize)]
        enum Start<S> {
            Directory(Directory),
            Branch(Branch<S>),
            Leaf(u64),
        }

        let length = match entries.read()? {
            Start::Directory(directory) => return Ok(Page::Directory(directory)),
            Start::Branch(branch) => return Ok(Page::Branch(branch)),
            Start::Leaf(length) => length,
        };

        let mut items = Vec::new();
        for _ in 0..length {
            let sorting = entries.read()?;
            items.extend(read_value(entries)?.map(|value| (sorting, value)));
        }
        Ok(Page::Leaf(items))
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(in crate::state) struct Directory {
    pub last_page: u64,
    /// Each tree with its name.
    pub trees: Vec<(Vec<u32>, Header)>,
}

impl Directory {
    #[inline]
    pub fn header(&self, name: &[u32]) -> Option<Header> {
        let found = self.trees.iter().find(|(other, _)| other.iter().eq(name));
        found.map(|(_, header)| *header)
    }
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(in crate::state) struct Header {
    pub root: Child,
    /// The number of insertions since the tree was empty.
    pub insertions: i64,
    /// Identifies the order in which its items are known to be; see [`Pages::sorted_by`](super::Pages::sorted_by).
    pub order: u64,
}

#[derive(Serialize, Deserialize)]
pub(in crate::state) struct Branch<S> {
    pub children: Vec<Child>,
    /// One between each two children: no item of the first is greater, and all of the second are.
    pub bounds: Vec<S>,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(in crate::state) struct Child {
    pub page: u64,
    /// The number of items below it.
    pub len: usize,
}

#[inline]
pub(super) fn items_in(children: &[Child]) -> usize {
    children.iter().map(|child| child.len).sum()
}

#[cold]
pub(super) fn missing_page() -> Error {
    Error::user(
        "could not read the state of a large key: one of its pages is missing; resume from another checkpoint",
    )
}
