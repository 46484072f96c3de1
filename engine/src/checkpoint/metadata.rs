//! The metadata of a checkpoint: a small file that is published last and names all other files.
//!
//! ```text
//! tidegate-checkpoint 001 00000000000000002711
//! {"min_reader_version":1, ... }
//! checksum 2d06800538d394c2
//! ```
//!
//! The body is JSON for two reasons. People can read it in an emergency, with `sed
//! 1d` and any JSON tool. And a later version may add fields that this one skips, which a binary
//! encoding without names can't offer. The first line holds the format and the length of the body.
//! The last line holds the checksum of everything before it.

use super::barrier::{BarrierKind, CheckpointId};
use super::base::BaseCheckpoint;
use super::checksum::Checksum;
use super::embedded::Embedded;
use super::error::CheckpointError;
use super::index::SubtaskIndex;
use super::parameters::SavedParameters;
use super::storage::join;
use crate::hash::KEY_HASH_VERSION;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The newest format. A checkpoint is written in the oldest one that can describe it: 1 without shared files, 2
/// without a base, 3 if the base has none, and 4 without a log of changes and without embedded snapshots.
pub const FORMAT: u32 = 5;

const WITHOUT_LOG: u32 = 4;

const WITH_ONE_BASE: u32 = 3;

const WITHOUT_BASE: u32 = 2;

const WITHOUT_SHARED: u32 = 1;

const MAGIC: &str = "tidegate-checkpoint ";

/// One file of a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileRef {
    /// The path of the file. A subtask's file is relative to the checkpoint's folder. A shared file
    /// is relative to the folder of the job or savepoint.
    pub path: String,
    /// The number of bytes.
    pub length: u64,
    /// The checksum of the bytes.
    pub checksum: Checksum,
}

impl FileRef {
    /// Returns `true` for a file of a [log](super::log). It may have grown since: length and checksum describe its beginning.
    pub fn is_log(&self) -> bool {
        self.path.ends_with(super::log::SUFFIX)
    }
}

/// The file that a subtask wrote, and its index.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SubtaskFile {
    /// The file. If it is embedded, nothing is stored at its path.
    pub file: FileRef,
    /// The index at the end of the file.
    pub index: SubtaskIndex,
    /// The read position in each split of the subtask's source, as text. Only people read it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub positions: Vec<String>,
    /// The content of the file, if the metadata holds it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub embedded: Option<Embedded>,
}

impl SubtaskFile {
    /// Returns the path of the file, if its checkpoint is in `folder`; `None` if it is embedded.
    pub fn path_in(&self, folder: &str) -> Option<String> {
        self.embedded.is_none().then(|| join(folder, &self.file.path))
    }
}

/// The description of a checkpoint or savepoint, with the files that belong to it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CheckpointMetadata {
    /// The format of this file.
    pub format_version: u32,
    /// The oldest format whose readers understand this file.
    pub min_reader_version: u32,
    /// The version of Tidegate that wrote this file.
    pub tidegate_version: String,
    /// The job's name.
    pub job: String,
    /// The hash of the job's graph.
    pub graph_hash: String,
    /// The version of the hash that assigned keys to key groups.
    pub key_hash_version: u32,
    /// Identifies the exact program that took the checkpoint, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub program: Option<String>,
    /// The checkpoint's number.
    pub id: CheckpointId,
    /// The purpose of the checkpoint.
    pub kind: BarrierKind,
    /// The attempt that took the checkpoint.
    pub attempt: u32,
    /// The time at which the checkpoint was triggered.
    pub created: Timestamp,
    /// The file of each subtask.
    pub subtasks: Vec<SubtaskFile>,
    /// The shared files. Later checkpoints may refer to them too. A savepoint's shared files are in
    /// its own folder and belong to it alone.
    pub shared: Vec<FileRef>,
    /// The earlier checkpoint with the tables of which this one has only the changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base: Option<BaseCheckpoint>,
    /// The parameters of the operators by uid; `None` if an earlier version took the checkpoint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parameters: Option<BTreeMap<String, SavedParameters>>,
    /// The time to which event time was last set back. The same request has no second effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rewound_to: Option<Timestamp>,
}

