//! Handles the checkpoints of a subtask in its actor. The subtask ends only after the last one.

use super::SubtaskActor;
use crate::protocol::{ExitStatus, TriggerCheckpoint};
use crate::subtask::snapshots::{Figures, SubtaskCheckpointCoordinator};
use crate::system::failpoints::failpoint;
use actix::prelude::*;
use std::time::{Duration, Instant};
use tidegate_engine::checkpoint::Notice;
use tidegate_engine::error::{Result, catch};
use tidegate_engine::graph::TaskId;
use tidegate_engine::task::Subtask;

impl SubtaskActor {
    /// Creates the subtask's checkpoint coordinator, if the job takes checkpoints.
    pub(super) fn enable_checkpoints(&mut self) {
        self.checkpoints = self.shared.reports.checkpoint.clone().map(|coordinator| {
            let me = self.reference();
            let job = &self.shared.job;
            let group = self
                .shared
                .metrics
                .root()
                .add_group("checkpoint")
                .add_label("job", &job.name)
                .add_label("task", job.task_name(TaskId(me.task)))
                .add_label("subtask", me.subtask);
            let figures = Figures {
                pauses: group.histogram("barrier_turn_micros"),
                persisted: group.counter("persisted_bytes"),
            };

            let timeout = job.settings.checkpoints.clone().unwrap_or_default().timeout;
            SubtaskCheckpointCoordinator::new(coordinator, me, self.shared.clock.clone(), figures)
                .with_timeout(timeout)
        });
    }

    /// Writes snapshots that a step has completed. Ends the subtask if it may end now, and then returns `true`.
    pub(super) fn handle_checkpoints(
        &mut self,
        took: Duration,
        done: bool,
        ctx: &mut Context<Self>,
    ) -> bool {
        let (Some(checkpoints), Some(subtask)) = (&mut self.checkpoints, &mut self.subtask) else {
            return false;
        };

        checkpoints.after_turn(subtask, took);
        if done {
            checkpoints.drained();
        }

        match catch(|| checkpoints.may_end(subtask)) {
            Ok(false) => return false,
            Ok(true) => self.end(ExitStatus::Finished, ctx),
            Err(error) => self.fail(error, ctx),
        }
        true
    }

    /// Calls the subtask outside of a step, and schedules the next step.
    pub(super) fn call_between_steps(
        &mut self,
        ctx: &mut Context<Self>,
        call: impl FnOnce(&mut Subtask) -> Result,
    ) {
        if self.subtask.is_none() {
            return;
        }

        let began = Instant::now();
        // User code saves state and commits output here, so the supervisor must notice if it hangs.
        self.begin_turn(began);
        let Some(subtask) = &mut self.subtask else {
            return;
        };
        let result = catch(|| call(subtask));
        if let Some(checkpoints) = &mut self.checkpoints {
            checkpoints.after_turn(subtask, began.elapsed());
        }
        self.end_turn();

        match result {
            Ok(()) => self.schedule(ctx),
            Err(error) => self.fail(error, ctx),
        }
    }

    /// Takes the subtask's snapshot for a checkpoint.
    pub(super) fn trigger(&mut self, trigger: TriggerCheckpoint, ctx: &mut Context<Self>) {
        let barrier = trigger.barrier;
        if let Some(checkpoints) = &mut self.checkpoints {
            let marks = trigger.marks.clone();
            let log_limits = trigger.log_limits;
            checkpoints.trigger(trigger);
            failpoint!("subtask::before_barrier");
            self.call_between_steps(ctx, |subtask| {
                subtask.set_log_limits(log_limits);
                subtask.hear_marks(barrier, &marks);
                subtask.trigger(barrier)
            });
            failpoint!("subtask::after_barrier");
        }
    }

    /// Notifies the subtask that a checkpoint is complete or aborted.
    pub(super) fn notify(&mut self, notice: Notice, ctx: &mut Context<Self>) {
        if let Some(checkpoints) = &mut self.checkpoints {
            checkpoints.notify_checkpoint(notice);
            failpoint!("subtask::before_commit");
            self.call_between_steps(ctx, |subtask| subtask.notify(notice));
            failpoint!("subtask::after_commit");
        }
    }

    /// Lets the subtask end as soon as its output is committed.
    pub(super) fn release(&mut self, ctx: &mut Context<Self>) {
        if let Some(checkpoints) = &mut self.checkpoints {
            checkpoints.release();
            self.schedule(ctx);
        }
    }
}
