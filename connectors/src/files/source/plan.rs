//! Lists files and divides them into splits.

use super::objects::{Version, expect_local, is_object};
use super::pattern;
use super::read_options::ReadOptions;
use super::source_file::SourceFile;
use super::text::form::Form;
use super::text::line_end::LineEnd;
use crate::files::identity::Identity;
use crate::files::read_positions::ReadPosition;
use crate::format::compression::Compression;
use crate::kit::advice::ENCODING;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::ffi::OsStr;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, fs, io};
use tidegate_engine::checkpoint::StateParameters;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::location::without_file_scheme;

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

/// The files and folders that a source was given.
#[derive(Clone, Debug)]
pub(crate) struct Inputs {
    pub(crate) paths: Vec<PathBuf>,
    /// `true` if nested folders are read, too.
    pub(crate) recursive: bool,
}

impl Inputs {
    pub(crate) fn new(paths: Vec<PathBuf>) -> Self {
        Inputs { paths: paths.into_iter().map(without_file_scheme).collect(), recursive: true }
    }

    /// Returns `true` if the files are in buckets.
    pub(crate) fn are_objects(&self) -> bool {
        self.paths.iter().any(|path| is_object(path))
    }

    /// Returns the default interval at which followed files are listed. Buckets charge for each request.
    pub(crate) fn poll_interval(&self) -> Duration {
        Duration::from_millis(if self.are_objects() { 10_000 } else { 200 })
    }

    /// Calls `visit` with a split for each present file.
    pub(crate) fn each_file(
        &self,
        is_followed: bool,
        visit: &mut (dyn FnMut(Split) + Send),
    ) -> Result {
        #[cfg(feature = "s3")]
        if self.paths.iter().all(|path| is_object(path)) {
            return self
                .paths
                .iter()
                .try_for_each(|path| super::objects::find(path, self.recursive, visit));
        }

        self.list(is_followed)?.into_iter().for_each(|path| visit(Split::new(path, None)));
        Ok(())
    }

    /// Returns a split for each present file. Fails if there is none, unless files are followed.
    pub(crate) fn files(&self, is_followed: bool) -> Result<Vec<Split>> {
        let mut files = Vec::new();
        let mut paths = HashSet::new();
        self.each_file(is_followed, &mut |file| {
            files.extend(paths.insert(file.path.clone()).then_some(file))
        })?;
        if is_followed || !files.is_empty() {
            return Ok(files);
        }

        let names: Vec<_> = self.paths.iter().map(|path| path.display().to_string()).collect();
        Err(Error::user(match names.as_slice() {
            [] => "no path was given; name a file or a folder to read".to_owned(),
            names => format!("no files found in {}; check the path", names.join(", ")),
        }))
    }

    /// Returns the local files, each once; those of a folder are in the order of their paths. Fails if a pattern has no
    /// match, unless files are followed.
    pub(crate) fn list(&self, is_followed: bool) -> Result<Vec<Arc<Path>>> {
        let mut paths = Vec::new();
        for path in &self.paths {
            expect_local(path)?;
            if !pattern::is_pattern(path) {
                paths.push(path.clone());
                continue;
            }

            let mut found = pattern::find_matches(path)?;
            if found.is_empty() && !is_followed {
                return Err(Error::user(format_args!(
                    "no file matches '{}'; check the path and the pattern",
                    path.display()
                )));
            }
            paths.append(&mut found);
        }

        let mut files = Vec::new();
        for path in &paths {
            let meta = fs::metadata(path).map_err(|error| unreadable(path, &error))?;
            if meta.is_dir() {
                files.append(&mut list_folder(path, self.recursive)?);
            } else {
                files.push(path.as_path().into());
            }
        }

        Ok(remove_repetitions(files))
    }

    /// Returns the parameters of a source that knows its files by name. If it follows them, it finds those of new inputs.
    pub(crate) fn parameters_by_name(&self, kind: &str, is_followed: bool) -> StateParameters {
        let files = StateParameters::of_kind(kind);
        if is_followed {
            files.fixed("mode", "following")
        } else {
            files.fixed("mode", "reading once").and(self.parameters())
        }
    }

    /// Returns the parameters of a source that reads these inputs once. Its checkpoints list only the files that are left, so
    /// it would never read other ones.
    pub(crate) fn parameters(&self) -> StateParameters {
        let paths: BTreeSet<String> = self.paths.iter().map(|path| path_parameter(path)).collect();

        StateParameters::default()
            .fixed("input", Vec::from_iter(paths).join(", "))
            .fixed("recursion into folders", self.recursive)
    }
}

/// Returns a path as the value of a parameter, which is the same for `out`, `out/` and `./out`. It stays relative, as
/// another machine may have another working folder.
pub(crate) fn path_parameter(path: &Path) -> String {
    if is_object(path) {
        return path.to_string_lossy().trim_end_matches('/').to_owned();
    }

    path.components()
        .filter(|part| *part != Component::CurDir)
        .collect::<PathBuf>()
        .display()
        .to_string()
}

/// Keeps one path of each file that is listed several times: by links, by hard links, or because its path or folder was
/// given twice.
fn remove_repetitions(files: Vec<Arc<Path>>) -> Vec<Arc<Path>> {
    let mut kept: Vec<Option<Arc<Path>>> = Vec::new();
    let mut by_inode = HashMap::new();
    for path in files {
        // The error is reported when the file is opened.
        let Ok(meta) = fs::metadata(&path) else {
            kept.push(Some(path));
            continue;
        };

        let nth = by_inode.entry((meta.dev(), meta.ino())).or_insert(kept.len());
        let other = kept.get(*nth).cloned().flatten();
        let Some(other) = other.filter(|other| is_same_file(other, &path, meta.nlink())) else {
            kept.push(Some(path));
            continue;
        };

        // Positions in messages and checkpoints name the file itself: a link may name another file tomorrow.
        let (read, left_out) = if other.is_symlink() && !path.is_symlink() {
            kept[*nth] = None;
            *nth = kept.len();
            kept.push(Some(path.clone()));
            (path, other)
        } else {
            (other, path)
        };
        if read != left_out {
            let file = read.display();
            let link = left_out.display();
            tracing::info!("reading {file} once, although {link} is the same file");
        }
    }

    kept.into_iter().flatten().collect()
}

/// Returns `true` if two paths with the same inode name the same file.
fn is_same_file(path: &Path, other: &Path, links: u64) -> bool {
    // Some network file systems give several files the same inode. Such files have one link and separate paths.
    links > 1 || fs::canonicalize(path).ok() == fs::canonicalize(other).ok()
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

/// Returns `false` for names that begin with `.` or `_`. Hadoop, Spark and Flink use them for metadata, such as
/// `_SUCCESS`, and for files that are still being written.
pub(crate) fn is_data(name: &OsStr) -> bool {
    !matches!(name.as_encoded_bytes().first(), Some(b'.' | b'_'))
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
            "; put back the object that the job has found, or start without the checkpoint"
                .to_owned()
        }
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

/// Returns the error of a split whose file can't be opened.
#[cold]
pub(crate) fn missing(split: &Split, error: &io::Error) -> Error {
    let at = match &split.at {
        Some(at) if error.kind() == io::ErrorKind::NotFound => at,
        _ => return unreadable(&split.path, error),
    };

    Error::external(format_args!(
        "{} is gone, and the job resumes from a checkpoint that has read {} bytes of it; put it back, or \
         start without the checkpoint",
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
