//! Decides when a checkpoint is taken and when it is complete. The caller provides the time, sends the messages and
//! writes the files.
//!
//! A checkpoint is *triggered*, then *published* once every subtask has acknowledged its snapshot, and *complete* once
//! it is recorded. Only then may subtasks act on it. It can be aborted until its publication is requested; after that,
//! only the registry knows the outcome. One publication runs at a time, so ids are recorded in ascending order.
//! "Complete n" means that everything up to n is complete.
//!
//! Savepoints, and the checkpoint at the end of all input, start only when no other checkpoint is pending, and nothing
//! else is triggered until they end. If the job keeps running after a savepoint, the savepoint commits nothing and subsumes
//! no checkpoint. Only its owner may delete it.

mod finish;
mod pause;
mod pending;
mod schedule;
#[cfg(test)]
mod tests;

use super::barrier::{BarrierKind, CheckpointId};
use super::history::CheckpointHistory;
use super::marks::{Round, Rounds};
use super::protocol::{Action, Event, RequestId, SavepointKind, SubtaskRef};
use super::settings::CheckpointSettings;
use crate::time::Timestamp;
use pause::Pause;
use pending::Pending;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeSet, VecDeque};

/// The number of aborted checkpoints to remember, so that snapshots that arrive late can be discarded.
const MAX_ABORTED_IDS: usize = 64;

/// Counts messages that came too late, twice, or from unknown subtasks. They are harmless, but many of them are a sign
/// of trouble.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ignored {
    /// Snapshots of checkpoints that were no longer, or never, pending.
    pub late: u64,
    /// Snapshots that were acknowledged before.
    pub duplicate: u64,
    /// Messages from subtasks that the job doesn't have.
    pub stranger: u64,
    /// Publication outcomes that were not requested.
    pub outcome: u64,
}

/// Subtasks that have failed and are being replaced.
#[derive(Debug)]
struct Lost {
    subtasks: Vec<SubtaskRef>,
    /// `true` after [`Action::PublicationsFinished`].
    announced: bool,
}

/// The state of the job, as far as checkpoints are concerned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Life {
    /// Records flow.
    Running,
    /// The sources were told to end.
    Draining(RequestId),
    /// The job has ended and needs no further checkpoint.
    Finished,
    /// A subtask is gone, or the job must fail.
    Failed {
        /// `true` after [`Action::PublicationsFinished`]: no publication is pending.
        done: bool,
    },
}

/// The coordinator of one attempt of a job.
#[derive(Debug)]
pub struct Coordinator<F> {
    settings: CheckpointSettings,
    subtasks: BTreeSet<SubtaskRef>,
    two_phase_sinks: bool,
    next_id: CheckpointId,
    life: Life,
    drained: BTreeSet<SubtaskRef>,
    /// Sorted by id.
    pending: VecDeque<Pending<F>>,
    requests: VecDeque<(RequestId, SavepointKind)>,
    /// Complete checkpoints that are kept, oldest first.
    retained: VecDeque<CheckpointId>,
    /// Aborted or overtaken lately.
    aborted: VecDeque<CheckpointId>,
    /// The time of the next periodic checkpoint.
    due: Timestamp,
    /// The end of the minimum pause, before which no periodic checkpoint is triggered.
    pause_until: Timestamp,
    /// `true` if a user requested a checkpoint that is not triggered yet. It waits for no interval and no pause.
    checkpoint_requested: bool,
    marks: Rounds,
    /// The earliest time for a retry of the last checkpoint.
    retry_at: Timestamp,
    /// `true` once a savepoint is complete with which a user stopped the job.
    stopped: bool,
    /// Subtasks that are being replaced. Meanwhile, no checkpoint starts.
    lost: Option<Lost>,
    /// The pause of a handover. Its checkpoint is the last one until the job resumes.
    pause: Option<Pause>,
    /// The number of failures in a row.
    failures: u32,
    ignored: Ignored,
    history: CheckpointHistory,
    /// Milliseconds by which the wall clock is ahead of the time of events.
    wall_offset: i64,
}

impl<F: Clone> Coordinator<F> {
    /// Creates the coordinator of an attempt that begins `now` with these subtasks. `next_id` must be greater than the
    /// id of every checkpoint that the job has recorded.
    pub fn new(
        settings: CheckpointSettings,
        subtasks: Vec<SubtaskRef>,
        next_id: CheckpointId,
        now: Timestamp,
    ) -> Self {
        let due = settings.interval.map_or(Timestamp::MAX, |interval| now + interval);
        Coordinator {
            history: CheckpointHistory::new(settings.history),
            settings,
            subtasks: subtasks.into_iter().collect(),
            two_phase_sinks: false,
            next_id,
            life: Life::Running,
            drained: BTreeSet::new(),
            pending: VecDeque::new(),
            requests: VecDeque::new(),
            retained: VecDeque::new(),
            aborted: VecDeque::new(),
            due,
            pause_until: Timestamp::MIN,
            checkpoint_requested: false,
            marks: Rounds::default(),
            retry_at: Timestamp::MIN,
            stopped: false,
            failures: 0,
            lost: None,
            pause: None,
            ignored: Ignored::default(),
            wall_offset: 0,
        }
    }

    /// Sets whether any sink needs a checkpoint to commit. Such a job takes one at the end of all input, even without a
    /// checkpoint interval.
    pub fn two_phase_sinks(mut self, any: bool) -> Self {
        self.two_phase_sinks = any;
        self
    }

    /// Adds the checkpoints of earlier attempts that are still kept, without savepoints.
    pub fn retaining(mut self, ids: impl IntoIterator<Item = CheckpointId>) -> Self {
        self.retained.extend(ids);
        // `retain` drops checkpoints from the front, so the oldest must be there.
        self.retained.make_contiguous().sort_unstable();
        self
    }

