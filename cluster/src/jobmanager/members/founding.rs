//! The start of a JobManager without a cluster state: it founds a cluster, or joins one.
//!
//! A JobManager that has lost its disk looks like a new one, and must not vote under its old number. So a cluster is only
//! founded after all of its first members have answered that they are new, too.

use super::admission::{Admission, FOUNDING_PATH, Founding, JOIN_PATH};
use super::outside::Outside;
use crate::jobmanager::settings::{JobManagerError, JobManagerSettings};
use crate::raft::Birth;
use crate::registry::{ClusterState, Member};
use actix_web::http::Uri;
use reqwest::{Client, RequestBuilder};
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::net::{IpAddr, TcpListener};
use std::time::{Duration, Instant};

/// The time between two rounds of requests to the other JobManagers.
const POLL_INTERVAL: Duration = Duration::from_millis(30);

/// The longest wait for an answer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// The time after which a waiting JobManager logs the reason.
const NOTICE_DELAY: Duration = Duration::from_secs(5);

/// Waits until this JobManager can found or join a cluster. Returns its first cluster state, and the members that it has to know.
pub(crate) async fn birth(
    settings: &JobManagerSettings,
    listener: &TcpListener,
    client: &Client,
) -> Result<(Birth, BTreeMap<u64, Member>), JobManagerError> {
    check_url(settings)?;

    let reason = "this JobManager waits for the others, to found a cluster or to join theirs";
    let outside = Outside::serve(settings, listener, reason.to_owned(), true)?;
    let found = decide(settings, client).await;
    outside.stop().await;

    // The server may have changed this mode of the shared socket.
    listener.set_nonblocking(true)?;
    found
}

/// Returns `true` if two URLs lead to the same JobManager.
fn is_same(one: &str, other: &str) -> bool {
    let address = |url: &str| {
        let url = url.split("://").last().unwrap_or_default();
        url.trim_end_matches('/').to_lowercase()
    };
    address(one) == address(other)
}

/// Fails if the others can't reach this JobManager at its URL. If all had the URL `0.0.0.0`, each would found its own cluster.
fn check_url(settings: &JobManagerSettings) -> Result<(), JobManagerError> {
    let url = &settings.url;
    let has_others = settings.members.iter().any(|other| !is_same(other, url));
    let uri = url.parse::<Uri>().ok();
    let host = uri
        .as_ref()
        .and_then(|uri| uri.host())
        .and_then(|host| host.trim_matches(['[', ']']).parse::<IpAddr>().ok());
    if has_others && host.is_some_and(|host| host.is_unspecified()) {
        return Err(settings.not_among_members());
    }
    Ok(())
}

async fn decide(
    settings: &JobManagerSettings,
    client: &Client,
) -> Result<(Birth, BTreeMap<u64, Member>), JobManagerError> {
    let me = Member { url: settings.url.clone(), region: settings.region.clone() };
    let others: Vec<&String> =
        settings.members.iter().filter(|url| !is_same(url, &me.url)).collect();
    let is_listed = others.len() < settings.members.len() || others.is_empty();
    // All first members run this, so exactly one of them must found the cluster.
    let is_first = others.iter().all(|other| me.url < **other);

    let began = Instant::now();
    let mut has_warned = false;
    loop {
        let mut silent = Vec::new();
        let mut has_cluster = false;
        for other in &others {
            let request = client.get(format!("{other}{FOUNDING_PATH}")).timeout(REQUEST_TIMEOUT);
            match ask(request, &settings.token).await {
                Some(Founding::New) => {}
                Some(Founding::Member) => {
                    has_cluster = true;
                    if let Some(admission) = join(other, &me, &settings.token, client).await {
                        let id = admission.id;
                        tracing::info!("joining the cluster of {other} as JobManager {id}");
                        let first = ClusterState::default();
                        return Ok((Birth { id, first }, admission.members));
                    }
                }
                None => silent.push(other.as_str()),
            }
        }

        let is_late = began.elapsed() > NOTICE_DELAY;
        // An unlisted JobManager may only join a cluster: the others would not wait for it to found one.
        if !is_listed && !has_cluster && (silent.is_empty() || is_late) {
            return Err(settings.not_among_members());
        }
        // A silent member may have a cluster state, so all must answer before a cluster is founded.
        if silent.is_empty() && !has_cluster && is_first {
            let first = ClusterState {
                members: BTreeMap::from([(1, me.clone())]),
                last_member: 1,
                ..ClusterState::default()
            };
            tracing::debug!(url = me.url, "founding a cluster");
            return Ok((Birth { id: 1, first }, BTreeMap::new()));
        }

        if !has_warned && !silent.is_empty() && is_late {
            has_warned = true;
            tracing::warn!(
                "waiting for {}: without a record, this JobManager can't tell whether their cluster exists",
                silent.join(", ")
            );
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Sends a request to another JobManager. Returns `None` if it does not answer, or refuses.
async fn ask<T: DeserializeOwned>(request: RequestBuilder, token: &str) -> Option<T> {
    let answer = request.bearer_auth(token).send().await.ok()?;
    let body = answer.error_for_status().ok()?.bytes().await.ok()?;
    serde_json::from_slice(&body).ok()
}

async fn join(other: &str, me: &Member, token: &str, client: &Client) -> Option<Admission> {
    let request = client
        .post(format!("{other}{JOIN_PATH}"))
        .timeout(5 * REQUEST_TIMEOUT)
        .header("content-type", "application/json")
        .body(serde_json::to_vec(me).ok()?);
    ask(request, token).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_of_one_jobmanager_are_the_same_in_any_spelling() {
        assert!(is_same("http://node1:8081", "HTTP://Node1:8081/"));
        assert!(!is_same("http://node1:8081", "http://node1:8082"));
    }
}
