//! The desired state of TaskManagers: the processes that each one must run, according to the cluster state.

use crate::jobmanager::settings::JobManagerSettings;
use crate::jobmanager::state::{master_key, worker_key};
use crate::registry::{ClusterState, JobRecord, WorkerSite};
use std::time::Duration;
use tidegate_actors::cluster_client::{
    JobSpec, MasterRegion, MasterRole, PARALLELISM_VARIABLE, ProcessOrder, TaskManagerReport,
};
use tidegate_actors::journal::JobRestart;
use tidegate_actors::remote::{SubtaskRanges, WorkerCall, worker_environment};
use tidegate_engine::clock::Clock;

/// Returns the environment variables for all processes of a job.
pub(in crate::jobmanager) fn environment(spec: &JobSpec) -> impl Iterator<Item = (String, String)> {
    let parallelism = (!spec.parallelism.is_empty()).then(|| {
        let text = serde_json::to_string(&spec.parallelism).unwrap_or_default();
        (PARALLELISM_VARIABLE.to_owned(), text)
    });
    spec.environment.iter().cloned().chain(parallelism)
}

/// The most bytes of restarts that a new master gets. Linux limits each variable to 128 KiB.
const MAX_RESTART_BYTES: usize = 32 << 10;

/// The time in which a master may delete the checkpoints of its job after the end.
const CLEAN_UP_TIME: Duration = Duration::from_secs(60);

/// Returns `true` if the master of a job that has just ended still runs on this TaskManager.
fn is_cleaning_up(id: &str, job: &JobRecord, report: &TaskManagerReport) -> bool {
    let now = Clock::System.now().0;
    let is_recent = |ended: i64| now.saturating_sub(ended) < CLEAN_UP_TIME.as_millis() as i64;
    let key = master_key(id, job.run);
    job.ended.is_some_and(is_recent)
        && report.processes.iter().any(|process| process.key == key && process.end.is_none())
}

/// Returns the latest restarts of a job that fit into an environment variable.
fn latest_restarts(job: &JobRecord) -> Vec<JobRestart> {
    let mut bytes = 0;
    let mut latest: Vec<JobRestart> = job
        .restarts
        .iter()
        .rev()
        .take_while(|restart| {
            bytes += serde_json::to_string(restart).map_or(0, |text| text.len());
            bytes < MAX_RESTART_BYTES
        })
        .cloned()
        .collect();
    latest.reverse();
    latest
}

/// Returns the region of a job's master. `fallback` is that of its TaskManager, for a job without a recorded region.
fn master_region(
    state: &ClusterState,
    job: &JobRecord,
    run: u64,
    fallback: Option<&str>,
) -> Option<MasterRegion> {
    let placement = &job.placement;
    let name = if placement.region.is_empty() { fallback? } else { placement.region.as_str() };
    let last_move = placement.last_move.as_ref();
    let planned = last_move.filter(|change| change.run == run && !change.is_failover);

    Some(MasterRegion {
        name: name.to_owned(),
        epoch: placement.epoch,
        last_checkpoint: placement.last_checkpoint,
        restore_from: placement.restore_from.clone(),
        is_failover: job.can_repeat_output(),
        moved: planned.map(|change| change.text.clone()),
        // A leader without regions records no new protection.
        can_protect: state.knows_protection()
            && (fallback.is_some() || placement.protection.is_some()),
    })
}

