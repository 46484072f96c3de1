//! Downloads the programs of jobs from the JobManagers.

use super::TaskManagerSettings;
use std::collections::HashMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use tidegate_actors::cluster_client::{JobManagers, artifact_hash};
use tidegate_actors::pause::pause;

/// The longest time for which a download is retried after its first failure.
const FETCH_TIMEOUT: Duration = Duration::from_secs(30);
/// The time between two attempts of a download.
const FETCH_RETRY_DELAY: Duration = Duration::from_millis(500);

/// Unfinished downloads, by the hash of the program.
#[derive(Default)]
pub(super) struct Programs(HashMap<String, JoinHandle<Result<(), String>>>);

impl Programs {
    /// Returns the path of a program, or the reason why its download failed; `None` while the download runs.
    pub fn get(
        &mut self,
        hash: &str,
        settings: &TaskManagerSettings,
        managers: &JobManagers,
    ) -> Option<Result<PathBuf, String>> {
        let path = settings.artifacts.join(hash);
        if let Some(fetching) = self.0.remove(hash) {
            if !fetching.is_finished() {
                self.0.insert(hash.to_owned(), fetching);
                return None;
            }
            let fetched =
                fetching.join().unwrap_or_else(|_| Err("the download panicked".to_owned()));
            return Some(fetched.map(|()| path));
        }
        if path.is_file() {
            return Some(Ok(path));
        }

        // A long download must not delay the supervision of processes, so a separate thread runs it.
        let managers = settings.jobmanagers(managers.urls());
        let artifact = hash.to_owned();
        let spawned = thread::Builder::new()
            .name("tidegate-fetch".into())
            .spawn(move || fetch(&managers, &artifact, &path));
        match spawned {
            Ok(fetching) => {
                self.0.insert(hash.to_owned(), fetching);
                None
            }
            Err(error) => Some(Err(error.to_string())),
        }
    }
}

fn fetch(managers: &JobManagers, artifact: &str, path: &Path) -> Result<(), String> {
    let content = format!("/tidegate/v1/internal/artifacts/{artifact}");
    let mut first_failure = None;
    while let Err(error) = managers.fetch_file(&content, path) {
        // The JobManager may have stopped, and another one may not have a copy yet.
        if first_failure.get_or_insert_with(Instant::now).elapsed() > FETCH_TIMEOUT {
            return Err(error.to_string());
        }
        tracing::warn!("{error}; retrying");
        pause(FETCH_RETRY_DELAY);
    }

    match File::open(path).and_then(|file| artifact_hash(&file)) {
        Ok(hash) if hash == artifact => Ok(()),
        _ => {
            let _ = fs::remove_file(path);
            Err("the job's program was damaged during the download".to_owned())
        }
    }
}
