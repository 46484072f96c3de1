//! The routes of regions: their status, their endpoints, and orders to move jobs.

pub(super) mod copies;
pub(super) mod registration;

use super::http::{Answer, Caller, Entry, Failure, routes};
use super::region_monitor::{Lead, RegionMonitor};
use super::scheduler::log_decision;
use super::state::Cluster;
use crate::actor::Mailbox;
use crate::raft::Unconfirmed;
use crate::regions::{NO_REGIONS, RegionView, StatusDetails, Switch, status_without_regions};
use crate::registry::{ClusterState, Command, HistoryKind, RegionChange, Request};
use actix_web::HttpResponse;
use actix_web::web::{Data, Json, Path, Query, ReqData};
use schemars::JsonSchema;
use serde::Deserialize;
use std::time::{Duration, Instant};
use tidegate_actors::cluster_client::{RegionEndpoint, RegionsStatus, check_region_name};
use tidegate_engine::clock::Clock;

/// The longest wait until the processes of all regions have reported to a new leader.
const REPORTS_TIMEOUT: Duration = Duration::from_secs(3);

/// The time between two checks for that.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The regions that a cluster may have.
const MAX_REGIONS: usize = 100;

pub(super) const ROUTES: &[Entry] = routes! {
    /// Lists the regions, and the copies of all jobs.
    GET(Read) "/tidegate/v1/regions" => status, answers::<RegionsStatus>();
    /// Sets the endpoint of a region; an unknown region is added.
    PUT(Manage) "/tidegate/v1/regions/{region}" => register, idempotent(), takes::<RegionEndpoint>();
    /// Makes a region the active one, and moves the jobs there; otherwise the status is 409, with the reason.
    POST(Manage) "/tidegate/v1/regions/{region}/failover" => failover, answers::<bool>(), asks::<FailoverOptions>();
    /// Moves the jobs back to a region that has answered for long enough; otherwise the status is 409, with the reason.
    POST(Manage) "/tidegate/v1/regions/{region}/fail-back" => fail_back, answers::<bool>();
};

/// Returns the status in the view of this leader.
pub(super) fn status_of(view: &RegionView<'_>, lead: &Lead) -> RegionsStatus {
    view.status(&StatusDetails {
        copies: &lead.copies,
        overtaken: &lead.overtaken,
        endpoints: &lead.endpoints,
        differing_members: &lead.differing_members,
    })
}

