//! The reports of the cluster's processes. Each reports its actual state, and the answer has the desired one.

use super::http::certificates::may_come_from;
use super::http::{Answer, Entry, Failure, routes};
use super::jobs::handovers;
use super::members::membership::{Membership, Supports};
use super::members::peers;
use super::region_monitor::{Exchange, Note, RegionMonitor};
use super::regions::copies;
use super::scheduler::{MasterHeartbeat, Scheduler, TaskManagerHeartbeat, log_decision};
use super::state::{Cluster, Heartbeat, Sessions, worker_key};
use crate::actor::Mailbox;
use crate::raft::WireMessage;
use crate::registry::{ClusterState, Command, Handover, JobRecord, Refused, WorkerSite};
use crate::version;
use actix_web::web::{Bytes, Data, Json, Path};
use actix_web::{HttpRequest, HttpResponse};
use std::sync::OnceLock;
use std::time::Duration;
use tidegate_actors::cluster_client::{
    CheckpointNotice, MasterOrders, MasterReport, OrderAction, ScalingOrder, TaskManagerReport,
};
use tidegate_actors::ledger::Recording;
use tidegate_actors::remote::WorkerEnd;
use tidegate_engine::checkpoint::{CheckpointId, codec};
use tidegate_engine::clock::Clock;
use tokio::time::{Instant, sleep_until};

/// The TaskManagers from which their heartbeats go to the scheduler in groups, and the time between two groups. Waking its thread
/// for each single one would cost more than the work on it.
const MIN_GROUPED_TASKMANAGERS: usize = 16;
const GROUP_INTERVAL: Duration = Duration::from_millis(20);

pub(super) const ROUTES: &[Entry] = routes! {
    /// Receives Raft messages, which replicate the record.
    POST(JobManager) peers::PATH => raft, local();
    /// Receives the report of a job's master.
    POST(Internal) "/tidegate/v1/internal/masters/{job}" => master;
    /// Records a complete checkpoint.
    POST(Internal) "/tidegate/v1/internal/masters/{job}/checkpoints" => checkpoint;
    /// Receives the report of a TaskManager.
    POST(Internal) "/tidegate/v1/internal/taskmanagers/{id}" => taskmanager;
};

/// Receives Raft messages of another JobManager.
async fn raft(
    request: HttpRequest,
    body: Bytes,
    cluster: Data<Cluster>,
    membership: Mailbox<Membership>,
    monitor: Mailbox<RegionMonitor>,
) -> Answer {
    let messages: Vec<WireMessage> = codec::decode(&body)
        .map_err(|error| Failure::Invalid(format!("could not decode Raft messages: {error}")))?;
    let Some(member) = messages.first().map(|message| message.from) else {
        return Ok(HttpResponse::Ok().finish());
    };

    for message in messages {
        // A removed member receives no more Raft log entries, so this answer tells it.
        if cluster.is_former_member(message.from) {
            tracing::debug!(member = message.from, "rejected messages of a removed member");
            return Ok(HttpResponse::Gone().finish());
        }

        let sender = cluster.url(message.from);
        if sender.is_some_and(|url| !may_come_from(&cluster.settings, &request, &url)) {
            return Ok(
                HttpResponse::Forbidden().body("the certificate is that of another member\n")
            );
        }
        cluster.replica.receive(message);
    }

    // The next request repeats both of these.
    if cluster.settings.regions.is_some() {
        let _ = monitor.reserved().tell(Note::Heard(member));
    }
    if let Some(version) = version_for_upgrade(&request, &cluster) {
        let _ = membership.reserved().tell(Supports { member, version });
    }
    Ok(HttpResponse::Ok().finish())
}

/// Returns the version that the sender of Raft messages supports, if this leader waits for an upgrade of the cluster state.
fn version_for_upgrade(request: &HttpRequest, cluster: &Cluster) -> Option<u32> {
    let is_outdated = cluster.replica.read(|state| state.version < version::supported());
    if !is_outdated || !cluster.replica.leadership().leads {
        return None;
    }
    request.headers().get(peers::VERSION)?.to_str().ok()?.parse().ok()
}

/// Records a TaskManager's report, and answers with the processes that it should run.
async fn taskmanager(
    id: Path<String>,
    report: Json<TaskManagerReport>,
    cluster: Data<Cluster>,
    scheduler: Mailbox<Scheduler>,
    monitor: Mailbox<RegionMonitor>,
) -> Answer {
    let seen = Instant::now();
    let (id, report) = (id.into_inner(), report.into_inner());
    let exchange = cluster.settings.regions.as_ref().map(|settings| Exchange {
        taskmanager: id.clone(),
        region: settings.of_taskmanager(&report.region).to_owned(),
        reports: report.copies.clone(),
    });

    if cluster.replica.read(|state| state.taskmanagers.len()) >= MIN_GROUPED_TASKMANAGERS {
        sleep_until(next_group(seen)).await;
    }
    let heartbeat = TaskManagerHeartbeat { id, report, seen };
    let Some(mut orders) = scheduler.reserved().ask(heartbeat).await? else {
        return Ok(HttpResponse::ServiceUnavailable().body("another JobManager leads now\n"));
    };
    if let Some(exchange) = exchange {
        (orders.copies, orders.programs) = monitor.reserved().ask(exchange).await?;
    }
    Ok(HttpResponse::Ok().json(orders))
}

