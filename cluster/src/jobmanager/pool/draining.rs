//! Moves jobs off TaskManagers that are about to stop. A job never stops in order to move: it waits for room elsewhere.

use crate::jobmanager::jobs::rescale::restart_elsewhere;
use crate::jobmanager::state::manager::JobManager;
use crate::jobmanager::taskmanagers::taskmanager_statuses;
use crate::registry::{ClusterState, JobRecord};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tidegate_actors::cluster_client::TaskManagerReport;
use tidegate_actors::journal::JobStatus;
use tokio::task::JoinHandle;

/// The time between two searches for jobs that can move.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Restarts jobs on other TaskManagers, from a fresh checkpoint, while this JobManager leads.
pub(in crate::jobmanager) async fn run(manager: Arc<JobManager>) {
    let mut moves = HashMap::<String, JoinHandle<()>>::new();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        moves.retain(|_, task| !task.is_finished());
        if !manager.replica.leadership().leads {
            continue;
        }

        for job in find_movable_jobs(&manager) {
            let manager = manager.clone();
            moves.entry(job.clone()).or_insert_with(|| {
                actix_rt::spawn(async move {
                    tracing::info!(job, "moving the job off a TaskManager that stops");
                    if let Err(error) = restart_elsewhere(&manager, &job).await {
                        tracing::warn!(job, "could not move the job: {error}");
                    }
                })
            });
        }
    }
}

/// Returns jobs on draining TaskManagers that fit on the others together.
fn find_movable_jobs(manager: &JobManager) -> Vec<String> {
    let pool = manager.replica.read(|state| state.pool.clone());
    if pool.kept().count() == pool.instances.len() {
        return Vec::new();
    }

    let (draining, others): (Vec<_>, Vec<_>) = taskmanager_statuses(manager)
        .into_iter()
        .partition(|taskmanager| pool.is_leaving(&taskmanager.instance));
    let mut free: u32 = others.iter().map(|taskmanager| taskmanager.free).sum();

    let mut movable = Vec::new();
    manager.replica.read(|state| {
        for (id, job) in &state.jobs {
            let is_affected = draining.iter().any(|taskmanager| runs_on(job, &taskmanager.id));
            let stays = job
                .workers
                .iter()
                .filter(|site| others.iter().any(|taskmanager| taskmanager.id == site.taskmanager));
            let needed = job.spec.slots.saturating_sub(stays.map(|site| site.slots).sum());
            if is_affected && job.spec.checkpoints && needed <= free {
                free -= needed;
                if !job.is_replaced && job.status == JobStatus::Running {
                    movable.push(id.clone());
                }
            }
        }
    });
    movable
}

pub(super) fn runs_on(job: &JobRecord, taskmanager: &str) -> bool {
    let workers = job.workers.iter().map(|site| &site.taskmanager);
    job.end.is_none() && workers.chain(&job.master).any(|site| site == taskmanager)
}

/// Returns `true` if a TaskManager should exit now. It waits for jobs that have no checkpoints or no room elsewhere.
pub(in crate::jobmanager) fn must_exit(
    manager: &JobManager,
    id: &str,
    report: &TaskManagerReport,
) -> bool {
    let max = manager.settings.orchestrator.as_ref().map_or(0, |settings| settings.max_instances);
    manager.replica.read(|ClusterState { pool, jobs, .. }| {
        // After SIGTERM, it would wait in vain for a replacement that the maximum forbids.
        let waits_in_vain = report.is_stopping && pool.kept().count() >= max as usize;
        pool.is_leaving(&report.instance)
            && (waits_in_vain || !jobs.values().any(|job| runs_on(job, id)))
    })
}
