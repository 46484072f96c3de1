//! Tells subtasks how to keep their logs of changes and which snapshots to embed. Has logs begin again if a file is lost.

use super::Checkpointing;
use std::collections::HashMap;
use std::time::{Duration, Instant};
use tidegate_engine::checkpoint::log::{self, LogLimits};
use tidegate_engine::checkpoint::retention::Recorded;
use tidegate_engine::checkpoint::storage::{SHARED, read_metadata};
use tidegate_engine::checkpoint::{
    Barrier, BarrierKind, CheckpointError, CheckpointId, FileRef, embedded,
};

#[derive(Default)]
pub(super) struct LogWatch {
    /// The latest checkpoint, the time of its trigger, and the time since the one before.
    triggered: Option<(CheckpointId, Instant, Duration)>,
    /// `true` while the newest checkpoint names a file that is gone, or too short.
    has_lost_file: bool,
}

impl Checkpointing {
    /// Returns the limits for the checkpoint that is being triggered; `None` if it must do without logs.
    pub(crate) fn log_limits(
        &self,
        barrier: Barrier,
        interval: Option<Duration>,
    ) -> Option<LogLimits> {
        let interval = interval.filter(|_| self.logs_changes)?;
        let mut watch = self.log_watch.lock();

        // A checkpoint whose alignment times out is triggered twice.
        let previous = watch.triggered.take_if(|(id, ..)| *id != barrier.id);
        let gap = previous.map_or(interval, |(_, at, _)| at.elapsed());
        let (.., gap) = *watch.triggered.get_or_insert((barrier.id, Instant::now(), gap));

        (!watch.has_lost_file).then(|| LogLimits::new(interval, gap, self.storage.can_append()))
    }

    /// Returns the size up to which the snapshots of a checkpoint go into its metadata.
    pub(crate) fn max_embedded_bytes(
        &self,
        barrier: Barrier,
        interval: Option<Duration>,
        subtasks: u64,
    ) -> u64 {
        // Earlier versions can read savepoints, and checkpoints without logs.
        let may_embed = self.logs_changes && barrier.kind == BarrierKind::Checkpoint;
        let interval = interval.filter(|_| may_embed);
        interval.map_or(0, |interval| embedded::max_embedded_bytes(interval, subtasks))
    }

    /// Checks that the logs of the newest checkpoint are still there. Subtasks never touch their older files, and would keep
    /// naming a lost one for hours.
    pub(super) fn check_logs(&self, newest: &Recorded) -> Result<(), CheckpointError> {
        let lost = self.find_lost_log(newest)?;
        if let Some(path) = &lost {
            let location = self.storage.location(path);
            tracing::warn!(
                "{location} was deleted or cut short, so the job can't recover until its next checkpoint has saved all state again"
            );
        }

        self.log_watch.lock().has_lost_file = lost.is_some();
        Ok(())
    }

    fn find_lost_log(&self, newest: &Recorded) -> Result<Option<String>, CheckpointError> {
        let mut logs = newest.files.iter().filter(|path| path.ends_with(log::SUFFIX)).peekable();
        if logs.peek().is_none() {
            return Ok(None);
        }

        let listed = self.storage.list(SHARED)?.into_iter();
        let lengths: HashMap<_, _> = listed.map(|file| (file.path, file.length)).collect();
        if let Some(deleted) = logs.find(|path| !lengths.contains_key(*path)) {
            return Ok(Some(deleted.clone()));
        }
        if !self.storage.can_append() {
            return Ok(None);
        }

        // Without its metadata, nothing resumes from this checkpoint anyway.
        let Ok(metadata) = read_metadata(&*self.storage, &newest.folder) else { return Ok(None) };
        for file in metadata.shared.into_iter().filter(FileRef::is_log) {
            // The listing of a network file system may have an earlier length, but a read sees the present one.
            let looks_short = lengths.get(&file.path).is_some_and(|length| *length < file.length);
            if looks_short && self.storage.read_range(&file.path, file.length - 1, 1)?.is_empty() {
                return Ok(Some(file.path));
            }
        }
        Ok(None)
    }
}
