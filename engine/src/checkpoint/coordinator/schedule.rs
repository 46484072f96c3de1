//! Triggers checkpoints, and advances pending ones as time passes.

use super::pending::{Pending, Purpose, Stage};
use super::{Coordinator, Life};
use crate::checkpoint::barrier::{AlignmentType, BarrierKind};
use crate::checkpoint::progress::Evidence;
use crate::checkpoint::protocol::{Action, Publication, RequestId, SavepointKind, SubtaskRef};
use crate::time::Timestamp;
use std::time::Duration;

impl<F: Clone> Coordinator<F> {
    /// Does everything that can be done now.
    pub(super) fn advance(&mut self, now: Timestamp, out: &mut Vec<Action<F>>) {
        // Expired checkpoints go first, because they would block the next trigger.
        self.expire(now, out);
        self.time_out_alignment(now, out);
        self.resolve_unknown_outcomes(now, out);
        self.publish_next(out);
        if matches!(self.life, Life::Running | Life::Draining(_)) && self.lost.is_none() {
            self.trigger_next(now, out);
        }

        // A restart waits for this action: a pending publication may still become the newest checkpoint.
        if let Some(lost) = &mut self.lost
            && !lost.announced
            && self.life == Life::Running
            && self.pending.is_empty()
        {
            lost.announced = true;
            out.push(Action::PublicationsFinished);
        }
        if matches!(self.life, Life::Failed { done: false }) && self.pending.is_empty() {
            self.life = Life::Failed { done: true };
            out.push(Action::PublicationsFinished);
        }
    }

    /// Returns the time at which the next checkpoint is triggered without a request.
    pub(super) fn next_trigger(&self) -> Timestamp {
        // These conditions must match `trigger_next`. Otherwise the timer fires for nothing, or too late.
        if self.lost.is_some() {
            Timestamp::MAX
        } else if self.pause.is_some() {
            self.pause_due()
        } else if self.may_finish() {
            self.retry_at
        } else if self.may_trigger_by_clock() {
            self.next_periodic()
        } else {
            Timestamp::MAX
        }
    }

    /// Returns the earliest time of the next periodic checkpoint.
    fn next_periodic(&self) -> Timestamp {
        if self.checkpoint_requested {
            return Timestamp::MIN;
        }
        self.due.max(self.pause_until)
    }

    /// Gives the checkpoints that wait for a subtask their whole timeout again. It may still work for an earlier one, whose
    /// files they will name.
    pub(super) fn extend_timeouts(
        &mut self,
        subtask: SubtaskRef,
        evidence: Evidence,
        now: Timestamp,
    ) {
        // No record flows during a pause, so it has a shorter timeout, and doesn't wait for a bucket that may hang.
        let timeout = match self.pause.filter(|pause| pause.is_triggered()) {
            None => self.settings.timeout,
            Some(pause) if evidence == Evidence::Seen => pause.timeout,
            Some(_) => return,
        };

        for pending in &mut self.pending {
            if !pending.snapshots.contains_key(&subtask) {
                pending.expires = pending.expires.max(now + timeout);
            }
        }
    }

    fn expire(&mut self, now: Timestamp, out: &mut Vec<Action<F>>) {
        let has_expired = |pending: &Pending<F>| pending.can_abort() && pending.expires <= now;
        while let Some(index) = self.pending.iter().position(has_expired) {
            let pending = &self.pending[index];
            let acknowledged = pending.snapshots.len();
            let total = self.subtasks.len();
            let missing =
                self.subtasks.iter().find(|subtask| !pending.snapshots.contains_key(subtask));
            // All subtasks may have answered, because a checkpoint waits while an earlier one is published.
            let earlier = || self.pending[0].with_cause("the publication of an earlier one");
            let who = missing.map_or_else(earlier, ToString::to_string);
            let after = Duration::from_millis(pending.expires.0.abs_diff(pending.triggered.0));
            let reason = format!(
                "not complete after {after:?}: {acknowledged} of {total} subtasks had answered, still waiting \
                 for {who}"
            );

            self.abort(index, &reason, now, out);
        }
    }

    /// Sends barriers again whose alignment takes too long. From now on they overtake.
    fn time_out_alignment(&mut self, now: Timestamp, out: &mut Vec<Action<F>>) {
        for pending in &mut self.pending {
            if pending.can_abort() && pending.unaligned_at <= now {
                // `MAX` prevents another trigger at the next event.
                pending.unaligned_at = Timestamp::MAX;
                pending.alignment = AlignmentType::Unaligned;
                self.history.turned(pending.id);
                out.push(Action::Trigger(pending.barrier()));
            }
        }
    }

