//! Recognizes a file by its first bytes. Names and inodes change when logs are rotated, copied and compressed.

use super::source::input::Input;
use super::source::plan::Split;
use super::source::read_options::ReadOptions;
use super::source::text::form::Form;
use super::source::text::header;
use super::source::text::line_end::{LineEnd, LineEndSearch};
use serde::{Deserialize, Serialize};
use std::fs::{self, File, Metadata};
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

/// The most bytes that a checksum covers. If files have the same first bytes up to this length, only their names and
/// inodes tell them apart.
const MAX_COVERED: usize = 64 << 10;
/// The bytes of the first record that decide which subtask reads a file.
const MAX_RECORD: usize = 1024;

/// Identifies a file by its uncompressed content, under any name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    /// The hash of the first record, which doesn't change when the file grows.
    pub(crate) first_record: u64,
    /// The number of bytes that the checksum covers. It grows with the file.
    length: u64,
    checksum: u64,
    /// Distinguishes files with the same first bytes.
    pub(crate) inode: u64,
    /// The time of the last change, in nanoseconds since 1970.
    pub(crate) modified: i64,
}

/// The metadata of a file during one scan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Stamp {
    device: u64,
    pub(crate) inode: u64,
    pub(crate) length: u64,
    pub(crate) modified: i64,
    /// `false` for a pipe or a device, whose bytes can be read only once.
    pub(crate) is_regular: bool,
}

impl Stamp {
    pub(crate) fn new(meta: &Metadata) -> Self {
        Stamp {
            device: meta.dev(),
            inode: meta.ino(),
            length: meta.len(),
            modified: meta.mtime() * 1_000_000_000 + meta.mtime_nsec(),
            is_regular: meta.is_file(),
        }
    }

    /// Returns `None` if there is no accessible file at `path`.
    pub(crate) fn of(path: &Path) -> Option<Self> {
        fs::metadata(path).ok().map(|meta| Stamp::new(&meta))
    }

    /// Returns `true` if both describe the same file. Inodes of deleted files may be used again.
    pub(crate) fn is_same_file(&self, other: &Stamp) -> bool {
        (self.device, self.inode) == (other.device, other.inode)
    }
}

/// The first bytes of a file, uncompressed.
pub(crate) struct Head {
    bytes: Vec<u8>,
    pub(crate) is_compressed: bool,
    /// `true` if no bytes can follow.
    is_whole: bool,
}

impl Head {
    pub(crate) fn read(path: &Path) -> io::Result<Self> {
        let mut input = Input::new(File::open(path)?)?;
        let is_compressed = input.is_compressed();

        let mut bytes = Vec::new();
        let read = input.by_ref().take(MAX_COVERED as u64).read_to_end(&mut bytes);
        let is_whole = match read {
            // A plain file may still grow; compressed data that end regularly count as complete.
            Ok(_) => is_compressed && bytes.len() < MAX_COVERED,
            // The compressed file is still being written.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => false,
            // The damage is reported when the file is read.
            Err(_) if is_compressed => true,
            Err(error) => return Err(error),
        };

        let head = Head { bytes, is_compressed, is_whole };
        match input.plain_file() {
            Some(file) => head.confirmed_by(file),
            None => Ok(head),
        }
    }

    /// Returns these bytes if the file still begins with them, or else its present ones.
    ///
    /// A log that is truncated and written anew between two calls of `read` yields its old bytes followed by new ones.
    /// No file begins like that, so the log's copy would not be recognized, and would be read as a new file.
    fn confirmed_by(self, file: &File) -> io::Result<Self> {
        let again = Head::read_again(file)?;
        Ok(if again.bytes.starts_with(&self.bytes) { self } else { again })
    }

    /// Reads the first bytes of an open, plain file, and leaves its position as it is.
    pub(crate) fn read_again(file: &File) -> io::Result<Self> {
        let mut bytes = vec![0; MAX_COVERED];
        let mut filled = 0;
        loop {
            match file.read_at(&mut bytes[filled..], filled as u64) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }

        bytes.truncate(filled);
        Ok(Head { bytes, is_compressed: false, is_whole: false })
    }

    /// Returns `true` if these bytes begin with the bytes that an identity covers.
    pub(crate) fn has(&self, identity: &Identity) -> bool {
        self.bytes
            .get(..identity.length as usize)
            .is_some_and(|covered| checksum(covered) == identity.checksum)
    }

