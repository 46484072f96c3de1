//! Finds the objects that a URL names: one object, those below a folder, or those that match a pattern.

use super::Version;
use crate::files::source::inputs::Inputs;
use crate::files::source::names::{
    TABLE_LOGS, is_data, plain_spelling, tidy_path, tidy_url, warn_of_table,
};
use crate::files::source::pattern::{self, OPTIONS, WILDCARDS, is_metadata};
use crate::files::source::plan::Split;
use crate::kit::advice::SKIP_FILE;
use crate::kit::bucket::{Bucket, failure, is_addressable};
use crate::mapping::names::warn_once;
use glob::Pattern;
use object_store::ObjectMeta;
use std::collections::{BTreeSet, HashMap};
use std::io::{self, ErrorKind};
use std::ops::ControlFlow::{Break, Continue};
use std::path::{Path, PathBuf};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::location::split_key;

/// Takes the URL and the description of an object.
type Visit<'a> = dyn FnMut(&str, ObjectMeta) + Send + 'a;

/// Does [`Inputs::find`] for buckets.
pub(crate) fn find(
    inputs: &Inputs,
    is_followed: bool,
    keep: &mut (dyn FnMut(&Split) -> bool + Send),
    found: &mut Vec<Split>,
) -> Result {
    // With one spelling for each bucket, an object that two inputs name has one URL.
    let mut spellings = HashMap::new();
    for url in inputs.paths.iter().filter_map(|path| path.to_str()) {
        let (bucket, key) = split_key(url);
        let bucket = spellings.entry(plain_spelling(bucket.as_ref())).or_insert(bucket);

        let first = found.len();
        search(&format!("{bucket}/{key}"), inputs, is_followed, &mut |url, object| {
            let version = Some(Version { size: object.size, etag: object.e_tag });
            let split = Split { version, ..Split::new(Path::new(url).into(), None) };
            if !inputs.skips(&split.path) && keep(&split) {
                found.push(split);
            }
        })?;

        // The directory buckets of S3 list in no order.
        found[first..].sort_by(|one, other| one.path.as_os_str().cmp(other.path.as_os_str()));
    }
    Ok(())
}

fn search(given: &str, inputs: &Inputs, is_followed: bool, visit: &mut Visit<'_>) -> Result {
    let failed = failure("list", given);
    let bucket = Bucket::of(given).map_err(&failed)?;
    let url = tidy_url(given);
    if !url.contains(['*', '?']) && inputs.skips(url.as_ref()) {
        return Ok(());
    }

    let is_folder = given.ends_with('/') || split_key(&url).1.is_empty();
    let head = if is_folder { Ok(None) } else { bucket.head(&url) };
    let refusal = match head {
        // Some tools mark a folder with an empty object.
        Ok(Some(object)) if object.size > 0 => {
            visit(&url, object);
            return Ok(());
        }
        Ok(_) => None,
        // The rights for `in/*` don't include the key `in`.
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Some(error),
        Err(error) => return Err(failed(error)),
    };

    let folder = literal_folder(&bucket, &url).map_err(&failed)?;
    let has_objects = Wanted::new(&url, folder, inputs.recursive)?.list(&bucket, inputs, visit)?;
    match refusal.filter(|_| !has_objects) {
        Some(_) if is_followed => warn_once(Some(format!(
            "{url} is followed as a folder, which is empty so far; if it is an object, let these credentials read it"
        ))),
        Some(error) => return Err(failed(error)),
        None => {}
    }
    Ok(())
}

/// Returns the start of a URL that is no pattern. A folder that exists is none, whichever characters it has.
fn literal_folder<'a>(bucket: &Bucket, url: &'a str) -> io::Result<&'a str> {
    let mut folder = split_key(url).0;
    for name in split_key(url).1.split_terminator('/') {
        let inner = &url[..folder.len() + 1 + name.len()];
        let mut is_literal = !name.contains(WILDCARDS);
        if !is_literal {
            bucket.list_all(inner, None, |_, _| {
                is_literal = true;
                Break(())
            })?;
        }

        if !is_literal {
            break;
        }
        folder = inner;
    }
    Ok(folder)
}

