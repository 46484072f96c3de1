//! Runs the orders to copy checkpoints from other regions, each on a separate thread.

use super::TaskManagerSettings;
use crate::copier::{CheckpointCopy, CopyError, Origin, Progress, Verified, delete_folder};
use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use tidegate_actors::checkpoint_storage::{Location, open_below};
use tidegate_actors::cluster_client::{
    CallError, CopyEnd, CopyOrder, CopyReport, CopyTask, JobManagers,
};

/// The time between two updates of a copy's progress. Each change makes the TaskManager report immediately.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// The time for which a request is retried. The leader orders a failed copy again.
const REQUEST_RETRY_TIME: Duration = Duration::from_secs(1);

/// The time without a copy after which the verified files of a folder, and the connections to a region, are dropped.
const MAX_IDLE_TIME: Duration = Duration::from_secs(24 * 60 * 60);

/// The orders of a TaskManager, by key. One that has ended stays until the leader has received its result.
#[derive(Default)]
pub(super) struct Copies {
    tasks: BTreeMap<String, Task>,
    /// The verified files by folder, with the time of their last use.
    verified: HashMap<String, (Instant, Arc<Verified>)>,
    /// The clients by their URLs, with the time of their last use. They keep their connections open.
    clients: HashMap<Vec<String>, (Instant, Arc<JobManagers>)>,
}

struct Task {
    thread: Option<JoinHandle<CopyEnd>>,
    progress: Arc<Progress>,
    report: CopyReport,
    updated: Instant,
}

impl Drop for Task {
    fn drop(&mut self) {
        self.progress.is_cancelled.store(true, Relaxed);
    }
}

impl Copies {
    /// Starts the orders that are new, and cancels all others.
    pub fn reconcile(&mut self, orders: Vec<CopyOrder>, settings: &TaskManagerSettings) {
        self.tasks.retain(|key, _| orders.iter().any(|order| order.key == *key));

        for order in orders {
            let rate = match &order.task {
                CopyTask::Fetch(task) => task.rate.unwrap_or(0),
                CopyTask::Delete { .. } => 0,
            };
            match self.tasks.get(&order.key) {
                Some(task) => task.progress.rate.store(rate, Relaxed),
                None => self.start(order, rate, settings),
            }
        }
    }

    fn start(&mut self, order: CopyOrder, rate: u64, settings: &TaskManagerSettings) {
        let progress = Arc::new(Progress::default());
        progress.rate.store(rate, Relaxed);
        let mut report = CopyReport { key: order.key.clone(), ..CopyReport::default() };
        let worker = Worker {
            managers: self.client(&order, settings),
            verified: self.verified_in(&order),
            progress: progress.clone(),
            order,
        };

        let thread =
            thread::Builder::new().name("tidegate-copy".into()).spawn(move || worker.run());
        if let Err(error) = &thread {
            let reason = format!("could not start a thread: {error}");
            report.end = Some(CopyEnd::Failed(reason));
        }

        let task = Task { thread: thread.ok(), progress, report, updated: Instant::now() };
        self.tasks.insert(task.report.key.clone(), task);
    }

    fn client(&mut self, order: &CopyOrder, settings: &TaskManagerSettings) -> Arc<JobManagers> {
        let urls = match &order.task {
            CopyTask::Fetch(task) => task.jobmanagers.clone(),
            CopyTask::Delete { .. } => Vec::new(),
        };
        reuse(&mut self.clients, urls.clone(), || {
            let mut managers = settings.jobmanagers(urls);
            managers.patience = REQUEST_RETRY_TIME;
            managers
        })
    }

    fn verified_in(&mut self, order: &CopyOrder) -> Arc<Verified> {
        let folder = format!("{}/{}", order.storage, order.folder);
        reuse(&mut self.verified, folder, Verified::default)
    }

