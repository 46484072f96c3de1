//! Snapshots of an operator's state: started at a barrier, written over the next turns, and
//! restored later.
//!
//! Each operator of a program has its own type of [`Node`]. The work is therefore done by
//! [`NodeCheckpoints`], which is compiled once and reaches the operator through [`Declare`].

use super::{Node, named, run_hook};
use crate::checkpoint::log::OperatorLogs;
use crate::checkpoint::marks::Mark;
use crate::checkpoint::visitor::SnapshotBuilder;
use crate::checkpoint::{
    Barrier, BarrierKind, CheckpointId, CheckpointMode, Identity, Notice, Participant,
    StateParameters, StateVisitor,
};
use crate::error::Result;
use crate::operator::Operator;
use crate::origin::RecordOrigin;
use crate::stage::{Collector, OperatorState, Stage};
use crate::time::Timestamp;
use std::rc::Rc;

/// Calls the operator's hook `state`.
type Declare<'a> = dyn FnMut(&mut StateVisitor<'_>) -> Result + 'a;

/// Bytes of keyed state that an operator writes in one turn, approximately: some milliseconds of work for large values.
const SAVED_BYTES_IN_A_TURN: usize = 1 << 20;
/// Entries that are written before their size is known, and the least number afterwards.
const FIRST_STEP: usize = 64;

/// The aborted checkpoints in a row after which all logs begin again. A deleted file may be the cause, and the job must get over
/// that before it fails.
const MAX_ABORTS_OF_A_LOG: u32 = 2;

/// The operator's part in the subtask's checkpoints.
pub(super) struct NodeCheckpoints {
    participant: Participant,
    identity: Identity,
    name: Rc<str>,
    pending: Option<PendingSnapshot>,
    /// The checkpoint since which the operator's tables track their changes.
    tracked_since: Option<CheckpointId>,
    logs: OperatorLogs,
    /// The checkpoints that were aborted since the latest complete one.
    aborts: u32,
}

impl NodeCheckpoints {
    fn new(participant: Participant, identity: Identity, name: Rc<str>) -> Self {
        NodeCheckpoints {
            participant,
            identity,
            name,
            pending: None,
            tracked_since: None,
            logs: OperatorLogs::default(),
            aborts: 0,
        }
    }

    /// Loads the state of an earlier attempt. Returns its watermark, if there is such state.
    fn restore(
        &self,
        parameters: &StateParameters,
        declare: &mut Declare<'_>,
    ) -> Result<Option<Timestamp>> {
        let Some(job) = self.participant.restored() else {
            return Ok(None);
        };
        if job.drops_state_of(&self.identity.uid, parameters) {
            return Ok(None);
        }
        let Some(saved) = job.share_of(&self.identity).map_err(|error| named(error, &self.name))?
        else {
            return Ok(None);
        };

        let mut saved = saved.loaded_by(&self.participant);
        let mut watermark = saved.watermark();
        if self.participant.mode() == CheckpointMode::AtLeastOnce {
            // Some records are read again, and the last watermark must come after them.
            watermark = watermark.min(Timestamp(Timestamp::MAX.0 - 1));
        }

        let mut visitor = StateVisitor::load(&mut saved);
        declare(&mut visitor)?;
        visitor.finish().map_err(|error| named(error, &self.name).without_record())?;
        Ok(Some(watermark))
    }

    /// Moves the operator's state to the backing store. Returns `false` if there is none.
    fn spill(&self, declare: &mut Declare<'_>) -> Result<bool> {
        let Some(spill) = self.participant.spill() else {
            return Ok(false);
        };

        let Identity { uid, max_parallelism, .. } = &self.identity;
        let mut open = |state: &str| {
            let backing = spill.open(uid, state, *max_parallelism)?;
            Ok((*max_parallelism, backing, spill.memory().claim()))
        };
        declare(&mut StateVisitor::spill(&mut open))?;
        Ok(true)
    }

    /// Returns `true` if memory is short, and no snapshot is pending.
    #[inline]
    fn should_spill(&self) -> bool {
        self.pending.is_none()
            && self.participant.spill().is_some_and(|spill| spill.memory().must_spill())
    }

    fn apply_marks(&self, barrier: Barrier, apply: &mut dyn FnMut(&Mark) -> Result) -> Result {
        let marks = self.participant.marks().due(barrier.id, &self.identity.uid);
        if marks.is_empty() {
            return Ok(());
        }

        let _progress = self.participant.report_progress();
        marks.iter().try_for_each(|mark| apply(mark).map_err(|error| named(error, &self.name)))
    }

