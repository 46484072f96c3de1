//! Lists the dead letters of a job by reason, and retries those that wait in a folder.

use super::job::{Access, check_job};
use crate::monitoring::telemetry::Telemetry;
use actix_web::Result;
use actix_web::error::{ErrorConflict, ErrorForbidden};
use actix_web::web::{self, Data, Json, Path};
use serde::Serialize;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use tidegate_engine::job::{LetterChoice, LetterStore};
use tidegate_engine::observe::{RejectionReason, Rejections};

/// The end of the path of the only route that changes anything.
pub(super) const RETRY: &str = "/dead-letters/retry";

/// The most letters of a folder that one request reads.
const MAX_READ_LETTERS: u64 = 100_000;

/// The dead letters of a job.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DeadLetterReport {
    /// The records that the running attempt has rejected, wherever they went.
    pub operators: Vec<OperatorLetters>,
    /// The letters that wait for a retry, also from earlier runs.
    pub folders: Vec<FolderLetters>,
    /// `true` if this server retries them.
    pub retries: bool,
}

/// The dead letters of a source, sink or operator.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct OperatorLetters {
    /// Its name.
    pub operator: String,
    /// The number of its letters.
    pub count: u64,
    /// Their latest reasons, with the most frequent one first.
    pub reasons: Vec<RejectionReason>,
}

/// The letters that wait in a folder.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct FolderLetters {
    /// Its location.
    pub folder: String,
    /// Its letters.
    pub operators: Vec<OperatorLetters>,
    /// `true` if only its first letters were read.
    pub more: bool,
    /// The reason why it could not be read.
    pub error: Option<String>,
}

/// The answer to a retry.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Retried {
    /// The number of letters that their operators will get again.
    pub letters: u64,
}

impl OperatorLetters {
    fn new(operator: String, rejections: Rejections, access: Access) -> Self {
        let Rejections { count, mut reasons, .. } = rejections;
        reasons.sort_by_key(|reason| (Reverse(reason.count), reason.pattern.clone()));
        if !access.show_records {
            reasons.iter_mut().for_each(|reason| reason.examples.clear());
        }
        OperatorLetters { operator, count, reasons }
    }
}

impl FolderLetters {
    fn read(store: &dyn LetterStore, access: Access) -> Self {
        let waiting = store.waiting(MAX_READ_LETTERS);
        let error = waiting.as_ref().err().map(ToString::to_string);
        let operators: Vec<_> = waiting
            .into_iter()
            .flatten()
            .map(|(name, letters)| OperatorLetters::new(name, letters, access))
            .collect();

        let more = operators.iter().map(|letters| letters.count).sum::<u64>() >= MAX_READ_LETTERS;
        FolderLetters { folder: store.folder(), operators, more, error }
    }
}

/// Returns each folder once, although several operators may share it.
fn stores(telemetry: &Telemetry) -> BTreeMap<String, Arc<dyn LetterStore>> {
    telemetry.job.views().letters.iter().map(|store| (store.folder(), store.clone())).collect()
}

pub(super) async fn list(
    id: Path<String>,
    telemetry: Data<Telemetry>,
    access: Data<Access>,
) -> Result<Json<DeadLetterReport>> {
    check_job(&id, &telemetry)?;
    let access = **access;

    let stores = stores(&telemetry);
    let folders = web::block(move || {
        stores.values().map(|store| FolderLetters::read(&**store, access)).collect()
    })
    .await?;

    let operators = (0..).zip(&telemetry.job.operators).map(|(id, info)| {
        let rejections = telemetry.stats.probes.read(id, |found| found.rejections.clone());
        OperatorLetters::new(info.name.clone(), rejections, access)
    });
    let operators = operators.filter(|letters| letters.count > 0).collect();
    Ok(Json(DeadLetterReport { operators, folders, retries: access.retry }))
}

pub(super) async fn retry(
    id: Path<String>,
    Json(choice): Json<LetterChoice>,
    telemetry: Data<Telemetry>,
    access: Data<Access>,
) -> Result<Json<Retried>> {
    check_job(&id, &telemetry)?;
    if !access.retry {
        return Err(ErrorForbidden(
            "this server only shows the job; use `tidegate dead-letters retry`\n",
        ));
    }

    let mut stores = stores(&telemetry);
    stores.retain(|folder, _| choice.folder.as_ref().is_none_or(|chosen| chosen == folder));
    if stores.is_empty() {
        return Err(ErrorConflict(
            "could not retry dead letters: the job has no such DeadLetterFolder; send the corrected records to its input\n",
        ));
    }

    let retried = web::block(move || {
        stores.values().map(|store| store.retry(&choice)).sum::<Result<u64, _>>()
    });
    let letters = retried.await?.map_err(ErrorConflict)?;
    tracing::info!(job = telemetry.job.name, "{letters} dead letters were marked for a retry");
    Ok(Json(Retried { letters }))
}
