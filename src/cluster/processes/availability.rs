//! The settings for high availability, and those that have no effect yet.

use tidegate::config::{Config, KEYS};
use tidegate_cluster::jobmanager::AvailabilitySettings;

/// Returns the settings of a JobManager with this number of members.
pub(super) fn settings(config: &Config, members: usize) -> Result<AvailabilitySettings, String> {
    let config = config.with_defaults();
    let members = members.max(1);
    let majority = members / 2 + 1;
    let electors = config.number("high-availability.min-instances-for-election");
    if let Some(electors) = electors.filter(|electors| *electors as usize != majority) {
        return Err(format!(
            "invalid high-availability.min-instances-for-election '{electors}': expected {majority}, the majority of {members} JobManagers"
        ));
    }
    if config.flag("high-availability.enabled") == Some(true) && members < 3 && electors != Some(1)
    {
        return Err(format!(
            "high-availability.enabled needs 3 JobManagers to survive the loss of one; jobmanager.members has {members}"
        ));
    }
    let time = |name| config.time(name).unwrap_or_default();
    Ok(AvailabilitySettings {
        is_standby: config.text("jobmanager.role") != Some("primary"),
        heartbeat_interval: time("high-availability.heartbeat-interval"),
        leader_alarm_delay: time("high-availability.leader-election-interval"),
        instance_timeout: time("high-availability.instance-timeout"),
    })
}

/// Logs the settings that the user has set, and that have no effect in this version.
pub(super) fn log_unused(config: &Config) {
    let unused = KEYS
        .iter()
        .filter(|key| key.about.starts_with("No effect yet"));
    for key in unused.filter(|key| config.text(key.name).is_some()) {
        tracing::warn!("{} has no effect in this version", key.name);
    }
}