    /// Extends the identity of this file to all of these bytes.
    pub(crate) fn extend(&self, identity: &mut Identity, stamp: &Stamp) {
        if (self.bytes.len() as u64) > identity.length {
            identity.length = self.bytes.len() as u64;
            identity.checksum = checksum(&self.bytes);
        }
        identity.inode = stamp.inode;
        identity.modified = stamp.modified;
    }

    /// Returns `true` if one of the two files begins with all bytes of the other.
    pub(crate) fn begins_like(&self, other: &Head) -> bool {
        let common = self.bytes.len().min(other.bytes.len());
        self.bytes[..common] == other.bytes[..common]
    }

    /// Returns how the lines of the file at `path` end, as far as it is written.
    pub(crate) fn line_end(&self, path: &Path, options: ReadOptions) -> LineEnd {
        let form = Form::of(&Split::new(path.into(), None), options).unwrap_or_default();
        if !form.is_plain() {
            return File::open(path)
                .and_then(Input::new)
                .map(|input| form.convert(input, false))
                .and_then(|text| LineEnd::read(text, options.rules, options.has_header))
                .unwrap_or_default();
        }

        let mut search = LineEndSearch::new(options.rules, options.has_header);
        if let Some(found) = search.decide(&self.bytes, self.is_whole) {
            return found;
        }

        // The first newline may follow these bytes. A file that can't be read now is examined again.
        File::open(path)
            .and_then(Input::new)
            .and_then(|input| LineEnd::read(input, options.rules, options.has_header))
            .unwrap_or_default()
    }

    /// Returns the identity of the file; `None` as long as it has no record.
    pub(crate) fn identity(&self, stamp: &Stamp, options: ReadOptions) -> Option<Identity> {
        Some(Identity {
            first_record: self.first_record(options)?,
            length: self.bytes.len() as u64,
            checksum: checksum(&self.bytes),
            inode: stamp.inode,
            modified: stamp.modified,
        })
    }

    fn first_record(&self, options: ReadOptions) -> Option<u64> {
        let mut records = &self.bytes[..];
        let line_end = options.rules.line_end;

        // The header doesn't count: otherwise one subtask would read all files with the same columns.
        if options.has_header {
            let end =
                header::find(records, options, 1, &[]).map_or(records.len(), |found| found.end);
            if end < records.len()
                || line_end.find_last(records).is_some_and(|at| at + 1 == records.len())
            {
                records = &records[end..];
            } else if !self.is_whole && records.len() < MAX_COVERED {
                return None;
            }
        }

        let record = &records[..records.len().min(MAX_RECORD)];
        match line_end.find(record) {
            Some(end) => Some(checksum(&record[..end])),
            // Without a newline, the record may still grow and get another hash.
            None if self.is_whole || record.len() == MAX_RECORD => Some(checksum(record)),
            None => None,
        }
    }
}

/// Returns the identity of a split's file, of which `read` bytes have been read, and how its lines end; `None` if it
/// can't be that file. Pipes and devices are known by their paths.
pub(crate) fn identify(
    split: &Split,
    read: u64,
    mut options: ReadOptions,
) -> Option<(Identity, Option<LineEnd>)> {
    let path = &split.path;
    let stamp = Stamp::of(path)?;
    if !stamp.is_regular {
        return Some((Identity::of_stream(path, &stamp), None));
    }

    let head = Head::read(path).ok()?;
    options.rules.line_end = split.line_end.unwrap_or_else(|| head.line_end(path, options));
    let identity = head.identity(&stamp, options)?;

    let is_long_enough = head.is_compressed || stamp.length >= read;
    is_long_enough.then_some((identity, Some(options.rules.line_end)))
}

impl Identity {
    pub(crate) fn of_stream(path: &Path, stamp: &Stamp) -> Self {
        Identity {
            first_record: checksum(path.as_os_str().as_bytes()),
            length: 0,
            checksum: checksum(&[]),
            inode: stamp.inode,
            modified: 0,
        }
    }
}

/// Returns the FNV-1a hash of `bytes`. Checkpoints contain such hashes, so the function must not change.
pub(crate) fn checksum(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    })
}
