//! Connects one subtask of a pipeline stage with the job's stage control.

use super::Accounts;
use crate::build::OpenContext;
use crate::flow::{StageControl, StageLimits, StageReport};
use std::time::Duration;

/// Reports the work of a subtask, and holds its credits.
#[derive(Clone, Default)]
pub(crate) struct StageMember {
    control: StageControl,
    name: String,
    subtask: u32,
    /// The maximum number of records that the subtask should hold.
    most: usize,
    /// The credits that it returns together.
    bulk: u32,
    /// Credits that it has and did not return.
    credits: u32,
    /// The records that the last report had.
    reported: Accounts,
}

impl StageMember {
    /// Adds the subtask of an operator to the job's control.
    pub(crate) fn join(context: &OpenContext<'_>, limits: StageLimits) -> Self {
        let control = context.stages();
        let name = context.name();
        let subtask = context.subtask();
        control.join(name, subtask, context.parallelism(), limits);

        StageMember {
            control,
            name: name.to_owned(),
            subtask,
            most: limits.buffer as usize,
            bulk: limits.replenish.min(limits.buffer / 2),
            credits: 0,
            reported: Accounts::default(),
        }
    }

    /// Returns the name of the stage.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the records that the last report had.
    pub(crate) fn reported(&self) -> &Accounts {
        &self.reported
    }

    /// Reports the records that it holds, and its work since the last report.
    pub(crate) fn report(&mut self, accounts: Accounts, held: usize, latency: Duration) {
        let before = std::mem::replace(&mut self.reported, accounts);
        let report = StageReport {
            held,
            latency,
            done: accounts.emitted - before.emitted,
            failed: accounts.failed - before.failed,
        };
        self.control.report(&self.name, self.subtask, report);
    }

    /// Holds credits for this number of records, as far as there are any. Returns how many it has.
    pub(crate) fn hold_credits(&mut self, records: usize) -> usize {
        // A batch may bring more records than the stage has credits, but it still gets all that are left.
        let wanted = u32::try_from(records.min(self.most)).unwrap_or(u32::MAX);
        if wanted > self.credits {
            let missing = wanted - self.credits;
            self.credits += self.control.request_credits(&self.name, missing);
        }

        let done = self.credits.saturating_sub(wanted);
        if done > 0 && (done >= self.bulk || wanted == 0) {
            self.control.replenish_credits(&self.name, done);
            self.credits = wanted;
        }

        self.credits.min(wanted) as usize
    }

    /// Returns the pause before the next request for credit.
    pub(crate) fn pause(&self) -> Duration {
        self.control.throttle_delay(&self.name)
    }
}
