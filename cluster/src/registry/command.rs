//! The changes of the cluster state, and the reasons for which one is rejected.

use super::job::Lineage;
use super::{
    Activation, Eviction, HandoverChange, Member, Program, RegionChange, Request, Token, WorkerSite,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use tidegate_actors::cluster_client::{
    CheckpointEntry, JobEnd, JobOrder, JobSpec, JobTraits, OrderAnswer, RegionMove, ScalingDecision,
};
use tidegate_actors::journal::{JobRestart, JobStatus};
use tidegate_actors::remote::WorkerCall;

/// A change of the cluster state. The leader proposes it, and each JobManager applies it once a quorum has stored it.
///
/// A proposer without an answer proposes the same command again. So each command is idempotent, or rejected the second
/// time; only `Join` adds another member. `at` is the leader's clock, in milliseconds since 1970.
///
/// The Raft log stores commands as JSON. `version.rs` says what to do before a new command or field is written.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// Changes nothing. The scheduler sends it after decisions without an answer: once it is applied, the cluster state
    /// shows which of them were, too.
    Nothing,
    /// Raises the version of the cluster state. The leader sends it as soon as all members understand that version. Older
    /// programs end when they apply it.
    Upgrade {
        /// The lowest of the latest versions that the members understand.
        version: u32,
    },
    /// Adds a member under the next number. Sent when a JobManager asks to join.
    Join {
        /// The URL and the region that the new JobManager has reported.
        member: Member,
    },
    /// Removes a member. Sent when an administrator removes it, and when a newer member at the same address has replaced it.
    Leave {
        /// The number that `Join` has assigned.
        id: u64,
    },
    /// Adds a job without a run. Sent when a client submits a program; the scheduler starts the job later.
    Submit {
        /// The job's id. The client chooses it, so a repeated request adds no second job.
        job: String,
        /// The program, its options, and the slots that the program's plan needs.
        spec: JobSpec,
        /// Time of the submission.
        at: i64,
    },
    /// Starts the next run of a job: TaskManagers start a master and workers, and stop those of the earlier run. The
    /// scheduler sends it when enough slots are free: for a new job, after a failover, and to rescale.
    Begin {
        /// The job's id.
        job: String,
        /// The [next number](super::JobRecord::next_run). Any other one is rejected.
        run: u64,
        /// The TaskManager that starts the master.
        master: String,
        /// The TaskManager and the slots of each worker.
        workers: Vec<WorkerSite>,
        /// The reason why the last run was lost, for users. Older programs ignore it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        loss: Option<String>,
        /// The move to another region with which the run starts. It is rejected unless that region has the checkpoint that it
        /// names, which for a planned move must be the newest. Only a cluster state that knows regions may have it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        region: Option<Box<RegionMove>>,
        /// Time of the decision.
        at: i64,
    },
    /// Moves a worker to another TaskManager, within the same run. The scheduler sends it when the worker's TaskManager is
    /// lost, and another one has enough free slots.
    Move {
        /// The job's id.
        job: String,
        /// The run to which the worker belongs.
        run: u64,
        /// The worker's number.
        worker: u32,
        /// The TaskManager that starts the worker again.
        taskmanager: String,
    },
    /// Replaces the actual state of a job. Sent when a master's report differs from the cluster state, and by the scheduler
    /// for a lost master that can't report any more.
    Report {
        /// The job's id.
        job: String,
        /// The run of the master. An earlier run is rejected.
        run: u64,
        /// The job's status in the master's view.
        status: JobStatus,
        /// The number of the attempt in this run; 0 before the first.
        attempt: u32,
        /// `true` if the job takes checkpoints, so another run can resume from one.
        checkpoints: bool,
        /// The address of the job's dashboard, once the master serves it.
        address: Option<SocketAddr>,
        /// The workers that the master wants, and the address to which they connect.
        call: Option<WorkerCall>,
        /// Results of orders. The master repeats them until they are recorded.
        answers: Vec<OrderAnswer>,
        /// The latest restart by the master, if the cluster state lacks it. Older programs ignore it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        restart: Option<JobRestart>,
        /// Time of the report.
        at: i64,
    },
    /// Changes the parallelism of a job, and replaces its present run. Sent when a user rescales the job, and by the scheduler
    /// with the same parallelism, to distribute the workers anew.
    Rescale {
        /// The job's id.
        job: String,
        /// The run that the next one replaces.
        run: u64,
        /// The parallelism of each vertex that doesn't have the program's.
        parallelism: BTreeMap<u32, u32>,
        /// The slots that the job needs with it.
        slots: u32,
        /// The subtasks that the job has with it.
        subtasks: u32,
    },
    /// Adds an uploaded program, from which jobs can be started later. Sent when a client uploads it.
    Store {
        /// The program's id in Flink's REST API.
        id: String,
        /// The name and the hash of the uploaded file.
        program: Program,
    },
    /// Removes an uploaded program. Sent when a client deletes it. Jobs that run it keep running.
    Discard {
        /// The program's id in Flink's REST API.
        id: String,
    },
    /// Records a complete checkpoint. The master sends it, and its sinks commit only after the answer: this fences the masters
    /// of earlier runs.
    Complete {
        /// The job's id.
        job: String,
        /// The run, the number and the folder of the checkpoint.
        checkpoint: CheckpointEntry,
    },
    /// Adds a token. Sent when an administrator creates one.
    Grant {
        /// The token's name, under which it is listed and removed.
        name: String,
        /// The permissions, and the hash of the secret.
        token: Token,
    },
    /// Removes a token, which is invalid from then on. Sent when an administrator removes it.
    Revoke {
        /// The token's name.
        name: String,
    },
    /// Counts a crash of a master or worker. The scheduler sends it once for each attempt, and ends a job that crashes too
    /// often. Only a cluster state that [counts crashes](super::ClusterState::counts_crashes) may have it.
    CountCrash {
        /// The job's id.
        job: String,
        /// The run of the crashed process.
        run: u64,
        /// The attempt that crashed, by its number in this run.
        attempt: u32,
    },
    /// Sets the reason for which a job waits. The scheduler sends it when the reason changes, and users see it in the list of
    /// jobs.
    Wait {
        /// The job's id.
        job: String,
        /// The reason; `None` if the job waits no longer.
        reason: Option<String>,
    },
    /// Ends a job for good. The master sends it with the job's result, or the scheduler if no other run can follow a lost
    /// master.
    End {
        /// The job's id.
        job: String,
        /// The run that ended. An earlier run is rejected.
        run: u64,
        /// The final status, with the result or the error.
        end: Box<JobEnd>,
        /// Time of the end.
        at: i64,
    },
    /// Adds an order for the job's master: to take a savepoint, to stop or to cancel. Sent when a user requests it. The master
    /// receives the order with the answer to its next report.
    Order {
        /// The job's id.
        job: String,
        /// The action, and an idempotency key.
        order: JobOrder,
        /// Time of the request.
        at: i64,
    },
    /// Removes jobs that have ended. The scheduler sends it when their time in the settings is over. This and the next
    /// commands need a cluster state that [keeps the history](super::ClusterState::keeps_history).
    Forget {
        /// The ids of the jobs.
        jobs: Vec<String>,
    },
    /// Records that a JobManager leads. It sends this itself when it has become the leader.
    Lead {
        /// The number of the leader.
        member: u64,
        /// Its term.
        term: u64,
        /// Time of the change.
        at: i64,
    },
    /// Adds a TaskManager, also one that was lost and reports again. The scheduler sends it after the first report.
    Enlist {
        /// The id under which it reports.
        taskmanager: String,
        /// The address of its machine.
        host: IpAddr,
        /// The folder of its logs, which another TaskManager uses after a restart.
        folder: String,
        /// Its name, if the cluster has started it; otherwise empty.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        instance: String,
        /// Time of the report.
        at: i64,
    },
    /// Removes a TaskManager that was stopped, or records why it was lost. The scheduler sends it.
    Release {
        /// The id under which it reported.
        taskmanager: String,
        /// The reason why it was lost; `None` if somebody stopped it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        loss: Option<String>,
        /// Time of the decision.
        at: i64,
    },
    /// Changes the number of TaskManagers that the cluster starts itself. Sent when a user changes it, and by the leader to
    /// replace one that has crashed.
    Resize {
        /// The latest instance that the proposer knew. With another one in the cluster state, the command is rejected.
        last_instance: u64,
        /// The number of new instances.
        add: u32,
        /// The instances that are to stop, once their jobs have moved.
        drain: Vec<String>,
        /// Time of the decision.
        at: i64,
    },
    /// Removes a TaskManager that the cluster has started, and that has ended.
    Dismiss {
        /// The name of the instance.
        instance: String,
        /// Its eviction. This only explains restarts, so older programs may ignore it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        eviction: Option<Eviction>,
    },
    /// Records the regions in the leader's settings. This and the next commands need a cluster state that
    /// [knows regions](super::ClusterState::knows_regions).
    ConfigureRegions {
        /// The region that is active at first.
        primary: String,
        /// The regions in the order in which they take over; empty if the cluster has none any more.
        known: Vec<String>,
    },
    /// Records that a region has changed. The scheduler sends it, or a user who registers an endpoint.
    UpdateRegion {
        /// The region's name.
        region: String,
        /// The change.
        change: RegionChange,
        /// Time of the change.
        at: i64,
    },
    /// Sets the region of a job that has none yet. The scheduler sends it before the first run.
    PlaceJob {
        /// The job's id.
        job: String,
        /// The region's name.
        region: String,
    },
    /// Records what decides if a job can move. Sent when a master's request to record a checkpoint has news about that.
    DescribeJob {
        /// The job's id.
        job: String,
        /// The run of the master.
        run: u64,
        /// The storage of its checkpoints, and what binds it to its region.
        traits: JobTraits,
    },
    /// Records that another region has a whole copy of a checkpoint. Sent when a TaskManager there reports it.
    RecordCopy {
        /// The job's id.
        job: String,
        /// The job's moves when the copy was ordered. After another move, the command is rejected.
        epoch: u32,
        /// The region of the copy.
        region: String,
        /// The checkpoint, with the location of the copy.
        checkpoint: CheckpointEntry,
    },
    /// Orders jobs to move to a region, or to stay if they run there. Sent for a user, and by the scheduler after a loss.
    MoveJobs {
        /// The ids of the jobs.
        jobs: Vec<String>,
        /// The region's name.
        region: String,
        /// The reason why the region becomes the active one, if it does.
        activation: Option<Activation>,
        /// `true` if the user accepts that protected jobs repeat output. Only a cluster state that
        /// [knows protection](super::ClusterState::knows_protection) may have it.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        allows_repeats: bool,
        /// Time of the decision.
        at: i64,
    },
    /// Removes a folder from those that wait for their deletion. Sent when a TaskManager has deleted it.
    ForgetFolder {
        /// The region of the folder.
        region: String,
        /// The name of the folder.
        folder: String,
    },
    /// Starts, advances or aborts the handover of a job to its next run.
    Handover {
        /// The job's id.
        job: String,
        /// The change.
        change: HandoverChange,
        /// Time of the change.
        at: i64,
        /// Lines that the result of a check ends with. Older JobManagers leave them out.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        notices: String,
    },
    /// Records a decision of the autoscaler. Other commands carry it out.
    Decide {
        /// The job's id; `None` for the number of TaskManagers.
        job: Option<String>,
        /// The decision.
        decision: Box<ScalingDecision>,
    },
    /// Adds a job like [`Command::Submit`], unless one with its line or name has started or ended since the start was
    /// planned. Only a cluster state that [knows lineage](super::ClusterState::knows_lineage) may have it.
    Continue {
        /// The job's id.
        job: String,
        /// The program and its options, which name the state.
        spec: JobSpec,
        /// The job's line.
        lineage: Lineage,
        /// The [events](super::ClusterState::job_events) that the plan has seen.
        seen: u64,
        /// Time of the submission.
        at: i64,
    },
    /// Lets a protected job commit without copies, until the next one is recorded. The scheduler sends it when the standby is
    /// away. Only a cluster state that [knows protection](super::ClusterState::knows_protection) has such jobs.
    SuspendProtection {
        /// The job's id.
        job: String,
        /// The run whose output waits.
        run: u64,
        /// The newest released checkpoint. If a copy has released another one meanwhile, the command is rejected.
        released: u64,
    },
    /// Applies another command, and enters its request into the history of its jobs. A repeated request changes nothing, and
    /// another one with the same id is rejected. This and the next command need a cluster state that
    /// [knows requests](super::ClusterState::knows_requests).
    Request {
        /// The ids of the jobs.
        jobs: Vec<String>,
        /// The entry for their histories.
        request: Box<Request>,
        /// The change that was requested.
        command: Box<Command>,
    },
    /// Records that a savepoint was deleted. Sent when a JobManager has deleted it for a user.
    RecordDisposal {
        /// The id of the job that has taken it.
        job: String,
        /// Its location in the job's list.
        location: String,
    },
}

