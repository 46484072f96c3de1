//! The settings of the autoscaler.

use super::instances::decimal;
use tidegate::config::Config;
use tidegate_cluster::autoscaler::AutoscalerSettings;

/// Returns the settings, or the reason why they don't fit together.
pub(super) fn settings(config: &Config) -> Result<AutoscalerSettings, String> {
    let config = &config.with_defaults();
    let has_orchestrator = config.text("taskmanager.orchestrator").is_some();
    let number = |name| config.number(name).unwrap_or(u32::MAX);
    let time = |name| config.time(name).unwrap_or_default();

    let settings = AutoscalerSettings {
        is_enabled: config.flag("job.autoscaler.enabled").unwrap_or(has_orchestrator),
        is_dry_run: config.flag("job.autoscaler.scaling.enabled") == Some(false),
        target_utilization: decimal(config, "job.autoscaler.utilization.target"),
        max_utilization: decimal(config, "job.autoscaler.utilization.max"),
        min_utilization: decimal(config, "job.autoscaler.utilization.min"),
        min_parallelism: number("job.autoscaler.vertex.min-parallelism"),
        max_parallelism: number("job.autoscaler.vertex.max-parallelism"),
        window: time("job.autoscaler.metrics.window"),
        stabilization: time("job.autoscaler.stabilization.interval"),
        scale_down_delay: time("job.autoscaler.scale-down.interval"),
    };
    settings.check().map(|()| settings)
}
