//! The reports of the cluster's processes. Each reports its actual state, and the answer has the desired one.

use super::http::certificates::may_come_from;
use super::http::failure::{Answer, Failure};
use super::http::permission::Permission::{self, Internal};
use super::http::route::{Entry, post};
use super::jobs::handovers;
use super::members::peers;
use super::pool::draining::must_exit;
use super::regions::copies;
use super::scheduler::{log_decision, orders_for};
use super::state::manager::JobManager;
use super::state::process_key::{master_key, worker_key};
use crate::raft::WireMessage;
use crate::registry::{ClusterState, Command, Handover, JobRecord, Refused, WorkerSite};
use actix_web::web::{Bytes, Data, Json, Path};
use actix_web::{HttpRequest, HttpResponse};
use tidegate_actors::cluster_client::{
    CheckpointNotice, MasterOrders, MasterReport, OrderAction, ScalingOrder, TaskManagerOrders,
    TaskManagerReport,
};
use tidegate_actors::ledger::Recording;
use tidegate_actors::remote::WorkerEnd;
use tidegate_engine::checkpoint::{CheckpointId, codec};
use tidegate_engine::clock::Clock;

pub(super) const ROUTES: &[Entry] = &[
    post(
        Permission::JobManager,
        peers::PATH,
        "Receives Raft messages, which replicate the record",
        |r| r.to(raft),
    )
    .local(),
    post(
        Internal,
        "/tidegate/v1/internal/masters/{job}",
        "Receives the report of a job's master",
        |r| r.to(master),
    ),
    post(
        Internal,
        "/tidegate/v1/internal/masters/{job}/checkpoints",
        "Records a complete checkpoint",
        |r| r.to(checkpoint),
    ),
    post(
        Internal,
        "/tidegate/v1/internal/taskmanagers/{id}",
        "Receives the report of a TaskManager",
        |r| r.to(taskmanager),
    ),
];

fn now() -> i64 {
    Clock::System.now().0
}

/// Receives Raft messages of another JobManager.
async fn raft(request: HttpRequest, body: Bytes, manager: Data<JobManager>) -> Answer {
    let messages: Vec<WireMessage> = codec::decode(&body)
        .map_err(|error| Failure::Invalid(format!("could not decode Raft messages: {error}")))?;

    let version =
        request.headers().get(peers::VERSION).and_then(|value| value.to_str().ok()?.parse().ok());
    if let (Some(version), Some(first)) = (version, messages.first()) {
        manager.versions.lock().insert(first.from, version);
    }

    for message in messages {
        // A removed member receives no more Raft log entries, so this answer tells it. Until the group has removed it, its
        // vote may still be needed for that.
        let has_left = manager.replica.read(|state| state.has_left(message.from));
        if has_left && !manager.replica.group().contains(message.from) {
            tracing::debug!(member = message.from, "rejected messages of a removed member");
            return Ok(HttpResponse::Gone().finish());
        }

        let sender = manager.url(message.from);
        if sender.is_some_and(|url| !may_come_from(&manager.settings, &request, &url)) {
            return Ok(
                HttpResponse::Forbidden().body("the certificate is that of another member\n")
            );
        }

        if manager.settings.regions.is_some() {
            let is_leader = manager.replica.leadership().leader == message.from;
            manager.regions.note_message(message.from, is_leader);
        }
        manager.replica.receive(message);
    }
    Ok(HttpResponse::Ok().finish())
}

/// Records a TaskManager's report, and answers with the processes that it should run.
async fn taskmanager(
    id: Path<String>,
    report: Json<TaskManagerReport>,
    manager: Data<JobManager>,
) -> HttpResponse {
    let report = report.into_inner();
    // Read the term first: an outdated cluster state must not be sent with the term of a newer leader.
    let leadership = manager.replica.leadership();
    if !leadership.leads {
        return HttpResponse::ServiceUnavailable().body("another JobManager leads now\n");
    }

    let regions = manager.settings.regions.as_ref();
    let region = regions.map(|settings| settings.of_taskmanager(&report.region));
    let token = manager.settings.token.as_str();
    let (urls, mut processes) = manager.replica.read(|state| {
        let urls = manager.urls_for(state, region.unwrap_or_default());
        let processes = orders_for(&id, region, &report, state, &urls, token);
        (urls, processes)
    });
    let (copies, programs) = region
        .map(|region| copies::exchange(&manager, &id, region, &report.copies))
        .unwrap_or_default();
    processes.extend(manager.sessions.errands_of(&id));

    let exit = must_exit(&manager, &id, &report);
    let logs = manager.sessions.report(&id, report);
    HttpResponse::Ok().json(TaskManagerOrders {
        term: leadership.term,
        processes,
        logs,
        jobmanagers: urls,
        exit,
        copies,
        programs,
    })
}

