//! The pages in which the accumulators of large groups continue.
//!
//! [`Retract`](super::Retract) can't name their types, since programs implement it. So each aggregator finds its own pages by a
//! downcast, which a small group never needs.

use crate::checkpoint::schema::Shape;
use crate::checkpoint::{Key, StateValue, StateVisitor};
use crate::error::{Error, Result};
use crate::state::paged::{LIMITS, Pages, SORT_AGAIN, Tree};
use std::any::Any;
use xxhash_rust::xxh3::xxh3_64;

/// The name of the state with the accumulators.
pub(crate) const GROUPS: &str = "groups";

type ShapeOfEntry = fn() -> &'static Shape;

trait AnyPages: Any {
    fn has_other_sorting(&self, state: &StateVisitor<'_>) -> bool;

    fn clear(&mut self, group: &dyn Any) -> Result;

    fn state(&mut self, entry: ShapeOfEntry, state: &mut StateVisitor<'_>) -> Result;
}

impl<G: Key, S: StateValue + Clone, V: StateValue> AnyPages for Pages<G, S, V> {
    fn has_other_sorting(&self, state: &StateVisitor<'_>) -> bool {
        Pages::has_other_sorting(self, state)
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
    is_sorted_by_type: bool,
    /// A number that changes with the shape of the items.
    pub(super) version: u32,
    pub(super) parts: Vec<Tails>,
}

impl Tails {
    /// Creates the pages for the heads at the end of `way`.
    pub(super) fn new<G: Key, S: StateValue + Clone, V: StateValue>(way: &[u32]) -> Self {
        Tails {
            way: way.to_vec(),
            pages: Some(Box::new(Pages::<G, S, V>::at(way, GROUPS, LIMITS))),
            version: xxh3_64(format!("{:?}", Shape::of::<V>()).as_bytes()) as u32,
            ..Tails::default()
        }
    }

    /// Notes that the order of the items may change with the fields or variants of their type.
    pub(super) fn sorted_by_type(self) -> Self {
        Tails { is_sorted_by_type: true, ..self }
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
        let pages: &mut dyn Any = self.pages.as_deref_mut().filter(|_| head >= LIMITS.head)?;
        let pages: &mut Pages<G, S, V> =
            pages.downcast_mut().expect("the same aggregator has created them");
        Some(pages.tree(group, &self.way))
    }

    /// Drops what a group without rows still has, because an earlier program had another filter.
    pub(crate) fn clear(&mut self, group: &dyn Any) -> Result {
        if let Some(pages) = &mut self.pages {
            pages.clear(group)?;
        }
        self.parts.iter_mut().try_for_each(|part| part.clear(group))
    }

    pub(crate) fn state(&mut self, entry: ShapeOfEntry, state: &mut StateVisitor<'_>) -> Result {
        if let Some(pages) = &mut self.pages {
            if self.is_sorted_by_type && pages.has_other_sorting(state) {
                return Err(Error::user(format_args!(
                    "could not restore the state '{GROUPS}': the type of a minimum or maximum has changed, and the values of its large \
                     groups are stored in the old order; {SORT_AGAIN}"
                )));
            }
            pages.state(entry, state)?;
        }
        self.parts.iter_mut().try_for_each(|part| part.state(entry, state))
    }
}
