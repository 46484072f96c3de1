//! Stores the pieces of a log in their order, whichever checkpoints they were made for.
//!
//! A snapshot has all pieces that are not stored yet. So an aborted checkpoint passes its changes on, and of two concurrent
//! ones, the faster one writes for both.

use super::SUFFIX;
use super::piece::{PieceBuilder, PieceContent};
use crate::checkpoint::barrier::CheckpointId;
use crate::checkpoint::checksum::{Checksum, Running};
use crate::checkpoint::error::CheckpointError;
use crate::checkpoint::incremental::{IncrementalSnapshot, SharedFile};
use crate::checkpoint::metadata::FileRef;
use crate::checkpoint::progress;
use crate::checkpoint::snapshot::{StateData, TaskStateSnapshot};
use crate::checkpoint::storage::{CheckpointStorage, Put, shared_path};
use crate::error::Result;
use crate::sync::Mutex;
use std::fmt;
use std::sync::{Arc, OnceLock};

/// The end of a file, once its first piece has a place.
struct FileEnd {
    shared: SharedFile,
    hash: Running,
}

impl FileEnd {
    fn new(storage: &dyn CheckpointStorage, since: CheckpointId) -> Self {
        let path = shared_path(storage, since) + SUFFIX;
        let file = FileRef { path, length: 0, checksum: Checksum::default() };
        FileEnd { shared: SharedFile { name: String::new(), since, file }, hash: Checksum::begin() }
    }
}

/// The offset of a piece, and its file as it is with that piece.
struct Location {
    offset: u64,
    shared: SharedFile,
}

#[derive(Default)]
struct Piece {
    file: Arc<Mutex<Option<FileEnd>>>,
    content: Mutex<PieceContent>,
    location: OnceLock<Location>,
    /// A failed write is never repeated: after a failed sync, a second one may succeed although the bytes are lost.
    outcome: OnceLock<Result<(), CheckpointError>>,
}

impl Piece {
    fn shares_file_with(self: &Arc<Self>, other: &Arc<Self>) -> bool {
        Arc::ptr_eq(&self.file, &other.file)
    }

    /// Puts the piece at the end of its file, without writing it. All earlier pieces must have their locations.
    fn locate(&self, storage: &dyn CheckpointStorage, id: CheckpointId) -> &Location {
        self.location.get_or_init(|| {
            let mut end = self.file.lock();
            let FileEnd { shared, hash } = end.get_or_insert_with(|| FileEnd::new(storage, id));
            let offset = shared.file.length;

            let mut content = self.content.lock();
            content.place(&shared.file.path, offset);
            for chunk in content.chunks() {
                hash.update(chunk);
                shared.file.length += chunk.len() as u64;
            }
            shared.file.checksum = Checksum::end(hash);
            Location { offset, shared: shared.clone() }
        })
    }

    /// Stores the piece unless that has happened. Returns the bytes that this call has written.
    fn store(&self, storage: &dyn CheckpointStorage) -> Result<u64, CheckpointError> {
        let mut written = 0;
        let outcome = self.outcome.get_or_init(|| {
            let Location { offset, shared } = self.location.get().expect("its file was named");
            let content = std::mem::take(&mut *self.content.lock());
            let mut make = |put: &mut Put<'_>| {
                content.chunks().inspect(|_| progress::step_done()).try_for_each(put)
            };

            written = shared.file.length - offset;
            match offset {
                0 => storage.write_stream(&shared.file.path, &mut make),
                _ => storage.append(&shared.file.path, *offset, &mut make),
            }
        });
        outcome.clone().map(|()| written)
    }
}

/// A log as it is at one checkpoint: the last piece of each file, and all pieces that may not be stored yet.
#[derive(Clone, Default)]
pub struct LogSnapshot(Vec<Arc<Piece>>);

impl LogSnapshot {
    /// Stores the pieces that the storage lacks, and returns their bytes. The checkpoint may only be acknowledged afterwards.
    pub fn store(&self, storage: &dyn CheckpointStorage) -> Result<u64, CheckpointError> {
        self.0.iter().map(|piece| piece.store(storage)).sum()
    }

