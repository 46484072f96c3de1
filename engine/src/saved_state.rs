//! Reads and changes the state in a checkpoint, without the program that saved it.

mod blocks;
mod empty;
mod import;
mod pages;
mod rows;

pub use empty::write_empty_savepoint;
pub use import::{Import, ImportMode, Imported, RowSource};
pub use rows::Rows;

use crate::checkpoint::backing_store::BackingStore;
use crate::checkpoint::entry_type::{RawEntry, TYPES};
use crate::checkpoint::handover::{change_names, is_change};
use crate::checkpoint::storage::read_metadata;
use crate::checkpoint::stream::read_index;
use crate::checkpoint::{
    BarrierKind, CheckpointMetadata, CheckpointStorage, EntryType, FilesOrigin, OperatorSnapshot,
    PrefixStorage, SavedParameters, StateData, StateKind, StateSnapshot, TaskStateSnapshot,
};
use crate::error::{Error, Result};
use crate::state::paged::{owner_of, owner_of_tails};
use blocks::{Block, Blocks, Files, described};
use pages::SavedPages;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Opens an empty backing store for an operator's uid, a state's name and a number of key groups. Only a store can read
/// the files of an incremental checkpoint, and it finds the entries in them by these names.
pub type OpenStore = Arc<dyn Fn(&str, &str, u32) -> Result<Box<dyn BackingStore>> + Send + Sync>;

/// A checkpoint or savepoint whose entries are read on demand.
pub struct SavedJob {
    metadata: CheckpointMetadata,
    subtasks: Vec<TaskStateSnapshot>,
    files: Files,
}

/// One state of an operator, in all subtasks.
pub struct SavedState<'a> {
    /// The operator's stable id.
    pub uid: &'a str,
    /// The state's name.
    pub name: &'a str,
    job: &'a SavedJob,
    /// At least one.
    shares: Vec<(&'a OperatorSnapshot, &'a StateSnapshot)>,
}

impl SavedJob {
    /// Reads the index of the checkpoint in a folder.
    pub fn open(
        storage: Arc<dyn CheckpointStorage>,
        folder: &str,
        open_store: OpenStore,
    ) -> Result<Self> {
        let metadata = read_metadata(&*storage, folder).map_err(Error::user)?;

        let mut subtasks = Vec::new();
        for file in &metadata.subtasks {
            let mut subtask = read_index(&*storage, folder, file).map_err(Error::user)?;
            if let Some(base) = &metadata.base {
                base.complete(&*storage, file, &mut subtask).map_err(|error| {
                    Error::user(format_args!(
                        "could not read checkpoint {}, the base of this one: {error}",
                        base.id
                    ))
                })?;
            }
            subtask.positions.clone_from(&file.positions);
            subtasks.push(subtask);
        }

        // Paths of shared files start at the storage in a checkpoint, and at its folder in a savepoint.
        let shared: Arc<dyn CheckpointStorage> = match metadata.kind {
            BarrierKind::Checkpoint => storage.clone(),
            _ => Arc::new(PrefixStorage::new(storage.clone(), folder.to_owned())),
        };
        let shared = FilesOrigin { storage: shared, is_same_job: false };
        Ok(SavedJob { metadata, subtasks, files: Files { storage, shared, open_store } })
    }

    /// Returns all states, sorted by operator and name.
    pub fn states(&self) -> Vec<SavedState<'_>> {
        let mut states = self.states_and_pages();
        states.retain(|state| owner_of(state.name).is_none());
        states
    }

    fn states_and_pages(&self) -> Vec<SavedState<'_>> {
        let mut all = BTreeMap::new();
        for operator in self.subtasks.iter().flat_map(|subtask| &subtask.operators) {
            for state in operator
                .states
                .iter()
                .filter(|state| state.name != TYPES && !self.is_derived(state))
            {
                let shares: &mut Vec<_> = all.entry((&operator.uid, &state.name)).or_default();

                // All subtasks have saved the same broadcast state.
                if state.kind != StateKind::Broadcast || shares.is_empty() {
                    shares.push((operator, state));
                }
            }
        }

        all.into_iter()
            .map(|((uid, name), shares)| SavedState { uid, name, job: self, shares })
            .collect()
    }

    /// Returns `true` for the changes of a handover, which are read with their state, and for queues of deadlines, which
    /// operators build again.
    fn is_derived(&self, state: &StateSnapshot) -> bool {
        state.value_type == "due" || self.metadata.base.is_some() && is_change(&state.name)
    }
}

