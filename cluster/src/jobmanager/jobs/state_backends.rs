//! Lists the state backends of all TaskManagers.

use super::masters::query_master;
use crate::jobmanager::http::{Entry, routes};
use crate::jobmanager::relay::{MasterAddress, Masters};
use crate::registry::WorkerSite;
use actix_web::HttpResponse;
use actix_web::web::Data;
use futures_util::future::join_all;
use schemars::JsonSchema;
use serde::Serialize;
use std::time::Duration;
use tidegate_actors::http::BackendFigures;

/// The longest wait for the answer of a master.
const TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) const ROUTES: &[Entry] = routes! {
    /// Lists the state backends of all TaskManagers, with their jobs, kinds and sizes, and the figures of RocksDB.
    GET(Read) "/tidegate/v1/state-backends" => list, answers::<Vec<WorkerBackend>>();
};

/// The state backend of one worker of a job.
#[derive(Serialize, JsonSchema)]
struct WorkerBackend {
    /// The id of its TaskManager.
    taskmanager: String,
    /// The id of its job.
    job: String,
    /// The name of that job.
    job_name: String,
    /// The worker's number in the job.
    worker: u32,
    /// Its kind and its size; `null` while the job's master doesn't answer, or if its program is from before version 0.2.
    state: Option<BackendFigures>,
}

/// A job that has workers.
struct PlacedJob {
    id: String,
    name: String,
    workers: Vec<WorkerSite>,
    master: Option<MasterAddress>,
}

async fn list(masters: Data<Masters>) -> HttpResponse {
    let jobs: Vec<_> = masters.cluster.replica.read(|state| {
        let jobs = state.open_jobs().map(|(id, job)| PlacedJob {
            id: id.clone(),
            name: job.spec.name.clone(),
            workers: job.workers.clone(),
            master: MasterAddress::of(state, id),
        });
        jobs.collect()
    });

    let of_jobs = join_all(jobs.iter().map(|job| backends_of(&masters, job))).await;
    let mut backends: Vec<_> = of_jobs.into_iter().flatten().collect();
    backends.sort_by(|one, other| one.taskmanager.cmp(&other.taskmanager));
    HttpResponse::Ok().json(backends)
}

async fn backends_of(masters: &Masters, job: &PlacedJob) -> Vec<WorkerBackend> {
    let text = match &job.master {
        Some(master) => query_master(masters, master, "/state-backends", TIMEOUT).await,
        None => String::new(),
    };
    let mut figures =
        serde_json::from_str::<Vec<BackendFigures>>(&text).unwrap_or_default().into_iter();

    let backends = (0..).zip(&job.workers).map(|(worker, site)| WorkerBackend {
        taskmanager: site.taskmanager.clone(),
        job: job.id.clone(),
        job_name: job.name.clone(),
        worker,
        state: figures.next(),
    });
    backends.collect()
}
