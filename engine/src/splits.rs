//! The splits of a source, shared with the watermark strategy that follows it.
//!
//! A subtask may read some of its splits ahead of others. With a single watermark, the records of the slower splits
//! would be late. So the source reports the split of its next records, and the strategy keeps a watermark for each
//! split. With watermark alignment, the strategy marks splits that are too far ahead, and the source reads the others
//! meanwhile.

use crate::sync::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};

/// The splits of one subtask of a source. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct SplitTracker(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    declared: AtomicBool,
    current: CurrentSplit,
    /// Grows with each change of `known`.
    version: AtomicU64,
    known: Mutex<SplitList>,
    /// `true` if any split is too far ahead of others.
    holds: AtomicBool,
    held: Mutex<Vec<bool>>,
    is_stalled: AtomicBool,
}

/// The split of the records that pass through a task. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct CurrentSplit(Arc<AtomicUsize>);

impl CurrentSplit {
    #[inline(always)]
    pub(crate) fn get(&self) -> usize {
        self.0.load(Relaxed)
    }

    #[inline(always)]
    fn set(&self, split: usize) {
        self.0.store(split, Relaxed);
    }

    /// Passes on buffered records of `split`. The source may be at another one by now, whose watermark they must not move.
    pub(crate) fn replay<R>(&self, split: usize, pass_on: impl FnOnce() -> R) -> R {
        let present = self.get();
        self.set(split);
        let result = pass_on();
        self.set(present);
        result
    }
}

/// The splits that a source has reported.
#[derive(Clone, Debug, Default)]
pub(crate) struct SplitList {
    /// `true` for each split that has ended, by its number.
    pub(crate) ended: Vec<bool>,
    /// The names of the splits, for people.
    pub(crate) names: Vec<String>,
    /// `true` once the source has looked for splits. If there are none then, the strategy waits for none.
    pub(crate) complete: bool,
}

impl SplitTracker {
    pub(crate) fn new(current: CurrentSplit) -> Self {
        SplitTracker(Arc::new(Inner { current, ..Inner::default() }))
    }

    /// Announces that the source will report its splits. Must be called when the source is opened.
    pub fn declare(&self) {
        self.0.declared.store(true, Relaxed);
    }

    /// Adds a split and returns its number. `name` stands for it in reports, such as `orders[3]`.
    pub fn add(&self, name: impl Into<String>) -> usize {
        self.change(|known| {
            known.names.push(name.into());
            known.ended.push(false);
            known.ended.len() - 1
        })
    }

    /// Marks the list of current splits as complete.
    pub fn complete(&self) {
        self.change(|known| known.complete = true);
    }

    /// Sets the split of the records that follow.
    #[inline(always)]
    pub fn enter(&self, split: usize) {
        self.0.current.set(split);
    }

    /// Reports that a split has records that can't be read yet. No split is idle meanwhile, or they would be late.
    pub fn set_stalled(&self, is_stalled: bool) {
        self.0.is_stalled.store(is_stalled, Relaxed);
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.0.is_stalled.load(Relaxed)
    }

    /// Marks a split as ended: no record of it follows.
    pub fn end(&self, split: usize) {
        self.change(|known| {
            if let Some(ended) = known.ended.get_mut(split) {
                *ended = true;
            }
        });
    }

    /// Returns the name of the split that the current records belong to; empty without splits.
    pub fn current_name(&self) -> String {
        let known = self.0.known.lock();
        known.names.get(self.current()).cloned().unwrap_or_default()
    }

    /// Returns `true` if any split is too far ahead of others.
    #[inline(always)]
    pub fn holds(&self) -> bool {
        self.0.holds.load(Relaxed)
    }

    /// Returns `true` if a split was too far ahead of others to be read, in the strategy's last turn.
    #[inline(always)]
    pub fn is_held(&self, split: usize) -> bool {
        // Sources ask often, and the flag saves them the lock while no split is ahead.
        self.holds() && self.0.held.lock().get(split).copied().unwrap_or(false)
    }

    /// Sets which splits are too far ahead, in order of their numbers.
    pub(crate) fn hold(&self, splits: impl Iterator<Item = bool>) {
        let mut held = self.0.held.lock();
        held.clear();
        held.extend(splits);
        self.0.holds.store(held.contains(&true), Relaxed);
    }

    fn change<R>(&self, change: impl FnOnce(&mut SplitList) -> R) -> R {
        let result = change(&mut self.0.known.lock());
        // After the change: a reader that sees the new version must find the new list.
        self.0.version.fetch_add(1, Relaxed);
        result
    }

    #[inline(always)]
    pub(crate) fn is_declared(&self) -> bool {
        self.0.declared.load(Relaxed)
    }

    /// Returns the split that the current records belong to.
    #[inline(always)]
    pub fn current(&self) -> usize {
        self.0.current.get()
    }

    pub(crate) fn version(&self) -> u64 {
        self.0.version.load(Relaxed)
    }

    pub(crate) fn known(&self) -> SplitList {
        self.0.known.lock().clone()
    }
}