impl SavedState<'_> {
    /// Returns `OPERATOR/STATE`.
    pub fn path(&self) -> String {
        format!("{}/{}", self.uid, self.name)
    }

    /// Returns the number of entries, and `true` if that is only the estimate of a backing store.
    pub fn count(&self) -> Result<(u64, bool)> {
        let is_estimate =
            self.shares.iter().any(|(_, state)| matches!(&state.data, StateData::Files(files) if !files.index.is_only_log()));
        let [changed, _] = change_names(self.name);
        let has_changes = self
            .shares
            .iter()
            .flat_map(|(operator, _)| &operator.states)
            .any(|state| state.name == changed);

        if has_changes
            && !is_estimate
            && let Ok(rows) = self.rows()
        {
            let mut count = 0;
            self.each(&rows, &mut |_| {
                count += 1;
                Ok(())
            })?;
            return Ok((count, false));
        }

        let counts = self.shares.iter().map(|(_, state)| match &state.data {
            StateData::Stored(stored) => stored.groups().map(|group| group.index.entries).sum(),
            StateData::Elements(elements) => elements.len() as u64,
            StateData::Files(files) => files.index.entries,
            StateData::Groups(groups) => groups.iter().map(|group| group.entries).sum(),
            StateData::Streamed(_) => 0,
        });
        Ok((counts.sum(), is_estimate || has_changes))
    }

    /// Returns the type of the entries; `None` if their operator has its own format.
    pub fn entry_type(&self) -> Option<EntryType> {
        let (operator, state) = self.shares[0];
        let mut candidates = EntryType::candidates(operator, state);
        let plain = candidates.pop();
        candidates.pop().filter(|wrapped| self.could_have(wrapped)).or(plain)
    }

    /// Returns `true` if the first entries end at their last byte with this type.
    fn could_have(&self, entry_type: &EntryType) -> bool {
        /// Enough blocks that a wrong type doesn't fit them by chance.
        const TRIED_BLOCKS: usize = 16;

        let mut first = self.blocks(entry_type).take(TRIED_BLOCKS);
        let is_built_in_aggregate = self.name == "slices"
            && self.parameters().is_some_and(|saved| saved.contains_key("aggregate"));
        !is_built_in_aggregate
            && first.all(|block| block.is_ok_and(|block| block.count_entries(entry_type).is_ok()))
    }

    fn parameters(&self) -> Option<&SavedParameters> {
        self.job.metadata.parameters.as_ref()?.get(self.uid)
    }

    /// Returns the form in which people see the entries. Fails if the checkpoint doesn't describe them.
    pub fn rows(&self) -> Result<Rows> {
        let reason = match self.entry_type() {
            Some(known) if known.key.is_known() && known.value.is_known() => {
                return Ok(Rows::new(known, self.parameters()));
            }
            Some(_) => {
                "the checkpoint doesn't describe all of its types; resume the job with this version, and take a new savepoint"
            }
            None => {
                "its operator has its own format; `tidegate checkpoint inspect` shows the positions of sources"
            }
        };
        Err(Error::user(reason))
    }

    /// Calls `visit` with each entry. One key group at a time is in memory.
    pub fn each(&self, rows: &Rows, visit: &mut dyn FnMut(RawEntry<'_>) -> Result) -> Result {
        let entry_type = rows.entry_type();
        for (operator, state) in &self.shares {
            let mut pages = self.pages_in(operator, entry_type)?;
            for block in Blocks::new(&self.job.files, operator, state, Some(entry_type.clone())) {
                entry_type.each(&block?.bytes, &mut |entry| {
                    let mut value = Cow::Borrowed(entry.value);
                    for pages in &mut pages {
                        pages.append_to(entry.key, &mut value)?;
                    }
                    visit(RawEntry { value: &value, ..entry })
                })?;
            }
        }
        Ok(())
    }

    fn pages_in<'t>(
        &self,
        operator: &OperatorSnapshot,
        entry_type: &'t EntryType,
    ) -> Result<Vec<SavedPages<'t>>> {
        let open = |state| {
            let page_type = EntryType::candidates(operator, state).pop();
            let blocks = || Blocks::new(&self.job.files, operator, state, page_type.clone());
            SavedPages::open(blocks, described(&page_type)?.clone(), entry_type)
        };
        operator
            .states
            .iter()
            .filter(|state| owner_of_tails(&state.name) == Some(self.name))
            .map(open)
            .collect()
    }

    fn blocks(&self, entry_type: &EntryType) -> impl Iterator<Item = Result<Block>> {
        self.shares.iter().flat_map(|(operator, state)| {
            Blocks::new(&self.job.files, operator, state, Some(entry_type.clone()))
        })
    }
}
