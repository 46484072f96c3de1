//! Ends checkpoints: they become complete, are aborted, or are overtaken by a later one.

use super::pending::{Pending, Purpose, Stage};
use super::{Coordinator, Life, Lost, MAX_ABORTED_IDS};
use crate::checkpoint::Timing;
use crate::checkpoint::barrier::{BarrierKind, CheckpointId, Notice};
use crate::checkpoint::protocol::{Action, Outcome, Phase, RequestId, SavepointKind, SubtaskRef};
use crate::time::Timestamp;
use std::time::Duration;

/// The delay before the last checkpoint is retried. It doubles after each further failure.
const RETRY_DELAY: Duration = Duration::from_millis(100);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(5);

impl<F: Clone> Coordinator<F> {
    pub(super) fn snapshot_done(
        &mut self,
        id: CheckpointId,
        subtask: SubtaskRef,
        file: F,
        figures: (u64, Timing),
        now: Timestamp,
        out: &mut Vec<Action<F>>,
    ) {
        if !self.subtasks.contains(&subtask) {
            self.ignored.stranger += 1;
            return;
        }
        let Some(pending) = self.pending.iter_mut().find(|pending| pending.id == id) else {
            self.ignored.late += 1;
            // Only files of aborted checkpoints: this may be a second message about a complete one, whose files are in
            // use.
            if self.aborted.contains(&id) {
                out.push(Action::Discard { id, files: vec![(subtask, file)] });
            }
            return;
        };
        if pending.snapshots.contains_key(&subtask) {
            self.ignored.duplicate += 1;
            return;
        }

        pending.snapshots.insert(subtask, file);
        self.history.acknowledged(id, subtask, figures, self.on_wall_clock(now));
    }

    pub(super) fn declined(
        &mut self,
        id: CheckpointId,
        subtask: SubtaskRef,
        reason: String,
        phase: Phase,
        now: Timestamp,
        out: &mut Vec<Action<F>>,
    ) {
        if !self.subtasks.contains(&subtask) {
            self.ignored.stranger += 1;
            return;
        }

        let reason = format!("{subtask}: {reason}");
        // The operator's state can't be trusted any more, so the job must restart from an earlier checkpoint.
        if phase == Phase::Sync {
            self.fail(&format!("checkpoint {id}: {reason}"), now, out);
            return;
        }

        match self.pending.iter().position(|pending| pending.id == id && pending.can_abort()) {
            Some(index) => self.abort(index, &reason, now, out),
            None => self.ignored.late += 1,
        }
    }

    pub(super) fn published(
        &mut self,
        id: CheckpointId,
        outcome: Outcome,
        now: Timestamp,
        out: &mut Vec<Action<F>>,
    ) {
        let is_publishing = |pending: &Pending<F>| pending.id == id && !pending.can_abort();
        let Some(index) = self.pending.iter().position(is_publishing) else {
            self.ignored.outcome += 1;
            return;
        };

        match outcome {
            Outcome::Published => self.complete(index, now, out),
            Outcome::Failed(reason) => {
                let reason = self.pending[index].with_cause(&reason);
                self.abort(index, &reason, now, out);
            }
            Outcome::Unknown(error) => {
                let pending = &mut self.pending[index];
                pending.first_error.get_or_insert(error);
                // The first lookup follows immediately. Later ones wait, because the registry seems to be down.
                if pending.stage == Stage::Publishing {
                    pending.stage = Stage::Resolving;
                    out.push(Action::Resolve { id });
                } else {
                    pending.schedule_lookup(now);
                }
            }
        }
    }

    fn complete(&mut self, index: usize, now: Timestamp, out: &mut Vec<Action<F>>) {
        let Some(done) = self.pending.remove(index) else {
            return;
        };
        let Pending { id, purpose, .. } = done;
        self.history.completed(id, self.on_wall_clock(now));

        // A failed attempt has no subtask left to notify, but the checkpoint counts.
        let is_alive = !self.has_failed();
        // After a savepoint the job may still recover from an older checkpoint, so no sink may commit.
        if is_alive && !matches!(purpose, Purpose::Savepoint(_)) {
            out.push(Action::Notify(Notice::Completed { id, last: purpose.is_last() }));
            self.checkpoint_requested |= self.marks.complete(id, self.next_id);
            let reason = format!("checkpoint {id} was complete before it");
            self.end_older(id, &reason, now, out);
        }

        // Even if the attempt has failed meanwhile: the user is told that the job has stopped.
        self.stopped |= matches!(purpose, Purpose::Stop(_));
        if let Some(request) = purpose.request() {
            out.push(Action::ReplySavepoint { request, result: Ok(id) });
        }

        if purpose.can_subsume() {
            self.failures = 0;
        }
        if purpose.kind() == BarrierKind::Checkpoint {
            self.pause_until = now + self.settings.pause();
            self.retain(id, out);
        }

        if is_alive && purpose.is_last() {
            self.life = Life::Finished;
            self.reject_requests("the job has ended", out);
            out.push(Action::Finish);
        }
    }

