//! The read position in each split of a reader, and its format in checkpoints.

use super::identity::Identity;
use super::source::fetch::FileMark;
use super::source::inputs::Inputs;
use super::source::listing::{Backlog, Listing, Names};
use super::source::plan::Split;
use super::source::text::form::Form;
use super::source::text::line_end::LineEnd;
use encoding_rs::Encoding;
use std::collections::{BTreeMap, HashSet};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;
use tidegate_engine::build::OpenContext;
use tidegate_engine::checkpoint::codec;
use tidegate_engine::error::{Error, Result};

/// The present format of a saved split.
const VERSION: u8 = 2;
/// The format without an identity.
const WITHOUT_IDENTITY: u8 = 1;
/// The present format, for a file whose lines end with carriage returns alone. Earlier versions would misread it, so
/// they must reject its position.
const CARRIAGE_RETURNS: u8 = 3;
/// The present format with the end of lines, the encoding and `true` for a JSON array.
const CONVERSION_VERSION: u8 = 4;
/// A split in one of the formats above, with the size and the ETag of its file.
const WITH_CONTENT: u8 = 5;
/// Not a split: the hashes of the names that a [`Listing`] has found, in 8 bytes each.
const NAMES: u8 = 6;
/// Not a split: the spellings of the folders in those names.
const ROOTS: u8 = 7;

/// The position after the last emitted record of a split.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReadPosition {
    /// The offset in the decompressed bytes.
    pub(crate) offset: u64,
    pub(crate) line: u64,
    /// The file's header; `None` if the file has none or it was not read yet.
    pub(crate) header: Option<Vec<u8>>,
    /// The conversion of the bytes that the offset counts.
    pub(crate) form: Form,
}

impl ReadPosition {
    /// Returns the offset in a plain file; 0 if it is converted.
    pub(super) fn plain_offset(&self) -> u64 {
        if self.form.is_plain() { self.offset } else { 0 }
    }
}

/// A saved split: path, range, position, `true` if it is read to its end, identity.
type Saved =
    (Vec<u8>, Option<(u64, u64)>, Option<(u64, u64, Option<Vec<u8>>)>, bool, Option<Identity>);

pub(crate) fn encode(split: &Split) -> Result<Vec<u8>> {
    if let Some(version) = &split.version {
        let plain = encode(&Split { version: None, ..split.clone() })?;
        return codec::encode(&(WITH_CONTENT, version, plain));
    }

    let path = split.path.as_os_str().as_bytes().to_vec();
    let form = split.at.as_ref().map_or(Form::default(), |at| at.form);
    let at = split.at.clone().map(|at| (at.offset, at.line, at.header));
    let saved: Saved = (path, split.range, at, split.done, split.identity);

    if !form.is_plain() {
        let has_returns = split.line_end == Some(LineEnd::CarriageReturn);
        let encoding = form.encoding.map(Encoding::name).unwrap_or_default();
        return codec::encode(&(CONVERSION_VERSION, saved, has_returns, encoding, form.is_array));
    }

    let version = match split.line_end {
        Some(LineEnd::CarriageReturn) => CARRIAGE_RETURNS,
        _ => VERSION,
    };
    codec::encode(&(version, saved))
}

pub(crate) fn decode(bytes: &[u8]) -> Result<Split> {
    let mut form = Form::default();
    let mut has_returns = false;
    // The codec writes a `u8` as one byte, so the first byte is the version.
    let (path, range, at, done, identity) = match bytes.first() {
        Some(&(VERSION | CARRIAGE_RETURNS)) => codec::decode::<(u8, Saved)>(bytes)?.1,
        Some(&CONVERSION_VERSION) => {
            let (_, saved, returns, encoding, is_array) =
                codec::decode::<(u8, Saved, bool, String, bool)>(bytes)?;
            has_returns = returns;
            form = Form { encoding: Encoding::for_label(encoding.as_bytes()), is_array };
            saved
        }
        Some(&WITH_CONTENT) => {
            let (_, version, plain) = codec::decode::<(u8, _, Vec<u8>)>(bytes)?;
            return Ok(Split { version: Some(version), ..decode(&plain)? });
        }
        Some(&WITHOUT_IDENTITY) => {
            let (_, path, range, at, done) = codec::decode::<(u8, _, _, _, _)>(bytes)?;
            (path, range, at, done, None)
        }
        _ => {
            return Err(Error::user(
                "the positions in the checkpoint are not those of a file source of this version; start \
                 without the checkpoint, or with the version that wrote it",
            ));
        }
    };

    let at = at.map(|(offset, line, header)| ReadPosition { offset, line, header, form });
    let path: Arc<Path> = Path::new(OsStr::from_bytes(&path)).into();
    // A position must mean the same record again. Without one, the file's first bytes decide.
    let line_end = match bytes.first() {
        Some(&CARRIAGE_RETURNS) => Some(LineEnd::CarriageReturn),
        Some(&CONVERSION_VERSION) if has_returns => Some(LineEnd::CarriageReturn),
        _ => (at.is_some() || identity.is_some()).then_some(LineEnd::Newline),
    };
    Ok(Split { path, range, at, done, identity, line_end, version: None })
}

