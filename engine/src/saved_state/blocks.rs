//! Reads one subtask's share of a saved state block by block, whatever form the checkpoint gives it.

use super::OpenStore;
use crate::checkpoint::backing_store::BackingStore;
use crate::checkpoint::entry_type::RawEntry;
use crate::checkpoint::handover::{change_names, earlier};
use crate::checkpoint::log::{GroupChanges, LogManifest, NewestFirst, scan_with_log};
use crate::checkpoint::schema::Input;
use crate::checkpoint::snapshot::KeyGroupSnapshot;
use crate::checkpoint::stream::{ENTRIES, EntryStream};
use crate::checkpoint::{
    CheckpointStorage, EntryType, FilesOrigin, IncrementalSnapshot, KeyedSection, Layout,
    OperatorSnapshot, RestoredFiles, StateData, StateSnapshot,
};
use crate::error::{Error, Result};
use crate::state::TimerFormat;
use crate::state::cache::{ScanStream, Transform, Unchanged};
use crate::window::slices_in_files;
use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_128;

/// The access to the files of a checkpoint.
#[derive(Clone)]
pub(super) struct Files {
    pub storage: Arc<dyn CheckpointStorage>,
    pub shared: FilesOrigin,
    pub open_store: OpenStore,
}

/// Entries of one key group, or one element of a state without key groups.
pub(super) struct Block {
    pub group: u32,
    pub entries: u64,
    pub bytes: Vec<u8>,
}

impl Block {
    pub fn count_entries(&self, entry_type: &EntryType) -> Result<u64> {
        Ok(self.filter(entry_type, |_| Ok(true))?.entries)
    }

    /// Returns the entries for which `keeps` returns `true`.
    pub fn filter(
        &self,
        entry_type: &EntryType,
        mut keeps: impl FnMut(RawEntry<'_>) -> Result<bool>,
    ) -> Result<Block> {
        let mut kept = Block { group: self.group, entries: 0, bytes: Vec::new() };
        entry_type.each(&self.bytes, &mut |entry| {
            if keeps(entry)? {
                kept.entries += 1;
                entry_type.layout.write(entry, &mut kept.bytes)?;
            }
            Ok(())
        })?;
        Ok(kept)
    }
}

/// The role of saved data in the checkpoints of a handover.
#[derive(Clone, Copy)]
enum Layer {
    Changed,
    Removed,
    Whole,
}

/// Iterates over the blocks of a share. Newer changes come first, and hide the older entries of their keys.
pub(super) struct Blocks {
    files: Files,
    uid: String,
    name: String,
    /// Only changes and the files of a store need it.
    entry_type: Option<EntryType>,
    max_parallelism: u32,
    layers: VecDeque<(Layer, StateData)>,
    /// The number of blocks that were read from the first layer.
    position: usize,
    scan: Option<StoreScan>,
    log: Option<NewestFirst>,
    /// The identities of the entries in newer layers and pieces.
    hidden: HashSet<u128>,
}

impl Blocks {
    pub fn new(
        files: &Files,
        operator: &OperatorSnapshot,
        state: &StateSnapshot,
        entry_type: Option<EntryType>,
    ) -> Self {
        let find = |name: String| operator.states.iter().find(|state| state.name == name);
        let mut layers = VecDeque::new();
        let mut name = state.name.clone();

        while let [Some(changed), Some(removed)] = change_names(&name).map(find) {
            layers.extend([
                (Layer::Changed, changed.data.clone()),
                (Layer::Removed, removed.data.clone()),
            ]);
            name = earlier(&name);
        }
        layers.push_back((Layer::Whole, state.data.clone()));

        Blocks {
            files: files.clone(),
            uid: operator.uid.clone(),
            name: state.name.clone(),
            entry_type,
            max_parallelism: operator.max_parallelism,
            layers,
            position: 0,
            scan: None,
            log: None,
            hidden: HashSet::new(),
        }
    }

    fn next_block(&mut self) -> Result<Option<Block>> {
        while let Some(&(layer, ref data)) = self.layers.front() {
            // A log is the last layer.
            if let StateData::Files(image) = data
                && image.index.is_only_log()
            {
                let log = self.log.get_or_insert_with(|| NewestFirst::new(&image.index));
                let changes = log.next_group(&*self.files.storage).map_err(Error::user)?;
                let Some(changes) = changes else { return Ok(None) };

                let entry_type = described(&self.entry_type)?;
                return newest_in(changes, image, entry_type, &mut self.hidden).map(Some);
            }

            let Some(block) = self.read_layer()? else {
                self.layers.pop_front();
                self.position = 0;
                continue;
            };
            self.position += 1;

            let entry_type = || described(&self.entry_type);
            let hidden = &mut self.hidden;
            let mut hide = |entry: RawEntry<'_>| Ok(hidden.insert(identity(entry)?));
            match layer {
                Layer::Changed => return block.filter(entry_type()?, hide).map(Some),
                Layer::Removed => drop(block.filter(&entry_type()?.of_removed_keys(), &mut hide)?),
                Layer::Whole if hidden.is_empty() => return Ok(Some(block)),
                Layer::Whole => {
                    return block
                        .filter(entry_type()?, |entry| Ok(!hidden.contains(&identity(entry)?)))
                        .map(Some);
                }
            }
        }
        Ok(None)
    }

