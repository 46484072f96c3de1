//! Sorts the keys of `SET` into those that are applied, ignored or refused. One that changes answers or security is never ignored.

use super::OF_QUERIES;
use super::job::{RESTART_DETAILS, is_of_job};
use crate::options::{Setting, is_listed};
use crate::parse::DML_SYNC;
use crate::problem::{PlanResult, Problem, refuse};
use tidegate::config::KEYS;

/// Other and older names.
const RENAMED: [(&str, &str); 13] = [
    ("execution.type", "execution.runtime-mode"),
    ("execution.buffer-timeout", "execution.buffer-timeout.interval"),
    ("execution.checkpointing.unaligned", "execution.checkpointing.unaligned.enabled"),
    (
        "execution.checkpointing.alignment-timeout",
        "execution.checkpointing.aligned-checkpoint-timeout",
    ),
    ("pipeline.operator-chaining", "pipeline.operator-chaining.enabled"),
    ("restart-strategy.type", "restart-strategy"),
    ("sql.state-ttl", "table.exec.state.ttl"),
    ("state.backend", "state.backend.type"),
    ("state.backend.changelog.enabled", "state.changelog.enabled"),
    ("state.checkpoints.dir", "execution.checkpointing.dir"),
    ("state.checkpoints.num-retained", "execution.checkpointing.num-retained"),
    ("state.savepoints.dir", "execution.checkpointing.savepoint-dir"),
    ("table.exec.resource.default-parallelism", "parallelism.default"),
];

/// These are ignored without a warning, as so many scripts have them.
const USUAL: &[&str] =
    &["sql-client.*", "table.exec.mini-batch.*", "table.optimizer.*", "pipeline.object-reuse"];

/// Keys, the only value that is supported if there is one, and the way out.
const REFUSED: &[(&[&str], &str, &str)] = &[
    (&["table.sql-dialect"], "default", "write Flink's own dialect"),
    (
        &["table.exec.emit.early-fire.enabled", "table.exec.emit.late-fire.enabled"],
        "false",
        "use CUMULATE for early results",
    ),
    (&["table.exec.emit.allow-lateness"], "", "raise the delay of the WATERMARK"),
    (&["table.exec.legacy-cast-behaviour"], "disabled", "use TRY_CAST"),
    (
        &["table.exec.sink.type-length-enforcer", "table.exec.sink.nested-constraint-enforcer"],
        "ignore",
        "CAST the value to its length",
    ),
    (&["table.exec.sort.default-limit"], "-1", "add a LIMIT"),
    (&["table.column-expansion-strategy"], "", "name the columns instead of *"),
    (
        &["table.builtin-catalog-name", "table.builtin-database-name"],
        "",
        "use CREATE CATALOG and USE",
    ),
    (&["table.dynamic-table-options.enabled"], "true", "remove the hints with OPTIONS"),
    (&["table.rtas-ctas.atomicity-enabled"], "false", "remove the target of a failed job yourself"),
    (
        &["execution.savepoint.path", "execution.state-recovery.path"],
        "",
        "start the job with --restore PATH; Flink's savepoints can't be read",
    ),
    (
        &["s3.*", "fs.*", "gs.*", "flink.hadoop.*"],
        "",
        "export the store's own variables, such as AWS_ENDPOINT and AWS_ACCESS_KEY_ID",
    ),
    (&["security.*"], "", "put it into the configuration of the cluster"),
];

/// These tune or deploy Flink.
const IGNORED: &[&str] = &[
    "akka.*",
    "blob.*",
    "classloader.*",
    "client.*",
    "cluster.*",
    "env.*",
    "execution.*",
    "heartbeat.*",
    "high-availability*",
    "io.*",
    "jobmanager.*",
    "kubernetes.*",
    "metrics.*",
    "pekko.*",
    "pipeline.*",
    "python.*",
    "rest.*",
    "restart-strategy.*",
    "slotmanager.*",
    "sql-gateway.*",
    "state.*",
    "taskmanager.*",
    "web.*",
    "yarn.*",
    "table.display.*",
    "table.generated-code.*",
    "table.plan*",
    "table.resources.*",
    "table.exec.async-*",
    "table.exec.deduplicate.*",
    "table.exec.disabled-operators",
    "table.exec.emit.*",
    "table.exec.hive.*",
    "table.exec.iceberg.*",
    "table.exec.interval-join.*",
    "table.exec.local-hash-agg.*",
    "table.exec.operator-fusion-codegen.*",
    "table.exec.rank.*",
    "table.exec.resource.*",
    "table.exec.simplify-operator-name-enabled",
    "table.exec.sink.keyed-shuffle",
    "table.exec.sink.require-on-conflict",
    "table.exec.sink.rowtime-inserter",
    "table.exec.sink.upsert-materialize*",
    "table.exec.sort.*",
    "table.exec.spill-compression.*",
    "table.exec.uid.*",
    "table.exec.window-agg.*",
];

/// A key that differs from one of ours in so few characters is a typing error.
const MAX_TYPING_ERRORS: usize = 3;

pub fn present_name(name: &str) -> &str {
    RENAMED.iter().find(|(other, _)| *other == name).map_or(name, |(_, present)| present)
}

/// Returns a setting under our name for it; `None` if it has no effect.
pub fn translate(mut setting: Setting, warnings: &mut Vec<String>) -> PlanResult<Option<Setting>> {
    setting.name = present_name(&setting.name).to_owned();
    let name = setting.name.as_str();

    let of_job = KEYS.iter().map(|key| key.name).filter(|name| is_of_job(name));
    let applied: Vec<_> = of_job
        .chain([OF_QUERIES, RESTART_DETAILS, &[super::JOB_NAME, DML_SYNC]].concat())
        .collect();
    // This is Flink's way to ask for the default.
    if name.contains("parallelism") && setting.value == "-1" {
        return Ok(None);
    }
    if name == DML_SYNC
        && let Err(problem) = setting.flag()
    {
        warnings.push(problem.to_string());
    }
    if applied.contains(&name) {
        return Ok(Some(setting));
    }

    match REFUSED.iter().find(|(names, ..)| is_listed(name, names)) {
        Some((_, usual, _)) if usual.eq_ignore_ascii_case(&setting.value) => return Ok(None),
        Some((.., advice)) => {
            refuse!(at: setting.position, "the setting '{name:.100}' is not supported; {advice}")
        }
        None if is_listed(name, USUAL) => return Ok(None),
        None => {}
    }

    let known = [applied, RENAMED.map(|(other, _)| other).into()].concat();
    let is_near = |known: &&str| {
        strsim::damerau_levenshtein(known, &format!("{name:.100}")) <= MAX_TYPING_ERRORS
    };
    if !is_listed(name, IGNORED) || name != "pipeline.jars" && known.iter().any(is_near) {
        return Err(Problem::unknown("option", name, known).at(setting.position));
    }
    warnings.push(format!("the setting '{}' has no effect", name.escape_debug()));
    Ok(None)
}
