//! The coordinator's work on stored checkpoints: deletes subsumed ones, and audits the files of the newest.

use super::{CheckpointCoordinator, wrap};
use actix::prelude::*;
use tidegate_engine::checkpoint::Event;

impl CheckpointCoordinator {
    /// Deletes subsumed checkpoints after the grace period. At most one deletion is planned at a time.
    pub(super) fn plan_deletion(&mut self, ctx: &mut Context<Self>) {
        if std::mem::replace(&mut self.deletion_planned, true) {
            return;
        }

        let grace = self.checkpointing.retention.grace;
        ctx.run_later(grace, move |actor, ctx| {
            let retain = actor.core.settings().retained;
            let checkpointing = actor.checkpointing.clone();
            let retired = tokio::task::spawn_blocking(move || checkpointing.retire(retain, grace));
            ctx.spawn(wrap(retired, Self::handle_deleted));
        });
    }

    fn handle_deleted(&mut self, has_more: bool, ctx: &mut Context<Self>) {
        self.deletion_planned = false;
        // A deletion audits the listing that it needs anyway.
        self.handle_audit(ctx);

        // On a full disk, no further checkpoint would start one.
        if has_more && !self.taken_over {
            self.plan_deletion(ctx);
        }
    }

    /// Audits the newest checkpoint at each interval, as a job may delete nothing for hours.
    pub(super) fn plan_audit(&mut self, ctx: &mut Context<Self>) {
        ctx.run_later(self.checkpointing.audit_interval, |actor, ctx| {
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
