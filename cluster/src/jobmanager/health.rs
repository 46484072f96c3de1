//! Health checks for load balancers and probes: `/health` for the cluster, `/ready` for this JobManager.

use super::http::{Entry, routes};
use super::state::Cluster;
use actix_web::http::StatusCode;
use actix_web::web::Data;
use actix_web::{HttpRequest, HttpResponse};
use schemars::JsonSchema;
use serde::Serialize;

/// The paths of the health checks. A JobManager without a cluster answers them, too.
pub(super) const HEALTH: &str = "/health";
pub(super) const READY: &str = "/ready";

/// The answer of `/health`.
#[derive(Serialize, JsonSchema)]
struct Health {
    /// `running`; `no leader` while none is known; with the option `active`, `standby` outside of the active region.
    status: &'static str,
    /// The number of the JobManager that leads; 0 for none.
    leader: u64,
    /// The region of this JobManager, on a cluster with regions.
    #[serde(skip_serializing_if = "Option::is_none")]
    region: Option<String>,
    /// The region that runs the jobs, on a cluster with regions.
    #[serde(skip_serializing_if = "Option::is_none")]
    active_region: Option<String>,
}

/// The answer of `/ready`.
#[derive(Serialize, JsonSchema)]
struct Readiness {
    /// `ready` or `not ready`.
    status: &'static str,
    /// The reason why it is not ready.
    reason: Option<String>,
}

pub(super) const ROUTES: &[Entry] = routes! {
    /// Tells whether a JobManager leads; without one, the status is 503. With the option active, it is also 503 outside of the
    /// active region.
    GET(Nothing) HEALTH => health, answers::<Health>(), local(), asks::<HealthOptions>(), fails::<Health>(503);
    /// Tells whether this JobManager can take requests; otherwise the status is 503, with the reason.
    GET(Nothing) READY => ready, answers::<Readiness>(), local(), fails::<Readiness>(503);
};

/// Load balancers also write `?active` without a value, so the handler reads the query itself.
#[derive(JsonSchema)]
#[expect(dead_code, reason = "only the description of the API uses it")]
struct HealthOptions {
    /// Answers 503 unless this JobManager is in the active region.
    active: Option<bool>,
}

fn status(is_good: bool) -> StatusCode {
    if is_good { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
}

/// Answers `/health` for a cluster with this leader; 0 for none.
pub(super) fn health_of(leader: u64) -> HttpResponse {
    let text = if leader > 0 { "running" } else { "no leader" };
    let health = Health { status: text, leader, region: None, active_region: None };
    HttpResponse::build(status(leader > 0)).json(health)
}

/// Answers `/ready`.
pub(super) fn readiness(reason: Option<String>) -> HttpResponse {
    let text = match reason {
        None => "ready",
        Some(_) => "not ready",
    };
    let readiness = Readiness { status: text, reason };
    HttpResponse::build(status(text == "ready")).json(readiness)
}

/// Returns the reason why this JobManager can't take requests; `None` if it can.
pub(super) fn obstacle(cluster: &Cluster) -> Option<&'static str> {
    let replica = &cluster.replica;
    if replica.leadership().leader == 0 {
        return Some("no JobManager leads: too few of them answer");
    }
    if !replica.has_caught_up() {
        return Some("it does not have all changes yet that were made before its start");
    }
    let votes = replica.group().voters.contains(&replica.id());
    (!votes).then_some("it has joined the cluster, and does not vote yet")
}

async fn health(request: HttpRequest, cluster: Data<Cluster>) -> HttpResponse {
    let leader = cluster.replica.leadership().leader;
    let settings = match &cluster.settings.regions {
        Some(settings) if leader > 0 => settings,
        _ => return health_of(leader),
    };

    let (region, active) = cluster.replica.read(|state| {
        let region = settings.of_member(state, &cluster.settings.region);
        (region.to_owned(), settings.active(state).to_owned())
    });
    let needs_active = request
        .query_string()
        .split('&')
        .any(|option| ["active", "active=", "active=true"].contains(&option));
    // A JobManager that has just started may not know of a failover yet.
    let is_good = !needs_active || region == active && cluster.replica.has_caught_up();

    HttpResponse::build(status(is_good)).json(Health {
        status: if is_good { "running" } else { "standby" },
        leader,
        region: Some(region),
        active_region: Some(active),
    })
}

async fn ready(cluster: Data<Cluster>) -> HttpResponse {
    readiness(obstacle(&cluster).map(str::to_owned))
}