    /// Updates the progress of all orders, and collects the results of those that have ended.
    pub fn check(&mut self) {
        for task in self.tasks.values_mut() {
            let ended = task.thread.take_if(|thread| thread.is_finished());
            if ended.is_some() || task.updated.elapsed() > PROGRESS_INTERVAL {
                task.updated = Instant::now();
                task.report.fetched_bytes = task.progress.fetched_bytes.load(Relaxed);
                task.report.missing_bytes = task.progress.missing_bytes.load(Relaxed);
            }
            if let Some(thread) = ended {
                let end = thread
                    .join()
                    .unwrap_or_else(|_| CopyEnd::Failed("its thread has panicked".to_owned()));
                task.report.end = Some(end);
            }
        }
    }

    pub fn reports(&self) -> Vec<CopyReport> {
        self.tasks.values().map(|task| task.report.clone()).collect()
    }
}

/// Returns the value of a key, which is created if it is missing. Drops values that were not used for long.
fn reuse<K: Eq + std::hash::Hash, V>(
    all: &mut HashMap<K, (Instant, Arc<V>)>,
    key: K,
    create: impl FnOnce() -> V,
) -> Arc<V> {
    all.retain(|_, (used, _)| used.elapsed() < MAX_IDLE_TIME);
    let now = Instant::now();
    let (used, value) = all.entry(key).or_insert_with(|| (now, Arc::new(create())));
    *used = now;
    value.clone()
}

/// The thread of one order.
struct Worker {
    order: CopyOrder,
    managers: Arc<JobManagers>,
    progress: Arc<Progress>,
    verified: Arc<Verified>,
}

impl Worker {
    fn run(self) -> CopyEnd {
        self.work().unwrap_or_else(|error| {
            let CopyOrder { storage, folder, .. } = &self.order;
            let reason = match &self.order.task {
                CopyTask::Fetch(task) => format!("checkpoint {}: {error}", task.checkpoint),
                CopyTask::Delete { .. } => error.to_string(),
            };
            if !self.progress.is_cancelled.load(Relaxed) {
                tracing::warn!("could not update the copies in {storage}/{folder}: {reason}");
            }
            CopyEnd::Failed(reason)
        })
    }

    fn work(&self) -> Result<CopyEnd, CopyError> {
        let storage = open_below(self.order.storage.as_ref(), &self.order.folder)?;
        let task = match &self.order.task {
            CopyTask::Fetch(task) => task,
            CopyTask::Delete { only_copies } => {
                delete_folder(&storage, *only_copies)?;
                if let Location::Local(_) = Location::parse(self.order.storage.as_ref())? {
                    // This fails if savepoints or other files are left.
                    let _ = fs::remove_dir(storage.location(""));
                }
                return Ok(CopyEnd::Deleted);
            }
        };

        let job = &task.job;
        let checkpoint = task.checkpoint;
        let master = RelayedMaster {
            managers: &self.managers,
            path: format!("/tidegate/v1/internal/masters/{job}/checkpoints/{checkpoint}"),
        };
        let copy = CheckpointCopy {
            task,
            storage: &storage,
            progress: &self.progress,
            verified: &self.verified,
        };

        let entry = copy.run(&master)?;
        tracing::debug!(job, checkpoint, "copied a checkpoint");
        Ok(CopyEnd::Copied(entry))
    }
}

/// A checkpoint at its master, which a JobManager of the job's region relays.
struct RelayedMaster<'a> {
    managers: &'a JobManagers,
    path: String,
}

impl RelayedMaster<'_> {
    fn download(&self, path: &str, body: Option<&[u8]>) -> Result<Box<dyn Read>, CopyError> {
        self.managers.download(path, body).map_err(|error| {
            CopyError::Fetch(match error {
                CallError::Unreachable { reason, .. } => format!("no JobManager answers: {reason}"),
                error => error.to_string(),
            })
        })
    }
}

impl Origin for RelayedMaster<'_> {
    fn metadata(&self) -> Result<Box<dyn Read>, CopyError> {
        self.download(&self.path, None)
    }

    fn files(&self, paths: &[&str]) -> Result<Box<dyn Read>, CopyError> {
        let body = serde_json::to_vec(paths).unwrap_or_default();
        self.download(&format!("{}/files", self.path), Some(&body))
    }
}
