//! Finds a position in a tree, and reads or changes the item there.

use super::page::{
    Branch, Child, DIRECTORY, Directory, Header, Page, PageId, items_in, missing_page,
};
use super::routes::Route;
use super::sizing::Capacity;
use crate::checkpoint::{Key, StateValue};
use crate::error::Result;
use crate::hash::part_hash;
use crate::memory::{prefetch, search_uncached};
use crate::state::{BackedTable, Size};

/// The pages of one key.
pub(super) struct KeyPages<'a, K, S, V> {
    pub table: &'a mut BackedTable<PageId<K>, Page<S, V>>,
    /// Serves for all lookups, so that none copies the key.
    pub id: &'a mut PageId<K>,
    pub key_hash: u64,
}

impl<'a, K: Key, S: StateValue, V: StateValue> KeyPages<'a, K, S, V> {
    /// Points the id at a page, and returns its hash.
    #[inline]
    fn select(&mut self, number: u64) -> u64 {
        self.id.number = number;
        part_hash(self.key_hash, number)
    }

    fn reborrow(&mut self) -> KeyPages<'_, K, S, V> {
        KeyPages { table: self.table, id: self.id, key_hash: self.key_hash }
    }

    #[inline(always)]
    fn into_page(mut self, number: u64) -> Result<Option<&'a Page<S, V>>> {
        let hash = self.select(number);
        self.table.get(hash, self.id)
    }

    #[inline(always)]
    fn into_page_mut(mut self, number: u64) -> Result<Option<&'a mut Page<S, V>>> {
        let hash = self.select(number);
        self.table.get_mut(hash, self.id)
    }

    #[inline]
    pub fn get(&mut self, number: u64) -> Result<Option<&Page<S, V>>> {
        self.reborrow().into_page(number)
    }

    #[inline]
    fn get_mut(&mut self, number: u64) -> Result<&mut Page<S, V>> {
        self.reborrow().into_page_mut(number)?.ok_or_else(missing_page)
    }

    fn directory_mut(&mut self) -> Result<&mut Directory> {
        let Page::Directory(directory) = self.get_mut(DIRECTORY)? else {
            return Err(missing_page());
        };
        Ok(directory)
    }

    fn put_new(&mut self, number: u64, page: Page<S, V>) -> Result {
        let hash = self.select(number);
        self.table.insert_new(hash, self.id.clone(), page).map(drop)
    }

    /// Adds a page with `len` items below it.
    fn add(&mut self, len: usize, page: Page<S, V>) -> Result<Child> {
        if self.get(DIRECTORY)?.is_none() {
            self.put_new(DIRECTORY, Page::Directory(Directory::default()))?;
        }

        let directory = self.directory_mut()?;
        directory.last_page += 1;
        let number = directory.last_page;
        self.put_new(number, page)?;
        Ok(Child { page: number, len })
    }

    pub fn remove(&mut self, number: u64) -> Result<Option<Page<S, V>>> {
        let hash = self.select(number);
        self.table.remove(hash, self.id)
    }

    /// Removes all pages of a tree, level by level. Only one leaf is read.
    pub fn remove_tree(&mut self, root: Child) -> Result {
        let mut level = vec![root];
        while let Some(Page::Branch(_)) = self.get(level[0].page)? {
            for child in std::mem::take(&mut level) {
                let Some(Page::Branch(branch)) = self.remove(child.page)? else {
                    return Err(missing_page());
                };
                level.extend(branch.children);
            }
        }

        for leaf in level {
            // A removal would fetch the page that it returns.
            let hash = self.select(leaf.page);
            self.table.set(hash, self.id.clone(), Page::Leaf(Vec::new()))?;
            self.remove(leaf.page)?;
        }
        Ok(())
    }

    #[inline]
    pub fn trees(&mut self) -> Result<&[(Vec<u32>, Header)]> {
        Ok(match self.get(DIRECTORY)? {
            Some(Page::Directory(directory)) => &directory.trees,
            _ => &[],
        })
    }

    #[inline]
    pub fn header(&mut self, name: &[u32]) -> Result<Header> {
        Ok(match self.get(DIRECTORY)? {
            Some(Page::Directory(directory)) => directory.header(name).unwrap_or_default(),
            _ => Header::default(),
        })
    }

    /// Stores the header of a tree. An empty tree leaves nothing behind.
    pub fn set_header(&mut self, name: &[u32], header: Header) -> Result {
        let trees = &mut self.directory_mut()?.trees;
        match trees.iter().position(|(other, _)| other.iter().eq(name)) {
            Some(position) if header.root.len == 0 => _ = trees.remove(position),
            Some(position) => trees[position].1 = header,
            None => trees.push((name.to_vec(), header)),
        }

        if trees.is_empty() {
            self.remove(DIRECTORY)?;
        }
        Ok(())
    }
}

