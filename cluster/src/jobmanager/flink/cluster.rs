//! The routes for the cluster itself: its version, slots, TaskManagers and JobManager.

use super::metrics::{self, Choice};
use super::query::Options;
use super::view::{jobs_in, now, slots};
use super::{Answer, FlinkError, VERSION, ok};
use crate::jobmanager::http::{Entry, routes};
use crate::jobmanager::state::{Cluster, Sessions};
use crate::jobmanager::taskmanagers::{TaskManagerStatus, taskmanager_statuses};
use crate::registry::JobRecord;
use actix_web::web::{Data, Path};
use serde_json::{Value, json};
use tidegate_actors::memory_use::MemoryParts;
use tidegate_actors::memory_use::{cpu_time, resident_bytes, total_memory};
use tidegate_actors::remote::SEGMENT_BYTES;

pub(super) const ROUTES: &[Entry] = routes! {
    /// Returns the settings of the dashboard.
    GET(Read) "/config" => config_info;
    /// Counts TaskManagers, slots and jobs.
    GET(Read) "/overview" => overview;
    /// Lists cached datasets: there are none.
    GET(Read) "/datasets" => datasets;
    /// Lists the settings of the JobManager.
    GET(Read) "/jobmanager/config" => jobmanager_config;
    /// Describes the process of the JobManager.
    GET(Read) "/jobmanager/environment" => environment;
    /// Lists the metrics of the JobManager, or returns those of get.
    GET(Read) "/jobmanager/metrics" => jobmanager_metrics, asks::<Choice>();
    /// Lists the TaskManagers.
    GET(Read) "/taskmanagers" => taskmanagers;
    /// Lists the metrics of all TaskManagers, or returns those of get.
    GET(Read) "/taskmanagers/metrics" => all_metrics, asks::<Choice>();
    /// Describes a TaskManager.
    GET(Read) "/taskmanagers/{id}" => taskmanager;
    /// Lists the metrics of a TaskManager, or returns those of get.
    GET(Read) "/taskmanagers/{id}/metrics" => own_metrics, asks::<Choice>();
};

async fn config_info() -> Answer {
    ok(json!({
        "refresh-interval": 3000,
        "timezone-name": "Coordinated Universal Time",
        "timezone-offset": 0,
        "flink-version": VERSION,
        "flink-revision": format!("Tidegate {}", env!("CARGO_PKG_VERSION")),
        "features": {
            "web-submit": true,
            "web-cancel": true,
            "web-rescale": true,
            "web-history": false,
        },
    }))
}

async fn overview(cluster: Data<Cluster>, sessions: Sessions) -> Answer {
    let (total, free) = slots(&cluster, &sessions);
    let taskmanagers = sessions.alive().len();
    let (running, [finished, cancelled, failed]) = cluster.replica.read(|cluster_state| {
        let running = ["CREATED", "INITIALIZING", "RUNNING", "RESTARTING"];
        let running: usize = running.iter().map(|state| jobs_in(cluster_state, state)).sum();
        let ended = ["FINISHED", "CANCELED", "FAILED"];
        (running, ended.map(|state| jobs_in(cluster_state, state)))
    });

    ok(json!({
        "taskmanagers": taskmanagers,
        "slots-total": total,
        "slots-available": free,
        "jobs-running": running,
        "jobs-finished": finished,
        "jobs-cancelled": cancelled,
        "jobs-failed": failed,
        "flink-version": VERSION,
        "flink-commit": env!("CARGO_PKG_VERSION"),
    }))
}

async fn datasets() -> Answer {
    ok(json!({ "dataSets": [] }))
}

/// Returns the settings of this JobManager, except its token.
pub(super) async fn jobmanager_config(cluster: Data<Cluster>) -> Answer {
    let settings = &cluster.settings;
    let memory = total_memory().unwrap_or(0);
    let all = [
        ("rest.address", settings.url.clone()),
        ("rest.bind-address", settings.listen.ip().to_string()),
        ("rest.port", settings.listen.port().to_string()),
        ("heartbeat.timeout", format!("{} ms", settings.taskmanager_timeout.as_millis())),
        ("jobmanager.members", settings.members.join(",")),
        ("jobmanager.region", settings.region.clone()),
        // The dashboard compares the memory use with these. The only limit is the memory of the machine.
        ("jobmanager.memory.heap.size", format!("{memory}b")),
        ("jobmanager.memory.off-heap.size", "0b".to_owned()),
        ("jobmanager.memory.jvm-metaspace.size", "0b".to_owned()),
        ("jobmanager.memory.jvm-overhead.min", "0b".to_owned()),
        ("jobmanager.memory.jvm-overhead.max", "0b".to_owned()),
    ];

    let all = all.map(|(key, value)| json!({ "key": key, "value": value }));
    ok(json!(all))
}