    fn start(
        &mut self,
        barrier: Barrier,
        watermark: Timestamp,
        declare: &mut Declare<'_>,
    ) -> Result {
        let mut builder = self.create_builder(barrier);
        declare(&mut StateVisitor::start_snapshot(&mut builder))?;
        self.pending = Some(PendingSnapshot { barrier, watermark, builder, step: FIRST_STEP });
        Ok(())
    }

    /// Continues the snapshot until the turn's limit of entries or bytes.
    fn save_some(&mut self, declare: &mut Declare<'_>) -> Result {
        let Some(pending) = &self.pending else {
            return Ok(());
        };

        let before = pending.builder.bytes();
        let mut step = pending.step;
        let at_most = self.participant.saved_in_a_turn();
        let mut entries = 0;
        while entries < at_most {
            step = step.min(at_most - entries);
            self.save(step, declare)?;
            entries += step;
            let Some(pending) = &mut self.pending else {
                return Ok(());
            };

            // The next entries are probably about as large as these.
            let bytes = pending.builder.bytes() - before;
            let bytes_per_entry = (bytes / entries).max(1);
            pending.step = (SAVED_BYTES_IN_A_TURN / bytes_per_entry).max(FIRST_STEP);
            if bytes >= SAVED_BYTES_IN_A_TURN || pending.builder.waits() {
                break;
            }
            step = ((SAVED_BYTES_IN_A_TURN - bytes) / bytes_per_entry).max(FIRST_STEP);
        }
        Ok(())
    }

    /// Writes up to `budget` entries. A complete snapshot is added to that of the subtask.
    fn save(&mut self, budget: usize, declare: &mut Declare<'_>) -> Result {
        let Some(mut pending) = self.pending.take() else {
            return Ok(());
        };
        declare(&mut StateVisitor::save(&mut pending.builder, budget))?;

        if !pending.builder.complete() {
            if !pending.builder.waits() {
                self.participant.saved_more();
            }
            self.pending = Some(pending);
            return Ok(());
        }

        self.take_logs_back(&mut pending);
        let PendingSnapshot { barrier, watermark, .. } = pending;
        let states = pending.builder.into_described_states();
        let image =
            (!states.is_empty()).then(|| self.identity.image(&self.name, watermark, states));
        self.participant.saved(barrier, image);
        Ok(())
    }

    fn create_builder(&mut self, barrier: Barrier) -> SnapshotBuilder {
        let shares_files = barrier.kind == BarrierKind::Checkpoint;
        let is_loaded =
            self.tracked_since.is_some_and(|since| self.participant.is_loaded_until(since));
        let mut builder = SnapshotBuilder::new(self.identity.max_parallelism)
            .after_loaded_base(is_loaded && shares_files)
            .tracking(self.participant.handover().tracking(barrier, &mut self.tracked_since))
            .incremental(shares_files)
            .streaming(!shares_files);

        if shares_files {
            if self.aborts >= MAX_ABORTS_OF_A_LOG {
                self.aborts = 0;
                self.logs.forget();
            }
            self.logs.start_checkpoint(self.participant.log_limits());
            builder.logs = std::mem::take(&mut self.logs);
        }
        builder
    }

    fn take_logs_back(&mut self, ended: &mut PendingSnapshot) {
        if ended.barrier.kind == BarrierKind::Checkpoint {
            self.logs = std::mem::take(&mut ended.builder.logs);
        }
    }

    /// Handles the outcome of a checkpoint. Returns `true` if that aborts the pending snapshot.
    pub(super) fn notify(&mut self, notice: Notice) -> bool {
        let Notice::Aborted { id } = notice else {
            self.aborts = 0;
            return false;
        };

        self.aborts += 1;
        let Some(mut aborted) = self.pending.take_if(|pending| pending.barrier.id <= id) else {
            return false;
        };
        self.take_logs_back(&mut aborted);
        true
    }
}

/// A snapshot that was started at a barrier and is not complete.
struct PendingSnapshot {
    barrier: Barrier,
    /// The last watermark before the barrier.
    watermark: Timestamp,
    builder: SnapshotBuilder,
    /// Number of entries that fill a turn, estimated from those that were written.
    step: usize,
}

/// The state of a pending snapshot.
pub(super) enum SnapshotProgress {
    /// The operator has more entries to write.
    Writing,
    /// The snapshot only waits for other threads.
    Waiting,
}