impl CheckpointMetadata {
    /// Creates the metadata of a checkpoint, without files, for this version of Tidegate.
    pub fn new(id: CheckpointId, kind: BarrierKind, job: impl Into<String>) -> Self {
        CheckpointMetadata {
            format_version: WITHOUT_SHARED,
            min_reader_version: WITHOUT_SHARED,
            tidegate_version: env!("CARGO_PKG_VERSION").to_owned(),
            job: job.into(),
            graph_hash: String::new(),
            key_hash_version: KEY_HASH_VERSION,
            program: None,
            id,
            kind,
            attempt: 0,
            created: Timestamp(0),
            subtasks: Vec::new(),
            shared: Vec::new(),
            base: None,
            parameters: None,
            rewound_to: None,
        }
    }

    /// Iterates over the files of all subtasks, including those of the base.
    pub fn all_subtasks(&self) -> impl Iterator<Item = &SubtaskFile> {
        let base = self.base.iter().flat_map(|base| &base.subtasks);
        self.subtasks.iter().chain(base)
    }

    /// Iterates over the same files, each with its folder. `folder` is that of this checkpoint.
    pub fn subtasks_in(&self, folder: &str) -> impl Iterator<Item = (String, &SubtaskFile)> {
        let files = self.subtasks.iter().map(move |file| (folder.to_owned(), file));
        files.chain(self.base.iter().flat_map(BaseCheckpoint::files))
    }

    /// Returns `true` if the metadata holds the file of a subtask.
    pub fn has_embedded(&self) -> bool {
        self.all_subtasks().any(|subtask| subtask.embedded.is_some())
    }

    /// Collects the shared files from the indexes of all subtasks, and chooses the format.
    pub fn name_shared(&mut self) {
        // After a rescaling, several subtasks may name the same file, and a base may name the beginning of a log.
        let shared = self.all_subtasks().flat_map(|subtask| subtask.index.shared());
        let mut files: Vec<&FileRef> = shared.map(|shared| &shared.file).collect();
        files.sort_by_key(|file| (&file.path, Reverse(file.length)));
        files.dedup_by_key(|file| &file.path);
        self.shared = files.into_iter().cloned().collect();

        let format = match (&self.base, self.shared.is_empty()) {
            _ if self.has_embedded() || self.shared.iter().any(FileRef::is_log) => FORMAT,
            (Some(base), _) if base.has_base() => WITHOUT_LOG,
            (Some(_), _) => WITH_ONE_BASE,
            (None, false) => WITHOUT_BASE,
            (None, true) => WITHOUT_SHARED,
        };
        self.format_version = format;
        self.min_reader_version = format;
    }

    /// Returns the path of a shared file in the storage that holds `folder`.
    pub fn shared_path(&self, folder: &str, file: &FileRef) -> String {
        match self.kind {
            BarrierKind::Checkpoint => file.path.clone(),
            BarrierKind::Savepoint | BarrierKind::Stop => join(folder, &file.path),
        }
    }

    /// Returns the number of files, without the metadata and those that it holds.
    pub fn file_count(&self) -> usize {
        let stored = self.all_subtasks().filter(|subtask| subtask.embedded.is_none());
        stored.count() + self.shared.len()
    }

    /// Returns the total size of all files, embedded ones too, without the rest of the metadata.
    pub fn bytes(&self) -> u64 {
        let subtask_files = self.all_subtasks().map(|subtask| &subtask.file);
        subtask_files.chain(&self.shared).map(|file| file.length).sum()
    }

    /// Returns the content of the metadata file.
    pub fn encode(&self) -> Vec<u8> {
        let body = serde_json::to_vec(self).expect("it has no float, and keys are text");
        let mut bytes = header(self.format_version, body.len()).into_bytes();
        bytes.extend(body);
        bytes.extend(trailer(&bytes).into_bytes());
        bytes
    }