    /// Ends pending checkpoints that are older than a complete or aborted one.
    fn end_older(
        &mut self,
        newer: CheckpointId,
        reason: &str,
        now: Timestamp,
        out: &mut Vec<Action<F>>,
    ) {
        let is_older = |pending: &Pending<F>| pending.id < newer && pending.can_abort();
        // The notice of the newer checkpoint includes all earlier ones, so they need none.
        while let Some(index) = self.pending.iter().position(is_older) {
            let Some(older) = self.pending.remove(index) else {
                return;
            };

            let id = older.id;
            let files = older.files();
            self.history.failed(id, reason, self.on_wall_clock(now));
            self.remember_aborted(id);
            if !files.is_empty() {
                out.push(Action::Discard { id, files });
            }
        }
    }

    fn retain(&mut self, id: CheckpointId, out: &mut Vec<Action<F>>) {
        self.retained.push_back(id);

        let keep = self.settings.retained.max(1) as usize;
        let excess = self.retained.len().saturating_sub(keep);
        if excess > 0 {
            let ids: Vec<_> = self.retained.drain(..excess).collect();
            self.history.discarded(&ids);
            out.push(Action::Subsumed(ids));
        }
    }

    /// Aborts a checkpoint that is not recorded and never will be.
    pub(super) fn abort(
        &mut self,
        index: usize,
        reason: &str,
        now: Timestamp,
        out: &mut Vec<Action<F>>,
    ) {
        let Some(purpose) = self.drop_pending(index, reason, now, out) else {
            return;
        };
        if self.has_failed() {
            return;
        }

        // A failed checkpoint has slowed the stream down too, so the minimum pause follows.
        if purpose == Purpose::Periodic {
            self.pause_until = now + self.settings.pause();
        }

        // A failed savepoint is reported to its user and doesn't count against the job.
        if !purpose.can_subsume() {
            return;
        }
        self.failures += 1;
        if self.failures > self.settings.tolerable_failures {
            let count = self.failures;
            let allowed = self.settings.tolerable_failures;
            let text = format!(
                "{count} checkpoints failed in a row and {allowed} are tolerated; the last one: \
                 {reason}"
            );
            self.fail(&text, now, out);
        } else if purpose.is_last() {
            // Without the limit, the shift would overflow after many failures.
            let doubled = RETRY_DELAY * (1 << (self.failures - 1).min(10));
            self.retry_at = now + doubled.min(MAX_RETRY_DELAY);
        }
    }

    fn drop_pending(
        &mut self,
        index: usize,
        reason: &str,
        now: Timestamp,
        out: &mut Vec<Action<F>>,
    ) -> Option<Purpose> {
        let dropped = self.pending.remove(index)?;
        let Pending { id, purpose, .. } = dropped;
        let files = dropped.files();

        if !self.has_failed() {
            out.push(Action::Notify(Notice::Aborted { id }));
            // At this notice, subtasks also drop their snapshots of earlier checkpoints, which would only time out.
            let reason = format!("it was aborted together with checkpoint {id}: {reason}");
            self.end_older(id, &reason, now, out);
        }

        self.remember_aborted(id);
        self.history.failed(id, reason, self.on_wall_clock(now));
        if !files.is_empty() {
            out.push(Action::Discard { id, files });
        }

        // The last checkpoint of a drained job is retried, and its request waits for the result.
        let retried = matches!(purpose, Purpose::Final(_)) && !self.has_failed();
        if !retried && let Some(request) = purpose.request() {
            Self::reject(request, reason, out);
        }

        Some(purpose)
    }

    fn has_failed(&self) -> bool {
        matches!(self.life, Life::Failed { .. })
    }

