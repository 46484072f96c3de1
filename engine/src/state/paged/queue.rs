//! A queue whose items move through pages in chunks, so that its length doesn't change the cost of an item.

use super::list::{ListOrder, PagedList, Place};
use super::tree::{Limits, Pages, Tree};
use crate::checkpoint::{Key, StateValue};
use crate::error::Result;
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::collections::VecDeque;

const CHUNK_ITEMS: usize = if cfg!(test) { 2 } else { 32 };

/// The limits of its pages, in chunks.
pub const QUEUE_LIMITS: Limits = Limits { head: 2, head_in_memory: 2, page: 8 };

/// The further chunks of all keys.
pub type QueuePages<K, T> = Pages<K, Place<()>, VecDeque<T>>;
/// The further chunks of one key.
pub type QueueTail<'a, K, T> = Tree<'a, K, Place<()>, VecDeque<T>>;

/// The part of a queue that is in its key's entry. It has both ends.
#[derive(Serialize, Deserialize)]
pub struct Queue<T> {
    chunks: VecDeque<VecDeque<T>>,
    /// The items after the last chunk.
    newest: VecDeque<T>,
    len: u64,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Queue { chunks: VecDeque::new(), newest: VecDeque::new(), len: 0 }
    }
}

impl<T: StateValue> Queue<T> {
    pub fn len(&self) -> u64 {
        self.len
    }

    #[inline]
    pub fn front(&self) -> Option<&T> {
        self.chunks.front().unwrap_or(&self.newest).front()
    }

    #[inline]
    pub fn push<K: Key>(&mut self, tail: QueueTail<'_, K, T>, item: T) -> Result {
        if self.newest.len() >= CHUNK_ITEMS {
            let full = std::mem::replace(&mut self.newest, VecDeque::with_capacity(CHUNK_ITEMS));
            PagedList::new(&mut self.chunks, tail, ByArrival, ())?
                .insert(full, Ordering::Greater)?;
        }

        self.newest.push_back(item);
        self.len += 1;
        Ok(())
    }

    #[inline]
    pub fn pop<K: Key>(&mut self, tail: QueueTail<'_, K, T>) -> Result<Option<T>> {
        let item = self.chunks.front_mut().unwrap_or(&mut self.newest).pop_front();
        self.len = self.len.saturating_sub(1);

        if self.chunks.front().is_some_and(VecDeque::is_empty) {
            PagedList::new(&mut self.chunks, tail, ByArrival, ())?.remove(0)?;
        }
        Ok(item)
    }

    /// Changes each item, from the newest to the oldest.
    pub fn update_backwards<K: Key>(
        &mut self,
        tail: QueueTail<'_, K, T>,
        mut update: impl FnMut(&mut T),
    ) -> Result {
        self.newest.iter_mut().rev().for_each(&mut update);

        let mut chunks = PagedList::new(&mut self.chunks, tail, ByArrival, ())?;
        for index in (0..chunks.len()).rev() {
            chunks.report_progress(index);
            chunks.item_mut(index)?.iter_mut().rev().for_each(&mut update);
        }
        Ok(())
    }

    /// Returns the first result of `find`, from the oldest item on.
    #[inline]
    pub fn find_map<K: Key, R>(
        &mut self,
        tail: QueueTail<'_, K, T>,
        find: impl Fn(&T) -> Option<R>,
    ) -> Result<Option<R>> {
        // Most searches end at the first item, which needs no page.
        if let Some(found) = self.front().and_then(&find) {
            return Ok(Some(found));
        }

        let mut chunks = PagedList::new(&mut self.chunks, tail, ByArrival, ())?;
        for index in 0..chunks.len() {
            chunks.report_progress(index);
            if let Some(found) = chunks.item(index)?.iter().find_map(&find) {
                return Ok(Some(found));
            }
        }
        Ok(self.newest.iter().find_map(find))
    }
}

/// The order in which all items have the same rank.
pub struct ByArrival;

impl<T> ListOrder<T> for ByArrival {
    type Rank = ();

    fn rank(&self, _: &T) {}

    fn compare_ranks(&self, (): &(), (): &()) -> Ordering {
        Ordering::Equal
    }

    fn compare(&self, _: &T, _: &T) -> Ordering {
        Ordering::Equal
    }
}
