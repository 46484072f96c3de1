//! Sends the logs of a TaskManager's processes to the JobManagers, and deletes old logs and programs. All of this may take
//! time, so it runs on a separate thread.

use super::TaskManagerSettings;
use crate::log_file;
use crate::log_retention::{CHECK_INTERVAL, delete_old};
use crate::log_sender::{LogSender, LogSource, SEND_INTERVAL};
use crate::program_files;
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::Instant;
use tidegate_actors::cluster_client::JobManagers;
use tidegate_actors::pause::pause;
use tidegate_engine::sync::Mutex;

/// The logs of the processes that the TaskManager reports.
#[derive(Clone, Default)]
pub(super) struct ProcessLogs(Arc<Mutex<Vec<LogSource>>>);

impl ProcessLogs {
    /// Replaces the logs.
    pub fn set(&self, logs: Vec<LogSource>) {
        *self.0.lock() = logs;
    }

    fn get(&self) -> Vec<LogSource> {
        self.0.lock().clone()
    }
}

/// Starts the thread, which runs as long as the process.
pub(super) fn start(
    id: &str,
    settings: &TaskManagerSettings,
    managers: &Arc<JobManagers>,
) -> io::Result<ProcessLogs> {
    let logs = ProcessLogs::default();
    let id = id.to_owned();
    let settings = settings.clone();
    let managers = managers.clone();
    let shared = logs.clone();

    let run = move || {
        let mut sender = LogSender::new(managers.clone());
        let mut checked = Instant::now();
        loop {
            let mut logs = shared.get();
            logs.extend(log_file::own_file().map(|path| LogSource { name: id.clone(), path }));
            sender.send(&logs);

            if checked.elapsed() > CHECK_INTERVAL {
                let is_used = |path: &Path| logs.iter().any(|log| log.path == path);
                delete_old(&settings.folder, settings.log_retention, is_used);
                delete_programs(&settings, &managers);
                checked = Instant::now();
            }

            pause(SEND_INTERVAL);
        }
    };

    thread::Builder::new().name("tidegate-keeper".into()).spawn(run)?;
    Ok(logs)
}

/// Deletes the programs that no job needs.
fn delete_programs(settings: &TaskManagerSettings, managers: &JobManagers) {
    if program_files::find_unneeded(&settings.artifacts, &BTreeSet::new()).is_empty() {
        return;
    }

    // Without an answer, all programs stay.
    if let Ok(needed) = managers.get::<BTreeSet<String>>(program_files::PATH) {
        program_files::delete(&program_files::find_unneeded(&settings.artifacts, &needed));
    }
}