    fn remember_aborted(&mut self, id: CheckpointId) {
        self.aborted.push_back(id);
        if self.aborted.len() > MAX_ABORTED_IDS {
            self.aborted.pop_front();
        }
    }

    fn fail(&mut self, reason: &str, now: Timestamp, out: &mut Vec<Action<F>>) {
        if matches!(self.life, Life::Running | Life::Draining(_)) {
            out.push(Action::FailJob(reason.to_owned()));
            self.stop(reason, now, out);
        }
    }

    /// Ends this attempt. It triggers no further checkpoint, but waits for the outcome of a publication.
    pub(super) fn stop(&mut self, reason: &str, now: Timestamp, out: &mut Vec<Action<F>>) {
        let draining = match self.life {
            // A sink may fail after the end and before its last commit. Then another attempt commits.
            Life::Running | Life::Finished => None,
            Life::Draining(request) => Some(request),
            Life::Failed { .. } => return,
        };
        self.life = Life::Failed { done: false };

        // A pending savepoint of the drain answers the request itself. It must not be answered twice.
        let answered = self.pending.iter().any(|pending| pending.purpose.request() == draining);
        while let Some(index) = self.pending.iter().position(Pending::can_abort) {
            self.drop_pending(index, reason, now, out);
        }

        self.reject_requests(reason, out);
        if !answered && let Some(request) = draining {
            Self::reject(request, reason, out);
        }
    }

    /// Aborts what is pending, because some subtasks have failed. They can be replaced alone unless the job is about to end:
    /// the last checkpoint covers output that all sinks have yet to commit.
    pub(super) fn lost(
        &mut self,
        subtasks: Vec<SubtaskRef>,
        reason: &str,
        now: Timestamp,
        out: &mut Vec<Action<F>>,
    ) {
        let is_publishing_last =
            self.pending.iter().any(|pending| pending.purpose.is_last() && !pending.can_abort());
        if self.life != Life::Running || self.lost.is_some() || is_publishing_last {
            out.push(Action::FailAttempt);
            self.stop(reason, now, out);
            return;
        }

        while let Some(index) = self.pending.iter().position(Pending::can_abort) {
            self.drop_pending(index, reason, now, out);
        }
        self.lost = Some(Lost { subtasks, announced: false });
    }

    fn reject_requests(&mut self, reason: &str, out: &mut Vec<Action<F>>) {
        for (request, _) in std::mem::take(&mut self.requests) {
            Self::reject(request, reason, out);
        }
    }

    fn reject(request: RequestId, reason: &str, out: &mut Vec<Action<F>>) {
        out.push(Action::ReplySavepoint { request, result: Err(reason.to_owned()) });
    }

    pub(super) fn requested(
        &mut self,
        request: RequestId,
        kind: SavepointKind,
        out: &mut Vec<Action<F>>,
    ) {
        // The same request may arrive twice, and gets one answer.
        let is_queued = self.requests.iter().any(|(queued, _)| *queued == request);
        let is_pending =
            self.pending.iter().any(|pending| pending.purpose.request() == Some(request));
        if is_queued || is_pending || self.life == Life::Draining(request) {
            return;
        }

        let ending = self.requests.iter().any(|(_, kind)| *kind != SavepointKind::Savepoint)
            || self.pending.iter().any(|pending| pending.purpose.is_last());
        let reason = match self.life {
            Life::Failed { .. } => "the job has failed and is not running now",
            Life::Finished => "the job has ended",
            Life::Draining(_) => "the job is being drained",
            Life::Running if ending => "the job is being stopped already",
            Life::Running => {
                self.requests.push_back((request, kind));
                return;
            }
        };
        Self::reject(request, reason, out);
    }

    pub(super) fn request_aborted(
        &mut self,
        request: RequestId,
        now: Timestamp,
        out: &mut Vec<Action<F>>,
    ) {
        let reason = "the request was withdrawn";
        let before = self.requests.len();
        self.requests.retain(|(queued, _)| *queued != request);
        if self.requests.len() < before {
            Self::reject(request, reason, out);
            return;
        }

        let can_abort = |pending: &Pending<F>| {
            // The sources have ended for good, so the last checkpoint can't be withdrawn.
            let drained = matches!(pending.purpose, Purpose::Final(_));
            pending.purpose.request() == Some(request) && pending.can_abort() && !drained
        };
        if let Some(index) = self.pending.iter().position(can_abort) {
            self.abort(index, reason, now, out);
        }
    }
}
