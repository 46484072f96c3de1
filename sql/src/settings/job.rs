//! Hands the settings of a script to its job. They override the configuration, and the command line overrides them.

use super::Settings;
use crate::options::{Setting, is_listed};
use crate::problem::{PlanResult, Problem};
use tidegate::config::{Config, KEYS, Kind};

const OF_JOB: &[&str] = &[
    "pipeline.*",
    "parallelism.default",
    "execution.buffer-timeout.*",
    "execution.checkpointing.*",
    "state.*",
    "restart-strategy*",
];

/// Flink's parameters of the strategies that we have in one value.
pub const RESTART_DETAILS: &[&str] = &[
    "restart-strategy.fixed-delay.attempts",
    "restart-strategy.fixed-delay.delay",
    "restart-strategy.failure-rate.max-failures-per-interval",
    "restart-strategy.failure-rate.failure-rate-interval",
    "restart-strategy.failure-rate.delay",
];

pub const CHECKPOINT_FOLDER: &str = "execution.checkpointing.dir";
pub const CHECKPOINT_INTERVAL: &str = "execution.checkpointing.interval";

/// These mean nothing to a job without checkpoints.
const OF_CHECKPOINTS: &[&str] = &["execution.checkpointing.*", "restart-strategy"];

pub fn is_of_job(name: &str) -> bool {
    is_listed(name, OF_JOB)
}

impl Settings {
    pub fn configure(&self, config: &mut Config, has_checkpoints: bool) -> PlanResult {
        for key in KEYS.iter().filter(|key| has_checkpoints || !is_listed(key.name, OF_CHECKPOINTS))
        {
            let Some(setting) = self.options.get(key.name) else { continue };
            let value = match (key.name, &*setting.value.to_lowercase()) {
                _ if key.kind == Kind::Time => format!("{} ms", setting.duration()?.as_millis()),
                ("parallelism.default", number)
                    if !number.parse().is_ok_and(|number| (1..=32_768).contains(&number)) =>
                {
                    return Err(setting.invalid("a number from 1 to 32768"));
                }
                ("restart-strategy", strategy) => self.restart_strategy(strategy)?,
                ("state.backend.type", "filesystem" | "jobmanager") => "hashmap".to_owned(),
                ("state.backend.type", "forst") => "rocksdb".to_owned(),
                _ => setting.value.clone(),
            };
            config
                .replace(key.name, &value, "SET")
                .map_err(|error| Problem::new(error).at(setting.position))?;
        }
        Ok(())
    }

    /// Translates a strategy of Flink, with its defaults.
    fn restart_strategy(&self, name: &str) -> PlanResult<String> {
        let count =
            |key| self.options.read(key, Setting::number::<u32>).map(|count| count.unwrap_or(1));
        let millis = |key, usual| {
            self.options
                .read(key, Setting::duration)
                .map(|time| time.map_or(usual, |time| time.as_millis()))
        };
        let &[attempts, delay, failures, period, rate_delay] = RESTART_DETAILS else {
            unreachable!("it has five")
        };

        Ok(match &*name.replace('-', "") {
            "disable" | "off" => "none".to_owned(),
            "exponentialdelay" => "exponential".to_owned(),
            "fixeddelay" => format!("fixed:{}:{}", count(attempts)?, millis(delay, 1000)?),
            "failurerate" => format!(
                "rate:{}:{}:{}",
                count(failures)?,
                millis(period, 60_000)?,
                millis(rate_delay, 1000)?
            ),
            _ => name.to_owned(),
        })
    }
}
