//! Reads stored checkpoints for a job to resume from. Every byte that is read is verified.

use super::barrier::{BarrierKind, CheckpointId};
use super::embedded::Embedded;
use super::error::CheckpointError;
use super::file;
use super::incremental::verify_shared;
use super::index::{DataIndex, StateIndex, SubtaskIndex};
use super::metadata::{CheckpointMetadata, SubtaskFile};
use super::restore::{RestoredJob, SavedGroups};
use super::snapshot::{StateData, StateKind, TaskStateSnapshot};
use super::stopped::{self, Located, Stopped};
use super::storage::{
    CheckpointStorage, METADATA, checkpoint_folder, checkpoints, join, read_metadata,
};
use super::stream;
use super::transfers::transfer_all;
use super::verification::{NamedFile, named_files};
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

/// The size up to which a subtask's file is read with one request, keyed state included: its parts would take several.
const SMALL_FILE_BYTES: u64 = 64 << 10;
/// The most bytes of all small files together.
const MAX_SMALL_FILES_BYTES: u64 = 8 << 20;
/// The shared files that are verified at a time. Each has a chunk in memory.
const VERIFIED_FILES_AT_ONCE: usize = 4;

/// Selects a checkpoint of a storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckpointSelector<'a> {
    /// The periodic checkpoint with this number.
    Id(CheckpointId),
    /// The checkpoint or savepoint in this folder. An empty path means the root of the storage.
    Folder(&'a str),
}

impl CheckpointSelector<'_> {
    /// Returns the folder of the checkpoint.
    pub fn folder(self) -> String {
        match self {
            CheckpointSelector::Id(id) => checkpoint_folder(id),
            CheckpointSelector::Folder(folder) => folder.to_owned(),
        }
    }
}

/// A checkpoint that was read and verified.
pub struct Loaded {
    /// The metadata of the checkpoint.
    pub metadata: CheckpointMetadata,
    /// The state that the job resumes from.
    pub job: RestoredJob,
    /// The folder of the checkpoint.
    pub folder: String,
    /// The storage that holds the folder, if it is not the one that was searched.
    pub other_storage: Option<Arc<dyn CheckpointStorage>>,
}

impl fmt::Debug for Loaded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let folder = &self.folder;
        write!(f, "Loaded({folder}: {:?}, {:?})", self.metadata, self.job)
    }
}

/// Reads a checkpoint and verifies every byte of its subtasks' files.
pub fn load(
    storage: &dyn CheckpointStorage,
    which: CheckpointSelector<'_>,
) -> Result<Loaded, CheckpointError> {
    load_with(storage, which, Reading::Whole, 0)
}

/// Verifies every byte of all files of a checkpoint, but leaves keyed state in the storage unless it is small.
pub fn load_verified(
    storage: &dyn CheckpointStorage,
    which: CheckpointSelector<'_>,
) -> Result<Loaded, CheckpointError> {
    let loaded = load_with(storage, which, Reading::VerifiedFiles, MAX_SMALL_FILES_BYTES)?;
    let own_folder = &loaded.folder;
    let files = named_files(&loaded.metadata, own_folder);
    transfer_all(storage, &files, VERIFIED_FILES_AT_ONCE, |file| match file {
        // The load has verified these.
        NamedFile::Subtask(folder, _) if folder == own_folder => Ok(()),
        NamedFile::Subtask(base, subtask) => stream::verify_large(storage, base, subtask),
        NamedFile::Shared(path, file) => verify_shared(storage, path, file),
    })?;
    Ok(loaded)
}

/// Reads a checkpoint without its keyed state, unless that is small, and verifies the other parts of its files. Subtasks read
/// and verify the key groups that they own when they open, which is before any record flows.
pub fn load_by_key_group(
    storage: &dyn CheckpointStorage,
    which: CheckpointSelector<'_>,
) -> Result<Loaded, CheckpointError> {
    load_with(storage, which, Reading::VerifiedFrames, MAX_SMALL_FILES_BYTES)
}

/// Reads a checkpoint like [`load_by_key_group`], but reads nothing only to verify it.
pub fn load_index(
    storage: &dyn CheckpointStorage,
    which: CheckpointSelector<'_>,
) -> Result<Loaded, CheckpointError> {
    load_with(storage, which, Reading::Index, 0)
}

/// Reads a checkpoint like [`load_index`], without the manifests of files that have none of these key groups.
pub fn load_share(
    storage: &dyn CheckpointStorage,
    which: CheckpointSelector<'_>,
    groups: &SavedGroups,
) -> Result<Loaded, CheckpointError> {
    load_with(storage, which, Reading::Share(groups), 0)
}

/// The way in which a subtask's file is read. All but `Whole` leave keyed state and repeated broadcast state in the storage.
#[derive(Clone, Copy)]
enum Reading<'a> {
    Whole,
    /// Verifies every byte.
    VerifiedFiles,
    /// Verifies the bytes before and after the sections.
    VerifiedFrames,
    /// Trusts the index in the metadata.
    Index,
    /// Trusts the index, too, and skips the manifests of other key groups.
    Share(&'a SavedGroups),
}