    fn read_layer(&mut self) -> Result<Option<Block>> {
        match &self.layers[0].1 {
            StateData::Elements(elements) => Ok(elements.get(self.position).map(|bytes| Block {
                group: 0,
                entries: 1,
                bytes: bytes.clone(),
            })),
            StateData::Groups(groups) => Ok(groups.get(self.position).map(|saved| Block {
                group: saved.group,
                entries: saved.entries,
                bytes: saved.bytes.joined().into_owned(),
            })),
            StateData::Stored(stored) => {
                let Some(section) = stored.groups().nth(self.position) else {
                    return Ok(None);
                };
                let bytes = section.read(&*self.files.storage).map_err(Error::user)?;
                Ok(Some(Block {
                    group: section.index.group,
                    entries: section.index.entries,
                    bytes,
                }))
            }
            StateData::Files(image) if image.index.groups.is_some() => {
                let entry_type = described(&self.entry_type)?;
                let scan = match &mut self.scan {
                    Some(scan) => scan,
                    none => {
                        let store =
                            (self.files.open_store)(&self.uid, &self.name, self.max_parallelism)?;
                        none.insert(StoreScan::open(
                            store,
                            &self.files,
                            image,
                            entry_type.layout,
                            self.max_parallelism,
                        )?)
                    }
                };
                scan.next_block(entry_type, self.max_parallelism)
            }
            StateData::Files(_) | StateData::Streamed(_) => Ok(None),
        }
    }
}

/// Returns a hash of an entry's key, and of the time or the slice that belongs to it.
fn identity(entry: RawEntry<'_>) -> Result<u128> {
    let number = if entry.header.is_empty() { 0 } else { Input(entry.header).unsigned(64)? };
    Ok(xxh3_128(entry.key).wrapping_add(number))
}

/// Returns the logged entries that no newer change hides. Then these changes hide older ones, too.
fn newest_in(
    changes: GroupChanges<'_>,
    log: &IncrementalSnapshot,
    entry_type: &EntryType,
    hidden: &mut HashSet<u128>,
) -> Result<Block> {
    let mut hide = |entry: RawEntry<'_>| Ok(hidden.insert(identity(entry)?));
    let bytes = LogManifest::of(log)?.bring_up_to_date(changes.entries)?.into_owned();
    let newest = Block { group: changes.group, entries: 0, bytes }.filter(entry_type, &mut hide)?;

    entry_type.of_removed_keys().each(changes.removed, &mut |key| hide(key).map(drop))?;
    Ok(newest)
}

pub(super) fn described(entry_type: &Option<EntryType>) -> Result<&EntryType> {
    entry_type.as_ref().ok_or_else(|| {
        Error::user(
            "the checkpoint doesn't describe all of its states; take a savepoint, and use that",
        )
    })
}

impl Iterator for Blocks {
    type Item = Result<Block>;

    fn next(&mut self) -> Option<Result<Block>> {
        self.next_block().transpose()
    }
}

/// A pass over the files of a backing store.
struct StoreScan {
    entries: ScanStream,
    has_ended: bool,
    groups: Vec<KeyGroupSnapshot>,
    /// Owns the folder into which the files were copied.
    _store: Box<dyn BackingStore>,
}

impl StoreScan {
    fn open(
        mut store: Box<dyn BackingStore>,
        files: &Files,
        image: &IncrementalSnapshot,
        layout: Layout,
        max_parallelism: u32,
    ) -> Result<Self> {
        let transform: Box<dyn Transform> = match layout {
            Layout::Slices => slices_in_files(),
            Layout::Timers => Box::new(TimerFormat),
            Layout::Table | Layout::Panes | Layout::List => Box::new(Unchanged),
        };

        let restored = RestoredFiles {
            images: vec![image],
            groups: 0..max_parallelism,
            key_groups: max_parallelism,
            origin: Some(&files.shared),
        };
        let scan = scan_with_log(&mut *store, &restored, image)?;
        Ok(StoreScan {
            entries: ScanStream { scan, transform },
            has_ended: false,
            groups: Vec::new(),
            _store: store,
        })
    }

    fn next_block(
        &mut self,
        entry_type: &EntryType,
        max_parallelism: u32,
    ) -> Result<Option<Block>> {
        while self.groups.is_empty() && !self.has_ended {
            let mut section = KeyedSection::new(max_parallelism);
            self.has_ended = self.entries.next(&mut section, ENTRIES)?;
            self.groups = section.into_groups()?;
        }
        let Some(KeyGroupSnapshot { group, entries, bytes }) = self.groups.pop() else {
            return Ok(None);
        };

        let mut block =
            Block { group, entries, bytes: entry_type.split_stored(bytes.joined().into_owned())? };
        if entry_type.layout == Layout::Panes {
            block.entries = block.count_entries(entry_type)?;
        }
        Ok(Some(block))
    }
}
