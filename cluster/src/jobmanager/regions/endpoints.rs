//! Registers the endpoint of this JobManager's region, and checks all endpoints as clients reach them. The checks are for the
//! status and for alerts: only reports decide that a region is lost.

use super::set_endpoint;
use crate::jobmanager::http::certificates::endpoint_clients;
use crate::jobmanager::state::manager::JobManager;
use crate::regions::RegionSettings;
use crate::registry::ClusterState;
use crate::root_cause::root_cause;
use futures_util::future::{join, join_all};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tidegate_actors::cluster_client::RegionEndpoint;

/// The path of a check, unless the settings name another one.
const DEFAULT_PATH: &str = "/health";

/// The longest wait for the answer of an endpoint, or of the leader.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The time between two searches for new endpoints, and between two attempts to register one.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Runs for as long as this process does.
pub(in crate::jobmanager) async fn run(manager: Arc<JobManager>, settings: RegionSettings) {
    join(register(&manager), check_all(&manager, &settings)).await;
}

/// Registers the endpoint in this JobManager's settings, once after its start.
async fn register(manager: &JobManager) {
    let Some(endpoint) = &manager.settings.region_endpoint else {
        return;
    };
    while let Err(reason) = send_registration(manager, endpoint).await {
        tracing::debug!("could not register the endpoint of this region, retrying: {reason}");
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

async fn send_registration(manager: &JobManager, endpoint: &RegionEndpoint) -> Result<(), String> {
    let region = &manager.settings.region;
    let leadership = manager.replica.leadership();
    if leadership.leads {
        return set_endpoint(manager, region.clone(), endpoint)
            .await
            .map_err(|error| error.to_string());
    }

    let leader = manager.url(leadership.leader).ok_or("no JobManager leads")?;
    let url = format!("{leader}/tidegate/v1/regions/{region}");
    let body = serde_json::to_vec(endpoint).map_err(|error| error.to_string())?;
    manager
        .clients
        .jobmanagers
        .put(url)
        .timeout(REQUEST_TIMEOUT)
        .bearer_auth(&manager.settings.token)
        .header("content-type", "application/json")
        .body(body)
        .send()
        .await
        .and_then(reqwest::Response::error_for_status)
        .map_err(|error| root_cause(&error))?;
    Ok(())
}

/// Checks all endpoints while this JobManager leads: once in each interval, and when one has changed.
async fn check_all(manager: &JobManager, settings: &RegionSettings) {
    let clients = endpoint_clients(&manager.settings);
    let mut last = None::<(Instant, u64, BTreeMap<String, String>)>;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let leadership = manager.replica.leadership();
        if !leadership.leads || manager.view_regions(|_, _| ()).is_none() {
            continue;
        }

        let urls = manager.replica.read(|state| check_urls(settings, state));
        let is_fresh = last.as_ref().is_some_and(|(at, term, checked)| {
            at.elapsed() < settings.health_check_interval
                && *term == leadership.term
                && *checked == urls
        });
        if is_fresh {
            continue;
        }

        let began = Instant::now();
        let results = join_all(urls.values().map(|url| check(&clients, url))).await;
        manager.view_regions(|_, lead| {
            let known = std::mem::take(&mut lead.endpoints);
            for ((region, url), result) in urls.iter().zip(results) {
                if let Err(reason) = &result
                    && known.get(region) != Some(&false)
                {
                    tracing::warn!(
                        "the endpoint of region {region} fails its check at {url}: {reason}"
                    );
                }
                lead.endpoints.insert(region.clone(), result.is_ok());
            }
        });
        last = Some((began, leadership.term, urls));
    }
}

/// Returns the URL of each region's check.
fn check_urls(settings: &RegionSettings, state: &ClusterState) -> BTreeMap<String, String> {
    settings
        .names(state)
        .filter_map(|region| {
            let endpoint = settings.endpoint(state, region)?;
            let path = settings.health_check_paths.get(region).map_or(DEFAULT_PATH, String::as_str);
            Some((region.to_owned(), format!("{endpoint}{path}")))
        })
        .collect()
}

/// Requests a URL, without the token. Returns the reason why it fails with the last client that could try it.
async fn check(clients: &[reqwest::Client], url: &str) -> Result<(), String> {
    let mut reason = "could not create a client".to_owned();
    for client in clients {
        match client.get(url).timeout(REQUEST_TIMEOUT).send().await {
            Ok(answer) if answer.status().is_success() => return Ok(()),
            Ok(answer) => return Err(format!("it answers {}", answer.status())),
            // Other certificates don't help where nothing answers, or without TLS.
            Err(error) if error.is_timeout() || !url.starts_with("https:") => {
                return Err(root_cause(&error));
            }
            Err(error) => reason = root_cause(&error),
        }
    }
    Err(reason)
}
