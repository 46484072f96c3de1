//! Starts the handover of a job to another program or parallelism, and records the steps that its masters report.

use super::orders::Orders;
use crate::actor::Busy;
use crate::jobmanager::http::Failure;
use crate::jobmanager::scheduler::{has_live_master, log_decision};
use crate::jobmanager::state::{Cluster, MasterSupport, Sessions, master_key};
use crate::jobmanager::taskmanagers::{
    TaskManagerStatus, taskmanager_statuses, wait_for_all_reports,
};
use crate::registry::{
    ClusterState, Command, Handover, HandoverChange, JobRecord, NextRun, Request, WorkerSite,
};
use std::time::Duration;
use tidegate_actors::cluster_client::{HandoverOptions, HandoverReport, JobSpec, MasterReport};
use tidegate_actors::journal::JobStatus;
use tidegate_engine::clock::Clock;

/// The longest wait for the first heartbeat of a master, after a change of leader.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(1);

/// The longest reason for an abort that the cluster state keeps. A check may have many findings.
const MAX_REASON_BYTES: usize = 16 << 10;

/// Returns the TaskManagers on which a job can run: those of its region that are not leaving.
pub(crate) fn taskmanagers_of(
    cluster: &Cluster,
    sessions: &Sessions,
    record: &JobRecord,
) -> Vec<TaskManagerStatus> {
    let mut taskmanagers = taskmanager_statuses(cluster, sessions);
    cluster.replica.read(|state| {
        taskmanagers.retain(|taskmanager| {
            taskmanager.slots > 0 && !state.pool.is_leaving(&taskmanager.instance)
        });
    });
    if let Some(settings) = &cluster.settings.regions {
        let region = cluster.replica.read(|state| settings.of_job(state, record).to_owned());
        taskmanagers.retain(|taskmanager| settings.of_taskmanager(&taskmanager.region) == region);
    }
    taskmanagers
}

/// Returns the reason why a job can't be handed over to `spec` now.
pub(crate) async fn find_obstacle(
    Orders { cluster, scheduler }: &Orders,
    id: &str,
    record: &JobRecord,
    spec: &JobSpec,
    options: HandoverOptions,
) -> Result<Option<String>, Busy> {
    wait_for_all_reports(cluster, scheduler).await?;
    let master = master_key(id, record.run);
    let is_complete = |sessions: &Sessions| {
        record.status != JobStatus::Running
            || !matches!(sessions.support_of(&master), MasterSupport::Unknown)
    };
    let sessions = scheduler.wait_for_sessions(HEARTBEAT_TIMEOUT, is_complete).await?;

    let support = sessions.support_of(&master);
    let forgetful: Vec<String> = match &support {
        MasterSupport::Supported(support) => {
            support.forgetful.iter().map(|name| format!("'{name}'")).collect()
        }
        MasterSupport::Unknown | MasterSupport::Unsupported => Vec::new(),
    };
    let free: u32 = taskmanagers_of(cluster, &sessions, record)
        .iter()
        .map(|taskmanager| taskmanager.free)
        .sum();
    // The slots of a handover that is replaced become free.
    let free = free + record.handovers.next_workers().iter().map(|site| site.slots).sum::<u32>();

    Ok(Some(if !record.spec.checkpoints {
        "the job takes no checkpoints, so it has nothing to resume from; submit it with --checkpoint-dir".to_owned()
    } else if !spec.checkpoints {
        "the new program takes no checkpoints; give it the job's --checkpoint-dir".to_owned()
    } else if record.status != JobStatus::Running {
        format!(
            "the job is not running now, but {}; wait, or cancel it and submit the new program with --restore",
            record.status
        )
    } else if record.is_replaced || matches!(support, MasterSupport::Unknown) {
        "the job is not running now, as its master is being replaced or has not reported; try again in a moment".to_owned()
    } else if !cluster.replica.read(ClusterState::knows_handovers) {
        "a JobManager has an older version; update all of them first".to_owned()
    } else if matches!(support, MasterSupport::Unsupported) {
        "the job's program was built before handovers; use `tidegate stop`, and --restore"
            .to_owned()
    } else if record.placement.target.is_some() {
        "the job is moving to another region; wait until it has".to_owned()
    } else if options.check {
        return Ok(None);
    } else if !forgetful.is_empty() && !options.not_replayable {
        format!(
            "source {} can't be replayed, and loses the records that arrive during the switch; accept that with --not-replayable",
            forgetful.join(" and ")
        )
    } else if spec.slots > free {
        format!(
            "the next run needs {} slots beside the present one, and {free} are free; start another TaskManager",
            spec.slots
        )
    } else {
        return Ok(None);
    }))
}

