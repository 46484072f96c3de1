//! The heartbeats of a master: it reports the actual state of its job, and receives the desired one.

use super::orders::Orders;
use super::scaling::Scaling;
use super::{MasterRole, report_end};
use crate::checkpoints::handover::{HandoverBoard, HandoverSupport};
use crate::cluster_client::{CallError, JobEnd, JobManagers, MasterOrders, MasterReport};
use crate::execution::attempt::JobControl;
use crate::execution::job_result::JobResult;
use crate::execution::runner::RunningJob;
use crate::monitoring::job_report::JobReport;
use crate::monitoring::journal::{JobRestart, JobStatus, shortened};
use crate::monitoring::pace::Pace;
use crate::monitoring::telemetry::Telemetry;
use crate::pressure::Bottleneck;
use crate::remote::WorkerCalls;
use crate::system::pause::pause;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tidegate_engine::error::{Error, ErrorKind, Result};

/// The time between two checks whether the state of the job has changed. A change is reported immediately.
const STATUS_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The longest time between two heartbeats.
pub(super) const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);

/// The longest time between two heartbeats while a worker is missing: the response may have its exit status.
const LOST_WORKER_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(40);

/// The longest time between two heartbeats during a handover: the job may be paused until the next order.
const HANDOVER_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(20);

/// The time without progress after which a checkpoint no longer keeps the JobManagers from rolling a handover back.
const SAVING_SILENCE: Duration = Duration::from_secs(60);

/// The highest number of subtasks whose metrics are kept after the end of the job.
const MAX_KEPT_SUBTASKS: usize = 200;

/// A master's connection to the JobManagers while its job runs.
pub(super) struct Session {
    pub role: MasterRole,
    pub managers: Arc<JobManagers>,
    pub calls: WorkerCalls,
    pub telemetry: Telemetry,
    /// The address of the job's dashboard.
    pub address: Option<SocketAddr>,
    pub control: Arc<JobControl>,
    pub orders: Orders,
    /// The URL of the JobManager that answered the latest heartbeat.
    pub jobmanager: Option<String>,
    pub handover: Arc<HandoverBoard>,
    pub scaling: Scaling,
}

impl Session {
    /// Returns the final status of the job, once a JobManager has recorded it.
    pub fn run(mut self, running: RunningJob) -> Result<Option<JobStatus>> {
        let mut last = None;
        let mut reported = Instant::now();
        while !running.ended() {
            let report = self.report(last.as_ref());
            let (interval, poll_interval) = self.intervals(&report);
            let is_news = last.as_ref() != Some(&report);
            if !is_news && reported.elapsed() < interval {
                pause(poll_interval);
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
                    self.handover.set_order(orders.handover);
                    self.scaling.set_order(orders.scaling, &self.telemetry);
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
            let _ = self.send(&self.report(last.as_ref()), true);
        }

        let last = last_report(&self.telemetry);
        let end = end_of(running.wait(), last);
        report_end(&self.managers, self.role.run, &self.role.job, end)
    }

    /// Returns the longest time between two heartbeats, and the time between two checks for news.
    fn intervals(&self, report: &MasterReport) -> (Duration, Duration) {
        let call = report.call.as_ref();
        if self.handover.is_urgent() {
            (HANDOVER_HEARTBEAT_INTERVAL, HANDOVER_HEARTBEAT_INTERVAL / 4)
        } else if call.is_some_and(|call| call.connected.len() < call.lives.len()) {
            (LOST_WORKER_HEARTBEAT_INTERVAL, STATUS_POLL_INTERVAL)
        } else {
            (HEARTBEAT_INTERVAL, STATUS_POLL_INTERVAL)
        }
    }

    fn report(&self, last: Option<&MasterReport>) -> MasterReport {
        let (status, attempt, _) = self.telemetry.journal.status();
        // The final status is reported together with the result.
        let shown = if status.has_ended() {
            last.map(|last| last.status).unwrap_or_default()
        } else {
            status
        };
        // A job that is handed over counts as running while its next run starts.
        let keeps_running = self.role.takes_over && shown == JobStatus::Initializing;

        MasterReport {
            run: self.role.run,
            status: if keeps_running { JobStatus::Running } else { shown },
            attempt,
            checkpoints: self.telemetry.job.settings.checkpoints.is_some(),
            address: self.address,
            call: self.calls.wanted(),
            answers: self.orders.results(),
            restart: self.latest_restart(status, attempt),
            problem: self.problem(status),
            end: None,
            support: Some(HandoverSupport { forgetful: self.forgetful_sources() }),
            handover: self.handover.report(),
            // `send` adds these, so that they don't count as news.
            load: None,
            pace: None,
            is_saving: false,
        }
    }

    fn forgetful_sources(&self) -> Vec<String> {
        let job = &self.telemetry.job;
        job.forgetful.iter().map(|source| job.operators[source.0 as usize].name.clone()).collect()
    }

    /// Returns the latest failure that did not end the job.
    fn latest_restart(&self, status: JobStatus, attempt: u32) -> Option<JobRestart> {
        let failure = self.telemetry.journal.latest_failure()?;
        let has_restarted = status == JobStatus::Restarting || failure.attempt < attempt;
        // The journal begins with the restarts of earlier runs, which the JobManagers have reported.
        let is_new = self.role.restarts.iter().all(|known| known.at != failure.at);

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
        let latest = self.telemetry.live.latest();
        let report = &MasterReport {
            pace: (latest.at > 0).then(|| Pace::of(&self.telemetry.job, &latest)),
            load: self.scaling.load(&self.telemetry),
            is_saving: self.telemetry.checkpoints.has_advanced_within(SAVING_SILENCE),
            ..report.clone()
        };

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
            let MasterRole { job, run, .. } = &self.role;
            let url = jobmanager.as_deref();
            tracing::debug!(job, run, attempt, url, "reporting to another JobManager");
            self.jobmanager = jobmanager;
        }
    }
}

/// Returns the report that is kept after the end of the job.
fn last_report(telemetry: &Telemetry) -> JobReport {
    let mut report = JobReport::new(telemetry, false);
    // All JobManagers store the report, so it must stay small.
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
    last.description.job.status = status;
    last.figures.status = status;
    JobEnd { status, error, result, last: Some(Arc::new(last)) }
}
