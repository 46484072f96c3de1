//! Reads the file that holds a subtask's snapshot, and verifies every byte. `writer.rs` writes the file.
//!
//! ```text
//! magic                8 bytes  "TIDESTAT"
//! format               4 bytes  1, or 2 where a state is in shared files
//! section, section ...          the key groups and element lists, without gaps
//! index                         a SubtaskIndex: where the sections lie, with a checksum of each
//! length of the index  8 bytes
//! checksum of the index 8 bytes
//! checksum of all bytes before it  8 bytes
//! end                  8 bytes  "TATSEDIT"
//! ```
//!
//! Numbers are little-endian. The sections fill the space before the index without a gap, so every byte belongs to
//! something that is checked. No length is used before the file is known to have that many bytes.

use super::checksum::Checksum;
use super::codec;
use super::error::CheckpointError;
use super::incremental::IncrementalSnapshot;
use super::index::{DataIndex, Section, StateIndex, SubtaskIndex};
use super::snapshot::{KeyGroupSnapshot, StateData, TaskStateSnapshot};
use super::storage::CheckpointStorage;

/// The newest format. Files are still written in format 1 if no state is in shared files.
pub const FORMAT: u32 = 2;
pub(super) const WITHOUT_SHARED: u32 = 1;
pub(super) const MAGIC: [u8; 8] = *b"TIDESTAT";
pub(super) const END: [u8; 8] = *b"TATSEDIT";
pub(super) const HEADER: usize = 12;
const TRAILER: usize = 32;
/// The size of the file's checksum and the end marker.
pub(super) const END_BYTES: usize = 16;

/// The index of a file and everything after it.
pub(super) struct Trailer {
    pub index: SubtaskIndex,
    /// The encoded index and everything after it.
    pub bytes: Vec<u8>,
    /// The checksum of all bytes before it.
    pub checksum: Checksum,
}

/// Reads the end of a file that had `length` bytes when it was written.
pub(super) fn read_trailer(
    storage: &dyn CheckpointStorage,
    path: &str,
    length: u64,
) -> Result<Trailer, CheckpointError> {
    let location = storage.location(path);
    let damaged =
        |section: &str, reason: String| Err(CheckpointError::damaged(&location, section, reason));

    // One byte after the end shows if the file has grown.
    let last =
        storage.read_range(path, length.saturating_sub(TRAILER as u64), TRAILER as u64 + 1)?;
    if last.len() != TRAILER {
        return damaged("the whole file", format!("it had {length} bytes when it was written"));
    }
    if last[24..] != END {
        return damaged("the end", "it is cut off, or overwritten".to_owned());
    }

    let index_length = read_u64(&last[..8]);
    // The length is not verified yet. It may be any number, and the sum must not overflow.
    let others = index_length.saturating_add((TRAILER + HEADER) as u64);
    let Some(sections) = length.checked_sub(others) else {
        let reason = format!("it claims {index_length} bytes, more than the file has");
        return damaged("the index", reason);
    };

    let mut bytes = storage.read_range(path, sections + HEADER as u64, index_length)?;
    check(&location, "the index", &bytes, Checksum(read_u64(&last[8..16])))?;
    let index = codec::decode(&bytes)
        .map_err(|error| CheckpointError::damaged(&location, "the index", error))?;

    bytes.extend(&last);
    Ok(Trailer { index, bytes, checksum: Checksum(read_u64(&last[16..24])) })
}

/// Returns `true` for the first bytes of a file in a format that this version reads.
pub(super) fn is_known_header(header: &[u8]) -> bool {
    let format = header.strip_prefix(&MAGIC).and_then(|format| format.try_into().ok());
    format.is_some_and(|format| (WITHOUT_SHARED..=FORMAT).contains(&u32::from_le_bytes(format)))
}

/// Decodes the section of a state that is not divided into key groups.
pub(super) fn read_other(
    location: &str,
    bytes: &[u8],
    data: &DataIndex,
) -> Result<StateData, CheckpointError> {
    match data {
        // `read_index` leaves key groups in the storage and never asks for them here.
        DataIndex::Groups(_) => Ok(StateData::Groups(Vec::new())),
        DataIndex::Elements { count, .. } => {
            split_elements(bytes, *count).map(StateData::Elements).ok_or_else(|| {
                let reason = format!("its lengths don't add up to {count} elements");
                CheckpointError::damaged(location, "a list of elements", reason)
            })
        }
        DataIndex::Files { index, .. } => Ok(StateData::Files(IncrementalSnapshot {
            index: index.clone(),
            manifest: bytes.to_vec(),
            ..IncrementalSnapshot::default()
        })),
    }
}

/// Decodes and verifies the snapshot in a file. `path` names the file in errors.
pub fn decode(path: &str, bytes: &[u8]) -> Result<TaskStateSnapshot, CheckpointError> {
    let (_, index) = verify(path, bytes)?;
    image(path, bytes, index)
}

/// Decodes the snapshot in a file, given the index that [`verify`] returned.
pub(super) fn image(
    path: &str,
    bytes: &[u8],
    index: SubtaskIndex,
) -> Result<TaskStateSnapshot, CheckpointError> {
    index.into_image(|operator, state| read_state(path, bytes, operator, state))
}