impl Command {
    /// Returns the jobs whose requests may get their results by this command.
    pub(crate) fn advanced_jobs(&self) -> &[String] {
        match self {
            Command::Request { jobs, .. } | Command::MoveJobs { jobs, .. } => jobs,
            Command::Submit { job, .. }
            | Command::Continue { job, .. }
            | Command::Begin { job, .. }
            | Command::Report { job, .. }
            | Command::Rescale { job, .. }
            | Command::Complete { job, .. }
            | Command::End { job, .. }
            | Command::Order { job, .. }
            | Command::Handover { job, .. } => std::slice::from_ref(job),
            _ => &[],
        }
    }

    /// Returns the command that replaces a run by one with the size of `spec`.
    pub(crate) fn rescale(job: &str, run: u64, spec: &JobSpec) -> Self {
        let JobSpec { parallelism, slots, subtasks, .. } = spec.clone();
        Command::Rescale { job: job.to_owned(), run, parallelism, slots, subtasks }
    }
}

/// The reasons for which the cluster state rejects a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refused {
    /// The cluster state has no job with this id.
    #[error("job {0} not found; `tidegate list --all` shows all jobs")]
    UnknownJob(String),
    /// The command is from a run that isn't the latest one.
    #[error("run {0} of this job was replaced by another one")]
    OtherRun(u64),
    /// The job with this id has ended.
    #[error("job {0} has ended")]
    Ended(String),
    /// A checkpoint with this higher number is complete.
    #[error("checkpoint {0} of this job is newer")]
    Older(u64),
    /// Another token has this name.
    #[error("token '{0}' exists already; remove it first, or choose another name")]
    UsedName(String),
    /// Another request has had this id.
    #[error("could not take the request: {0} is the id of another one; choose a new id")]
    UsedId(String),
    /// The number of TaskManagers has changed since the command was made.
    #[error("somebody else has changed the number of TaskManagers; try again")]
    Resized,
    /// The job's checkpoints or its region have changed since a move or a copy was decided.
    #[error("job {0} has moved on since this was decided")]
    Outdated(String),
    /// The job has a handover in progress.
    #[error(
        "the job is being rescaled or upgraded; wait for the end, or abort that before its switch with `tidegate upgrade --replace`"
    )]
    HandingOver,
}
