//! Changes the number of TaskManagers: the cluster state has the desired ones, and the leader starts and stops them.

mod actor;
mod draining;
mod plan;
mod reconciler;

pub(super) use actor::{GetProblems, Pool};
pub(super) use draining::Drainer;

use super::http::{Answer, Entry, Failure, routes};
use super::jobs::orders::Orders;
use super::state::{Cluster, Sessions};
use super::taskmanagers::{taskmanager_statuses, wait_for_all_reports};
use crate::actor::Mailbox;
use crate::registry::{ClusterState, Command, Refused};
use actix_web::HttpResponse;
use actix_web::web::{Data, Json};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tidegate_engine::clock::Clock;

pub(super) const ROUTES: &[Entry] = routes! {
    /// Changes the number of TaskManagers; the cluster starts and stops its own ones.
    POST(Manage) "/tidegate/v1/taskmanagers/count" => resize, takes::<u32>(), answers::<PoolSize>();
    /// Lists the reasons why desired TaskManagers are missing.
    GET(Read) "/tidegate/v1/taskmanagers/problems" => problems, answers::<Vec<PoolProblem>>();
};

/// The number of TaskManagers after a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PoolSize {
    /// The TaskManagers that the cluster starts itself.
    pub own: u32,
    /// The TaskManagers that somebody has started. The cluster doesn't stop them.
    pub others: u32,
}

/// The reason why a desired TaskManager is missing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub(super) struct PoolProblem {
    /// The name of the TaskManager; empty if the problem concerns all.
    pub instance: String,
    /// The reason, in the words of Docker or Kubernetes.
    pub reason: String,
    /// `true` if it needs a change, such as a higher quota or another image.
    pub is_lasting: bool,
}

async fn problems(pool: Mailbox<Pool>) -> Answer {
    Ok(HttpResponse::Ok().json(pool.ask(GetProblems).await?))
}

async fn resize(count: Json<u32>, orders: Data<Orders>) -> Answer {
    let Orders { cluster, scheduler } = &**orders;
    let Some(settings) = &cluster.settings.orchestrator else {
        let reason = "this cluster can't start TaskManagers; set taskmanager.orchestrator for its JobManagers";
        return Err(Failure::Invalid(reason.to_owned()));
    };

    // A new leader would count too few TaskManagers, and treat busy ones as idle.
    let sessions = wait_for_all_reports(cluster, scheduler).await?;
    let statuses = taskmanager_statuses(cluster, &sessions);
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
    if !cluster.replica.read(ClusterState::keeps_history) {
        let reason = "some JobManagers run an older version; upgrade them first";
        return Err(Failure::Invalid(reason.to_owned()));
    }

    tracing::info!(own, others, "changing the number of TaskManagers");
    loop {
        let pool = cluster.replica.read(|state| state.pool.clone());
        let present = pool.kept().count() as u32;
        let surplus = present.saturating_sub(own) as usize;
        let command = Command::Resize {
            last_instance: pool.last_instance,
            add: own.saturating_sub(present),
            drain: plan::least_used(&pool, &used_slots(cluster, &sessions), surplus),
            at: Clock::System.now().0,
        };
        match cluster.replica.propose(command).await? {
            // The leader has replaced an instance meanwhile.
            Err(Refused::Resized) => {}
            applied => break applied?,
        }
    }
    Ok(HttpResponse::Ok().json(PoolSize { own, others }))
}

/// Returns the used slots of each instance that reports.
fn used_slots(cluster: &Cluster, sessions: &Sessions) -> BTreeMap<String, u32> {
    taskmanager_statuses(cluster, sessions)
        .into_iter()
        .map(|status| (status.instance, status.slots - status.free))
        .collect()
}
