//! Changes the parallelism of a job: by a handover if possible, or else in place, by a restart from a fresh checkpoint.

use super::handovers::{self, Way, check_slots_in_place, find_obstacle};
use super::logs::Logs;
use super::masters::plan_vertices;
use super::orders::{Orders, check_id, find, find_for_request, take_checkpoint, wait_for};
use super::requests::{request_of, request_with_id};
use crate::jobmanager::http::{Answer, Caller, Entry, Failure, routes};
use crate::jobmanager::relay::Masters;
use crate::jobmanager::state::Cluster;
use crate::registry::{Command, HandoverChange, HistoryKind, JobRecord, Refused, Request};
use actix_web::HttpResponse;
use actix_web::web::{Data, Json, Path, Query, ReqData};
use schemars::JsonSchema;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use tidegate_actors::cluster_client::{HandoverOptions, HandoverStatus, JobSpec, Rescaled};
use tidegate_actors::journal::JobStatus;
use tidegate_actors::runner::random_id;
use tidegate_engine::graph::PlanVertex;

pub(crate) const ROUTES: &[Entry] = routes! {
    /// Changes the parallelism of a job. The option in-place=true restarts it; with handover=ID, the answer doesn't wait for the
    /// handover.
    POST(Change) "/tidegate/v1/jobs/{job}/parallelism" => set_parallelism, takes::<u32>(), asks::<RescaleOptions>(), answers::<Option<Rescaled>>();
};

/// All that it takes to rescale a job: its plan comes from its master, or from the log of a process that prints it.
pub(crate) struct Rescaler {
    pub cluster: Arc<Cluster>,
    pub orders: Orders,
    pub masters: Arc<Masters>,
    pub logs: Arc<Logs>,
}

/// The options of a request to rescale a job.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, rename_all = "kebab-case")]
struct RescaleOptions {
    /// `true` if the job restarts even if a handover is possible.
    in_place: bool,
    /// The id of a handover that the client follows itself. Without it, one that fails is followed by a restart.
    handover: Option<String>,
}

/// The choices of whoever rescales a job.
pub(crate) struct Rescale {
    /// It has an id if the client follows the handover itself.
    request: Request,
    in_place: bool,
}

impl Rescale {
    /// Asks for a handover that is followed by a restart if it fails.
    pub fn by(name: &str) -> Self {
        Rescale { request: request_of(HistoryKind::Rescale, name), in_place: false }
    }

    /// Returns `true` if the job has had this request. Fails if it has had another one with its id.
    fn is_repeated(&self, job: &JobRecord) -> Result<bool, Refused> {
        let Some(id) = &self.request.entry.id else { return Ok(false) };
        Ok(job.has_request(&self.request)? || job.handovers.status(id).is_some())
    }
}

async fn set_parallelism(
    job: Path<String>,
    Json(wanted): Json<u32>,
    Query(RescaleOptions { in_place, handover }): Query<RescaleOptions>,
    caller: ReqData<Caller>,
    rescaler: Data<Rescaler>,
) -> Answer {
    let mut rescale = Rescale { in_place, ..Rescale::by(&caller.name) };
    if let Some(handover) = &handover {
        check_id("handover id", handover)?;
        rescale.request =
            request_with_id(HistoryKind::Rescale, &caller, handover, &(wanted, in_place));
    }

    let (id, record) =
        find_for_request(&rescaler.cluster, &job, HistoryKind::Rescale, handover.as_deref())?;
    // A repeated request finds the handover that it has started.
    if rescale.is_repeated(&record)? {
        return Ok(HttpResponse::Ok().json(Rescaled::Handover));
    }

    let rescaled = rescale_job(&rescaler, &id, wanted, rescale).await?;
    // The first version of `tidegate` names no handover, and fails on any other answer than null.
    Ok(HttpResponse::Ok().json(handover.is_some().then_some(rescaled)))
}