/// Returns the time of the group for a heartbeat that has arrived at `seen`.
fn next_group(seen: Instant) -> Instant {
    static FIRST: OnceLock<Instant> = OnceLock::new();
    let first = *FIRST.get_or_init(|| seen);
    let since_last = (seen - first).as_nanos() % GROUP_INTERVAL.as_nanos();
    seen + GROUP_INTERVAL - Duration::from_nanos(since_last as u64)
}

/// Records a checkpoint as complete, or answers why it doesn't count.
async fn checkpoint(
    job: Path<String>,
    notice: Json<CheckpointNotice>,
    cluster: Data<Cluster>,
    monitor: Mailbox<RegionMonitor>,
) -> Answer {
    let monitor = cluster.settings.regions.is_some().then(|| monitor.reserved());
    let job = job.into_inner();
    let CheckpointNotice { checkpoint, traits } = notice.into_inner();
    let id = checkpoint.id;
    let run = checkpoint.run;

    copies::describe_job(&cluster, &job, run, traits).await?;
    if let Some(monitor) = &monitor
        && copies::stays_held(monitor, &job, id).await?
    {
        let reason = "the job is about to move, and its checkpoints wait\n";
        return Ok(HttpResponse::ServiceUnavailable().body(reason));
    }

    let complete = Command::Complete { job: job.clone(), checkpoint };
    let recording = match cluster.replica.propose(complete).await? {
        Ok(()) => {
            tracing::debug!(job, run, checkpoint = id, "recorded a complete checkpoint");
            if let Some(monitor) = &monitor {
                let _ = monitor.tell(Note::Completed { job: job.clone(), checkpoint: id });
            }
            copies::wait_for_release(&cluster, &job, run, id).await
        }
        Err(Refused::Older(newest)) => Recording::Older { newest: CheckpointId(newest) },
        // The run was replaced, or the job has ended: this master must stop.
        Err(refused) => {
            tracing::debug!(job, run, checkpoint = id, "rejected a checkpoint: {refused}");
            Recording::TakenOver
        }
    };
    Ok(HttpResponse::Ok().json(recording))
}

/// Records the news in a master's report, and answers with the orders for that master.
async fn master(
    job: Path<String>,
    report: Json<MasterReport>,
    cluster: Data<Cluster>,
    scheduler: Mailbox<Scheduler>,
    monitor: Mailbox<RegionMonitor>,
) -> Answer {
    let scheduler = scheduler.reserved();
    let mut report = report.into_inner();
    let run = report.run;

    match &cluster.replica.read(|state| state.jobs.get(&*job).cloned()) {
        // The master repeats its last report until it hears that the job has ended.
        Some(record) if record.run == run && record.end.is_some() => {}
        Some(record) if record.run == run => {
            scheduler.tell(take_heartbeat(&job, &mut report))?;
            hear_master(&cluster, &monitor.reserved(), &job, record, &mut report).await?;
        }
        Some(record) if let Some(handover) = waiting_handover(record, run) => {
            scheduler.tell(take_heartbeat(&job, &mut report))?;
            handovers::hear_next_master(&cluster, &job, record, handover, &mut report).await?;
        }
        _ => {
            // A leader that was replaced unnoticed does not know the latest run, and must not end it.
            cluster.replica.confirm().await?;
            tracing::debug!(
                job = *job,
                run,
                "rejected the report of a master whose run was replaced"
            );
        }
    }

    let sessions = scheduler.sessions().await?;
    Ok(orders_for_master(&cluster, &sessions, &job, &report))
}

/// Takes the parts out of a report that only the scheduler keeps.
fn take_heartbeat(job: &str, report: &mut MasterReport) -> MasterHeartbeat {
    MasterHeartbeat {
        job: job.to_owned(),
        run: report.run,
        heartbeat: Heartbeat {
            seen: Instant::now(),
            problem: report.problem.take(),
            support: report.support.take(),
            load: report.load.take(),
            is_saving: report.is_saving,
        },
        pace: report.pace.take().map(|pace| (report.attempt, pace)),
    }
}

/// Records the report of a job's present master.
async fn hear_master(
    cluster: &Cluster,
    monitor: &Mailbox<RegionMonitor>,
    job: &str,
    record: &JobRecord,
    report: &mut MasterReport,
) -> Result<(), Failure> {
    let region = &record.placement.region;
    if !region.is_empty() {
        monitor.tell(Note::Reported(region.clone()))?;
    }

    if let Some(end) = report.end.take() {
        let (job, end) = (job.to_owned(), Box::new(end));
        let command = Command::End { job, run: report.run, end, at: Clock::System.now().0 };
        log_decision(&command);
        return cluster.change(command).await;
    }

    record_news(cluster, job, record, report).await?;
    if let Some(arrival) = copies::arrival(record, report) {
        monitor.tell(arrival)?;
    }
    match &record.handovers.current {
        Some(handover) => {
            handovers::record_step(cluster, job, handover, report.handover.take()).await
        }
        None => Ok(()),
    }
}

