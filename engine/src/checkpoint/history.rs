//! Checkpoint statistics for users: counts, and the durations and sizes of the latest checkpoints.
//!
//! Names and units are those of the `checkpoints` response of Flink's REST API: times in milliseconds, sizes in bytes.

use super::barrier::{Barrier, BarrierKind, CheckpointId};
use super::participant::Timing;
use super::protocol::SubtaskRef;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::time::Duration;

/// The status of a checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum CheckpointStatus {
    /// Triggered, but neither complete nor failed.
    InProgress,
    /// Recorded.
    Completed,
    /// Aborted, or overtaken by a later checkpoint.
    Failed,
}

/// The type of a checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum CheckpointType {
    /// An aligned checkpoint for recovery.
    Checkpoint,
    /// An unaligned checkpoint for recovery.
    UnalignedCheckpoint,
    /// A savepoint that a user requested.
    Savepoint,
    /// The savepoint that ends the job.
    SyncSavepoint,
}

impl From<Barrier> for CheckpointType {
    fn from(barrier: Barrier) -> Self {
        match barrier.kind {
            BarrierKind::Checkpoint if barrier.is_unaligned() => {
                CheckpointType::UnalignedCheckpoint
            }
            BarrierKind::Checkpoint => CheckpointType::Checkpoint,
            BarrierKind::Savepoint => CheckpointType::Savepoint,
            BarrierKind::Stop => CheckpointType::SyncSavepoint,
        }
    }
}

/// The statistics of one subtask in a checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SubtaskFigures {
    /// The subtask.
    #[serde(flatten)]
    pub who: SubtaskRef,
    /// The time of the acknowledgement.
    pub ack_timestamp: i64,
    /// The time from the trigger to the acknowledgement.
    pub end_to_end_duration: i64,
    /// The number of bytes that the subtask wrote.
    pub state_size: u64,
    /// The delays that the checkpoint caused in the subtask.
    #[serde(flatten)]
    pub timing: Timing,
}

/// The statistics of one checkpoint.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CheckpointFigures {
    /// The number of the checkpoint.
    pub id: CheckpointId,
    /// The status of the checkpoint.
    pub status: CheckpointStatus,
    /// `true` if a user owns it.
    pub is_savepoint: bool,
    /// The type of the checkpoint.
    pub checkpoint_type: CheckpointType,
    /// The time of the trigger.
    pub trigger_timestamp: i64,
    /// The time of the latest acknowledgement; -1 before the first.
    pub latest_ack_timestamp: i64,
    /// The number of bytes that were written.
    pub state_size: u64,
    /// The number of bytes of in-flight data among them.
    #[serde(default)]
    pub persisted_data: u64,
    /// The time from the trigger to the end, or to the latest acknowledgement while the checkpoint is in progress.
    pub end_to_end_duration: i64,
    /// The number of subtasks that must acknowledge.
    pub num_subtasks: usize,
    /// The number of subtasks that have acknowledged.
    pub num_acknowledged_subtasks: usize,
    /// `true` if newer checkpoints have subsumed this one, so that it may be deleted.
    pub discarded: bool,
    /// The location of its files, once it is being recorded.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub external_path: Option<String>,
    /// The time of the failure.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub failure_timestamp: Option<i64>,
    /// The reason for the failure.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub failure_message: Option<String>,
    /// The acknowledgements, in the order of their arrival.
    pub subtasks: Vec<SubtaskFigures>,
}

impl CheckpointFigures {
    /// Returns a unique key. The id alone is not: a later attempt may reuse the id of a failed checkpoint.
    fn key(&self) -> (CheckpointId, i64) {
        (self.id, self.trigger_timestamp)
    }

    /// Updates these statistics to `newer`, a later state of them. Copies only the new acknowledgements.
    fn catch_up(&mut self, newer: &Self) {
        let known = self.subtasks.len();
        if self.key() != newer.key() || known > newer.subtasks.len() {
            self.clone_from(newer);
            return;
        }

        self.subtasks.extend_from_slice(&newer.subtasks[known..]);
        // Both texts are set only once, so they need to be cloned only once.
        if self.failure_message.is_none() {
            self.failure_message.clone_from(&newer.failure_message);
        }
        if self.external_path.is_none() {
            self.external_path.clone_from(&newer.external_path);
        }

        self.status = newer.status;
        self.latest_ack_timestamp = newer.latest_ack_timestamp;
        self.checkpoint_type = newer.checkpoint_type;
        self.state_size = newer.state_size;
        self.persisted_data = newer.persisted_data;
        self.end_to_end_duration = newer.end_to_end_duration;
        self.num_acknowledged_subtasks = newer.num_acknowledged_subtasks;
        self.discarded = newer.discarded;
        self.failure_timestamp = newer.failure_timestamp;
    }
}