/// Calls `read` until its result is good, or all processes have had the time to report. A new leader would otherwise treat
/// regions as silent.
async fn read_with_reports<R: Send + 'static>(
    monitor: &Mailbox<RegionMonitor>,
    read: impl Fn(&RegionView<'_>, &Lead) -> R + Clone + Send + 'static,
    is_good: impl Fn(&R) -> bool,
) -> Result<R, Failure> {
    let began = Instant::now();
    loop {
        let is_late = began.elapsed() > REPORTS_TIMEOUT;
        let read = read.clone();
        let answer =
            monitor.inspect(move |view, lead| (read(view, lead), view.contacts.has_all_reports));
        match answer.await? {
            Some((result, is_final)) if is_final || is_late || is_good(&result) => {
                return Ok(result);
            }
            None if is_late => return Err(Unconfirmed::NotLeader.into()),
            _ => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

async fn status(cluster: Data<Cluster>, monitor: Mailbox<RegionMonitor>) -> Answer {
    if cluster.settings.regions.is_none() {
        return Ok(HttpResponse::Ok().json(status_without_regions()));
    }

    let is_whole = |status: &RegionsStatus| {
        status.regions.iter().all(|region| region.is_healthy || region.is_lost)
    };
    Ok(HttpResponse::Ok().json(read_with_reports(&monitor, status_of, is_whole).await?))
}

/// Returns the names of all regions. Fails if the cluster has none.
fn region_names(cluster: &Cluster) -> Result<Vec<String>, Failure> {
    let Some(settings) = &cluster.settings.regions else {
        return Err(Failure::Conflict(NO_REGIONS.to_owned()));
    };
    Ok(cluster.replica.read(|state| settings.names(state).map(str::to_owned).collect()))
}

/// Fails unless the cluster has this region.
pub(super) fn check_region(cluster: &Cluster, region: &str) -> Result<(), Failure> {
    let names = region_names(cluster)?;
    if names.iter().any(|name| name == region) {
        return Ok(());
    }

    let region = region.escape_debug();
    let names = names.join(", ");
    Err(Failure::Missing(format!("region '{region}' not found; the cluster has {names}")))
}

/// Fails if a JobManager could not read commands about regions.
fn check_version(cluster: &Cluster) -> Result<(), Failure> {
    if cluster.replica.read(ClusterState::knows_regions) {
        return Ok(());
    }
    let reason = "regions need all JobManagers to run this version; upgrade the others first";
    Err(Failure::Conflict(reason.to_owned()))
}

/// Records the endpoint of a region. Only the leader can.
async fn set_endpoint(
    cluster: &Cluster,
    region: String,
    endpoint: &RegionEndpoint,
) -> Result<(), Failure> {
    check_region_name(&region).map_err(Failure::Invalid)?;
    // The leader sends requests there, so no field may add a path or a user.
    let url = endpoint.to_string();
    if url.parse().as_ref() != Ok(endpoint) {
        let url = url.escape_debug();
        return Err(Failure::Invalid(format!(
            "invalid endpoint '{url}': expected the protocol http or https, a host, and a port from 1"
        )));
    }

    let names = region_names(cluster)?;
    if names.len() >= MAX_REGIONS && !names.contains(&region) {
        let reason = format!("could not add {region}: a cluster has {MAX_REGIONS} regions at most");
        return Err(Failure::Conflict(reason));
    }
    check_version(cluster)?;

    let command = Command::UpdateRegion {
        region,
        change: RegionChange::Registered(endpoint.clone()),
        at: Clock::System.now().0,
    };
    log_decision(&command);
    cluster.change(command).await
}

async fn register(
    region: Path<String>,
    endpoint: Json<RegionEndpoint>,
    cluster: Data<Cluster>,
) -> Answer {
    set_endpoint(&cluster, region.into_inner(), &endpoint).await?;
    Ok(HttpResponse::Ok().finish())
}

async fn switch(
    cluster: &Cluster,
    monitor: &Mailbox<RegionMonitor>,
    switch: Switch,
    region: String,
    caller: &Caller,
) -> Answer {
    check_region(cluster, &region)?;
    check_version(cluster)?;
    let request = Request::new(HistoryKind::Move, &caller.name, Clock::System.now().0)
        .with_detail(region.clone());

    let command =
        read_with_reports(monitor, move |view, _| view.switch(switch, &region), Result::is_ok)
            .await?
            .map_err(Failure::Conflict)?;

    log_decision(&command);
    cluster.carry_out(command.advanced_jobs().to_vec(), request, command).await?;
    Ok(HttpResponse::Ok().json(true))
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, rename_all = "kebab-case")]
struct FailoverOptions {
    /// Also moves jobs that were unprotected when their region was lost; some output appears twice.
    allow_repeats: bool,
}

async fn failover(
    region: Path<String>,
    options: Query<FailoverOptions>,
    caller: ReqData<Caller>,
    cluster: Data<Cluster>,
    monitor: Mailbox<RegionMonitor>,
) -> Answer {
    let order = if options.allow_repeats { Switch::FailoverWithRepeats } else { Switch::Failover };
    switch(&cluster, &monitor, order, region.into_inner(), &caller).await
}

async fn fail_back(
    region: Path<String>,
    caller: ReqData<Caller>,
    cluster: Data<Cluster>,
    monitor: Mailbox<RegionMonitor>,
) -> Answer {
    switch(&cluster, &monitor, Switch::FailBack, region.into_inner(), &caller).await
}
