//! Places the next run of a handover beside the present one, and aborts a handover that has lost its master.

use super::masters::{Loss, MIN_START_TIMEOUT};
use super::{View, place_workers};
use crate::jobmanager::state::master_key;
use crate::registry::{Command, Handover, HandoverChange, JobRecord, NextRun};
use std::collections::BTreeMap;
use tidegate_actors::cluster_client::{JobOrder, OrderAction};
use tidegate_actors::journal::{JobStatus, shortened};

/// The longest time from the switch to the first checkpoint of the new run, beside a multiple of the time before the switch:
/// both grow with the state. A checkpoint that still advances may take longer.
const FIRST_CHECKPOINT_TIMEOUT_MS: i64 = 60_000;
const PREPARATION_FACTOR: i64 = 3;

/// The time in which the program of a handover in place may reach the record that has failed the previous one.
const PROBATION_MS: i64 = 5000;

impl View<'_> {
    /// Rolls a job back if its new run has lost its master, or takes no checkpoint. Returns `true` if so.
    pub(super) fn roll_back(&self, id: &str, job: &JobRecord, commands: &mut Vec<Command>) -> bool {
        let Some(handover) = &job.handovers.current else {
            return false;
        };
        if !job.handovers.can_go_back() || job.handovers.waits_for_run(job.next_run()) {
            return false;
        }

        let waited = match handover.is_in_place {
            true => self.order_first_checkpoint(id, job, commands),
            false => self.now - handover.since,
        };
        let preparation = handover.since.saturating_sub(handover.requested).max(0);
        let timeout = FIRST_CHECKPOINT_TIMEOUT_MS + PREPARATION_FACTOR * preparation;
        // A new leader may not have heard from the master yet.
        let is_stuck = self.has_all_reports && !self.sessions.is_saving(&master_key(id, job.run));
        let reason = match self.find_loss(id, job) {
            Some(loss) => format!("the master of the new run {loss}"),
            None if is_stuck && waited > timeout => {
                format!("the new run has completed no checkpoint within {} s", timeout / 1000)
            }
            None => return false,
        };

        commands.push(self.change(id, HandoverChange::Abort(handover.run, shortened(reason))));
        true
    }

    /// Ends a handover in place with a checkpoint, as the job's interval may be long. Returns the time for which the job has run.
    fn order_first_checkpoint(
        &self,
        id: &str,
        job: &JobRecord,
        commands: &mut Vec<Command>,
    ) -> i64 {
        let since =
            job.times.get(&job.status.to_string()).filter(|_| job.status == JobStatus::Running);
        let running = since.map_or(0, |since| self.now - since);

        let order =
            JobOrder { id: format!("first-of-run-{}", job.run), action: OrderAction::Checkpoint };
        if running > PROBATION_MS && job.orders.iter().all(|known| known.order != order) {
            commands.push(Command::Order { job: id.to_owned(), order, at: self.now });
        }
        running
    }

    /// Schedules the run that waits for the switch, if the job has one.
    pub(super) fn schedule_next_run(
        &self,
        id: &str,
        job: &JobRecord,
        free: &mut BTreeMap<&str, u32>,
        commands: &mut Vec<Command>,
    ) {
        let Some(handover) = &job.handovers.current else {
            return;
        };
        // After the switch, the next run is the present one.
        if job.handovers.can_go_back() {
            return;
        }

        let abort = |reason| HandoverChange::Abort(handover.run, shortened(reason));
        let change = match &handover.next {
            Some(next) => self.find_loss_of_next_run(id, handover, next).map(abort),
            None => match choose_taskmanagers(job, handover, free) {
                Ok(next) => Some(HandoverChange::Assign(handover.run, next)),
                // The missing TaskManagers may not have reported to a new leader yet.
                Err(reason) => self.has_all_reports.then(|| abort(reason)),
            },
        };
        commands.extend(change.map(|change| self.change(id, change)));
    }

    /// Describes the loss of the master or a TaskManager of the next run. Neither is replaced, as the job loses nothing.
    fn find_loss_of_next_run(
        &self,
        id: &str,
        handover: &Handover,
        next: &NextRun,
    ) -> Option<String> {
        let key = master_key(id, handover.run);
        let timeout =
            if next.address.is_some() { self.sessions.timeout() } else { MIN_START_TIMEOUT };
        let silence = self.sessions.silence_of(&next.master, &key);
        let frozen = silence.filter(|silence| self.has_all_reports && *silence > timeout);
        let ended = self.sessions.end_of(&key).map(Loss::Ended);
        if let Some(loss) = ended.or(frozen.map(Loss::Frozen)) {
            return Some(format!("the master of the next run {loss}"));
        }

        next.workers
            .iter()
            .map(|site| &site.taskmanager)
            .chain([&next.master])
            .find(|site| self.is_lost(site))
            .map(|site| format!("the next run has lost TaskManager {site}"))
    }

    fn change(&self, id: &str, change: HandoverChange) -> Command {
        Command::Handover { job: id.to_owned(), change, at: self.now, notices: String::new() }
    }
}

/// Chooses the TaskManagers of the next run, or says why there are none.
fn choose_taskmanagers(
    job: &JobRecord,
    handover: &Handover,
    free: &mut BTreeMap<&str, u32>,
) -> Result<NextRun, String> {
    let needed = if handover.options.check { 0 } else { handover.spec.slots.max(1) };
    let all_free: u32 = free.values().sum();
    if all_free < needed {
        return Err(format!(
            "the next run needs {needed} slots beside the present one, and {all_free} are free"
        ));
    }

    let workers = place_workers(needed, free);
    let master = workers
        .first()
        .map(|site| &site.taskmanager)
        .or(job.master.as_ref())
        .ok_or("the job has no master")?
        .clone();
    Ok(NextRun { master, workers, call: None, address: None })
}
