//! Small snapshots that travel with their acknowledgements and are stored inside the metadata.
//!
//! At a short interval, creating, syncing and deleting a file for each subtask costs more than saving the changes does.

use super::metadata::{FileRef, SubtaskFile};
use super::snapshot::{StateData, TaskStateSnapshot};
use super::storage::{CheckpointStorage, METADATA};
use super::writer::encode_snapshot;
use base64::prelude::{BASE64_STANDARD, Engine};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The checkpoint interval from which each subtask writes its own file. Results hardly wait longer for that.
const MIN_INTERVAL_FOR_FILES: Duration = Duration::from_millis(100);

/// The size of the largest snapshot that is embedded.
const MAX_BYTES: u64 = 64 << 10;

/// The most bytes that the subtasks embed in one checkpoint. The master passes them on, and each reader of the metadata gets them.
const MAX_TOTAL_BYTES: u64 = 512 << 10;

/// The bytes that a subtask's file would have. JSON holds them in Base64.
#[derive(Clone, PartialEq, Eq)]
pub struct Embedded(pub(super) Arc<[u8]>);

impl fmt::Debug for Embedded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl Serialize for Embedded {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&BASE64_STANDARD.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Embedded {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let bytes = BASE64_STANDARD.decode(text).map_err(de::Error::custom)?;
        Ok(Embedded(bytes.into()))
    }
}

/// Returns the size up to which a job with this checkpoint interval and so many subtasks embeds a snapshot.
pub fn max_embedded_bytes(interval: Duration, subtasks: u64) -> u64 {
    if interval >= MIN_INTERVAL_FOR_FILES {
        return 0;
    }
    MAX_BYTES.min(MAX_TOTAL_BYTES / subtasks.max(1))
}

/// Encodes a snapshot of at most `max_bytes` for the metadata. Returns `None` if it must be written to its own file.
pub fn embed_snapshot(
    storage: &dyn CheckpointStorage,
    image: &TaskStateSnapshot,
    max_bytes: u64,
) -> Option<SubtaskFile> {
    // A later run must see that this checkpoint has begun, to abort it and to skip its number. So one file precedes the metadata.
    let is_first_subtask = (image.task, image.subtask) == (0, 0);
    if is_first_subtask || state_bytes(image)? >= max_bytes {
        return None;
    }

    let mut bytes = Vec::new();
    let mut put = |chunk: &[u8]| {
        bytes.extend_from_slice(chunk);
        Ok(())
    };
    // The attempt to write a file fails in the same way, and reports the cause.
    let (length, checksum, index) = encode_snapshot(METADATA, image, &mut put).ok()?;

    (length <= max_bytes).then(|| SubtaskFile {
        file: FileRef { path: storage.fresh_name(), length, checksum },
        index,
        positions: image.positions.clone(),
        embedded: Some(Embedded(bytes.into())),
    })
}

/// Returns the bytes that the states take in a snapshot's file; `None` if a state can be read only once.
fn state_bytes(image: &TaskStateSnapshot) -> Option<u64> {
    let states = image.operators.iter().flat_map(|operator| &operator.states);
    let sizes = states.map(|state| match &state.data {
        StateData::Streamed(_) => None,
        StateData::Files(files) => Some(files.manifest.len() as u64),
        data => Some(data.bytes()),
    });
    sizes.sum()
}

#[cfg(test)]
mod tests;
