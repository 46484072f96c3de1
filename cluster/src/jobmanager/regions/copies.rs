//! The part of reports that concerns regions: copies of TaskManagers, and checkpoints of jobs that may move.

use crate::jobmanager::http::failure::Failure;
use crate::jobmanager::state::manager::JobManager;
use crate::regions::Copier;
use crate::registry::{Command, JobRecord};
use actix_web::web::Data;
use std::time::{Duration, Instant};
use tidegate_actors::cluster_client::{CopyOrder, CopyReport, JobTraits, MasterReport, storage_in};
use tidegate_actors::failpoints;
use tidegate_actors::journal::{JobStatus, shortened};

/// The longest wait of a request to record a checkpoint that is held back. Its master repeats it.
const HOLD_TIMEOUT: Duration = Duration::from_secs(3);

/// The time between two checks whether it is still held.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Handles the report of a TaskManager. Returns its orders for copies, and the programs that it should have.
pub(in crate::jobmanager) fn exchange(
    manager: &Data<JobManager>,
    id: &str,
    region: &str,
    reports: &[CopyReport],
) -> (Vec<CopyOrder>, Vec<String>) {
    manager.regions.note_report(region);

    let exchanged = manager.view_regions(|view, lead| {
        let copier = Copier {
            id,
            region,
            reports,
            urls_for: &|region| manager.urls_for(view.cluster_state, region),
        };
        let (orders, commands) = lead.copies.exchange(view, copier);
        (orders, commands, view.standby_programs(region))
    });
    let (orders, commands, programs) = exchanged.unwrap_or_default();

    for command in commands {
        // The answer to the report must not wait for a quorum.
        actix_rt::spawn(record(manager.clone(), command));
    }
    (orders, programs)
}

async fn record(manager: Data<JobManager>, command: Command) {
    failpoints::reach("regions::before_record_copy");
    let recorded = manager.change(command.clone()).await;
    failpoints::reach("regions::after_record_copy");

    match &recorded {
        Ok(()) => tracing::debug!(?command, "recorded the work of a TaskManager"),
        Err(error) => {
            tracing::debug!(?command, "could not record the work of a TaskManager: {error}")
        }
    }
    manager
        .view_regions(|view, lead| lead.copies.note_answer(&command, recorded.is_ok(), view.now));
}

/// Records the properties of a job, if they are news on a cluster with regions.
pub(in crate::jobmanager) async fn describe_job(
    manager: &JobManager,
    job: &str,
    run: u64,
    mut traits: JobTraits,
) -> Result<(), Failure> {
    traits.bound = traits.bound.map(shortened);
    let is_news = manager.replica.read(|cluster_state| {
        let record = cluster_state.jobs.get(job).filter(|record| record.run == run);
        let differs =
            record.is_some_and(|record| record.placement.traits.as_ref() != Some(&traits));
        differs && cluster_state.knows_regions() && manager.settings.regions.is_some()
    });

    if is_news {
        let job = job.to_owned();
        // A refusal needs no handling: the checkpoint of a replaced run is rejected next, which stops its master.
        let _ = manager.replica.propose(Command::DescribeJob { job, run, traits }).await?;
    }
    Ok(())
}

/// Waits while a new checkpoint of a job is held back for a move. Returns `true` if it still is.
pub(in crate::jobmanager) async fn stays_held(manager: &JobManager, job: &str, id: u64) -> bool {
    let began = Instant::now();
    loop {
        let is_held = manager.view_regions(|view, lead| {
            let record = view.cluster_state.jobs.get(job);
            // A run that resumes records the newest checkpoint again.
            lead.held.contains(job) && record.is_some_and(|record| id > record.newest_checkpoint())
        });
        if is_held != Some(true) {
            return false;
        }
        if began.elapsed() > HOLD_TIMEOUT {
            return true;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Measures the move of a job, if this report says that it runs in its new region. `record` is from before the report.
pub(in crate::jobmanager) fn note_arrival(
    manager: &JobManager,
    record: &JobRecord,
    report: &MasterReport,
) {
    let is_start = record.status == JobStatus::Initializing && report.status == JobStatus::Running;
    let Some(change) = &record.placement.last_move else {
        return;
    };
    if !is_start || report.run != change.run || report.attempt != 1 {
        return;
    }

    manager.view_regions(|view, lead| {
        let times = if change.is_failover { &lead.failover_times } else { &lead.move_times };
        times.record((view.now - change.since).max(0) as u64);
    });
}

/// Returns the checkpoints that a job's master must keep. If all regions have the same location, they may share the storage,
/// and then its checkpoints are the copies.
pub(in crate::jobmanager) fn shared_checkpoints(record: &JobRecord) -> Vec<u64> {
    let placement = &record.placement;
    let is_shared = placement.storage().is_some_and(|storage| storage_in(storage, "") == storage);
    if !is_shared {
        return Vec::new();
    }
    placement.copies.values().map(|copy| copy.id).collect()
}
