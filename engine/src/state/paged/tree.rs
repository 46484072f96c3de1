//! The table with the trees of all keys of a state.

use super::cursor::{Cursor, KeyPages};
use super::page::{Branch, DIRECTORY, Header, Page, PageId, missing_page};
use super::routes::Route;
use super::sizing::Sizing;
use super::whole::Tails;
use crate::checkpoint::codec::{decode_from, encode};
use crate::checkpoint::progress::{self, Evidence, Listener};
use crate::checkpoint::schema::Shape;
use crate::checkpoint::{CheckpointedState, Key, StateValue, StateVisitor};
use crate::error::Result;
use crate::hash::key_hash;
use crate::state::BackedTable;
use crate::time::Timestamp;
use serde::Serialize;
use std::any::type_name;

/// The beginnings of the names of such tables. They end with " of " and the name of the state with the heads.
const PAGES: &str = "$pages";
const INDEX: &str = "$index";
/// The beginning for the length of the shortest head. Versions that know no short heads refuse this state, instead of missing their tails.
const HEADS: &str = "$heads";

/// The limits of the engine's own operators and states.
pub(crate) const LIMITS: Limits = if cfg!(test) { Limits::TINY } else { Limits::USUAL };

/// One record may walk through all pages of its key, so the limit can't wait for the end of the turn.
const USES_PER_MEMORY_CHECK: u32 = 256;

/// The steps of a long loop between two reports of its progress.
const STEPS_PER_REPORT: usize = 256;

/// Returns the name of the state to which a table of pages belongs; `None` for any other state.
pub fn owner_of(state: &str) -> Option<&str> {
    let rest = [PAGES, INDEX, HEADS].iter().find_map(|prefix| state.strip_prefix(prefix))?;
    rest.split_once(" of ").map(|(_, owner)| owner)
}

/// Does the same, but only for the tails.
pub(crate) fn owner_of_tails(state: &str) -> Option<&str> {
    owner_of(state).filter(|_| state.starts_with(PAGES))
}

/// Returns `true` if no build of a program can change the `Ord` of a type, or its `Hash` other than that of any text, list or
/// option.
fn has_fixed_order<T>() -> bool {
    let is_fixed = |path: &str| {
        let fixed = ["alloc::string::String", "alloc::vec::Vec", "core::option::Option"];
        !path.contains("::") || fixed.contains(&path) || path == type_name::<Timestamp>()
    };
    type_name::<T>().split(|c: char| "<>()[],; ".contains(c)).all(is_fixed)
}

/// The numbers of items in the parts of a collection.
#[derive(Clone, Copy)]
pub struct Limits {
    /// The fewest in a head with a tail, unless its table says otherwise. Stored state relies on it, so it must never be raised.
    pub head: usize,
    /// The most in a head that can't spill. Pages would only make it slower, but a snapshot encodes it in one step.
    pub head_in_memory: usize,
    /// The number at which a page splits.
    pub page: usize,
}

impl Limits {
    /// The limits of all jobs.
    pub const USUAL: Limits = Limits { head: 32, head_in_memory: 1 << 15, page: 64 };
    /// Limits with which a test's few items make a deep tree.
    pub const TINY: Limits = Limits { head: 2, head_in_memory: 3, page: 4 };
}

type PageTable<K, S, V> = BackedTable<PageId<K>, Page<S, V>>;

/// The trees of all keys `K`. Their items are sorted by `S`.
pub struct Pages<K, S, V> {
    name: String,
    pub(super) limits: Limits,
    sizing: Sizing,
    /// The fewest items to which a head was cut, also in earlier runs.
    shortest_head: usize,
    pub(in crate::state) table: PageTable<K, S, V>,
    /// Identifies the order of `S` in this program.
    order: u64,
    /// `true` if each build of the program may have another order.
    has_own_order: bool,
    /// The fewest items that a head with a tail can have now.
    min_head: usize,
    /// Extends the present turn, once state was loaded or has spilled.
    progress: Option<Listener>,
    /// The hash and the id of the last key.
    last: Option<(u64, PageId<K>)>,
    trail: Vec<(u64, usize)>,
    uses: u32,
    /// The routes of [prepared searches](Pages::prepare), by their tags.
    pub(super) routes: Vec<Route>,
}