/// Changes the parallelism of all vertices that use that of the job.
pub(crate) async fn rescale_job(
    rescaler: &Rescaler,
    id: &str,
    wanted: u32,
    choices: Rescale,
) -> Result<Rescaled, Failure> {
    let (vertices, default) = plan_vertices(&rescaler.masters, &rescaler.logs, id).await?;
    // Vertices that were rescaled before no longer have the parallelism of the job.
    let changed = find(&rescaler.cluster, id)?.1.spec.parallelism;
    let affected: Vec<&PlanVertex> = vertices
        .iter()
        .filter(|vertex| {
            vertex.parallelism == default && !vertex.is_fixed || changed.contains_key(&vertex.id)
        })
        .collect();

    let Some(most) = affected.iter().map(|vertex| vertex.max_parallelism).max() else {
        let reason = "all operators of this job name their own parallelism";
        return Err(Failure::Invalid(reason.to_owned()));
    };
    if wanted > most {
        return Err(Failure::Invalid(format!(
            "the job can have a parallelism of {most} at most, its number of key groups"
        )));
    }

    // Some sources and sinks can only have one subtask.
    let wanted = affected.into_iter().map(|vertex| (vertex.id, wanted.min(vertex.max_parallelism)));
    rescale(rescaler, id, &vertices, wanted.collect(), choices).await
}

/// Changes the parallelism of some vertices, given by number.
pub(crate) async fn rescale(
    rescaler: &Rescaler,
    id: &str,
    vertices: &[PlanVertex],
    wanted: BTreeMap<u32, u32>,
    choices: Rescale,
) -> Result<Rescaled, Failure> {
    let parallelism =
        |vertex: &PlanVertex| wanted.get(&vertex.id).copied().unwrap_or(vertex.parallelism);
    for vertex in vertices {
        if !(1..=vertex.max_parallelism).contains(&parallelism(vertex)) {
            return Err(Failure::Invalid(format!(
                "a parallelism of {} is not in 1..={}, the number of key groups",
                parallelism(vertex),
                vertex.max_parallelism
            )));
        }
    }

    // The same request may have started its handover meanwhile, which this one must not replace.
    let (id, record) = find(&rescaler.cluster, id)?;
    if choices.is_repeated(&record)? {
        return Ok(Rescaled::Handover);
    }
    let record = end_earlier_handover(rescaler, &id, record).await?;
    let present = |vertex: &PlanVertex| {
        *record.spec.parallelism.get(&vertex.id).unwrap_or(&vertex.parallelism)
    };
    if vertices.iter().all(|vertex| parallelism(vertex) == present(vertex)) {
        // A late repetition must not undo a later rescale.
        if choices.request.entry.id.is_some() {
            let request =
                choices.request.with_result(Ok("the job has this parallelism already".to_owned()));
            rescaler.cluster.carry_out(vec![id], request, Command::Nothing).await?;
        }
        return Ok(Rescaled::Unchanged);
    }

    let mut spec = record.spec.clone();
    spec.parallelism.extend(&wanted);
    spec.slots = vertices.iter().map(parallelism).max().unwrap_or(1);
    spec.subtasks = vertices.iter().map(parallelism).sum();

    let request =
        choices.request.with_detail(format!("from {} to {}", record.spec.slots, spec.slots));
    let reason = if choices.in_place {
        "this was requested".to_owned()
    } else {
        match hand_over(rescaler, &id, &record, &spec, request.clone()).await? {
            HandoverOutcome::Started | HandoverOutcome::Switched => return Ok(Rescaled::Handover),
            HandoverOutcome::NotPossible(reason) => reason,
        }
    };
    let request = request.with_result(Ok(format!("the job restarts in place: {reason}")));
    restart_with(rescaler, &id, spec, request).await?;
    Ok(Rescaled::InPlace(reason))
}

