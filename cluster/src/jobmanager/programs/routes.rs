//! The routes of programs, and their copies at other JobManagers.

use crate::jobmanager::forward::relay;
use crate::jobmanager::http::{Entry, routes};
use crate::jobmanager::state::{ArtifactError, Cluster, MAX_PROGRAM_BYTES, ProgramStore};
use crate::program_files;
use actix_web::HttpResponse;
use actix_web::dev::ServiceRequest;
use actix_web::http::header;
use actix_web::web::{Data, Path, Payload};
use futures_util::TryStreamExt;
use futures_util::future::join_all;
use reqwest::{Body, Method};
use std::time::Duration;
use tokio_util::io::ReaderStream;

/// The size of the pieces in which a program is sent.
const CHUNK_BYTES: usize = 256 << 10;

/// The longest wait until the other JobManagers have a new program.
const COPY_TIMEOUT: Duration = Duration::from_secs(10);

/// The longest wait for a JobManager to answer whether it has a program.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

type Answer = Result<HttpResponse, ArtifactError>;

pub(crate) const ROUTES: &[Entry] = routes! {
    /// Returns whether the program with this SHA-256 is stored.
    GET(Start) "/tidegate/v1/artifacts/{hash}" => is_known, answers::<bool>(), local();
    /// Stores a program under its SHA-256.
    PUT(Manage) "/tidegate/v1/artifacts/{hash}" => store, local(), takes_program();
    /// Stores the copy of a program.
    PUT(JobManager) "/tidegate/v1/internal/artifacts/{hash}" => store_copy, local(), takes_program();
    /// Sends a program.
    GET(Internal) "/tidegate/v1/internal/artifacts/{hash}" => content, local();
};

async fn is_known(hash: Path<String>, programs: Data<ProgramStore>) -> Answer {
    let path = programs.path(&hash)?;
    // The client submits a job with the program if it is known.
    let is_known = path.is_file() && program_files::keep(&path).is_ok();
    Ok(HttpResponse::Ok().json(is_known))
}

async fn store(
    hash: Path<String>,
    payload: Payload,
    cluster: Data<Cluster>,
    programs: Data<ProgramStore>,
) -> Answer {
    if !programs.path(&hash)?.is_file() {
        check_accepts_programs(&cluster)?;
        let payload = payload.map_err(|error| error.to_string());
        let hash = programs.store(Some(&hash), payload).await?;
        share(cluster, programs, hash).await;
    }
    Ok(HttpResponse::Ok().finish())
}

/// Rejects a program that is too large before any of it is read.
pub(crate) fn check_length(request: &ServiceRequest) -> Result<(), ArtifactError> {
    let length = request
        .headers()
        .get(header::CONTENT_LENGTH)
        .and_then(|value| value.to_str().ok()?.parse::<u64>().ok());
    if length.is_some_and(|length| length > MAX_PROGRAM_BYTES) {
        return Err(ArtifactError::TooLarge);
    }
    Ok(())
}

/// Rejects new programs where other machines can send them, unless the settings allow it.
pub(crate) fn check_accepts_programs(cluster: &Cluster) -> Result<(), ArtifactError> {
    let settings = &cluster.settings;
    if settings.listen.ip().is_loopback() || settings.accept_programs {
        Ok(())
    } else {
        Err(ArtifactError::Closed)
    }
}

/// Stores the copy of a program that another JobManager has received.
async fn store_copy(hash: Path<String>, payload: Payload, programs: Data<ProgramStore>) -> Answer {
    let payload = payload.map_err(|error| error.to_string());
    programs.store(Some(&hash), payload).await?;
    Ok(HttpResponse::Ok().finish())
}

/// Copies a program to the other JobManagers, so that it survives the loss of this one.
pub(crate) async fn share(cluster: Data<Cluster>, programs: Data<ProgramStore>, hash: String) {
    let copies = actix_rt::spawn(async move {
        let others: Vec<_> = cluster.other_urls().collect();
        join_all(others.iter().map(|url| copy_to(&cluster, &programs, url, &hash))).await;
    });

    // The copies continue in the background. A JobManager that hangs must not delay the job.
    let _ = tokio::time::timeout(COPY_TIMEOUT, copies).await;
}

/// Returns `true` if a JobManager has a program, and `None` if it does not answer.
async fn has_program(cluster: &Cluster, jobmanager: &str, hash: &str) -> Option<bool> {
    let url = format!("{jobmanager}/tidegate/v1/artifacts/{hash}");
    cluster.fetch(url, REQUEST_TIMEOUT).await.ok()
}

/// Copies a program to a JobManager that doesn't have it.
async fn copy_to(cluster: &Cluster, programs: &ProgramStore, jobmanager: &str, hash: &str) {
    // A JobManager that does not answer fetches the program itself later.
    if has_program(cluster, jobmanager, hash).await != Some(false) {
        return;
    }
    let Ok(path) = programs.path(hash) else {
        return;
    };

    if let Ok(file) = tokio::fs::File::open(&path).await {
        let url = format!("{jobmanager}/tidegate/v1/internal/artifacts/{hash}");
        let body = Body::wrap_stream(ReaderStream::with_capacity(file, CHUNK_BYTES));
        if let Err(error) = cluster.request(Method::PUT, url).body(body).send().await {
            tracing::warn!("could not copy a program to {jobmanager}: {error}");
        }
    }
}

/// Stores a copy of a program that only other JobManagers have.
pub(crate) async fn fetch_if_missing(cluster: &Cluster, programs: &ProgramStore, hash: &str) {
    let is_missing = programs.path(hash).is_ok_and(|path| !path.is_file());
    if is_missing && let Some(answer) = fetch_from_others(cluster, hash).await {
        let pieces = answer.bytes_stream().map_err(|error| error.to_string());
        if let Err(error) = programs.store(Some(hash), pieces).await {
            tracing::warn!("could not keep a copy of the program {hash}: {error}");
        }
    }
}

/// Requests a program from the other JobManagers, until one sends it.
async fn fetch_from_others(cluster: &Cluster, hash: &str) -> Option<reqwest::Response> {
    for jobmanager in cluster.other_urls() {
        if has_program(cluster, &jobmanager, hash).await == Some(true) {
            let url = format!("{jobmanager}/tidegate/v1/internal/artifacts/{hash}");
            let answer = cluster.request(Method::GET, url).send().await;
            if let Some(answer) = answer.ok().filter(|answer| answer.status().is_success()) {
                return Some(answer);
            }
        }
    }
    None
}

/// Sends a program. If this JobManager doesn't have it, it fetches the program from another one.
async fn content(
    hash: Path<String>,
    cluster: Data<Cluster>,
    programs: Data<ProgramStore>,
) -> Answer {
    let path = programs.path(&hash)?;
    if let Ok(file) = tokio::fs::File::open(&path).await {
        return Ok(HttpResponse::Ok().streaming(ReaderStream::with_capacity(file, CHUNK_BYTES)));
    }
    Ok(match fetch_from_others(&cluster, &hash).await {
        Some(answer) => relay(answer),
        None => HttpResponse::NotFound().body(format!("no JobManager has the program {}\n", *hash)),
    })
}