/// The new sibling of a page that has split, and the bound between the two.
type Split<S> = Option<(S, Child)>;

/// A position in a leaf of a tree.
pub struct Cursor<'a, K, S, V> {
    pages: KeyPages<'a, K, S, V>,
    name: &'a [u32],
    header: Header,
    capacity: Capacity,
    /// The branches above the leaf, each with the position of the child that leads there.
    trail: &'a mut Vec<(u64, usize)>,
    page: u64,
    offset: usize,
    index: usize,
}

impl<'a, K: Key, S: StateValue + Clone, V: StateValue> Cursor<'a, K, S, V> {
    #[inline]
    pub(super) fn at_root(
        mut pages: KeyPages<'a, K, S, V>,
        name: &'a [u32],
        capacity: Capacity,
        order: u64,
        trail: &'a mut Vec<(u64, usize)>,
    ) -> Result<Self> {
        let mut header = pages.header(name)?;
        if header.root.len == 0 {
            header.order = order;
        }

        trail.clear();
        Ok(Cursor {
            pages,
            name,
            header,
            capacity,
            trail,
            page: header.root.page,
            offset: 0,
            index: 0,
        })
    }

    /// Goes down to a leaf. Each function chooses a position in its kind of page, and gets the number of items before that page.
    pub(super) fn descend(
        mut self,
        in_branch: impl Fn(&Branch<S>, usize) -> usize,
        in_leaf: impl Fn(&[(S, V)], usize) -> usize,
    ) -> Result<Self> {
        if self.is_tree_empty() {
            return Ok(self);
        }

        loop {
            match self.pages.get(self.page)? {
                Some(Page::Branch(branch)) => {
                    let position = in_branch(branch, self.index);
                    self.trail.push((self.page, position));
                    self.index += items_in(&branch.children[..position]);
                    self.page = branch.children[position].page;
                }
                Some(Page::Leaf(items)) => {
                    self.offset = in_leaf(items, self.index);
                    self.index += self.offset;
                    return Ok(self);
                }
                _ => return Err(missing_page()),
            }
        }
    }

    /// Goes from the root to the position after all items that are before a sought one.
    pub(super) fn seek(self, is_before: impl Fn(&S) -> bool) -> Result<Self> {
        self.descend(
            |branch, _| {
                prefetch(&branch.children);
                search_uncached(&branch.bounds, &is_before)
            },
            |items, _| search_uncached(items, |(known, _)| is_before(known)),
        )
    }

    /// Goes there along a route, without counting the index. Any route may be tried: unless the two items at its end prove it
    /// right, this returns `false` and stays at the root.
    #[inline]
    pub(super) fn follow(&mut self, route: Route, is_before: impl Fn(&S) -> bool) -> Result<bool> {
        let mut page = self.page;
        for position in route.map(usize::from) {
            match self.pages.get(page)? {
                Some(Page::Branch(branch)) if let Some(child) = branch.children.get(position) => {
                    self.trail.push((page, position));
                    page = child.page;
                }
                Some(Page::Leaf(items))
                    if let Some([.., (previous, _), (next, _)]) = items.get(..=position)
                        && is_before(previous)
                        && !is_before(next) =>
                {
                    self.page = page;
                    self.offset = position;
                    return Ok(true);
                }
                _ => break,
            }
        }

        self.trail.clear();
        Ok(false)
    }

    fn is_tree_empty(&self) -> bool {
        self.header.root.len == 0
    }

    /// Returns the number of items before it in the tree.
    pub fn index(&self) -> usize {
        self.index
    }

    /// Returns a positive number that is greater after each insertion.
    pub(super) fn next_insertion(&self) -> i64 {
        self.header.insertions + 1
    }

    /// Returns the items from here to the end of the leaf.
    pub fn items(&mut self) -> Result<&[(S, V)]> {
        Ok(rest_of(self.pages.get(self.page)?, self.offset))
    }

