//! Registers the endpoint of this JobManager's region.

use super::set_endpoint;
use crate::jobmanager::state::Cluster;
use crate::root_cause::root_cause;
use std::sync::Arc;
use std::time::Duration;
use tidegate_actors::cluster_client::RegionEndpoint;

/// The longest wait for the answer of the leader.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The time between two attempts.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Registers the endpoint in this JobManager's settings, once after its start.
pub(in crate::jobmanager) async fn register(cluster: Arc<Cluster>) {
    let Some(endpoint) = &cluster.settings.region_endpoint else {
        return;
    };
    while let Err(reason) = send_registration(&cluster, endpoint).await {
        tracing::debug!("could not register the endpoint of this region, retrying: {reason}");
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

async fn send_registration(cluster: &Cluster, endpoint: &RegionEndpoint) -> Result<(), String> {
    let region = &cluster.settings.region;
    let leadership = cluster.replica.leadership();
    if leadership.leads {
        return set_endpoint(cluster, region.clone(), endpoint)
            .await
            .map_err(|error| error.to_string());
    }

    let leader = cluster.url(leadership.leader).ok_or("no JobManager leads")?;
    let url = format!("{leader}/tidegate/v1/regions/{region}");
    let body = serde_json::to_vec(endpoint).map_err(|error| error.to_string())?;
    cluster
        .request(reqwest::Method::PUT, url)
        .timeout(REQUEST_TIMEOUT)
        .header("content-type", "application/json")
        .body(body)
        .send()
        .await
        .and_then(reqwest::Response::error_for_status)
        .map_err(|error| root_cause(&error))?;
    Ok(())
}
