//! The master of a job in a cluster: leads the job as in one process, and reports its state to the JobManagers.
//!
//! A job keeps running while no JobManager answers. Only orders of users wait.

mod metrics_address;
mod orders;
mod region;

pub use region::MasterRegion;

use super::ledger::ClusterLedger;
use super::{CallError, JobEnd, JobManagers, JobTraits, MasterOrders, MasterReport};
use crate::checkpoints::checkpointing::{CheckpointExport, Checkpointing, DiscardAfter};
use crate::execution::attempt::JobControl;
use crate::execution::job_result::JobResult;
use crate::execution::run_settings::RunSettings;
use crate::execution::runner::{LocalRunner, RunningJob};
use crate::http::HttpSettings;
use crate::monitoring::job_report::JobReport;
use crate::monitoring::journal::{JobRestart, JobStatus, shortened};
use crate::monitoring::telemetry::Telemetry;
use crate::pressure::Bottleneck;
use crate::remote::{WorkerCalls, WorkerSettings};
use crate::system::pause::pause;
use crate::tls::TlsSettings;
use orders::Orders;
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tidegate_engine::error::{Error, ErrorKind, Result};
use tidegate_engine::job::Job;

/// Environment variable that makes a process the master of a job.
const ROLE_VARIABLE: &str = "TIDEGATE_MASTER";

/// The time between two checks whether the state of the job has changed. A change is reported immediately.
const STATUS_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The longest time between two heartbeats.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);

/// The longest time between two heartbeats while a worker is missing: the response may have its exit status.
const LOST_WORKER_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(40);

/// The highest number of subtasks whose metrics are kept after the end of the job.
const MAX_KEPT_SUBTASKS: usize = 200;

/// The time for which the master tries to report the end of the job.
const END_REPORT_TIMEOUT: Duration = Duration::from_secs(3600);

/// The job that a process of a cluster leads, and the way to the JobManagers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MasterRole {
    /// The job's id.
    pub job: String,
    /// The run of the job that this process leads. The first is 1.
    pub run: u64,
    /// The URLs of the JobManagers.
    pub jobmanagers: Vec<String>,
    /// The cluster's token.
    pub token: String,
    /// The address at which other machines reach this one.
    pub host: IpAddr,
    /// The slots of each worker.
    pub slots: Vec<u32>,
    /// `true` if a savepoint has stopped the job in an earlier run.
    pub has_stopped: bool,
    /// Crashes of the job's processes in earlier runs, since its newest checkpoint.
    #[serde(default)]
    pub crashes: u32,
    /// The latest restarts of the job, oldest first. Its history survives the death of its master.
    #[serde(default)]
    pub restarts: Vec<JobRestart>,
    /// The job's region, and its moves so far; `None` on a cluster without regions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<MasterRegion>,
}

impl MasterRole {
    /// Returns the role that a TaskManager gave this process; `None` if it leads no job.
    pub fn from_environment() -> Option<Self> {
        serde_json::from_str(&std::env::var(ROLE_VARIABLE).ok()?).ok()
    }

    /// Returns the environment variable that gives a process this role.
    pub fn environment(&self) -> (String, String) {
        let role = serde_json::to_string(self).expect("a role has only strings and numbers");
        (ROLE_VARIABLE.to_owned(), role)
    }
}

/// Changes the settings of a run to those of a master. Returns the user's settings for HTTP.
fn take_role(
    role: &MasterRole,
    settings: &mut RunSettings,
    calls: &WorkerCalls,
    tls: Option<&TlsSettings>,
) -> Option<HttpSettings> {
    let mut workers = WorkerSettings::new(role.slots.len() as u32);
    workers.slots = Some(role.slots.clone());
    workers.calls = Some(calls.clone());
    workers.host = role.host;
    settings.workers = Some(workers);
    settings.id = Some(role.job.clone());
    settings.has_stopped = role.has_stopped;
    settings.crashes = role.crashes;
    settings.run = role.run;
    // A TaskManager that leaves ends its processes with signals, and the job resumes on another one.
    settings.stop_on_signal = None;
    let asked = settings.http.take();
    settings.http = Some(HttpSettings {
        // Several masters may run on one machine, so the system must choose the port.
        address: Some(SocketAddr::new(role.host, 0).to_string()),
        token: Some(role.token.clone()),
        show_records: asked.as_ref().is_some_and(|http| http.show_records),
        tls: tls.and_then(|tls| tls.internal.clone()),
    });
    asked
}