/// Returns the desired processes of a TaskManager in a region. `urls` and `token` let masters reach the JobManagers.
pub(super) fn orders_for(
    taskmanager: &str,
    region: Option<&str>,
    report: &TaskManagerReport,
    state: &ClusterState,
    urls: &[String],
    token: &str,
) -> Vec<ProcessOrder> {
    let mut orders = Vec::new();
    let jobs =
        state.jobs.iter().filter(|(id, job)| job.end.is_none() || is_cleaning_up(id, job, report));
    for (id, job) in jobs {
        for run in runs_of(job) {
            if run.master == Some(taskmanager) {
                let slots = match run.slots() {
                    // A check starts no workers, but builds the job as if it did.
                    slots if slots.is_empty() => vec![run.spec.slots.max(1)],
                    slots => slots,
                };
                let role = MasterRole {
                    job: id.clone(),
                    run: run.number,
                    jobmanagers: urls.to_vec(),
                    token: token.to_owned(),
                    host: report.host,
                    slots,
                    has_stopped: job.has_stopped(),
                    crashes: job.crashes.count,
                    restarts: latest_restarts(job),
                    region: master_region(state, job, run.number, region),
                    takes_over: run.number != job.run,
                    resume_at: job.handovers.resume_at,
                };
                orders.push(run.order(id, master_key(id, run.number), [role.environment()]));
            }
            orders.extend(run.worker_orders(id, taskmanager));
        }
    }
    orders
}

/// The desired processes of one run.
struct Run<'a> {
    number: u64,
    spec: &'a JobSpec,
    master: Option<&'a str>,
    workers: &'a [WorkerSite],
    call: Option<&'a WorkerCall>,
}

/// Returns the present run of a job, and the one that waits for the switch of a handover.
fn runs_of(job: &JobRecord) -> impl Iterator<Item = Run<'_>> {
    let present = Run {
        number: job.run,
        spec: &job.spec,
        master: job.master.as_deref(),
        workers: &job.workers,
        call: job.call.as_ref(),
    };
    let next = job.handovers.current.as_ref().and_then(|handover| {
        let next = handover.next.as_ref()?;
        Some(Run {
            number: handover.run,
            spec: &handover.spec,
            master: Some(&next.master),
            workers: &next.workers,
            call: next.call.as_ref(),
        })
    });
    [present].into_iter().chain(next)
}

impl Run<'_> {
    fn slots(&self) -> Vec<u32> {
        self.workers.iter().map(|site| site.slots).collect()
    }

    fn order(
        &self,
        job: &str,
        key: String,
        more: impl IntoIterator<Item = (String, String)>,
    ) -> ProcessOrder {
        ProcessOrder {
            key,
            job: job.to_owned(),
            artifact: self.spec.artifact.clone(),
            arguments: self.spec.arguments.clone(),
            environment: environment(self.spec).chain(more).collect(),
            folder: self.spec.folder.clone(),
        }
    }

    /// Returns the workers of a TaskManager. They start after the master has reported the address to which they connect.
    fn worker_orders(&self, job: &str, taskmanager: &str) -> Vec<ProcessOrder> {
        (0..)
            .zip(self.workers)
            .filter(|(_, site)| site.taskmanager == taskmanager)
            .filter_map(|(worker, _)| {
                let call = self.call?;
                let key = worker_key(job, self.number, worker, *call.lives.get(&worker)?);
                let ranges = SubtaskRanges::of_slots(&self.slots());
                let variables = worker_environment(worker, &ranges, call.master, &call.token);
                Some(self.order(job, key, variables.map(|(name, value)| (name.to_owned(), value))))
            })
            .collect()
    }
}

/// Returns `true` if a TaskManager runs a process of a job.
pub(in crate::jobmanager) fn runs_on(job: &JobRecord, taskmanager: &str) -> bool {
    let workers = job.workers.iter().map(|site| &site.taskmanager);
    job.end.is_none() && workers.chain(&job.master).any(|site| site == taskmanager)
}

/// Returns `true` if a TaskManager should exit now. It waits for jobs that have no checkpoints or no room elsewhere.
pub(super) fn must_exit(
    settings: &JobManagerSettings,
    ClusterState { pool, jobs, .. }: &ClusterState,
    id: &str,
    report: &TaskManagerReport,
) -> bool {
    let max = settings.orchestrator.as_ref().map_or(0, |settings| settings.max_instances);
    // After SIGTERM, it would wait in vain for a replacement that the maximum forbids.
    let waits_in_vain = report.is_stopping && pool.kept().count() >= max as usize;
    pool.is_leaving(&report.instance)
        && (waits_in_vain || !jobs.values().any(|job| runs_on(job, id)))
}
