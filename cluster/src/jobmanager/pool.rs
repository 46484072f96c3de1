//! Changes the number of TaskManagers: the cluster state has the desired ones, and the leader starts and stops them.

pub(super) mod draining;
mod plan;
pub(super) mod reconciler;

use super::http::failure::{Answer, Failure};
use super::http::permission::Permission::Manage;
use super::http::route::{Entry, get, post};
use super::state::manager::{JobManager, PoolProblem};
use super::taskmanagers::taskmanager_statuses;
use crate::registry::{ClusterState, Command, Refused};
use actix_web::HttpResponse;
use actix_web::web::{Data, Json};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tidegate_engine::clock::Clock;

/// The longest wait of a new leader for the reports of TaskManagers, and the time between two checks.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) const ROUTES: &[Entry] = &[
    post(
        Manage,
        "/tidegate/v1/taskmanagers/count",
        "Changes the number of TaskManagers; the cluster starts and stops its own ones",
        |r| r.to(resize),
    )
    .takes::<u32>()
    .answers::<PoolSize>(),
    get(
        "/tidegate/v1/taskmanagers/problems",
        "Lists the reasons why desired TaskManagers are missing",
        |r| r.to(problems),
    )
    .answers::<Vec<PoolProblem>>(),
];

/// The number of TaskManagers after a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PoolSize {
    /// The TaskManagers that the cluster starts itself.
    pub own: u32,
    /// The TaskManagers that somebody has started. The cluster doesn't stop them.
    pub others: u32,
}

async fn problems(manager: Data<JobManager>) -> HttpResponse {
    HttpResponse::Ok().json(manager.pool_problems())
}

async fn resize(count: Json<u32>, manager: Data<JobManager>) -> Answer {
    let Some(settings) = &manager.settings.orchestrator else {
        let reason = "this cluster can't start TaskManagers; set taskmanager.orchestrator for its JobManagers";
        return Err(Failure::Invalid(reason.to_owned()));
    };

    wait_for_reports(&manager).await;
    let statuses = taskmanager_statuses(&manager);
    let others =
        statuses.iter().filter(|status| status.instance.is_empty() && status.slots > 0).count()
            as u32;
    let own = count.saturating_sub(others);

    let (min, max) = (settings.min_instances, settings.max_instances);
    if own > max {
        return Err(Failure::Invalid(format!(
            "the cluster starts {max} TaskManagers at most; raise taskmanager.instances.max of its JobManagers"
        )));
    }
    if own < min {
        return Err(Failure::Invalid(format!(
            "the cluster keeps {} TaskManagers at least, because taskmanager.instances.min is {min}",
            min + others
        )));
    }
    if !manager.replica.read(ClusterState::keeps_history) {
        let reason = "some JobManagers run an older version; upgrade them first";
        return Err(Failure::Invalid(reason.to_owned()));
    }

    tracing::info!(own, others, "changing the number of TaskManagers");
    loop {
        let pool = manager.replica.read(|state| state.pool.clone());
        let present = pool.kept().count() as u32;
        let surplus = present.saturating_sub(own) as usize;
        let command = Command::Resize {
            last_instance: pool.last_instance,
            add: own.saturating_sub(present),
            drain: plan::least_used(&pool, &used_slots(&manager), surplus),
            at: now(),
        };
        match manager.replica.propose(command).await? {
            // The leader has replaced an instance meanwhile.
            Err(Refused::Resized) => {}
            applied => break applied?,
        }
    }
    Ok(HttpResponse::Ok().json(PoolSize { own, others }))
}

/// Waits until all TaskManagers have reported or are lost. A new leader would count too few, and treat busy ones as idle.
async fn wait_for_reports(manager: &JobManager) {
    let began = Instant::now();
    while began.elapsed() < REPORT_TIMEOUT {
        let alive = manager.sessions.alive();
        let is_complete = manager.replica.read(|state| {
            state.keeps_history()
                && state
                    .taskmanagers
                    .iter()
                    .all(|(id, known)| known.lost.is_some() || alive.contains_key(id))
        });
        if is_complete {
            return;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the used slots of each instance that reports.
fn used_slots(manager: &JobManager) -> BTreeMap<String, u32> {
    taskmanager_statuses(manager)
        .into_iter()
        .map(|status| (status.instance, status.slots - status.free))
        .collect()
}

fn now() -> i64 {
    Clock::System.now().0
}
