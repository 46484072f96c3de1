//! Writes a new savepoint in which one state has other entries.
//!
//! The savepoint names no program, so a restore hashes all keys again. New entries may therefore be in any key group.

use super::blocks::{Block, Blocks, described};
use super::pages::split_id;
use super::{Rows, SavedJob, SavedState};
use crate::checkpoint::entry_type::RawEntry;
use crate::checkpoint::schema::Input;
use crate::checkpoint::storage::join;
use crate::checkpoint::stream::{EntryStream, Streamed};
use crate::checkpoint::{
    BarrierKind, CheckpointMetadata, CheckpointStorage, EntryType, KeyedSection, Layout,
    OperatorSnapshot, StateData, StateKind, StateSnapshot, publish_to, write_snapshot_to,
};
use crate::error::{Error, Result};
use crate::state::paged::owner_of;
use std::collections::HashMap;
use std::sync::Arc;
use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

/// The effect of imported rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImportMode {
    /// They become the whole state.
    Replace,
    /// They are added, or replace the entries with the same key and window.
    Merge,
    /// The entries with the same key and window are removed. A row that has only a key removes all its entries.
    Remove,
}

/// Rows in their stored form, each with the number of its line.
pub type RowSource = Box<dyn Iterator<Item = Result<(u64, Vec<u8>)>> + Send>;

/// The change of one state.
pub struct Import<'a> {
    /// The state that changes.
    pub state: &'a SavedState<'a>,
    /// The form of its rows.
    pub rows: &'a Rows,
    /// The effect of the rows.
    pub mode: ImportMode,
    /// Reads the rows. It is called more than once, because all are checked before anything is written.
    pub open: &'a dyn Fn() -> Result<RowSource>,
}

/// The outcome of an import.
#[derive(Debug)]
pub struct Imported {
    /// The number of rows that were read.
    pub rows: u64,
    /// The number of entries that the state has now.
    pub entries: u64,
    /// The number of entries that are new.
    pub added: u64,
    /// The number of entries that have another value now.
    pub changed: u64,
    /// The number of entries that are gone.
    pub removed: u64,
}

/// The hash of each row, by the identity of its entry.
type Identities = HashMap<u128, u64>;

type BlockSource = Box<dyn Iterator<Item = Result<Block>> + Send>;