/// The numbers of checkpoints since the job was started, over all attempts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CheckpointCounts {
    /// Restored checkpoints.
    pub restored: u64,
    /// Triggered checkpoints.
    pub total: u64,
    /// Checkpoints in progress.
    pub in_progress: u64,
    /// Complete checkpoints.
    pub completed: u64,
    /// Aborted checkpoints, and those that a later one has overtaken.
    pub failed: u64,
}

/// The latest checkpoint of each kind.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LatestCheckpoints {
    /// The latest complete checkpoint, without savepoints.
    pub completed: Option<CheckpointFigures>,
    /// The latest complete savepoint.
    pub savepoint: Option<CheckpointFigures>,
    /// The latest failed checkpoint or savepoint.
    pub failed: Option<CheckpointFigures>,
    /// The latest restored checkpoint or savepoint.
    pub restored: Option<CheckpointId>,
}

/// The minimum, maximum and mean of a metric.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Spread {
    /// The minimum.
    pub min: u64,
    /// The maximum.
    pub max: u64,
    /// The mean.
    pub avg: u64,
}

impl Spread {
    fn of(values: impl Iterator<Item = u64> + Clone) -> Self {
        let count = values.clone().count().max(1) as u64;
        Spread {
            min: values.clone().min().unwrap_or(0),
            max: values.clone().max().unwrap_or(0),
            avg: values.sum::<u64>() / count,
        }
    }
}

/// A summary of the complete checkpoints that are remembered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CheckpointSummary {
    /// The number of bytes that were written.
    pub state_size: Spread,
    /// The time from the trigger to completion.
    pub end_to_end_duration: Spread,
    /// The number of bytes of in-flight data.
    pub persisted_data: Spread,
}

/// The latest checkpoints of a job, and their counts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CheckpointHistory {
    /// The numbers of checkpoints.
    pub counts: CheckpointCounts,
    /// The latest checkpoint of each kind.
    pub latest: LatestCheckpoints,
    /// The remembered checkpoints, newest first.
    pub history: VecDeque<CheckpointFigures>,
    keep: usize,
}

impl CheckpointHistory {
    /// Creates an empty history, which remembers the latest `keep` checkpoints.
    pub fn new(keep: u32) -> Self {
        CheckpointHistory {
            counts: CheckpointCounts::default(),
            latest: LatestCheckpoints::default(),
            history: VecDeque::new(),
            keep: keep as usize,
        }
    }

    /// Continues the history of an earlier attempt. Checkpoints that were in progress have failed with it.
    pub(super) fn follow(&mut self, earlier: CheckpointHistory, now: Timestamp) {
        *self = CheckpointHistory { keep: self.keep, ..earlier };

        let in_progress = self
            .history
            .iter_mut()
            .filter(|figures| figures.status == CheckpointStatus::InProgress);
        for figures in in_progress {
            self.counts.failed += 1;
            figures.status = CheckpointStatus::Failed;
            figures.failure_timestamp = Some(now.0);
            figures.failure_message = Some("the attempt that took it failed".to_owned());
            self.latest.failed = Some(figures.clone());
        }
        self.counts.in_progress = 0;
    }

    /// Sets the location of a checkpoint's files.
    pub(super) fn locate(&mut self, id: CheckpointId, location: String) {
        if let Some(figures) = self.find(id) {
            figures.external_path = Some(location);
        }
    }

    /// Updates this history to `newer`, a later state of it. Copies only additions and changes.
    pub fn catch_up(&mut self, newer: &Self) {
        self.counts = newer.counts;
        self.keep = newer.keep;
        self.latest.restored = newer.latest.restored;

        for (shown, latest) in [
            (&mut self.latest.completed, &newer.latest.completed),
            (&mut self.latest.savepoint, &newer.latest.savepoint),
            (&mut self.latest.failed, &newer.latest.failed),
        ] {
            let key = |figures: &Option<CheckpointFigures>| figures.as_ref().map(|f| f.key());
            // Finished checkpoints don't change here, so an equal key means equal statistics.
            if key(shown) != key(latest) {
                shown.clone_from(latest);
            }
        }

        let newest = self.history.front().map(CheckpointFigures::key);
        // If the newest known entry is gone, all entries count as added, and `truncate` drops the old ones.
        let added: Vec<_> = newer
            .history
            .iter()
            .take_while(|figures| Some(figures.key()) != newest)
            .cloned()
            .collect();
        for figures in added.into_iter().rev() {
            self.history.push_front(figures);
        }
        self.history.truncate(newer.history.len());

        for (shown, newer) in self.history.iter_mut().zip(&newer.history) {
            shown.catch_up(newer);
        }
    }

