//! The routes for jobs: lists, details, metrics and failures.

use super::cluster::{environment, jobmanager_config};
use super::metrics::{self, Choice};
use super::query::Options;
use super::vertices::vertex_entry;
use super::view::{
    JobView, Overview, counts, duration, job_state, now, record, task_state, timestamps, view,
};
use super::{Answer, ok};
use crate::jobmanager::http::{Entry, routes};
use crate::jobmanager::relay::Masters;
use crate::jobmanager::state::Cluster;
use crate::registry::{ClusterState, JobRecord};
use actix_web::HttpResponse;
use actix_web::web::{Data, Path};
use futures_util::future::try_join_all;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use tidegate_actors::flink_metrics::flink_vertex_id;
use tidegate_actors::journal::EventKind;
use tidegate_engine::graph::PlanVertex;

pub(super) const ROUTES: &[Entry] = routes! {
    /// Lists the ids and statuses of all jobs.
    GET(Read) "/jobs" => jobs;
    /// Lists all jobs.
    GET(Read) "/jobs/overview" => jobs_overview;
    /// Lists the metrics of all jobs, or returns those of get.
    GET(Read) "/jobs/metrics" => all_metrics, asks::<Choice>();
    /// Lists all jobs as applications.
    GET(Read) "/applications/overview" => applications;
    /// Describes a job as an application.
    GET(Read) "/applications/{id}" => application;
    /// Returns the failures of an application.
    GET(Read) "/applications/{id}/exceptions" => application_exceptions;
    /// Describes a job.
    GET(Read) "/jobs/{id}" => details;
    /// Returns the status of a job.
    GET(Read) "/jobs/{id}/status" => status;
    /// Returns the graph of a job.
    GET(Read) "/jobs/{id}/plan" => plan;
    /// Returns the settings of a job.
    GET(Read) "/jobs/{id}/config" => config_of;
    /// Returns the failures of a job.
    GET(Read) "/jobs/{id}/exceptions" => exceptions, asks::<Limit>();
    /// Lists the accumulators of a job: there are none.
    GET(Read) "/jobs/{id}/accumulators" => accumulators;
    /// Returns the result of a job after its end.
    GET(Read) "/jobs/{id}/execution-result" => result;
    /// Lists the metrics of a job, or returns those of get.
    GET(Read) "/jobs/{id}/metrics" => job_metrics, asks::<Choice>();
    /// Lists the settings of the JobManager.
    GET(Read) "/jobs/{id}/jobmanager/config" => jobmanager_config;
    /// Describes the process of the JobManager.
    GET(Read) "/jobs/{id}/jobmanager/environment" => environment;
};

async fn jobs(cluster: Data<Cluster>) -> Answer {
    let entry = |(id, job): (&String, &JobRecord)| json!({ "id": id, "status": job_state(job) });
    let jobs: Vec<Value> = cluster.replica.read(|state| state.jobs.iter().map(entry).collect());
    ok(json!({ "jobs": jobs }))
}

/// Returns all jobs, the newest first.
fn newest_first(cluster_state: &ClusterState) -> Vec<(&str, &JobRecord)> {
    let mut jobs: Vec<_> = cluster_state.jobs.iter().map(|(id, job)| (id.as_str(), job)).collect();
    jobs.sort_by_key(|(_, job)| Reverse(job.submitted));
    jobs
}

async fn jobs_overview(cluster: Data<Cluster>) -> Answer {
    Ok(cluster.replica.read(|cluster_state| {
        let jobs: Vec<_> = newest_first(cluster_state)
            .into_iter()
            .map(|(id, job)| Overview::of(id, job))
            .collect();
        HttpResponse::Ok().json(BTreeMap::from([("jobs", jobs)]))
    }))
}

/// A job as an application.
#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
struct Application<'a> {
    id: &'a str,
    name: &'a str,
    start_time: i64,
    end_time: i64,
    duration: i64,
    status: &'static str,
    jobs: BTreeMap<&'static str, u32>,
}

/// Lists applications: each job is one.
async fn applications(cluster: Data<Cluster>) -> Answer {
    Ok(cluster.replica.read(|cluster_state| {
        let all: Vec<_> = newest_first(cluster_state)
            .into_iter()
            .map(|(id, job)| Application {
                id,
                name: &job.spec.name,
                start_time: job.submitted,
                end_time: job.ended.unwrap_or(-1),
                duration: duration(job.submitted, job.ended),
                status: job_state(job),
                jobs: BTreeMap::from([(job_state(job), 1)]),
            })
            .collect();
        HttpResponse::Ok().json(BTreeMap::from([("applications", all)]))
    }))
}

async fn application(id: Path<String>, cluster: Data<Cluster>) -> Answer {
    let record = record(&cluster, &id)?;
    let time = |state: &str| record.times.get(state).copied().unwrap_or(0);

    ok(json!({
        "id": *id,
        "name": record.spec.name,
        "status": job_state(&record),
        "start-time": record.submitted,
        "end-time": record.ended.unwrap_or(-1),
        "duration": duration(record.submitted, record.ended),
        "timestamps": {
            "CREATED": record.submitted,
            "RUNNING": time("RUNNING"),
            "FAILING": 0,
            "FAILED": time("FAILED"),
            "CANCELING": 0,
            "CANCELED": time("CANCELED"),
            "FINISHED": time("FINISHED"),
        },
        "jobs": [Overview::of(&id, &record)],
    }))
}

