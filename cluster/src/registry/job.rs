//! A job in the cluster state.

use super::{Handovers, JobHistory, Placement, Refused};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use tidegate_actors::cluster_client::{
    CheckpointEntry, JobEnd, JobOrder, JobSpec, MasterReport, OrderAction, OrderAnswer,
    ScalingDecision,
};
use tidegate_actors::journal::{JobRestart, JobStatus};
use tidegate_actors::remote::WorkerCall;

/// The answered orders that a job keeps.
const MAX_ANSWERED_ORDERS: usize = 20;

/// The latest checkpoints that a job keeps.
const MAX_CHECKPOINTS: usize = 10;

/// The latest restarts that a job keeps.
const MAX_RESTARTS: usize = 20;

/// The loss of a master within this time after its start delays the next run.
const QUICK_LOSS_MS: i64 = 60_000;
/// The longest delay before the next run.
const MAX_RESTART_DELAY_MS: i64 = 60_000;

/// The first words of the cause of a restart after an eviction.
pub(super) const EVICTION: &str = "the platform has ended TaskManager";

/// The TaskManager and the slots of a worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerSite {
    /// The TaskManager that runs the worker.
    pub taskmanager: String,
    /// The slots that the worker occupies there.
    pub slots: u32,
}

/// An order for a job's master, and its result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderRecord {
    /// The action, and an idempotency key.
    pub order: JobOrder,
    /// The result that the master has reported; `None` until then.
    pub answer: Option<Result<String, String>>,
}

/// The crashes of a job's processes since its newest checkpoint, over all runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Crashes {
    /// Attempts that crashed. Each counts once, even if several of its processes crash.
    pub count: u32,
    /// The run that crashed last.
    run: u64,
    /// The attempt that crashed last.
    attempt: u32,
}

impl Crashes {
    /// Returns `true` if a crash of this attempt was counted.
    pub fn has(&self, run: u64, attempt: u32) -> bool {
        (self.run, self.attempt) >= (run, attempt)
    }

    pub(super) fn add(&mut self, run: u64, attempt: u32) {
        // A new leader may count a crash that its predecessor has counted.
        if !self.has(run, attempt) {
            self.run = run;
            self.attempt = attempt;
            self.count += 1;
        }
    }
}

/// The place of a job in its *line*: the jobs that continue each other's state and output.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Lineage {
    /// The id of the line's first job; `None` if this is the one.
    pub first: Option<String>,
    /// The number of the job's latest start or end among those of all jobs. Unlike a clock, it never goes back.
    pub event: u64,
    /// `true` if users start the line by its name.
    pub is_named: bool,
    /// The location that the latest such start has named. A repeated command must not return to it.
    pub given_location: Option<String>,
}

impl Lineage {
    fn is_unused(&self) -> bool {
        *self == Lineage::default()
    }
}

/// A job in the cluster state. `spec`, `run`, `master`, `workers` and `orders` are its desired state; the master reports
/// the actual one.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct JobRecord {
    /// The program, its options, and the slots that the job needs.
    pub spec: JobSpec,
    /// Time of the submission, in milliseconds since 1970.
    pub submitted: i64,
    /// The number of the latest run: each start of a master is one. 0 before the first.
    pub run: u64,
    /// Time at which the latest run started.
    #[serde(default)]
    pub began: i64,
    /// Runs in a row whose master was lost soon after its start.
    #[serde(default)]
    pub quick_losses: u32,
    /// Crashes of the job's processes since its newest checkpoint.
    #[serde(default)]
    pub crashes: Crashes,
    /// `true` if the scheduler replaces the present run by another one as soon as possible, to rescale the job.
    #[serde(default)]
    pub is_replaced: bool,
    /// Attempts of all earlier runs.
    pub earlier_attempts: u32,
    /// The TaskManager that runs the master.
    pub master: Option<String>,
    /// The TaskManager and the slots of each worker.
    pub workers: Vec<WorkerSite>,
    /// The workers that the master wants, and the address to which they connect.
    pub call: Option<WorkerCall>,
    /// The address of the job's dashboard, which the master serves.
    pub address: Option<SocketAddr>,
    /// The status that the master has reported last.
    pub status: JobStatus,
    /// Attempts of the present run.
    pub attempt: u32,
    /// The latest time at which the job entered each status.
    pub times: BTreeMap<String, i64>,
    /// The latest complete checkpoints, oldest first.
    #[serde(default)]
    pub checkpoints: Vec<CheckpointEntry>,
    /// The orders of users, oldest first.
    pub orders: Vec<OrderRecord>,
    /// The result or the error; `None` while the job runs or waits.
    pub end: Option<JobEnd>,
    /// Time of the end.
    pub ended: Option<i64>,
    /// The reason why the job waits, if it does.
    #[serde(default)]
    pub waits: Option<String>,
    /// The latest restarts with their causes, oldest first.
    #[serde(default, rename = "losses", skip_serializing_if = "Vec::is_empty")]
    pub restarts: Vec<JobRestart>,
    /// The job's region, and its copies in others.
    #[serde(default, skip_serializing_if = "Placement::is_unused")]
    pub placement: Placement,
    /// The handover in progress, and what remains of earlier ones.
    #[serde(default, skip_serializing_if = "Handovers::is_unused")]
    pub handovers: Handovers,
    /// The autoscaler's latest decisions, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub decisions: Vec<ScalingDecision>,
    /// The jobs that this one continues.
    #[serde(default, skip_serializing_if = "Lineage::is_unused")]
    pub lineage: Lineage,
    /// Its requests, restarts and savepoints; `None` until all JobManagers keep those. Each report of a master clones the record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<Arc<JobHistory>>,
}

