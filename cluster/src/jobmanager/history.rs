//! The history of the cluster's processes: changes of the leader, and lost TaskManagers.

use super::http::{Entry, routes};
use super::state::Cluster;
use crate::registry::{ClusterState, LeaderChange};
use actix_web::HttpResponse;
use actix_web::web::Data;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

pub(super) const ROUTES: &[Entry] = routes! {
    /// Lists the latest leaders, and the TaskManagers that were lost and have not returned.
    GET(Read) "/tidegate/v1/history" => history, answers::<ClusterHistory>();
};

/// The history of a cluster's processes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterHistory {
    /// The latest leaders, oldest first.
    pub leaders: Vec<PastLeader>,
    /// The lost TaskManagers, oldest loss first.
    pub lost: Vec<LostTaskManager>,
}

/// The start of a JobManager's leadership.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PastLeader {
    /// Time of the change, in milliseconds since 1970.
    pub at: i64,
    /// The number of the JobManager.
    pub member: u64,
    /// Its URL; empty if it has left the cluster.
    pub url: String,
    /// Its term.
    pub term: u64,
}

/// A TaskManager that was lost and has not returned.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LostTaskManager {
    /// The id under which it reported.
    pub id: String,
    /// The address of its machine.
    pub host: IpAddr,
    /// The folder of its logs there.
    pub folder: String,
    /// Time of its first report, in milliseconds since 1970.
    pub since: i64,
    /// Time of its loss, in milliseconds since 1970.
    pub at: i64,
    /// The reason.
    pub reason: String,
}

async fn history(cluster: Data<Cluster>) -> HttpResponse {
    let history = cluster.replica.read(|state| {
        let leaders = state.leaders.iter().map(|&LeaderChange { at, member, term }| {
            let url = state.members.get(&member).map(|known| cluster.settings.url_of(known));
            PastLeader { at, member, url: url.unwrap_or_default(), term }
        });
        ClusterHistory { leaders: leaders.collect(), lost: lost_taskmanagers(state) }
    });
    HttpResponse::Ok().json(history)
}

fn lost_taskmanagers(state: &ClusterState) -> Vec<LostTaskManager> {
    let mut lost: Vec<_> = state
        .taskmanagers
        .iter()
        .filter_map(|(id, known)| {
            let loss = known.lost.as_ref()?;
            Some(LostTaskManager {
                id: id.clone(),
                host: known.host,
                folder: known.folder.clone(),
                since: known.since,
                at: loss.at,
                reason: loss.reason.clone(),
            })
        })
        .collect();
    lost.sort_by_key(|lost| lost.at);
    lost
}