    /// Decodes a metadata file after its checksum is verified. `path` names the file in errors.
    pub fn decode(path: &str, bytes: &[u8]) -> Result<Self, CheckpointError> {
        let damaged =
            |section: &str, reason: &str| Err(CheckpointError::damaged(path, section, reason));
        if !bytes.starts_with(MAGIC.as_bytes()) {
            return damaged("the first line", "it is not that of a checkpoint");
        }

        // The first and the last line have a fixed width, whatever numbers they hold.
        let header_bytes = header(0, 0).len();
        let trailer_bytes = trailer(&[]).len();
        if bytes.len() < header_bytes + trailer_bytes {
            return damaged("the whole file", "it is cut off");
        }

        let (content, last) = bytes.split_at(bytes.len() - trailer_bytes);
        if trailer(content).as_bytes() != last {
            let found = content.len().checked_sub(header_bytes);
            let promised = promised_length(content);
            let reason = match (promised, found) {
                (Some(promised), Some(found)) if promised > found as u64 => "it is cut off",
                _ => "its checksum is wrong",
            };
            return damaged("the whole file", reason);
        }

        let body = &content[header_bytes..];
        // The version first: later formats may have changed every other field.
        let version: Version = parse(path, body)?;
        if version.min_reader_version > FORMAT {
            return Err(CheckpointError::TooNew {
                path: path.to_owned(),
                found: version.min_reader_version,
                supported: FORMAT,
                writer: version.tidegate_version,
            });
        }

        let metadata: CheckpointMetadata = parse(path, body)?;
        metadata.check(path)?;
        Ok(metadata)
    }

    /// Checks what a valid checksum does not guarantee.
    fn check(&self, path: &str) -> Result<(), CheckpointError> {
        if self.key_hash_version != KEY_HASH_VERSION {
            return Err(CheckpointError::OtherHash {
                path: path.to_owned(),
                found: self.key_hash_version,
                supported: KEY_HASH_VERSION,
            });
        }

        let mut paths = BTreeSet::new();
        for (subtask, file) in self.all_subtasks().map(|s| (s.index.subtask, &s.file)) {
            check_path(&file.path)?;
            if !paths.insert(&file.path) {
                let reason = format!("subtask {subtask} shares '{}' with another", file.path);
                return Err(CheckpointError::damaged(path, "the files", reason));
            }
        }

        let named: BTreeSet<_> = self.shared.iter().map(|file| &file.path).collect();
        for file in self.all_subtasks().flat_map(|subtask| subtask.index.shared()) {
            if !named.contains(&file.file.path) {
                let reason = format!("'{}' is not named", file.file.path);
                return Err(CheckpointError::damaged(path, "the shared files", reason));
            }
        }

        self.shared.iter().try_for_each(|file| check_path(&file.path))
    }
}

/// The fields that every format has.
#[derive(Deserialize)]
struct Version {
    min_reader_version: u32,
    tidegate_version: String,
}

fn parse<'de, T: Deserialize<'de>>(path: &str, body: &'de [u8]) -> Result<T, CheckpointError> {
    serde_json::from_slice(body).map_err(|error| CheckpointError::damaged(path, "the body", error))
}

fn header(format: u32, length: usize) -> String {
    format!("{MAGIC}{format:03} {length:020}\n")
}

fn promised_length(content: &[u8]) -> Option<u64> {
    let line = content.split(|byte| *byte == b'\n').next()?;
    let text = std::str::from_utf8(line).ok()?;
    text.rsplit(' ').next()?.parse().ok()
}

fn trailer(content: &[u8]) -> String {
    format!("\nchecksum {}\n", Checksum::of(content))
}

