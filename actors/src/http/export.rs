//! Sends checkpoints to the JobManagers, which relay them to other regions. A copy needs two requests, for any number of
//! files.

use super::guard::has_token;
use super::job::job_not_found;
use crate::checkpoints::checkpointing::CheckpointExport;
use crate::monitoring::telemetry::Telemetry;
use actix_web::http::header;
use actix_web::web::{Bytes, Data, Path, Payload};
use actix_web::{HttpRequest, HttpResponse, web};
use futures_util::stream;
use std::collections::VecDeque;
use std::io;
use tidegate_engine::checkpoint::verification::ExpectedFile;
use tidegate_engine::checkpoint::{CheckpointError, CheckpointId};

/// The start of all paths for copies.
pub(super) const PREFIX: &str = "/tidegate/v1/internal/masters/";

/// The bytes of a file that are read at a time.
const CHUNK_BYTES: u64 = 4 << 20;

/// The size limit of a list of paths.
const MAX_REQUEST_BYTES: usize = 64 << 20;

pub(super) fn routes(config: &mut web::ServiceConfig) {
    let path = format!("{PREFIX}{{job}}/checkpoints/{{id}}");
    config
        .route(&path, web::get().to(metadata))
        .route(&format!("{path}/files"), web::post().to(files));
}

/// Returns the job's checkpoints if the request has the cluster's token. The server of `--metrics` may need none.
fn admit(request: &HttpRequest, job: &str, telemetry: &Telemetry) -> Option<CheckpointExport> {
    let export = telemetry.checkpoints.export()?;
    let given = request.headers().get(header::AUTHORIZATION)?;
    (job == telemetry.id && has_token(given.as_bytes(), &export.token)).then_some(export)
}

/// Runs a read on a separate thread.
async fn read<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, CheckpointError> + Send + 'static,
) -> Result<T, String> {
    let read = web::block(work).await.map_err(|error| error.to_string())?;
    read.map_err(|error| error.to_string())
}

fn unreadable(id: u64, reason: &str) -> HttpResponse {
    HttpResponse::Gone()
        .body(format!("the job's master could not read checkpoint {id}: {reason}\n"))
}

async fn metadata(
    request: HttpRequest,
    path: Path<(String, u64)>,
    telemetry: Data<Telemetry>,
) -> HttpResponse {
    let (job, id) = path.into_inner();
    let Some(export) = admit(&request, &job, &telemetry) else {
        return job_not_found(&job).into();
    };

    match read(move || export.read_metadata(CheckpointId(id))).await {
        Ok(bytes) => HttpResponse::Ok().body(bytes),
        Err(reason) => unreadable(id, &reason),
    }
}

/// Sends the requested files in their order: of each its length as 8 bytes, the highest first, and then its content.
async fn files(
    request: HttpRequest,
    path: Path<(String, u64)>,
    body: Payload,
    telemetry: Data<Telemetry>,
) -> HttpResponse {
    let (job, id) = path.into_inner();
    let Some(export) = admit(&request, &job, &telemetry) else {
        return job_not_found(&job).into();
    };

    let body = body
        .to_bytes_limited(MAX_REQUEST_BYTES)
        .await
        .ok()
        .and_then(Result::ok)
        .unwrap_or_default();
    let Ok(paths) = serde_json::from_slice::<Vec<String>>(&body) else {
        return HttpResponse::BadRequest().body("invalid request: expected a list of paths\n");
    };

    let finder = export.clone();
    let checkpoint = CheckpointId(id);
    let files = match read(move || finder.find_files(checkpoint, &paths)).await {
        Ok(files) => files.into(),
        Err(reason) => return unreadable(id, &reason),
    };

    let sender = FileSender { export, checkpoint, files, sent: 0 };
    HttpResponse::Ok().streaming(stream::try_unfold(sender, FileSender::next_chunk))
}

/// The files that a response has not sent yet.
struct FileSender {
    export: CheckpointExport,
    checkpoint: CheckpointId,
    /// Each with the offset from which it is wanted.
    files: VecDeque<(ExpectedFile, u64)>,
    /// The bytes of the first file that were sent.
    sent: u64,
}

impl FileSender {
    async fn next_chunk(mut self) -> io::Result<Option<(Bytes, Self)>> {
        let Some((ExpectedFile { path, length, .. }, start)) = self.files.front().cloned() else {
            return Ok(None);
        };

        let export = self.export.clone();
        let id = self.checkpoint;
        let offset = start + self.sent;
        let wanted = CHUNK_BYTES.min(length - offset);
        let mut chunk = read(move || match wanted {
            0 => Ok(Vec::new()),
            _ => export.read_chunk(id, &path, offset, wanted),
        })
        .await
        .and_then(|chunk| {
            if chunk.len() as u64 == wanted {
                Ok(chunk)
            } else {
                Err("one of its files is shorter than its metadata says".to_owned())
            }
        })
        // The receiver only sees that the response ends early.
        .inspect_err(|reason| tracing::warn!("could not send checkpoint {id}: {reason}"))
        .map_err(io::Error::other)?;
        if self.sent == 0 {
            chunk.splice(..0, length.to_be_bytes());
        }

        self.sent += wanted;
        if offset + wanted == length {
            self.files.pop_front();
            self.sent = 0;
        }
        Ok(Some((chunk.into(), self)))
    }
}
