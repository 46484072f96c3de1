//! Orders to jobs. Long operations return an id, with which clients request the outcome.

use super::query::Options;
use super::view::{JobView, job_state, record, view};
use super::{Answer, FlinkError, body, local_path, ok};
use crate::jobmanager::http::{Caller, Entry, routes};
use crate::jobmanager::jobs::masters::plan_vertices;
use crate::jobmanager::jobs::orders::{Orders, check_id, give_order};
use crate::jobmanager::jobs::rescale::{Rescale, Rescaler, rescale};
use crate::jobmanager::state::Cluster;
use crate::registry::OrderRecord;
use actix_web::http::Method;
use actix_web::web::{Bytes, Data, Json, Path, ReqData};
use actix_web::{HttpRequest, HttpResponse};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tidegate_actors::cluster_client::OrderAction;
use tidegate_actors::flink_metrics::flink_vertex_id;

pub(super) const ROUTES: &[Entry] = routes! {
    /// Cancels a job.
    PATCH(Change) "/jobs/{id}" => cancel, asks::<Mode>(), accepts();
    /// Cancels a job, for links.
    GET(Change) "/jobs/{id}/yarn-cancel" => cancel_by_link, accepts();
    /// Takes a savepoint.
    POST(Change) "/jobs/{id}/savepoints" => savepoint, takes::<SavepointRequest>(), accepts(), audits(name_savepoint);
    /// Returns the outcome of a savepoint.
    GET(Read) "/jobs/{id}/savepoints/{order}" => savepoint_status;
    /// Ends a job with a savepoint.
    POST(Change) "/jobs/{id}/stop" => stop, takes::<StopRequest>(), accepts();
    /// Takes a checkpoint.
    POST(Change) "/jobs/{id}/checkpoints" => checkpoint, takes::<CheckpointRequest>(), accepts();
    // Statistics of checkpoints have similar paths, but no id of 32 digits.
    /// Returns the outcome of a checkpoint.
    GET(Read) "/jobs/{id}/checkpoints/{order:[0-9a-fA-F]{32}}" => checkpoint_status;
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

async fn cancel(
    id: Path<String>,
    Options(mode): Options<Mode>,
    caller: ReqData<Caller>,
    orders: Data<Orders>,
) -> Answer {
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
            give_order(&orders, &id, None, OrderAction::Cancel, Some(&caller)).await?;
        }
    }
    Ok(HttpResponse::Accepted().json(json!({})))
}

/// Cancels a job for clients that only send GET, such as Flink's dashboard.
async fn cancel_by_link(
    request: HttpRequest,
    id: Path<String>,
    caller: ReqData<Caller>,
    orders: Data<Orders>,
) -> Answer {
    // Programs that check links send HEAD, which must not change anything.
    if request.method() == Method::HEAD {
        record(&orders.cluster, &id)?;
        return ok(json!({}));
    }
    cancel(id, Options(Mode { mode: None }), caller, orders).await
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

async fn begin(
    orders: &Orders,
    id: &str,
    order: Option<String>,
    action: OrderAction,
    caller: &Caller,
) -> Answer {
    record(&orders.cluster, id)?;
    let order = give_order(orders, id, order, action, Some(caller)).await?;
    Ok(HttpResponse::Accepted().json(json!({ "request-id": order })))
}

fn name_savepoint(body: &Value) -> Option<&str> {
    Some(if body["cancel-job"] == true { "stop" } else { "savepoint" })
}

async fn savepoint(
    id: Path<String>,
    bytes: Bytes,
    caller: ReqData<Caller>,
    orders: Data<Orders>,
) -> Answer {
    let request: SavepointRequest = body(&bytes)?;
    let folder = request.folder.map(local_path);
    let action = if request.cancel.unwrap_or(false) {
        OrderAction::Stop { folder, drain: false }
    } else {
        OrderAction::Savepoint { folder }
    };
    begin(&orders, &id, request.order, action, &caller).await
}

async fn stop(
    id: Path<String>,
    bytes: Bytes,
    caller: ReqData<Caller>,
    orders: Data<Orders>,
) -> Answer {
    let request: StopRequest = body(&bytes)?;
    let action = OrderAction::Stop {
        folder: request.folder.map(local_path),
        drain: request.drain.unwrap_or(false),
    };
    begin(&orders, &id, request.order, action, &caller).await
}

async fn checkpoint(
    id: Path<String>,
    bytes: Bytes,
    caller: ReqData<Caller>,
    orders: Data<Orders>,
) -> Answer {
    let request: CheckpointRequest = body(&bytes)?;
    // With another id, the path of the outcome would be that of a statistic.
    if let Some(order) = &request.order {
        check_id("triggerId", order)?;
    }

    let order = request.order.map(|order| order.to_lowercase());
    begin(&orders, &id, order, OrderAction::Checkpoint, &caller).await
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
    caller: ReqData<Caller>,
    rescaler: Data<Rescaler>,
) -> Answer {
    let view = view(&rescaler.masters, &id).await?;
    let mut vertices = BTreeMap::new();
    for (vertex, requirement) in wanted.iter() {
        vertices.insert(view.vertex(vertex)?.id, requirement.parallelism.upper);
    }

    let (plan, _) = plan_vertices(&rescaler.masters, &rescaler.logs, &id).await?;
    rescale(&rescaler, &id, &plan, vertices, Rescale::by(&caller.name)).await?;
    ok(json!({}))
}
