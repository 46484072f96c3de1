//! Lists files and divides them into splits.

use super::names::{is_data, plain_spelling};
use super::objects::{Version, is_object};
use super::read_options::ReadOptions;
use super::source_file::SourceFile;
use super::text::form::Form;
use super::text::line_end::LineEnd;
use crate::files::identity::Identity;
use crate::files::read_positions::ReadPosition;
use crate::format::compression::Compression;
use crate::kit::advice::{ENCODING, SKIP_FILE, TRUST_FILE};
use std::collections::{BTreeSet, HashSet};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, fs, io};
use tidegate_engine::error::{Error, Result};

/// A file, or a range of one, that one subtask reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Split {
    pub(crate) path: Arc<Path>,
    /// The bytes in which the split's records begin; `None` for the whole file.
    pub(crate) range: Option<(u64, u64)>,
    /// The position that an earlier attempt reached; `None` for the beginning.
    pub(crate) at: Option<ReadPosition>,
    /// `true` if an earlier attempt read the split to its end.
    pub(crate) done: bool,
    /// Identifies a followed file by its content.
    pub(crate) identity: Option<Identity>,
    /// The end of its lines; `None` if the file's first bytes decide that when it is opened.
    pub(crate) line_end: Option<LineEnd>,
    /// The content of an object or of a Parquet file; `None` for files that may grow.
    pub(crate) version: Option<Version>,
}

impl Split {
    /// Creates a split of a whole file, or of the records that begin in a range of it.
    pub(crate) fn new(path: Arc<Path>, range: Option<(u64, u64)>) -> Self {
        Split { path, range, at: None, done: false, identity: None, line_end: None, version: None }
    }

    /// Returns the size in bytes; `None` for a pipe or a device.
    pub(crate) fn size(&self) -> Option<u64> {
        if let Some((begin, end)) = self.range {
            return Some(end - begin);
        }
        if let Some(version) = &self.version {
            return Some(version.size);
        }

        let meta = fs::metadata(&self.path).ok()?;
        meta.is_file().then_some(meta.len())
    }

    /// Divides a whole file of `size` bytes into ranges.
    pub(crate) fn into_ranges(self, size: u64, range_bytes: u64) -> impl Iterator<Item = Split> {
        let begins = (0..size).step_by(range_bytes as usize);
        begins.map(move |begin| Split {
            range: Some((begin, size.min(begin + range_bytes))),
            ..self.clone()
        })
    }

    /// Returns the conversion of the file. Fails if it needs one and an earlier attempt has divided it into ranges.
    pub(crate) fn form(&self, options: ReadOptions) -> Result<Form> {
        let form = || Form::of(self, options).map_err(|error| unreadable(&self.path, &error));
        if self.range.is_none() {
            let mut form = form()?;
            if let Some(at) = self.at.as_ref().filter(|at| at.offset > 0) {
                form.is_array = at.form.is_array;
            }
            return Ok(form);
        }

        if options.encoding.is_some() && form()?.encoding.is_some() {
            return Err(Error::user(format_args!(
                "can't continue {} with {ENCODING}: until the checkpoint, several subtasks have read ranges of \
                 it as UTF-8 text; start without the checkpoint",
                self.path.display()
            )));
        }
        Ok(Form::default())
    }
}

impl fmt::Display for Split {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.path.display())?;
        if let Some((begin, end)) = self.range {
            write!(f, ", bytes {begin} to {end}")?;
        }
        match &self.at {
            // Lines are counted from where a range begins.
            Some(at) if self.range.is_some() => write!(f, ": byte {}", at.offset),
            Some(at) => write!(f, ": byte {}, line {}", at.offset, at.line),
            None => write!(f, ": its beginning"),
        }
    }
}

/// Returns a path as the value of a parameter, which is the same for `out`, `out/` and `./out`. It stays relative, as
/// another machine may have another working folder.
pub(crate) fn path_parameter(path: &Path) -> String {
    if is_object(path) {
        return path.to_string_lossy().trim_end_matches('/').to_owned();
    }

    plain_spelling(path).display().to_string()
}

