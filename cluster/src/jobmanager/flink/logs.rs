//! The logs and the threads of the processes of a cluster.

use super::cluster::find;
use super::{Answer, FlinkError, ok};
use crate::jobmanager::http::{Entry, routes};
use crate::jobmanager::jobs::logs::{Logs, process_log, text_response};
use crate::jobmanager::state::{Cluster, Sessions};
use crate::log_file::{own_file, read_own_end};
use crate::taskmanager::MAX_SHOWN_LOG_BYTES;
use actix_web::web::{Data, Path};
use serde_json::{Value, json};
use std::fs;
use std::time::SystemTime;

pub(super) const ROUTES: &[Entry] = routes! {
    /// Lists the logs of the JobManager.
    GET(Read) "/jobmanager/logs" => own_logs;
    /// Returns the end of the JobManager's log.
    GET(Read) "/jobmanager/logs/{name}" => own_log, answers_with("text/plain");
    /// Returns the end of the JobManager's log.
    GET(Read) "/jobmanager/log" => own_log, answers_with("text/plain");
    /// Returns the end of the JobManager's log, which has its output too.
    GET(Read) "/jobmanager/stdout" => own_log, answers_with("text/plain");
    /// Lists the threads of the JobManager.
    GET(Read) "/jobmanager/thread-dump" => threads;
    /// Lists the logs of the processes of a TaskManager.
    GET(Read) "/taskmanagers/{id}/logs" => logs;
    /// Returns the end of a log.
    GET(Read) "/taskmanagers/{id}/logs/{name:.*}" => log, answers_with("text/plain");
    /// Returns the end of the log of a TaskManager, and of those of its processes.
    GET(Read) "/taskmanagers/{id}/log" => all_logs, answers_with("text/plain");
    /// Returns the same as log, as each process has one log for all that it prints.
    GET(Read) "/taskmanagers/{id}/stdout" => all_logs, answers_with("text/plain");
    /// Lists the processes of a TaskManager, which run the subtasks.
    GET(Read) "/taskmanagers/{id}/thread-dump" => processes;
};

async fn own_logs() -> Answer {
    let entry = own_file().and_then(|file| {
        let name = file.file_name()?.to_string_lossy();
        let metadata = file.metadata().ok()?;
        let since_epoch = metadata.modified().ok()?.duration_since(SystemTime::UNIX_EPOCH);
        let changed = since_epoch.unwrap_or_default().as_millis() as u64;
        Some(json!({ "name": name, "size": metadata.len(), "mtime": changed }))
    });
    let logs: Vec<Value> = entry.into_iter().collect();
    ok(json!({ "logs": logs }))
}

async fn own_log() -> Answer {
    Ok(text_response(read_own_end(MAX_SHOWN_LOG_BYTES)))
}

/// Lists the threads of this JobManager with their state.
async fn threads() -> Answer {
    let tasks = fs::read_dir("/proc/self/task");
    let threads = tasks.into_iter().flatten().flatten().filter_map(|task| {
        let name = fs::read_to_string(task.path().join("comm")).ok()?;
        let status = fs::read_to_string(task.path().join("status")).ok()?;
        let state = status.lines().find(|line| line.starts_with("State:"))?;

        let name = name.trim();
        let id = task.file_name();
        let text = format!("\"{name}\" Id={} {state}\n", id.to_string_lossy());
        Some(json!({ "threadName": name, "stringifiedThreadInfo": text }))
    });
    ok(json!({ "threadInfos": threads.collect::<Vec<_>>() }))
}

/// Lists the processes of a TaskManager instead of threads, which it does not report.
async fn processes(id: Path<String>, cluster: Data<Cluster>, sessions: Sessions) -> Answer {
    find(&cluster, &sessions, &id)?;

    let processes = sessions.processes_on(&id);
    let processes = processes.iter().map(|process| {
        let state = match &process.end {
            Some(end) => format!("ended with {}: {}", end.status, end.last_words),
            None => "runs".to_owned(),
        };
        let text = format!("\"{}\" {state}\n", process.key);
        json!({ "threadName": process.key, "stringifiedThreadInfo": text })
    });
    ok(json!({ "threadInfos": processes.collect::<Vec<_>>() }))
}

/// Lists the logs of a TaskManager: one for each of its processes.
async fn logs(id: Path<String>, cluster: Data<Cluster>, sessions: Sessions) -> Answer {
    find(&cluster, &sessions, &id)?;
    let processes = sessions.processes_on(&id);
    let logs = processes.iter().map(|process| {
        json!({ "name": process.key, "size": process.log_bytes, "mtime": process.log_changed })
    });
    ok(json!({ "logs": logs.collect::<Vec<_>>() }))
}

async fn log(path: Path<(String, String)>, logs: Data<Logs>, sessions: Sessions) -> Answer {
    let (id, name) = path.into_inner();
    let processes = sessions.processes_on(&id);
    if !processes.iter().any(|process| process.key == name) {
        return Err(FlinkError::missing(format!("TaskManager {id} has no log {name}")));
    }
    Ok(text_response(process_log(&logs, &name).await))
}

async fn all_logs(id: Path<String>, logs: Data<Logs>, sessions: Sessions) -> Answer {
    find(&logs.cluster, &sessions, &id)?;

    let mut all = process_log(&logs, &id).await;
    for process in sessions.processes_on(&id) {
        let log = process_log(&logs, &process.key).await;
        all.push_str(&format!("\n==> {} <==\n{log}", process.key));
    }
    Ok(text_response(all))
}