/// Returns a function that calls the hook `state` of `op`, and borrows no other part of its node.
fn declare<In, Op: Operator<In>>(
    op: &mut Op,
    name: &Rc<str>,
    origin: &RecordOrigin,
) -> impl FnMut(&mut StateVisitor<'_>) -> Result {
    move |visitor| run_hook(name, origin, || op.state(visitor))
}

impl<In, Op, D> Node<In, Op, D>
where
    Op: Operator<In>,
    D: Collector<Op::Out> + Stage,
{
    /// Joins the subtask's checkpoints, and restores the state of an earlier attempt.
    pub fn participate(mut self, participant: Participant, identity: Identity) -> Result<Self> {
        let _progress = participant.report_progress();
        let must_spill = participant.must_spill_from_start();
        let checkpoints = NodeCheckpoints::new(participant, identity, self.name.clone());

        if must_spill {
            let spilled = checkpoints.spill(&mut self.declare())?;
            self.spilled = spilled;
        }

        let parameters = self.op.state_parameters();
        let restored = checkpoints.restore(&parameters, &mut self.declare())?;
        if let Some(watermark) = restored {
            self.watermark = watermark;
            self.seen_before = watermark;
            // The state has already emitted all that was due at this watermark, so this emits
            // nothing.
            if watermark > Timestamp::MIN {
                self.process_watermark(watermark)?;
            }
        }

        self.checkpoints = Some(checkpoints);
        Ok(self)
    }

    /// Returns a function that calls the operator's hook `state`.
    pub(super) fn declare(&mut self) -> impl FnMut(&mut StateVisitor<'_>) -> Result {
        declare::<In, Op>(&mut self.op, &self.name, &self.origin)
    }

    /// Moves the operator's state to the backing store if memory is short. Waits while output or a
    /// snapshot is pending.
    pub(super) fn spill_if_requested(&mut self) -> Result {
        if self.spilled || self.suspended || self.op.emitting() {
            return Ok(());
        }

        if let Some(checkpoints) = &self.checkpoints
            && checkpoints.should_spill()
        {
            let _progress = checkpoints.participant.report_progress();
            let mut declare = declare::<In, Op>(&mut self.op, &self.name, &self.origin);
            self.spilled = checkpoints.spill(&mut declare)?;
        }
        Ok(())
    }

    /// Starts a snapshot at a barrier, after completing an earlier one.
    pub(super) fn start_snapshot(&mut self, barrier: Barrier) -> Result {
        let Node { op, name, origin, checkpoints: Some(checkpoints), .. } = self else {
            return Ok(());
        };

        checkpoints.save(usize::MAX, &mut declare::<In, Op>(op, name, origin))?;
        checkpoints.apply_marks(barrier, &mut |mark| op.mark(mark))?;
        if !checkpoints.participant.begin(barrier) {
            return Ok(());
        }

        run_hook(name, origin, || {
            op.begin_checkpoint(barrier.id);
            Ok(())
        })?;
        checkpoints.start(barrier, self.watermark, &mut declare::<In, Op>(op, name, origin))?;

        // State that can't be written later is written now, whatever the budget.
        self.save_some()
    }

    /// Continues the snapshot until the turn's limit of entries or bytes.
    pub(super) fn save_some(&mut self) -> Result {
        let Node { op, name, origin, checkpoints: Some(checkpoints), .. } = self else {
            return Ok(());
        };
        checkpoints.save_some(&mut declare::<In, Op>(op, name, origin))
    }

    /// Returns the progress of the pending snapshot, if there is one.
    pub(super) fn snapshot_progress(&self) -> Option<SnapshotProgress> {
        let pending = self.checkpoints.as_ref()?.pending.as_ref()?;
        Some(if pending.builder.waits() {
            SnapshotProgress::Waiting
        } else {
            SnapshotProgress::Writing
        })
    }

    /// Shows the operator's state to `visit`, unless the operator is absent.
    pub(super) fn show_state(
        &mut self,
        visit: &mut dyn FnMut(OperatorState<'_>) -> Result,
    ) -> Result {
        let Some(checkpoints) = &self.checkpoints else {
            return Ok(());
        };

        visit(OperatorState {
            identity: &checkpoints.identity,
            name: &self.name,
            is_emitting: self.op.emitting(),
            declare: &mut |visitor| self.op.state(visitor),
        })
    }
}