impl<K, S, V> Pages<K, S, V> {
    /// Creates the pages for the tails of a state.
    ///
    /// The name of each tree is the way to its head in the key's entry: the positions in structs, tuples and lists, up to the last
    /// one that isn't the first field. Tools and queries follow it to show the entry as a whole.
    pub fn of(state: &str, limits: Limits) -> Self {
        Pages {
            name: format!("{PAGES} of {state}"),
            limits,
            sizing: Sizing::new(limits),
            shortest_head: limits.head,
            table: BackedTable::default(),
            order: 0,
            has_own_order: false,
            min_head: limits.head,
            progress: None,
            last: None,
            trail: Vec::new(),
            uses: 0,
            routes: Vec::new(),
        }
    }

    /// Creates the pages for only the heads at one `way`, in an entry whose other collections have other types.
    pub fn at(way: &[u32], state: &str, limits: Limits) -> Self {
        let way: String = way.iter().map(|position| format!(" {position}")).collect();
        Pages { name: format!("{PAGES}{way} of {state}"), ..Pages::of(state, limits) }
    }

    /// Creates pages that an operator derives from those tails. Their trees may have any names.
    pub fn index_of(state: &str, limits: Limits) -> Self {
        Pages { name: format!("{INDEX} of {state}"), ..Pages::of(state, limits) }
    }

    /// Notes that the order follows from the `Ord` or the `Hash` of a type. After that may have changed, each tree is checked
    /// when it is next used.
    pub(crate) fn sorted_by<T>(self) -> Self {
        // This also changes if Rust hashes text, lists or options differently.
        let order = key_hash(&(type_name::<T>(), [Some(0_u8)]));
        Pages { order, has_own_order: !has_fixed_order::<T>(), ..self }
    }

    /// Lets heads keep this many items, however long they are, up to the usual number.
    pub fn keep_in_heads(&mut self, items: usize) {
        self.sizing.keep_at_least(items);
    }

    fn name_of_shortest_head(&self) -> Option<String> {
        self.name.strip_prefix(PAGES).map(|rest| format!("{HEADS}{rest}"))
    }

    /// Notes how short heads may be from now on, and saves or loads that.
    fn visit_shortest_head(&mut self, has_pages: bool, state: &mut StateVisitor<'_>) -> Result {
        self.shortest_head = self.shortest_head.min(self.sizing.kept_in_head);

        let has_short_heads = has_pages && self.shortest_head < self.limits.head;
        if (state.loads() || state.starts_snapshot() && has_short_heads)
            && let Some(name) = self.name_of_shortest_head()
        {
            state.value(&name, &mut self.shortest_head, usize::min)?;
        }
        self.min_head = self.min_head.min(self.shortest_head);
        Ok(())
    }
}