    /// Continues the checkpoint history of the earlier attempts.
    pub fn following(mut self, earlier: CheckpointHistory, now: Timestamp) -> Self {
        self.history.follow(earlier, now);
        self
    }

    /// Sets the checkpoint or savepoint that this attempt is restored from.
    pub fn restored(mut self, id: CheckpointId) -> Self {
        self.history.restored(id);
        self
    }

    /// Tells the time of the wall clock at `now`, for the history and the metadata. Events have a monotonic time.
    pub fn set_wall_clock(&mut self, now: Timestamp, wall: Timestamp) {
        // The duration of a checkpoint must not include a jump of the clock.
        if self.pending.is_empty() {
            self.wall_offset = wall.0.saturating_sub(now.0);
        }
    }

    fn on_wall_clock(&self, at: Timestamp) -> Timestamp {
        Timestamp(at.0.saturating_add(self.wall_offset))
    }

    /// Handles an event and returns the actions that the caller must take.
    pub fn handle(&mut self, event: Event<F>, now: Timestamp) -> Vec<Action<F>> {
        let mut actions = Vec::new();
        let out = &mut actions;
        match event {
            Event::Tick => {}
            Event::SnapshotAcknowledged { id, subtask, file, bytes, timing } => {
                self.snapshot_done(id, subtask, file, (bytes, timing), now, out)
            }
            Event::SnapshotAdvanced { subtask, evidence } => {
                self.extend_timeouts(subtask, evidence, now)
            }
            Event::SnapshotDeclined { id, subtask, reason, phase } => {
                self.declined(id, subtask, reason, phase, now, out)
            }
            Event::MetadataPublished { id, outcome } => self.published(id, outcome, now, out),
            Event::Drained { subtask } => self.drained(subtask),
            Event::SavepointRequested { request, kind } => self.requested(request, kind, out),
            // `advance` then triggers a periodic checkpoint, as soon as no other one is in the way.
            Event::CheckpointRequested => self.checkpoint_requested = true,
            Event::MarkSent { subtask, mark } => {
                self.marks.add(subtask, mark, self.next_id);
                self.checkpoint_requested = true;
            }
            Event::AbortRequested { request } => self.request_aborted(request, now, out),
            Event::SubtaskGone { subtask } => {
                let reason = format!("{subtask} is gone");
                self.stop(&reason, now, out);
            }
            Event::SubtasksLost { subtasks, reason } => self.lost(subtasks, &reason, now, out),
            Event::SubtasksReplaced => {
                // Until now, a late `Drained` event of a lost subtask could still arrive.
                for subtask in self.lost.take().into_iter().flat_map(|lost| lost.subtasks) {
                    self.drained.remove(&subtask);
                    self.marks.forget(subtask);
                }

                // An immediate checkpoint would look like progress of subtasks that have read nothing yet.
                self.due = self.settings.interval.map_or(Timestamp::MAX, |interval| now + interval);
            }
        }

        // Any event may allow the next step: a snapshot completes a checkpoint, an abort makes room for one.
        self.advance(now, out);
        actions
    }

    /// Returns the time of the next [`Event::Tick`] if no other event comes before. `Timestamp::MAX` means never.
    pub fn next_wakeup(&self) -> Timestamp {
        let deadline = self.pending.iter().map(Pending::deadline).min().unwrap_or(Timestamp::MAX);
        deadline.min(self.next_trigger())
    }

    /// Returns the id of the next checkpoint. A later attempt in the same process begins with it.
    pub fn next_id(&self) -> CheckpointId {
        self.next_id
    }

    /// Returns `true` if a user has stopped the job with a savepoint. A later attempt must commit the output that the
    /// savepoint covers, and read nothing more.
    pub fn has_stopped(&self) -> bool {
        // If all input has ended, a later attempt reads nothing anyway, and finishes the output like any other.
        self.stopped && !self.all_drained()
    }

    /// Returns the marks that each trigger must carry.
    pub fn marks(&self) -> &[Round] {
        &self.marks.0
    }

    /// Returns the complete checkpoints that are kept, oldest first.
    pub fn retained(&self) -> impl Iterator<Item = CheckpointId> + '_ {
        self.retained.iter().copied()
    }

    /// Returns the pending checkpoints, oldest first.
    pub fn under_way(&self) -> impl Iterator<Item = (CheckpointId, BarrierKind)> + '_ {
        self.pending.iter().map(|pending| (pending.id, pending.purpose.kind()))
    }

    /// Returns the number of checkpoints that failed since the last complete one.
    pub fn consecutive_failures(&self) -> u32 {
        self.failures
    }

    /// Returns the history of checkpoints.
    pub fn history(&self) -> &CheckpointHistory {
        &self.history
    }

    /// Adds the location of a checkpoint's files to the history.
    pub fn locate(&mut self, id: CheckpointId, location: String) {
        self.history.locate(id, location);
    }

    /// Returns the counts of ignored messages.
    pub fn ignored(&self) -> Ignored {
        self.ignored
    }

    /// Returns the settings.
    pub fn settings(&self) -> &CheckpointSettings {
        &self.settings
    }

    fn drained(&mut self, subtask: SubtaskRef) {
        if self.subtasks.contains(&subtask) {
            self.drained.insert(subtask);
        } else {
            self.ignored.stranger += 1;
        }
    }

    fn all_drained(&self) -> bool {
        // `drained` holds only subtasks of this job, each once, so comparing the sizes is enough.
        self.drained.len() == self.subtasks.len()
    }
}
