//! Follows a folder whose files appear as a whole and never change. Each name is read once.
//!
//! Times of modification can't tell which files are new: an upload in parts has the time of its start. So checkpoints keep a
//! hash of each name.

use super::plan::{Inputs, Split};
use crate::files::identity::checksum;
use crate::files::read_positions;
use std::collections::HashSet;
use std::path::Path;
use std::time::{Duration, Instant};
use tidegate_engine::build::OpenContext;
use tidegate_engine::error::{ErrorKind, Result};
use tidegate_engine::metrics::Gauge;

/// The time for which a source waits for a store that fails.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) fn name_hash(path: &Path) -> u64 {
    checksum(path.as_os_str().as_encoded_bytes())
}

/// Finds the new files of one subtask.
pub(crate) struct Listing {
    inputs: Inputs,
    pub every: Duration,
    subtask: u64,
    parallelism: u64,
    seen: HashSet<u64>,
    failing_since: Option<Instant>,
    silence: Gauge,
}

impl Listing {
    /// Returns the listing of a subtask, and the files that it continues.
    pub fn restore(
        inputs: &Inputs,
        every: Duration,
        context: &OpenContext<'_>,
    ) -> Result<(Self, Vec<Split>)> {
        let mut listing = Listing {
            inputs: inputs.clone(),
            every,
            subtask: context.subtask().into(),
            parallelism: context.parallelism().into(),
            seen: HashSet::new(),
            failing_since: None,
            silence: context.metrics().add_group("listing").gauge("silence.seconds"),
        };

        let mut splits = Vec::new();
        for saved in context.all_restored_splits().unwrap_or_default() {
            match read_positions::decode_names(&saved) {
                Some(names) => names.for_each(|name| {
                    listing.claim(name);
                }),
                None => splits.push(read_positions::decode(&saved)?),
            }
        }

        splits.retain(|split| listing.owns(name_hash(&split.path)));
        Ok((listing, splits))
    }

    fn owns(&self, name: u64) -> bool {
        name % self.parallelism == self.subtask
    }

    /// Returns `true` for a name of this subtask that it sees for the first time.
    fn claim(&mut self, name: u64) -> bool {
        self.owns(name) && self.seen.insert(name)
    }

    pub fn seen(&self) -> Vec<u64> {
        self.seen.iter().copied().collect()
    }

    /// Returns the files that have appeared since the last call.
    pub fn find_new(&mut self) -> Result<Vec<Split>> {
        let mut answered = Instant::now();
        let mut found = Vec::new();
        let listed = self.inputs.clone().each_file(true, &mut |split| {
            // The listing of a million objects takes minutes, which are no outage.
            answered = Instant::now();
            if self.claim(name_hash(&split.path)) {
                found.push(split);
            }
        });

        self.failing_since = listed.is_err().then(|| self.failing_since.unwrap_or(answered));
        let silence = self.failing_since.map_or(Duration::ZERO, |since| since.elapsed());
        self.silence.set(silence.as_secs_f64());

        match listed {
            Err(error) if error.kind() == ErrorKind::External && silence < READ_TIMEOUT => {
                tracing::warn!(%error, "could not look for new files; the job waits")
            }
            listed => listed?,
        }
        Ok(found)
    }
}

/// Estimates the unread records of listed files, from the sizes of those that are finished.
#[derive(Default)]
pub(crate) struct Backlog {
    found_bytes: u64,
    finished_bytes: u64,
    finished_records: u64,
    /// The records that the reader has emitted.
    pub records: u64,
}

impl Backlog {
    pub fn add(&mut self, file: &Split) {
        self.found_bytes += file.version.as_ref().map_or(0, |version| version.size);
    }

    pub fn finish(&mut self, file: &Split) {
        self.finished_bytes += file.version.as_ref().map_or(0, |version| version.size);
        self.finished_records = self.records;
    }

    /// Returns `None` while the first file is being read.
    pub fn estimate(&self) -> Option<u64> {
        if self.found_bytes == self.finished_bytes {
            return Some(0);
        }
        let all = (u128::from(self.found_bytes) * u128::from(self.finished_records))
            .checked_div(self.finished_bytes.into())?;
        Some((all as u64).saturating_sub(self.records))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::source::objects::Version;

    #[test]
    fn the_backlog_follows_from_the_first_file() {
        let files = [100, 900].map(|size| Split {
            version: Some(Version { size, etag: None }),
            ..Split::new(Path::new("a").into(), None)
        });
        let mut backlog = Backlog { records: 10, ..Backlog::default() };
        files.iter().for_each(|file| backlog.add(file));
        assert_eq!(backlog.estimate(), None);

        backlog.finish(&files[0]);
        backlog.records += 5;
        assert_eq!(backlog.estimate(), Some(85));

        backlog.finish(&files[1]);
        assert_eq!(backlog.estimate(), Some(0));
    }
}
