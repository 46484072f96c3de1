//! The settings of `SET`. They hold for the whole script, wherever they stand.

use crate::options::{Options, Setting, is_listed};
use crate::problem::PlanResult;
use tidegate::prelude::*;

/// Tells whether the time to live also applies to changing rows that are summed or ranked.
pub const COUNTED_ROWS: &str = "table.exec.state.ttl.counted-rows";

/// Chooses the [`JoinPlan`].
pub const JOIN_PLAN: &str = "table.exec.join-plan";

const KNOWN: &[&str] = &[
    "execution.runtime-mode",
    "table.exec.state.ttl",
    COUNTED_ROWS,
    JOIN_PLAN,
    "table.exec.source.idle-timeout",
    "table.exec.on-error",
    "table.exec.dead-letters.path",
    "table.local-time-zone",
];
/// Options of the job, which the command line overrides.
pub const OF_JOB: &[&str] = &[
    "pipeline.name",
    "parallelism.default",
    "execution.checkpointing.interval",
    "execution.checkpointing.dir",
];
/// These tune Flink, and change no answer.
const IGNORED: &[&str] = &[
    "sql-client.*",
    "table.exec.mini-batch.*",
    "table.optimizer.*",
    "table.dml-sync",
    "pipeline.object-reuse",
];

/// The way in which joins get their order and their keys. Saved state fits only the one that wrote it.
#[derive(Clone, Copy, PartialEq)]
pub enum JoinPlan {
    ByKeys,
    /// Tables keep their order, and only `=` makes a key.
    AsWritten,
}

/// The settings that decide how queries run.
pub struct Settings {
    pub is_batch: bool,
    pub time_to_live: Option<i64>,
    pub keeps_counted_rows: bool,
    pub join_plan: Option<JoinPlan>,
    pub idle_timeout: Option<Duration>,
    pub dead_letters: Option<DeadLetters>,
    pub options: Options,
}

impl Settings {
    pub fn new(options: Options) -> PlanResult<Self> {
        options.allow_only(&[KNOWN, OF_JOB, IGNORED])?;
        if let Some(zone) = options
            .get("table.local-time-zone")
            .filter(|zone| !is_listed(&zone.value, &["UTC", "GMT", "Etc/UTC"]))
        {
            return Err(zone.invalid(
                "'UTC', the only zone that is supported; add an INTERVAL for a fixed offset",
            ));
        }

        let positive = |name| {
            options.read(name, Setting::duration).map(|time| time.filter(|time| !time.is_zero()))
        };
        let is = |name, usual, other| {
            options
                .read(name, |setting| setting.choice(&[(usual, false), (other, true)]))
                .map(Option::unwrap_or_default)
        };
        let path =
            options.text("table.exec.dead-letters.path").unwrap_or("dead-letters.jsonl".to_owned());

        Ok(Settings {
            is_batch: is("execution.runtime-mode", "streaming", "batch")?,
            time_to_live: positive("table.exec.state.ttl")?.map(|time| time.as_millis() as i64),
            keeps_counted_rows: !is(COUNTED_ROWS, "keep", "forget")?,
            join_plan: options.read(JOIN_PLAN, |setting| {
                setting
                    .choice(&[("by-keys", JoinPlan::ByKeys), ("as-written", JoinPlan::AsWritten)])
            })?,
            idle_timeout: positive("table.exec.source.idle-timeout")?,
            dead_letters: is("table.exec.on-error", "fail", "dead-letters")?
                .then(|| DeadLetters::file(path)),
            options,
        })
    }

    pub fn on_error(&self) -> OnError {
        self.dead_letters.clone().map_or(OnError::Fail, OnError::from)
    }

    /// Sets the options of the job that the command line has left open.
    pub fn complete(&self, job: &mut EnvArgs) -> PlanResult {
        let parallelism = self.options.read("parallelism.default", |setting| {
            setting
                .value
                .parse()
                .ok()
                .filter(|number| (1..=32_768).contains(number))
                .ok_or_else(|| setting.invalid("a number from 1 to 32768"))
        })?;
        let interval = self.options.read("execution.checkpointing.interval", Setting::duration)?;
        let folder = self.options.text("execution.checkpointing.dir");

        let checkpoints = &mut job.checkpoints;
        job.parallelism = job.parallelism.or(parallelism);
        checkpoints.checkpoint_interval = checkpoints
            .checkpoint_interval
            .or(interval.map(|interval| interval.as_millis() as u64));
        checkpoints.checkpoint_dir = checkpoints.checkpoint_dir.take().or(folder.map(Into::into));
        Ok(())
    }
}