/// Leads a job until it ends, and returns once a JobManager has recorded the end. `storage` is the parent of the job's
/// folder of checkpoints, with `{region}` for the name of a region.
pub fn lead(role: &MasterRole, job: Job, mut settings: RunSettings, storage: String) -> Result {
    // Without its TaskManager, the master would keep running beside its successor.
    let killed = Some(rustix::process::Signal::KILL);
    let _ = rustix::process::set_parent_process_death_signal(killed);
    let tls = TlsSettings::of_process()?;
    let calls = WorkerCalls::default();
    let asked = take_role(role, &mut settings, &calls, tls.as_ref());
    let managers = JobManagers::new(role.jobmanagers.clone(), Some(role.token.clone()));
    let managers = managers.with_tls(tls.as_ref().map(TlsSettings::to_jobmanager));
    let managers = Arc::new(managers);
    let left = take_checkpoints(&mut settings);
    if let Some(checkpointing) = &mut settings.checkpointing {
        if let Some(region) = &role.region {
            region.prepare(checkpointing)?;
        }
        let bound = job.region_bound();
        checkpointing.ledger = Some(Arc::new(ClusterLedger {
            managers: managers.clone(),
            job: role.job.clone(),
            run: role.run,
            traits: JobTraits { storage, bound },
        }));
    }
    let running = match LocalRunner::new(settings).start(job) {
        Ok(running) => running,
        Err(error) => {
            let end = JobEnd::without_result(JobStatus::Failed, Some(error));
            return report_end(&managers, role.run, &role.job, end).map(drop);
        }
    };
    running.telemetry().journal.add_history(&role.restarts);
    if let Some(text) = role.region.as_ref().and_then(|region| region.moved.clone()) {
        running.telemetry().journal.add_move(text);
    }
    if let Some(checkpointing) = left.clone() {
        let export = CheckpointExport::new(checkpointing, role.token.clone());
        running.telemetry().checkpoints.set_export(export);
    }
    let workers = role.slots.len();
    tracing::debug!(job = role.job, run = role.run, workers, "leading a job");
    if let Some(asked) = asked.filter(|http| http.address.is_some()) {
        metrics_address::serve(asked, running.telemetry().clone());
    }
    let session = Session {
        role: role.clone(),
        managers,
        calls,
        telemetry: running.telemetry().clone(),
        address: running.metrics_address(),
        control: running.control(),
        orders: Orders::new(role, running.telemetry().clone(), running.control()),
        jobmanager: None,
    };
    let ended = session.run(running)?;
    if let Some((checkpointing, status)) = left.zip(ended) {
        checkpointing.discard(status);
    }
    Ok(())
}

/// Takes over the deletion of a job's checkpoints from the job's own thread. Until a JobManager has recorded the end, another
/// run may need them.
fn take_checkpoints(settings: &mut RunSettings) -> Option<Checkpointing> {
    let checkpointing = settings.checkpointing.as_mut()?;
    let left = checkpointing.clone();
    checkpointing.discard_after = DiscardAfter::default();
    Some(left)
}

/// Reports the end of a job until a JobManager has recorded it. Returns the final status; `None` if another run reports it.
fn report_end(
    managers: &JobManagers,
    run: u64,
    job: &str,
    end: JobEnd,
) -> Result<Option<JobStatus>> {
    let status = end.status;
    let report = MasterReport {
        run,
        status,
        attempt: 0,
        checkpoints: false,
        address: None,
        call: None,
        answers: Vec::new(),
        restart: None,
        problem: None,
        end: Some(end),
    };
    let began = Instant::now();
    loop {
        let path = format!("/tidegate/v1/internal/masters/{job}");
        match managers.post::<_, MasterOrders>(&path, &report) {
            Ok(orders) if orders.ended => return Ok(Some(status)),
            Ok(orders) if orders.fenced => return Ok(None),
            Err(error) if began.elapsed() > END_REPORT_TIMEOUT => return Err(error.into()),
            _ => pause(HEARTBEAT_INTERVAL),
        }
    }
}

/// A master's connection to the JobManagers while its job runs.
struct Session {
    role: MasterRole,
    managers: Arc<JobManagers>,
    calls: WorkerCalls,
    telemetry: Telemetry,
    /// The address of the job's dashboard.
    address: Option<SocketAddr>,
    control: Arc<JobControl>,
    orders: Orders,
    /// The URL of the JobManager that answered the latest heartbeat.
    jobmanager: Option<String>,
}

