//! A followed file, which may be renamed, copied or compressed.

use super::rotation::{is_compressed_name, is_copied_name, is_rotated_name};
use crate::files::identity::{Head, Identity, Stamp};
use crate::files::read_positions::ReadPosition;
use crate::files::source::open_file::OpenFile;
use crate::files::source::plan::Split;
use crate::files::source::text::line_end::LineEnd;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tidegate_engine::error::Error;

/// The time without changes after which incomplete gzip data count as damaged.
const GZIP_COMPLETION_TIMEOUT: Duration = Duration::from_secs(60);
/// The number of scans after which a missing file counts as deleted. During a rename, it may be missing in one scan.
pub(super) const MAX_MISSED_SCANS: u32 = 3;
/// The time for which a file is still read after it was moved away: its writer may have kept it open.
const MOVED_FILE_TIMEOUT: Duration = Duration::from_secs(10);

/// The reason to read a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// The file is one of the source's inputs.
    Input,
    /// A rotated log that may never have been read under its first name.
    Unseen,
    /// Another file beside a log: it may contain the rest of a known log.
    Rest,
}

/// A file that was found under a new name.
pub(super) struct Arrival {
    pub(super) path: Arc<Path>,
    pub(super) stamp: Stamp,
    pub(super) role: Role,
    pub(super) identity: Identity,
    pub(super) is_compressed: bool,
    /// `None` for a pipe or a device, which can't be read in advance.
    pub(super) line_end: Option<LineEnd>,
}

impl Arrival {
    /// Returns `true` if the file is shorter than `offset`. A copy may have been completed since it was listed.
    fn ends_before(&self, offset: u64) -> bool {
        let is_short = |stamp: Stamp| stamp.is_same_file(&self.stamp) && stamp.length < offset;
        is_short(self.stamp) && Stamp::of(&self.path).is_some_and(is_short)
    }
}

/// The relation of a new file to a known one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Relation {
    Other,
    /// The known file is a compressed copy of the new one, which may be about to be removed.
    Original,
    /// The new file may be an unfinished copy.
    Copy,
    /// The known file was moved during this scan. The next scan will find it.
    Moving,
}

/// A known file.
pub(super) struct Followed {
    /// The present path, and the read position when the file was last closed.
    pub(super) split: Split,
    pub(super) identity: Option<Identity>,
    /// The stamp in the last scan; `None` after a restart.
    pub(super) stamp: Option<Stamp>,
    pub(super) role: Role,
    /// The open file. It stays open after a rename, as long as more records may follow.
    pub(super) file: Option<OpenFile>,
    /// `true` if there may be unread records.
    pub(super) has_changed: bool,
    pub(super) last_change: Instant,
    is_compressed: bool,
    /// The number of scans in a row that did not find the file.
    pub(super) missed: u32,
    /// `true` if the open file can't grow any more.
    pub(super) is_final: bool,
    /// `true` if the unread rest can only be in another file: this one was truncated, or the job was restarted.
    pub(super) lost_rest: bool,
    /// Set while the compressed data are incomplete.
    cut: Option<Cut>,
}

/// Incomplete compressed data that may still be being written.
struct Cut {
    error: Error,
    /// `true` if the file has grown since the last attempt to read it.
    has_grown: bool,
}

impl Followed {
    /// Estimates the bytes of the records after the read position. A compressed file counts as it is stored until it is open.
    pub(super) fn unread_bytes(&mut self) -> u64 {
        let Some(stamp) = self.stamp.filter(|_| self.has_changed) else { return 0 };
        let Some(file) = &mut self.file else {
            return stamp.length.saturating_sub(self.bytes_read());
        };

        let offset = file.read_position().offset;
        let stored = if file.can_grow() { offset } else { file.position() };
        let expansion = (offset as f64 / stored.max(1) as f64).max(1.0);
        (stamp.length.saturating_sub(stored) as f64 * expansion) as u64
    }