pub(crate) fn encode_names(names: &Names) -> [Result<Vec<u8>>; 2] {
    let hashes = names.hashes.iter().flat_map(|name| name.to_le_bytes());
    [Ok(std::iter::once(NAMES).chain(hashes).collect()), codec::encode(&(ROOTS, &names.roots))]
}

/// Returns the names that the listings of all subtasks have found, and the unfinished splits.
pub(crate) fn decode_listed(saved: &[Vec<u8>]) -> Result<(Names, Vec<Split>)> {
    let mut names = Names::default();
    let mut splits = Vec::new();
    for bytes in saved {
        match bytes.split_first() {
            Some((&NAMES, hashes)) => {
                names.hashes.extend(hashes.as_chunks().0.iter().copied().map(u64::from_le_bytes))
            }
            Some((&ROOTS, _)) => names.roots.append(&mut codec::decode::<(u8, _)>(bytes)?.1),
            _ => splits.push(decode(bytes)?),
        }
    }
    Ok((names, splits))
}

/// Returns the splits of one subtask: those in the checkpoint, or its share of the encoded plan without one.
pub(crate) fn share_of(
    inputs: &Inputs,
    context: &OpenContext<'_>,
    plan: impl FnOnce() -> Result<Vec<Vec<u8>>>,
) -> Result<Vec<Split>> {
    if let Some(restored) = context.restored_splits()? {
        let splits = restored.iter().map(|split| decode(split)).collect::<Result<Vec<Split>>>()?;
        // A checkpoint of a source that followed its files also lists finished ones.
        let unfinished = splits.into_iter().filter(|split| !split.done);
        return Ok(unfinished.filter_map(|split| inputs.resumed(split)).collect());
    }

    // All subtasks share one list, in whichever process they are: a new file would shift the shares.
    let list = context.begun().map_or_else(plan, codec::decode)?;
    list.iter()
        .skip(context.subtask() as usize)
        .step_by(context.parallelism().max(1) as usize)
        .map(|split| decode(split))
        .collect()
}

/// The splits of one reader, by the numbers that the reading thread gave them.
#[derive(Default)]
pub(crate) struct ReadPositions {
    entries: BTreeMap<usize, Entry>,
    /// `None` unless a listing finds the files.
    names: Option<Names>,
    pub(crate) backlog: Backlog,
}

struct Entry {
    split: Split,
    /// The file, line and offset after the last emitted record. Only a checkpoint writes them into `split`.
    newest: Option<(Arc<FileMark>, u64, u64)>,
}

impl ReadPositions {
    pub(crate) fn new(splits: &[Split]) -> Self {
        let mut positions = ReadPositions::default();
        for (number, split) in splits.iter().enumerate() {
            positions.add(number, split.clone());
        }
        positions
    }

    /// Also saves the names that a listing has found.
    pub(crate) fn with_names_of(self, listing: Option<&Listing>) -> Self {
        ReadPositions { names: listing.map(Listing::seen), ..self }
    }

    /// Adds a split that was found later.
    pub(crate) fn add(&mut self, number: usize, split: Split) {
        if let Some(names) = &mut self.names {
            names.add(&split.path);
        }
        self.backlog.add(&split);
        self.entries.insert(number, Entry { split, newest: None });
    }

