//! The routes that hand a job over to another program, and show the progress of a handover.

use super::handovers::{find_obstacle, prepare};
use super::logs::Logs;
use super::orders::{Orders, check_id, find};
use super::scripts::check_script;
use super::specs::{check_environment, complete};
use super::start::is_same_submission;
use crate::jobmanager::http::{Answer, Entry, Failure, Permission, routes};
use crate::jobmanager::state::{Cluster, ProgramStore};
use crate::registry::arguments::allowing_non_restored_state;
use actix_web::HttpResponse;
use actix_web::web::{Data, Json, Path, Query, ReqData};
use schemars::JsonSchema;
use serde::Deserialize;
use tidegate_actors::cluster_client::{HandoverOptions, HandoverStatus, JobSpec, UpgradeRequest};

const PATH: &str = "/tidegate/v1/jobs/{job}/handovers/{handover}";

const REGIONS: &str = "execution.checkpointing.regions";

pub(crate) const ROUTES: &[Entry] = routes! {
    /// Hands a job over to a stored program; a repeated request with the same id has no second effect.
    POST(Start) PATH => upgrade, idempotent(), takes::<UpgradeRequest>(), asks::<UpgradeOptions>(), creates("handover");
    /// Returns the step or the result of a rescale or upgrade; null if it is unknown.
    GET(Read) PATH => status, answers::<Option<HandoverStatus>>();
};

async fn status(path: Path<(String, String)>, cluster: Data<Cluster>) -> Answer {
    let (_, record) = find(&cluster, &path.0)?;
    Ok(HttpResponse::Ok().json(record.handovers.status(&path.1)))
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, rename_all = "kebab-case")]
struct UpgradeOptions {
    /// Drops the state of operators that the new program doesn't have.
    allow_non_restored_state: bool,
}

async fn upgrade(
    path: Path<(String, String)>,
    query: Query<UpgradeOptions>,
    request: Json<UpgradeRequest>,
    caller: ReqData<Permission>,
    logs: Data<Logs>,
    orders: Data<Orders>,
    programs: Data<ProgramStore>,
) -> Answer {
    let cluster = &orders.cluster;
    let (job, handover) = path.into_inner();
    let UpgradeRequest { spec, options } = request.into_inner();
    check_id("handover id", &handover)?;
    let (id, record) = find(cluster, &job)?;
    // A repeated request finds the handover that it has started.
    if record.handovers.status(&handover).is_some() {
        return Ok(HttpResponse::Ok().finish());
    }

    // A request without a program is a rollback.
    let is_rollback = spec.is_none();
    let mut spec = spec
        .or_else(|| record.handovers.previous.as_deref().cloned())
        .ok_or_else(|| refused(&id, "it has had no upgrade that could be rolled back"))?;
    check_environment(&spec)?;
    if query.allow_non_restored_state {
        spec.arguments = allowing_non_restored_state(&spec.arguments);
    }
    if !is_rollback {
        complete(&mut spec, Some(&record.spec), *caller, cluster, &programs, &logs).await?;
        check_script(cluster, &programs, *caller, &spec).await?;
    }

    start_upgrade(&orders, &id, handover, spec, options).await?;
    Ok(HttpResponse::Ok().finish())
}

/// Starts the handover of a job to a program that its caller may run.
pub(super) async fn start_upgrade(
    orders: &Orders,
    job: &str,
    handover: String,
    mut spec: JobSpec,
    options: HandoverOptions,
) -> Result<(), Failure> {
    // The job may have changed while its new program was planned.
    let (id, record) = find(&orders.cluster, job)?;
    if record.handovers.status(&handover).is_some() {
        return Ok(());
    }

    let keeps_region = spec.region().is_none() || spec.region() == record.spec.region();
    if is_same_submission(&spec, &record.spec) && keeps_region {
        // The job may have been resumed or rescaled since.
        spec = record.spec.clone();
    }
    // A new program brings the settings of its own submission, which may come from another shell.
    let is_rollback = record.handovers.previous.as_deref() == Some(&spec);
    let drops_protection = record.placement.protection.is_some()
        && names_regions(&record.spec)
        && !names_regions(&spec);
    if drops_protection && !is_rollback {
        let reason =
            format!("it keeps its checkpoints in 2 regions; set {REGIONS} to 2 again, or to 1");
        return Err(refused(&id, &reason));
    }

    let changes = spec != record.spec || options.check;
    if changes && let Some(reason) = find_obstacle(orders, &id, &record, &spec, options).await? {
        return Err(refused(&id, &reason));
    }

    prepare(&orders.cluster, &id, &record, handover, spec, options).await
}

fn names_regions(spec: &JobSpec) -> bool {
    spec.settings().contains_key(REGIONS)
}

fn refused(job: &str, reason: &str) -> Failure {
    Failure::Invalid(format!("could not upgrade job {job}: {reason}"))
}