    /// Returns the longest turn that forwarded a barrier, among the remembered checkpoints.
    pub fn longest_pause(&self) -> Duration {
        let longest = self
            .history
            .iter()
            .flat_map(|figures| &figures.subtasks)
            .map(|subtask| subtask.timing.sync_micros)
            .max();
        Duration::from_micros(longest.unwrap_or(0))
    }

    /// Returns a summary of the complete checkpoints.
    pub fn summary(&self) -> CheckpointSummary {
        let completed =
            self.history.iter().filter(|figures| figures.status == CheckpointStatus::Completed);
        let durations = completed
            .clone()
            .map(|figures| u64::try_from(figures.end_to_end_duration).unwrap_or(0));

        CheckpointSummary {
            state_size: Spread::of(completed.clone().map(|figures| figures.state_size)),
            end_to_end_duration: Spread::of(durations),
            persisted_data: Spread::of(completed.map(|figures| figures.persisted_data)),
        }
    }

    pub(super) fn restored(&mut self, id: CheckpointId) {
        self.counts.restored += 1;
        self.latest.restored = Some(id);
    }

    pub(super) fn triggered(&mut self, barrier: Barrier, num_subtasks: usize, now: Timestamp) {
        self.counts.total += 1;
        self.counts.in_progress += 1;

        self.history.push_front(CheckpointFigures {
            id: barrier.id,
            status: CheckpointStatus::InProgress,
            is_savepoint: barrier.kind != BarrierKind::Checkpoint,
            checkpoint_type: barrier.into(),
            trigger_timestamp: now.0,
            latest_ack_timestamp: -1,
            state_size: 0,
            persisted_data: 0,
            end_to_end_duration: 0,
            num_subtasks,
            num_acknowledged_subtasks: 0,
            discarded: false,
            external_path: None,
            failure_timestamp: None,
            failure_message: None,
            subtasks: Vec::with_capacity(num_subtasks),
        });

        // A checkpoint in progress is never forgotten: its statistics still change.
        let is_finished =
            |figures: &CheckpointFigures| figures.status != CheckpointStatus::InProgress;
        while self.history.len() > self.keep && self.history.back().is_some_and(is_finished) {
            self.history.pop_back();
        }
    }

    /// Marks a checkpoint as unaligned after its alignment has timed out.
    pub(super) fn turned(&mut self, id: CheckpointId) {
        if let Some(figures) = self.find(id) {
            figures.checkpoint_type = CheckpointType::UnalignedCheckpoint;
        }
    }

    pub(super) fn acknowledged(
        &mut self,
        id: CheckpointId,
        who: SubtaskRef,
        (state_size, timing): (u64, Timing),
        now: Timestamp,
    ) {
        let Some(figures) = self.find(id) else {
            return;
        };

        let end_to_end_duration = now.0.saturating_sub(figures.trigger_timestamp);
        figures.latest_ack_timestamp = now.0;
        figures.end_to_end_duration = end_to_end_duration;
        figures.state_size += state_size;
        figures.persisted_data += timing.persisted;
        figures.num_acknowledged_subtasks += 1;
        figures.subtasks.push(SubtaskFigures {
            who,
            ack_timestamp: now.0,
            end_to_end_duration,
            state_size,
            timing,
        });
    }

    pub(super) fn completed(&mut self, id: CheckpointId, now: Timestamp) {
        self.counts.completed += 1;
        let Some(figures) = self.finish(id, CheckpointStatus::Completed, now) else {
            return;
        };

        if figures.is_savepoint {
            self.latest.savepoint = Some(figures);
        } else {
            self.latest.completed = Some(figures);
        }
    }

    pub(super) fn failed(&mut self, id: CheckpointId, reason: &str, now: Timestamp) {
        self.counts.failed += 1;
        // The reason comes first, because `finish` copies the statistics for `latest`.
        if let Some(figures) = self.find(id) {
            figures.failure_timestamp = Some(now.0);
            figures.failure_message = Some(reason.to_owned());
        }
        self.latest.failed = self.finish(id, CheckpointStatus::Failed, now);
    }

    pub(super) fn discarded(&mut self, ids: &[CheckpointId]) {
        for figures in self.history.iter_mut().filter(|figures| ids.contains(&figures.id)) {
            figures.discarded = true;
        }
    }

    fn find(&mut self, id: CheckpointId) -> Option<&mut CheckpointFigures> {
        // The newest comes first, so a reused id finds the checkpoint of the current attempt.
        self.history.iter_mut().find(|figures| figures.id == id)
    }

    fn finish(
        &mut self,
        id: CheckpointId,
        status: CheckpointStatus,
        now: Timestamp,
    ) -> Option<CheckpointFigures> {
        self.counts.in_progress -= 1;
        let figures = self.find(id)?;
        figures.status = status;
        figures.end_to_end_duration = now.0.saturating_sub(figures.trigger_timestamp);
        Some(figures.clone())
    }
}

#[cfg(test)]
mod tests;
