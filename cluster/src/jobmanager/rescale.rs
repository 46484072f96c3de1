//! Changes the parallelism of a job: it takes a checkpoint, and resumes from there with other subtasks.

use super::failure::{Answer, Failure};
use super::manager::Manager;
use super::masters::plan_vertices;
use super::orders::{find, give_order};
use super::permission::Permission::Change;
use super::route::{Entry, post};
use super::scheduler::has_live_master;
use super::taskmanagers::taskmanager_statuses;
use crate::registry::{Command, Registry, WorkerSite};
use actix_web::HttpResponse;
use actix_web::web::{Data, Json, Path};
use std::collections::BTreeMap;
use tidegate_actors::jobmanager::OrderAction;
use tidegate_actors::journal::JobStatus;
use tidegate_engine::graph::PlanVertex;

pub(super) const ROUTES: &[Entry] = &[post(
    Change,
    "/tidegate/v1/jobs/{job}/parallelism",
    "Changes the parallelism of a job",
    |r| r.to(set_parallelism),
)
.takes::<u32>()];

/// Changes the parallelism of all vertices that use that of the job.
async fn set_parallelism(job: Path<String>, wanted: Json<u32>, manager: Data<Manager>) -> Answer {
    let (id, record) = find(&manager, &job)?;
    let (vertices, default) = plan_vertices(&manager, &id).await?;
    // Vertices that were rescaled before no longer have the parallelism of the job.
    let changed = &record.spec.parallelism;
    let same = vertices
        .iter()
        .filter(|vertex| vertex.parallelism == default || changed.contains_key(&vertex.id));
    let same: Vec<&PlanVertex> = same.collect();
    let Some(most) = same.iter().map(|vertex| vertex.max_parallelism).max() else {
        let reason = "all operators of this job name their own parallelism";
        return Err(Failure::Invalid(reason.to_owned()));
    };
    if *wanted > most {
        return Err(Failure::Invalid(format!(
            "the job can have a parallelism of {most} at most, its number of key groups"
        )));
    }
    // Some sources and sinks can only have one subtask.
    let same = same.into_iter();
    let wanted = same.map(|vertex| (vertex.id, (*wanted).min(vertex.max_parallelism)));
    let wanted: BTreeMap<u32, u32> = wanted.collect();
    rescale(&manager, &id, &vertices, wanted).await?;
    Ok(HttpResponse::Ok().finish())
}

/// Changes the parallelism of some vertices, given by number.
pub(super) async fn rescale(
    manager: &Manager,
    id: &str,
    vertices: &[PlanVertex],
    wanted: BTreeMap<u32, u32>,
) -> Result<(), Failure> {
    let (id, record) = find(manager, id)?;
    let parallelism = |vertex: &PlanVertex| {
        wanted
            .get(&vertex.id)
            .copied()
            .unwrap_or(vertex.parallelism)
    };
    for vertex in vertices {
        if !(1..=vertex.max_parallelism).contains(&parallelism(vertex)) {
            return Err(Failure::Invalid(format!(
                "a parallelism of {} is not in 1..={}, the number of key groups",
                parallelism(vertex),
                vertex.max_parallelism
            )));
        }
    }
    if vertices
        .iter()
        .all(|vertex| parallelism(vertex) == vertex.parallelism)
    {
        return Ok(());
    }
    let slots = vertices.iter().map(parallelism).max().unwrap_or(1);
    let mut taskmanagers = taskmanager_statuses(manager);
    if let Some(settings) = &manager.settings.regions {
        let region = |registry: &Registry| settings.of_job(registry, &record).to_owned();
        let region = manager.replica.read(region);
        taskmanagers.retain(|one| settings.of_taskmanager(&one.region) == region);
    }
    let free: u32 = taskmanagers.iter().map(|one| one.free).sum();
    // The job returns its current slots before it resumes.
    let is_alive = |site: &&WorkerSite| taskmanagers.iter().any(|one| one.id == site.taskmanager);
    let held: u32 = if has_live_master(&manager.sessions, &id, &record) {
        let sites = record.workers.iter().filter(is_alive);
        sites.map(|site| site.slots).sum()
    } else {
        0
    };
    if slots > free + held {
        return Err(Failure::Invalid(format!(
            "the job would need {slots} slots, and {} are free or its own; start another TaskManager first",
            free + held
        )));
    }
    // A waiting job resumes from its newest checkpoint. It may wait for slots, and a lower parallelism lets it run.
    let waits = record.status != JobStatus::Running;
    if !waits || !record.spec.checkpoints && record.earlier_attempts + record.attempt > 0 {
        take_checkpoint(manager, &id).await?;
    }
    let mut parallelisms = record.spec.parallelism.clone();
    parallelisms.extend(wanted.iter().map(|(vertex, count)| (*vertex, *count)));
    tracing::debug!(job = id, run = record.run, slots, "rescaling a job");
    let command = Command::Rescale {
        job: id,
        run: record.run,
        parallelism: parallelisms,
        slots,
        subtasks: vertices.iter().map(parallelism).sum(),
    };
    manager.change(command).await?;
    Ok(())
}

/// Starts another run of a job from a fresh checkpoint. The scheduler places it anew.
pub(super) async fn restart_elsewhere(manager: &Manager, id: &str) -> Result<(), Failure> {
    take_checkpoint(manager, id).await?;
    let (id, record) = find(manager, id)?;
    let command = Command::Rescale {
        job: id,
        run: record.run,
        parallelism: record.spec.parallelism,
        slots: record.spec.slots,
        subtasks: record.spec.subtasks,
    };
    manager.change(command).await
}

/// Takes a checkpoint, so that no work is repeated after the restart.
async fn take_checkpoint(manager: &Manager, id: &str) -> Result<(), Failure> {
    let order = give_order(manager, id, None, OrderAction::Checkpoint).await?;
    let mut changes = manager.replica.changes();
    let taken = loop {
        changes.borrow_and_update();
        let (_, now) = find(manager, id)?;
        let answer = now.orders.iter().find(|known| known.order.id == order);
        match answer.and_then(|known| known.answer.clone()) {
            Some(taken) => break taken,
            None if now.end.is_some() => break Err("the job has ended".to_owned()),
            None if changes.changed().await.is_err() => {
                break Err("this JobManager is stopping".to_owned());
            }
            None => {}
        }
    };
    let refused = |reason| {
        Failure::Invalid(format!(
            "the job can't be restarted without a checkpoint: {reason}"
        ))
    };
    taken.map(drop).map_err(refused)
}