impl Session {
    /// Returns the final status of the job, once a JobManager has recorded it.
    fn run(mut self, running: RunningJob) -> Result<Option<JobStatus>> {
        let (mut last, mut reported) = (None, Instant::now());
        while !running.ended() {
            let report = self.report();
            let call = report.call.as_ref();
            let has_lost_workers = call.is_some_and(|call| call.connected.len() < call.lives.len());
            let interval = if has_lost_workers {
                LOST_WORKER_HEARTBEAT_INTERVAL
            } else {
                HEARTBEAT_INTERVAL
            };
            let is_news = last.as_ref() != Some(&report);
            if !is_news && reported.elapsed() < interval {
                pause(STATUS_POLL_INTERVAL);
                continue;
            }
            reported = Instant::now();
            match self.send(&report, is_news) {
                Ok(orders) if orders.fenced => {
                    self.control.cancel();
                    let _ = running.wait();
                    return Err(Error::fenced("another run of this job has begun"));
                }
                Ok(orders) => {
                    last = Some(report);
                    self.calls.report(orders.ends);
                    self.calls.set_unreachable(orders.unreachable);
                    self.orders.carry_out(orders.orders);
                    if let Some(export) = self.telemetry.checkpoints.export() {
                        export.keep_shared(&orders.held);
                    }
                }
                // The job keeps running. `send` has tried all JobManagers for some seconds.
                Err(error) => tracing::warn!("{error}"),
            }
        }
        // The result of a savepoint that has ended the job must arrive before the end.
        if !self.orders.results().is_empty() {
            let _ = self.send(&self.report(), true);
        }
        let last = last_report(&self.telemetry);
        let end = end_of(running.wait(), last);
        report_end(&self.managers, self.role.run, &self.role.job, end)
    }

    fn report(&self) -> MasterReport {
        let (status, attempt, _) = self.telemetry.journal.status();
        MasterReport {
            run: self.role.run,
            // The final status is reported together with the result.
            status: if status.has_ended() {
                JobStatus::Running
            } else {
                status
            },
            attempt,
            checkpoints: self.telemetry.job.settings.checkpoints.is_some(),
            address: self.address,
            call: self.calls.wanted(),
            answers: self.orders.results(),
            restart: self.latest_restart(status, attempt),
            problem: self.problem(status),
            end: None,
        }
    }

    /// Returns the latest failure that did not end the job.
    fn latest_restart(&self, status: JobStatus, attempt: u32) -> Option<JobRestart> {
        let failure = self.telemetry.journal.latest_failure()?;
        let has_restarted = status == JobStatus::Restarting || failure.attempt < attempt;
        // The journal begins with the restarts of earlier runs, which the JobManagers have reported.
        let mut earlier = self.role.restarts.iter();
        let is_new = earlier.all(|known| known.at != failure.at);
        (has_restarted && is_new).then(|| JobRestart {
            run: self.role.run,
            attempt: failure.attempt,
            at: failure.at,
            reason: shortened(failure.text),
            operator: failure.operator,
        })
    }

    /// Returns the reason why the running job needs attention.
    fn problem(&self, status: JobStatus) -> Option<String> {
        let latest = self.telemetry.live.latest();
        let diagnosis = &latest.diagnosis;
        // Failures are reported as restarts.
        let is_other = diagnosis.problem && diagnosis.kind != Bottleneck::Failure;
        (status == JobStatus::Running && is_other).then(|| shortened(diagnosis.text.clone()))
    }

    /// Sends a heartbeat, and returns the desired state of the job.
    fn send(&mut self, report: &MasterReport, is_news: bool) -> Result<MasterOrders, CallError> {
        let path = format!("/tidegate/v1/internal/masters/{}", self.role.job);
        let orders: MasterOrders = if is_news && self.role.region.is_some() {
            self.managers.report_news(&path, report)?
        } else {
            self.managers.report(&path, report)?
        };
        self.log_jobmanager(report.attempt);
        self.orders.forget(&report.answers);
        self.managers.update_urls(orders.jobmanagers.clone());
        Ok(orders)
    }

    /// Logs that another JobManager answers the heartbeats, as after the loss of a leader.
    fn log_jobmanager(&mut self, attempt: u32) {
        let jobmanager = self.managers.preferred_url();
        if jobmanager != self.jobmanager {
            let (MasterRole { job, run, .. }, url) = (&self.role, jobmanager.as_deref());
            tracing::debug!(job, run, attempt, url, "reporting to another JobManager");
            self.jobmanager = jobmanager;
        }
    }
}

/// Returns the report that is kept after the end of the job.
fn last_report(telemetry: &Telemetry) -> JobReport {
    let mut report = JobReport::new(telemetry, false);
    // All JobManagers store it.
    if report.subtasks.len() > MAX_KEPT_SUBTASKS {
        report.subtasks.clear();
    }
    report
}

fn end_of(outcome: Result<JobResult>, mut last: JobReport) -> JobEnd {
    let (status, error, result) = match outcome {
        Ok(result) => (JobStatus::Finished, None, Some(result)),
        Err(error) if error.kind() == ErrorKind::Cancelled => {
            (JobStatus::Canceled, Some(error), None)
        }
        Err(error) => (JobStatus::Failed, Some(error), None),
    };
    // The last metrics may be older than the end of the job.
    (last.description.job.status, last.figures.status) = (status, status);
    JobEnd {
        status,
        error,
        result,
        last: Some(Arc::new(last)),
    }
}