/// Returns `true` if `cause` is the eviction that `symptom` has seen as a lost process. Either may be recorded first.
fn explains(cause: &JobRestart, symptom: &JobRestart) -> bool {
    cause.reason.starts_with(EVICTION)
        && cause.run == symptom.run
        && cause.attempt == symptom.attempt
}

impl JobRecord {
    /// Creates a job that has just been submitted.
    pub(super) fn new(spec: JobSpec, at: i64) -> Self {
        let status = JobStatus::Initializing;
        JobRecord {
            spec,
            submitted: at,
            run: 0,
            began: 0,
            quick_losses: 0,
            crashes: Crashes::default(),
            is_replaced: false,
            earlier_attempts: 0,
            master: None,
            workers: Vec::new(),
            call: None,
            address: None,
            status,
            attempt: 0,
            times: BTreeMap::from([(status.to_string(), at)]),
            checkpoints: Vec::new(),
            orders: Vec::new(),
            end: None,
            ended: None,
            waits: None,
            restarts: Vec::new(),
            placement: Placement::default(),
            handovers: Handovers::default(),
            decisions: Vec::new(),
            lineage: Lineage::default(),
            history: None,
        }
    }

    /// Records why the master of the present run was lost.
    pub(super) fn add_loss(&mut self, reason: String, at: i64) {
        self.add_restart(JobRestart {
            run: self.run,
            attempt: self.attempt,
            at,
            reason,
            operator: None,
        });
    }

    /// Returns `true` if the cluster state has this restart, or the eviction that has caused it.
    pub fn knows_restart(&self, restart: &JobRestart) -> bool {
        self.restarts.iter().any(|known| known == restart || explains(known, restart))
    }

    /// Adds a restart, unless it is known.
    pub(super) fn add_restart(&mut self, restart: JobRestart) {
        if self.knows_restart(&restart) {
            return;
        }

        let symptom = self.restarts.iter().find(|known| explains(&restart, known)).cloned();
        if let Some(history) = self.history_mut() {
            history.add_restart(&restart, symptom.as_ref());
        }

        self.restarts.retain(|known| !explains(&restart, known));
        self.restarts.push(restart);
        let surplus = self.restarts.len().saturating_sub(MAX_RESTARTS);
        self.restarts.drain(..surplus);
    }

    /// Returns the number of attempts so far, over all runs.
    pub fn attempts(&self) -> u32 {
        (self.earlier_attempts + self.attempt).max(1)
    }

    /// Returns `true` if the next run must not start yet. The delay grows with each quick loss of a master (exponential
    /// back-off).
    pub fn must_back_off(&self, now: i64) -> bool {
        let delay = match self.quick_losses {
            0 => 0,
            losses => (1000 << (losses - 1).min(6)).min(MAX_RESTART_DELAY_MS),
        };
        // A clock that was set back must not delay the job.
        (self.began..self.began + delay).contains(&now)
    }

    /// Returns `true` if the job is in a loop of restarts, or waits for a restart. It can take no checkpoint for a handover then.
    pub(crate) fn keeps_restarting(&self, now: i64) -> bool {
        let in_a_row = self.history.as_ref().map_or(0, |history| history.restarts_in_a_row);
        match self.status {
            JobStatus::Restarting => true,
            JobStatus::Initializing => in_a_row > 0,
            // An attempt runs for a moment before it fails.
            _ => {
                in_a_row > 1
                    && self.restarts.last().is_some_and(|last| now - last.at < QUICK_LOSS_MS)
            }
        }
    }

    fn forget_restarts_in_a_row(&mut self) {
        // Most checkpoints must not copy the history.
        if let Some(history) = self.history.as_mut().filter(|history| history.restarts_in_a_row > 0)
        {
            Arc::make_mut(history).restarts_in_a_row = 0;
        }
    }

