//! The files and folders that a source was given, and the files that they have now.

use super::names::{FileSet, TABLE_LOGS, warn_of_table};
use super::objects::{expect_local, is_object};
use super::pattern;
use super::plan::{Split, list_folder, path_parameter, unreadable};
use crate::mapping::names::warn_once;
use serde_json::json;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tidegate_engine::checkpoint::StateParameters;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::location::without_file_scheme;

#[derive(Clone, Debug)]
pub(crate) struct Inputs {
    pub(crate) paths: Vec<PathBuf>,
    /// `true` if nested folders are read, too.
    pub(crate) recursive: bool,
    pub(crate) skipped: FileSet,
    /// Objects that are continued although they have another ETag.
    pub(crate) trusted: FileSet,
}

impl Inputs {
    pub(crate) fn new(paths: Vec<PathBuf>) -> Self {
        Inputs {
            paths: paths.into_iter().map(without_file_scheme).collect(),
            recursive: true,
            skipped: FileSet::default(),
            trusted: FileSet::default(),
        }
    }

    /// Returns `true` if the files are in buckets.
    pub(crate) fn are_objects(&self) -> bool {
        self.paths.iter().any(|path| is_object(path))
    }

    /// Returns the default interval at which followed files are listed. Buckets charge for each request.
    pub(crate) fn poll_interval(&self) -> Duration {
        Duration::from_millis(if self.are_objects() { 10_000 } else { 200 })
    }

    /// Returns `true` if the program leaves a file out.
    pub(crate) fn skips(&self, file: &Path) -> bool {
        let entry = self.skipped.entry_for(file);
        warn_once(entry.map(|entry| format!("skipping {}, as the job asks", entry.display())));
        entry.is_some()
    }

    /// Returns a split of a checkpoint as this run reads it, unless it is skipped.
    pub(crate) fn resumed(&self, mut split: Split) -> Option<Split> {
        if let Some(version) = &mut split.version
            && self.trusted.entry_for(&split.path).is_some()
        {
            version.etag = None;
        }
        (!self.skips(&split.path)).then_some(split)
    }

    /// Adds a split for each present file that `keep` accepts. After an error, `found` has those up to it.
    pub(crate) fn find(
        &self,
        is_followed: bool,
        keep: &mut (dyn FnMut(&Split) -> bool + Send),
        found: &mut Vec<Split>,
    ) -> Result {
        #[cfg(feature = "s3")]
        if self.paths.iter().all(|path| is_object(path)) {
            return super::objects::find(self, is_followed, keep, found);
        }

        let files = self.list(is_followed)?.into_iter().map(|path| Split::new(path, None));
        found.extend(files.filter(keep));
        Ok(())
    }

    /// Returns a split for each present file. Fails if there is none, unless files are followed or skipped.
    pub(crate) fn files(&self, is_followed: bool) -> Result<Vec<Split>> {
        let mut files = Vec::new();
        let mut paths = HashSet::new();
        self.find(is_followed, &mut |file| paths.insert(file.path.clone()), &mut files)?;
        if !self.are_objects() {
            warn_of_tables(&files);
        }

        self.trusted.check_against(&self.paths);
        let may_skip_all = self.skipped.check_against(&self.paths);
        if is_followed || !files.is_empty() || may_skip_all {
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
            if found.is_empty() && !is_followed && !self.skipped.concerns(path) {
                return Err(Error::user(format_args!(
                    "no file matches '{}'; check the path and the pattern",
                    path.display()
                )));
            }
            paths.append(&mut found);
        }

        let mut files = Vec::new();
        for path in paths.iter().filter(|path| !self.skips(path)) {
            let meta = fs::metadata(path).map_err(|error| unreadable(path, &error))?;
            if meta.is_dir() {
                files.append(&mut list_folder(path, self.recursive)?);
            } else {
                files.push(path.as_path().into());
            }
        }

        files.retain(|file| !self.skips(file));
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
        let skipped: BTreeSet<String> = self.skipped.entries().map(path_parameter).collect();

        StateParameters::default()
            .fixed("input", Vec::from_iter(paths).join(", "))
            .fixed("recursion into folders", self.recursive)
            .changeable("list of skipped files", json!(skipped), move |saved| {
                serde_json::from_str(saved).is_ok_and(|saved| skipped.is_superset(&saved))
            })
    }
}

/// Warns of each table in whose folder some of these local files are.
fn warn_of_tables(files: &[Split]) {
    let folders: BTreeSet<_> =
        files.iter().flat_map(|file| file.path.ancestors().skip(1)).collect();
    for folder in folders {
        let logs = TABLE_LOGS.iter().map(|log| folder.join(log));
        logs.filter(|log| log.is_dir()).for_each(|log| warn_of_table(&log));
    }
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
