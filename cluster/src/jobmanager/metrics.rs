//! `GET /metrics` for Prometheus. Each JobManager returns its own series. Only the leader adds those of the cluster and
//! of its jobs, so that sums over all JobManagers count nothing twice.

mod families;
mod regions;

use super::http::{Entry, routes};
use super::relay::{MasterAddress, Masters};
use super::scheduler::Scheduler;
use super::state::{Cluster, Sessions};
use super::taskmanagers::taskmanager_statuses;
use crate::actor::{Mailbox, Meters};
use crate::registry::{ClusterState, JobRecord};
use actix_web::HttpResponse;
use actix_web::web::Data;
use families::Families;
use futures_util::future::{join_all, try_join};
use std::collections::BTreeMap;
use std::time::Duration;
use tidegate_actors::journal::JobStatus;
use tidegate_actors::memory_use::{cpu_time, resident_bytes};
use tidegate_engine::metrics::{MetricSample, MetricValue, render_prometheus};

/// The longest wait for the metrics of a job, or for an actor. Prometheus itself waits for 10 s by default.
const TIMEOUT: Duration = Duration::from_secs(2);

pub(super) const ROUTES: &[Entry] = routes! {
    /// Returns the metrics of this JobManager for Prometheus; the leader adds those of the cluster and its jobs.
    GET(Read) "/metrics" => metrics, answers_with("text/plain"), local();
};

async fn metrics(
    masters: Data<Masters>,
    scheduler: Mailbox<Scheduler>,
    meters: Data<Meters>,
) -> HttpResponse {
    let Masters { cluster, monitor, .. } = &**masters;
    let mut samples = samples_of_process(cluster);
    samples.extend(samples_of_actors(cluster, &meters));

    let mut jobs = Vec::new();
    let mut of_regions = String::new();
    let leadership = cluster.replica.leadership();
    if leadership.leads {
        samples.extend(lags_of_members(cluster));
        samples.extend(cluster.replica.read(failed_jobs));
        jobs = cluster.replica.read(running_jobs);

        // The metrics must show an actor that hangs or has a full mailbox, so they don't fail with it.
        let scheduler = scheduler.reserved();
        let text = monitor.inspect(move |view, lead| regions::render(leadership.term, view, lead));
        let answers = tokio::time::timeout(TIMEOUT, try_join(scheduler.sessions(), text));
        if let Ok(Ok((sessions, text))) = answers.await {
            samples.extend(samples_of_cluster(cluster, &sessions));
            of_regions = text.unwrap_or_default();
        }
    }

    let texts =
        join_all(jobs.iter().map(|job| metrics_of_job(&masters, job.master.as_ref()))).await;
    for (job, text) in jobs.iter().zip(&texts) {
        let labels = [("job_id", job.id.as_str()), ("job_name", job.name.as_str())];
        let answers = f64::from(u8::from(text.is_some()));
        samples.push(sample("cluster", "job.answers", &labels, answers));
    }

    let text = render_prometheus(&samples);
    let mut families = Families::default();
    families.add(&text, "");
    families.add(&of_regions, "");
    for (job, text) in jobs.iter().zip(&texts) {
        let label = format!("job_id=\"{}\"", job.id);
        families.add(text.as_deref().unwrap_or_default(), &label);
    }

    HttpResponse::Ok()
        .content_type("text/plain; version=0.0.4; charset=utf-8")
        .body(families.render())
}

/// Returns the metrics that the master of a job serves; `None` if it doesn't answer.
async fn metrics_of_job(masters: &Masters, master: Option<&MasterAddress>) -> Option<String> {
    let request = master?.request(masters, "/metrics", None);
    let text = async { request.await?.error_for_status()?.text().await };
    tokio::time::timeout(TIMEOUT, text).await.ok()?.ok()
}

fn sample(group: &str, name: &str, labels: &[(&str, &str)], value: f64) -> MetricSample {
    MetricSample {
        scope: vec![group.to_owned()],
        labels: labels.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect(),
        name: name.to_owned(),
        value: MetricValue::Gauge(value),
    }
}

/// Makes the value of a sample one that only rises.
fn as_total(mut sample: MetricSample) -> MetricSample {
    if let MetricValue::Gauge(value) = sample.value {
        sample.value = MetricValue::Total(value);
    }
    sample
}

