//! A sorted list with a tail. Its head has the first items, and items of equal rank keep the order in which they were put.

use super::page::missing_page;
use super::tree::Tree;
use crate::checkpoint::{Key, StateValue};
use crate::error::Result;
use std::cmp::Ordering;
use std::collections::VecDeque;
use std::num::NonZeroU64;
use std::ops::Range;

/// A long head is cut once an insertion has shifted more of its items, or a search would compare more.
pub const MAX_SCANNED_ITEMS: usize = 512;

/// The rank of an item in a tail, and a number that orders equal ranks. Unlike its index, it never changes.
pub type Place<R> = (R, i64);

/// The order of a list.
pub trait ListOrder<T> {
    /// The part of an item that the order looks at.
    type Rank: StateValue + Clone;

    /// Returns the rank of an item.
    fn rank(&self, item: &T) -> Self::Rank;

    /// Compares two ranks.
    fn compare_ranks(&self, one: &Self::Rank, other: &Self::Rank) -> Ordering;

    /// Compares two items as their ranks would, which it need not build.
    fn compare(&self, one: &T, other: &T) -> Ordering;

    /// Returns a positive number if ranks have nothing to do with [`ListOrder::compare`], as hashes do. Then they sort only the
    /// tail, and the head has any of the items. A tail that was sorted under another number is sorted again.
    #[inline]
    fn separate_ranks(&self) -> Option<NonZeroU64> {
        None
    }

    /// Returns the [tag](super::Search::tag) of a prepared search for this rank.
    #[inline]
    fn tag(&self, _rank: &Self::Rank) -> u64 {
        0
    }
}

/// Follows a tail, to find its items by something else than their rank. `before` is the length of the tail before a change.
pub trait TailIndex<R, T> {
    /// Hears of a new item.
    fn add(&mut self, place: &Place<R>, item: &T, before: usize) -> Result;

    /// Hears of an item that has left.
    fn remove(&mut self, place: Place<R>, item: &T, before: usize) -> Result;

    /// Hears that all items have left.
    fn clear(&mut self) -> Result {
        Ok(())
    }
}

impl<R, T> TailIndex<R, T> for () {
    fn add(&mut self, _: &Place<R>, _: &T, _: usize) -> Result {
        Ok(())
    }

    fn remove(&mut self, _: Place<R>, _: &T, _: usize) -> Result {
        Ok(())
    }
}

/// The list of one key.
pub struct PagedList<'a, K, T, O: ListOrder<T>, I> {
    head: &'a mut VecDeque<T>,
    tail: Tree<'a, K, Place<O::Rank>, T>,
    tail_len: usize,
    order: O,
    /// The index of its tail.
    pub index: I,
}