impl Import<'_> {
    /// Writes the new savepoint into a folder, which must be empty.
    pub fn write(&self, storage: &dyn CheckpointStorage, folder: &str) -> Result<Imported> {
        let (rows, identities) = self.check_rows()?;
        let (before, named, changed) = self.compare(&identities)?;
        let metadata = write_into_new_folder(storage, folder, || {
            self.write_savepoint(Arc::new(identities), storage, folder)
        })?;

        let entries = self.count_entries(&metadata);
        let (kept, changed) = match self.mode {
            ImportMode::Replace => (named, changed),
            ImportMode::Merge => (before, changed),
            ImportMode::Remove => (entries, 0),
        };
        let added = entries.saturating_sub(kept);
        Ok(Imported { rows, entries, added, changed, removed: before.saturating_sub(kept) })
    }

    /// Returns the number of saved entries, of those that a row names, and of those that differ from their row.
    fn compare(&self, identities: &Identities) -> Result<(u64, u64, u64)> {
        let (mut all, mut named, mut changed) = (0, 0, 0);
        let mut row = Vec::new();

        self.state.each(self.rows, &mut |entry| {
            all += 1;
            if let Some(hash) = identities.get(&self.rows.identity(entry)?) {
                row.clear();
                self.rows.write_row(entry, &mut row)?;
                named += 1;
                changed += u64::from(xxh3_64(&row) != *hash);
            }
            Ok(())
        })?;
        Ok((all, named, changed))
    }

    /// Returns the number of rows, and the identities of their entries.
    fn check_rows(&self) -> Result<(u64, Identities)> {
        let is_list = self.rows.entry_type().layout == Layout::List;
        let mut identities = Identities::new();
        let mut count = 0;

        for row in (self.open)()? {
            let (line, row) = row?;
            let in_line =
                |reason: &dyn std::fmt::Display| Error::user(format_args!("line {line}: {reason}"));
            count += 1;

            if self.mode == ImportMode::Remove && Input(&row).value(self.rows.key_shape()?)? == row
            {
                identities.insert(xxh3_128(&row), 0);
            } else if !is_list {
                let identity = self
                    .rows
                    .with_entry(&row, |entry| self.rows.identity(entry))
                    .map_err(|error| in_line(&error))?;
                let is_repeated = identities.insert(identity, xxh3_64(&row)).is_some();
                if is_repeated && self.mode != ImportMode::Remove {
                    return Err(in_line(&"an earlier row has the same key; remove one of the two"));
                }
            }
        }
        Ok((count, identities))
    }

    fn write_savepoint(
        &self,
        identities: Arc<Identities>,
        storage: &dyn CheckpointStorage,
        folder: &str,
    ) -> Result<CheckpointMetadata> {
        let job = self.state.job;
        let kind = if job.metadata.kind == BarrierKind::Stop {
            BarrierKind::Stop
        } else {
            BarrierKind::Savepoint
        };
        let mut metadata = CheckpointMetadata {
            kind,
            program: None,
            base: None,
            subtasks: Vec::new(),
            ..job.metadata.clone()
        };

        let all = job.states_and_pages();
        let types: HashMap<_, _> =
            all.iter().map(|state| ((state.uid, state.name), state.entry_type())).collect();

        for subtask in &job.subtasks {
            let mut copy = subtask.clone();
            copy.barrier.kind = kind;

            for (operator, copied) in subtask.operators.iter().zip(&mut copy.operators) {
                copied
                    .states
                    .retain(|state| !job.is_derived(state) && !self.outdates(operator, state));
                for state in &mut copied.states {
                    let entry_type =
                        types.get(&(operator.uid.as_str(), state.name.as_str())).cloned().flatten();
                    let saved = Blocks::new(&job.files, operator, state, entry_type.clone());

                    if operator.uid == self.state.uid && state.name == self.state.name {
                        let blocks =
                            self.change(saved, operator, state.kind, identities.clone())?;
                        fill(state, operator, blocks)?;
                    } else if operator.uid == self.state.uid
                        && state.kind == StateKind::Keyed
                        && owner_of(&state.name) == Some(self.state.name)
                    {
                        let page_type = described(&entry_type)?.clone();
                        fill(
                            state,
                            operator,
                            self.kept_pages(saved, page_type, identities.clone()),
                        )?;
                    } else if state.kind == StateKind::Keyed {
                        fill(state, operator, Box::new(saved))?;
                    }
                }
            }
            metadata.subtasks.push(write_snapshot_to(storage, folder, &copy).map_err(Error::user)?);
        }

        metadata.name_shared();
        copy_shared(job, &metadata, storage, folder)?;
        Ok(metadata)
    }

    /// Returns `true` for a note about the pages of the imported state, if the import drops all of them.
    fn outdates(&self, operator: &OperatorSnapshot, state: &StateSnapshot) -> bool {
        self.mode == ImportMode::Replace
            && operator.uid == self.state.uid
            && state.kind != StateKind::Keyed
            && owner_of(&state.name) == Some(self.state.name)
    }

    /// Returns the new entries of one subtask.
    fn change(
        &self,
        saved: Blocks,
        operator: &OperatorSnapshot,
        kind: StateKind,
        identities: Arc<Identities>,
    ) -> Result<BlockSource> {
        let rows = self.rows.clone();
        let stays = move |rows: &Rows, entry: RawEntry<'_>| {
            Ok(!identities.contains_key(&rows.identity(entry)?)
                && !identities.contains_key(&xxh3_128(entry.key)))
        };
        let kept: BlockSource =
            match self.mode {
                ImportMode::Replace => Box::new(std::iter::empty()),
                _ => Box::new(saved.map(move |block| {
                    block?.filter(rows.entry_type(), |entry| stays(&rows, entry))
                })),
            };

        // The first subtask gets all rows; a restore distributes them.
        let gets_rows =
            kind == StateKind::Broadcast || std::ptr::eq(operator, self.state.shares[0].0);
        if self.mode == ImportMode::Remove || !gets_rows {
            return Ok(kept);
        }

        let rows = self.rows.clone();
        let added = (self.open)()?.map(move |row| {
            let mut bytes = Vec::new();
            rows.with_entry(&row?.1, |entry| rows.entry_type().layout.write(entry, &mut bytes))?;
            Ok(Block { group: 0, entries: 1, bytes })
        });
        Ok(Box::new(kept.chain(added)))
    }

    /// Returns the pages of the keys that no row names. A row has all of its key, and the job divides it again.
    fn kept_pages(
        &self,
        saved: Blocks,
        page_type: EntryType,
        identities: Arc<Identities>,
    ) -> BlockSource {
        if self.mode == ImportMode::Replace {
            return Box::new(std::iter::empty());
        }

        let owner_type = self.rows.entry_type().clone();
        Box::new(saved.map(move |block| {
            block?.filter(&page_type, |page| {
                let (key, _) = split_id(page, &owner_type)?;
                Ok(!identities.contains_key(&xxh3_128(key)))
            })
        }))
    }

    fn count_entries(&self, metadata: &CheckpointMetadata) -> u64 {
        metadata
            .subtasks
            .iter()
            .flat_map(|subtask| &subtask.index.operators)
            .filter(|operator| operator.uid == self.state.uid)
            .flat_map(|operator| &operator.states)
            .filter(|state| state.name == self.state.name)
            .take(self.state.shares.len())
            .map(|state| state.data.entries())
            .sum()
    }
}

