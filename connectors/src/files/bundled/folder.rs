//! The folder of a sink, on this machine or in a bucket. Files appear in it as a whole.

use super::parts::{end_of_part, is_later};
use crate::files::sink::create_folder;
use crate::files::sink::part_files::{folder_of, remove, sync_folder};
use crate::files::source::names::{is_hidden, tidy_url};
use crate::files::source::objects::is_object;
use crate::files::source::plan::list_folder;
use crate::kit::advice::REPLACE_OUTPUT;
use crate::kit::bucket::{Bucket, explained, failure};
use crate::kit::bundle::{Committable, Progress};
use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::ops::ControlFlow::{self, Break, Continue};
use std::path::{Path, PathBuf};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::hash::random;
use tidegate_engine::location::local_path;

/// The start of the names of local files that are being written.
const UNFINISHED: &str = ".unfinished-part-";

/// A listing counts as sorted after this many further names in order. Those of a directory bucket of S3 have none.
const NAMES_THAT_SHOW_ORDER: usize = 100;

/// The parts of a bucket among which a start looks for those of a lost checkpoint. Each thousand takes a request.
const MAX_CHECKED_PARTS: usize = 20_000;

/// The partitions whose names a sink remembers to have synced. Most of them get no further file.
const MAX_SYNCED_PARTITIONS: usize = 10_000;

pub(super) struct Folder {
    /// The path or URL, with a slash at its end.
    root: String,
    bucket: Option<Bucket>,
    synced_partitions: HashSet<PathBuf>,
}

impl Folder {
    pub fn open(path: &Path) -> Result<Self> {
        let text = path.to_str().filter(|text| !text.is_empty()).ok_or_else(|| {
            Error::user(format_args!(
                "could not write to '{}': name a folder, in UTF-8",
                path.display()
            ))
        })?;

        let bucket = if is_object(path) {
            Some(Bucket::of(text).map_err(failure("open", text))?)
        } else {
            local_path(path).map_err(Error::user)?;
            None
        };
        let text = if bucket.is_some() { &tidy_url(text) } else { text };
        Ok(Folder {
            root: format!("{}/", text.trim_end_matches('/')),
            bucket,
            synced_partitions: HashSet::new(),
        })
    }

    /// Fails if the folder can't be listed.
    pub fn check(&self) -> Result {
        match &self.bucket {
            Some(bucket) => bucket
                .list(&self.root, None, |_, _| Break(()))
                .map_err(failure("list", self.root.trim_end_matches('/'))),
            None => self.starting_with(UNFINISHED).map(drop),
        }
    }

    /// Creates a local folder, and deletes the files that earlier attempts have not finished.
    pub fn prepare(&self) -> Result {
        if self.bucket.is_some() {
            return Ok(());
        }
        create_folder(self.root.as_ref(), true)?;
        self.starting_with(UNFINISHED)?.iter().try_for_each(|path| self.delete(path))
    }

    /// Returns the whole paths of the files whose path in this folder starts with `stem`.
    pub fn starting_with(&self, stem: &str) -> Result<Vec<String>> {
        let start = format!("{}{stem}", self.root);
        let (folder, _) = start.rsplit_once('/').unwrap_or_default();

        let mut found = Vec::new();
        let listed = match &self.bucket {
            Some(bucket) => bucket.list(folder, Some(&start), gather_from(&start, &mut found)),
            None => list_local(folder, &mut found),
        };
        listed.map_err(failure("list", folder))?;

        found.retain(|path| path.starts_with(&start));
        Ok(found)
    }

    /// Returns the parts in all partitions, without those in hidden folders. A bucket is listed only until `enough` are found.
    fn parts(&self, enough: usize) -> Result<Vec<String>> {
        let mut parts = Vec::new();
        let mut add = |path: String| {
            if self.is_output(&path) {
                parts.push(path);
            }
            if parts.len() < enough { Continue(()) } else { Break(()) }
        };

        if let Some(bucket) = &self.bucket {
            bucket
                .list(&self.root, None, |url, _| add(url))
                .map_err(failure("list", &self.root))?;
        } else if Path::new(&self.root).exists() {
            let _ = list_folder(self.root.as_ref(), true)?
                .iter()
                .try_for_each(|path| add(path.display().to_string()));
        }
        Ok(parts)
    }

    /// Returns `true` for a part that readers of this folder see.
    fn is_output(&self, path: &str) -> bool {
        let levels = Path::new(&self.root).components().count();
        end_of_part(path).is_some() && !Path::new(path).iter().skip(levels).any(is_hidden)
    }

    pub fn first_part(&self) -> Result<Option<String>> {
        Ok(self.parts(1)?.pop())
    }

    /// Returns a part that a later checkpoint has committed than the one with these committables.
    pub fn later_part(&self, covered: &[Committable]) -> Result<Option<String>> {
        let enough = if self.bucket.is_some() { MAX_CHECKED_PARTS } else { usize::MAX };
        Ok(self.parts(enough)?.into_iter().find(|part| is_later(part, covered)))
    }