impl<K: Key, S: StateValue + Clone, V: StateValue> Pages<K, S, V> {
    /// Returns a tree of a key, which is empty at first.
    #[inline]
    pub fn tree<'a>(&'a mut self, key: &'a K, name: &'a [u32]) -> Tree<'a, K, S, V> {
        Tree { order: self.order, pages: self, key, name }
    }

    /// Returns `true` if it is certain that no key has pages.
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.table.len() == 0 && !self.table.has_spilled()
    }

    /// Returns the length from which a head may have a tail.
    #[inline]
    pub fn min_head(&self) -> usize {
        if self.is_empty() { self.sizing.kept_in_head } else { self.min_head }
    }

    /// Returns `true` if pages may leave memory.
    #[inline]
    pub(crate) fn spills(&self) -> bool {
        self.table.spills()
    }

    #[inline]
    fn open(&mut self, key: &K) -> Result<Opened<'_, K, S, V>> {
        self.uses = (self.uses + 1) % USES_PER_MEMORY_CHECK;
        if self.uses == 0 {
            self.table.enforce_memory_limit()?;
        }

        self.last.take_if(|(_, id)| id.key != *key);
        let (hash, id) = self
            .last
            .get_or_insert_with(|| (key_hash(key), PageId { key: key.clone(), number: 0 }));
        Ok((KeyPages { table: &mut self.table, id, key_hash: *hash }, &mut self.trail))
    }

    /// Removes the trees of a key whose names begin with `prefix`.
    pub fn clear(&mut self, key: &K, prefix: &[u32]) -> Result {
        if self.is_empty() {
            return Ok(());
        }

        let (mut pages, _) = self.open(key)?;
        while let Some((name, header)) =
            pages.trees()?.iter().find(|(name, _)| name.starts_with(prefix)).cloned()
        {
            pages.remove_tree(header.root)?;
            pages.set_header(&name, Header::default())?;
        }
        Ok(())
    }

    /// Saves or loads the pages, after the state whose entries of the type `E` have the heads. If the operator doesn't need
    /// them, they get no backing store, and saved ones are dropped.
    pub fn state<E: StateValue>(
        &mut self,
        is_needed: bool,
        state: &mut StateVisitor<'_>,
    ) -> Result {
        if !is_needed {
            if state.loads() {
                state.skip(&[&self.name, &self.name_of_shortest_head().unwrap_or_default()]);
            }
            return Ok(());
        }
        self.visit(Shape::of::<E>, state)
    }

    /// Does the same for entries of which only the shape is known.
    pub(crate) fn visit(
        &mut self,
        shape: fn() -> &'static Shape,
        state: &mut StateVisitor<'_>,
    ) -> Result {
        self.visit_with(shape, state, |name, table, state| state.keyed(name, table))
    }

    /// Does the same, but leaves saving and loading to `keyed`.
    pub(in crate::state) fn visit_with(
        &mut self,
        shape: fn() -> &'static Shape,
        state: &mut StateVisitor<'_>,
        keyed: impl FnOnce(&str, &mut PageTable<K, S, V>, &mut StateVisitor<'_>) -> Result,
    ) -> Result {
        if state.loads() || state.spills() {
            self.progress = progress::listener();
        }
        if let Some(program) = state.loading_program().filter(|_| self.has_own_order) {
            self.order = program;
            // In this order, items of a head may have become one.
            self.min_head = 1;
        }

        if !state.answers_query() {
            // Only a visit changes the limits, so others may remember them until the next.
            self.sizing.adapt(self.table.has_spilled());
            self.visit_shortest_head(!self.is_empty(), state)?;
            return keyed(&self.name, &mut self.table, state);
        }

        if let Some(owner) = owner_of_tails(&self.name).map(str::to_owned) {
            state.extend_found(&owner, &mut |entry, max_bytes| {
                self.make_whole(entry, shape(), max_bytes)
            });
        }
        Ok(())
    }

    /// Returns the keys that have pages.
    pub(in crate::state) fn keys(&mut self) -> Result<Vec<K>> {
        let mut keys = Vec::new();
        self.table.each(|id, _| {
            keys.extend((id.number == DIRECTORY).then(|| id.key.clone()));
            Ok(())
        })?;
        Ok(keys)
    }

    fn make_whole(&mut self, entry: &mut Vec<u8>, value: &Shape, max_bytes: usize) -> Result {
        let (key, key_length) = decode_from(entry)?;
        let (mut pages, _) = self.open(&key)?;
        let mut tails = Tails {
            page_shape: Shape::of::<Page<S, V>>(),
            read: &mut |number| pages.get(number)?.map(encode).transpose(),
            max_bytes,
        };

        let mut whole = entry.split_off(key_length);
        tails.append_to(&mut whole, value)?;
        entry.extend(whole);
        Ok(())
    }
}

/// The pages of a key, and room for the trail of a cursor.
type Opened<'a, K, S, V> = (KeyPages<'a, K, S, V>, &'a mut Vec<(u64, usize)>);

/// One tree of a key. No two of its items are equal in their order.
pub struct Tree<'a, K, S, V> {
    pub(super) pages: &'a mut Pages<K, S, V>,
    key: &'a K,
    pub(super) name: &'a [u32],
    /// Identifies the order that its items should have.
    pub(super) order: u64,
}

