//! The thresholds and times of the autoscaler, and those that a job overrides.

use std::time::Duration;
use tidegate_actors::cluster_client::JobSpec;

/// The checks within one window of metrics.
const CHECKS_PER_WINDOW: u32 = 6;

/// The settings of the autoscaler.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct AutoscalerSettings {
    /// `true` if it decides about jobs and TaskManagers.
    pub is_enabled: bool,
    /// `true` if it only advises.
    pub is_dry_run: bool,
    /// The utilization that the fullest subtask should have after a change.
    pub target_utilization: f64,
    /// The utilization above which a job is scaled up.
    pub max_utilization: f64,
    /// The utilization below which a job is scaled down.
    pub min_utilization: f64,
    /// The lowest parallelism of a job.
    pub min_parallelism: u32,
    /// The highest parallelism of a job.
    pub max_parallelism: u32,
    /// The time over which masters measure the load.
    pub window: Duration,
    /// The time after a change, or after a change of leader, without a decision.
    pub stabilization: Duration,
    /// The time for which the load must be low before slots or TaskManagers are removed.
    pub scale_down_delay: Duration,
}

impl AutoscalerSettings {
    /// Returns the time between two checks.
    pub(crate) fn check_interval(&self) -> Duration {
        self.window / CHECKS_PER_WINDOW
    }

    /// Returns the time without a scale-up after one that had no effect, or that has failed.
    pub(super) fn block_time(&self) -> Duration {
        self.scale_down_delay.saturating_mul(3) / 2
    }

    /// Returns these settings with the values that a job's user has configured, or the reason why they don't fit together.
    /// The times are the cluster's.
    pub(crate) fn of_job(mut self, spec: &JobSpec) -> Result<Self, String> {
        for (name, value) in &spec.settings() {
            let invalid = || format!("invalid {name} '{value}'");
            let flag = || value.parse::<bool>().map_err(|_| invalid());
            let share = || value.parse::<f64>().map_err(|_| invalid());
            let number = || value.parse::<u32>().map_err(|_| invalid());
            match name.strip_prefix("job.autoscaler.").unwrap_or_default() {
                "enabled" => self.is_enabled = flag()?,
                "scaling.enabled" => self.is_dry_run = !flag()?,
                "utilization.target" => self.target_utilization = share()?,
                "utilization.max" => self.max_utilization = share()?,
                "utilization.min" => self.min_utilization = share()?,
                "vertex.min-parallelism" => self.min_parallelism = number()?,
                "vertex.max-parallelism" => self.max_parallelism = number()?,
                _ => {}
            }
        }

        self.check()?;
        Ok(self)
    }

    /// Returns the target utilization. If the thresholds don't enclose it, each change would call for the next one, so
    /// their middle replaces it.
    pub(super) fn target(&self) -> f64 {
        let (min, max) = (self.min_utilization, self.max_utilization);
        match self.target_utilization {
            target if min < target && target < max => target,
            _ => min.midpoint(max),
        }
    }

    /// Fails if a lower limit is above its upper one.
    pub fn check(&self) -> Result<(), String> {
        let (down, up) = (self.min_utilization, self.max_utilization);
        if !(0.0..up).contains(&down) {
            return Err(format!(
                "invalid job.autoscaler.utilization.min '{down}': expected less than job.autoscaler.utilization.max, which is {up}"
            ));
        }

        let (min, max) = (self.min_parallelism, self.max_parallelism);
        if !(1..=max).contains(&min) {
            return Err(format!(
                "invalid job.autoscaler.vertex.min-parallelism '{min}': expected at most job.autoscaler.vertex.max-parallelism, which is {max}"
            ));
        }
        Ok(())
    }
}