    fn is_stored(&self) -> bool {
        self.0.iter().all(|piece| matches!(piece.outcome.get(), Some(Ok(()))))
    }

    fn name_files(&self, storage: &dyn CheckpointStorage, id: CheckpointId) -> Vec<SharedFile> {
        let mut files = Vec::new();
        for pieces in self.0.chunk_by(Piece::shares_file_with) {
            let mut end = None;
            for piece in pieces {
                end = Some(&piece.locate(storage, id).shared);
            }
            files.extend(end.cloned());
        }
        files
    }
}

impl fmt::Debug for LogSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} pieces", self.0.len())
    }
}

impl PartialEq for LogSnapshot {
    fn eq(&self, other: &Self) -> bool {
        self.0.iter().map(Arc::as_ptr).eq(other.0.iter().map(Arc::as_ptr))
    }
}

impl Eq for LogSnapshot {}

/// Makes a snapshot name the files of its logs, and writes nothing. Returns the logs that must still be stored, which may
/// happen while the snapshot's own file is written.
pub fn name_log_files(
    storage: &dyn CheckpointStorage,
    image: &mut TaskStateSnapshot,
) -> Vec<LogSnapshot> {
    let mut unstored = Vec::new();
    for state in image.operators.iter_mut().flat_map(|operator| &mut operator.states) {
        if let StateData::Files(files) = &mut state.data {
            let log = std::mem::take(&mut files.log);
            files.index.files.extend(log.name_files(storage, image.barrier.id));
            unstored.push(log);
        }
    }

    unstored.retain(|log| !log.is_stored());
    unstored
}

/// The operator's side of a log. It never waits for the storage.
#[derive(Debug, Default)]
pub(super) struct LogWriter {
    pieces: LogSnapshot,
    /// The first and the last key group of all pieces.
    groups: Option<(u32, u32)>,
}

impl LogWriter {
    /// Adds a piece as the first one of a new file.
    pub fn push_to_new_file(&mut self, piece: PieceBuilder) -> Result {
        self.push_to(Arc::default(), piece)
    }

    /// Adds a piece to the newest file.
    pub fn push(&mut self, piece: PieceBuilder) -> Result {
        let file = self.pieces.0.last().map(|last| last.file.clone()).unwrap_or_default();
        self.push_to(file, piece)
    }

    fn push_to(&mut self, file: Arc<Mutex<Option<FileEnd>>>, piece: PieceBuilder) -> Result {
        let content = piece.finish()?;
        self.groups = join_spans(self.groups, content.group_span());
        let piece = Arc::new(Piece { file, content: Mutex::new(content), ..Piece::default() });

        self.pieces.0.retain(|earlier| {
            !earlier.shares_file_with(&piece) || !matches!(earlier.outcome.get(), Some(Ok(())))
        });
        self.pieces.0.push(piece);
        Ok(())
    }

    pub fn drop_oldest_file(&mut self) {
        let oldest = self.pieces.0.chunk_by(Piece::shares_file_with).next().map_or(0, <[_]>::len);
        self.pieces.0.drain(..oldest);
    }

    /// Makes all later snapshots of this log fail.
    pub fn fail(&mut self, error: CheckpointError) {
        self.pieces.0.push(Arc::new(Piece { outcome: Err(error).into(), ..Piece::default() }));
    }

    /// Returns `true` if a piece could not be stored, so that the log must begin again.
    pub fn has_failed(&self) -> bool {
        self.pieces.0.iter().any(|piece| matches!(piece.outcome.get(), Some(Err(_))))
    }

    /// Adds the log as it is now to the snapshot of its state.
    pub fn add_to(&self, mut image: IncrementalSnapshot) -> IncrementalSnapshot {
        image.index.groups = join_spans(image.index.groups, self.groups);
        image.log = self.pieces.clone();
        image
    }
}

fn join_spans(one: Option<(u32, u32)>, other: Option<(u32, u32)>) -> Option<(u32, u32)> {
    one.into_iter().chain(other).reduce(|one, other| (one.0.min(other.0), one.1.max(other.1)))
}
