//! The routes that hand a job over to another program, and show the progress of a handover.

use super::handovers::{find_obstacle, prepare};
use super::orders::{Orders, check_id, find};
use super::routes::check_environment;
use super::scripts::check_script;
use super::start::is_same_submission;
use crate::jobmanager::http::{Answer, Entry, Failure, Permission, routes};
use crate::jobmanager::state::{Cluster, ProgramStore};
use crate::registry::arguments::allowing_non_restored_state;
use actix_web::HttpResponse;
use actix_web::web::{Data, Json, Path, Query, ReqData};
use serde::Deserialize;
use tidegate_actors::cluster_client::{HandoverStatus, UpgradeRequest};

const PATH: &str = "/tidegate/v1/jobs/{job}/handovers/{handover}";

pub(crate) const ROUTES: &[Entry] = routes! {
    /// Hands a job over to a stored program; a repeated request with the same id has no second effect.
    POST(Start) PATH => upgrade, idempotent(), takes::<UpgradeRequest>();
    /// Returns the step or the result of a rescale or upgrade; null if it is unknown.
    GET(Read) PATH => status, answers::<Option<HandoverStatus>>();
};

async fn status(path: Path<(String, String)>, cluster: Data<Cluster>) -> Answer {
    let (_, record) = find(&cluster, &path.0)?;
    Ok(HttpResponse::Ok().json(record.handovers.status(&path.1)))
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct UpgradeOptions {
    allow_non_restored_state: bool,
}

async fn upgrade(
    path: Path<(String, String)>,
    query: Query<UpgradeOptions>,
    request: Json<UpgradeRequest>,
    caller: ReqData<Permission>,
    cluster: Data<Cluster>,
    orders: Data<Orders>,
    programs: Data<ProgramStore>,
) -> Answer {
    let (job, handover) = path.into_inner();
    let UpgradeRequest { spec, options } = request.into_inner();
    check_id("handover id", &handover)?;
    let (id, record) = find(&cluster, &job)?;
    // A repeated request finds the handover that it has started.
    if record.handovers.status(&handover).is_some() {
        return Ok(HttpResponse::Ok().finish());
    }

    let refuse = |reason: &str| Failure::Invalid(format!("could not upgrade job {id}: {reason}"));
    // A request without a program is a rollback.
    let is_rollback = spec.is_none();
    let mut spec = spec
        .or_else(|| record.handovers.previous.as_deref().cloned())
        .ok_or_else(|| refuse("it has had no upgrade that could be rolled back"))?;
    check_environment(&spec)?;
    if query.allow_non_restored_state {
        spec.arguments = allowing_non_restored_state(&spec.arguments);
    }
    if !is_rollback {
        check_script(&cluster, &programs, *caller, &spec).await?;
    }

    let keeps_region = spec.region().is_none() || spec.region() == record.spec.region();
    if is_same_submission(&spec, &record.spec) && keeps_region {
        // The job may have been resumed or rescaled since.
        spec = record.spec.clone();
    }
    let changes = spec != record.spec || options.check;
    if changes && let Some(reason) = find_obstacle(&orders, &id, &record, &spec, options).await? {
        return Err(refuse(&reason));
    }

    prepare(&cluster, &id, &record, handover, spec, options).await?;
    Ok(HttpResponse::Ok().finish())
}