    /// Returns `true` if the job was stopped with a savepoint. Then only the last output of its sinks may be missing. A drained
    /// job has read all of its input, and ends automatically.
    pub fn has_stopped(&self) -> bool {
        self.orders.iter().any(|known| {
            let stops = matches!(known.order.action, OrderAction::Stop { drain: false, .. });
            stops && matches!(known.answer, Some(Ok(_)))
        })
    }

    /// Starts another run. Its master and workers are the desired state from then on.
    pub(super) fn start_run(
        &mut self,
        run: u64,
        master: String,
        workers: Vec<WorkerSite>,
        at: i64,
    ) {
        if !self.handovers.waits_for_run(run) {
            self.handovers.interrupt("the job has restarted");
        }

        let is_replaced = std::mem::take(&mut self.is_replaced);
        // The master of a rescaled job was not lost.
        let was_quick = self.run > 0 && !is_replaced && at - self.began < QUICK_LOSS_MS;
        self.quick_losses = if was_quick { self.quick_losses + 1 } else { 0 };

        self.began = at;
        self.earlier_attempts += self.attempt;
        self.run = run;
        self.master = Some(master);
        self.workers = workers;

        // Without a call, TaskManagers kill the workers of the earlier run.
        self.call = None;
        self.address = None;
        self.attempt = 0;
        self.waits = None;
        self.set_status(JobStatus::Initializing, at);
    }

    /// Replaces the actual state by the one that the master reports.
    pub(super) fn update(&mut self, report: MasterReport, at: i64) {
        if let Some(restart) = &report.restart
            && self.handovers.can_go_back()
        {
            return self.abort_handover(format!("the new run has failed: {}", restart.reason), at);
        }

        self.spec.checkpoints = report.checkpoints;
        self.set_status(report.status, at);
        self.attempt = report.attempt;
        self.address = report.address;
        self.call = report.call;
        if let Some(restart) = report.restart {
            self.add_restart(restart);
        }

        for answer in report.answers {
            self.add_answer(answer, at);
        }
    }

    fn add_answer(&mut self, OrderAnswer { id, result, bytes }: OrderAnswer, at: i64) {
        // The master repeats an answer until it is recorded.
        let is_open = |known: &&mut OrderRecord| known.order.id == id && known.answer.is_none();
        let Some(known) = self.orders.iter_mut().find(is_open) else { return };
        known.answer = Some(result.clone());

        if known.order.action.takes_savepoint()
            && let Ok(location) = result
        {
            self.add_savepoint(&location, bytes, at);
        }
    }

    /// Records a checkpoint. The numbers of a job's checkpoints never decrease.
    pub(super) fn complete_checkpoint(
        &mut self,
        checkpoint: CheckpointEntry,
    ) -> Result<(), Refused> {
        let newest = self.checkpoints.last().map_or(0, |last| last.id);
        if checkpoint.id < newest {
            return Err(Refused::Older(newest));
        }

        // A run that resumes from the newest checkpoint records it again.
        if checkpoint.id > newest {
            self.checkpoints.push(checkpoint);
            let excess = self.checkpoints.len().saturating_sub(MAX_CHECKPOINTS);
            self.checkpoints.drain(..excess);
            self.crashes.count = 0;
            self.forget_restarts_in_a_row();
            self.placement.restore_from = None;
            self.finish_handover();
        }
        Ok(())
    }

    /// Adds the order of a user, unless an order with the same id is known.
    pub(super) fn add_order(&mut self, order: JobOrder, at: i64) {
        if self.orders.iter().any(|known| known.order.id == order.id) {
            return;
        }

        let cancels = order.action == OrderAction::Cancel;
        self.orders.push(OrderRecord { order, answer: None });

        // A client still waits for each order without an answer, so these stay.
        let answered = self.orders.iter().filter(|known| known.answer.is_some()).count();
        if answered > MAX_ANSWERED_ORDERS
            && let Some(oldest) = self.orders.iter().position(|known| known.answer.is_some())
        {
            self.orders.remove(oldest);
        }

        // A job without a run has no master that could cancel it.
        if cancels && self.run == 0 {
            self.set_status(JobStatus::Canceled, at);
            self.ended = Some(at);
            self.end = Some(JobEnd::without_result(JobStatus::Canceled, None));
        }
    }

    /// Ends the job for good.
    pub(super) fn end_with(&mut self, end: JobEnd, at: i64) {
        self.handovers.interrupt("the job has ended");
        self.set_status(end.status, at);
        self.end = Some(end);
        self.ended = Some(at);
        self.address = None;
        self.call = None;
        self.waits = None;

        if let Some(location) = self.unanswered_stop() {
            self.add_savepoint(&location, None, at);
        }
    }

    pub(super) fn set_status(&mut self, status: JobStatus, at: i64) {
        if self.status != status || self.times.is_empty() {
            self.times.insert(status.to_string(), at);
        }
        self.status = status;
    }
}