/// A folder, and the rules for the paths below it.
struct Wanted<'a> {
    folder: &'a str,
    /// The empty pattern matches the folder itself.
    patterns: Vec<Pattern>,
    recursive: bool,
}

impl<'a> Wanted<'a> {
    fn new(url: &str, folder: &'a str, recursive: bool) -> Result<Self> {
        let patterns = pattern::expand_braces(url[folder.len()..].trim_start_matches('/'))
            .iter()
            .map(|text| Pattern::new(text))
            .collect::<Result<_, _>>()
            .map_err(|error| Error::user(format_args!("invalid pattern '{url}': {error}")))?;
        Ok(Wanted { folder, patterns, recursive })
    }

    /// Visits the wanted objects. Returns `true` if there is one.
    fn list(&self, bucket: &Bucket, inputs: &Inputs, visit: &mut Visit<'_>) -> Result<bool> {
        let mut logs = BTreeSet::new();
        let mut folders = BTreeSet::new();
        let mut odd = None;

        let listed = bucket.list_all(self.folder, None, |url, object| {
            let below = PathBuf::from(tidy_path(url.get(self.folder.len()..).unwrap_or_default()));
            let is_log = |path: &&Path| TABLE_LOGS.iter().any(|log| path.ends_with(log));
            logs.extend(below.ancestors().find(is_log).map(Path::to_owned));

            if object.size == 0 || url.ends_with('/') || !self.matches(&below) {
                return Continue(());
            }
            if !is_addressable(&url) && !inputs.skips(url.as_ref()) {
                odd = Some(url);
                return Break(());
            }
            folders.extend(below.parent().map(Path::to_owned));
            visit(&url, object);
            Continue(())
        });
        listed.map_err(failure("list", self.folder))?;

        for log in logs {
            let table = log.parent().unwrap_or(&log);
            if folders.iter().any(|folder| folder.starts_with(table)) {
                warn_of_table(&Path::new(self.folder).join(log));
            }
        }
        odd.map_or(Ok(!folders.is_empty()), |url| Err(not_addressable(&url)))
    }

    /// Returns `true` for data that a pattern matches, or that is in a folder which one matches.
    fn matches(&self, path: &Path) -> bool {
        let levels = if self.recursive { usize::MAX } else { 2 };
        let data_levels = path.iter().rev().take_while(|name| is_data(name)).count();
        let is_match = |path: &Path| {
            self.patterns.iter().any(|pattern| {
                pattern.matches_path_with(path, OPTIONS) && !is_metadata(path, pattern.as_str())
            })
        };
        path.ancestors().take(levels.min(data_levels + 1)).any(is_match)
    }
}

fn not_addressable(url: &str) -> Error {
    // In this form, the name fits one line, and works as a pattern.
    let shown = url.replace(|character: char| character.is_ascii_control(), "?");
    Error::user(format_args!(
        "can't read {shown}: keys with '//', '/./' or a control character are not supported; rename it, or {SKIP_FILE}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_and_folders_mean_the_same_as_local_ones() {
        let matching = |url, recursive| {
            let wanted = Wanted::new(url, "s3://b/f", recursive).expect("it is valid");
            Vec::from_iter(
                ["a.csv", "d=1/b.gz", "d=1/_SUCCESS", ".tmp/c.csv", "a.csv._COPYING_"]
                    .into_iter()
                    .filter(|path| wanted.matches(path.as_ref())),
            )
        };

        assert_eq!(matching("s3://b/f/", true), ["a.csv", "d=1/b.gz"]);
        assert_eq!(matching("s3://b/f", false), ["a.csv"]);
        assert_eq!(matching("s3://b/f/*.{csv,gz}", true), ["a.csv"]);
        assert_eq!(matching("s3://b/f/*/_S*", true), ["d=1/_SUCCESS"]);
        assert_eq!(matching("s3://b/f/d=[0-4]", true), ["d=1/b.gz"]);
    }
}
