//! The commands that change jobs. Each checks that the job and the run are the present ones, and then changes the job's
//! [`JobRecord`].

use super::{ClusterState, JobRecord, Refused, WorkerSite};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use tidegate_actors::cluster_client::{CheckpointEntry, JobEnd, JobOrder, JobSpec, MasterReport};
use tidegate_actors::journal::{JobStatus, shortened};

/// The ended jobs that the cluster state keeps.
pub(super) const MAX_ENDED_JOBS: usize = 1000;
/// The ended jobs that keep their last metrics, too.
const MAX_ENDED_WITH_METRICS: usize = 20;

impl ClusterState {
    /// Returns the jobs that have not ended, with their ids.
    pub(crate) fn open_jobs(&self) -> impl Iterator<Item = (&String, &JobRecord)> {
        self.jobs.iter().filter(|(_, job)| job.end.is_none())
    }

    pub(super) fn submit_job(&mut self, job: String, spec: JobSpec, at: i64) {
        if let Entry::Vacant(entry) = self.jobs.entry(job.clone()) {
            entry.insert(JobRecord::new(spec, at));
            self.count_event(&job);
        }
    }

    pub(super) fn start_run(
        &mut self,
        job: &str,
        run: u64,
        master: String,
        workers: Vec<WorkerSite>,
        loss: Option<String>,
        at: i64,
    ) -> Result<(), Refused> {
        let record = self.running_job(job)?;
        // The scheduler repeats a decision without an answer, and only one of the two may count.
        if run != record.next_run() {
            return Err(Refused::OtherRun(run));
        }

        if let Some(reason) = loss {
            record.add_loss(reason, at);
        }
        record.start_run(run, master, workers, at);
        Ok(())
    }

    pub(super) fn move_worker(
        &mut self,
        job: &str,
        run: u64,
        worker: u32,
        taskmanager: String,
    ) -> Result<(), Refused> {
        let record = self.job_in_run(job, run)?;
        if let Some(site) = record.workers.get_mut(worker as usize) {
            site.taskmanager = taskmanager;
        }
        record.waits = None;
        Ok(())
    }

    pub(super) fn record_report(
        &mut self,
        job: &str,
        report: MasterReport,
        at: i64,
    ) -> Result<(), Refused> {
        self.job_in_run(job, report.run)?.update(report, at);
        Ok(())
    }

    pub(super) fn rescale_job(
        &mut self,
        job: &str,
        run: u64,
        parallelism: BTreeMap<u32, u32>,
        slots: u32,
        subtasks: u32,
    ) -> Result<(), Refused> {
        let record = self.job_in_run(job, run)?;
        record.handovers.interrupt("the job has restarted");
        record.spec.parallelism = parallelism;
        record.spec.slots = slots;
        record.spec.subtasks = subtasks;
        record.is_replaced = true;
        Ok(())
    }

    pub(super) fn complete_checkpoint(
        &mut self,
        job: &str,
        checkpoint: CheckpointEntry,
    ) -> Result<(), Refused> {
        let record = self.job_in_run(job, checkpoint.run)?;
        record.complete_checkpoint(checkpoint.clone())?;

        if let Some(protection) = &mut record.placement.protection {
            protection.note_completion(&checkpoint);
        }
        // The job's region is alive, and the user has not accepted the repeats of a later loss.
        if let Some(target) = &mut record.placement.target {
            target.allows_repeats = false;
        }
        Ok(())
    }

    pub(super) fn count_crash(&mut self, job: &str, run: u64, attempt: u32) -> Result<(), Refused> {
        self.job_in_run(job, run)?.crashes.add(run, attempt);
        Ok(())
    }

    pub(super) fn set_wait_reason(
        &mut self,
        job: &str,
        reason: Option<String>,
    ) -> Result<(), Refused> {
        self.running_job(job)?.waits = reason;
        Ok(())
    }

    pub(super) fn end_job(
        &mut self,
        job: &str,
        run: u64,
        end: JobEnd,
        at: i64,
    ) -> Result<(), Refused> {
        let record = self.job_in_run(job, run)?;
        // A run that fails before its first checkpoint after a handover is rolled back, and the job keeps running.
        if end.status == JobStatus::Failed && record.handovers.can_go_back() {
            let error = record.describe_end_of_run(end);
            record.abort_handover(shortened(format!("the new run has failed: {error}")), at);
            return Ok(());
        }

        record.end_with(end, at);
        self.count_event(job);
        self.leave_copies(job, at);
        self.forget_ended_jobs();
        Ok(())
    }

    pub(super) fn add_order(&mut self, job: &str, order: JobOrder, at: i64) -> Result<(), Refused> {
        self.running_job(job)?.add_order(order, at);
        Ok(())
    }

    /// Returns a job that has not ended.
    pub(super) fn running_job(&mut self, job: &str) -> Result<&mut JobRecord, Refused> {
        let record = self.jobs.get_mut(job).ok_or_else(|| Refused::UnknownJob(job.to_owned()))?;
        match record.end {
            Some(_) => Err(Refused::Ended(job.to_owned())),
            None => Ok(record),
        }
    }

    /// Returns a job whose latest run is this one. This fences all earlier runs.
    pub(super) fn job_in_run(&mut self, job: &str, run: u64) -> Result<&mut JobRecord, Refused> {
        let record = self.running_job(job)?;
        if record.run == run { Ok(record) } else { Err(Refused::OtherRun(run)) }
    }

    /// Removes jobs that have ended.
    pub(super) fn forget_jobs(&mut self, jobs: &[String]) {
        self.jobs.retain(|id, job| job.end.is_none() || !jobs.contains(id));
    }

    /// Removes the oldest of too many ended jobs, and the metrics of those that ended long ago.
    pub(super) fn forget_ended_jobs(&mut self) {
        let mut ended: Vec<(i64, String)> =
            self.jobs.iter().filter_map(|(id, job)| Some((job.ended?, id.clone()))).collect();
        ended.sort_unstable();

        let count = ended.len();
        for (index, (_, id)) in ended.into_iter().enumerate() {
            let newer = count - 1 - index;
            if newer >= MAX_ENDED_JOBS && !self.is_awaited(&id, &self.jobs[&id]) {
                self.jobs.remove(&id);
            } else if newer >= MAX_ENDED_WITH_METRICS
                && let Some(end) = self.jobs.get_mut(&id).and_then(|job| job.end.as_mut())
            {
                end.last = None;
            }
        }
    }
}
