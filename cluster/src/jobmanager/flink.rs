//! Flink's REST API, so that existing scripts, clients and dashboards keep working.
//!
//! Flink's clients reject answers with unknown fields. So our own data has routes below `/tidegate/v1`.

mod checkpoints;
mod cluster;
mod configuration;
mod disposals;
mod flame_graphs;
mod jobs;
mod logs;
mod metrics;
mod operations;
mod programs;
mod query;
mod shapes;
mod vertices;
mod view;

pub use configuration::job_settings;
pub(super) use disposals::Disposals;
pub(super) use flame_graphs::FlameGraphs;
pub(super) use shapes::shape_of;

use super::http::{Entry, Failure};
use actix_web::http::StatusCode;
use actix_web::web::Bytes;
use actix_web::{HttpResponse, ResponseError};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tidegate_engine::location::without_file_scheme;

/// The version of Flink whose answers these are. Clients compare it with their own.
const VERSION: &str = "2.3.0";

/// An error in the format of Flink's API.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub(super) struct FlinkError {
    status: StatusCode,
    text: String,
}

impl FlinkError {
    fn missing(text: impl Into<String>) -> Self {
        FlinkError { status: StatusCode::NOT_FOUND, text: text.into() }
    }

    fn conflict(text: impl Into<String>) -> Self {
        FlinkError { status: StatusCode::CONFLICT, text: text.into() }
    }

    fn bad(text: impl Into<String>) -> Self {
        FlinkError { status: StatusCode::BAD_REQUEST, text: text.into() }
    }
}

impl From<Failure> for FlinkError {
    fn from(failure: Failure) -> Self {
        FlinkError { status: failure.status_code(), text: failure.to_string() }
    }
}

impl ResponseError for FlinkError {
    fn status_code(&self) -> StatusCode {
        self.status
    }

    fn error_response(&self) -> HttpResponse {
        HttpResponse::build(self.status).json(json!({ "errors": [self.text] }))
    }
}

type Answer = Result<HttpResponse, FlinkError>;

fn ok(value: Value) -> Answer {
    Ok(HttpResponse::Ok().json(value))
}

/// Decodes a body. As in Flink, an empty one has no fields.
fn body<T: DeserializeOwned>(bytes: &Bytes) -> Result<T, FlinkError> {
    let text: &[u8] = if bytes.is_empty() { b"{}" } else { bytes };
    serde_json::from_slice(text).map_err(|error| {
        FlinkError::bad(format!("Request did not match the expected format: {error}"))
    })
}

/// Returns the local path of a `file:` URL, which Flink's clients send. Other paths stay as they are.
fn local_path(path: String) -> String {
    without_file_scheme(path).to_string_lossy().into_owned()
}

/// All routes. The first match handles a request, so `operations`, with the narrower patterns, precede `checkpoints`.
pub(super) const ROUTES: &[&[Entry]] = &[
    cluster::ROUTES,
    operations::ROUTES,
    disposals::ROUTES,
    checkpoints::ROUTES,
    flame_graphs::ROUTES,
    vertices::ROUTES,
    programs::ROUTES,
    logs::ROUTES,
    jobs::ROUTES,
];