impl Reading<'_> {
    fn read(
        self,
        storage: &dyn CheckpointStorage,
        folder: &str,
        subtask: &SubtaskFile,
        broadcasts: &Broadcasts<'_>,
    ) -> Result<TaskStateSnapshot, CheckpointError> {
        if subtask.embedded.is_some() {
            return read_snapshot(storage, folder, subtask);
        }

        match self {
            Reading::Whole => return read_snapshot(storage, folder, subtask),
            Reading::VerifiedFiles => stream::verify_large(storage, folder, subtask)?,
            Reading::VerifiedFrames => stream::verify_frame(storage, folder, subtask)?,
            Reading::Index | Reading::Share(_) => {}
        }

        stream::read_index_except(storage, folder, subtask, |uid, state| {
            broadcasts.is_repeated(uid, &state.name, subtask.index.subtask)
                || self.is_of_others(uid, state)
        })
    }

    fn is_of_others(self, uid: &str, state: &StateIndex) -> bool {
        let (Reading::Share(groups), DataIndex::Files { index, .. }) = (self, &state.data) else {
            return false;
        };
        // The manifest of a log has a few bytes, and tells how much memory its state needs.
        state.kind == StateKind::Keyed
            && !index.is_only_log()
            && groups.get(uid).is_some_and(|groups| !index.has_any(groups))
    }
}

/// The first subtask that has saved each broadcast state, by uid and name. A restore uses only its copy.
struct Broadcasts<'a>(HashMap<(&'a str, &'a str), u32>);

impl<'a> Broadcasts<'a> {
    fn of(metadata: &'a CheckpointMetadata) -> Self {
        let mut firsts = HashMap::new();
        for file in &metadata.subtasks {
            let states = stream::states_of(file);
            for (uid, state) in states.filter(|(_, state)| state.kind == StateKind::Broadcast) {
                let first = firsts.entry((uid, &*state.name)).or_insert(u32::MAX);
                *first = file.index.subtask.min(*first);
            }
        }
        Broadcasts(firsts)
    }

    fn is_repeated(&self, uid: &str, state: &str, subtask: u32) -> bool {
        self.0.get(&(uid, state)).is_some_and(|first| *first < subtask)
    }
}

/// Reads small files whole, up to `small_bytes` in all, and the others in the given way.
fn load_with(
    storage: &dyn CheckpointStorage,
    which: CheckpointSelector<'_>,
    reading: Reading<'_>,
    small_bytes: u64,
) -> Result<Loaded, CheckpointError> {
    let folder = which.folder();
    let metadata = read_metadata(storage, &folder)?;
    let broadcasts = Broadcasts::of(&metadata);

    let small = SMALL_FILE_BYTES.min(small_bytes / metadata.subtasks.len().max(1) as u64);
    let images = transfer_all(storage, &metadata.subtasks, usize::MAX, |subtask| {
        let reading = if subtask.file.length <= small { Reading::Whole } else { reading };
        let mut image = reading.read(storage, &folder, subtask, &broadcasts)?;
        if let Some(base) = &metadata.base {
            base.complete(storage, subtask, &mut image)?;
        }
        Ok::<_, CheckpointError>(image)
    })?;

    let mut operators = Vec::new();
    for mut image in images {
        // Paths of files start at the storage in a checkpoint, and at its folder in a savepoint.
        if metadata.kind != BarrierKind::Checkpoint {
            for state in image.operators.iter_mut().flat_map(|operator| &mut operator.states) {
                if let StateData::Stored(stored) = &mut state.data {
                    stored.start_at(&folder);
                }
            }
        }

        let number = image.subtask;
        operators.extend(image.operators.into_iter().map(|operator| (number, operator)));
    }

    let mut job =
        RestoredJob::new(metadata.id, operators).with_parameters(metadata.parameters.clone());
    job.base = metadata.base.as_ref().map(|base| base.id);
    Ok(Loaded { metadata, job, folder, other_storage: None })
}

/// The checkpoint or savepoint that a job resumes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Newest {
    /// A complete checkpoint.
    Checkpoint(CheckpointId),
    /// The savepoint that ended the job: see [`super::stopped`].
    Stopped(CheckpointId),
}

impl Newest {
    /// Returns the number of the checkpoint or savepoint.
    pub fn id(&self) -> CheckpointId {
        match self {
            Newest::Checkpoint(id) | Newest::Stopped(id) => *id,
        }
    }
}

/// Returns the newest complete checkpoint, or the savepoint that stopped the job if that is newer.
/// Other savepoints don't count: no sink has committed output because of them.
pub fn newest(storage: &dyn CheckpointStorage) -> Result<Option<Newest>, CheckpointError> {
    let checkpoint = list_checkpoints(storage)?.pop().map(Newest::Checkpoint);
    let stopped = stopped::recorded(storage)?.pop().map(Newest::Stopped);
    Ok(checkpoint.into_iter().chain(stopped).max_by_key(Newest::id))
}

