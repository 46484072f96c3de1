//! The settings of `SET`. They hold for a whole job, wherever they stand.

mod flink;
mod job;

pub use flink::{present_name, translate};
pub use job::{CHECKPOINT_FOLDER, CHECKPOINT_INTERVAL, is_of_job};

use crate::options::{Options, Setting};
use crate::problem::{PlanResult, refuse};
use crate::row::zones::{LocalZone, Zone};
use tidegate::prelude::*;

/// Tells whether the time to live also applies to changing rows that are summed or ranked.
pub const COUNTED_ROWS: &str = "table.exec.state.ttl.counted-rows";

/// Chooses the [`JoinPlan`].
pub const JOIN_PLAN: &str = "table.exec.join-plan";

const TIME_ZONE: &str = "table.local-time-zone";
pub const PARTITION_FOLDERS: &str = "table.exec.sink.partition-folders";
pub const REPEATED_CHANGES: &str = "table.exec.source.cdc-events-duplicate";
const NOT_NULL_ENFORCER: &str = "table.exec.sink.not-null-enforcer";

const OF_QUERIES: &[&str] = &[
    "execution.runtime-mode",
    "table.exec.state.ttl",
    COUNTED_ROWS,
    JOIN_PLAN,
    "table.exec.source.idle-timeout",
    "table.exec.on-error",
    "table.exec.dead-letters.path",
    TIME_ZONE,
    PARTITION_FOLDERS,
    NOT_NULL_ENFORCER,
    REPEATED_CHANGES,
];

/// The defaults by which a script is planned. Saved state may fit only those that wrote it.
#[derive(Clone, Copy, PartialEq)]
pub enum Edition {
    /// The plans of version 0.1.1: joins as they are written, and files without folders for their partitions.
    First,
    Present,
}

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
    pub has_partition_folders: Option<bool>,
    pub zone: LocalZone,
    /// A row with `NULL` for a required column of its target is dropped, and is no error.
    pub drops_incomplete_rows: bool,
    pub may_repeat_changes: bool,
    pub idle_timeout: Option<Duration>,
    pub dead_letters: Option<DeadLetters>,
    pub options: Options,
}

impl Settings {
    pub fn new(options: Options) -> PlanResult<Self> {
        let zone = options.read(TIME_ZONE, |setting| {
            Zone::named(if setting.value == "default" { "UTC" } else { &setting.value })
                .ok_or_else(|| setting.invalid("a zone such as 'America/New_York' or 'GMT+05:30'"))
        })?;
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

        let settings = Settings {
            zone: zone.filter(|zone| !zone.is_utc()),
            has_partition_folders: options.read(PARTITION_FOLDERS, Setting::flag)?,
            drops_incomplete_rows: is(NOT_NULL_ENFORCER, "error", "drop")?,
            may_repeat_changes: options.read(REPEATED_CHANGES, Setting::flag)?.unwrap_or(false),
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
        };
        settings.configure(&mut Default::default(), true)?;
        Ok(settings)
    }

    /// Refuses a change between two queries of a job that would alter the answers of the first.
    pub fn check_follows(&self, earlier: &Settings) -> PlanResult {
        if self.zone != earlier.zone {
            refuse!("a job has only one time zone; set it before the first query");
        }
        if self.drops_incomplete_rows != earlier.drops_incomplete_rows {
            refuse!("'{NOT_NULL_ENFORCER}' holds for a whole job; set it before the first query");
        }
        Ok(())
    }

    pub fn on_error(&self) -> OnError {
        self.dead_letters.clone().map_or(OnError::Fail, OnError::from)
    }
}
