//! Remembers how a part of a schema maps to each Rust type, so that it is decided once and not for each record.

use std::sync::OnceLock;

/// The names of the fields or variants of a type. Their address identifies it.
pub(super) type Names = &'static [&'static str];

/// A list that only grows, so all subtasks read it without a lock. It rarely has more than one entry.
#[derive(Debug, Default)]
pub(super) struct Memo<T>(OnceLock<Box<Entry<T>>>);

#[derive(Debug)]
struct Entry<T> {
    names: Names,
    value: T,
    rest: Memo<T>,
}

impl<T> Memo<T> {
    #[inline(always)]
    pub fn get(&self, names: Names) -> Option<&T> {
        let mut entry = self.0.get()?;
        while !std::ptr::eq(entry.names, names) {
            entry = entry.rest.0.get()?;
        }
        Some(&entry.value)
    }

    /// Adds a value, unless another thread was faster.
    #[cold]
    pub fn insert(&self, names: Names, value: impl Fn() -> T) -> &T {
        let entry = self
            .0
            .get_or_init(|| Box::new(Entry { names, value: value(), rest: Memo(OnceLock::new()) }));
        if std::ptr::eq(entry.names, names) {
            return &entry.value;
        }
        entry.rest.insert(names, value)
    }
}
