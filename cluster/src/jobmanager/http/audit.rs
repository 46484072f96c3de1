//! The audit log: every attempted change, with its caller.

use super::permission::Permission;
use super::route::{Entry, FORWARDED};
use crate::log_file::{self, MAX_LOG_BYTES};
use actix_web::dev::ServiceResponse;
use std::io;
use std::path::{Path, PathBuf};
use tidegate_engine::clock::Clock;
use tidegate_engine::sync::Mutex;

/// The longest name of an order. That of a refused request may be any text.
const MAX_ORDER_CHARS: usize = 40;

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
    pub fn write(&self, entry: &Entry, caller: &str, body: &[u8], response: &ServiceResponse) {
        let request = response.request();
        // The JobManager that forwarded the request has logged it.
        let is_logged = entry.needs > Permission::Read && entry.needs < Permission::Internal;
        if !is_logged || request.headers().contains_key(FORWARDED) {
            return;
        }

        let from = request.peer_addr().map(|peer| peer.ip().to_canonical().to_string());
        let mut line = serde_json::json!({
            "at": Clock::System.now().to_string(),
            "who": caller,
            "from": from,
            "did": format!("{} {}", request.method(), request.path()),
            "status": response.status().as_u16(),
        });
        if let Some(name_order) = entry.name_order
            && let Ok(body) = serde_json::from_slice(body)
            && let Some(order) = name_order(&body)
        {
            line["order"] = format!("{order:.MAX_ORDER_CHARS$}").into();
        }

        if let Err(error) = self.append(&format!("{line}\n")) {
            tracing::error!("could not write to {}: {error}", self.path.display());
        }
    }

    fn append(&self, line: &str) -> io::Result<()> {
        let _guard = self.lock.lock();
        log_file::append(&self.path, 0o600, line.as_bytes(), MAX_LOG_BYTES)
    }
}
