//! Orders to jobs. Long operations return an id, with which clients request the outcome.

use super::query::Options;
use super::view::{JobView, job_state, record, view};
use super::{Answer, FlinkError, body, local_path, ok};
use crate::jobmanager::http::{Entry, routes};
use crate::jobmanager::jobs::masters::plan_vertices;
use crate::jobmanager::jobs::orders::{Orders, check_id, give_order};
use crate::jobmanager::jobs::rescale::{RescaleOptions, Rescaler, rescale};
use crate::jobmanager::state::Cluster;
use crate::registry::OrderRecord;
use actix_web::http::Method;
use actix_web::web::{Bytes, Data, Json, Path};
use actix_web::{HttpRequest, HttpResponse, web};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, VecDeque};
use std::path::Path as FilePath;
use tidegate_actors::checkpoint_storage::{is_checkpoint, of_checkpoint};
use tidegate_actors::cluster_client::OrderAction;
use tidegate_actors::flink_metrics::flink_vertex_id;
use tidegate_actors::runner::random_id;
use tidegate_engine::checkpoint::storage::read_metadata;
use tidegate_engine::checkpoint::{BarrierKind, retention};
use tidegate_engine::sync::Mutex;

pub(super) const ROUTES: &[Entry] = routes! {
    /// Cancels a job.
    PATCH(Change) "/jobs/{id}" => cancel, asks::<Mode>(), accepts();
    /// Cancels a job, for links.
    GET(Change) "/jobs/{id}/yarn-cancel" => cancel_by_link, accepts();
    /// Takes a savepoint.
    POST(Change) "/jobs/{id}/savepoints" => savepoint, takes::<SavepointRequest>(), accepts();
    /// Returns the outcome of a savepoint.
    GET(Read) "/jobs/{id}/savepoints/{order}" => savepoint_status;
    /// Ends a job with a savepoint.
    POST(Change) "/jobs/{id}/stop" => stop, takes::<StopRequest>(), accepts();
    /// Takes a checkpoint.
    POST(Change) "/jobs/{id}/checkpoints" => checkpoint, takes::<CheckpointRequest>(), accepts();
    // Statistics of checkpoints have similar paths, but no id of 32 digits.
    /// Returns the outcome of a checkpoint.
    GET(Read) "/jobs/{id}/checkpoints/{order:[0-9a-fA-F]{32}}" => checkpoint_status;
    /// Deletes a savepoint.
    POST(Change) "/savepoint-disposal" => dispose, takes::<Disposal>();
    /// Returns the outcome of a deletion.
    GET(Read) "/savepoint-disposal/{order}" => disposal_status;
    /// Returns the parallelism of all vertices.
    GET(Read) "/jobs/{id}/resource-requirements" => requirements;
    /// Gives vertices another parallelism.
    PUT(Change) "/jobs/{id}/resource-requirements" => require, takes::<BTreeMap<String, Requirement>>();
};

#[derive(Deserialize, JsonSchema)]
struct Mode {
    /// Only `cancel`.
    mode: Option<String>,
}

async fn cancel(id: Path<String>, Options(mode): Options<Mode>, orders: Data<Orders>) -> Answer {
    match mode.mode.as_deref() {
        None | Some("cancel" | "CANCEL") => {}
        Some(other) => {
            let text = format!("The mode '{other}' is not supported; use 'cancel'.");
            return Err(FlinkError::bad(text));
        }
    }

    let job = record(&orders.cluster, &id).map_err(|error| match error.status.as_u16() {
        404 => FlinkError::missing("Job could not be found."),
        _ => error,
    })?;
    match job_state(&job) {
        "CANCELED" => {}
        state if job.end.is_some() => {
            let reason = "The job can't be cancelled any more: its state is";
            return Err(FlinkError::conflict(format!("{reason} {state}.")));
        }
        _ => {
            give_order(&orders, &id, None, OrderAction::Cancel).await?;
        }
    }
    Ok(HttpResponse::Accepted().json(json!({})))
}

