//! Tells subtasks how to keep their logs of changes and which snapshots to embed.

use super::Checkpointing;
use std::time::{Duration, Instant};
use tidegate_engine::checkpoint::log::LogLimits;
use tidegate_engine::checkpoint::{Barrier, BarrierKind, CheckpointId, embedded};

#[derive(Default)]
pub(super) struct LogWatch {
    /// The latest checkpoint, the time of its trigger, and the time since the one before.
    triggered: Option<(CheckpointId, Instant, Duration)>,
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

        // A log can't replace a single file, and it continues the files of an earlier export.
        (!self.has_files_to_replace())
            .then(|| LogLimits::new(interval, gap, self.storage.can_append()))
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
}
