//! The configuration that Flink's clients send with a program. Settings that Tidegate supports apply to the job.

use super::{FlinkError, local_path};
use serde_json::Value;
use std::collections::BTreeMap;
use tidegate_actors::cluster_client::SETTINGS_VARIABLE;

/// The format of a setting's value.
#[derive(Clone, Copy)]
enum Form {
    Text,
    Word,
    Time,
    Folder,
}

/// The supported settings of jobs: the current name, former names in Flink, and the format.
const SETTINGS: &[(&str, &[&str], Form)] = &[
    ("parallelism.default", &[], Form::Text),
    ("pipeline.max-parallelism", &[], Form::Text),
    ("pipeline.operator-chaining.enabled", &["pipeline.operator-chaining"], Form::Text),
    ("execution.buffer-timeout.interval", &["execution.buffer-timeout"], Form::Time),
    ("execution.checkpointing.dir", &["state.checkpoints.dir"], Form::Folder),
    ("execution.checkpointing.savepoint-dir", &["state.savepoints.dir"], Form::Folder),
    ("execution.checkpointing.interval", &[], Form::Time),
    ("execution.checkpointing.mode", &[], Form::Word),
    ("execution.checkpointing.timeout", &[], Form::Time),
    ("execution.checkpointing.min-pause", &[], Form::Time),
    ("execution.checkpointing.num-retained", &["state.checkpoints.num-retained"], Form::Text),
    ("execution.checkpointing.externalized-checkpoint-retention", &[], Form::Word),
    ("execution.checkpointing.tolerable-failed-checkpoints", &[], Form::Text),
    ("execution.checkpointing.regions", &[], Form::Text),
    ("execution.checkpointing.standby-timeout", &[], Form::Text),
    (
        "execution.checkpointing.unaligned.enabled",
        &["execution.checkpointing.unaligned"],
        Form::Text,
    ),
    (
        "execution.checkpointing.aligned-checkpoint-timeout",
        &["execution.checkpointing.alignment-timeout"],
        Form::Time,
    ),
    ("state.changelog.enabled", &["state.backend.changelog.enabled"], Form::Text),
    ("state.backend.type", &["state.backend"], Form::Text),
    ("state.backend.rocksdb.localdir", &[], Form::Folder),
];

/// The settings that programs from before version 0.2 refuse.
const LATER_SETTINGS: [&str; 6] = [
    "pipeline.max-dead-letters",
    "state.backend.rocksdb.writebuffer.size",
    "state.backend.rocksdb.block.blocksize",
    "state.backend.rocksdb.block.cache-size",
    "state.backend.rocksdb.bloom-filter.bits-per-key",
    "state.backend.rocksdb.column-families",
];

/// Returns the names of the settings that a client can set for a job on a cluster.
pub fn job_settings() -> impl Iterator<Item = &'static str> {
    SETTINGS.iter().map(|(name, ..)| *name).chain([RESTART_STRATEGY]).chain(LATER_SETTINGS)
}

/// The name of the restart strategy, which consists of several settings in Flink.
const RESTART_STRATEGY: &str = "restart-strategy";

/// The current and former names of the savepoint to restore, and of the permission to drop non-restored state.
const SAVEPOINT: [&str; 2] = ["execution.state-recovery.path", "execution.savepoint.path"];
const ALLOW: [&str; 2] = [
    "execution.state-recovery.ignore-unclaimed-state",
    "execution.savepoint.ignore-unclaimed-state",
];

/// The supported settings of a configuration.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct JobConfiguration {
    /// The settings of the job by current name.
    settings: BTreeMap<&'static str, String>,
    pub savepoint: Option<String>,
    pub allow: Option<bool>,
    /// The names of unsupported settings.
    pub ignored: Vec<String>,
}

impl JobConfiguration {
    /// Reads the settings that a client has sent.
    pub fn new(given: BTreeMap<String, Value>) -> Result<Self, FlinkError> {
        let mut given: BTreeMap<String, String> = given
            .into_iter()
            .filter_map(|(name, value)| match value {
                Value::Null => None,
                Value::String(text) => Some((name, text.trim().to_owned())),
                value => Some((name, value.to_string())),
            })
            .collect();

        let mut settings = BTreeMap::new();
        for (name, earlier, form) in SETTINGS {
            let names = std::iter::once(name).chain(*earlier);
            // If several names are set, the current one has priority.
            let values: Vec<String> = names.filter_map(|name| given.remove(*name)).collect();
            if let Some(value) = values.into_iter().next() {
                settings.insert(*name, normalize_value(name, value, *form)?);
            }
        }
        settings.extend(
            LATER_SETTINGS.into_iter().filter_map(|name| Some((name, given.remove(name)?))),
        );
        if let Some(strategy) = restart_strategy(&mut given)? {
            settings.insert(RESTART_STRATEGY, strategy);
        }

        let mut first = |names: [&str; 2]| {
            let values: Vec<String> = names.iter().filter_map(|name| given.remove(*name)).collect();
            values.into_iter().next()
        };
        Ok(JobConfiguration {
            settings,
            savepoint: first(SAVEPOINT),
            allow: first(ALLOW).map(|text| text.eq_ignore_ascii_case("true")),
            ignored: given.into_keys().collect(),
        })
    }

    /// Ignores the later settings if a program's `refusal` says that it doesn't know them. Returns `true` if so.
    pub fn ignore_later_settings(&mut self, refusal: &str) -> bool {
        if !LATER_SETTINGS.iter().any(|name| refusal.contains(&format!("unknown setting '{name}'")))
        {
            return false;
        }

        let given = LATER_SETTINGS.into_iter().filter(|name| self.settings.remove(name).is_some());
        self.ignored.extend(given.map(str::to_owned));
        true
    }

