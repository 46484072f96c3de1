//! The way of one change through the rows of a join's other side. Joins in Rust and in SQL share it, and store their rows
//! themselves.
//!
//! A pair is emitted when its second row comes. An outer row without a partner is emitted when its time is over. If that never
//! happens, it is emitted at once, and replaced by its first pair.

use super::side::Side;
use crate::checkpoint::{Key, StateValue};
use crate::error::Result;
use crate::state::paged::{ListOrder, PagedList, TailIndex};
use std::ops::Range;

/// Builds the results of a join from its stored rows.
pub trait Pairs {
    /// A row of either side.
    type Stored: StateValue;
    /// A result.
    type Joined;

    /// The most partners whose results are built before those must leave.
    const PARTNERS_AT_ONCE: usize;

    /// Returns the number of pairs that a row is in. That is only kept up to date on an outer side.
    fn partners(row: &mut Self::Stored) -> &mut u64;

    /// Returns `true` if the rows of a side have a result even without a partner.
    fn is_outer(&self, side: Side) -> bool;

    /// Returns `true` if such a result is emitted at once, and may be taken back.
    fn emits_at_once(&self) -> bool;

    /// Returns the result of a row on `side` with one of the other side, if the two can meet.
    fn pair(&self, side: Side, own: &Self::Stored, other: &Self::Stored) -> Option<Self::Joined>;

    /// Returns the result of an outer row without a partner.
    fn alone(&self, side: Side, row: &Self::Stored) -> Option<Self::Joined>;

    /// Removes the pairs that don't meet the join's condition. Each has the index of its partner.
    fn keep_matches(&self, _pairs: &mut Vec<(usize, Self::Joined)>, _are_new: bool) -> Result {
        Ok(())
    }

    /// Returns `true` if two results without a partner are the same.
    fn is_same(one: &Self::Joined, other: &Self::Joined) -> bool;
}

/// The old and the new version of a result.
pub type Versions<J> = (Option<J>, Option<J>);

/// The change of a row `S` with results `J`. Neither of its versions is stored while it meets its partners.
pub struct Matching<S, J> {
    /// The side of the row.
    pub side: Side,
    old: Option<S>,
    /// The result of the old version without a partner, until it is taken back.
    old_alone: Option<J>,
    new: Option<S>,
    /// The indexes of the partners that are left.
    partners: Range<usize>,
    /// These keep their memory for the next change.
    candidates: Vec<(usize, J)>,
    new_pairs: Vec<(usize, J)>,
    results: Vec<Versions<J>>,
}

impl<S, J> Default for Matching<S, J> {
    fn default() -> Self {
        Matching {
            side: Side::Left,
            old: None,
            old_alone: None,
            new: None,
            partners: 0..0,
            candidates: Vec::new(),
            new_pairs: Vec::new(),
            results: Vec::new(),
        }
    }
}

impl<S: StateValue, J> Matching<S, J> {
    /// Begins the next change, which may meet the rows with the indexes `partners`.
    pub fn begin(
        &mut self,
        join: &impl Pairs<Stored = S, Joined = J>,
        side: Side,
        (old, new): Versions<S>,
        partners: Range<usize>,
    ) {
        self.side = side;
        self.old = old;
        self.old_alone = self.old.as_mut().and_then(|old| if_alone(join, side, old));
        self.new = new;
        self.partners = partners;
    }

    /// Returns `true` once it has met all partners.
    pub fn is_finished(&self) -> bool {
        self.partners.is_empty()
    }

    /// Returns the new version once it has met all partners. The caller stores it.
    pub fn take_new(&mut self) -> Option<S> {
        self.new.take_if(|_| self.partners.is_empty())
    }