/// Checks every byte of a file. Returns its checksum and its index.
pub fn verify(path: &str, bytes: &[u8]) -> Result<(Checksum, SubtaskIndex), CheckpointError> {
    let damaged =
        |section: &str, reason: String| Err(CheckpointError::damaged(path, section, reason));

    if bytes.len() < HEADER + TRAILER {
        let reason = format!("{} bytes are fewer than the smallest one has", bytes.len());
        return damaged("the whole file", reason);
    }
    if bytes[..8] != MAGIC {
        return damaged("the beginning", "it is not that of a file of state".to_owned());
    }
    let (body, trailer) = bytes.split_at(bytes.len() - TRAILER);
    if trailer[24..] != END {
        return damaged("the end", "it is cut off, or overwritten".to_owned());
    }

    let stored = Checksum(read_u64(&trailer[16..24]));
    let found = Checksum::of(&bytes[..bytes.len() - END_BYTES]);
    let format = u32::from_le_bytes([bytes[8], bytes[9], bytes[10], bytes[11]]);
    // A wrong checksum means that the format number itself may be damaged.
    if !(WITHOUT_SHARED..=FORMAT).contains(&format) && stored == found {
        return Err(CheckpointError::TooNew {
            path: path.to_owned(),
            found: format,
            supported: FORMAT,
            writer: String::new(),
        });
    }

    let length = read_u64(&trailer[..8]);
    if length > (body.len() - HEADER) as u64 {
        let reason = format!("it claims {length} bytes, more than the file has");
        return damaged("the index", reason);
    }
    let (sections, index) = body.split_at(body.len() - length as usize);
    let expected = Checksum(read_u64(&trailer[8..16]));
    check(path, "the index", index, expected)?;
    let index: SubtaskIndex =
        codec::decode(index).map_err(|error| CheckpointError::damaged(path, "the index", error))?;

    // The sections are checked before the whole file, so that an error names the damaged one.
    check_sections(path, sections, &index)?;
    // All sections and the index are intact, so only the header or the trailer can be damaged.
    check(path, "its beginning or end", &bytes[..bytes.len() - END_BYTES], stored)?;
    Ok((stored, index))
}

fn read_u64(bytes: &[u8]) -> u64 {
    let mut word = [0; 8];
    word.copy_from_slice(bytes);
    u64::from_le_bytes(word)
}

fn check(
    path: &str,
    section: &str,
    bytes: &[u8],
    expected: Checksum,
) -> Result<(), CheckpointError> {
    let found = Checksum::of(bytes);
    if found == expected {
        return Ok(());
    }

    let reason = format!("its checksum is {found} and was {expected} when it was written");
    Err(CheckpointError::damaged(path, section, reason))
}

fn group_name(operator: &str, state: &StateIndex, group: u32) -> String {
    format!("{}, key group {group}", state_name(operator, state))
}

fn state_name(operator: &str, state: &StateIndex) -> String {
    format!("operator '{operator}', state '{}'", state.name)
}

/// Checks the sections. `bytes` is the file before its index, and the sections must fill it without a gap.
fn check_sections(path: &str, bytes: &[u8], index: &SubtaskIndex) -> Result<(), CheckpointError> {
    let mut end = HEADER as u64;
    let mut check_next = |name: String, section: &Section| {
        // A valid checksum doesn't make the index right, so its offsets may still be any numbers.
        let after = end
            .checked_add(section.length)
            .filter(|after| section.offset == end && *after <= bytes.len() as u64);
        let Some(after) = after else {
            let reason = "the index puts it where it can't be";
            return Err(CheckpointError::damaged(path, &name, reason));
        };

        check(path, &name, &bytes[end as usize..after as usize], section.checksum)?;
        end = after;
        Ok(())
    };

    for operator in &index.operators {
        for state in &operator.states {
            match &state.data {
                DataIndex::Groups(groups) => {
                    for group in groups {
                        check_next(group_name(&operator.uid, state, group.group), &group.section)?;
                    }
                }
                DataIndex::Elements { section, .. } | DataIndex::Files { section, .. } => {
                    check_next(state_name(&operator.uid, state), section)?;
                }
            }
        }
    }

    if end == bytes.len() as u64 {
        return Ok(());
    }
    let reason = format!("{} bytes belong to no section", bytes.len() as u64 - end);
    Err(CheckpointError::damaged(path, "the index", reason))
}

/// Decodes the content of a state whose sections have been checked.
fn read_state(
    path: &str,
    bytes: &[u8],
    operator: &str,
    state: &StateIndex,
) -> Result<StateData, CheckpointError> {
    let slice = |s: &Section| &bytes[s.offset as usize..(s.offset + s.length) as usize];
    match &state.data {
        DataIndex::Groups(groups) => {
            let images = groups.iter().map(|group| KeyGroupSnapshot {
                group: group.group,
                entries: group.entries,
                bytes: slice(&group.section).to_vec().into(),
            });
            Ok(StateData::Groups(images.collect()))
        }
        DataIndex::Elements { count, section } => {
            split_elements(slice(section), *count).map(StateData::Elements).ok_or_else(|| {
                let reason = format!("its lengths don't add up to {count} elements");
                CheckpointError::damaged(path, &state_name(operator, state), reason)
            })
        }
        DataIndex::Files { index, section } => Ok(StateData::Files(IncrementalSnapshot {
            index: index.clone(),
            manifest: slice(section).to_vec(),
            ..IncrementalSnapshot::default()
        })),
    }
}

fn split_elements(mut bytes: &[u8], count: u64) -> Option<Vec<Vec<u8>>> {
    // No capacity for `count` elements: a wrong count would allocate without bound.
    let mut all = Vec::new();
    while !bytes.is_empty() {
        let (length, rest) = bytes.split_at_checked(8)?;
        let length = usize::try_from(read_u64(length)).ok()?;
        let (element, rest) = rest.split_at_checked(length)?;
        all.push(element.to_vec());
        bytes = rest;
    }
    (all.len() as u64 == count).then_some(all)
}

#[cfg(test)]
mod tests;