/// Returns the metrics of this JobManager.
fn samples_of_process(cluster: &Cluster) -> Vec<MetricSample> {
    let leadership = cluster.replica.leadership();
    let id = cluster.replica.id().to_string();
    let metric = |name: &str, value| sample("jobmanager", name, &[("jobmanager", &id)], value);
    let votes = cluster.replica.group().voters.contains(&cluster.replica.id());

    vec![
        metric("leads", f64::from(u8::from(leadership.leads))),
        metric("votes", f64::from(u8::from(votes))),
        metric("knows.leader", f64::from(u8::from(leadership.leader > 0))),
        metric("term", leadership.term as f64),
        metric("process.resident.bytes", resident_bytes().unwrap_or(0) as f64),
        as_total(metric("process.cpu.seconds", cpu_time().as_secs_f64())),
    ]
}

fn samples_of_actors(cluster: &Cluster, meters: &Meters) -> Vec<MetricSample> {
    let id = cluster.replica.id().to_string();
    let mut samples = Vec::new();
    for actor in meters.figures() {
        let labels = [("jobmanager", id.as_str()), ("actor", actor.name.as_str())];
        let metric = |name: &str, value| sample("jobmanager", name, &labels, value);
        samples.extend([
            metric("actor.mailbox", actor.queued as f64),
            as_total(metric("actor.messages", actor.messages as f64)),
            as_total(metric("actor.busy.seconds", actor.busy_seconds)),
            metric("actor.longest.turn.seconds", actor.longest_turn_ms / 1000.0),
        ]);
    }
    samples
}

fn lags_of_members(cluster: &Cluster) -> Vec<MetricSample> {
    let members = cluster.replica.read(|state| state.members.clone());
    let lags = cluster.replica.lags().into_iter().filter_map(|(id, lag)| {
        let labels = [("member", &*id.to_string()), ("region_name", &members.get(&id)?.region)];
        Some(sample("cluster", "member.lag", &labels, lag as f64))
    });
    lags.collect()
}

/// Returns the metrics of the cluster that no single process has.
fn samples_of_cluster(cluster: &Cluster, sessions: &Sessions) -> Vec<MetricSample> {
    let (members, mut jobs) = cluster.replica.read(|state| {
        let mut jobs = BTreeMap::<String, u32>::new();
        for job in state.jobs.values() {
            *jobs.entry(job.status.to_string()).or_default() += 1;
        }
        (state.members.len(), jobs)
    });
    // An alert on a status needs its series before the first job has it.
    for status in
        [JobStatus::Initializing, JobStatus::Running, JobStatus::Restarting, JobStatus::Failed]
    {
        jobs.entry(status.to_string()).or_default();
    }

    let taskmanagers = taskmanager_statuses(cluster, sessions);
    let slots: u32 = taskmanagers.iter().map(|taskmanager| taskmanager.slots).sum();
    let free_slots: u32 = taskmanagers.iter().map(|taskmanager| taskmanager.free).sum();
    let total = |name: &str, value| sample("cluster", name, &[], value);
    let mut samples = vec![
        total("jobmanagers", members as f64),
        total("taskmanagers", taskmanagers.len() as f64),
        total("slots", f64::from(slots)),
        total("free.slots", f64::from(free_slots)),
    ];
    samples.extend(jobs.iter().map(|(status, count)| {
        let labels = [("status", status.as_str())];
        sample("cluster", "jobs", &labels, f64::from(*count))
    }));

    for taskmanager in &taskmanagers {
        let host = taskmanager.host.to_string();
        let labels = [("host", host.as_str()), ("taskmanager", taskmanager.id.as_str())];
        let metric = |name: &str, value| sample("taskmanager", name, &labels, value);
        samples.extend([
            metric("memory.used.bytes", taskmanager.memory_used as f64),
            metric("memory.total.bytes", taskmanager.memory_total as f64),
            metric("slots", f64::from(taskmanager.slots)),
            metric("free.slots", f64::from(taskmanager.free)),
        ]);
    }
    samples
}

/// Returns a series for each job that has failed, until another one with its name is submitted.
fn failed_jobs(state: &ClusterState) -> Vec<MetricSample> {
    let is_replaced = |job: &JobRecord| {
        state
            .jobs
            .values()
            .any(|other| other.spec.name == job.spec.name && Some(other.submitted) > job.ended)
    };
    state
        .jobs
        .iter()
        .filter(|(_, job)| job.status == JobStatus::Failed && !is_replaced(job))
        .map(|(id, job)| {
            sample("cluster", "job.failed", &[("job_id", id), ("job_name", &job.spec.name)], 1.0)
        })
        .collect()
}

/// A job that has not ended.
struct RunningJob {
    id: String,
    name: String,
    /// Its master, once that has an address.
    master: Option<MasterAddress>,
}

fn running_jobs(state: &ClusterState) -> Vec<RunningJob> {
    let jobs = state.open_jobs().map(|(id, job)| RunningJob {
        id: id.clone(),
        name: job.spec.name.clone(),
        master: MasterAddress::of(state, id),
    });
    jobs.collect()
}
