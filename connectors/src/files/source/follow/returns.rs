//! Recognizes followed files whose lines end with carriage returns alone.
//!
//! A growing file may still get its first newline, and then carriage returns are data. So such a file must rest for a
//! while before it counts. From then on it stays what it is, even if newlines are appended: all subtasks must find the
//! same first record, which decides who reads the file.

use super::followed::Followed;
use crate::files::identity::{Head, Identity, Stamp};
use crate::files::source::read_options::ReadOptions;
use crate::files::source::text::line_end::LineEnd;
use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The time without changes after which a file without newlines counts as complete.
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(5);

/// The files whose lines end, or seem to end, with carriage returns.
pub(super) struct Returns {
    /// The recognized files by their inodes, those of other subtasks too.
    recognized: HashMap<u64, Identity>,
    /// Files that may still get a newline, with the time since which they haven't changed.
    waiting: HashMap<Arc<Path>, (Stamp, Instant)>,
}

impl Returns {
    /// Starts with the files in the checkpoint.
    pub(super) fn new(recognized: HashMap<u64, Identity>) -> Self {
        Returns { recognized, waiting: HashMap::new() }
    }

    /// Forgets waiting files that no longer exist.
    pub(super) fn retain(&mut self, exists: impl Fn(&Path) -> bool) {
        self.waiting.retain(|path, _| exists(path));
    }

    /// Returns the end of a file's lines and, once it has a record, its identity. Returns `None` if the file must be
    /// examined again in the next scan.
    pub(super) fn identify<'a>(
        &mut self,
        path: &Arc<Path>,
        stamp: &Stamp,
        head: &Head,
        mut options: ReadOptions,
        mut known: impl Iterator<Item = &'a Followed>,
    ) -> Option<(LineEnd, Option<Identity>)> {
        let is_recognized =
            self.recognized.get(&stamp.inode).is_some_and(|identity| head.has(identity));
        let line_end =
            if is_recognized { LineEnd::CarriageReturn } else { head.line_end(path, options) };
        options.rules.line_end = line_end;
        let identity = head.identity(stamp, options);

        let is_certain = is_recognized || head.is_compressed || line_end == LineEnd::Newline;
        let found = match identity {
            Some(found) if !is_certain => found,
            _ => return Some((line_end, identity)),
        };

        // The copy of a known file doesn't wait: it must be found before the original is forgotten.
        if !known.any(|known| known.begins(head, found.first_record)) {
            let now = (*stamp, Instant::now());
            let (before, since) = self.waiting.entry(path.clone()).or_insert(now);
            if before != stamp {
                (*before, *since) = now;
            }
            if since.elapsed() < COMPLETION_TIMEOUT {
                return None;
            }
        }

        self.waiting.remove(path);
        self.recognized.insert(stamp.inode, found);
        Some((line_end, identity))
    }
}