    /// Returns the environment variable with the settings of the job. It is set even without settings, so that the program
    /// doesn't read the configuration of its machine.
    pub fn as_variable(&self) -> (String, String) {
        let text = serde_json::to_string(&self.settings).unwrap_or_default();
        (SETTINGS_VARIABLE.to_owned(), text)
    }
}

fn normalize_value(name: &str, value: String, form: Form) -> Result<String, FlinkError> {
    Ok(match form {
        Form::Text => value,
        Form::Word => value.to_uppercase(),
        Form::Folder => local_path(value),
        Form::Time => format!("{} ms", milliseconds(name, &value)?),
    })
}

/// Parses a duration in Flink's format: a number with a unit, or milliseconds without one.
fn milliseconds(name: &str, text: &str) -> Result<u64, FlinkError> {
    let end = text.find(|c: char| !c.is_ascii_digit());
    let (number, unit) = text.split_at(end.unwrap_or(text.len()));
    let unit = unit.trim().to_lowercase();
    let factor = match unit.trim_end_matches('s') {
        "" if unit.is_empty() => Some(1),
        "m" if unit == "ms" => Some(1),
        "milli" | "millisecond" => Some(1),
        "" | "sec" | "second" => Some(1000),
        "m" | "min" | "minute" => Some(60_000),
        "h" | "hour" => Some(3_600_000),
        "d" | "day" => Some(86_400_000),
        _ => None,
    };

    let number = number.parse::<u64>().ok();
    let time = number.zip(factor).and_then(|(n, factor)| n.checked_mul(factor));
    time.ok_or_else(|| {
        FlinkError::bad(format!(
            "invalid value '{text}' of {name}: expected a time such as 10 s or 500 ms"
        ))
    })
}

/// Removes the settings of the restart strategy, and returns them as one value.
fn restart_strategy(given: &mut BTreeMap<String, String>) -> Result<Option<String>, FlinkError> {
    let chosen = ["restart-strategy.type", RESTART_STRATEGY].map(|name| given.remove(name));
    let Some(chosen) = chosen.into_iter().flatten().next() else {
        return Ok(None);
    };

    let mut take = |name: &str, default: &str| {
        let value = given.remove(&format!("restart-strategy.{name}"));
        value.unwrap_or_else(|| default.to_owned())
    };
    Ok(Some(match chosen.to_lowercase().replace('-', "").as_str() {
        "none" | "off" | "disable" => "none".to_owned(),
        "fixeddelay" => {
            let attempts = take("fixed-delay.attempts", "1");
            let name = "fixed-delay.delay";
            format!("fixed:{attempts}:{}", milliseconds(name, &take(name, "1 s"))?)
        }
        "failurerate" => {
            let failures = take("failure-rate.max-failures-per-interval", "1");
            let interval = "failure-rate.failure-rate-interval";
            let delay = "failure-rate.delay";
            format!(
                "rate:{failures}:{}:{}",
                milliseconds(interval, &take(interval, "1 min"))?,
                milliseconds(delay, &take(delay, "1 s"))?
            )
        }
        "exponentialdelay" => "exponential".to_owned(),
        // The program rejects an unknown strategy, and lists the valid ones.
        _ => chosen,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn translate(given: Value) -> Result<JobConfiguration, String> {
        let given = serde_json::from_value(given).expect("it is an object");
        JobConfiguration::new(given).map_err(|error| error.to_string())
    }

    #[test]
    fn settings_with_a_meaning_apply_and_the_others_are_named() {
        let translated = translate(json!({
            "parallelism.default": 3,
            "state.checkpoints.dir": "file:///data/old",
            "execution.checkpointing.dir": "file:///data/checkpoints",
            "execution.checkpointing.interval": "2min",
            "execution.checkpointing.mode": "exactly_once",
            "restart-strategy.type": "fixed-delay",
            "restart-strategy.fixed-delay.attempts": "7",
            "execution.state-recovery.path": "file:/savepoints/1",
            "kubernetes.cluster-id": "flink",
            "pipeline.jars": null,
        }));
        let translated = translated.expect("it is good");
        let (_, text) = translated.as_variable();
        let settings: Value = serde_json::from_str(&text).expect("it is JSON");
        assert_eq!(
            settings,
            json!({
                "parallelism.default": "3",
                "execution.checkpointing.dir": "/data/checkpoints",
                "execution.checkpointing.interval": "120000 ms",
                "execution.checkpointing.mode": "EXACTLY_ONCE",
                "restart-strategy": "fixed:7:1000",
            })
        );
        assert_eq!(translated.savepoint.as_deref(), Some("file:/savepoints/1"));
        assert_eq!(translated.ignored, ["kubernetes.cluster-id"]);
    }

    #[test]
    fn times_have_flinks_units() {
        for (text, expected) in [
            ("1500", 1500),
            ("20 ms", 20),
            ("10s", 10_000),
            ("3 seconds", 3000),
            ("5 min", 300_000),
            ("2m", 120_000),
            ("1 d", 86_400_000),
            ("7 millis", 7),
        ] {
            assert_eq!(milliseconds("x", text).ok(), Some(expected), "{text}");
        }
        for text in ["", "soon", "-1 s", "1 week", "99999999999999999999", "18446744073709551615 d"]
        {
            assert!(milliseconds("x", text).is_err(), "{text}");
        }
    }
}