pub(super) async fn environment() -> Answer {
    ok(json!({
        "jvm": {
            "version": format!("Tidegate {}, without a JVM", env!("CARGO_PKG_VERSION")),
            "arch": std::env::consts::ARCH,
            "options": [],
        },
        "classpath": [],
    }))
}

fn values_of_jobmanager(cluster: &Cluster, sessions: &Sessions) -> Vec<(String, f64)> {
    let (total, free) = slots(cluster, sessions);
    let running = cluster.replica.read(|cluster_state| jobs_in(cluster_state, "RUNNING"));
    let mut values = vec![
        ("taskSlotsTotal".to_owned(), f64::from(total)),
        ("taskSlotsAvailable".to_owned(), f64::from(free)),
        ("numRunningJobs".to_owned(), running as f64),
        ("numRegisteredTaskManagers".to_owned(), sessions.alive().len() as f64),
    ];

    let used = resident_bytes().unwrap_or(0);
    values.extend(metrics::of_process(used, total_memory().unwrap_or(0), cpu_time()));
    values.extend(values_of_parts(Default::default(), Default::default()));
    values
}

async fn jobmanager_metrics(
    Options(choice): Options<Choice>,
    cluster: Data<Cluster>,
    sessions: Sessions,
) -> Answer {
    ok(metrics::list(&choice, &values_of_jobmanager(&cluster, &sessions)))
}

fn values_of(status: &TaskManagerStatus) -> Vec<(String, f64)> {
    let cpu = std::time::Duration::from_millis(status.cpu_ms);
    let mut values = metrics::of_process(status.memory_used, status.memory_total, cpu);
    values.extend(values_of_parts(status.memory_parts_used, status.memory_parts_total));
    values
}

/// Returns Flink's metrics of network and managed memory.
fn values_of_parts(used: MemoryParts, total: MemoryParts) -> [(String, f64); 8] {
    let [used_segments, free_segments, all_segments] = segments(used, total);
    let values = [
        ("Shuffle.Netty.UsedMemory", bytes_of(used_segments)),
        ("Shuffle.Netty.AvailableMemory", bytes_of(free_segments)),
        ("Shuffle.Netty.TotalMemory", bytes_of(all_segments)),
        ("Shuffle.Netty.UsedMemorySegments", used_segments),
        ("Shuffle.Netty.AvailableMemorySegments", free_segments),
        ("Shuffle.Netty.TotalMemorySegments", all_segments),
        ("Flink.Memory.Managed.Used", used.state),
        ("Flink.Memory.Managed.Total", total.state),
    ];
    values.map(|(name, value)| (format!("Status.{name}"), value as f64))
}

/// Returns the used, the free and all segments of a TaskManager.
fn segments(used: MemoryParts, total: MemoryParts) -> [u64; 3] {
    let [used, all] = [used, total].map(|parts| parts.network / SEGMENT_BYTES as u64);
    [used, all.saturating_sub(used), all]
}

fn bytes_of(segments: u64) -> u64 {
    segments * SEGMENT_BYTES as u64
}

/// Returns the memory of a TaskManager that is neither for state nor for the network.
fn program_memory(status: &TaskManagerStatus) -> u64 {
    let MemoryParts { state, network } = status.memory_parts_total;
    status.memory_total.saturating_sub(state).saturating_sub(network)
}

async fn all_metrics(
    Options(choice): Options<Choice>,
    cluster: Data<Cluster>,
    sessions: Sessions,
) -> Answer {
    let values: Vec<_> = taskmanager_statuses(&cluster, &sessions)
        .iter()
        .filter(|status| choice.has_taskmanager(&status.id))
        .map(values_of)
        .collect();
    ok(metrics::aggregate(&choice, &values)?)
}

async fn own_metrics(
    id: Path<String>,
    Options(choice): Options<Choice>,
    cluster: Data<Cluster>,
    sessions: Sessions,
) -> Answer {
    ok(metrics::list(&choice, &values_of(&find(&cluster, &sessions, &id)?)))
}

pub(super) fn find(
    cluster: &Cluster,
    sessions: &Sessions,
    id: &str,
) -> Result<TaskManagerStatus, FlinkError> {
    taskmanager_statuses(cluster, sessions)
        .into_iter()
        .find(|status| status.id == id)
        .ok_or_else(|| FlinkError::missing(format!("TaskManager {id} not found")))
}