/// Checks that a path stays below its folder, on every system and in every store.
pub(super) fn check_path(path: &str) -> Result<(), CheckpointError> {
    let bad = |reason| Err(CheckpointError::BadPath { path: path.to_owned(), reason });
    if path.len() > 1024 {
        return bad("it is longer than 1024 bytes");
    }
    if path.contains(|c: char| c.is_control() || matches!(c, '\\' | ':')) {
        return bad("it has a control character, a backslash or a colon");
    }
    if path.split('/').any(|segment| matches!(segment, "" | "." | "..")) {
        return bad("it is absolute, or has an empty part, '.' or '..'");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkpoint::{Barrier, Timing};

    fn metadata() -> CheckpointMetadata {
        let mut metadata = CheckpointMetadata::new(CheckpointId(7), BarrierKind::Savepoint, "job");
        metadata.graph_hash = "5f".to_owned();
        metadata.created = Timestamp(1_700_000_000_000);
        metadata.subtasks.push(SubtaskFile {
            file: FileRef { path: "a".to_owned(), length: 1 << 60, checksum: Checksum(u64::MAX) },
            index: SubtaskIndex {
                barrier: Barrier::checkpoint(7),
                task: 0,
                subtask: 0,
                timing: Timing::default(),
                operators: Vec::new(),
            },
            positions: vec!["flights.csv: line 7".to_owned()],
            embedded: None,
        });
        metadata
    }

    fn error(bytes: &[u8]) -> String {
        let decoded = CheckpointMetadata::decode("chk-7/_metadata", bytes);
        decoded.expect_err("not to be read").to_string()
    }

    /// Encodes the metadata with a changed body and a matching checksum.
    fn with_body(change: impl FnOnce(String) -> String) -> Vec<u8> {
        let body = change(serde_json::to_string(&metadata()).expect("serializes"));
        let mut bytes = header(FORMAT, body.len()).into_bytes();
        bytes.extend(body.bytes());
        bytes.extend(trailer(&bytes).into_bytes());
        bytes
    }

    #[test]
    fn metadata_is_decoded_as_it_was_encoded() {
        let bytes = metadata().encode();
        assert_eq!(CheckpointMetadata::decode("f", &bytes).expect("undamaged"), metadata());
    }

    #[test]
    fn every_changed_byte_and_every_other_length_is_detected() {
        let good = metadata().encode();
        for at in 0..good.len() {
            for change in 1..=255 {
                let mut bytes = good.clone();
                bytes[at] ^= change;
                let decoded = CheckpointMetadata::decode("f", &bytes);
                assert!(decoded.is_err(), "byte {at} xor {change:#x}");
            }
        }
        for length in 0..good.len() {
            assert!(CheckpointMetadata::decode("f", &good[..length]).is_err());
        }
        assert!(error(&good[..good.len() - 40]).contains("it is cut off"));
        assert!(error(&[&good[..], b"\n"].concat()).contains("its checksum is wrong"));
    }

    #[test]
    fn fields_of_a_later_version_are_skipped() {
        let bytes = with_body(|body| body.replacen('{', "{\"mood\":[1,{}],", 1));
        assert_eq!(CheckpointMetadata::decode("f", &bytes).expect("readable"), metadata());
    }

    #[test]
    fn a_format_that_needs_a_later_reader_is_rejected() {
        let bytes = with_body(|_| {
            "{\"min_reader_version\":9,\"tidegate_version\":\"3.1.0\",\"job\":{}}".to_owned()
        });
        let found = error(&bytes);
        assert!(found.contains("format 9") && found.contains("(3.1.0)"), "{found}");
    }

    #[test]
    fn another_version_of_the_key_hash_is_rejected() {
        let bytes = with_body(|b| b.replace("\"key_hash_version\":1", "\"key_hash_version\":2"));
        assert!(error(&bytes).contains("keys were hashed by version 2"));
    }

    #[test]
    fn a_path_outside_of_the_folder_is_rejected() {
        for path in ["../b", "/etc/passwd", "a/../../b", "", "a//b", "C:x", "a\\\\b", "a\\u0000"] {
            let bytes = with_body(|b| b.replace("\"path\":\"a\"", &format!("\"path\":\"{path}\"")));
            assert!(error(&bytes).contains("can't be the path"), "{path}");
        }
    }
}