async fn details(view: JobView) -> Answer {
    let record = &view.record;
    let vertices: Vec<Value> = view.vertices().iter().map(|v| vertex_entry(&view, v)).collect();
    let max_parallelism = view.vertices().iter().map(|v| v.max_parallelism).max();

    ok(json!({
        "jid": view.id,
        "application-id": view.id,
        "name": record.spec.name,
        "isStoppable": false,
        "state": job_state(record),
        "job-type": "STREAMING",
        "schedulerType": "Default",
        "start-time": record.submitted,
        "end-time": record.ended.unwrap_or(-1),
        "duration": duration(record.submitted, record.ended),
        "maxParallelism": max_parallelism.map_or(-1, i64::from),
        "now": now(),
        "timestamps": timestamps(record),
        "vertices": vertices,
        "status-counts": counts(task_state(record), view.vertices().len() as u32),
        "plan": plan_of(&view),
        "pending-operators": 0,
    }))
}

async fn status(id: Path<String>, cluster: Data<Cluster>) -> Answer {
    ok(json!({ "status": job_state(&record(&cluster, &id)?) }))
}

fn plan_of(view: &JobView) -> Value {
    plan_nodes(&view.id, &view.record.spec.name, view.vertices())
}

/// Returns a plan in Flink's format, the last vertices first.
pub(super) fn plan_nodes(id: &str, name: &str, vertices: &[PlanVertex]) -> Value {
    let nodes = vertices.iter().rev().map(|vertex| {
        let names = vertex.operators.iter().map(|operator| operator.name.as_str());
        let mut node = json!({
            "id": flink_vertex_id(vertex),
            "operator": "",
            "parallelism": vertex.parallelism,
            "operator_strategy": "",
            "description": names.collect::<Vec<_>>().join("<br/>+- ") + "<br/>",
            "optimizer_properties": {},
        });

        let inputs: Vec<Value> = vertex
            .inputs
            .iter()
            .enumerate()
            .filter_map(|(number, input)| {
                let from = vertices.iter().find(|other| other.id == input.from)?;
                Some(json!({
                    "id": flink_vertex_id(from),
                    "num": number,
                    "exchange": "pipelined_bounded",
                    "ship_strategy": input.kind.to_string().to_uppercase(),
                }))
            })
            .collect();
        if !inputs.is_empty() {
            node["inputs"] = json!(inputs);
        }
        node
    });

    json!({
        "jid": id,
        "name": name,
        "type": "STREAMING",
        "nodes": nodes.collect::<Vec<_>>(),
    })
}

async fn plan(view: JobView) -> Answer {
    ok(json!({ "plan": plan_of(&view) }))
}

async fn config_of(view: JobView) -> Answer {
    let description = view.report.as_ref().map(|report| &report.description);
    let recovery = description.and_then(|description| description.recovery.as_ref());
    let restart = match recovery {
        Some(recovery) => serde_json::to_string(&recovery.restart).unwrap_or_default(),
        None => "none, as the job takes no checkpoints".to_owned(),
    };
    let spec = &view.record.spec;
    let variables = spec.environment.iter().map(|(name, _)| (name.clone(), json!("******")));

    ok(json!({
        "jid": view.id,
        "name": spec.name,
        "execution-config": {
            "restart-strategy": restart.trim_matches('"'),
            "job-parallelism": description.map_or(spec.slots, |d| d.settings.parallelism),
            "object-reuse-mode": true,
            // Values may be secret.
            "user-config": variables.collect::<serde_json::Map<_, _>>(),
        },
    }))
}

#[derive(Deserialize, JsonSchema)]
struct Limit {
    /// The most failures in the answer.
    #[serde(rename = "maxExceptions")]
    exceptions: Option<usize>,
}

fn failure(name: &str, text: &str, at: i64, task: Option<&str>) -> Value {
    let mut failure = json!({
        "exceptionName": name,
        "stacktrace": text,
        "timestamp": at,
        "failureLabels": {},
        "concurrentExceptions": [],
    });
    if let Some(task) = task {
        failure["taskName"] = json!(task);
    }
    failure
}

/// Returns the failures of a job, the latest first.
fn failures(view: &JobView) -> Vec<Value> {
    let mut failures: Vec<Value> = view
        .record
        .restarts
        .iter()
        .map(|restart| {
            let operator = restart.operator.as_deref();
            failure("Failure", &restart.reason, restart.at, operator)
        })
        .collect();

    let is_known = |at| view.record.restarts.iter().any(|known| known.at == at);
    // The last failure causes no restart, and masters of older programs don't report theirs.
    let others = view
        .report
        .iter()
        .flat_map(|report| &report.events)
        .filter(|event| event.kind == EventKind::Failure && !is_known(event.at))
        .map(|event| failure("Failure", &event.text, event.at, event.operator.as_deref()))
        .collect::<Vec<_>>();

    let end = view.record.end.as_ref();
    // A job that failed at its start, or long ago, has no stored events.
    if let Some(error) = end.and_then(|end| end.error.as_ref())
        && others.is_empty()
    {
        let at = view.record.ended.unwrap_or_default();
        failures.push(failure("Failure", &error.to_string(), at, error.operator()));
    }

    failures.extend(others);
    failures.sort_by_key(|failure| std::cmp::Reverse(failure["timestamp"].as_i64()));
    failures
}

