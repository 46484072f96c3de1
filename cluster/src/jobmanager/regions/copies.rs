//! The part of masters' reports that concerns regions: the checkpoints of jobs that may move.

use crate::actor::{Busy, Mailbox};
use crate::jobmanager::http::Failure;
use crate::jobmanager::region_monitor::{Note, RegionMonitor};
use crate::jobmanager::state::Cluster;
use crate::registry::{Command, JobRecord};
use std::time::{Duration, Instant};
use tidegate_actors::cluster_client::{JobTraits, MasterReport, storage_in};
use tidegate_actors::journal::{JobStatus, shortened};
use tidegate_actors::ledger::Recording;

/// The longest wait of a request to record a checkpoint that is held back. Its master repeats it.
const HOLD_TIMEOUT: Duration = Duration::from_secs(3);

/// The time between two checks whether it is still held.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Records the properties of a job, if they are news on a cluster with regions.
pub(crate) async fn describe_job(
    cluster: &Cluster,
    job: &str,
    run: u64,
    mut traits: JobTraits,
) -> Result<(), Failure> {
    traits.bound = traits.bound.map(shortened);
    let is_news = cluster.replica.read(|cluster_state| {
        let record = cluster_state.jobs.get(job).filter(|record| record.run == run);
        let differs =
            record.is_some_and(|record| record.placement.traits.as_ref() != Some(&traits));
        differs && cluster_state.knows_regions() && cluster.settings.regions.is_some()
    });

    if is_news {
        let job = job.to_owned();
        // A refusal needs no handling: the checkpoint of a replaced run is rejected next, which stops its master.
        let _ = cluster.replica.propose(Command::DescribeJob { job, run, traits }).await?;
    }
    Ok(())
}

/// Waits while a new checkpoint of a job is held back for a move. Returns `true` if it still is.
pub(crate) async fn stays_held(
    monitor: &Mailbox<RegionMonitor>,
    job: &str,
    id: u64,
) -> Result<bool, Busy> {
    let began = Instant::now();
    loop {
        let job = job.to_owned();
        let is_held = monitor.inspect(move |view, lead| {
            let record = view.cluster_state.jobs.get(&job);
            // A run that resumes records the newest checkpoint again.
            lead.held.contains(&job) && record.is_some_and(|record| id > record.newest_checkpoint())
        });
        if is_held.await? != Some(true) {
            return Ok(false);
        }
        if began.elapsed() > HOLD_TIMEOUT {
            return Ok(true);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits until sinks may commit a complete checkpoint, and returns the answer for its master.
///
/// After [`Recording::Unknown`], the master repeats its request here. The status 503 would send it to the other JobManagers,
/// and those of a lost standby cost it a timeout each.
pub(crate) async fn wait_for_release(cluster: &Cluster, job: &str, run: u64, id: u64) -> Recording {
    let deadline = tokio::time::Instant::now() + HOLD_TIMEOUT;
    let mut changes = cluster.replica.changes();
    loop {
        // Even a leader that was replaced may answer, because a release is never taken back.
        if let Some(answer) = cluster.replica.read(|state| state.answer_for(job, run, id)) {
            return answer;
        }
        if !matches!(tokio::time::timeout_at(deadline, changes.changed()).await, Ok(Ok(()))) {
            return Recording::Unknown;
        }
    }
}

/// Returns the arrival of a job, if this report says that it runs in its new region. `record` is from before the report.
pub(crate) fn arrival(record: &JobRecord, report: &MasterReport) -> Option<Note> {
    let change = record.placement.last_move.as_ref()?;
    let is_start = record.status == JobStatus::Initializing && report.status == JobStatus::Running;
    let has_arrived = is_start && report.run == change.run && report.attempt == 1;
    has_arrived.then_some(Note::Arrived { is_failover: change.is_failover, since: change.since })
}

/// Returns the checkpoints that a job's master must keep. If all regions have the same location, they may share the storage,
/// and then its checkpoints are the copies.
pub(crate) fn shared_checkpoints(record: &JobRecord) -> Vec<u64> {
    let placement = &record.placement;
    let is_shared = placement.storage().is_some_and(|storage| storage_in(storage, "") == storage);
    if !is_shared {
        return Vec::new();
    }
    placement.copies.values().map(|copy| copy.id).collect()
}