    /// Returns the numbers of the splits that an earlier attempt has begun.
    pub(crate) fn resumed(&self) -> HashSet<usize> {
        self.entries
            .iter()
            .filter(|(_, entry)| entry.split.at.is_some())
            .map(|(number, _)| *number)
            .collect()
    }

    /// Returns the split of this number.
    pub(crate) fn split(&self, number: usize) -> Option<&Split> {
        self.entries.get(&number).map(|entry| &entry.split)
    }

    /// Notes that all records before this position have been emitted.
    pub(crate) fn note(&mut self, mark: &Arc<FileMark>, line: u64, offset: u64) {
        if let Some(entry) = self.entries.get_mut(&mark.split) {
            entry.newest = Some((mark.clone(), line, offset));
        }
    }

    /// Updates a file that was renamed, or that is identified by more of its bytes now.
    pub(crate) fn identify(&mut self, split: usize, path: Arc<Path>, identity: Identity) {
        if let Some(entry) = self.entries.get_mut(&split) {
            entry.split.path = path;
            entry.split.identity = Some(identity);
        }
    }

    /// Removes a split that is read to its end.
    pub(crate) fn forget(&mut self, split: usize) {
        if let Some(entry) = self.entries.remove(&split) {
            self.backlog.finish(&entry.split);
        }
    }

    /// Notes that a split is read to its end. It stays known, so that its file doesn't count as a new one.
    pub(crate) fn finish(&mut self, split: usize) {
        if let Some(entry) = self.entries.get_mut(&split) {
            entry.split.done = true;
            entry.newest = None;
            entry.split.at = None;
        }
    }

    /// Returns the estimated number of unread records, if a listing finds the files.
    pub(crate) fn pending(&self) -> Option<u64> {
        self.names.as_ref().and_then(|_| self.backlog.estimate())
    }

    /// Describes the position in each open split.
    pub(crate) fn positions(&self) -> Vec<String> {
        // A followed folder may have thousands of finished files.
        self.entries
            .values()
            .map(|entry| &entry.split)
            .filter(|split| !split.done)
            .map(ToString::to_string)
            .collect()
    }

    /// Encodes all splits for a checkpoint.
    pub(crate) fn save(&mut self) -> Result<Vec<Vec<u8>>> {
        self.entries
            .values_mut()
            .map(|entry| {
                if let Some((mark, line, offset)) = entry.newest.take() {
                    let header = (!mark.provisional).then(|| mark.header.clone());
                    entry.split.line_end = Some(mark.line_end);
                    entry.split.at = Some(ReadPosition { offset, line, header, form: mark.form });
                }
                encode(&entry.split)
            })
            .chain(self.names.iter().flat_map(encode_names))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_split_is_restored_with_any_path_and_damage_is_reported() {
        let path = Path::new(OsStr::from_bytes(b"/tmp/\xff name"));
        let at = ReadPosition {
            offset: 1 << 40,
            line: 7,
            header: Some(b"a,b".to_vec()),
            form: Form::default(),
        };
        let split = Split {
            version: None,
            path: path.into(),
            range: Some((3, 1 << 41)),
            at: Some(at),
            done: false,
            identity: None,
            line_end: Some(LineEnd::CarriageReturn),
        };
        let bytes = encode(&split).unwrap();
        assert_eq!(decode(&bytes), Ok(split));
        assert!(decode(&bytes[..bytes.len() - 1]).is_err());
        let mut other = bytes;
        other[0] = 9;
        let error = decode(&other).unwrap_err().to_string();
        assert!(error.contains("not those of a file source"), "{error}");
    }

    #[test]
    fn positions_of_older_versions_are_restored() {
        // As earlier versions saved them: version, path, range, position, whether it is done.
        let saved =
            (1u8, &b"/tmp/a"[..], None::<(u64, u64)>, Some((7u64, 3u64, Some(vec![b'h']))), false);
        let split = decode(&codec::encode(&saved).unwrap()).unwrap();
        assert_eq!((&*split.path, split.identity), (Path::new("/tmp/a"), None));
        let at = split.at.unwrap();
        assert_eq!((at.offset, at.line, at.header), (7, 3, Some(vec![b'h'])));
        assert_eq!(split.line_end, Some(LineEnd::Newline));
    }
}
