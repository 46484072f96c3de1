//! Reaches the masters of jobs. They listen at ports that the system chooses, which no firewall between regions opens. So
//! requests to another region go to one of its JobManagers, which relays them.

use super::forward::relay;
use super::http::{Answer, Entry, Failure, routes};
use super::region_monitor::{GetSigns, RegionMonitor};
use super::state::{Cluster, Reports};
use crate::actor::Mailbox;
use crate::registry::ClusterState;
use crate::root_cause::root_cause;
use actix_web::HttpRequest;
use actix_web::http::Method;
use actix_web::web::{Bytes, Data};
use reqwest::header::CONTENT_TYPE;
use reqwest::{Client, Response};
use std::cmp::Reverse;
use std::net::SocketAddr;
use std::sync::Arc;
use tidegate_actors::failpoints;

/// The start of the paths with which JobManagers ask each other to relay a request.
const PREFIX: &str = "/tidegate/v1/internal/relay/";
const PATH: &str = "/tidegate/v1/internal/relay/{job}/{path:.*}";

// All are local: the leader may be far away.
pub(super) const ROUTES: &[Entry] = routes! {
    /// Relays a request from another region to the master of a job.
    GET(JobManager) PATH => relay_request, local();
    /// Relays a request with a body from another region to the master of a job.
    POST(JobManager) PATH => relay_request, local();
    /// Returns the metadata of a checkpoint, for its copy in another region.
    GET(Internal) "/tidegate/v1/internal/masters/{job}/checkpoints/{id:[0-9]+}" => relay_checkpoint, local();
    /// Returns files of a checkpoint, for its copy in another region.
    POST(Internal) "/tidegate/v1/internal/masters/{job}/checkpoints/{id:[0-9]+}/files" => relay_checkpoint, local();
};

/// The way to the masters of all jobs.
pub(super) struct Masters {
    pub cluster: Arc<Cluster>,
    pub monitor: Mailbox<RegionMonitor>,
    pub reports: Reports,
}

/// The master of a job.
#[derive(Clone)]
pub(super) struct MasterAddress {
    pub job: String,
    address: SocketAddr,
    /// Its region; empty on a cluster without regions.
    region: String,
}

impl MasterAddress {
    /// Returns the master of a job, once it has reported its address. In a lost region, requests would wait in vain.
    pub fn of(state: &ClusterState, id: &str) -> Option<Self> {
        let job = state.jobs.get(id)?;
        if state.regions.is_lost(&job.placement.region) {
            return None;
        }

        Some(MasterAddress {
            job: id.to_owned(),
            address: job.address?,
            region: job.placement.region.clone(),
        })
    }

    /// Sends a request about the job. `path` follows the job's id.
    pub async fn request_job(&self, masters: &Masters, path: &str) -> reqwest::Result<Response> {
        let path = format!("/tidegate/v1/jobs/{}{path}", self.job);
        self.request(masters, &path, None).await
    }

    /// Sends a GET request, or a POST request with a body.
    pub async fn request(
        &self,
        masters: &Masters,
        path: &str,
        body: Option<Bytes>,
    ) -> reqwest::Result<Response> {
        let cluster = &masters.cluster;
        let mut relays = self.relays(masters).await.into_iter().peekable();
        while let Some(relay) = relays.next() {
            let url = format!("{relay}{PREFIX}{}{path}", self.job);
            match send(cluster, &cluster.clients.jobmanagers, url, body.clone()).await {
                Err(_) if relays.peek().is_some() => {}
                answer => return answer,
            }
        }

        self.request_directly(cluster, path, body).await
    }

    async fn request_directly(
        &self,
        cluster: &Cluster,
        path: &str,
        body: Option<Bytes>,
    ) -> reqwest::Result<Response> {
        let scheme = if cluster.settings.has_certificates() { "https" } else { "http" };
        let url = format!("{scheme}://{}{path}", self.address);
        send(cluster, &cluster.clients.masters, url, body).await
    }

    /// Returns the URLs of the JobManagers in the master's region, sorted by their latest message, newest first. There are none
    /// if this JobManager is one of them.
    async fn relays(&self, Masters { cluster, monitor, .. }: &Masters) -> Vec<String> {
        let Some(settings) = &cluster.settings.regions else {
            return Vec::new();
        };

        let mut relays = cluster.replica.read(|state| {
            state
                .members
                .iter()
                .filter(|(_, member)| settings.of_member(state, &member.region) == self.region)
                .map(|(id, member)| (*id, cluster.settings.url_of(member)))
                .collect::<Vec<_>>()
        });
        if relays.iter().any(|(id, _)| *id == cluster.replica.id()) {
            return Vec::new();
        }

        let signs = monitor.ask(GetSigns).await.unwrap_or_default();
        relays.sort_by_key(|(id, _)| Reverse(signs.heard.get(id)));
        relays.into_iter().map(|(_, url)| url).collect()
    }
}

async fn send(
    cluster: &Cluster,
    client: &Client,
    url: String,
    body: Option<Bytes>,
) -> reqwest::Result<Response> {
    let request = match body {
        Some(body) => client.post(url).header(CONTENT_TYPE, "application/json").body(body),
        None => client.get(url),
    };
    request.bearer_auth(&cluster.settings.token).send().await
}

/// Returns the master of the job in a request's path, and the body if the request may have one.
fn read_request(
    request: &HttpRequest,
    body: Bytes,
    cluster: &Cluster,
) -> Result<(MasterAddress, Option<Bytes>), Failure> {
    failpoints::reach("relay::before_request");
    let id = request.match_info().get("job").unwrap_or_default();
    let master = cluster
        .replica
        .read(|state| MasterAddress::of(state, id))
        .ok_or_else(|| Failure::Missing(format!("job {id} has no master now")))?;
    Ok((master, (request.method() == Method::POST).then_some(body)))
}

fn answer_of(master: &MasterAddress, answer: reqwest::Result<Response>) -> Answer {
    answer.map(relay).map_err(|error| {
        let job = &master.job;
        let cause = root_cause(&error);
        Failure::Missing(format!("job {job} does not answer: {cause}"))
    })
}

async fn relay_request(request: HttpRequest, body: Bytes, cluster: Data<Cluster>) -> Answer {
    let (master, body) = read_request(&request, body, &cluster)?;
    // The master's path follows the job's id.
    let path = request
        .uri()
        .path_and_query()
        .and_then(|path| path.as_str().strip_prefix(PREFIX))
        .and_then(|path| Some(&path[path.find('/')?..]))
        .unwrap_or("/");

    answer_of(&master, master.request_directly(&cluster, path, body).await)
}

async fn relay_checkpoint(request: HttpRequest, body: Bytes, masters: Data<Masters>) -> Answer {
    let (master, body) = read_request(&request, body, &masters.cluster)?;
    answer_of(&master, master.request(&masters, request.path(), body).await)
}