/// Fails if a job would lack slots for its next run, although it returns its own first.
pub(crate) async fn check_slots_in_place(
    Orders { cluster, scheduler }: &Orders,
    id: &str,
    record: &JobRecord,
    slots: u32,
) -> Result<(), Failure> {
    let sessions = wait_for_all_reports(cluster, scheduler).await?;
    let taskmanagers = taskmanagers_of(cluster, &sessions, record);
    let free: u32 = taskmanagers.iter().map(|taskmanager| taskmanager.free).sum();
    let is_alive = |site: &&WorkerSite| {
        taskmanagers.iter().any(|taskmanager| taskmanager.id == site.taskmanager)
    };
    let held: u32 = if has_live_master(&sessions, id, record) {
        record.workers.iter().filter(is_alive).map(|site| site.slots).sum()
    } else {
        0
    };

    if slots > free + held {
        return Err(Failure::Invalid(format!(
            "the job would need {slots} slots, and {} are free or its own; start another TaskManager first",
            free + held
        )));
    }
    Ok(())
}

/// The ways in which the next run of a handover starts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Way {
    /// It loads the state while the present run works.
    Beside,
    /// It replaces the present run, and resumes from the newest checkpoint.
    InPlace,
}

/// Starts the handover with the id of a request.
pub(crate) async fn prepare(
    cluster: &Cluster,
    job: &str,
    record: &JobRecord,
    request: Request,
    spec: JobSpec,
    options: HandoverOptions,
    way: Way,
) -> Result<(), Failure> {
    let id = request.id().to_owned();
    let spec = Box::new(spec);
    let change = match way {
        Way::Beside => HandoverChange::Prepare { id, run: record.run, spec, options },
        Way::InPlace => HandoverChange::Replace { id, spec, options },
    };

    let at = Clock::System.now().0;
    let command = Command::Handover { job: job.to_owned(), change, at, notices: String::new() };
    log_decision(&command);
    cluster.carry_out(vec![job.to_owned()], request, command).await
}

/// Records a change of a job's handover.
pub(crate) async fn change(
    cluster: &Cluster,
    job: &str,
    change: HandoverChange,
) -> Result<(), Failure> {
    change_with_notices(cluster, job, change, &[]).await
}

async fn change_with_notices(
    cluster: &Cluster,
    job: &str,
    change: HandoverChange,
    notices: &[String],
) -> Result<(), Failure> {
    let mut notices: String = notices.iter().flat_map(|notice| ["\n  - ", notice]).collect();
    notices.truncate(notices.floor_char_boundary(MAX_REASON_BYTES));

    let at = Clock::System.now().0;
    let command = Command::Handover { job: job.to_owned(), change, at, notices };
    log_decision(&command);
    cluster.change(command).await
}

/// Records the news in the report of a master that waits for the switch.
pub(crate) async fn hear_next_master(
    cluster: &Cluster,
    job: &str,
    record: &JobRecord,
    handover: &Handover,
    report: &mut MasterReport,
) -> Result<(), Failure> {
    let run = handover.run;
    if let Some(end) = report.end.take() {
        return change(cluster, job, abort(run, record.describe_end_of_run(end))).await;
    }

    if let Some(next) = &handover.next
        && (next.call != report.call || next.address != report.address)
    {
        let next = NextRun { call: report.call.clone(), address: report.address, ..next.clone() };
        change(cluster, job, HandoverChange::Assign(run, next)).await?;
    }

    record_step(cluster, job, handover, report.handover.take()).await
}

/// Records the result of the present step, if a master has reported it.
pub(crate) async fn record_step(
    cluster: &Cluster,
    job: &str,
    handover: &Handover,
    report: Option<HandoverReport>,
) -> Result<(), Failure> {
    match report.filter(|report| report.run == handover.run && report.step == handover.step) {
        Some(HandoverReport { run, step, next: Ok(next), notices }) => {
            let advance = HandoverChange::Advance(run, step, next);
            change_with_notices(cluster, job, advance, &notices).await
        }
        Some(HandoverReport { run, next: Err(reason), .. }) => {
            change(cluster, job, abort(run, reason)).await
        }
        None => Ok(()),
    }
}

fn abort(run: u64, mut reason: String) -> HandoverChange {
    reason.truncate(reason.floor_char_boundary(MAX_REASON_BYTES));
    HandoverChange::Abort(run, reason)
}
