//! The settings for high availability.

use tidegate::config::Config;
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
