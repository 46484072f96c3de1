//! The ways in which the runs of a job have spelled the folders that it follows.
//!
//! A checkpoint knows a file by the hash of its path, so `./in/a` would be new after `in/a`. Absolute paths are no cure, because
//! another machine may mount the folder elsewhere.

use super::names::plain_spelling;
use super::objects::is_object;
use super::pattern::last_existing_folder;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use tidegate_engine::location::{equal_schemes, split_key, split_url};

/// A bucket or a local folder. Checkpoints store it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Root {
    spelling: OsString,
    /// The place to which that has led. A link may lead elsewhere in the next run.
    place: OsString,
}

impl Root {
    /// Returns the bucket of an input, or the last folder of its path that exists.
    pub fn of(input: &Path) -> Self {
        if is_object(input) {
            let (bucket, _) = split_key(input.to_str().unwrap_or_default());
            return Root { place: plain_spelling(bucket.as_ref()).into(), spelling: bucket.into() };
        }

        let folder = last_existing_folder(input);
        let place = Path::new(".").join(folder).canonicalize().unwrap_or_default();
        Root { spelling: folder.into(), place: place.into() }
    }

    /// Returns the usual spellings, for checkpoints of version 0.1.1, which don't tell theirs.
    pub fn guesses(&self) -> Vec<Root> {
        let spelling = Path::new(&self.spelling);
        let others: Vec<PathBuf> = match split_url(spelling) {
            Some((scheme, bucket)) => equal_schemes(&scheme)
                .iter()
                .map(|scheme| format!("{scheme}://{bucket}").into())
                .collect(),
            None => vec![
                "".into(),
                ".".into(),
                "/".into(),
                plain_spelling(spelling),
                Path::new(".").join(spelling),
                std::path::absolute(spelling).unwrap_or_default(),
            ],
        };

        // That version kept a doubled slash in the URL of a single object.
        let mut doubled = self.clone();
        doubled.spelling.push("//");
        let guessed = others.iter().map(|other| Root::of(other));
        guessed.chain(is_object(spelling).then_some(doubled)).collect()
    }

    /// Returns the paths that a file below this root has had in the runs with other ones.
    pub fn aliases(&self, file: &Path, others: &BTreeSet<Root>) -> Vec<PathBuf> {
        let Ok(below) = file.strip_prefix(&self.spelling) else { return Vec::new() };
        let place = Path::new(&self.place).join(below);
        let alias = |other: &Root| {
            Some(Path::new(&other.spelling).join(place.strip_prefix(&other.place).ok()?))
        };
        others.iter().filter_map(alias).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guesses_stay_in_their_store() {
        let root = Root::of("s3://b/in/*".as_ref());
        let aliases = root.aliases("s3://b/in/a".as_ref(), &root.guesses().into_iter().collect());

        let texts: Vec<_> = aliases.iter().filter_map(|alias| alias.to_str()).collect();
        assert_eq!(texts, ["s3://b/in/a", "s3://b//in/a", "s3a://b/in/a", "s3p://b/in/a"]);
    }
}