/// Publishes the savepoint whose files `write` writes. After a failure, the folder is empty again.
pub(super) fn write_into_new_folder(
    storage: &dyn CheckpointStorage,
    folder: &str,
    write: impl FnOnce() -> Result<CheckpointMetadata>,
) -> Result<CheckpointMetadata> {
    if !storage.list(folder).map_err(Error::user)?.is_empty() {
        let location = storage.location(folder);
        return Err(Error::user(format_args!(
            "the folder {location} exists, and a savepoint is never overwritten; name a new one"
        )));
    }

    let metadata = write().inspect_err(|_| {
        for file in storage.list(folder).unwrap_or_default() {
            // The first error is the one to report.
            let _ = storage.delete(&file.path);
        }
    })?;
    publish_to(storage, folder, &metadata).map_err(Error::user)?;
    Ok(metadata)
}

/// Makes blocks the content of a state. Those of keyed state are read only while the file is written.
fn fill(state: &mut StateSnapshot, operator: &OperatorSnapshot, blocks: BlockSource) -> Result {
    state.data = if state.kind == StateKind::Keyed {
        StateData::Streamed(Streamed::new(
            KeyedSection::new(operator.max_parallelism),
            Box::new(BlockStream(blocks)),
        ))
    } else {
        let blocks: Vec<Block> = blocks.collect::<Result<_>>()?;
        StateData::Elements(
            blocks.into_iter().filter(|block| block.entries > 0).map(|block| block.bytes).collect(),
        )
    };
    Ok(())
}

struct BlockStream(BlockSource);

impl EntryStream for BlockStream {
    fn next(&mut self, into: &mut KeyedSection, _budget: usize) -> Result<bool> {
        let Some(block) = self.0.next().transpose()? else {
            return Ok(true);
        };
        into.put_block(block.group, block.entries, &block.bytes);
        Ok(false)
    }
}

/// Copies the files in which the output of sinks waits for its commit.
fn copy_shared(
    from: &SavedJob,
    metadata: &CheckpointMetadata,
    storage: &dyn CheckpointStorage,
    folder: &str,
) -> Result {
    for file in &metadata.shared {
        storage
            .write(&join(folder, &file.path), &[&from.files.shared.read(file)?])
            .map_err(Error::user)?;
    }
    Ok(())
}