    fn resolve_unknown_outcomes(&mut self, now: Timestamp, out: &mut Vec<Action<F>>) {
        for pending in &mut self.pending {
            if matches!(pending.stage, Stage::Unknown { again } if again <= now) {
                pending.stage = Stage::Resolving;
                out.push(Action::Resolve { id: pending.id });
            }
        }
    }

    /// Requests the publication of the oldest checkpoint that is ready, one at a time.
    fn publish_next(&mut self, out: &mut Vec<Action<F>>) {
        // Two publications at once could be recorded in the wrong order.
        if self.pending.iter().any(|pending| !pending.can_abort()) {
            return;
        }

        let all = self.subtasks.len();
        // A newer checkpoint may be ready first. Its completion ends the older ones.
        let Some(index) = self.pending.iter().position(|pending| pending.snapshots.len() == all)
        else {
            return;
        };

        self.pending[index].stage = Stage::Publishing;
        let ready = &self.pending[index];
        out.push(Action::Publish(Publication {
            id: ready.id,
            kind: ready.purpose.kind(),
            request: ready.purpose.request(),
            last: ready.purpose.is_last(),
            recovery_point: !matches!(ready.purpose, Purpose::Savepoint(_)),
            triggered: self.on_wall_clock(ready.triggered),
            files: ready.files(),
        }));
    }

    fn trigger_next(&mut self, now: Timestamp, out: &mut Vec<Action<F>>) {
        if self.pause.is_some() {
            return self.trigger_pause(now, out);
        }

        // While a request waits, no periodic checkpoint starts. Otherwise the savepoint could wait forever.
        if let Some(&(request, kind)) = self.requests.front() {
            if self.pending.is_empty() {
                self.requests.pop_front();
                self.serve(request, kind, now, out);
            }
        } else if self.may_finish() {
            if !self.needs_last() {
                self.life = Life::Finished;
                out.push(Action::Finish);
            } else if self.retry_at <= now {
                let request = match self.life {
                    Life::Draining(request) => Some(request),
                    _ => None,
                };
                self.trigger(Purpose::Final(request), now, out);
            }
        } else if self.may_trigger_by_clock() && self.next_periodic() <= now {
            self.trigger(Purpose::Periodic, now, out);
            self.checkpoint_requested = false;
            // The interval begins now and not at `due`, so missed checkpoints are skipped.
            self.due = self.settings.interval.map_or(Timestamp::MAX, |interval| now + interval);
        }
    }

    fn serve(
        &mut self,
        request: RequestId,
        kind: SavepointKind,
        now: Timestamp,
        out: &mut Vec<Action<F>>,
    ) {
        match kind {
            SavepointKind::Savepoint => self.trigger(Purpose::Savepoint(request), now, out),
            SavepointKind::Stop => self.trigger(Purpose::Stop(request), now, out),
            SavepointKind::Drain => {
                // No checkpoint until everything is drained: one in between would hold the final watermark, although
                // the input has not ended.
                self.life = Life::Draining(request);
                out.push(Action::EndInput);
            }
        }
    }

    fn trigger(&mut self, purpose: Purpose, now: Timestamp, out: &mut Vec<Action<F>>) {
        let mut pending = Pending::new(self.next_id, purpose, now, self.settings.timeout);
        // Savepoints stay aligned: it must be possible to restore them into a job with other edges.
        if self.settings.unaligned && purpose.kind() == BarrierKind::Checkpoint {
            pending = pending.overtaking(self.settings.aligned_timeout);
        }
        self.start(pending, now, out);
    }

    /// Sends the barrier of the next checkpoint.
    pub(super) fn start(
        &mut self,
        mut pending: Pending<F>,
        now: Timestamp,
        out: &mut Vec<Action<F>>,
    ) {
        // A mark must not overtake records.
        if !self.marks().is_empty() {
            pending.alignment = AlignmentType::Aligned;
            pending.unaligned_at = Timestamp::MAX;
        }

        self.next_id = pending.id.next();
        self.history.triggered(pending.barrier(), self.subtasks.len(), self.on_wall_clock(now));
        out.push(Action::Trigger(pending.barrier()));
        self.pending.push_back(pending);
    }

    fn may_trigger_by_clock(&self) -> bool {
        self.life == Life::Running
            && !self.all_drained()
            && self.requests.is_empty()
            && self.pending.len() < self.settings.max_concurrent as usize
            && !self.pending.iter().any(|pending| pending.purpose.is_alone())
    }

    /// Returns `true` if nothing is left to do but the last checkpoint.
    fn may_finish(&self) -> bool {
        matches!(self.life, Life::Running | Life::Draining(_))
            && self.all_drained()
            && self.requests.is_empty()
            && self.pending.is_empty()
    }

    fn needs_last(&self) -> bool {
        let is_draining = matches!(self.life, Life::Draining(_));
        is_draining || self.two_phase_sinks || self.settings.interval.is_some()
    }
}
