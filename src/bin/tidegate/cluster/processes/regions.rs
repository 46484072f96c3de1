//! The settings of JobManagers and TaskManagers in a cluster with regions.

use super::list;
use tidegate::actors::cluster_client::check_region_name;
use tidegate::config::{Config, RegionEndpoint};
use tidegate_cluster::jobmanager::JobManagerSettings;
use tidegate_cluster::regions::RegionSettings;

fn is_enabled(config: &Config) -> bool {
    config.flag("cross-region.enabled") == Some(true)
}

/// Returns the settings for regions of a JobManager in `region`; `None` if the cluster has none.
pub(super) fn settings(config: &Config, region: &str) -> Result<Option<RegionSettings>, String> {
    let config = config.with_defaults();
    if !is_enabled(&config) {
        return Ok(None);
    }

    let mut known = list(config.text("cross-region.known-regions"));
    let primary = config.text("cross-region.primary-region").map(str::to_owned);
    let Some(primary) = primary.or_else(|| known.first().cloned()) else {
        return Ok(None);
    };
    if known.is_empty() {
        known.push(primary.clone());
    }

    if !known.contains(&primary) {
        let known = known.join(", ");
        return Err(format!(
            "invalid cross-region.primary-region '{primary}': expected one of cross-region.known-regions, which are {known}"
        ));
    }
    for (index, name) in known.iter().enumerate() {
        check_region_name(name)?;
        if known[..index].contains(name) {
            return Err(format!("invalid cross-region.known-regions: {name} is listed twice"));
        }
    }

    if !region.is_empty() {
        check_region_name(region)?;
    }
    if config.text("jobmanager.role") == Some("standby-region") && region == primary {
        return Err(format!(
            "jobmanager.role is standby-region, but {region} is the primary region; set the role to primary or standby"
        ));
    }

    let time = |name| config.time(name).unwrap_or_default();
    let rate = config.number("cross-region.replication-rate");
    Ok(Some(RegionSettings {
        auto_failover: config.flag("cross-region.auto-failover") == Some(true),
        auto_fail_back: config.flag("cross-region.auto-fail-back") == Some(true),
        failover_delay: time("cross-region.failover-delay"),
        region_timeout: time("cross-region.region-timeout"),
        replication_interval: time("cross-region.replication-interval"),
        replication_rate: rate.map(|mebibytes| u64::from(mebibytes) << 20),
        copy_retention: time("cross-region.copy-retention"),
        health_check_interval: time("cross-region.health-check-interval"),
        endpoints: config.region_endpoints(&known),
        health_check_paths: config.region_check_paths(&known),
        primary,
        known,
    }))
}

/// Adds the settings for regions to those of a JobManager.
pub(super) fn configure(
    config: &Config,
    jobmanager: &mut JobManagerSettings,
) -> Result<(), String> {
    jobmanager.regions = settings(config, &jobmanager.region)?;
    if jobmanager.regions.is_none() {
        if is_enabled(config) {
            tracing::warn!("cross-region.enabled has no effect without cross-region.known-regions");
        }
        return Ok(());
    }

    jobmanager.region_endpoint = endpoint(config, jobmanager)?;
    // The TaskManagers that a JobManager starts are in its region.
    if let Some(orchestrator) = &mut jobmanager.orchestrator
        && !jobmanager.region.is_empty()
    {
        let option = ["--region".to_owned(), jobmanager.region.clone()];
        orchestrator.instance.arguments.extend(option);
    }
    Ok(())
}

/// Returns the endpoint that a JobManager registers for its region.
fn endpoint(
    config: &Config,
    jobmanager: &JobManagerSettings,
) -> Result<Option<RegionEndpoint>, String> {
    let config = config.with_defaults();
    let Some(host) = config.text("cross-region.endpoint.host") else {
        return Ok(None);
    };
    if jobmanager.region.is_empty() {
        return Err(
            "cross-region.endpoint.host needs the region of this JobManager; give --region"
                .to_owned(),
        );
    }

    let port = config.number("cross-region.endpoint.port").unwrap_or_default();
    let port = u16::try_from(port).map_err(|_| {
        format!("invalid cross-region.endpoint.port '{port}': expected at most 65535")
    })?;
    let protocol = if jobmanager.tls.is_some() { "https" } else { "http" };
    let endpoint = RegionEndpoint { host: host.to_owned(), port, protocol: protocol.to_owned() };
    endpoint.to_string().parse().map(Some)
}

/// Returns the region of a TaskManager: that of its option, or else of the configuration; empty for none.
pub(super) fn of_taskmanager(config: &Config, option: Option<String>) -> Result<String, String> {
    let Some(region) = option.or_else(|| config.text("taskmanager.region").map(str::to_owned))
    else {
        return Ok(String::new());
    };
    check_region_name(&region).map(|()| region)
}