impl<K: Key, S: StateValue + Clone, V: StateValue> Tree<'_, K, S, V> {
    pub(super) fn key_pages(&mut self) -> Result<KeyPages<'_, K, S, V>> {
        Ok(self.pages.open(self.key)?.0)
    }

    pub(super) fn header(&mut self) -> Result<Header> {
        if self.pages.is_empty() {
            return Ok(Header::default());
        }
        let name = self.name;
        self.key_pages()?.header(name)
    }

    /// Returns the number of items.
    #[inline(never)]
    pub fn count(&mut self) -> Result<usize> {
        Ok(self.header()?.root.len)
    }

    /// Tells the supervisor that a loop over a whole key has come to this step. With millions of items, it may outlast the
    /// limit of a turn, and would do so again after each restart.
    pub(super) fn report_progress(&self, step: usize) {
        if (step + 1).is_multiple_of(STEPS_PER_REPORT)
            && let Some(listener) = &self.pages.progress
        {
            listener(Evidence::Seen);
        }
    }

    /// Returns `false` if it is certain, without a lookup, that a head of this length has no tail.
    #[inline]
    pub(super) fn may_follow(&self, head: usize) -> bool {
        head >= self.pages.min_head && !self.pages.is_empty()
    }

    /// Returns the number of items after a head of this length.
    #[inline]
    pub(crate) fn count_after(&mut self, head: usize) -> Result<usize> {
        if self.may_follow(head) { self.count() } else { Ok(0) }
    }

    /// Returns the most items that the head should have.
    #[inline]
    pub(crate) fn head_capacity(&self) -> usize {
        if self.pages.spills() {
            self.pages.sizing.max_head
        } else {
            self.pages.limits.head_in_memory
        }
    }

    /// Returns the number of items that a head keeps when it is cut.
    #[inline]
    pub(crate) fn kept_in_head(&self) -> usize {
        self.pages.sizing.kept_in_head
    }

    #[inline]
    pub(super) fn has_long_items(&self) -> bool {
        self.pages.sizing.has_long_items()
    }

    /// Counts a new item of the head or the tail, so that heads and leaves can suit the size of the items.
    #[inline]
    pub fn count_new(&mut self, item: &impl Serialize) {
        if self.pages.spills() {
            self.pages.sizing.count(item);
        }
    }

    #[inline(always)]
    fn root(&mut self) -> Result<Cursor<'_, K, S, V>> {
        let capacity = self.pages.sizing.capacity();
        let (pages, trail) = self.pages.open(self.key)?;
        Cursor::at_root(pages, self.name, capacity, self.order, trail)
    }

    /// Returns the position after all items that are before a sought one. If the tree lacks that, it may be the end of a leaf.
    #[inline(never)]
    pub fn seek(&mut self, is_before: impl Fn(&S) -> bool) -> Result<Cursor<'_, K, S, V>> {
        self.root()?.seek(is_before)
    }

    /// Does the same, but first tries the route of a [prepared search](Pages::prepare). The cursor may not know its index.
    #[inline]
    pub(super) fn seek_prepared(
        &mut self,
        tag: u64,
        is_before: impl Fn(&S) -> bool,
    ) -> Result<Cursor<'_, K, S, V>> {
        let route = self.pages.route_for(tag);
        let mut cursor = self.root()?;
        match route {
            Some(route) if cursor.follow(route, &is_before)? => Ok(cursor),
            _ => cursor.seek(is_before),
        }
    }

    /// Returns the position of the item with this index, or else the end of the tree.
    pub fn at(&mut self, index: usize) -> Result<Cursor<'_, K, S, V>> {
        let in_branch = |branch: &Branch<S>, mut end: usize| {
            let position = branch.children.iter().position(|child| {
                end += child.len;
                index < end
            });
            position.unwrap_or(branch.bounds.len())
        };
        self.root()?.descend(in_branch, |items, before| items.len().min(index - before))
    }

    /// Returns the item with this index, which must exist.
    #[inline(never)]
    pub fn item(&mut self, index: usize) -> Result<&(S, V)> {
        self.at(index)?.into_items()?.first().ok_or_else(missing_page)
    }
}
