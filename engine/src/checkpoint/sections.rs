//! Reads sections of a stored file, and verifies each by its own checksum.

use super::checksum::Checksum;
use super::error::CheckpointError;
use super::index::Section;
use super::storage::CheckpointStorage;
use std::ops::Range;

/// The most bytes of one request, unless a single section is larger. They are in memory at the same time.
const MAX_REQUEST_BYTES: u64 = if cfg!(test) { 256 } else { 8 << 20 };

/// Reads some sections of a file in turn. Those that follow each other in the file come in one request.
pub(super) struct SectionReader<'a> {
    storage: &'a dyn CheckpointStorage,
    path: &'a str,
    /// The sections that are still to come.
    ahead: &'a [Section],
    /// The range of the latest request, and its answer. That is shorter if the file was cut.
    requested: Range<u64>,
    bytes: Vec<u8>,
}

impl<'a> SectionReader<'a> {
    pub fn new(storage: &'a dyn CheckpointStorage, path: &'a str, sections: &'a [Section]) -> Self {
        SectionReader { storage, path, ahead: sections, requested: 0..0, bytes: Vec::new() }
    }

    /// Returns the bytes of the next section; `None` after the last.
    pub fn next(&mut self) -> Result<Option<&[u8]>, CheckpointError> {
        let Some((section, rest)) = self.ahead.split_first() else {
            return Ok(None);
        };
        self.ahead = rest;

        let is_here =
            self.requested.start <= section.offset && end_of(section) <= self.requested.end;
        if !is_here && section.length > 0 {
            self.request_from(section)?;
        }

        let start = section.offset.saturating_sub(self.requested.start) as usize;
        let end = start.saturating_add(section.length as usize);
        let bytes = self.bytes.get(start..end).unwrap_or_default();
        self.verify(section, bytes)?;
        Ok(Some(bytes))
    }

    /// Requests a section together with the next ones that follow it without a gap.
    fn request_from(&mut self, first: &Section) -> Result<(), CheckpointError> {
        let mut end = end_of(first);
        for next in self.ahead {
            if next.offset != end || end_of(next) - first.offset > MAX_REQUEST_BYTES {
                break;
            }
            end = end_of(next);
        }

        // The previous answer must not be in memory beside this one.
        self.bytes = Vec::new();
        self.bytes = self.storage.read_range(self.path, first.offset, end - first.offset)?;
        self.requested = first.offset..end;
        Ok(())
    }

    fn verify(&self, section: &Section, bytes: &[u8]) -> Result<(), CheckpointError> {
        let Section { offset, length, checksum } = *section;
        let found = Checksum::of(bytes);
        let reason = if bytes.len() as u64 != length {
            "the file ends before them".to_owned()
        } else if found != checksum {
            format!("their checksum is {found} and was {checksum} when they were written")
        } else {
            return Ok(());
        };

        let part = format!("{length} bytes from {offset} on");
        Err(CheckpointError::damaged(&self.storage.location(self.path), &part, reason))
    }
}

fn end_of(section: &Section) -> u64 {
    section.offset.saturating_add(section.length)
}
