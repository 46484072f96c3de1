//! The coordinator's work on stored checkpoints: deletes subsumed ones, and audits the files of the newest.

use super::{CheckpointCoordinator, wrap};
use actix::prelude::*;
use std::time::Duration;
use tidegate_engine::checkpoint::Event;

impl CheckpointCoordinator {
    /// Deletes subsumed checkpoints after a delay. At most one deletion is planned at a time.
    pub(super) fn plan_deletion(&mut self, delay: Duration, ctx: &mut Context<Self>) {
        if std::mem::replace(&mut self.deletion_planned, true) {
            return;
        }

        ctx.run_later(delay, |actor, ctx| {
            let retain = actor.core.settings().retained;
            let checkpointing = actor.checkpointing.clone();
            let retire = move || checkpointing.retire(retain, checkpointing.retention.grace);
            ctx.spawn(wrap(tokio::task::spawn_blocking(retire), Self::handle_deleted));
        });
    }

    /// Deletes the checkpoints that earlier attempts have left beyond the retained ones. On a full disk, no checkpoint could
    /// complete and start that. All subtasks have loaded their state by now, so nobody needs an older one instead.
    pub(super) fn delete_surplus(&mut self, ctx: &mut Context<Self>) {
        // A new master may not know yet which checkpoints its cluster holds.
        let knows_holds = self.number.attempt > 1 || self.checkpointing.ledger.is_none();
        if self.has_surplus && knows_holds {
            self.plan_deletion(Duration::ZERO, ctx);
        }
    }

    fn handle_deleted(&mut self, has_more: bool, ctx: &mut Context<Self>) {
        self.deletion_planned = false;
        // A deletion audits the listing that it needs anyway.
        self.handle_audit(ctx);

        // On a full disk, no further checkpoint would start one.
        if has_more && !self.taken_over {
            self.plan_deletion(self.checkpointing.retention.grace, ctx);
        }
    }

    /// Audits the newest checkpoint at each interval, as a job may delete nothing for hours.
    pub(super) fn plan_audit(&mut self, ctx: &mut Context<Self>) {
        ctx.run_later(self.checkpointing.audit_interval, |actor, ctx| {
            // Its attempt is over, and only this timer has kept the actor alive.
            if !ctx.connected() {
                return;
            }

            let checkpointing = actor.checkpointing.clone();
            let audited = tokio::task::spawn_blocking(move || checkpointing.audit());
            ctx.spawn(wrap(audited, |actor, (), ctx| {
                actor.handle_audit(ctx);
                actor.plan_audit(ctx);
            }));
        });
    }

    fn handle_audit(&mut self, ctx: &mut Context<Self>) {
        let report = self.checkpointing.audit_report();
        self.board.show_audit(report.total, report.lost_file);

        // Until then the job can't recover, so it doesn't wait for the interval.
        if self.checkpointing.has_files_to_replace() {
            self.handle_event(Event::CheckpointRequested, ctx);
        }
    }
}