    /// Creates a file that an earlier attempt knew, or that was `found` just now.
    pub(super) fn new(split: Split, found: Option<&Arrival>) -> Self {
        Followed {
            identity: split.identity,
            stamp: found.map(|found| found.stamp),
            role: found.map_or(Role::Input, |found| found.role),
            file: None,
            has_changed: found.is_some(),
            is_compressed: found.is_some_and(|found| found.is_compressed),
            last_change: Instant::now(),
            missed: 0,
            is_final: false,
            lost_rest: found.is_none() && !split.done,
            cut: None,
            split,
        }
    }

    /// Returns `true` if the file is still at its path, where `now` is the present stamp.
    pub(super) fn update_at_path(&mut self, now: Option<Stamp>) -> Result<bool, Error> {
        let (Some(before), Some(now)) = (self.stamp, now) else {
            return Ok(false);
        };
        // The inode of a file that was missing may belong to a new file by now: only its bytes tell.
        if self.missed > 0 || !now.is_same_file(&before) {
            return Ok(false);
        }

        if now != before && now.is_regular {
            let read = if self.is_compressed { 0 } else { self.bytes_read() };
            let head = Head::read(&self.split.path).ok();
            let identity = if now.length >= read { self.identity } else { None };
            let Some((mut identity, head)) =
                identity.zip(head).filter(|(identity, head)| head.has(identity))
            else {
                // The file was truncated: its old bytes can only be in a copy.
                self.close();
                self.lost_rest = true;
                return Ok(false);
            };

            head.extend(&mut identity, &now);
            self.identity = Some(identity);
            self.last_change = Instant::now();
        }

        self.stamp = Some(now);
        // The stamp of a pipe or a device doesn't show reliably that there are new bytes.
        self.has_changed |= !self.split.done && (now != before || !now.is_regular);
        self.wait_for_the_rest(now != before)?;
        Ok(true)
    }

    /// Reads incomplete compressed data again once they have grown and then stayed the same for one scan. Not more
    /// often, as each time they are decompressed from their beginning.
    fn wait_for_the_rest(&mut self, grows: bool) -> Result<(), Error> {
        let Some(cut) = &mut self.cut else {
            return Ok(());
        };

        self.has_changed = !grows && cut.has_grown;
        cut.has_grown |= grows;
        if !self.has_changed && self.last_change.elapsed() > GZIP_COMPLETION_TIMEOUT {
            return Err(cut.error.clone());
        }
        Ok(())
    }

    fn bytes_read(&self) -> u64 {
        let closed = self.split.at.as_ref().map_or(0, ReadPosition::plain_offset);
        self.file.as_ref().map_or(closed, OpenFile::bytes_read)
    }

    /// Closes a file with incomplete compressed data.
    pub(super) fn stop_at_cut(&mut self, error: Error) {
        self.close();
        self.cut = Some(Cut { error, has_grown: false });
        self.has_changed = false;
    }

    /// Notes that the file is read to its end.
    pub(super) fn finish(&mut self) {
        self.file = None;
        self.cut = None;
        self.split.at = None;
        self.split.done = true;
    }

    /// Updates a file that was renamed, copied or compressed.
    pub(super) fn move_to(&mut self, found: &Arrival) {
        let is_renamed = self.stamp.is_some_and(|seen| seen.is_same_file(&found.stamp));
        if found.is_compressed && !is_renamed {
            // The open file is complete, and faster to read than its compressed copy.
            self.is_final = true;
        } else if !is_renamed {
            self.close();
        }

        self.split.path = found.path.clone();
        self.identity = Some(found.identity);
        self.stamp = Some(found.stamp);
        self.role = found.role;
        self.is_compressed = found.is_compressed;
        self.missed = 0;
        self.lost_rest = false;
        self.has_changed = !self.split.done;
        self.last_change = Instant::now();
    }

