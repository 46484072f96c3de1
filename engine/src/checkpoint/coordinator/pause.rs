//! The pause of a handover: one aligned checkpoint, after which none is triggered until the job resumes.

use super::pending::{Pending, Purpose};
use super::{Coordinator, Life};
use crate::checkpoint::barrier::{BarrierKind, CheckpointId};
use crate::checkpoint::protocol::Action;
use crate::time::Timestamp;
use std::time::Duration;

/// A pause that was requested.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pause {
    /// The earliest time of its checkpoint; `Timestamp::MAX` once that is triggered.
    due: Timestamp,
    pub timeout: Duration,
}

impl Pause {
    pub fn is_triggered(self) -> bool {
        self.due == Timestamp::MAX
    }
}

impl<F: Clone> Coordinator<F> {
    /// Returns `true` if records flow and further checkpoints will follow.
    pub fn can_hand_over(&self) -> bool {
        let is_ending =
            self.all_drained() || self.pending.iter().any(|pending| pending.purpose.is_last());
        self.life == Life::Running && self.lost.is_none() && !is_ending
    }

    /// Returns `true` if a checkpoint with at least this number is pending. A savepoint doesn't count, as it can't be a base.
    pub fn is_taking_checkpoint(&self, from: CheckpointId) -> bool {
        self.under_way().any(|(id, kind)| id >= from && kind == BarrierKind::Checkpoint)
    }

    /// Reserves the next checkpoint for a pause, and returns its number; `None` unless [`Coordinator::can_hand_over`]. It is triggered at
    /// `due`, or as soon as no other one is pending, and is aborted after `timeout` without progress.
    pub fn pause(&mut self, due: Timestamp, timeout: Duration) -> Option<CheckpointId> {
        if !self.can_hand_over() {
            return None;
        }
        self.pause = Some(Pause { due, timeout });
        Some(self.next_id)
    }

    /// Ends a pause. Its checkpoint, if that is still pending, becomes an ordinary one.
    pub fn resume(&mut self) {
        self.pause = None;
    }

    /// Sets the time of the next periodic checkpoint.
    pub fn set_due(&mut self, at: Timestamp) {
        self.due = at;
    }

    /// Returns the time at which the checkpoint of the pause is triggered, unless an event comes first.
    pub(super) fn pause_due(&self) -> Timestamp {
        match self.pause {
            Some(pause) if self.life == Life::Running && self.pending.is_empty() => pause.due,
            _ => Timestamp::MAX,
        }
    }

    pub(super) fn trigger_pause(&mut self, now: Timestamp, out: &mut Vec<Action<F>>) {
        if self.pause_due() <= now
            && let Some(pause) = &mut self.pause
        {
            pause.due = Timestamp::MAX;
            // The barrier stays aligned, so that no record follows it, and the next program needs no in-flight records.
            let pending = Pending::new(self.next_id, Purpose::Periodic, now, pause.timeout);
            self.start(pending, now, out);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkpoint::protocol::{Event, Outcome, RequestId, SubtaskRef};
    use crate::checkpoint::{Barrier, CheckpointSettings, SavepointKind, Timing};

    const SUBTASK: SubtaskRef = SubtaskRef { task: 0, subtask: 0 };

    fn triggers(core: &mut Coordinator<()>, event: Event<()>, now: i64) -> Vec<Barrier> {
        let actions = core.handle(event, Timestamp(now)).into_iter();
        let barrier = |action| match action {
            Action::Trigger(barrier) => Some(barrier),
            _ => None,
        };
        actions.filter_map(barrier).collect()
    }

    fn complete(core: &mut Coordinator<()>, id: u64, now: i64) -> Vec<Barrier> {
        let (id, outcome) = (CheckpointId(id), Outcome::Published);
        let acknowledged = Event::SnapshotAcknowledged {
            id,
            subtask: SUBTASK,
            file: (),
            bytes: 0,
            timing: Timing::default(),
        };
        assert_eq!(triggers(core, acknowledged, now), []);
        triggers(core, Event::MetadataPublished { id, outcome }, now)
    }

    #[test]
    fn a_pause_takes_one_aligned_checkpoint_and_then_none_until_the_job_resumes() {
        let mut settings = CheckpointSettings::every(Duration::from_millis(100));
        settings.unaligned = true;
        let mut core = Coordinator::new(settings, vec![SUBTASK], CheckpointId(1), Timestamp(0));
        assert_eq!(triggers(&mut core, Event::Tick, 100).len(), 1);
        let pause = core.pause(Timestamp(150), Duration::from_secs(5));
        assert_eq!(pause, Some(CheckpointId(2)));
        assert_eq!(triggers(&mut core, Event::Tick, 160), [], "one is pending");
        assert_eq!(complete(&mut core, 1, 170), [Barrier::checkpoint(2)]);
        assert_eq!(core.next_wakeup(), Timestamp(5_170));
        assert_eq!(complete(&mut core, 2, 180), []);
        assert_eq!(triggers(&mut core, Event::CheckpointRequested, 9_000), []);
        assert_eq!(core.next_wakeup(), Timestamp::MAX);
        core.resume();
        assert_eq!(triggers(&mut core, Event::Tick, 9_000).len(), 1);
        triggers(&mut core, Event::Drained { subtask: SUBTASK }, 9_000);
        assert_eq!(core.pause(Timestamp(0), Duration::ZERO), None, "the input has ended");
    }

    #[test]
    fn a_pending_savepoint_is_no_base_for_a_handover() {
        let settings = CheckpointSettings::every(Duration::from_secs(600));
        let mut core = Coordinator::new(settings, vec![SUBTASK], CheckpointId(1), Timestamp(0));
        let savepoint =
            Event::SavepointRequested { request: RequestId(1), kind: SavepointKind::Savepoint };

        assert_eq!(triggers(&mut core, savepoint, 10).len(), 1);
        assert!(!core.is_taking_checkpoint(CheckpointId(1)));

        triggers(&mut core, Event::CheckpointRequested, 20);
        complete(&mut core, 1, 30);
        assert!(core.is_taking_checkpoint(CheckpointId(1)));
    }
}