/// Cancels a job for clients that only send GET, such as Flink's dashboard.
async fn cancel_by_link(request: HttpRequest, id: Path<String>, orders: Data<Orders>) -> Answer {
    // Programs that check links send HEAD, which must not change anything.
    if request.method() == Method::HEAD {
        record(&orders.cluster, &id)?;
        return ok(json!({}));
    }
    cancel(id, Options(Mode { mode: None }), orders).await
}

#[derive(Deserialize, JsonSchema)]
struct SavepointRequest {
    #[serde(rename = "target-directory")]
    folder: Option<String>,
    #[serde(rename = "cancel-job", default)]
    cancel: Option<bool>,
    #[serde(rename = "triggerId", default)]
    order: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
struct StopRequest {
    #[serde(rename = "targetDirectory")]
    folder: Option<String>,
    #[serde(default)]
    drain: Option<bool>,
    #[serde(rename = "triggerId", default)]
    order: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
struct CheckpointRequest {
    #[serde(rename = "triggerId", default)]
    order: Option<String>,
}

async fn begin(orders: &Orders, id: &str, order: Option<String>, action: OrderAction) -> Answer {
    record(&orders.cluster, id)?;
    let order = give_order(orders, id, order, action).await?;
    Ok(HttpResponse::Accepted().json(json!({ "request-id": order })))
}

async fn savepoint(id: Path<String>, bytes: Bytes, orders: Data<Orders>) -> Answer {
    let request: SavepointRequest = body(&bytes)?;
    let folder = request.folder.map(local_path);
    let action = if request.cancel.unwrap_or(false) {
        OrderAction::Stop { folder, drain: false }
    } else {
        OrderAction::Savepoint { folder }
    };
    begin(&orders, &id, request.order, action).await
}

async fn stop(id: Path<String>, bytes: Bytes, orders: Data<Orders>) -> Answer {
    let request: StopRequest = body(&bytes)?;
    let action = OrderAction::Stop {
        folder: request.folder.map(local_path),
        drain: request.drain.unwrap_or(false),
    };
    begin(&orders, &id, request.order, action).await
}

async fn checkpoint(id: Path<String>, bytes: Bytes, orders: Data<Orders>) -> Answer {
    let request: CheckpointRequest = body(&bytes)?;
    // With another id, the path of the outcome would be that of a statistic.
    if let Some(order) = &request.order {
        check_id("triggerId", order)?;
    }

    let order = request.order.map(|order| order.to_lowercase());
    begin(&orders, &id, order, OrderAction::Checkpoint).await
}

/// Returns an order, and `true` if its job has ended.
fn find(cluster: &Cluster, id: &str, order: &str) -> Result<(OrderRecord, bool), FlinkError> {
    let job = record(cluster, id)?;
    let Some(found) = job.orders.iter().find(|known| known.order.id.eq_ignore_ascii_case(order))
    else {
        return Err(FlinkError::missing(format!(
            "There is no savepoint operation with triggerId={order} for job {id}."
        )));
    };
    Ok((found.clone(), job.end.is_some()))
}

/// Returns the outcome of an order. A failure becomes an HTTP error, because in a successful answer Flink's clients expect a
/// serialized Java exception.
fn outcome(order: OrderRecord, has_ended: bool, success: impl FnOnce(String) -> Value) -> Answer {
    let failed = FlinkError::conflict;
    match order.answer {
        Some(Ok(text)) => {
            ok(json!({ "status": { "id": "COMPLETED" }, "operation": success(text) }))
        }
        Some(Err(reason)) => Err(failed(reason)),
        None if has_ended => Err(failed("the job ended before that".to_owned())),
        None => ok(json!({ "status": { "id": "IN_PROGRESS" }, "operation": null })),
    }
}

async fn savepoint_status(ids: Path<(String, String)>, cluster: Data<Cluster>) -> Answer {
    let (order, has_ended) = find(&cluster, &ids.0, &ids.1)?;
    outcome(order, has_ended, |location| {
        let is_path = location.starts_with('/');
        let location = if is_path { format!("file:{location}") } else { location };
        json!({ "location": location })
    })
}

async fn checkpoint_status(ids: Path<(String, String)>, cluster: Data<Cluster>) -> Answer {
    let (order, has_ended) = find(&cluster, &ids.0, &ids.1)?;
    outcome(
        order,
        has_ended,
        |number| json!({ "checkpointId": number.parse::<u64>().unwrap_or(0) }),
    )
}

#[derive(Deserialize, JsonSchema)]
struct Disposal {
    #[serde(rename = "savepoint-path")]
    path: String,
}

/// The number of deletions whose outcome is kept.
const MAX_DISPOSALS: usize = 100;

/// The outcomes of the latest deletions of savepoints, by request.
#[derive(Default)]
pub(in crate::jobmanager) struct Disposals(Mutex<VecDeque<(String, Result<(), String>)>>);

/// Deletes a savepoint, and nothing else.
async fn dispose(bytes: Bytes, disposals: Data<Disposals>) -> Answer {
    let disposal: Disposal = body(&bytes)?;
    let location = local_path(disposal.path);

    let deleted = web::block(move || {
        let (storage, folder) = of_checkpoint(FilePath::new(&location))?;
        // Checkpoints are only deleted by their job, because later ones refer to their files.
        let is_savepoint = is_checkpoint(&*storage, &folder)?
            && read_metadata(&*storage, &folder)?.kind != BarrierKind::Checkpoint;
        if is_savepoint { retention::discard(&*storage, &folder).map(|()| true) } else { Ok(false) }
    });
    let outcome = match deleted.await {
        Ok(Ok(true)) => Ok(()),
        Ok(Ok(false)) => Err("no savepoint found at that path".to_owned()),
        Ok(Err(error)) => Err(error.to_string()),
        Err(error) => Err(error.to_string()),
    };

    let order = random_id();
    let mut outcomes = disposals.0.lock();
    outcomes.push_front((order.clone(), outcome));
    outcomes.truncate(MAX_DISPOSALS);
    ok(json!({ "request-id": order }))
}

async fn disposal_status(order: Path<String>, disposals: Data<Disposals>) -> Answer {
    let found = disposals.0.lock().iter().find(|(known, _)| *known == *order).cloned();
    match found.map(|(_, outcome)| outcome) {
        Some(Ok(())) => ok(json!({ "status": { "id": "COMPLETED" }, "operation": {} })),
        Some(Err(reason)) => Err(FlinkError::bad(reason)),
        None => Err(FlinkError::missing(format!(
            "There is no savepoint disposal operation with triggerId={}.",
            *order
        ))),
    }
}

#[derive(Deserialize, JsonSchema)]
struct Requirement {
    parallelism: Bounds,
}

#[derive(Deserialize, JsonSchema)]
struct Bounds {
    #[serde(rename = "upperBound")]
    upper: u32,
}

async fn requirements(view: JobView) -> Answer {
    let vertices = view.vertices().iter().map(|vertex| {
        let bounds = json!({ "lowerBound": 1, "upperBound": vertex.parallelism });
        (flink_vertex_id(vertex), json!({ "parallelism": bounds }))
    });
    ok(Value::Object(vertices.collect()))
}

/// Changes the parallelism of some vertices.
async fn require(
    id: Path<String>,
    wanted: Json<BTreeMap<String, Requirement>>,
    rescaler: Data<Rescaler>,
) -> Answer {
    let view = view(&rescaler.masters, &id).await?;
    let mut vertices = BTreeMap::new();
    for (vertex, requirement) in wanted.iter() {
        vertices.insert(view.vertex(vertex)?.id, requirement.parallelism.upper);
    }

    let (plan, _) = plan_vertices(&rescaler.masters, &rescaler.logs, &id).await?;
    rescale(&rescaler, &id, &plan, vertices, &RescaleOptions::default()).await?;
    ok(json!({}))
}
