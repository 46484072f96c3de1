//! The logs of jobs, TaskManagers and JobManagers: from running processes, and otherwise what the JobManagers have stored.

use super::orders::{MIN_ID_CHARS, find};
use crate::actor::Mailbox;
use crate::jobmanager::http::{Answer, Entry, Failure, routes};
use crate::jobmanager::scheduler::{FetchLog, Scheduler};
use crate::jobmanager::state::{Cluster, LogStore, Sessions};
use crate::log_retention::CHECK_INTERVAL;
use crate::log_sender::{self, LogPiece, LogSender, LogSource, SEND_INTERVAL};
use crate::registry::JobRecord;
use crate::taskmanager::MAX_SHOWN_LOG_BYTES;
use actix_web::HttpResponse;
use actix_web::web::{Data, Json, Path};
use futures_util::future::join_all;
use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};
use tidegate_actors::cluster_client::JobManagers;
use tidegate_actors::pause::pause;
use tidegate_actors::tls::TlsSettings;

/// The longest wait for the log of a running process.
const LOG_TIMEOUT: Duration = Duration::from_secs(3);

/// The longest wait for the logs that another JobManager has stored.
const STORED_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) const ROUTES: &[Entry] = routes! {
    /// Returns the ends of the logs of all processes of a job, also after its end.
    GET(Read) "/tidegate/v1/jobs/{job}/logs" => logs_of_job, answers_with("text/plain");
    /// Returns the end of the log of a JobManager, by its number, or of a TaskManager, by its id.
    GET(Read) "/tidegate/v1/logs/{name}" => log_of_process, answers_with("text/plain");
    /// Stores new lines of logs.
    POST(Internal) log_sender::PATH => store, takes::<Vec<LogPiece>>(), local();
    /// Returns the logs with this name that this JobManager has stored.
    GET(JobManager) "/tidegate/v1/internal/logs/{name:.*}" => stored, answers::<Vec<(String, String)>>(), local();
};

/// The way to the logs of all processes.
pub(crate) struct Logs {
    pub cluster: Arc<Cluster>,
    pub scheduler: Mailbox<Scheduler>,
    pub store: LogStore,
}

async fn store(pieces: Json<Vec<LogPiece>>, logs: Data<Logs>) -> Answer {
    tokio::task::spawn_blocking(move || {
        pieces.iter().try_for_each(|piece| logs.store.add(&piece.log, &piece.text))
    })
    .await
    .map_err(io::Error::other)
    .flatten()
    .map_err(|error| Failure::Invalid(format!("could not store logs: {error}")))?;
    Ok(HttpResponse::Ok().finish())
}

async fn stored(name: Path<String>, logs: Data<Logs>) -> HttpResponse {
    HttpResponse::Ok().json(logs.store.read(&name, MAX_SHOWN_LOG_BYTES))
}

/// Returns the stored logs with this name. If this JobManager has none, it asks the others: it may have lost its disk.
async fn stored_logs(Logs { cluster, store, .. }: &Logs, name: &str) -> Vec<(String, String)> {
    let own = store.read(name, MAX_SHOWN_LOG_BYTES);
    if !own.is_empty() {
        return own;
    }

    let urls = cluster.other_urls().map(|url| format!("{url}/tidegate/v1/internal/logs/{name}"));
    let requests = urls.map(|url| cluster.fetch::<Vec<_>>(url, STORED_TIMEOUT));
    join_all(requests).await.into_iter().flatten().max_by_key(Vec::len).unwrap_or_default()
}

/// Returns the end of a process's log. Its TaskManager sends it with the next report.
pub(crate) async fn process_log(logs: &Logs, key: &str) -> String {
    if let Ok(Some(log)) = logs.scheduler.ask(FetchLog(key.to_owned())).await
        && let Ok(Ok(log)) = tokio::time::timeout(LOG_TIMEOUT, log).await
    {
        return log;
    }

    match stored_logs(logs, key).await.into_iter().find(|(name, _)| name == key) {
        Some((_, text)) => text,
        None => "(its TaskManager does not answer, and no log is stored)\n".to_owned(),
    }
}

pub(crate) fn text_response(text: String) -> HttpResponse {
    HttpResponse::Ok().content_type("text/plain; charset=utf-8").body(text)
}

