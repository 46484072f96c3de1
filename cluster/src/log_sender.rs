//! Sends the new lines of logs to all JobManagers, which keep their ends. So the logs outlive the machine.

use crate::log_file::read_from;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tidegate_actors::cluster_client::JobManagers;

/// The path at which JobManagers receive logs.
pub(crate) const PATH: &str = "/tidegate/v1/internal/logs";

/// The time between two searches for new lines.
pub(crate) const SEND_INTERVAL: Duration = Duration::from_millis(500);

/// The most bytes of a log that are sent at a time. Of a log that grows faster, only the end is kept.
const MAX_PIECE_BYTES: u64 = 64 << 10;

/// The longest wait for a JobManager.
const SEND_TIMEOUT: Duration = Duration::from_secs(2);

/// A log of this machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogSource {
    /// The name under which JobManagers keep it: the key of a process.
    pub name: String,
    pub path: PathBuf,
}

/// New lines of a log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub(crate) struct LogPiece {
    /// The name of the log.
    pub log: String,
    /// The lines.
    pub text: String,
}

/// A JobManager that receives logs.
struct Receiver {
    client: JobManagers,
    /// The length of each log that it has received, by name.
    received: HashMap<String, u64>,
}

/// Sends logs to all JobManagers. Each gets what it lacks, also after it was down.
pub(crate) struct LogSender {
    managers: Arc<JobManagers>,
    receivers: HashMap<String, Receiver>,
}

impl LogSender {
    pub fn new(managers: Arc<JobManagers>) -> Self {
        LogSender { managers, receivers: HashMap::new() }
    }

    /// Sends the new lines of these logs.
    pub fn send(&mut self, logs: &[LogSource]) {
        let urls = self.managers.urls();
        self.receivers.retain(|url, _| urls.contains(url));

        for url in urls {
            let receiver = self.receivers.entry(url.clone()).or_insert_with(|| {
                let mut client = self.managers.only(url).waiting_for(SEND_TIMEOUT);
                client.patience = Duration::ZERO;
                Receiver { client, received: HashMap::new() }
            });
            receiver.send(logs);
        }
    }
}

impl Receiver {
    fn send(&mut self, logs: &[LogSource]) {
        self.received.retain(|name, _| logs.iter().any(|log| log.name == *name));
        let (pieces, lengths): (Vec<LogPiece>, Vec<u64>) =
            logs.iter().filter_map(|log| self.new_lines(log)).unzip();

        // A JobManager that doesn't answer gets the lines later.
        if !pieces.is_empty() && self.client.post::<_, ()>(PATH, &pieces).is_ok() {
            let names = pieces.into_iter().map(|piece| piece.log);
            self.received.extend(names.zip(lengths));
        }
    }

    /// Returns the lines of a log that this JobManager lacks, and the length of the log with them.
    fn new_lines(&self, log: &LogSource) -> Option<(LogPiece, u64)> {
        let length = fs::metadata(&log.path).ok()?.len();
        let received = self.received.get(&log.name).copied().unwrap_or(0);
        // A rotated log begins anew.
        let received = if received > length { 0 } else { received };
        if received == length {
            return None;
        }

        let begin = received.max(length.saturating_sub(MAX_PIECE_BYTES));
        let mut text = read_from(&log.path, begin, length - begin).ok()?;
        if begin > received {
            let missing = begin - received;
            text.insert_str(0, &format!("({missing} bytes are only in the log on its machine)\n"));
        }

        Some((LogPiece { log: log.name.clone(), text }, length))
    }
}
