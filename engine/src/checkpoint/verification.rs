//! Compares the files of a checkpoint with its metadata while their bytes pass, as in a copy to another storage.

use super::checksum::{Checksum, Running};
use super::file::{END, END_BYTES};
use super::metadata::{CheckpointMetadata, FileRef, SubtaskFile};
use super::storage::join;

/// A file of a checkpoint, as its metadata describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpectedFile {
    /// The path in the storage that holds the checkpoint's folder.
    pub path: String,
    /// The number of bytes.
    pub length: u64,
    checksum: Checksum,
    /// `true` for a subtask's file. It ends with its own checksum and a marker, which the checksum doesn't cover.
    has_end: bool,
    /// `true` for the file of a log. It may be longer in the storage, and shorter in an earlier checkpoint.
    pub grows: bool,
}

/// Returns the request for a file from `offset` on. No path has a colon.
pub fn request_from(path: &str, offset: u64) -> String {
    if offset == 0 { path.to_owned() } else { format!("{path}:{offset}") }
}

/// Returns the path and the offset of a [request](request_from).
pub fn parse_request(request: &str) -> (&str, u64) {
    let parsed =
        request.split_once(':').and_then(|(path, offset)| Some((path, offset.parse().ok()?)));
    parsed.unwrap_or((request, 0))
}

/// A file that the metadata of a checkpoint names.
pub enum NamedFile<'a> {
    /// The file of a subtask, with its folder: that of the checkpoint, or of its base.
    Subtask(String, &'a SubtaskFile),
    /// A shared file, with its path.
    Shared(String, &'a FileRef),
}

/// Returns all files of the checkpoint in `folder`, without its metadata and the files that are embedded in that.
pub fn named_files<'a>(metadata: &'a CheckpointMetadata, folder: &str) -> Vec<NamedFile<'a>> {
    let of_subtasks = metadata.subtasks_in(folder).filter(|(_, file)| file.embedded.is_none());
    let of_subtasks = of_subtasks.map(|(folder, file)| NamedFile::Subtask(folder, file));
    let shared = metadata.shared.iter();
    let shared = shared.map(|file| NamedFile::Shared(metadata.shared_path(folder, file), file));
    of_subtasks.chain(shared).collect()
}

/// Returns the same files, for a comparison of their bytes.
pub fn expected_files(metadata: &CheckpointMetadata, folder: &str) -> Vec<ExpectedFile> {
    let expected = |named| {
        let (path, file, has_end) = match named {
            NamedFile::Subtask(folder, SubtaskFile { file, .. }) => {
                (join(&folder, &file.path), file, true)
            }
            NamedFile::Shared(path, file) => (path, file, false),
        };
        let FileRef { length, checksum, .. } = *file;
        ExpectedFile { path, length, checksum, has_end, grows: file.is_log() }
    };
    named_files(metadata, folder).into_iter().map(expected).collect()
}

/// The bytes of a file that were compared, from which the comparison continues after the file has grown.
#[derive(Clone)]
pub struct VerifiedBytes {
    checksum: Running,
    /// The number of bytes.
    pub length: u64,
}

impl Default for VerifiedBytes {
    fn default() -> Self {
        VerifiedBytes { checksum: Checksum::begin(), length: 0 }
    }
}

/// The comparison of a file's bytes, which arrive in chunks.
pub struct FileVerifier<'a> {
    file: &'a ExpectedFile,
    checksum: Running,
    length: u64,
    /// The first bytes after those that the checksum covers.
    end: Vec<u8>,
}

impl<'a> FileVerifier<'a> {
    /// Starts the comparison with the first byte.
    pub fn new(file: &'a ExpectedFile) -> Self {
        FileVerifier::after(file, VerifiedBytes::default())
    }

    /// Starts the comparison after bytes that an earlier one has seen.
    pub fn after(
        file: &'a ExpectedFile,
        VerifiedBytes { checksum, length }: VerifiedBytes,
    ) -> Self {
        FileVerifier { file, checksum, length, end: Vec::new() }
    }

    /// Ends the comparison. Returns `None` unless the file is intact.
    pub fn finish(self) -> Option<VerifiedBytes> {
        self.is_intact().then_some(VerifiedBytes { checksum: self.checksum, length: self.length })
    }

    /// Adds the next chunk.
    pub fn update(&mut self, chunk: &[u8]) {
        let end_bytes = if self.file.has_end { END_BYTES } else { 0 };
        let covered = self.file.length.saturating_sub(end_bytes as u64);
        let left = covered.saturating_sub(self.length).min(chunk.len() as u64);
        let (covered, end) = chunk.split_at(left as usize);

        self.checksum.update(covered);
        self.end.extend(end.iter().take(end_bytes - self.end.len()));
        self.length += chunk.len() as u64;
    }

    /// Returns `true` if the chunks so far are the whole file, byte for byte.
    pub fn is_intact(&self) -> bool {
        let file = self.file;
        let has_right_end =
            !file.has_end || self.end == [file.checksum.0.to_le_bytes(), END].concat();
        self.length == file.length
            && Checksum::end(&self.checksum) == file.checksum
            && has_right_end
    }
}
