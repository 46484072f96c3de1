//! The handover of a job from its present run to the next one, which has another parallelism or program.
//!
//! The cluster state switches runs only from its newest checkpoint, and rejects the previous run's checkpoints from then
//! on. Output of the new run is invisible until the cluster state has its first checkpoint, so until then the job can go
//! back.
//!
//! A job that keeps restarting has no run that could hand over. Its handover begins with the switch, and the next run takes the
//! place of the present one.

use super::{ClusterState, JobRecord, Refused, WorkerSite};
use serde::{Deserialize, Serialize};
use std::mem::take;
use std::net::SocketAddr;
use tidegate_actors::cluster_client::{
    HandoverOptions, HandoverOrder, HandoverStatus, HandoverStep, JobEnd, JobSpec,
};
use tidegate_actors::journal::JobStatus;
use tidegate_actors::remote::WorkerCall;

/// The ended handovers that a job keeps.
const MAX_OUTCOMES: usize = 5;

/// The handovers of a job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Handovers {
    /// The one in progress.
    pub current: Option<Box<Handover>>,
    /// The highest number that a next run has had. The number of an aborted run is not used again.
    last_run: u64,
    /// The ids and the results of the latest ones, oldest first.
    outcomes: Vec<(String, HandoverStatus)>,
    /// The job's program before its latest upgrade.
    pub previous: Option<Box<JobSpec>>,
    /// The checkpoint from which runs start after a rollback, until the job has a newer one.
    pub resume_at: Option<u64>,
}

/// A handover in progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handover {
    /// The id that the client has chosen.
    pub id: String,
    /// The user's choices.
    pub options: HandoverOptions,
    /// The number of the next run.
    pub run: u64,
    /// The program and parallelism of the next run. After the switch, those of the previous one.
    pub spec: JobSpec,
    /// The processes of the next run, from its placement until the switch.
    pub next: Option<NextRun>,
    /// The step.
    pub step: HandoverStep,
    /// Time of the request, in milliseconds since 1970.
    pub requested: i64,
    /// Time at which the step began.
    pub since: i64,
    /// `true` if the next run replaces the present one, instead of starting beside it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_in_place: bool,
}

/// The processes of a run that waits for the switch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextRun {
    /// The TaskManager that runs the master.
    pub master: String,
    /// The TaskManager and the slots of each worker. A check has none.
    pub workers: Vec<WorkerSite>,
    /// The workers that the master wants, and the address to which they connect.
    pub call: Option<WorkerCall>,
    /// The address of the master's dashboard.
    pub address: Option<SocketAddr>,
}

/// A change of a job's handover. All but the first two name the next run, and have no effect on another handover.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HandoverChange {
    /// Starts a handover, unless the job has had one with this id.
    Prepare {
        /// The id that the client has chosen.
        id: String,
        /// The present run.
        run: u64,
        /// The program and parallelism of the next run.
        spec: Box<JobSpec>,
        /// The user's choices.
        options: HandoverOptions,
    },
    /// Starts a handover that ends the present run at once. The next one starts from the newest checkpoint. It always comes in a
    /// [`Command::Request`](super::Command::Request), which recognizes its repetition.
    Replace {
        /// The id that the client has chosen.
        id: String,
        /// The program and parallelism of the next run.
        spec: Box<JobSpec>,
        /// The user's choices.
        options: HandoverOptions,
    },
    /// Sets the processes of the next run: the scheduler places them, and their master reports its addresses.
    Assign(u64, NextRun),
    /// Goes from the first step to the second, if the handover still is in the first.
    Advance(u64, HandoverStep, HandoverStep),
    /// Ends the handover for this reason. After the switch, the job goes back.
    Abort(u64, String),
}

impl Handover {
    /// Returns the checkpoint from which the next run has taken over; `None` before the switch.
    pub fn switched_at(&self) -> Option<u64> {
        match self.step {
            HandoverStep::Switched(checkpoint) => Some(checkpoint),
            _ => None,
        }
    }

    /// Returns the order for the masters of both runs.
    pub fn order(&self) -> HandoverOrder {
        HandoverOrder { run: self.run, step: self.step.clone(), options: self.options }
    }
}

impl Handovers {
    pub(super) fn is_unused(&self) -> bool {
        *self == Handovers::default()
    }

    /// Returns the progress of a handover; `None` if it is unknown.
    pub fn status(&self, id: &str) -> Option<HandoverStatus> {
        if let Some(current) = &self.current
            && current.id == id
        {
            return Some(HandoverStatus::Running(current.step.to_string()));
        }
        self.outcomes.iter().find(|(known, _)| known == id).map(|(_, outcome)| outcome.clone())
    }

