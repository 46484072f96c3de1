//! Checks and rebuilds a tree that another program has sorted, or from which a restore has dropped items.

use super::page::{Header, Page, missing_page};
use super::tree::Tree;
use crate::checkpoint::{Key, StateValue};
use crate::error::Result;

/// The name of a tree while it is taken apart. It keeps the directory alive, so that new pages get new numbers.
const DETACHED: &[u32] = &[u32::MAX];

/// The pages of a former tree that have not been taken yet.
pub(super) struct Detached {
    left: Vec<u64>,
    taken: usize,
}

/// A step of a walk through a tree, from its first item to its last.
enum Step<S> {
    Page(u64),
    Bound(S),
}

impl<K: Key, S: StateValue + Clone, V: StateValue> Tree<'_, K, S, V> {
    /// Returns `true` if it has items, and this program has neither sorted nor checked them.
    #[inline(never)]
    pub(super) fn has_other_order(&mut self) -> Result<bool> {
        let header = self.header()?;
        Ok(header.root.len > 0 && header.order != self.order)
    }

    /// Reads all pages. Returns `true` if the items are sorted and counted correctly, and `fits` accepts each. The tree then has
    /// this program's order.
    pub(super) fn check(&mut self, mut fits: impl FnMut(&(S, V)) -> bool) -> Result<bool>
    where
        S: Ord,
    {
        let header = self.header()?;
        if header.root.len == 0 {
            return Ok(true);
        }

        let mut left = vec![Step::Page(header.root.page)];
        let mut previous: Option<S> = None;
        let (mut items_seen, mut steps) = (0, 0);
        while let Some(step) = left.pop() {
            self.report_progress(steps);
            steps += 1;

            let number = match step {
                Step::Page(number) => number,
                // A bound may be the copy of an item that has left, so the items alone don't prove it right.
                Step::Bound(bound) if previous.as_ref().is_some_and(|last| *last > bound) => {
                    return Ok(false);
                }
                Step::Bound(bound) => {
                    previous = Some(bound);
                    continue;
                }
            };

            match self.key_pages()?.get(number)? {
                Some(Page::Branch(branch)) => {
                    for (position, child) in branch.children.iter().enumerate().rev() {
                        left.extend(branch.bounds.get(position).cloned().map(Step::Bound));
                        left.push(Step::Page(child.page));
                    }
                }
                Some(Page::Leaf(items)) => {
                    let sorting = previous.iter().chain(items.iter().map(|(sorting, _)| sorting));
                    if !sorting.is_sorted_by(|one, next| one < next) || !items.iter().all(&mut fits)
                    {
                        return Ok(false);
                    }
                    items_seen += items.len();
                    previous = items.last().map(|(sorting, _)| sorting.clone());
                }
                _ => return Err(missing_page()),
            }
        }
        if items_seen != header.root.len {
            return Ok(false);
        }

        let checked = Header { order: self.order, ..header };
        let name = self.name;
        self.key_pages()?.set_header(name, checked)?;
        Ok(true)
    }

    /// Makes the tree empty. The caller must take all of its former leaves.
    pub(super) fn detach(&mut self) -> Result<Detached> {
        let header = self.header()?;
        if header.root.len == 0 {
            return Ok(Detached { left: Vec::new(), taken: 0 });
        }

        let name = self.name;
        let mut pages = self.key_pages()?;
        pages.set_header(DETACHED, header)?;
        pages.set_header(name, Header::default())?;
        Ok(Detached { left: vec![header.root.page], taken: 0 })
    }

    /// Removes the next former leaf, and returns its items.
    pub(super) fn take_leaf(&mut self, old: &mut Detached) -> Result<Option<Vec<(S, V)>>> {
        while let Some(number) = old.left.pop() {
            self.report_progress(old.taken);
            old.taken += 1;

            let mut pages = self.key_pages()?;
            match pages.remove(number)? {
                Some(Page::Branch(branch)) => {
                    old.left.extend(branch.children.iter().rev().map(|child| child.page));
                }
                Some(Page::Leaf(items)) => {
                    if old.left.is_empty() {
                        pages.set_header(DETACHED, Header::default())?;
                    }
                    return Ok(Some(items));
                }
                _ => return Err(missing_page()),
            }
        }
        Ok(None)
    }
}
