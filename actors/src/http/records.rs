//! Answers requests for samples of a job's records.

use super::job::{Access, check_job};
use super::options::Count;
use crate::monitoring::edge_samples::{RecordSample, frequent_keys};
use crate::monitoring::telemetry::Telemetry;
use actix_web::Result;
use actix_web::error::ErrorNotFound;
use actix_web::web::{Data, Json, Path, Query};
use serde::Serialize;
use tidegate_engine::graph::{SINK_KIND, SOURCE_KIND};
use tidegate_engine::observe::SeenRecord;

/// The number of records in the sample of an edge if the request names none.
const DEFAULT_RECORDS: usize = 100;

/// Some of the latest records of a source, sink or operator.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct OperatorRecords {
    /// Its name.
    pub operator: String,
    /// Its kind, such as `source` or `sink`.
    pub kind: String,
    /// The records, oldest first; `null` for a source or sink that can't show them.
    pub records: Option<Vec<SeenRecord>>,
}

pub(super) async fn of_edge(
    path: Path<(String, u32)>,
    Query(Count { count }): Query<Count>,
    telemetry: Data<Telemetry>,
    access: Data<Access>,
) -> Result<Json<RecordSample>> {
    let (id, edge) = path.into_inner();
    check_job(&id, &telemetry)?;
    access.check_shows("records")?;
    if edge as usize >= telemetry.job.edges.len() {
        return Err(ErrorNotFound(format!("the job has no edge {edge}\n")));
    }

    let mut records = telemetry.live.samples().latest(&telemetry.stats, edge);
    let keys = frequent_keys(&records);
    records.drain(..records.len().saturating_sub(count.unwrap_or(DEFAULT_RECORDS).max(1)));
    Ok(Json(RecordSample { records, keys }))
}

pub(super) async fn of_vertex(
    path: Path<(String, u32)>,
    telemetry: Data<Telemetry>,
    access: Data<Access>,
) -> Result<Json<Vec<OperatorRecords>>> {
    let (id, number) = path.into_inner();
    check_job(&id, &telemetry)?;
    access.check_shows("records")?;
    let Some(vertex) = telemetry.job.vertices.get(number as usize) else {
        return Err(ErrorNotFound(format!("the job has no vertex {number}\n")));
    };

    let shown = vertex.operators.iter().filter_map(|operator| {
        let info = &telemetry.job.operators[operator.0 as usize];
        let records = telemetry
            .stats
            .probes
            .read(operator.0, |found| found.has_tap.then(|| found.records.clone().into()));

        let is_expected = !info.is_hidden && [SOURCE_KIND, SINK_KIND].contains(&&*info.kind);
        (is_expected || records.is_some()).then(|| OperatorRecords {
            operator: info.name.clone(),
            kind: info.kind.to_string(),
            records,
        })
    });
    Ok(Json(shown.collect()))
}