/// Returns the resources of some slots in Flink's format, with memory in megabytes.
fn resources(slots: u32, status: &TaskManagerStatus) -> Value {
    let share = f64::from(slots) / f64::from(status.slots.max(1));
    let megabytes = |bytes: u64| (bytes as f64 * share) as u64 >> 20;
    json!({
        "cpuCores": f64::from(slots),
        "taskHeapMemory": megabytes(program_memory(status)),
        "taskOffHeapMemory": 0,
        "managedMemory": megabytes(status.memory_parts_total.state),
        "networkMemory": megabytes(status.memory_parts_total.network),
        "extendedResources": {},
    })
}

fn describe(status: &TaskManagerStatus, cluster: &Cluster) -> Value {
    let runs_here = |job: &&JobRecord| job.workers.iter().any(|site| site.taskmanager == status.id);
    let assigned: u32 = cluster.replica.read(|state| {
        state.open_jobs().map(|(_, job)| job).filter(runs_here).map(|job| job.spec.subtasks).sum()
    });

    json!({
        "id": status.id,
        "path": format!("http://{}", status.host),
        "dataPort": 0,
        "jmxPort": -1,
        // Despite its name, this field has the time of the last heartbeat in Flink, too.
        "timeSinceLastHeartbeat": now() - status.seen_ms as i64,
        "slotsNumber": status.slots,
        "freeSlots": status.free,
        "assignedTasks": assigned,
        "totalResource": resources(status.slots, status),
        "freeResource": resources(status.free, status),
        "hardware": {
            "cpuCores": status.cores,
            "physicalMemory": status.memory_total,
            "freeMemory": status.memory_total.saturating_sub(status.memory_used),
            "managedMemory": status.memory_parts_total.state,
        },
        "memoryConfiguration": {
            "frameworkHeap": 0,
            "taskHeap": program_memory(status),
            "frameworkOffHeap": 0,
            "taskOffHeap": 0,
            "networkMemory": status.memory_parts_total.network,
            "managedMemory": status.memory_parts_total.state,
            "jvmMetaspace": 0,
            "jvmOverhead": 0,
            "totalFlinkMemory": status.memory_total,
            "totalProcessMemory": status.memory_total,
        },
    })
}

async fn taskmanagers(cluster: Data<Cluster>, sessions: Sessions) -> Answer {
    let all = taskmanager_statuses(&cluster, &sessions);
    let all: Vec<Value> = all.iter().map(|status| describe(status, &cluster)).collect();
    ok(json!({ "taskmanagers": all }))
}

async fn taskmanager(id: Path<String>, cluster: Data<Cluster>, sessions: Sessions) -> Answer {
    let status = find(&cluster, &sessions, &id)?;
    let mut answer = describe(&status, &cluster);

    let slots = cluster.replica.read(|cluster_state| {
        cluster_state
            .open_jobs()
            .flat_map(|(id, job)| job.workers.iter().map(move |site| (id, job, site)))
            .filter(|(_, _, site)| site.taskmanager == status.id)
            .flat_map(|(id, job, site)| {
                let tasks = job.spec.subtasks / job.spec.slots.max(1);
                (0..site.slots).map(move |_| (id.clone(), tasks))
            })
            .collect::<Vec<_>>()
    });
    let slots = slots.into_iter().map(|(job, tasks)| {
        json!({ "jobId": job, "resource": resources(1, &status), "assignedTasks": tasks })
    });
    answer["allocatedSlots"] = json!(slots.collect::<Vec<_>>());

    let [used, free, all] = segments(status.memory_parts_used, status.memory_parts_total);
    answer["metrics"] = json!({
        "heapUsed": status.memory_used,
        "heapCommitted": status.memory_used,
        "heapMax": status.memory_total,
        "nonHeapUsed": 0,
        "nonHeapCommitted": 0,
        "nonHeapMax": 0,
        "directCount": 0,
        "directUsed": 0,
        "directMax": 0,
        "mappedCount": 0,
        "mappedUsed": 0,
        "mappedMax": 0,
        "nettyShuffleMemorySegmentsAvailable": free,
        "nettyShuffleMemorySegmentsUsed": used,
        "nettyShuffleMemorySegmentsTotal": all,
        "nettyShuffleMemoryAvailable": bytes_of(free),
        "nettyShuffleMemoryUsed": bytes_of(used),
        "nettyShuffleMemoryTotal": bytes_of(all),
        "garbageCollectors": [],
    });
    ok(answer)
}