    /// Returns `true` if the file was deleted and can be forgotten.
    pub(super) fn check_deleted(&mut self) -> bool {
        if self.missed < MAX_MISSED_SCANS {
            return false;
        }

        // A closed file could not be found again, so this one must be read to its end first.
        if let Some(file) = &self.file {
            self.is_final |= !file.is_linked() || self.last_change.elapsed() > MOVED_FILE_TIMEOUT;
            return false;
        }

        if self.lost_rest && !self.split.done {
            let file = self.split.path.display();
            tracing::warn!(%file, "could not find the rest of a followed file: it was truncated or removed, and no \
                other file begins with the same bytes; its unread records, if any, are lost");
        }
        true
    }

    /// Closes the file and remembers its read position.
    pub(super) fn close(&mut self) {
        if let Some(file) = self.file.take() {
            self.split.at = Some(file.read_position());
        }
    }

    /// Ranks how likely this file, which is not at its path, is the found one: 0 is most likely, `None` is impossible.
    /// The caller must compare their bytes.
    pub(super) fn likeness(&self, found: &Arrival) -> Option<u8> {
        let identity = self.identity.as_ref()?;
        if identity.first_record != found.identity.first_record {
            return None;
        }

        let shrank = self.split.at.as_ref().is_some_and(|at| found.ends_before(at.plain_offset()));
        // The length of compressed data says nothing about the position in their content.
        if shrank && !found.is_compressed && found.stamp.is_regular {
            return None;
        }

        let path = &self.split.path;
        if identity.inode == found.identity.inode {
            Some(0)
        } else if *path == found.path {
            Some(1)
        } else if is_rotated_name(path, &found.path) {
            Some(2)
        } else {
            // In a followed folder, the copy of a truncated file may have any name.
            (self.lost_rest && self.stamp.is_some() && found.role == Role::Input).then_some(3)
        }
    }

    /// Returns `true` if a file begins with the known bytes of this one.
    pub(super) fn begins(&self, head: &Head, first_record: u64) -> bool {
        self.identity
            .as_ref()
            .is_some_and(|known| known.first_record == first_record && head.has(known))
    }

    /// Returns `true` if the found path is a second link to this file.
    pub(super) fn is_linked_as(&self, found: &Arrival) -> bool {
        self.missed == 0 && self.stamp.is_some_and(|stamp| stamp.is_same_file(&found.stamp))
    }

    /// Returns the relation of a found file to this one.
    pub(super) fn relation_to(&self, found: &Arrival) -> Relation {
        let first_record = self.identity.map(|identity| identity.first_record);
        let path = &self.split.path;
        if self.missed > 0 || first_record != Some(found.identity.first_record) {
            return Relation::Other;
        }

        // While a log is compressed, a scan may find the copy before the original.
        let is_original = is_compressed_name(&found.path, path);
        if !is_original && !is_rotated_name(path, &found.path) {
            return Relation::Other;
        }

        // The first bytes of this file, if it is still at its path.
        let head = Stamp::of(path)
            .zip(self.stamp)
            .filter(|(now, seen)| now.is_same_file(seen))
            .and_then(|_| Head::read(path).ok())
            .filter(|head| self.identity.is_some_and(|identity| head.has(&identity)));
        match (head, Head::read(&found.path)) {
            (Some(head), Ok(other)) if !head.begins_like(&other) => Relation::Other,
            (Some(_), Ok(_)) if is_original => Relation::Original,
            (Some(_), Ok(_)) if is_copied_name(path, &found.path) => Relation::Copy,
            (Some(_), Ok(_)) => Relation::Other,
            _ => Relation::Moving,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn a_copy_that_was_listed_while_it_was_empty_is_measured_again() {
        let folder = tempfile::tempdir().unwrap();
        let path: Arc<Path> = folder.path().join("app.log.1").into();
        fs::write(&path, "").unwrap();
        let stamp = Stamp::of(&path).unwrap();
        let identity = Identity::of_stream(&path, &stamp);
        let role = Role::Input;
        let copy = Arrival { path, stamp, role, identity, is_compressed: false, line_end: None };
        assert!(copy.ends_before(7));

        fs::write(&copy.path, "line 0\n").unwrap();
        assert!(!copy.ends_before(7));
        assert!(copy.ends_before(8));
    }
}
