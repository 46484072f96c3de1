//! Tells subtasks how to keep their logs of changes, and has them begin again if a file is lost.

use super::Checkpointing;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tidegate_engine::checkpoint::log::{self, LogLimits};
use tidegate_engine::checkpoint::retention::Recorded;
use tidegate_engine::checkpoint::storage::SHARED;
use tidegate_engine::checkpoint::{Barrier, CheckpointError, CheckpointId};

#[derive(Default)]
pub(super) struct LogWatch {
    /// The latest checkpoint, the time of its trigger, and the time since the one before.
    triggered: Option<(CheckpointId, Instant, Duration)>,
    /// `true` while the newest checkpoint names a file that is gone.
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

    /// Checks that the logs of the newest checkpoint still exist. Subtasks never touch their older files, and would keep naming
    /// a deleted one for hours.
    pub(super) fn check_logs(&self, newest: &Recorded) -> Result<(), CheckpointError> {
        let mut lost: BTreeSet<&String> =
            newest.files.iter().filter(|path| path.ends_with(log::SUFFIX)).collect();
        if !lost.is_empty() {
            for stored in self.storage.list(SHARED)? {
                lost.remove(&stored.path);
            }
        }

        if let Some(path) = lost.first() {
            let location = self.storage.location(path);
            tracing::warn!(
                "{location} was deleted, so the job can't recover until its next checkpoint has saved all state again"
            );
        }
        self.log_watch.lock().has_lost_file = !lost.is_empty();
        Ok(())
    }
}