    pub fn expect_no_parts(&self) -> Result {
        let Some(part) = self.first_part()? else {
            return Ok(());
        };
        Err(Error::user(format_args!(
            "{} has output of an earlier run, such as {part}: continue that run with --restore, name another folder, or {REPLACE_OUTPUT}",
            self.root
        )))
    }

    pub fn delete_parts(&self) -> Result {
        let parts = self.parts(usize::MAX)?;
        if self.bucket.is_none() {
            parts.iter().try_for_each(|part| self.expect_inside(part))?;
        }
        parts.iter().try_for_each(|part| self.delete(part))
    }

    /// Fails for a local part to which a link leads out of this folder.
    fn expect_inside(&self, part: &str) -> Result {
        let resolve = |path: &Path| path.canonicalize().map_err(failure("list", &self.root));
        let partition = resolve(folder_of(part.as_ref()))?;
        let below_root = partition.strip_prefix(resolve(self.root.as_ref())?);
        if below_root.is_ok_and(|below| !below.iter().any(is_hidden)) {
            return Ok(());
        }
        Err(Error::user(format_args!(
            "could not replace {part}: a link leads to {}, outside of the sink's output; remove the link or the part",
            partition.display()
        )))
    }

    /// Makes the name of a file survive a loss of power.
    pub fn sync_name(&self, path: &str) -> Result {
        match &self.bucket {
            Some(_) => Ok(()),
            None => sync_folder(folder_of(path.as_ref())),
        }
    }

    pub fn delete(&self, path: &str) -> Result {
        match &self.bucket {
            Some(bucket) => bucket.delete(path).map_err(failure("delete", path)),
            None => remove(path.as_ref()),
        }
    }

    /// Creates the local folder of a partition, and syncs its name once.
    fn create_partition(&mut self, partition: &Path) -> Result {
        // A user may have deleted it since.
        if self.synced_partitions.contains(partition) && partition.is_dir() {
            return Ok(());
        }

        create_folder(partition, true)?;
        if self.synced_partitions.len() == MAX_SYNCED_PARTITIONS {
            self.synced_partitions.clear();
        }
        self.synced_partitions.insert(partition.to_owned());
        Ok(())
    }

    /// Creates a file with the content that `write` gives it. Returns its size.
    pub fn create(
        &mut self,
        name: &str,
        progress: &Progress,
        write: impl FnOnce(&File) -> Result,
    ) -> Result<u64> {
        let path = format!("{}{name}", self.root);
        let failed = failure("write", &path);
        let write_in = |folder: &Path, file: io::Result<File>| {
            let written =
                file.map_err(Error::external).and_then(|file| write(&file).map(|()| file));
            written.map_err(|error| {
                explained(format_args!("could not write a file in {}", folder.display()), &error)
            })
        };

        let file;
        if let Some(bucket) = &self.bucket {
            file = write_in(&std::env::temp_dir(), tempfile::tempfile())?;
            progress.retry(|| bucket.upload(&path, &file).map_err(&failed))?;
        } else {
            let hidden = format!("{}{UNFINISHED}{:016x}", self.root, random());
            file = write_in(self.root.as_ref(), File::create_new(&hidden))?;
            file.sync_all().map_err(&failed)?;

            let partition = folder_of(path.as_ref());
            self.create_partition(partition)?;
            progress.retry(|| fs::rename(&hidden, &path).map_err(&failed))?;
            sync_folder(partition)?;
        }
        Ok(file.metadata().map_err(&failed)?.len())
    }
}

/// Returns a visitor that keeps the URLs with this start. It ends a sorted listing once it is past them.
fn gather_from<M>(
    start: &str,
    found: &mut Vec<String>,
) -> impl FnMut(String, M) -> ControlFlow<()> {
    let mut previous = start.to_owned();
    let mut is_sorted = true;
    let mut others = 0;

    move |url, _| {
        if url.starts_with(start) {
            found.push(url.clone());
        } else {
            others += 1;
        }
        is_sorted &= previous <= url;
        previous = url;
        if is_sorted && others > NAMES_THAT_SHOW_ORDER { Break(()) } else { Continue(()) }
    }
}

fn list_local(folder: &str, paths: &mut Vec<String>) -> io::Result<()> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        paths.push(entry?.path().display().to_string());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_sorted_listing_ends_early() {
        let sorted: Vec<_> = (1000..2000).map(|number| format!("part-{number}")).collect();
        let reversed = sorted.iter().rev().cloned().collect();

        for (listing, ends_early) in [(sorted, true), (reversed, false)] {
            let mut found = Vec::new();
            let mut gather = gather_from("part-100", &mut found);
            let end = listing.into_iter().try_for_each(move |url| gather(url, ()));
            assert_eq!((found.len(), end.is_break()), (10, ends_early));
        }
    }
}