/// Ends the handover in progress: aborts another rescale, and completes one that has switched. An upgrade must end first.
async fn end_earlier_handover(
    rescaler: &Rescaler,
    id: &str,
    record: JobRecord,
) -> Result<JobRecord, Failure> {
    let cluster = &rescaler.cluster;
    match &record.handovers.current {
        None => return Ok(record),
        Some(other) if !other.spec.has_program_of(&record.spec) => {
            return Err(Refused::HandingOver.into());
        }
        Some(_) if record.handovers.can_go_back() => take_checkpoint(&rescaler.orders, id).await?,
        Some(other) => {
            let reason = "another request has replaced this one".to_owned();
            handovers::change(cluster, id, HandoverChange::Abort(other.run, reason)).await?;
        }
    }
    Ok(find(cluster, id)?.1)
}

/// The outcome of an attempt to rescale a job by a handover.
enum HandoverOutcome {
    /// The handover has started, and the client follows it by its id.
    Started,
    /// The job has switched to the next run, or a later request has replaced the handover.
    Switched,
    /// The handover could not start, or has failed, for this reason. The job has to restart instead.
    NotPossible(String),
}

/// Hands a job over to `spec`. Without an id from the client, waits for the switch.
async fn hand_over(
    rescaler: &Rescaler,
    job: &str,
    record: &JobRecord,
    spec: &JobSpec,
    mut request: Request,
) -> Result<HandoverOutcome, Failure> {
    let Rescaler { cluster, orders, .. } = rescaler;
    // A rescale keeps the program, so it needs no trial.
    let options = HandoverOptions { trial: Some(false), ..HandoverOptions::default() };
    if let Some(obstacle) = find_obstacle(orders, job, record, spec, options).await? {
        return Ok(HandoverOutcome::NotPossible(obstacle));
    }

    let client_follows = request.entry.id.is_some();
    let id = request.entry.id.get_or_insert_with(random_id).clone();
    handovers::prepare(cluster, job, record, request, spec.clone(), options, Way::Beside).await?;
    if client_follows {
        return Ok(HandoverOutcome::Started);
    }

    wait_for(cluster, job, |record| match record.handovers.status(&id) {
        Some(HandoverStatus::Running(_)) if !record.handovers.can_go_back() => None,
        // A handover that a later request has replaced fails, too, but must not cause a restart.
        Some(HandoverStatus::Failed(reason)) if record.handovers.current.is_none() => {
            Some(HandoverOutcome::NotPossible(reason))
        }
        _ => Some(HandoverOutcome::Switched),
    })
    .await
}

/// Restarts a job with the parallelism of `spec`.
async fn restart_with(
    rescaler: &Rescaler,
    id: &str,
    spec: JobSpec,
    request: Request,
) -> Result<(), Failure> {
    let Rescaler { cluster, orders, .. } = rescaler;
    let (id, record) = find(cluster, id)?;
    let slots = spec.slots;
    check_slots_in_place(orders, &id, &record, slots).await?;

    // A waiting job resumes from its newest checkpoint. It may wait for slots, and a lower parallelism lets it run.
    let waits = record.status != JobStatus::Running;
    if !waits || !record.spec.checkpoints && record.earlier_attempts + record.attempt > 0 {
        take_checkpoint(&rescaler.orders, &id).await?;
    }

    tracing::debug!(job = id, run = record.run, slots, "rescaling a job");
    cluster.carry_out(vec![id.clone()], request, Command::rescale(&id, record.run, &spec)).await
}

/// Starts another run of a job from a fresh checkpoint. The scheduler places it anew.
pub(crate) async fn restart_elsewhere(rescaler: &Rescaler, id: &str) -> Result<(), Failure> {
    let cluster = &rescaler.cluster;
    take_checkpoint(&rescaler.orders, id).await?;
    let (id, record) = find(cluster, id)?;

    let moved = Ok("the job leaves a TaskManager that stops".to_owned());
    let request = request_of(HistoryKind::Move, "").with_result(moved);
    cluster
        .carry_out(vec![id.clone()], request, Command::rescale(&id, record.run, &record.spec))
        .await
}