/// Records a checkpoint as complete, or answers why it doesn't count.
async fn checkpoint(
    job: Path<String>,
    notice: Json<CheckpointNotice>,
    manager: Data<JobManager>,
) -> Answer {
    let job = job.into_inner();
    let CheckpointNotice { checkpoint, traits } = notice.into_inner();
    let id = checkpoint.id;
    let run = checkpoint.run;

    copies::describe_job(&manager, &job, run, traits).await?;
    if copies::stays_held(&manager, &job, id).await {
        let reason = "the job is about to move, and its checkpoints wait\n";
        return Ok(HttpResponse::ServiceUnavailable().body(reason));
    }

    let complete = Command::Complete { job: job.clone(), checkpoint };
    let recording = match manager.replica.propose(complete).await? {
        Ok(()) => {
            tracing::debug!(job, run, checkpoint = id, "recorded a complete checkpoint");
            manager.view_regions(|view, lead| lead.copies.note_completion(&job, id, view.now));
            Recording::Recorded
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
    manager: Data<JobManager>,
) -> Answer {
    let job = job.into_inner();
    let mut report = report.into_inner();
    let run = report.run;
    let known = manager.replica.read(|state| state.jobs.get(&job).cloned());

    if let Some(record) = &known
        && let Some(handover) = waiting_handover(record, run)
    {
        handovers::hear_next_master(&manager, &job, record, handover, &mut report).await?;
        return Ok(orders_for_master(&manager, &job, &report));
    }

    let Some(record) = known.filter(|record| record.run == run) else {
        // A leader that was replaced unnoticed does not know the latest run, and must not end it.
        manager.replica.confirm().await?;
        tracing::debug!(job, run, "rejected the report of a master whose run was replaced");
        return Ok(orders_for_master(&manager, &job, &report));
    };
    // The master repeats its last report until it hears that the job has ended.
    if record.end.is_some() {
        return Ok(orders_for_master(&manager, &job, &report));
    }

    manager.sessions.record_heartbeat(
        master_key(&job, run),
        report.problem.take(),
        report.support.take(),
        report.load.take(),
    );
    if let Some(pace) = report.pace.take() {
        manager.timelines.add(&job, &record, report.attempt, pace);
    }
    let region = &record.placement.region;
    if !region.is_empty() {
        manager.regions.note_report(region);
    }

    if let Some(end) = report.end.take() {
        let command = Command::End { job: job.clone(), run, end: Box::new(end), at: now() };
        log_decision(&command);
        manager.change(command).await?;
    } else {
        record_news(&manager, &job, &record, &report).await?;
        copies::note_arrival(&manager, &record, &report);
        if let Some(handover) = &record.handovers.current {
            handovers::record_step(&manager, &job, handover, report.handover.take()).await?;
        }
    }
    Ok(orders_for_master(&manager, &job, &report))
}

/// Returns the handover in which this run waits for the switch.
fn waiting_handover(record: &JobRecord, run: u64) -> Option<&Handover> {
    record.handovers.current.as_deref().filter(|handover| handover.run == run && record.run != run)
}

/// Answers with the desired state of the run that has sent this report.
fn orders_for_master(manager: &JobManager, job: &str, report: &MasterReport) -> HttpResponse {
    let orders = manager.replica.read(|state| {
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
            ends: worker_ends(manager, job, report),
            unreachable: unreachable_workers(state, workers),
            jobmanagers: manager.urls_for(state, &record.placement.region),
            held: copies::shared_checkpoints(record),
            handover: record.handovers.current.as_deref().map(Handover::order),
            scaling: Some(ScalingOrder {
                window_ms: manager.settings.autoscaler.window.as_millis() as u64,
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
    manager: &JobManager,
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
        at: now(),
    };
    manager.change(command).await
}

/// Returns the ends of a master's workers, as far as their TaskManagers have reported them.
fn worker_ends(manager: &JobManager, job: &str, report: &MasterReport) -> Vec<WorkerEnd> {
    report
        .call
        .iter()
        .flat_map(|call| &call.lives)
        .filter_map(|(worker, life)| {
            let key = worker_key(job, report.run, *worker, *life);
            let end = manager.sessions.end_of(&key)?;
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
