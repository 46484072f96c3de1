//! The cluster state: jobs, programs, tokens and JobManagers. It holds the desired state, which the scheduler
//! decides on, and the actual state, which masters report.
//!
//! The cluster state is a pure state machine. So all JobManagers that apply the same commands in the same order have the same
//! cluster state.

pub(crate) mod arguments;
mod command;
mod handover;
mod history;
mod job;
mod jobs;
mod lineage;
mod members;
mod placement;
mod pool;
mod programs;
mod protection;
mod regions;
mod saved_state;
mod savepoints;
mod scaling;
mod taskmanagers;
mod tokens;

pub use command::{Command, Refused};
pub use handover::{Handover, HandoverChange, Handovers, NextRun};
pub use history::{HistoryEntry, HistoryKind, HistoryStatus, JobHistory, Request};
pub use job::{Crashes, JobRecord, Lineage, OrderRecord, WorkerSite};
pub(crate) use lineage::Origin;
pub use members::{LeaderChange, Member};
pub use placement::{MoveTarget, Placement};
pub use pool::{Eviction, Instance, JobAttempt, TaskManagerPool};
pub use programs::Program;
pub use protection::Protection;
pub use regions::{Activation, Leftover, Region, RegionChange, Regions};
pub use savepoints::Savepoint;
pub(crate) use savepoints::absolute;
pub use taskmanagers::{TaskManagerLoss, TaskManagerRecord};
pub use tokens::{Role, Token};

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tidegate_actors::cluster_client::{MasterReport, ScalingDecision};

/// The first version of the cluster state that counts crashes.
const CRASHES_VERSION: u32 = 2;

/// The first version of the cluster state that lists TaskManagers and leaders, starts TaskManagers, and forgets old jobs.
const HISTORY_VERSION: u32 = 3;

/// The first version of the cluster state that has regions, handovers and decisions of the autoscaler.
const REGIONS_VERSION: u32 = 4;

/// The first version of the cluster state that knows which job continues which, and which program a copy fits.
const LINEAGE_VERSION: u32 = 5;

/// The first version of the cluster state that holds output back until another region has its checkpoint.
const PROTECTION_VERSION: u32 = 6;

/// The first version of the cluster state that has a history for each job, and replaces the program of one that keeps restarting.
const REQUESTS_VERSION: u32 = 7;

/// The state of a cluster, which Raft replicates among its JobManagers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ClusterState {
    /// The version that all JobManagers understand; 0 until they have reported theirs.
    #[serde(default)]
    pub version: u32,
    /// The JobManagers by number.
    pub members: BTreeMap<u64, Member>,
    /// The highest number that a JobManager has had. No number is assigned twice.
    #[serde(default)]
    pub last_member: u64,
    /// The jobs by id.
    pub jobs: BTreeMap<String, JobRecord>,
    /// The uploaded programs by id.
    #[serde(default)]
    pub programs: BTreeMap<String, Program>,
    /// The tokens by name.
    #[serde(default)]
    pub tokens: BTreeMap<String, Token>,
    /// The TaskManagers by id: those that report, and those that were lost and have not returned.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub taskmanagers: BTreeMap<String, TaskManagerRecord>,
    /// The latest leaders, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leaders: Vec<LeaderChange>,
    /// The TaskManagers that the cluster starts itself.
    #[serde(default, skip_serializing_if = "TaskManagerPool::is_unused")]
    pub pool: TaskManagerPool,
    /// The regions, if the cluster has ever had any.
    #[serde(default, skip_serializing_if = "Regions::is_unused")]
    pub regions: Regions,
    /// The autoscaler's latest decisions about TaskManagers, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub decisions: Vec<ScalingDecision>,
    /// The number of starts and ends of jobs so far.
    #[serde(default, skip_serializing_if = "placement::is_zero")]
    pub job_events: u64,
}

/// The earlier name of [`ClusterState`].
#[deprecated(note = "use `ClusterState`")]
pub type Registry = ClusterState;

impl ClusterState {
    /// Applies a command, or returns the reason why the cluster state rejects it.
    pub fn apply(&mut self, command: Command) -> Result<(), Refused> {
        let jobs = match command {
            Command::Upgrade { .. } => self.jobs.keys().cloned().collect(),
            _ => command.advanced_jobs().to_vec(),
        };
        self.execute(command)?;
        self.update_histories(&jobs);
        Ok(())
    }