/// Collects the ends of the logs of all processes of a job.
async fn logs_of_job(job: Path<String>, logs: Data<Logs>, sessions: Sessions) -> Answer {
    let (id, record) = find(&logs.cluster, &job)?;
    let live = sessions.processes_of(&id).into_iter().collect();
    Ok(text_response(job_logs(&logs, live, &id, &record).await))
}

async fn job_logs(all: &Logs, live: BTreeSet<String>, id: &str, record: &JobRecord) -> String {
    // Request all logs together: each TaskManager that does not answer costs some seconds.
    let texts = join_all(live.iter().map(|key| process_log(all, key))).await;
    let mut logs: Vec<(String, String)> = live.iter().cloned().zip(texts).collect();
    let stored = stored_logs(all, id).await;
    logs.extend(stored.into_iter().filter(|(name, _)| !live.contains(name)));
    logs.sort();

    let mut text = String::new();
    if let Some(error) = record.end.as_ref().and_then(|end| end.error.as_ref()) {
        text.push_str(&format!("==> failure <==\n{error}\n\n"));
    }
    for (key, log) in logs {
        let name = key.trim_start_matches(id).trim_start_matches('/');
        text.push_str(&format!("==> {name} <==\n{log}\n"));
    }
    text
}

async fn log_of_process(name: Path<String>, logs: Data<Logs>, sessions: Sessions) -> Answer {
    let cluster = &logs.cluster;
    let name = name.into_inner();
    if let Ok(member) = name.parse::<u64>()
        && cluster.url(member).is_some()
    {
        let stored = stored_logs(&logs, &jobmanager_log(member)).await;
        let text = stored.into_iter().map(|(_, text)| text).collect();
        return Ok(text_response(text));
    }

    let is_known = |id: &str| id.starts_with(&name) && name.len() >= MIN_ID_CHARS;
    let mut known: BTreeSet<String> = cluster
        .replica
        .read(|state| state.taskmanagers.keys().filter(|id| is_known(id)).cloned().collect());
    known.extend(sessions.alive().into_keys().filter(|id| is_known(id)).cloned());

    match known.first() {
        Some(id) if known.len() == 1 => Ok(text_response(process_log(&logs, id).await)),
        Some(_) => Err(Failure::Missing(format!(
            "the ids of several TaskManagers begin with {name}: give more of it"
        ))),
        None => Err(Failure::Missing(format!(
            "JobManager or TaskManager {name} not found; `tidegate members` lists them"
        ))),
    }
}

/// Returns the name under which the log of a JobManager is stored.
fn jobmanager_log(member: u64) -> String {
    format!("jobmanager-{member}")
}

/// Starts a thread that sends the log of this JobManager to all, and deletes old logs. It ends with the JobManager.
pub(crate) fn start_sender(logs: &Arc<Logs>) -> io::Result<()> {
    let settings = &logs.cluster.settings;
    let urls = vec![settings.url.clone()];
    let managers = JobManagers::new(urls, Some(settings.token.clone()));
    let tls = settings.tls.as_ref().map(TlsSettings::to_jobmanager);
    let managers = Arc::new(managers.with_tls(tls));

    let logs = Arc::downgrade(logs);
    thread::Builder::new()
        .name("tidegate-logs".into())
        .spawn(move || send_log(&logs, &managers))
        .map(drop)
}

fn send_log(logs: &Weak<Logs>, managers: &Arc<JobManagers>) {
    let mut sender = LogSender::new(managers.clone());
    let mut checked = None::<Instant>;
    // The thread must not keep the Raft log open after the end of this JobManager.
    while let Some(logs) = logs.upgrade() {
        let cluster = &logs.cluster;
        managers.update_urls(cluster.urls());
        let own = crate::log_file::own_file()
            .map(|path| LogSource { name: jobmanager_log(cluster.replica.id()), path });
        if checked.is_none_or(|at| at.elapsed() > CHECK_INTERVAL) {
            logs.store.delete_old(cluster.settings.log_retention);
            checked = Some(Instant::now());
        }

        drop(logs);
        sender.send(own.as_slice());
        pause(SEND_INTERVAL);
    }
}