/// Returns the handover in which this run waits for the switch.
fn waiting_handover(record: &JobRecord, run: u64) -> Option<&Handover> {
    record.handovers.current.as_deref().filter(|handover| handover.run == run && record.run != run)
}

/// Answers with the desired state of the run that has sent this report.
fn orders_for_master(
    cluster: &Cluster,
    sessions: &Sessions,
    job: &str,
    report: &MasterReport,
) -> HttpResponse {
    let orders = cluster.replica.read(|state| {
        let record = state.jobs.get(job)?;
        let is_present = record.run == report.run;
        if !is_present && waiting_handover(record, report.run).is_none() {
            return None;
        }

        // A rollback couldn't undo a stop or a savepoint, so they wait for the first checkpoint of the new run.
        let may_start = |action: &OrderAction| {
            is_present
                && (!record.handovers.can_go_back()
                    || matches!(action, OrderAction::Cancel | OrderAction::Checkpoint))
        };
        let open = record
            .orders
            .iter()
            .filter(|asked| asked.answer.is_none() && may_start(&asked.order.action));
        let workers = if is_present { &record.workers[..] } else { &[] };

        Some(MasterOrders {
            fenced: false,
            ended: record.end.is_some(),
            orders: open.map(|asked| asked.order.clone()).collect(),
            ends: worker_ends(sessions, job, report),
            unreachable: unreachable_workers(state, workers),
            jobmanagers: cluster.urls_for(state, &record.placement.region),
            held: copies::shared_checkpoints(record),
            handover: record.handovers.current.as_deref().map(Handover::order),
            scaling: Some(ScalingOrder {
                window_ms: cluster.settings.autoscaler.window.as_millis() as u64,
                decision: record.decisions.last().map(|last| (last.at, last.text.clone())),
            }),
        })
    });

    // A run that is neither the present nor the next one of a known job is fenced.
    HttpResponse::Ok()
        .json(orders.unwrap_or_else(|| MasterOrders { fenced: true, ..MasterOrders::default() }))
}

/// Records a master's report if it differs from the cluster state. Each change is synced to the disks of a majority, and most
/// reports have no news.
async fn record_news(
    cluster: &Cluster,
    job: &str,
    record: &JobRecord,
    report: &MasterReport,
) -> Result<(), Failure> {
    let restart = report.restart.clone().filter(|restart| !record.knows_restart(restart));
    if let Some(restart) = &restart {
        let reason = &restart.reason;
        tracing::warn!(
            job,
            run = restart.run,
            attempt = restart.attempt,
            "the job restarts: {reason}"
        );
    }

    let is_news = restart.is_some()
        || !report.answers.is_empty()
        || record.status != report.status
        || record.attempt != report.attempt
        || record.address != report.address
        || record.call != report.call;
    if !is_news {
        return Ok(());
    }

    let MasterReport { run, attempt, status, .. } = *report;
    let answers = report.answers.len();
    tracing::debug!(job, run, attempt, %status, answers, "recording the report of a master");
    let command = Command::Report {
        job: job.to_owned(),
        run,
        status,
        attempt,
        checkpoints: report.checkpoints,
        address: report.address,
        call: report.call.clone(),
        answers: report.answers.clone(),
        restart,
        at: Clock::System.now().0,
    };
    cluster.change(command).await
}

/// Returns the ends of a master's workers, as far as their TaskManagers have reported them.
fn worker_ends(sessions: &Sessions, job: &str, report: &MasterReport) -> Vec<WorkerEnd> {
    report
        .call
        .iter()
        .flat_map(|call| &call.lives)
        .filter_map(|(worker, life)| {
            let key = worker_key(job, report.run, *worker, *life);
            let end = sessions.end_of(&key)?;
            Some(WorkerEnd {
                worker: *worker,
                life: *life,
                status: end.status,
                last_words: end.last_words,
            })
        })
        .collect()
}

/// Returns the workers whose TaskManager is lost.
fn unreachable_workers(state: &ClusterState, workers: &[WorkerSite]) -> Vec<u32> {
    let is_lost = |id| state.taskmanagers.get(id).is_some_and(|known| known.lost.is_some());
    (0..)
        .zip(workers)
        .filter_map(|(worker, site)| is_lost(&site.taskmanager).then_some(worker))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeats_of_one_interval_wait_for_its_end() {
        let start = next_group(Instant::now());
        let after = |ms| next_group(start + Duration::from_millis(ms)) - start;
        assert_eq!([1, 19, 21].map(after), [1, 1, 2].map(|groups| groups * GROUP_INTERVAL));
    }
}
