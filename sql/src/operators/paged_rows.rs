//! The sorted rows of a key that may be larger than memory, and the search for one that a change takes back.
//!
//! Millions of rows can have the same rank. So an index leads from the fingerprint of each row in a tail to its place.

use super::slots::Slots;
use super::stateful::{ENTRIES, LIMITS};
use crate::row::Value;
use std::collections::VecDeque;
use tidegate::operator::StateVisitor;
use tidegate::prelude::*;
use tidegate_engine::memory::prefetch_start;
use tidegate_engine::state::paged::{ListOrder, PagedList, Pages, Place, TailIndex, Tree};

const PREFETCHED_ROWS: usize = 32;

/// A fingerprint, and the place of its row.
type Pointer = (u64, Place<Value>);

/// The rows of one key and input.
pub type PagedRows<'a, T, O> = PagedList<'a, Value, T, O, RowIndex<'a>>;

/// The description of the rows that a step keeps of one input.
#[derive(Clone, Copy)]
pub struct Input<'a> {
    /// The way to their head in an entry. Its last number tells the inputs of a step apart.
    pub way: &'static [u32],
    pub slots: &'a Slots,
    /// Rows may be taken back, and their order doesn't lead to them.
    pub needs_index: bool,
}

/// The tails of all keys, and their indexes.
pub struct RowPages<T> {
    pub tails: Pages<Value, Place<Value>, T>,
    indexes: Pages<Value, Pointer, ()>,
}

impl<T: StateValue> Default for RowPages<T> {
    fn default() -> Self {
        RowPages { tails: Pages::of(ENTRIES, LIMITS), indexes: Pages::index_of(ENTRIES, LIMITS) }
    }
}

impl<T: StateValue + AsRef<[Value]>> RowPages<T> {
    #[inline(always)]
    pub fn rows<'a, O: ListOrder<T, Rank = Value>>(
        &'a mut self,
        key: &'a Value,
        head: &'a mut VecDeque<T>,
        input: Input<'a>,
        order: O,
    ) -> Result<PagedRows<'a, T, O>> {
        let index = RowIndex { pages: &mut self.indexes, key, input, name: [0; 3] };
        PagedList::new(head, self.tails.tree(key, input.way), order, index)
    }

    pub fn clear(&mut self, key: &Value) -> Result {
        self.tails.clear(key, &[])?;
        self.indexes.clear(key, &[])
    }

    /// Saves or loads the pages of entries of the type `E`.
    pub fn state<E: StateValue>(
        &mut self,
        has_tails: bool,
        retracts: bool,
        state: &mut StateVisitor<'_>,
    ) -> Result {
        self.tails.state::<E>(has_tails, state)?;
        self.indexes.state::<E>(retracts, state)
    }
}

/// The index of one tail. It is complete, or else empty until a search needs it, as after an edit of the columns.
pub struct RowIndex<'a> {
    pages: &'a mut Pages<Value, Pointer, ()>,
    key: &'a Value,
    input: Input<'a>,
    name: [u32; 3],
}

impl RowIndex<'_> {
    fn tree(&mut self) -> Tree<'_, Value, Pointer, ()> {
        let [slots, columns] = self.input.slots.version();
        self.name = [self.input.way[self.input.way.len() - 1], slots, columns];
        self.pages.tree(self.key, &self.name)
    }

    /// Returns `true` if it follows a tail of this length. An empty one first drops those from before an edit.
    fn follows(&mut self, tail: usize) -> Result<bool> {
        if self.tree().count()? > 0 {
            return Ok(true);
        }
        self.drop_all_versions()?;
        Ok(tail == 0)
    }

    fn drop_all_versions(&mut self) -> Result {
        self.pages.clear(self.key, &self.input.way[self.input.way.len() - 1..])
    }
}

impl<T: AsRef<[Value]>> TailIndex<Value, T> for RowIndex<'_> {
    fn add(&mut self, place: &Place<Value>, row: &T, before: usize) -> Result {
        if self.input.needs_index && self.follows(before)? {
            let pointer = (self.input.slots.fingerprint(row.as_ref()), place.clone());
            self.tree().insert_new(pointer, ())?;
        }
        Ok(())
    }

    fn remove(&mut self, place: Place<Value>, row: &T, before: usize) -> Result {
        if self.input.needs_index && self.follows(before)? {
            let pointer = (self.input.slots.fingerprint(row.as_ref()), place);
            self.tree().seek(|known| *known < pointer)?.remove()?;
        }
        Ok(())
    }

    fn clear(&mut self) -> Result {
        self.drop_all_versions()
    }
}

/// Returns the index of the row that a change takes back. Of equal ones, it is the first from `start` on, or else the last.
pub fn find<T, O>(
    rows: &mut PagedRows<'_, T, O>,
    values: &[Value],
    start: usize,
) -> Result<Option<usize>>
where
    T: StateValue + AsRef<[Value]>,
    O: ListOrder<T, Rank = Value>,
{
    let slots = rows.index.input.slots;
    let head = rows.head().len();
    let (earlier, later) = (0..start.min(head), start..head);
    if head == rows.len() {
        // Each row has an allocation of its own, and the search would wait for one after the other.
        rows.head()
            .iter()
            .rev()
            .take(PREFETCHED_ROWS)
            .for_each(|row| prefetch_start(row.as_ref().as_ptr()));
        let places = later.chain(earlier.rev());
        return Ok(slots.find(places.map(|index| (index, rows.head()[index].as_ref())), values));
    }

    if rows.index.tree().count()? == 0 {
        rows.build_index()?;
    }

    // Rows from before an edit are shorter.
    let whole = slots.store(values);
    for length in (0..=whole.len()).rev() {
        let fits = |row: &T| row.as_ref().len() == length && slots.fits(row.as_ref(), values);
        let mut found = later.clone().find(|index| fits(&rows.head()[*index]));
        if found.is_none() {
            found = find_in_tail(rows, slots.fingerprint(&whole[..length]), start.max(head), fits)?;
        }
        if let Some(index) =
            found.or_else(|| earlier.clone().rfind(|index| fits(&rows.head()[*index])))
        {
            return Ok(Some(index));
        }
    }
    Ok(None)
}

fn find_in_tail<T, O>(
    rows: &mut PagedRows<'_, T, O>,
    fingerprint: u64,
    start: usize,
    fits: impl Fn(&T) -> bool,
) -> Result<Option<usize>>
where
    T: StateValue + AsRef<[Value]>,
    O: ListOrder<T, Rank = Value>,
{
    let start = (start < rows.len()).then(|| rows.place_at(start)).transpose()?;
    let is_earlier = |(known, place): &Pointer| {
        *known < fingerprint
            || *known == fingerprint && start.as_ref().is_none_or(|start| place < start)
    };
    let middle = rows.index.tree().seek(is_earlier)?.index();
    let end = if start.is_some() { rows.len() - rows.head().len() } else { middle };

    let directions: [&mut dyn Iterator<Item = usize>; 2] =
        [&mut (middle..end), &mut (0..middle).rev()];
    for positions in directions {
        for position in positions {
            let ((known, place), ()) = rows.index.tree().item(position)?.clone();
            if known != fingerprint {
                break;
            }

            let (index, row) = rows.at_place(&place)?;
            if fits(row) {
                return Ok(Some(index));
            }
        }
    }
    Ok(None)
}