async fn exceptions(Options(limit): Options<Limit>, view: JobView) -> Answer {
    let mut entries = failures(&view);
    let limit = limit.exceptions.unwrap_or(20);
    let truncated = entries.len() > limit;
    entries.truncate(limit);
    ok(json!({ "exceptionHistory": { "entries": entries, "truncated": truncated } }))
}

async fn application_exceptions(view: JobView) -> Answer {
    ok(json!({ "exceptionHistory": { "entries": failures(&view) } }))
}

/// Returns empty lists: Tidegate has no accumulators, and user code reports metrics instead.
async fn accumulators(id: Path<String>, cluster: Data<Cluster>) -> Answer {
    record(&cluster, &id)?;
    ok(json!({
        "job-accumulators": [],
        "user-task-accumulators": [],
        "serialized-user-task-accumulators": {},
    }))
}

async fn result(id: Path<String>, cluster: Data<Cluster>) -> Answer {
    let record = record(&cluster, &id)?;
    let Some(ended) = record.ended else {
        return ok(json!({ "status": { "id": "IN_PROGRESS" } }));
    };

    let status = match job_state(&record) {
        "FINISHED" => "SUCCEEDED",
        other => other,
    };
    ok(json!({
        "status": { "id": "COMPLETED" },
        "job-execution-result": {
            "id": *id,
            "name": record.spec.name,
            "application-status": status,
            "accumulator-results": {},
            "net-runtime": duration(record.submitted, Some(ended)),
            "application-id": *id,
            "start-time": record.submitted,
            "end-time": ended,
        },
    }))
}

/// Returns the metrics of a job. Most are numbers; the location of the last checkpoint is not.
fn values(view: &JobView) -> Vec<(String, String)> {
    let shown = view.report.as_ref().map(|report| &report.checkpoints);
    let counts = shown.map(|shown| shown.counts).unwrap_or_default();
    let last = shown.and_then(|shown| shown.latest.completed.as_ref());
    let number = |value: Option<i64>| value.unwrap_or(-1).to_string();
    let uptime = match view.record.ended {
        None if view.report.is_some() => now() - view.began(),
        _ => 0,
    };

    let values = [
        ("uptime", uptime.to_string()),
        ("runningTime", uptime.to_string()),
        ("downtime", "0".to_owned()),
        ("numRestarts", view.record.attempts().saturating_sub(1).to_string()),
        ("totalNumberOfCheckpoints", counts.total.to_string()),
        ("numberOfCompletedCheckpoints", counts.completed.to_string()),
        ("numberOfFailedCheckpoints", counts.failed.to_string()),
        ("numberOfInProgressCheckpoints", counts.in_progress.to_string()),
        ("lastCompletedCheckpointId", number(last.map(|last| last.id.0 as i64))),
        ("lastCheckpointDuration", number(last.map(|last| last.end_to_end_duration))),
        ("lastCheckpointSize", number(last.map(|last| last.state_size as i64))),
        ("lastCheckpointFullSize", number(last.map(|last| last.state_size as i64))),
        ("lastCheckpointPersistedData", number(last.map(|last| last.persisted_data as i64))),
        ("lastCheckpointCompletedTimestamp", number(last.map(|last| last.latest_ack_timestamp))),
        (
            "lastCheckpointExternalPath",
            last.and_then(|last| last.external_path.clone()).unwrap_or_else(|| "n/a".to_owned()),
        ),
    ];
    values.map(|(id, value)| (id.to_owned(), value)).to_vec()
}

async fn job_metrics(Options(choice): Options<Choice>, view: JobView) -> Answer {
    ok(metrics::list_texts(&choice, &values(&view)))
}

async fn all_metrics(Options(choice): Options<Choice>, masters: Data<Masters>) -> Answer {
    let chosen = choice.jobs()?;
    let ids: Vec<String> = masters.cluster.replica.read(|cluster_state| match chosen {
        // As in Flink, a job that is gone is left out.
        Some(chosen) => {
            chosen.into_iter().filter(|id| cluster_state.jobs.contains_key(id)).collect()
        }
        None => cluster_state.open_jobs().map(|(id, _)| id.clone()).collect(),
    });

    // Request all reports together: each master that does not answer costs some seconds.
    let views = try_join_all(ids.iter().map(|id| view(&masters, id))).await?;
    let numbers = views.iter().map(|view| {
        values(view).into_iter().filter_map(|(id, value)| Some((id, value.parse().ok()?))).collect()
    });
    ok(metrics::aggregate(&choice, &numbers.collect::<Vec<_>>())?)
}
