//! Finds the objects that a URL names: one object, those below a folder, or those that match a pattern.

use super::Version;
use crate::files::source::pattern::{self, OPTIONS, WILDCARDS};
use crate::files::source::plan::{Split, is_data};
use crate::kit::bucket::{Bucket, failure, split_key};
use glob::Pattern;
use object_store::ObjectMeta;
use std::ops::ControlFlow::Continue;
use std::path::Path;
use tidegate_engine::error::{Error, Result};

/// Calls `visit` with a split for each object.
pub(crate) fn find(path: &Path, recursive: bool, visit: &mut (dyn FnMut(Split) + Send)) -> Result {
    let url = &*path.to_string_lossy();
    let failed = failure("list", url);
    let bucket = Bucket::of(url).map_err(&failed)?;
    let mut add = |url: &str, object: ObjectMeta| {
        let version = Some(Version { size: object.size, etag: object.e_tag });
        visit(Split { version, ..Split::new(Path::new(url).into(), None) });
    };

    // Some tools mark a folder with an empty object.
    let is_folder = url.ends_with('/') || split_key(url).1.is_empty();
    if !is_folder
        && let Some(object) = bucket.head(url).map_err(&failed)?
        && object.size > 0
    {
        add(url, object);
        return Ok(());
    }

    let wanted = Wanted::new(url, recursive)?;
    let listed = bucket.list(wanted.folder, None, |url, object| {
        if object.size > 0
            && url.get(wanted.folder.len() + 1..).is_some_and(|below| wanted.matches(below))
        {
            add(&url, object);
        }
        Continue(())
    });
    listed.map_err(&failed)
}

/// A folder, and the rules for the paths below it.
struct Wanted<'a> {
    folder: &'a str,
    /// The empty pattern matches the folder itself.
    patterns: Vec<Pattern>,
    recursive: bool,
}

impl<'a> Wanted<'a> {
    fn new(url: &'a str, recursive: bool) -> Result<Self> {
        let url = url.trim_end_matches('/');
        let slash = url.find(WILDCARDS).and_then(|at| url[..at].rfind('/'));
        let (folder, pattern) = slash.map_or((url, ""), |at| (&url[..at], &url[at + 1..]));

        let patterns = pattern::expand_braces(pattern)
            .iter()
            .map(|text| Pattern::new(text))
            .collect::<Result<_, _>>()
            .map_err(|error| Error::user(format_args!("invalid pattern '{url}': {error}")))?;
        Ok(Wanted { folder, patterns, recursive })
    }

    /// Returns `true` for data that a pattern matches, or that is in a folder which one matches.
    fn matches(&self, path: &str) -> bool {
        let path = Path::new(path);
        let levels = if self.recursive { usize::MAX } else { 2 };
        let is_match = |path: &Path| {
            self.patterns.iter().any(|pattern| pattern.matches_path_with(path, OPTIONS))
        };
        path.iter().all(is_data) && path.ancestors().take(levels).any(is_match)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_and_folders_mean_the_same_as_local_ones() {
        let matching = |url, recursive| {
            let wanted = Wanted::new(url, recursive).expect("it is valid");
            assert_eq!(wanted.folder, "s3://b/f");
            Vec::from_iter(
                ["a.csv", "d=1/b.gz", "d=1/_SUCCESS", ".tmp/c.csv"]
                    .into_iter()
                    .filter(|path| wanted.matches(path)),
            )
        };

        assert_eq!(matching("s3://b/f/", true), ["a.csv", "d=1/b.gz"]);
        assert_eq!(matching("s3://b/f", false), ["a.csv"]);
        assert_eq!(matching("s3://b/f/*.{csv,gz}", true), ["a.csv"]);
        assert_eq!(matching("s3://b/f/d=[0-4]", true), ["d=1/b.gz"]);
    }
}