impl<'a, K: Key, T: StateValue, O: ListOrder<T>, I: TailIndex<O::Rank, T>>
    PagedList<'a, K, T, O, I>
{
    /// Combines the two parts of a list.
    #[inline]
    pub fn new(
        head: &'a mut VecDeque<T>,
        mut tail: Tree<'a, K, Place<O::Rank>, T>,
        order: O,
        index: I,
    ) -> Result<Self> {
        tail.order = order.separate_ranks().map_or(tail.order, NonZeroU64::get);
        let may_have_tail = tail.may_follow(head.len());
        let mut list = PagedList { head, tail, tail_len: 0, order, index };
        if may_have_tail || list.head.len() > list.tail.head_capacity() {
            list.open_tail()?;
        }
        Ok(list)
    }

    #[inline(never)]
    fn open_tail(&mut self) -> Result {
        let header = self.tail.header()?;
        self.tail_len = header.root.len;
        if self.tail_len > 0 && header.order != self.tail.order {
            self.sort_again()?;
        }

        // A head that has a tail gains nothing by its length, but is written with each change.
        let is_cut = self.tail_len > 0 && self.tail.pages.spills();
        let most = if is_cut { self.tail.kept_in_head() } else { self.tail.head_capacity() };
        if self.head.len() > most {
            self.cut_head()?;
        }
        Ok(())
    }

    #[cold]
    fn sort_again(&mut self) -> Result {
        let mut old = self.tail.detach()?;
        self.tail_len = 0;
        self.index.clear()?;

        while let Some(items) = self.tail.take_leaf(&mut old)? {
            for (_, item) in items {
                self.insert(item, Ordering::Greater)?;
            }
        }
        Ok(())
    }

    /// Tells the supervisor that a loop over all items has come to this step.
    pub(super) fn report_progress(&self, step: usize) {
        self.tail.report_progress(step);
    }

    /// Returns the number of items.
    pub fn len(&self) -> usize {
        self.head.len() + self.tail_len
    }

    /// Returns `true` if there is no item.
    pub fn is_empty(&self) -> bool {
        self.head.is_empty()
    }

    /// Returns `true` if the head isn't all of it.
    pub fn has_tail(&self) -> bool {
        self.tail_len > 0
    }

    /// Returns the first items.
    pub fn head(&self) -> &VecDeque<T> {
        self.head
    }

    /// Returns the item with an index.
    #[inline]
    pub fn get(&mut self, index: usize) -> Result<Option<&T>> {
        (index < self.len()).then(|| self.item(index)).transpose()
    }

    /// Returns the item with an index, which must exist.
    #[inline]
    pub fn item(&mut self, index: usize) -> Result<&T> {
        match self.head.get(index) {
            Some(item) => Ok(item),
            None => Ok(&self.tail.item(index - self.head.len())?.1),
        }
    }

    /// Returns the item with an index, which must exist. Its rank must stay the same.
    pub fn item_mut(&mut self, index: usize) -> Result<&mut T> {
        let Some(in_tail) = index.checked_sub(self.head.len()) else {
            return Ok(&mut self.head[index]);
        };
        let items = self.tail.at(in_tail)?.into_items_mut()?;
        items.first_mut().map(|(_, item)| item).ok_or_else(missing_page)
    }

    /// Calls `visit` with each index in a range, and its item.
    pub fn each(&mut self, mut range: Range<usize>, mut visit: impl FnMut(usize, &T)) -> Result {
        for (item, index) in self.head.iter().skip(range.start).zip(&mut range) {
            visit(index, item);
        }
        while range.start < range.end.min(self.len()) {
            let items = self.tail.at(range.start - self.head.len())?.into_items()?;
            items.first().ok_or_else(missing_page)?;
            items.iter().zip(&mut range).for_each(|((_, item), index)| visit(index, item));
        }
        Ok(())
    }

    /// Returns the number of items at the start whose ranks meet a condition.
    #[inline]
    pub fn partition_point(&mut self, is_before: impl Fn(&O::Rank) -> bool) -> Result<usize> {
        let index = self.head.partition_point(|item| is_before(&self.order.rank(item)));
        if index < self.head.len() || self.tail_len == 0 {
            return Ok(index);
        }
        Ok(index + self.tail.seek(|(rank, _)| is_before(rank))?.index())
    }

    /// Returns the place of an item in the tail.
    pub fn place_at(&mut self, index: usize) -> Result<Place<O::Rank>> {
        Ok(self.tail.item(index - self.head.len())?.0.clone())
    }

    /// Returns the item at a place of the tail, with its index.
    pub fn at_place(&mut self, (rank, number): &Place<O::Rank>) -> Result<(usize, &T)> {
        let cursor = self.tail.seek(|known| {
            self.order.compare_ranks(&known.0, rank).then(known.1.cmp(number)).is_lt()
        })?;
        let index = self.head.len() + cursor.index();
        let (_, item) = cursor.into_items()?.first().ok_or_else(missing_page)?;
        Ok((index, item))
    }

    /// Inserts an item, and returns its index. `tie` says how it compares with those of the same rank.
    #[inline]
    pub fn insert(&mut self, item: T, tie: Ordering) -> Result<usize> {
        self.tail.count_new(&item);
        let is_before = |known: &T| self.order.compare(&item, known).then(tie).is_gt();
        let is_last = self.head.back().is_none_or(is_before);
        if self.tail_len > 0 && (is_last || self.order.separate_ranks().is_some()) {
            return Ok(self.head.len() + self.insert_into_tail(item, tie)?);
        }

        let index = if is_last { self.head.len() } else { self.head.partition_point(is_before) };
        // Most keys never get a second item, for which an insertion would reserve room.
        if self.head.is_empty() {
            self.head.reserve_exact(1);
        }
        if is_last {
            self.head.push_back(item);
        } else {
            self.head.insert(index, item);
        }

        let shifted = index.min(self.head.len() - index);
        if self.head.len() > self.tail.head_capacity() || shifted > MAX_SCANNED_ITEMS {
            self.cut_head()?;
        }
        Ok(index)
    }

    /// Inserts an item after those of the same rank, for a caller that needs no index.
    #[inline]
    pub fn add(&mut self, item: T) -> Result {
        if self.tail_len == 0 || self.order.separate_ranks().is_none() {
            return self.insert(item, Ordering::Greater).map(drop);
        }

        self.tail.count_new(&item);
        let rank = self.order.rank(&item);
        let is_before =
            |(known, _): &Place<O::Rank>| self.order.compare_ranks(known, &rank).is_le();
        let cursor = self.tail.seek_prepared(self.order.tag(&rank), is_before)?;

        let place = (rank, cursor.next_insertion());
        self.index.add(&place, &item, self.tail_len)?;
        cursor.insert((place, item))?;
        self.tail_len += 1;
        Ok(())
    }

    #[inline(never)]
    fn insert_into_tail(&mut self, item: T, tie: Ordering) -> Result<usize> {
        let rank = self.order.rank(&item);
        let cursor = self
            .tail
            .seek(|(known, _)| self.order.compare_ranks(&rank, known).then(tie).is_gt())?;
        let index = cursor.index();

        let number = cursor.next_insertion();
        let place = (rank, if tie.is_gt() { number } else { -number });
        self.index.add(&place, &item, self.tail_len)?;
        cursor.insert((place, item))?;
        self.tail_len += 1;
        Ok(index)
    }

    /// Cuts a head that is too long for a search through all of its items.
    #[inline]
    pub fn shorten_head(&mut self) -> Result {
        if self.head.len() > MAX_SCANNED_ITEMS { self.cut_head() } else { Ok(()) }
    }

    /// Makes the head as short as it may be.
    #[cold]
    pub fn cut_head(&mut self) -> Result {
        let kept = self.tail.kept_in_head();
        while self.head.len() > kept
            && let Some(item) = self.head.pop_back()
        {
            self.tail.report_progress(self.head.len());
            self.insert_into_tail(item, Ordering::Less)?;
        }
        self.head.shrink_to(2 * kept);
        Ok(())
    }

    /// Removes the item with an index, which must exist.
    pub fn remove(&mut self, index: usize) -> Result<T> {
        let Some(item) = self.head.remove(index) else {
            return self.remove_from_tail(index - self.head.len());
        };

        if self.tail_len > 0 && self.head.len() < self.tail.kept_in_head() {
            self.move_up()?;
        }
        Ok(item)
    }

    /// Removes all items but the first `len`.
    pub(crate) fn truncate(&mut self, len: usize) -> Result {
        for index in (len..self.len()).rev() {
            self.report_progress(index);
            self.remove(index)?;
        }
        Ok(())
    }

    fn move_up(&mut self) -> Result {
        let next = self.remove_from_tail(0)?;
        let index = match self.order.separate_ranks() {
            Some(_) => self.head.partition_point(|known| self.order.compare(known, &next).is_le()),
            None => self.head.len(),
        };
        self.head.insert(index, next);
        Ok(())
    }

    /// Removes the first item of the tail that has this rank and meets a condition.
    pub fn take_from_tail(
        &mut self,
        rank: &O::Rank,
        is_wanted: impl Fn(&T) -> bool,
    ) -> Result<Option<T>> {
        let compare = |(known, _): &Place<O::Rank>| self.order.compare_ranks(known, rank);
        let mut cursor = self.tail.seek(|known| compare(known).is_lt())?;

        loop {
            let index = cursor.index();
            match cursor.items()?.first() {
                None if index < self.tail_len => cursor = self.tail.at(index)?,
                Some((place, item)) if compare(place).is_eq() && is_wanted(item) => break,
                Some((place, _)) if compare(place).is_eq() => cursor = self.tail.at(index + 1)?,
                _ => return Ok(None),
            }
        }

        let (place, item) = cursor.remove()?;
        self.index.remove(place, &item, self.tail_len)?;
        self.tail_len -= 1;
        Ok(Some(item))
    }

    /// Puts `new` in the place of the first item of the tail with this rank, and returns that. It does nothing unless that item
    /// meets the condition, and `new` plainly belongs to the same place. Ranks must be [separate](ListOrder::separate_ranks).
    pub fn replace_in_tail(
        &mut self,
        rank: &O::Rank,
        is_wanted: impl Fn(&T) -> bool,
        new: &T,
    ) -> Result<Option<T>>
    where
        T: Clone,
    {
        if self.tail_len == 0 {
            return Ok(None);
        }
        let compare =
            |(known, _): &Place<O::Rank>, rank: &O::Rank| self.order.compare_ranks(known, rank);
        let mut cursor =
            self.tail.seek_prepared(self.order.tag(rank), |known| compare(known, rank).is_lt())?;
        let Some([(previous, _), (place, item), (next, _)]) = cursor.with_neighbours()? else {
            return Ok(None);
        };

        let new_rank = self.order.rank(new);
        let fits = compare(previous, &new_rank).is_lt() && compare(next, &new_rank).is_gt();
        if !fits || compare(place, rank).is_ne() || !is_wanted(item) {
            return Ok(None);
        }

        let old_rank = std::mem::replace(&mut place.0, new_rank);
        self.index.remove((old_rank, place.1), item, self.tail_len)?;
        self.index.add(place, new, self.tail_len - 1)?;

        // The item keeps its memory. Freeing it would scatter later records over holes that are not in the processor's cache.
        let old = item.clone();
        item.clone_from(new);
        Ok(Some(old))
    }

    /// Removes the first item if it meets a condition.
    #[inline]
    pub fn pop_front_if(&mut self, is_wanted: impl FnOnce(&T) -> bool) -> Result<Option<T>> {
        if self.tail_len == 0 {
            return Ok(self.head.pop_front_if(|item| is_wanted(item)));
        }
        self.head.front().is_some_and(is_wanted).then(|| self.remove(0)).transpose()
    }

    #[inline(never)]
    fn remove_from_tail(&mut self, index: usize) -> Result<T> {
        let (place, item) = self.tail.at(index)?.remove()?;
        self.index.remove(place, &item, self.tail_len)?;
        self.tail_len -= 1;
        Ok(item)
    }

    /// Tells an empty index about all items of the tail.
    pub fn build_index(&mut self) -> Result {
        for before in 0..self.tail_len {
            self.tail.report_progress(before);
            let (place, item) = self.tail.item(before)?;
            self.index.add(place, item, before)?;
        }
        Ok(())
    }
}
