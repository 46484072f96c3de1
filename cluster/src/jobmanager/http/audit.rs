//! The audit log: every attempted change, with its caller.

use super::permission::Permission;
use super::route::{Entry, FORWARDED};
use crate::log_file::{self, MAX_LOG_BYTES};
use actix_web::dev::ServiceResponse;
use std::io;
use std::path::{Path, PathBuf};
use tidegate_engine::clock::Clock;
use tidegate_engine::sync::Mutex;

/// The file `audit.log` in the folder of a JobManager: a line of JSON for each request that people or programs made to
/// change something.
pub(crate) struct Audit {
    path: PathBuf,
    /// Held while a line is written: two threads must not rotate the file at the same time.
    lock: Mutex<()>,
}

impl Audit {
    pub fn open(folder: &Path) -> io::Result<Self> {
        let audit = Audit { path: folder.join("audit.log"), lock: Mutex::default() };
        // Fail at the start if the file can't be written, and not at the first change.
        audit.append("")?;
        Ok(audit)
    }

    /// Logs a request and its outcome, if the route changes something.
    pub fn write(&self, entry: &Entry, caller: &str, response: &ServiceResponse) {
        let request = response.request();
        // The JobManager that forwarded the request has logged it.
        let is_logged = entry.needs > Permission::Read && entry.needs < Permission::Internal;
        if !is_logged || request.headers().contains_key(FORWARDED) {
            return;
        }

        let from = request.peer_addr().map(|peer| peer.ip().to_canonical().to_string());
        let line = serde_json::json!({
            "at": Clock::System.now().to_string(),
            "who": caller,
            "from": from,
            "did": format!("{} {}", request.method(), request.path()),
            "status": response.status().as_u16(),
        });
        if let Err(error) = self.append(&format!("{line}\n")) {
            tracing::error!("could not write to {}: {error}", self.path.display());
        }
    }

    fn append(&self, line: &str) -> io::Result<()> {
        let _guard = self.lock.lock();
        log_file::append(&self.path, 0o600, line.as_bytes(), MAX_LOG_BYTES)
    }
}