    /// Returns the next results. If the change has few, those are all, so that its halves can be combined.
    pub fn advance<P, K, O, I>(
        &mut self,
        join: &P,
        others: &mut PagedList<'_, K, S, O, I>,
    ) -> Result<std::vec::Drain<'_, Versions<J>>>
    where
        P: Pairs<Stored = S, Joined = J>,
        K: Key,
        O: ListOrder<S>,
        I: TailIndex<O::Rank, S>,
    {
        let side = self.side;
        while !self.is_finished()
            && self.new_pairs.len().max(self.results.len()) < P::PARTNERS_AT_ONCE
        {
            self.meet_next(join, others)?;
        }
        self.results.extend(self.old_alone.take().map(|alone| (Some(alone), None)));
        let deletions = self.results.len();

        for (index, pair) in self.new_pairs.drain(..) {
            let replaced = count_pair(join, side.other(), || others.item_mut(index), 1)?;
            self.results.push((replaced, Some(pair)));
        }
        if self.is_finished() {
            let alone = self.new.as_mut().and_then(|new| if_alone(join, side, new));
            self.results.extend(alone.map(|alone| (None, Some(alone))));
        }

        combine_halves::<P>(&mut self.results, deletions);
        Ok(self.results.drain(..))
    }

    /// Takes back the pairs of the old version with its next partners, and finds those of the new one.
    fn meet_next<P, K, O, I>(&mut self, join: &P, others: &mut PagedList<'_, K, S, O, I>) -> Result
    where
        P: Pairs<Stored = S, Joined = J>,
        K: Key,
        O: ListOrder<S>,
        I: TailIndex<O::Rank, S>,
    {
        let Matching { side, partners, candidates, .. } = self;
        let range = partners.start..partners.end.min(partners.start + P::PARTNERS_AT_ONCE);
        partners.start = range.end;

        for (version, is_new) in [(&mut self.old, false), (&mut self.new, true)] {
            let Some(own) = version else { continue };
            others.each(range.clone(), |index, other| {
                candidates.extend(join.pair(*side, own, other).map(|pair| (index, pair)));
            })?;
            join.keep_matches(candidates, is_new)?;

            if is_new {
                *P::partners(own) += candidates.len() as u64;
                self.new_pairs.append(candidates);
            } else {
                for (index, pair) in candidates.drain(..) {
                    let left_alone = count_pair(join, side.other(), || others.item_mut(index), -1)?;
                    self.results.push((Some(pair), left_alone));
                }
            }
        }
        Ok(())
    }
}

/// Returns the result that stands for a row while it has no partner.
fn if_alone<P: Pairs>(join: &P, side: Side, row: &mut P::Stored) -> Option<P::Joined> {
    let is_shown = join.is_outer(side) && join.emits_at_once() && *P::partners(row) == 0;
    if is_shown { join.alone(side, row) } else { None }
}

/// Counts a pair more or less for a row. Returns its result without any, if it has had or now has none.
fn count_pair<'a, P: Pairs>(
    join: &P,
    side: Side,
    find: impl FnOnce() -> Result<&'a mut P::Stored>,
    change: i64,
) -> Result<Option<P::Joined>> {
    // Counting would make all pages of that side part of the next checkpoint.
    if !join.is_outer(side) {
        return Ok(None);
    }

    let row = find()?;
    let before = if_alone(join, side, row);
    *P::partners(row) = P::partners(row).saturating_add_signed(change);
    Ok(before.or_else(|| if_alone(join, side, row)))
}

/// Turns the deletions and insertions of an updated row into updates, so that a reader never sees its results missing.
fn combine_halves<P: Pairs>(results: &mut Vec<Versions<P::Joined>>, middle: usize) {
    let (deletions, insertions) = results.split_at_mut(middle);
    let do_continue =
        deletions.iter().zip(&*insertions).all(|((_, after), (before, _))| match (after, before) {
            (Some(after), Some(before)) => P::is_same(after, before),
            _ => after.is_none() && before.is_none(),
        });

    if deletions.len() == insertions.len() && do_continue {
        deletions
            .iter_mut()
            .zip(insertions)
            .for_each(|((_, first), (_, second))| *first = second.take());
        results.truncate(middle);
    }
}