    /// Each command has one method, in the file of its subject.
    #[rustfmt::skip] // One line for each command.
    fn execute(&mut self, command: Command) -> Result<(), Refused> {
        match command {
            Command::Nothing => {}
            Command::Upgrade { version } => self.raise_version(version),
            Command::Join { member } => self.add_member(member),
            Command::Leave { id } => self.remove_member(id),
            Command::Store { id, program } => self.add_program(id, program),
            Command::Discard { id } => self.remove_program(&id),
            Command::Grant { name, token } => self.add_token(name, token)?,
            Command::Revoke { name } => self.remove_token(&name),
            Command::Submit { job, spec, at } => self.submit_job(job, spec, at),
            Command::Begin { job, run, master, workers, loss, region, at } => {
                if let Some(change) = region {
                    self.change_region(&job, run, *change)?;
                }
                self.start_run(&job, run, master, workers, loss, at)?;
            }
            Command::Move { job, run, worker, taskmanager } => self.move_worker(&job, run, worker, taskmanager)?,
            Command::Report { job, run, status, attempt, checkpoints, address, call, answers, restart, at } => {
                let report = MasterReport {
                    run, status, attempt, checkpoints, address, call, answers, restart,
                    problem: None, end: None, support: None, handover: None, load: None, pace: None, is_saving: false,
                };
                self.record_report(&job, report, at)?;
            }
            Command::Rescale { job, run, parallelism, slots, subtasks } => {
                self.rescale_job(&job, run, parallelism, slots, subtasks)?;
            }
            Command::Complete { job, checkpoint } => self.complete_checkpoint(&job, checkpoint)?,
            Command::CountCrash { job, run, attempt } => self.count_crash(&job, run, attempt)?,
            Command::Wait { job, reason } => self.set_wait_reason(&job, reason)?,
            Command::End { job, run, end, at } => self.end_job(&job, run, *end, at)?,
            Command::Order { job, order, at } => self.add_order(&job, order, at)?,
            Command::Forget { jobs } => self.forget_jobs(&jobs),
            Command::Lead { member, term, at } => self.add_leader(LeaderChange { member, term, at }),
            Command::Enlist { taskmanager, host, folder, instance, at } => self.add_taskmanager(taskmanager, host, folder, instance, at),
            Command::Release { taskmanager, loss, at } => self.remove_taskmanager(&taskmanager, loss, at),
            Command::Resize { last_instance, add, drain, at } => self.resize_pool(last_instance, add, &drain, at)?,
            Command::Dismiss { instance, eviction } => self.remove_instance(&instance, eviction),
            Command::ConfigureRegions { primary, known } => self.regions.configure(primary, known),
            Command::UpdateRegion { region, change, at } => self.regions.update(region, change, at),
            Command::PlaceJob { job, region } => self.place_job(&job, region)?,
            Command::DescribeJob { job, run, traits } => self.describe_job(&job, run, traits)?,
            Command::RecordCopy { job, epoch, region, checkpoint } => self.record_copy(&job, epoch, region, checkpoint)?,
            Command::MoveJobs { jobs, region, activation, allows_repeats, at } => {
                self.move_jobs(&jobs, MoveTarget { region, since: at, allows_repeats }, activation);
            }
            Command::ForgetFolder { region, folder } => self.regions.forget_folder(&region, &folder),
            Command::Handover { job, change, at, notices } => self.change_handover(&job, change, at, &notices)?,
            Command::Decide { job, decision } => self.add_decision(job.as_deref(), *decision)?,
            Command::Continue { job, spec, lineage, seen, at } => self.continue_job(job, spec, lineage, seen, at)?,
            Command::SuspendProtection { job, run, released } => self.suspend_protection(&job, run, released)?,
            Command::Request { jobs, request, command } => self.apply_request(&jobs, &request, *command)?,
            Command::RecordDisposal { job, location } => self.record_disposal(&job, &location),
        }
        Ok(())
    }

    fn raise_version(&mut self, version: u32) {
        self.version = self.version.max(version);
    }

    /// Returns `true` if all JobManagers understand [`Command::CountCrash`].
    pub fn counts_crashes(&self) -> bool {
        self.version >= CRASHES_VERSION
    }

    /// Returns `true` if all JobManagers understand [`Command::Forget`] and the commands after it.
    pub fn keeps_history(&self) -> bool {
        self.version >= HISTORY_VERSION
    }

    /// Returns `true` if all JobManagers understand [`Command::ConfigureRegions`] and the commands after it.
    pub fn knows_regions(&self) -> bool {
        self.version >= REGIONS_VERSION
    }

    /// Returns `true` if all JobManagers understand [`Command::Handover`] and [`Command::Decide`].
    pub fn knows_handovers(&self) -> bool {
        self.knows_regions()
    }

    /// Returns `true` if all JobManagers understand [`Command::Continue`].
    pub fn knows_lineage(&self) -> bool {
        self.version >= LINEAGE_VERSION
    }

    /// Returns `true` if all JobManagers understand the [`Protection`] of jobs.
    pub fn knows_protection(&self) -> bool {
        self.version >= PROTECTION_VERSION
    }

    /// Returns `true` if all JobManagers understand [`Command::Request`], the commands after it, and [`HandoverChange::Replace`].
    pub fn knows_requests(&self) -> bool {
        self.version >= REQUESTS_VERSION
    }
}

#[cfg(test)]
mod tests;
