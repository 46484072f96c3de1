//! Checkpoint settings: interval, timeouts, tolerated failures and retention.

use super::barrier::CheckpointMode;
use crate::constants;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Configures the checkpoints of a job. Durations are serialized in milliseconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct CheckpointSettings {
    /// The time from the trigger of one checkpoint to the next. `None`, the default, disables
    /// periodic checkpoints. Savepoints, and the last checkpoint that two-phase commit sinks need,
    /// are still taken.
    #[serde(rename = "interval_ms", with = "optional_millis")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<u64>"))]
    pub interval: Option<Duration>,
    /// The time after which an incomplete checkpoint is aborted. It begins again whenever a subtask saves or uploads more
    /// of its state. Default: 60 s.
    #[serde(rename = "timeout_ms", with = "in_millis")]
    #[cfg_attr(feature = "schema", schemars(with = "u64"))]
    pub timeout: Duration,
    /// The minimum time between the end of one checkpoint and the trigger of the next. It leaves
    /// time for records if checkpoints take long. `None`, the default, means half the interval.
    #[serde(rename = "min_pause_ms", with = "optional_millis")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<u64>"))]
    pub min_pause: Option<Duration>,
    /// The maximum number of pending checkpoints. Default: 1.
    pub max_concurrent: u32,
    /// The number of consecutive checkpoints that may fail before the job fails. Default: 3.
    pub tolerable_failures: u32,
    /// The number of complete checkpoints to keep, at least 1. Savepoints don't count: they belong
    /// to their user. Default: 3.
    pub retained: u32,
    /// The number of checkpoints that the history shows, failed ones included. Default: 10.
    pub history: u32,
    /// The guarantee after a recovery. Default: exactly once.
    pub mode: CheckpointMode,
    /// `true` if barriers may overtake waiting records, which then become part of the checkpoint.
    /// Savepoints are always aligned. Default: `false`.
    pub unaligned: bool,
    /// The time after which an aligned checkpoint becomes unaligned, if [`Self::unaligned`] is set.
    /// 0, the default, lets barriers overtake immediately.
    #[serde(rename = "aligned_timeout_ms", with = "in_millis")]
    #[cfg_attr(feature = "schema", schemars(with = "u64"))]
    pub aligned_timeout: Duration,
}

impl Default for CheckpointSettings {
    fn default() -> Self {
        CheckpointSettings {
            interval: None,
            timeout: constants::DEFAULT_CHECKPOINT_TIMEOUT,
            min_pause: None,
            max_concurrent: 1,
            tolerable_failures: constants::DEFAULT_TOLERABLE_FAILED_CHECKPOINTS,
            retained: constants::DEFAULT_RETAINED_CHECKPOINTS,
            history: 10,
            mode: CheckpointMode::ExactlyOnce,
            unaligned: false,
            aligned_timeout: Duration::ZERO,
        }
    }
}

impl CheckpointSettings {
    /// Returns the default settings with a checkpoint every `interval`.
    pub fn every(interval: Duration) -> Self {
        CheckpointSettings { interval: Some(interval), ..Self::default() }
    }

    /// Returns the minimum pause between checkpoints.
    pub fn pause(&self) -> Duration {
        self.min_pause.unwrap_or_else(|| self.interval.unwrap_or_default() / 2)
    }

    /// Checks the settings. An error describes the invalid one for the user.
    pub fn check(&self) -> Result<(), String> {
        if self.interval == Some(Duration::ZERO) {
            return Err("the checkpoint interval is 0; leave it out to take no checkpoints".into());
        }
        for (name, count) in [("max_concurrent", self.max_concurrent), ("retained", self.retained)]
        {
            if count == 0 {
                return Err(format!("checkpoints: {name} is 0 and has to be at least 1"));
            }
        }
        if self.timeout.is_zero() {
            return Err("the checkpoint timeout is 0: no checkpoint could be taken".into());
        }

        if self.unaligned && self.mode == CheckpointMode::AtLeastOnce {
            return Err("at-least-once checkpoints have no alignment: leave out unaligned \
                        or at_least_once"
                .into());
        }
        // An unaligned barrier overtakes the barriers of older checkpoints, which could never complete then.
        if self.unaligned && self.max_concurrent > 1 {
            return Err(format!(
                "unaligned checkpoints are taken one at a time: max_concurrent is {} and has to be 1",
                self.max_concurrent
            ));
        }
        Ok(())
    }
}

/// Returns milliseconds of the type that is read back: bincode encodes signed numbers in another way.
fn in_u64(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

mod in_millis {
    use super::in_u64;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};
    use std::time::Duration;

    pub fn serialize<S: Serializer>(value: &Duration, to: S) -> Result<S::Ok, S::Error> {
        in_u64(*value).serialize(to)
    }

    pub fn deserialize<'a, D: Deserializer<'a>>(from: D) -> Result<Duration, D::Error> {
        Ok(Duration::from_millis(u64::deserialize(from)?))
    }
}

mod optional_millis {
    use super::in_u64;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};
    use std::time::Duration;

    pub fn serialize<S: Serializer>(value: &Option<Duration>, to: S) -> Result<S::Ok, S::Error> {
        value.map(in_u64).serialize(to)
    }

    pub fn deserialize<'a, D: Deserializer<'a>>(from: D) -> Result<Option<Duration>, D::Error> {
        Ok(Option::<u64>::deserialize(from)?.map(Duration::from_millis))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_fields_have_defaults_and_unknown_fields_are_errors() {
        let read = serde_json::from_str::<CheckpointSettings>;
        let settings = read(r#"{"interval_ms": 2000, "retained": 5}"#).unwrap();
        assert_eq!(settings.interval, Some(Duration::from_secs(2)));
        assert_eq!(settings.pause(), Duration::from_secs(1));
        assert_eq!((settings.retained, settings.max_concurrent), (5, 1));
        assert_eq!(settings.timeout, Duration::from_secs(60));
        assert!(read(r#"{"intervall_ms": 1}"#).is_err());
        let text = serde_json::to_string(&settings).unwrap();
        assert_eq!(read(&text).unwrap(), settings);
        let bytes = crate::checkpoint::codec::encode(&settings).unwrap();
        assert_eq!(crate::checkpoint::codec::decode(&bytes), Ok(settings));
    }

    #[test]
    fn invalid_settings_are_rejected() {
        let good = CheckpointSettings::every(Duration::from_secs(1));
        assert_eq!(good.check(), Ok(()));
        let bad = [
            CheckpointSettings::every(Duration::ZERO),
            CheckpointSettings { max_concurrent: 0, ..good.clone() },
            CheckpointSettings { retained: 0, ..good.clone() },
            CheckpointSettings { timeout: Duration::ZERO, ..good.clone() },
            CheckpointSettings { unaligned: true, max_concurrent: 2, ..good.clone() },
            CheckpointSettings { unaligned: true, mode: CheckpointMode::AtLeastOnce, ..good },
        ];
        for settings in bad {
            assert!(settings.check().is_err(), "{settings:?}");
        }
    }
}
