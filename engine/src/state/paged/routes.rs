//! Prepares several searches side by side. In a large tree, each would wait for memory five times in a row.
//!
//! This only guesses: it finds pages by their hashes alone, and the tree may change before a route is used.

use super::page::{Branch, DIRECTORY, Page};
use super::tree::Pages;
use crate::checkpoint::{Key, StateValue};
use crate::hash::part_hash;
use crate::memory::{find_block, prefetch, prefetch_blocks, prefetch_start};

/// Pages outgrow the processor's cache once they would fill so many branches.
const MANY_BRANCHES: usize = 8;

/// The high bits of a tag that choose the place of its route.
const TAG_BITS: u32 = 10;

const MAX_DEPTH: usize = 8;

/// The first levels have so few branches that they stay in the cache.
const CACHED_LEVELS: usize = 2;

/// A position in each page from the root to a leaf.
pub(super) type Route = [u8; MAX_DEPTH];

/// A search that will soon follow.
pub struct Search<F> {
    /// The hash of the tree's key.
    pub key_hash: u64,
    /// A hash by whose high bits the later search finds this one.
    pub tag: u64,
    /// Tells if an item is before the sought one.
    pub is_before: F,
}

/// A search on its way down.
struct Descent<'a, F, S, V> {
    search: Search<F>,
    page: &'a Page<S, V>,
    route: Route,
    depth: usize,
}

impl<K: Key, S: StateValue + Clone, V: StateValue> Pages<K, S, V> {
    /// Returns `true` if [`Pages::prepare`] is worth its time.
    #[inline]
    pub fn are_many(&self) -> bool {
        self.table.len() >= MANY_BRANCHES * self.limits.page
    }

    /// Prepares searches in the trees with one name, if those are in memory. `found` gets the item at which each will
    /// probably end, and its tag.
    pub fn prepare<F: Fn(&S) -> bool>(
        &mut self,
        name: &[u32],
        searches: impl Iterator<Item = Search<F>>,
        mut found: impl FnMut(&S, &V, u64),
    ) {
        let Some(table) = self.table.in_memory() else { return };
        let load = |key_hash, number| {
            let entry = table.guess(part_hash(key_hash, number))?;
            prefetch_start(entry);
            Some(&entry.1)
        };
        let root_of = |key_hash| match load(key_hash, DIRECTORY)? {
            Page::Directory(directory) => load(key_hash, directory.header(name)?.root.page),
            _ => None,
        };

        let mut open: Vec<Descent<F, S, V>> =
            Vec::with_capacity(searches.size_hint().1.unwrap_or(0));
        for search in searches {
            let of_same_key = open.last().filter(|last| last.search.key_hash == search.key_hash);
            let root = of_same_key.map(|last| last.page).or_else(|| root_of(search.key_hash));
            open.extend(root.map(|page| Descent {
                search,
                page,
                route: Route::default(),
                depth: 0,
            }));
        }
        for level in 1..MAX_DEPTH {
            if level > CACHED_LEVELS {
                let branches = open.iter().filter_map(Descent::branch);
                branches.for_each(|branch| prefetch_blocks(&branch.bounds));
            }
            if open.iter_mut().filter_map(Descent::choose_child).count() == 0 {
                break;
            }
            open.iter_mut().for_each(|descent| _ = descent.enter_child(load));
        }

        open.iter().for_each(|descent| prefetch_blocks(descent.page.items()));
        open.iter_mut().for_each(Descent::enter_block);
        self.routes.resize(1 << TAG_BITS, Route::default());
        for mut descent in open {
            let tag = descent.search.tag;
            descent.finish().into_iter().for_each(|(sorting, value)| found(sorting, value, tag));
            self.routes[place_of(tag)] = descent.route;
        }
    }

    #[inline]
    pub(super) fn route_for(&self, tag: u64) -> Option<Route> {
        self.routes.get(place_of(tag)).copied()
    }
}

#[inline]
fn place_of(tag: u64) -> usize {
    (tag >> (u64::BITS - TAG_BITS)) as usize
}

impl<'a, F: Fn(&S) -> bool, S, V> Descent<'a, F, S, V> {
    #[inline]
    fn branch(&self) -> Option<&'a Branch<S>> {
        if let Page::Branch(branch) = self.page { Some(branch) } else { None }
    }

    /// Finds its position in a branch, and asks for the child's number.
    #[inline]
    fn choose_child(&mut self) -> Option<()> {
        let Branch { bounds, children } = self.branch()?;
        let block = find_block(bounds, &self.search.is_before);
        let earlier = bounds[block.clone()].iter().filter(|bound| (self.search.is_before)(bound));
        let position = block.start + earlier.count();

        prefetch(children.get(position..=position)?);
        self.route[self.depth] = position as u8;
        Some(())
    }

    #[inline]
    fn enter_child(&mut self, load: impl Fn(u64, u64) -> Option<&'a Page<S, V>>) -> Option<()> {
        let child = self.branch()?.children.get(usize::from(self.route[self.depth]))?;
        self.page = load(self.search.key_hash, child.page)?;
        self.depth += 1;
        Some(())
    }

    /// Goes to the first of the few items of the leaf that are left to compare, and asks for those.
    #[inline]
    fn enter_block(&mut self) {
        let items = self.page.items();
        let block = find_block(items, |(known, _)| (self.search.is_before)(known));
        self.route[self.depth] = block.start as u8;
        prefetch(&items[block]);
    }

    /// Goes on to the first item that is not before the sought one.
    #[inline]
    fn finish(&mut self) -> Option<&'a (S, V)> {
        let mut rest = self.page.items().iter().enumerate().skip(self.route[self.depth].into());
        let (position, item) = rest.find(|(_, (known, _))| !(self.search.is_before)(known))?;
        self.route[self.depth] = position as u8;
        Some(item)
    }
}

#[cfg(test)]
mod tests {
    use super::super::Limits;
    use super::*;
    use crate::hash::key_hash;

    #[test]
    fn outdated_routes_do_no_harm_and_most_others_are_used() {
        let mut pages = Pages::<u8, u32, ()>::of("numbers", Limits::USUAL);
        let shuffled = Vec::from_iter((0..10_000).map(|number| number * 7919 % 10_000));
        let mut used = 0;

        for numbers in shuffled.chunks(32) {
            let searches = || {
                numbers.iter().map(|number| Search {
                    key_hash: key_hash(&1_u8),
                    tag: key_hash(number),
                    is_before: move |known: &u32| known < number,
                })
            };
            pages.prepare(&[7], searches(), |_, _, _| {});

            let mut tree = pages.tree(&1, &[7]);
            for (number, search) in numbers.iter().zip(searches()) {
                let cursor = tree.seek_prepared(search.tag, search.is_before).unwrap();
                used += u32::from(cursor.index() == 0);
                cursor.insert((*number, ())).unwrap();
            }
        }

        let mut tree = pages.tree(&1, &[7]);
        assert!((0..10_000).all(|number| tree.item(number as usize).unwrap().0 == number));
        assert!((5000..9900).contains(&used), "{used}");
    }
}
