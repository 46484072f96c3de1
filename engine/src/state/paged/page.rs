//! The pages of a key's trees. Checkpoints contain these types, and tools read them without knowing `S` and `V`.

use crate::error::Error;
use crate::hash::hash_part;
use serde::{Deserialize, Serialize};
use std::hash::{Hash, Hasher};

/// The number of each key's [`Directory`].
pub(super) const DIRECTORY: u64 = 0;

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PageId<K> {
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
pub(super) enum Page<S, V> {
    Directory(Directory),
    Branch(Branch<S>),
    Leaf(Vec<(S, V)>),
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Directory {
    pub last_page: u64,
    /// Each tree with its name.
    pub trees: Vec<(Vec<u32>, Header)>,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Header {
    pub root: Child,
    /// The number of insertions since the tree was empty.
    pub insertions: i64,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Branch<S> {
    pub children: Vec<Child>,
    /// One between each two children: no item of the first is greater, and all of the second are.
    pub bounds: Vec<S>,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Child {
    pub page: u64,
    /// The number of items below it.
    pub len: usize,
}

pub(super) fn items_in(children: &[Child]) -> usize {
    children.iter().map(|child| child.len).sum()
}

#[cold]
pub(super) fn missing_page() -> Error {
    Error::user(
        "could not read the state of a large key: one of its pages is missing; resume from another checkpoint",
    )
}