    /// Returns `true` from the switch until the first checkpoint of the new run.
    pub fn can_go_back(&self) -> bool {
        self.current.as_ref().is_some_and(|current| current.switched_at().is_some())
    }

    /// Returns `true` if a handover in place has ended the previous run, and this is the one that follows.
    pub(crate) fn waits_for_run(&self, run: u64) -> bool {
        self.current.as_ref().is_some_and(|current| current.is_in_place && current.run == run)
    }

    /// Returns the workers that wait for the switch.
    pub fn next_workers(&self) -> &[WorkerSite] {
        let next = self.current.as_ref().and_then(|current| current.next.as_ref());
        next.map_or(&[], |next| &next.workers)
    }

    fn add_outcome(&mut self, id: String, outcome: HandoverStatus) {
        self.outcomes.push((id, outcome));
        let surplus = self.outcomes.len().saturating_sub(MAX_OUTCOMES);
        self.outcomes.drain(..surplus);
    }

    /// Ends the handover in progress, and returns it. The job keeps its present run.
    fn end(&mut self, outcome: HandoverStatus) -> Option<Box<Handover>> {
        let ended = self.current.take()?;
        self.add_outcome(ended.id.clone(), outcome);
        Some(ended)
    }

    /// Ends the handover in progress because of something that has happened to the job.
    pub(super) fn interrupt(&mut self, event: &str) {
        let reason = if self.can_go_back() {
            format!("{event} after the switch, before the first checkpoint of the new run")
        } else {
            format!("{event} before the switch")
        };
        self.end(HandoverStatus::Failed(reason));
    }
}

impl JobRecord {
    /// Describes the end of a run that was to take the job over. The job itself has not failed, although the error says so.
    pub fn describe_end_of_run(&self, end: JobEnd) -> String {
        let text =
            end.error.map_or_else(|| format!("it is {}", end.status), |error| error.to_string());
        let cause = text.strip_prefix(&format!("job '{}' failed: ", self.spec.name));
        cause.unwrap_or(&text).to_owned()
    }

    /// Returns the number of the run that starts next.
    pub fn next_run(&self) -> u64 {
        self.run.max(self.handovers.last_run) + 1
    }

    /// Returns the job's program, the other one of its handover, and the one before its latest upgrade.
    pub(crate) fn versions(&self) -> impl Iterator<Item = &JobSpec> {
        let current = self.handovers.current.iter().map(|current| &current.spec);
        [&self.spec].into_iter().chain(current).chain(self.handovers.previous.as_deref())
    }

    /// Returns the programs that the job runs, or may go to.
    pub fn artifacts(&self) -> impl Iterator<Item = &String> {
        let current = self.handovers.current.iter().map(|current| &current.spec);
        let previous = if self.end.is_none() { self.handovers.previous.as_deref() } else { None };
        [&self.spec].into_iter().chain(current).chain(previous).map(|spec| &spec.artifact)
    }

    fn prepare_handover(
        &mut self,
        id: String,
        spec: JobSpec,
        options: HandoverOptions,
        at: i64,
    ) -> Result<(), Refused> {
        if self.handovers.current.is_some() && (!options.replace || self.handovers.can_go_back()) {
            return Err(Refused::HandingOver);
        }

        self.abort_handover("another request has replaced this one".to_owned(), at);
        if spec == self.spec && !options.check {
            let text = "the job already runs this program with these arguments".to_owned();
            self.handovers.add_outcome(id, HandoverStatus::Done(text));
            return Ok(());
        }

        let run = self.next_run();
        self.handovers.last_run = run;
        self.handovers.current = Some(Box::new(Handover {
            id,
            options,
            run,
            spec,
            next: None,
            step: HandoverStep::Start,
            requested: at,
            since: at,
            is_in_place: false,
        }));
        Ok(())
    }

    /// Switches to the program of a handover that has just been prepared, without waiting for a checkpoint.
    fn switch_in_place(&mut self, at: i64) {
        let Some(mut current) = self.handovers.current.take() else { return };
        let checkpoint = self.newest_checkpoint();
        std::mem::swap(&mut self.spec, &mut current.spec);
        self.restart_from(checkpoint, at);
        self.placement.upgrade_after(checkpoint);

        // The failures of the previous program must neither delay nor end the new one.
        self.quick_losses = 0;
        self.crashes.count = 0;

        current.run = self.next_run();
        current.step = HandoverStep::Switched(checkpoint);
        current.is_in_place = true;
        self.handovers.current = Some(current);
    }

