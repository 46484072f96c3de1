//! Publishes a bundle as one part file for each partition.
//!
//! A part is named `part-<subtask>-<first segment>-<attempt>-<end>`. So its name tells a recovery which rows are visible.

use super::folder::Folder;
use crate::kit::bundle::{Bundle, Cause, Committable, Contents, Piece, Progress, Target};
use crate::kit::failpoints::failpoint;
use std::fs::File;
use tidegate_engine::error::Result;

/// Makes files from the pieces of segments.
pub(crate) trait PartFormat: Send + 'static {
    const EXTENSION: &str;
    /// Work that the files of one bundle share.
    type Cache: Default;

    fn write(
        &self,
        contents: &Contents<'_>,
        pieces: &[Piece],
        cache: &mut Self::Cache,
        file: &File,
    ) -> Result;
}

/// The origin of a part's rows.
struct PartName {
    subtask: u32,
    attempt: u64,
    /// The number after that of its last segment.
    end: u64,
}

/// Returns the end of a part's segments; `None` for other files.
pub(super) fn end_of_part(path: &str) -> Option<u64> {
    parse_name(path).map(|name| name.end)
}

/// Returns `true` for a part with rows that came after the checkpoint with these committables.
pub(super) fn is_later(path: &str, covered: &[Committable]) -> bool {
    parse_name(path).is_some_and(|name| {
        let is_of_writer =
            |one: &&Committable| (one.run.attempt, one.subtask) == (name.attempt, name.subtask);
        let end = covered.iter().filter(is_of_writer).map(Committable::end).max();
        end.is_some_and(|end| name.end > end)
    })
}

fn parse_name(path: &str) -> Option<PartName> {
    let name = path.rsplit('/').next()?;
    let stem = name.strip_suffix(".parquet").unwrap_or(name);
    let ["part", subtask, first, attempt, end] = stem.split('-').collect::<Vec<_>>()[..] else {
        return None;
    };

    // Other programs call their files parts, too.
    if first.parse::<u64>().is_err() || attempt.len() != 16 {
        return None;
    }
    let attempt = u64::from_str_radix(attempt, 16).ok()?;
    Some(PartName { subtask: subtask.parse().ok()?, attempt, end: end.parse().ok()? })
}

pub(super) struct Parts<F> {
    pub folder: Folder,
    pub format: F,
}

impl<F: PartFormat> Parts<F> {
    /// Returns `true` if an earlier attempt has published the file of an inherited bundle.
    fn exists(&self, stem: &str, bundle: &Bundle) -> Result<bool> {
        for part in self.folder.starting_with(stem)? {
            if end_of_part(&part) >= Some(bundle.end()) {
                // That attempt may have died before its sync, and the next checkpoint no longer has these rows.
                self.folder.sync_name(&part)?;
                return Ok(true);
            }
            // A run from an older checkpoint has closed the same bundle earlier. The new file has these rows, too.
            if end_of_part(&part).is_some() {
                self.folder.delete(&part)?;
            }
        }
        Ok(false)
    }
}

impl<F: PartFormat> Target for Parts<F> {
    fn publish(&mut self, bundle: &Bundle, progress: &Progress) -> Result {
        let contents = Contents::of(&bundle.segments)?;
        let mut cache = F::Cache::default();

        for (partition, pieces) in &contents.partitions {
            let stem = format!(
                "{partition}part-{}-{}-{:016x}-",
                bundle.subtask, bundle.first, bundle.run.attempt
            );
            if bundle.cause == Cause::Recovery && progress.retry(|| self.exists(&stem, bundle))? {
                continue;
            }

            let name = format!("{stem}{}{}", bundle.end(), F::EXTENSION);
            let bytes = self.folder.create(&name, progress, |file| {
                self.format.write(&contents, pieces, &mut cache, file)?;
                failpoint!("bundle::before_file");
                Ok(())
            })?;
            failpoint!("bundle::after_file");
            progress.count_file(bytes);
        }
        Ok(())
    }
}
