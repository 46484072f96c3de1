//! Deletes savepoints, and removes them from the lists of their jobs.

use super::{Answer, FlinkError, body, local_path, ok};
use crate::jobmanager::http::{Caller, Entry, routes};
use crate::jobmanager::jobs::requests::request_of;
use crate::jobmanager::state::Cluster;
use crate::registry::{ClusterState, Command, HistoryKind};
use actix_web::web::{self, Bytes, Data, Path, ReqData};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;
use std::collections::VecDeque;
use tidegate_actors::checkpoint_storage::{is_checkpoint, of_checkpoint};
use tidegate_actors::runner::random_id;
use tidegate_engine::checkpoint::storage::read_metadata;
use tidegate_engine::checkpoint::{BarrierKind, CheckpointError, retention};
use tidegate_engine::sync::Mutex;

pub(super) const ROUTES: &[Entry] = routes! {
    /// Deletes a savepoint.
    POST(Change) "/savepoint-disposal" => dispose, takes::<Disposal>();
    /// Returns the outcome of a deletion.
    GET(Read) "/savepoint-disposal/{order}" => disposal_status;
};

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

/// Returns the job that lists a savepoint, and the absolute location of that. A relative one starts at the job's folder.
fn find_owner(state: &ClusterState, location: &str) -> Option<(String, String)> {
    let mut jobs = state.jobs.iter();
    jobs.find_map(|(id, job)| Some((id.clone(), job.find_savepoint(location)?.location)))
}

/// Deletes a savepoint, and nothing else. Returns `false` if there is none.
fn delete(location: &str) -> Result<bool, CheckpointError> {
    let (storage, folder) = of_checkpoint(location.as_ref())?;
    // Checkpoints are only deleted by their job, because later ones refer to their files.
    let is_savepoint = is_checkpoint(&*storage, &folder)?
        && read_metadata(&*storage, &folder)?.kind != BarrierKind::Checkpoint;
    if is_savepoint { retention::discard(&*storage, &folder).map(|()| true) } else { Ok(false) }
}

async fn dispose(
    bytes: Bytes,
    caller: ReqData<Caller>,
    cluster: Data<Cluster>,
    disposals: Data<Disposals>,
) -> Answer {
    let given = local_path(body::<Disposal>(&bytes)?.path);
    let owner = cluster.replica.read(|state| find_owner(state, &given));
    let location = owner.as_ref().map_or(given, |(_, location)| location.clone());

    let outcome = match web::block(move || delete(&location)).await {
        Ok(Ok(true)) => Ok(()),
        Ok(Ok(false)) => Err("no savepoint found at that path".to_owned()),
        Ok(Err(error)) => Err(error.to_string()),
        Err(error) => Err(error.to_string()),
    };
    let is_recorded = outcome.is_ok() && cluster.replica.read(ClusterState::knows_requests);
    if is_recorded && let Some((job, location)) = owner {
        let request =
            request_of(HistoryKind::Disposal, &caller.name).with_result(Ok(location.clone()));
        cluster
            .carry_out(vec![job.clone()], request, Command::RecordDisposal { job, location })
            .await?;
    }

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