    fn advance_handover(&mut self, step: HandoverStep, at: i64, notices: &str) {
        match step {
            HandoverStep::Checked => {
                let text = format!("the new program can resume from the job's state{notices}");
                self.handovers.end(HandoverStatus::Done(text));
            }
            // The present run has resumed, and its sinks have committed more output.
            HandoverStep::Switched(checkpoint) if checkpoint != self.newest_checkpoint() => {
                self.abort_handover(
                    "the job has resumed before the switch was recorded".to_owned(),
                    at,
                );
            }
            HandoverStep::Switched(_) => self.switch(at),
            _ => {}
        }

        if let Some(current) = &mut self.handovers.current {
            current.step = step;
            current.since = at;
        }
    }

    /// Makes the next run the present one.
    fn switch(&mut self, at: i64) {
        let Some(current) = &mut self.handovers.current else {
            return;
        };
        let Some(NextRun { master, workers, call, address }) = current.next.take() else {
            return self.abort_handover("the next run has no processes".to_owned(), at);
        };

        // The handover keeps the previous program, for a rollback.
        std::mem::swap(&mut self.spec, &mut current.spec);
        self.run = current.run;
        self.began = at;
        self.quick_losses = 0;
        self.earlier_attempts += take(&mut self.attempt);
        self.master = Some(master);
        self.workers = workers;
        self.call = call;
        self.address = address;
    }

    /// Ends a handover with the first checkpoint of the new run.
    pub(super) fn finish_handover(&mut self) {
        self.handovers.resume_at = None;
        if !self.handovers.can_go_back() {
            return;
        }

        let run = self.run;
        let checkpoint = self.newest_checkpoint();
        let text = format!("run {run} has taken over, and has completed checkpoint {checkpoint}");
        if let Some(ended) = self.handovers.end(HandoverStatus::Done(text))
            && !ended.spec.has_program_of(&self.spec)
        {
            self.handovers.previous = Some(Box::new(ended.spec));
        }
    }

    /// Ends the handover in progress. After the switch, the scheduler starts the previous program again.
    pub(super) fn abort_handover(&mut self, reason: String, at: i64) {
        let current = self.handovers.current.as_ref();
        let Some(checkpoint) = current.and_then(|current| current.switched_at()) else {
            let text = format!("{reason}\nThe job keeps running as before.");
            self.handovers.end(HandoverStatus::Failed(text));
            return;
        };

        let text = format!(
            "{reason}\nThe job was rolled back, and resumes as before from checkpoint {checkpoint}."
        );
        if let Some(ended) = self.handovers.end(HandoverStatus::Failed(text)) {
            self.spec = ended.spec;
        }
        self.add_loss(format!("rolled back to checkpoint {checkpoint}: {reason}"), at);
        self.restart_from(checkpoint, at);
    }

    /// Ends the present run, and lets the scheduler start another one from this checkpoint.
    fn restart_from(&mut self, checkpoint: u64, at: i64) {
        self.handovers.resume_at = Some(checkpoint);

        // A run without processes fences the present one at once, although the next may have to wait for slots.
        self.run = self.next_run();
        self.is_replaced = true;
        self.earlier_attempts += take(&mut self.attempt);
        self.master = None;
        self.call = None;
        self.address = None;
        self.workers.clear();
        self.set_status(JobStatus::Restarting, at);
    }
}

impl ClusterState {
    pub(super) fn change_handover(
        &mut self,
        job: &str,
        change: HandoverChange,
        at: i64,
        notices: &str,
    ) -> Result<(), Refused> {
        let knows_lineage = self.knows_lineage();
        let record = self.running_job(job)?;

        match (change, record.handovers.current.as_deref_mut()) {
            (HandoverChange::Prepare { id, run, spec, options }, _) => {
                if record.handovers.status(&id).is_some() {
                    return Ok(());
                }
                // A request that changes nothing holds for any run.
                let is_harmless = knows_lineage && *spec == record.spec && !options.check;
                if (run != record.run || record.is_replaced) && !is_harmless {
                    return Err(Refused::OtherRun(run));
                }
                record.prepare_handover(id, *spec, options, at)?;
            }
            (HandoverChange::Replace { id, spec, options }, _) => {
                record.prepare_handover(id, *spec, options, at)?;
                record.switch_in_place(at);
            }
            (HandoverChange::Assign(run, next), Some(current))
                if current.run == run && current.switched_at().is_none() =>
            {
                current.next = Some(next);
            }
            (HandoverChange::Advance(run, from, to), Some(current))
                if current.run == run && current.step == from =>
            {
                let is_upgrade = !current.spec.has_program_of(&record.spec);
                record.advance_handover(to, at, notices);

                let has_switched = record.run == run;
                if is_upgrade && has_switched && knows_lineage {
                    record.placement.upgrade_after(record.newest_checkpoint());
                }
            }
            (HandoverChange::Abort(run, reason), Some(current)) if current.run == run => {
                record.abort_handover(reason, at)
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