/// Returns the data files in a folder, in the order of their paths.
pub(crate) fn list_folder(root: &Path, recursive: bool) -> Result<Vec<Arc<Path>>> {
    let mut files: Vec<Arc<Path>> = Vec::new();
    let mut folders = vec![root.to_owned()];
    // Links come last, so that a folder inside `root` is found under its real path.
    let mut links = BTreeSet::new();
    let mut visited = HashSet::new();

    while let Some(folder) = folders.pop().or_else(|| links.pop_first()) {
        let listed = list_entries(&folder, &mut visited, |path, kind| {
            if kind.is_file() {
                files.push(path.into());
            } else if kind.is_dir() && recursive {
                folders.push(path);
            } else if kind.is_symlink() {
                match fs::metadata(&path) {
                    Ok(meta) if meta.is_file() => files.push(path.into()),
                    Ok(meta) if meta.is_dir() && recursive => {
                        links.insert(path);
                    }
                    _ => {}
                }
            }
        });
        match listed {
            // A nested folder may be deleted while its parent is listed.
            Err(error) if error.kind() == ErrorKind::NotFound && folder != root => {}
            listed => listed.map_err(|error| unreadable(&folder, &error))?,
        }
    }

    files.sort();
    Ok(files)
}

/// Calls `show` for each entry of a folder. Skips a visited folder, as links can form cycles.
fn list_entries(
    folder: &Path,
    visited: &mut HashSet<(u64, u64)>,
    mut show: impl FnMut(PathBuf, fs::FileType),
) -> io::Result<()> {
    let meta = fs::metadata(folder)?;
    if !visited.insert((meta.dev(), meta.ino())) {
        return Ok(());
    }

    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if is_data(&entry.file_name()) {
            show(entry.path(), entry.file_type()?);
        }
    }
    Ok(())
}

/// Returns a split for each file, or for each `range` bytes of a large plain file.
pub(crate) fn split(
    files: Vec<Split>,
    range: Option<u64>,
    options: ReadOptions,
) -> Result<Vec<Split>> {
    let Some(range) = range else {
        return Ok(files);
    };

    let mut splits = Vec::new();
    for file in files {
        // Pipes, compressed and converted data can only be read from their beginning.
        match file.size() {
            Some(size) if size > range && is_splittable(&file, options)? => {
                splits.extend(file.into_ranges(size, range))
            }
            _ => splits.push(file),
        }
    }
    Ok(splits)
}

fn is_splittable(file: &Split, options: ReadOptions) -> Result<bool> {
    SourceFile::open(file)
        .and_then(|mut file| Compression::of_file(&mut file))
        .and_then(|compression| Ok(compression.is_none() && Form::of(file, options)?.is_plain()))
        .map_err(|error| unreadable(&file.path, &error))
}

#[cold]
pub(crate) fn unreadable(path: &Path, error: &io::Error) -> Error {
    let hint = match (error.kind(), std::env::current_dir()) {
        (ErrorKind::NotFound, _) if is_object(path) => {
            format!("; put back the same bytes and {TRUST_FILE}, or {SKIP_FILE}")
        }
        (ErrorKind::PermissionDenied, _) if is_object(path) => format!(", or {SKIP_FILE}"),
        _ if is_object(path) => String::new(),
        (ErrorKind::NotFound, Ok(folder)) if path.is_relative() => {
            format!("; check the path, which is relative to {}", folder.display())
        }
        (ErrorKind::NotFound, _) => "; check the path".to_owned(),
        (ErrorKind::PermissionDenied, _) => "; let this user read it".to_owned(),
        _ => String::new(),
    };
    let message = format_args!("can't read {}: {error}{hint}", path.display());
    Error::file(error, message)
}

/// Returns the error of a file that the job has found earlier.
#[cold]
pub(crate) fn no_longer_readable(path: &Path, error: &io::Error) -> Error {
    if error.kind() != ErrorKind::NotFound || is_object(path) {
        return unreadable(path, error);
    }
    Error::user(format_args!("{}, or {SKIP_FILE}", unreadable(path, error).message()))
}

/// Returns the error of a split whose file can't be opened.
#[cold]
pub(crate) fn missing(split: &Split, error: &io::Error) -> Error {
    let at = match &split.at {
        Some(at) if error.kind() == io::ErrorKind::NotFound => at,
        _ => return no_longer_readable(&split.path, error),
    };

    Error::external(format_args!(
        "{} is gone, and the job resumes from a checkpoint that has read {} bytes of it; put it back, or {SKIP_FILE}",
        split.path.display(),
        at.offset
    ))
}

#[cold]
pub(crate) fn shorter(path: &Path, read: u64, length: u64) -> Error {
    Error::external(format_args!(
        "{} has only {length} bytes, and the job resumes from a checkpoint that has read {read} bytes of \
         it; put back the file that it was, or start without the checkpoint",
        path.display()
    ))
}

/// Returns `true` if an error comes from a file system or a bucket, and not from the content of a file.
pub(crate) fn is_access_error(error: &io::Error) -> bool {
    error.raw_os_error().is_some()
        || matches!(
            error.kind(),
            ErrorKind::NotFound | ErrorKind::PermissionDenied | ErrorKind::HostUnreachable
        )
}
