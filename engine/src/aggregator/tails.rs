//! The pages in which the accumulators of large groups continue.
//!
//! [`Retract`](super::Retract) can't name their types, since programs implement it. So each aggregator finds its own pages by a
//! downcast, which a small group never needs.

use crate::checkpoint::schema::Shape;
use crate::checkpoint::{Key, StateValue, StateVisitor};
use crate::error::Result;
use crate::state::paged::{LIMITS, MAX_SCANNED_ITEMS, Pages, Tree};
use std::any::Any;

/// The name of the state with the accumulators.
pub(crate) const GROUPS: &str = "groups";

type ShapeOfEntry = fn() -> &'static Shape;

trait AnyPages: Any {
    /// Returns the length from which a head may have or need a tail, if pages exist or can spill.
    fn min_head_in_use(&self) -> Option<usize>;

    fn clear(&mut self, group: &dyn Any) -> Result;

    fn state(&mut self, entry: ShapeOfEntry, state: &mut StateVisitor<'_>) -> Result;
}

impl<G: Key, S: StateValue + Clone, V: StateValue> AnyPages for Pages<G, S, V> {
    fn min_head_in_use(&self) -> Option<usize> {
        (self.spills() || !self.is_empty()).then(|| self.min_head())
    }

    fn clear(&mut self, group: &dyn Any) -> Result {
        Pages::clear(self, group.downcast_ref().expect("an operator has one type of groups"), &[])
    }

    fn state(&mut self, entry: ShapeOfEntry, state: &mut StateVisitor<'_>) -> Result {
        self.visit(entry, state)
    }
}

/// The pages of one aggregator, or those of the parts of a tuple.
#[derive(Default)]
pub struct Tails {
    way: Vec<u32>,
    pages: Option<Box<dyn AnyPages>>,
    /// The length from which a head may have or need a tail.
    min_head: usize,
    /// `true` if the last head had that length.
    was_large: bool,
    pub(super) parts: Vec<Tails>,
}

impl Tails {
    /// Creates the pages for the heads at the end of `way`. Their order follows from the type `T`.
    pub(super) fn new<G: Key, S: StateValue + Clone, V: StateValue, T>(way: &[u32]) -> Self {
        Tails {
            way: way.to_vec(),
            pages: Some(Box::new(Pages::<G, S, V>::at(way, GROUPS, LIMITS).sorted_by::<T>())),
            min_head: MAX_SCANNED_ITEMS.min(LIMITS.head_in_memory),
            ..Tails::default()
        }
    }

    pub(super) fn of_parts(parts: Vec<Tails>) -> Self {
        Tails { parts, ..Tails::default() }
    }

    /// Returns the tail of a group, unless a head of this length is too short to have or need one.
    #[inline]
    pub(super) fn after<'a, G: Key, S: StateValue + Clone, V: StateValue>(
        &'a mut self,
        head: usize,
        group: &'a G,
    ) -> Option<Tree<'a, G, S, V>> {
        self.was_large = head >= self.min_head;
        let pages: &mut dyn Any = self.pages.as_deref_mut().filter(|_| self.was_large)?;
        let pages: &mut Pages<G, S, V> =
            pages.downcast_mut().expect("the same aggregator has created them");

        // The caller may cut this head.
        self.min_head = self.min_head.min(LIMITS.head);
        Some(pages.tree(group, &self.way))
    }

    /// Drops what the present group still has without any rows, because an earlier program had another filter.
    #[inline]
    pub(crate) fn clear(&mut self, group: &dyn Any) -> Result {
        if let Some(pages) = self.pages.as_mut().filter(|_| self.was_large) {
            pages.clear(group)?;
        }
        self.parts.iter_mut().try_for_each(|part| part.clear(group))
    }

    /// Drops the pages of any group.
    #[inline]
    pub(crate) fn clear_any(&mut self, group: &dyn Any) -> Result {
        // A higher limit means that no head has been cut yet.
        if let Some(pages) = self.pages.as_mut().filter(|_| self.min_head <= LIMITS.head) {
            pages.clear(group)?;
        }
        self.parts.iter_mut().try_for_each(|part| part.clear_any(group))
    }

    pub(crate) fn state(&mut self, entry: ShapeOfEntry, state: &mut StateVisitor<'_>) -> Result {
        if let Some(pages) = &mut self.pages {
            pages.state(entry, state)?;
            self.min_head = pages.min_head_in_use().unwrap_or(self.min_head);
        }
        self.parts.iter_mut().try_for_each(|part| part.state(entry, state))
    }
}
