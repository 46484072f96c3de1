//! Passes any state on as a trait object, so that the code that saves and loads it is compiled once.

// A method that is left out here would use its default instead of the state's own.
#![deny(clippy::missing_trait_methods)]

use super::conversion::EntryCodec;
use super::handover::VisitTable;
use super::incremental::{IncrementalSnapshot, RestoredFiles};
use super::keyed::{CheckpointedState, Entries, KeyedSection, OpenBacking};
use super::log::LoggedState;
use super::lookup::FoundEntries;
use super::stream::EntryStream;
use super::visitor::CheckpointedList;
use crate::error::Result;
use std::borrow::Cow;

/// A state that may be unsized, which Rust can't turn into a trait object by itself.
pub(super) struct ByReference<'a, S: ?Sized>(pub &'a mut S);

impl<S: CheckpointedState + ?Sized> CheckpointedState for ByReference<'_, S> {
    fn types(&self) -> (&'static str, &'static str) {
        self.0.types()
    }

    fn value_type(&self) -> Cow<'static, str> {
        self.0.value_type()
    }

    fn accept(&mut self, saved: &str) -> Result<bool> {
        self.0.accept(saved)
    }

    fn entry_codec(&self) -> Option<EntryCodec> {
        self.0.entry_codec()
    }

    fn find_entries(&mut self, found: &mut FoundEntries<'_>) -> Result {
        self.0.find_entries(found)
    }

    fn start_snapshot(&mut self) -> Result {
        self.0.start_snapshot()
    }

    fn write_snapshot(&mut self, into: &mut KeyedSection, budget: usize) -> Result<bool> {
        self.0.write_snapshot(into, budget)
    }

    fn abort_snapshot(&mut self) {
        self.0.abort_snapshot();
    }

    fn spill(&mut self, open: &mut OpenBacking<'_>) -> Result {
        self.0.spill(open)
    }

    fn enforce_memory_limit(&mut self) -> Result {
        self.0.enforce_memory_limit()
    }

    fn load(&mut self, entries: &mut Entries<'_>) -> Result {
        self.0.load(entries)
    }

    fn logged(&mut self) -> Option<&mut dyn LoggedState> {
        self.0.logged()
    }

    fn unload(&mut self, removed: &mut Entries<'_>) -> Result {
        self.0.unload(removed)
    }

    fn visit_table(&mut self, visit: &mut VisitTable<'_>) -> Result {
        self.0.visit_table(visit)
    }

    fn load_files(&mut self, files: &RestoredFiles<'_>) -> Result {
        self.0.load_files(files)
    }

    fn read_files(
        &mut self,
        files: &RestoredFiles<'_>,
        image: &IncrementalSnapshot,
    ) -> Result<Box<dyn EntryStream>> {
        self.0.read_files(files, image)
    }
}

impl<S: CheckpointedList + ?Sized> CheckpointedList for ByReference<'_, S> {
    fn type_name(&self) -> &'static str {
        self.0.type_name()
    }

    fn write_snapshot(&self) -> Result<Vec<Vec<u8>>> {
        self.0.write_snapshot()
    }

    fn load(&mut self, elements: &[&[u8]]) -> Result {
        self.0.load(elements)
    }

    fn element_codec(&self) -> Option<EntryCodec> {
        self.0.element_codec()
    }

    fn find_elements(&self, found: &mut FoundEntries<'_>) -> Result {
        self.0.find_elements(found)
    }
}