    /// Returns the same for as long as the tree is borrowed.
    pub fn into_items(self) -> Result<&'a [(S, V)]> {
        Ok(rest_of(self.pages.into_page(self.page)?, self.offset))
    }

    /// Returns the same, to change their values.
    pub(super) fn into_items_mut(self) -> Result<&'a mut [(S, V)]> {
        Ok(match self.pages.into_page_mut(self.page)? {
            Some(Page::Leaf(items)) => &mut items[self.offset..],
            _ => &mut [],
        })
    }

    /// Returns the item here, which must exist. Its place in the order must stay the same.
    pub(super) fn item_mut(&mut self) -> Result<&mut (S, V)> {
        match self.pages.get_mut(self.page)? {
            Page::Leaf(items) if self.offset < items.len() => Ok(&mut items[self.offset]),
            _ => Err(missing_page()),
        }
    }

    /// Returns the item here between its two neighbours, if the leaf has all three.
    pub(super) fn with_neighbours(&mut self) -> Result<Option<&mut [(S, V); 3]>> {
        let Page::Leaf(items) = self.pages.get_mut(self.page)? else { return Err(missing_page()) };
        Ok(self.offset.checked_sub(1).and_then(|first| items[first..].first_chunk_mut()))
    }

    /// Inserts an item, which must be the one that was sought, or greater than all others at the end.
    pub fn insert(mut self, item: (S, V)) -> Result {
        if self.is_tree_empty() {
            self.header.root = self.pages.add(0, Page::Leaf(Vec::new()))?;
            self.page = self.header.root.page;
        }

        let mut split = self.insert_into_leaf(item)?;
        while let Some((page, position)) = self.trail.pop() {
            split = self.grow_branch(page, position, split)?;
        }

        self.header.insertions += 1;
        self.header.root.len += 1;
        if let Some((bound, right)) = split {
            let Child { page, len } = self.header.root;
            let children = vec![Child { page, len: len - right.len }, right];
            self.header.root =
                self.pages.add(len, Page::Branch(Branch { children, bounds: vec![bound] }))?;
        }
        self.pages.set_header(self.name, self.header)
    }

    fn insert_into_leaf(&mut self, item: (S, V)) -> Result<Split<S>> {
        let (capacity, bytes, in_tree) =
            (self.capacity, Size::of(&item).bytes, self.header.root.len);

        // Items that come in order leave full pages behind, which stay unchanged. A route counts no index, but it never leads to
        // the end either.
        if self.index == in_tree && capacity.is_leaf_full(self.offset, bytes, in_tree) {
            let last = self.pages.get(self.page)?.and_then(|leaf| leaf.items().last());
            let bound = last.ok_or_else(missing_page)?.0.clone();
            return Ok(Some((bound, self.pages.add(1, Page::Leaf(vec![item]))?)));
        }

        let Page::Leaf(items) = self.pages.get_mut(self.page)? else { return Err(missing_page()) };
        prefetch(&items[self.offset..]);
        let is_full = capacity.is_leaf_full(items.len(), bytes, in_tree);
        items.insert(self.offset, item);
        if !is_full {
            return Ok(None);
        }

        let kept = items.len() / 2;
        let right = items.split_off(kept);
        let bound = items[kept - 1].0.clone();
        Ok(Some((bound, self.pages.add(right.len(), Page::Leaf(right))?)))
    }

    /// Counts a new item below a branch, and adds the sibling of its child.
    fn grow_branch(&mut self, page: u64, position: usize, split: Split<S>) -> Result<Split<S>> {
        let Page::Branch(Branch { children, bounds }) = self.pages.get_mut(page)? else {
            return Err(missing_page());
        };
        children[position].len += 1;
        let Some((bound, sibling)) = split else { return Ok(None) };

        children[position].len -= sibling.len;
        children.insert(position + 1, sibling);
        let is_full = self.capacity.is_branch_full(children.len(), Size::of(&bound).bytes);
        bounds.insert(position, bound);
        if !is_full {
            return Ok(None);
        }

        let kept = children.len() / 2;
        let right = Branch { children: children.split_off(kept), bounds: bounds.split_off(kept) };
        let bound = bounds.remove(kept - 1);
        Ok(Some((bound, self.pages.add(items_in(&right.children), Page::Branch(right))?)))
    }

    /// Removes the item here, which must exist.
    pub fn remove(mut self) -> Result<(S, V)> {
        let items = match self.pages.get_mut(self.page)? {
            Page::Leaf(items) if self.offset < items.len() => items,
            _ => return Err(missing_page()),
        };
        let item = items.remove(self.offset);
        if items.is_empty() {
            self.pages.remove(self.page)?;
        } else if items.len() < items.capacity() / 4 {
            // Pages are never merged, so a few items may stay here for ever.
            items.shrink_to_fit();
        }

        self.header.root.len -= 1;
        while let Some((page, position)) = self.trail.pop() {
            self.shrink_branch(page, position)?;
        }
        self.pages.set_header(self.name, self.header)?;
        Ok(item)
    }

    /// Counts an item less below a branch, and drops what that leaves useless.
    fn shrink_branch(&mut self, page: u64, position: usize) -> Result {
        let Page::Branch(Branch { children, bounds }) = self.pages.get_mut(page)? else {
            return Err(missing_page());
        };
        children[position].len -= 1;
        if children[position].len == 0 {
            children.remove(position);
            if let Some(last) = bounds.len().checked_sub(1) {
                bounds.remove(position.min(last));
            }
        }

        match children[..] {
            [] => {}
            [only] if self.trail.is_empty() => self.header.root = only,
            _ => return Ok(()),
        }
        self.pages.remove(page).map(drop)
    }
}

fn rest_of<S, V>(page: Option<&Page<S, V>>, offset: usize) -> &[(S, V)] {
    match page {
        Some(Page::Leaf(items)) => &items[offset..],
        _ => &[],
    }
}
