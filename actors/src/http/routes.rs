//! Answers requests about a running job.

use super::head::get;
use super::job::{Access, of_job};
use super::options::After;
use super::{actors, dead_letters, operator_states, records, series, state, subtasks};
use crate::monitoring::figures::JobFigures;
use crate::monitoring::flink_metrics::flink_samples;
use crate::monitoring::job_report::{JobDescription, JobEntry, JobReport};
use crate::monitoring::series::CHUNKS_PATH;
use crate::monitoring::telemetry::Telemetry;
use actix_web::http::header;
use actix_web::web::{Bytes, Data, Path, Query};
use actix_web::{HttpResponse, web};
use futures_util::stream;
use serde::Deserialize;
use std::convert::Infallible;
use std::sync::Arc;
use tidegate_engine::metrics::render_prometheus_as;
use tokio::sync::watch;

/// The highest number of rows in the history, so that its response stays below a few megabytes.
const MAX_HISTORY_ROWS: usize = 20_000;

#[derive(Deserialize)]
struct Names {
    #[serde(default)]
    names: MetricNames,
}

/// The naming scheme of the served metrics.
#[derive(Default, Deserialize)]
#[serde(rename_all = "snake_case")]
enum MetricNames {
    #[default]
    Tidegate,
    Flink,
}

pub(super) fn routes(config: &mut web::ServiceConfig) {
    config
        .route("/metrics", get().to(metrics))
        .route("/health", get().to(health))
        .route("/tidegate/v1/jobs", get().to(jobs))
        .route(CHUNKS_PATH, get().to(series::chunks))
        .service(
            web::scope("/tidegate/v1/jobs/{job}")
                .app_data(super::json_config())
                .app_data(super::query_config())
                .route("", get().to(job))
                .route("/live", get().to(live))
                .route("/report", get().to(whole_report))
                .route("/figures", get().to(figures))
                .route("/history", get().to(history))
                .route("/series", get().to(series::curves))
                .route("/series/events", get().to(series::events))
                .route("/actors", get().to(actors::list))
                .route("/subtasks/{subtask}/history", get().to(actors::history))
                .route("/operator-states", get().to(operator_states::list))
                .route("/subtasks", get().to(subtasks::list))
                .route("/subtasks/{subtask}/flame-graph", get().to(subtasks::flame_graph))
                .route("/events", get().to(events))
                .route("/checkpoints", get().to(checkpoints))
                .route("/observe", get().to(observe))
                .route("/state", get().to(state::list))
                .route("/state-backends", get().to(super::state_backends::list))
                .route("/edges/{edge}/records", get().to(records::of_edge))
                .route("/vertices/{vertex}/records", get().to(records::of_vertex))
                .route("/dead-letters", get().to(dead_letters::list))
                .route(dead_letters::RETRY, web::post().to(dead_letters::retry))
                .route("/metrics", get().to(series::metrics))
                .route("/scripts", get().to(scripts))
                .route("/explanations", get().to(explanations)),
        );
}

async fn metrics(names: Query<Names>, telemetry: Data<Telemetry>) -> HttpResponse {
    let text = match names.names {
        MetricNames::Tidegate => telemetry.prometheus(),
        MetricNames::Flink => render_prometheus_as("flink", &flink_samples(&telemetry)),
    };
    HttpResponse::Ok().content_type("text/plain; version=0.0.4; charset=utf-8").body(text)
}

async fn health() -> HttpResponse {
    HttpResponse::Ok().json(serde_json::json!({ "status": "running" }))
}

async fn jobs(telemetry: Data<Telemetry>) -> HttpResponse {
    HttpResponse::Ok().json([JobEntry::new(&telemetry)])
}

async fn job(id: Path<String>, telemetry: Data<Telemetry>, access: Data<Access>) -> HttpResponse {
    of_job(&id, &telemetry, |telemetry| {
        HttpResponse::Ok().json(JobDescription::new(telemetry, access.show_records))
    })
}

async fn whole_report(
    id: Path<String>,
    telemetry: Data<Telemetry>,
    access: Data<Access>,
) -> HttpResponse {
    of_job(&id, &telemetry, |telemetry| {
        HttpResponse::Ok().json(JobReport::new(telemetry, access.show_records))
    })
}

#[derive(Deserialize)]
struct Watch {
    /// `true` if the client asks each second. The process then waits at its end until that has been read.
    #[serde(default)]
    watch: bool,
}

async fn figures(
    id: Path<String>,
    query: Query<Watch>,
    telemetry: Data<Telemetry>,
) -> HttpResponse {
    of_job(&id, &telemetry, |Telemetry { live, .. }| {
        HttpResponse::Ok().json(&*if query.watch { live.poll() } else { live.latest() })
    })
}

/// Sends the metrics of each second, until the job has ended.
async fn live(id: Path<String>, telemetry: Data<Telemetry>) -> HttpResponse {
    of_job(&id, &telemetry, |telemetry| {
        let mut figures = telemetry.live.subscribe();
        // A new reader gets the last metrics immediately.
        if telemetry.live.latest().at != 0 {
            figures.mark_changed();
        }

        let events = stream::unfold(Some(figures), next_event);
        HttpResponse::Ok()
            .content_type("text/event-stream")
            .insert_header((header::CACHE_CONTROL, "no-store"))
            .streaming(events)
    })
}

type Figures = watch::Receiver<Arc<JobFigures>>;

async fn next_event(
    figures: Option<Figures>,
) -> Option<(Result<Bytes, Infallible>, Option<Figures>)> {
    let mut figures = figures?;
    figures.changed().await.ok()?;

    let latest = figures.borrow_and_update().clone();
    let text = serde_json::to_string(&*latest).ok()?;
    let event = Bytes::from(format!("event: figures\ndata: {text}\n\n"));
    // The metrics with the end of the job are the last ones.
    Some((Ok(event), (!latest.status.has_ended()).then_some(figures)))
}

async fn history(id: Path<String>, telemetry: Data<Telemetry>) -> HttpResponse {
    of_job(&id, &telemetry, |telemetry| {
        let history = telemetry.live.history();
        let rows: usize = history.iter().map(|figures| figures.rows()).sum();
        let step = rows.div_ceil(MAX_HISTORY_ROWS).max(1);
        // Thinned from the end, so that the latest metrics are always included.
        let chosen = history.iter().rev().step_by(step).rev();
        HttpResponse::Ok().json(chosen.map(|figures| &**figures).collect::<Vec<_>>())
    })
}

async fn events(id: Path<String>, after: Query<After>, telemetry: Data<Telemetry>) -> HttpResponse {
    of_job(&id, &telemetry, |telemetry| {
        HttpResponse::Ok().json(telemetry.journal.events(after.after))
    })
}

async fn checkpoints(id: Path<String>, telemetry: Data<Telemetry>) -> HttpResponse {
    of_job(&id, &telemetry, |telemetry| HttpResponse::Ok().json(telemetry.checkpoints.latest()))
}

async fn observe(id: Path<String>, telemetry: Data<Telemetry>) -> HttpResponse {
    of_job(&id, &telemetry, |telemetry| HttpResponse::Ok().json(telemetry.observe()))
}

async fn explanations(id: Path<String>, telemetry: Data<Telemetry>) -> HttpResponse {
    of_job(&id, &telemetry, |telemetry| {
        HttpResponse::Ok().json(&telemetry.job.views().explanations)
    })
}

async fn scripts(id: Path<String>, telemetry: Data<Telemetry>) -> HttpResponse {
    of_job(&id, &telemetry, |telemetry| HttpResponse::Ok().json(&telemetry.job.views().scripts))
}
