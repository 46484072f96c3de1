//! A sorted list inside one entry, in which an insertion shifts only a few items however long the list is.

use crate::memory::prefetch;
use serde::ser::SerializeSeq;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::VecDeque;

/// The length of the chunks into which a list is cut, once an insertion would shift more items than this.
const CHUNK_ITEMS: usize = if cfg!(test) { 2 } else { 64 };

/// Checkpoints have it as a plain list. While items come in order, it is one.
#[derive(Clone, Debug)]
pub(crate) enum ChunkedList<T> {
    One(VecDeque<T>),
    /// At least two chunks, of which none is empty.
    Many(Vec<VecDeque<T>>),
}

/// The place of an item, or the end of the list. It stays valid while later items are removed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Position {
    chunk: usize,
    offset: usize,
}

impl Position {
    pub const FIRST: Position = Position { chunk: 0, offset: 0 };
}

impl<T> Default for ChunkedList<T> {
    fn default() -> Self {
        ChunkedList::One(VecDeque::new())
    }
}

impl<T> ChunkedList<T> {
    #[inline(always)]
    fn chunks(&self) -> &[VecDeque<T>] {
        match self {
            ChunkedList::One(items) => std::slice::from_ref(items),
            ChunkedList::Many(chunks) => chunks,
        }
    }

    #[inline(always)]
    fn chunks_mut(&mut self) -> &mut [VecDeque<T>] {
        match self {
            ChunkedList::One(items) => std::slice::from_mut(items),
            ChunkedList::Many(chunks) => chunks,
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.chunks().iter().flatten()
    }

    #[inline(always)]
    pub fn back(&self) -> Option<&T> {
        match self {
            ChunkedList::One(items) => items.back(),
            ChunkedList::Many(chunks) => chunks.last()?.back(),
        }
    }

    #[inline]
    pub fn get(&self, at: Position) -> Option<&T> {
        self.chunks().get(at.chunk)?.get(at.offset)
    }

    #[inline]
    pub fn get_mut(&mut self, at: Position) -> Option<&mut T> {
        self.chunks_mut().get_mut(at.chunk)?.get_mut(at.offset)
    }

    /// Returns the position after that of an item.
    #[inline]
    pub fn next(&self, at: Position) -> Position {
        let chunks = self.chunks();
        if at.offset + 1 == chunks[at.chunk].len() && at.chunk + 1 < chunks.len() {
            Position { chunk: at.chunk + 1, offset: 0 }
        } else {
            Position { offset: at.offset + 1, ..at }
        }
    }

    /// Returns the position after all items at the start that meet a condition.
    #[inline]
    pub fn partition_point(&self, is_before: impl Fn(&T) -> bool) -> Position {
        let chunks = match self {
            ChunkedList::One(items) => {
                return Position { chunk: 0, offset: items.partition_point(is_before) };
            }
            ChunkedList::Many(chunks) => chunks,
        };

        let earlier = &chunks[..chunks.len() - 1];
        let chunk = earlier.partition_point(|items| items.back().is_some_and(&is_before));
        let (front, back) = chunks[chunk].as_slices();
        prefetch(front);
        prefetch(back);
        Position { chunk, offset: chunks[chunk].partition_point(is_before) }
    }

    #[inline]
    pub fn push_back(&mut self, item: T) {
        let chunks = self.chunks_mut();
        chunks[chunks.len() - 1].push_back(item);
    }

    #[inline]
    pub fn pop_back(&mut self) -> Option<T> {
        let chunks = self.chunks();
        let chunk = chunks.len() - 1;
        let offset = chunks[chunk].len().checked_sub(1)?;
        self.remove(Position { chunk, offset })
    }

    /// Inserts an item, and returns the position that it has then.
    #[inline]
    pub fn insert(&mut self, at: Position, item: T) -> Position {
        let items = &mut self.chunks_mut()[at.chunk];
        let shifted = at.offset.min(items.len() - at.offset);
        items.insert(at.offset, item);
        if shifted <= CHUNK_ITEMS {
            return at;
        }

        self.cut(at.chunk);
        Position { chunk: at.chunk + at.offset / CHUNK_ITEMS, offset: at.offset % CHUNK_ITEMS }
    }

    #[cold]
    fn cut(&mut self, chunk: usize) {
        let mut chunks = match std::mem::take(self) {
            ChunkedList::One(items) => vec![items],
            ChunkedList::Many(chunks) => chunks,
        };

        let mut items = std::mem::take(&mut chunks[chunk]).into_iter();
        let count = items.len().div_ceil(CHUNK_ITEMS);
        let pieces = (0..count).map(|_| items.by_ref().take(CHUNK_ITEMS).collect());
        chunks.splice(chunk..=chunk, pieces);
        *self = ChunkedList::Many(chunks);
    }

    /// Removes the item at a position, if there is one.
    #[inline]
    pub fn remove(&mut self, at: Position) -> Option<T> {
        let item = self.chunks_mut().get_mut(at.chunk)?.remove(at.offset)?;
        if let ChunkedList::Many(chunks) = self
            && chunks[at.chunk].is_empty()
        {
            chunks.remove(at.chunk);
            if let [only] = &mut chunks[..] {
                *self = ChunkedList::One(std::mem::take(only));
            }
        }
        Some(item)
    }
}

impl<T: Serialize> Serialize for ChunkedList<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let length = self.chunks().iter().map(VecDeque::len).sum();
        let mut items = serializer.serialize_seq(Some(length))?;
        self.iter().try_for_each(|item| items.serialize_element(item))?;
        items.end()
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for ChunkedList<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        VecDeque::deserialize(deserializer).map(ChunkedList::One)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkpoint::codec::encode;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn it_is_a_sorted_vec(actions in prop::collection::vec((0..10_u8, any::<u8>()), 0..200)) {
            let mut list = ChunkedList::default();
            let mut model = Vec::new();

            for (kind, number) in actions {
                let at = list.partition_point(|known| *known < number);
                let index = model.partition_point(|known| *known < number);
                prop_assert_eq!(list.get(at), model.get(index));

                match kind {
                    0 => prop_assert_eq!(list.pop_back(), model.pop()),
                    1..4 if index < model.len() => {
                        prop_assert_eq!(list.get(list.next(at)), model.get(index + 1));
                        prop_assert_eq!(list.remove(at), Some(model.remove(index)));
                    }
                    _ => {
                        let at = list.insert(at, number);
                        model.insert(index, number);
                        prop_assert_eq!(list.get(at), Some(&number));
                    }
                }
                prop_assert_eq!(list.back(), model.last());
                prop_assert_eq!(encode(&list), encode(&model));
            }
        }
    }

    #[test]
    fn a_shuffled_list_has_short_chunks() {
        let mut list = ChunkedList::default();
        for number in (0..1000).map(|number| number * 617 % 1000) {
            list.insert(list.partition_point(|known| *known < number), number);
        }
        assert!(list.chunks().iter().all(|items| items.len() < 50));
    }
}
