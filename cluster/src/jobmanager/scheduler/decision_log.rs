//! Logs what the scheduler decides and detects. Each decision and each change is one line, so a scheduler that has nothing to
//! do logs nothing.

use super::View;
use crate::registry::{Activation, ClusterState, Command, HandoverChange, RegionChange};
use std::collections::HashMap;

/// Logs a decision about a job.
pub(in crate::jobmanager) fn log_decision(command: &Command) {
    match command {
        Command::Begin { job, run, region: Some(change), .. } if !change.is_failover => {
            tracing::info!(job, run, "moving the job to {}", change.to)
        }
        Command::Begin { job, run, master, workers, loss, .. } => {
            let workers = workers.len();
            match loss {
                None => tracing::info!(job, run, master, workers, "starting a run of the job"),
                Some(loss) => {
                    tracing::warn!(job, run, master, workers, "the job restarts: {loss}");
                }
            }
        }
        Command::Handover { job, change, .. } => match change {
            HandoverChange::Prepare { run, .. } => tracing::info!(job, run, "starting a handover"),
            HandoverChange::Replace { .. } => tracing::info!(job, "replacing the job's program"),
            HandoverChange::Assign(run, next) => {
                tracing::debug!(job, run, master = next.master, "placing the next run")
            }
            HandoverChange::Advance(run, _, step) => tracing::info!(job, run, "handover: {step}"),
            HandoverChange::Abort(run, reason) => {
                tracing::warn!(job, run, "aborting the handover: {reason}")
            }
        },
        Command::Move { job, run, worker, taskmanager } => {
            tracing::debug!(job, run, worker, taskmanager, "moving a lost worker")
        }
        Command::Rescale { job, run, slots, .. } => {
            tracing::debug!(job, run, slots, "replacing the run to place its workers anew")
        }
        Command::Report { job, run, attempt, status, .. } => {
            tracing::debug!(job, run, attempt, "the job is {status}: its master is lost")
        }
        Command::CountCrash { job, run, attempt } => {
            tracing::debug!(job, run, attempt, "counting a crash of the job");
        }
        Command::Wait { job, reason: Some(reason) } => {
            tracing::warn!(job, "the job is waiting: {reason}")
        }
        Command::Wait { job, reason: None } => tracing::debug!(job, "the job waits no longer"),
        Command::End { job, run, end, .. } => match &end.error {
            None => tracing::info!(job, run, "the job has ended: {}", end.status),
            Some(error) => tracing::warn!(job, run, "the job has ended: {}: {error}", end.status),
        },
        other => log_history(other),
    }
}

/// Logs a change of the cluster's history.
fn log_history(command: &Command) {
    match command {
        Command::Enlist { taskmanager, host, .. } => {
            tracing::info!(taskmanager, %host, "a TaskManager reports")
        }
        Command::Release { taskmanager, loss: Some(loss), .. } => {
            tracing::warn!(taskmanager, "a TaskManager is lost: {loss}")
        }
        Command::Release { taskmanager, loss: None, .. } => {
            tracing::info!(taskmanager, "a TaskManager was stopped")
        }
        Command::Forget { jobs } => {
            let jobs = jobs.len();
            tracing::info!(jobs, "forgetting jobs that ended long ago");
        }
        other => log_regions(other),
    }
}

/// Logs a change of the regions.
fn log_regions(command: &Command) {
    match command {
        Command::ConfigureRegions { primary, known } => {
            tracing::info!(primary, "the cluster has the regions {}", known.join(", "));
        }
        Command::UpdateRegion { region, change, .. } => match change {
            RegionChange::Reports => tracing::info!("region {region} reports"),
            RegionChange::Lost => {
                tracing::error!("region {region} is lost: its TaskManagers and masters are silent");
            }
            RegionChange::Excluded => {
                tracing::warn!("region {region} is excluded: its JobManagers stop voting");
            }
            RegionChange::Included => tracing::info!("region {region} is no longer excluded"),
            RegionChange::Registered(endpoint) => {
                tracing::info!("region {region} has the endpoint {endpoint}");
            }
        },
        Command::SuspendProtection { job, .. } => {
            tracing::warn!(job, "the job continues unprotected: no standby copies its checkpoints");
        }
        Command::MoveJobs { jobs, region, activation, .. } => match (activation, jobs.len()) {
            (Some(Activation::Loss), _) => {
                tracing::warn!("{region} takes over as the active region")
            }
            (Some(Activation::Planned), jobs) => {
                tracing::info!(jobs, "{region} becomes the active region");
            }
            (None, jobs) => tracing::info!(jobs, "ordering jobs to run in {region}"),
        },
        _ => {}
    }
}

/// The state of a job that was logged last.
#[derive(Clone, Copy, Default, PartialEq)]
struct Logged {
    run: u64,
    attempt: u32,
    has_lost_master: bool,
}

/// Logs the changes of jobs that masters cause, not the scheduler.
#[derive(Default)]
pub(super) struct DecisionLog(HashMap<String, Logged>);

impl DecisionLog {
    /// Logs each attempt that has started, and each master that is considered lost, since the last call.
    pub fn log_changes(&mut self, view: &View<'_>, state: &ClusterState) {
        if !tracing::enabled!(tracing::Level::DEBUG) {
            return;
        }

        let mut logged = HashMap::new();
        for (id, job) in state.open_jobs().filter(|(_, job)| job.run > 0) {
            let run = job.run;
            let attempt = job.attempt;
            let loss = view.find_loss(id, job);
            let before =
                self.0.get(id).filter(|before| before.run == run).copied().unwrap_or_default();

            if attempt > before.attempt {
                tracing::debug!(job = id, run, attempt, "an attempt has started");
            }
            if let Some(loss) = &loss
                && !before.has_lost_master
            {
                tracing::debug!(job = id, run, attempt, "the job's master is lost: it {loss}");
            }

            let now = Logged { run, attempt, has_lost_master: loss.is_some() };
            logged.insert(id.clone(), now);
        }
        self.0 = logged;
    }
}
