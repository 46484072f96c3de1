//! The rules for the names of files: which ones are data, and which ones are the same.

use super::pattern::{OPTIONS, WILDCARDS};
use crate::mapping::names::warn_once;
use glob::Pattern;
use std::ffi::OsStr;
use std::path::{Component, Path, PathBuf};
use tidegate_engine::location::{bucket_scheme, split_url, without_file_scheme};

/// The end of the name of a file that Hadoop is still copying.
pub(crate) const BEING_COPIED: &str = "._COPYING_";

/// The folders in which Delta Lake, Hudi and Spark's streams note which of their files count.
pub(super) const TABLE_LOGS: [&str; 3] = ["_delta_log", ".hoodie", "_spark_metadata"];

/// Returns `true` for names that begin with `.` or `_`. Hadoop, Spark and Flink use them for metadata, such as `_SUCCESS`, and
/// for files that are still being written.
pub(crate) fn is_hidden(name: &OsStr) -> bool {
    matches!(name.as_encoded_bytes().first(), Some(b'.' | b'_'))
}

/// Returns `true` for the files and folders that a source reads. As in Spark, those include partitions such as `_day=1`.
pub(crate) fn is_data(name: &OsStr) -> bool {
    let bytes = name.as_encoded_bytes();
    let is_partition = bytes.starts_with(b"_") && bytes.contains(&b'=');
    (is_partition || !is_hidden(name)) && !bytes.ends_with(BEING_COPIED.as_bytes())
}

/// Warns of one of the [`TABLE_LOGS`]. It is no error, because a table that has only got new rows is read correctly.
pub(super) fn warn_of_table(log: &Path) {
    warn_once(Some(format!(
        "the files beside {} belong to a table, and are read without its log, so deleted rows and old copies appear too; \
         export the table to another folder, and read that",
        log.display()
    )));
}

/// Removes the slashes and dots that joined variables leave in a path, as a file system would.
#[cfg(feature = "s3")]
pub(super) fn tidy_path(path: &str) -> String {
    Vec::from_iter(path.split('/').filter(|name| !matches!(*name, "" | "."))).join("/")
}

#[cfg(feature = "s3")]
pub(crate) fn tidy_url(url: &str) -> String {
    let (bucket, key) = tidegate_engine::location::split_key(url);
    format!("{bucket}/{}", tidy_path(key)).trim_end_matches('/').to_owned()
}

/// Returns the same path for all schemes of a store, and with or without `./`.
pub(super) fn plain_spelling(path: &Path) -> PathBuf {
    match split_url(path) {
        Some((scheme, rest)) if let Some(scheme) = bucket_scheme(&scheme) => {
            format!("{scheme}://{}", rest.replacen(".blob.core.", ".dfs.core.", 1)).into()
        }
        _ => path.components().filter(|part| *part != Component::CurDir).collect(),
    }
}

/// Files that an option names: one by one, by their folders, or by patterns.
#[derive(Clone, Debug, Default)]
pub(crate) struct FileSet(Vec<(PathBuf, Option<Pattern>)>);

impl FileSet {
    pub fn add(&mut self, paths: Vec<PathBuf>) {
        for path in paths.into_iter().map(|path| plain_spelling(&without_file_scheme(path))) {
            // Only these two make a pattern, so that any name can be copied from a message.
            let pattern = path.to_str().filter(|text| text.contains(['*', '?']));
            let pattern = pattern.and_then(|text| {
                Pattern::new(&text.trim_end_matches('/').replace('[', "[[]")).ok()
            });
            if !path.as_os_str().is_empty() {
                self.0.push((path, pattern));
            }
        }
    }

    pub fn entries(&self) -> impl Iterator<Item = &Path> {
        self.0.iter().map(|(entry, _)| entry.as_path())
    }

    /// Returns `true` if an entry may include a file of this input.
    pub fn concerns(&self, input: &Path) -> bool {
        self.entries().any(|entry| may_overlap(entry, input))
    }

    /// Returns `true` if an entry may include a file of these inputs. Warns of each one that can't.
    pub fn check_against(&self, inputs: &[PathBuf]) -> bool {
        let (related, others): (Vec<_>, Vec<_>) =
            self.entries().partition(|entry| inputs.iter().any(|input| may_overlap(entry, input)));

        for entry in others {
            warn_once(Some(format!(
                "'{}' is outside of the files that the source reads; begin it as their path begins",
                entry.display()
            )));
        }
        !related.is_empty()
    }

    /// Returns the first entry that includes a file.
    pub fn entry_for(&self, file: &Path) -> Option<&Path> {
        if self.0.is_empty() {
            return None;
        }

        // As paths, the different keys `a//b` and `a/b` would be equal.
        let file = plain_spelling(file);
        let is_named = |path: &Path| {
            path.as_os_str() == file.as_os_str()
                || file.ancestors().skip(1).any(|folder| folder == path)
        };
        let matches = |pattern: &Pattern| {
            file.ancestors().any(|path| pattern.matches_path_with(path, OPTIONS))
        };
        let entry = self
            .0
            .iter()
            .find(|(path, pattern)| is_named(path) || pattern.as_ref().is_some_and(matches));
        entry.map(|(path, _)| path.as_path())
    }
}

fn may_overlap(entry: &Path, input: &Path) -> bool {
    entry.iter().zip(&plain_spelling(input)).all(|(of_entry, of_input)| {
        let [of_entry, of_input] = [of_entry, of_input].map(OsStr::to_string_lossy);
        of_entry == of_input
            || of_input.contains(WILDCARDS)
            || Pattern::new(&of_entry).is_ok_and(|pattern| pattern.matches(&of_input))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_option_names_files_folders_and_patterns_and_no_others() {
        let mut set = FileSet::default();
        set.add(
            ["", "x[1]?", "s3a://b/a[1]", "s3://b/old/", "s3://b/x//y", "./in/2019-*"]
                .map(Into::into)
                .into(),
        );

        for file in ["x[1]\t", "s3://b/a[1]", "s3p://b/old/d/e", "s3://b/x//y", "in/2019-01/a"] {
            assert!(set.entry_for(file.as_ref()).is_some(), "{file}");
        }
        for file in ["s3://b/a1", "s3://b/older", "s3://b/x/y", "in/2020-01/a"] {
            assert_eq!(set.entry_for(file.as_ref()), None, "{file}");
        }
        assert!(set.check_against(&["in".into()]) && !set.check_against(&["s3://b/typo".into()]));
    }
}