/// Lists the complete checkpoints, oldest first, without savepoints.
fn list_checkpoints(storage: &dyn CheckpointStorage) -> Result<Vec<CheckpointId>, CheckpointError> {
    Ok(checkpoints(storage)?
        .into_iter()
        .filter(|listed| listed.complete && listed.kind == BarrierKind::Checkpoint)
        .map(|listed| listed.id)
        .collect())
}

/// Loads the checkpoint that a job resumes from. Fails if it is damaged: only a person may choose
/// an older one.
pub fn latest(storage: &dyn CheckpointStorage) -> Result<Loaded, CheckpointError> {
    latest_with(storage, &load)
}

/// A way to read a checkpoint, such as [`load`].
pub type Load<'a> =
    dyn Fn(&dyn CheckpointStorage, CheckpointSelector<'_>) -> Result<Loaded, CheckpointError> + 'a;

/// Loads the same checkpoint as [`latest`], in the given way.
pub fn latest_with(
    storage: &dyn CheckpointStorage,
    load: &Load<'_>,
) -> Result<Loaded, CheckpointError> {
    let Some(newest) = newest(storage)? else {
        return Err(CheckpointError::NoCheckpoint { location: storage.location("") });
    };

    // Updated on the way, so that an error names the folder that was tried last.
    let mut location = String::new();
    let loaded = match newest {
        Newest::Checkpoint(id) => {
            location = storage.location(&checkpoint_folder(id));
            load(storage, CheckpointSelector::Id(id))
        }
        Newest::Stopped(id) => stopped_at(storage, id, load, &mut location),
    };

    let older = list_checkpoints(storage)?.into_iter().rev().filter(|id| *id < newest.id());
    let others: Vec<String> = older.map(|id| storage.location(&checkpoint_folder(id))).collect();
    match loaded {
        Ok(loaded) => {
            let job = loaded.job.with_older(others.into_iter().next());
            Ok(Loaded { job, ..loaded })
        }
        Err(cause) => Err(CheckpointError::NewestUnusable {
            what: match newest {
                Newest::Checkpoint(_) => "checkpoint",
                Newest::Stopped(_) => "savepoint, with which the job was stopped",
            },
            newest: newest.id(),
            folder: location,
            cause: Box::new(cause),
            others,
        }),
    }
}

fn stopped_at(
    storage: &dyn CheckpointStorage,
    id: CheckpointId,
    load: &Load<'_>,
    location: &mut String,
) -> Result<Loaded, CheckpointError> {
    *location = storage.location(&stopped::path(id));
    let stopped = Stopped::read(storage, id)?;
    let located = stopped.savepoint(storage)?;

    let (storage, folder) = located.storage_and_folder();
    *location = storage.location(folder);
    let mut loaded = load(storage, CheckpointSelector::Folder(folder))?;

    // The user may have named the folder, so its name doesn't tell the number.
    if loaded.metadata.id == id {
        if let Located::InOther(storage, _) = &located {
            loaded.other_storage = Some(storage.clone());
        }
        return Ok(loaded);
    }

    let metadata = storage.location(&join(folder, METADATA));
    let reason = format!("it is that of checkpoint {}", loaded.metadata.id);
    Err(CheckpointError::damaged(&metadata, "the number", reason))
}

/// Reads the file of a subtask and compares it with its entry in the metadata.
pub fn read_snapshot(
    storage: &dyn CheckpointStorage,
    folder: &str,
    subtask: &SubtaskFile,
) -> Result<TaskStateSnapshot, CheckpointError> {
    if let Some(Embedded(bytes)) = &subtask.embedded {
        return decode_verified(&storage.location(&join(folder, METADATA)), bytes, subtask);
    }

    // Key groups of large files stay in the storage, because they may not fit into memory.
    if subtask.file.length > stream::READ_WHOLE {
        return stream::read_large(storage, folder, subtask);
    }

    let path = join(folder, &subtask.file.path);
    let bytes = storage.read(&path, subtask.file.length)?;
    decode_verified(&storage.location(&path), &bytes, subtask)
}

fn decode_verified(
    location: &str,
    bytes: &[u8],
    subtask: &SubtaskFile,
) -> Result<TaskStateSnapshot, CheckpointError> {
    let index = verify_bytes(location, bytes, subtask)?;
    file::image(location, bytes, index)
}

/// Checks that `bytes` are undamaged and belong to the file that the metadata names.
pub fn verify_bytes(
    location: &str,
    bytes: &[u8],
    subtask: &SubtaskFile,
) -> Result<SubtaskIndex, CheckpointError> {
    let damaged =
        |section: &str, reason: String| Err(CheckpointError::damaged(location, section, reason));

    let found = bytes.len() as u64;
    let expected = subtask.file.length;
    // The length comes first: its error tells more than that of a wrong checksum.
    if found != expected {
        let reason = format!("it has {found} bytes and had {expected} when it was written");
        return damaged("the whole file", reason);
    }

    let (checksum, index) = file::verify(location, bytes)?;
    if checksum != subtask.file.checksum || index != subtask.index {
        let reason = "it is intact and not the one that the metadata names: files were mixed up";
        return damaged("the whole file", reason.to_owned());
    }
    Ok(index)
}

#[cfg(test)]
mod tests;
