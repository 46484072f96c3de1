//! Errors of the configuration, each with the setting and what it expects.

use super::key::Key;
use super::keys::KEYS;

/// Start of all environment variables of Tidegate.
const VARIABLES: &str = "TIDEGATE_";

/// Similarity, from 0 to 1, above which a setting is suggested: more than half of the characters match.
const MIN_SIMILARITY: f64 = 0.5;

/// Weight of a match with only the last words of a setting. It is below 1, so a match with a whole name wins.
const SUFFIX_WEIGHT: f64 = 0.9;

/// The reason why a configuration is rejected.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file can't be read.
    #[error("could not read the configuration in {path}: {reason}")]
    File {
        /// Path of the file.
        path: String,
        /// Reason, with the line if the parser names one.
        reason: String,
    },
    /// The setting doesn't exist.
    #[error("{origin}: unknown setting '{name}'{}", advice(name, origin))]
    Unknown {
        /// Path of the file, or name of the environment variable.
        origin: String,
        /// Name of the setting.
        name: String,
    },
    /// A setting needs another one.
    #[error(
        "{needed_by} needs {name}; `tidegate cluster init` creates certificates and a configuration that names them"
    )]
    Missing {
        /// Name of the missing setting.
        name: String,
        /// Name of the setting that needs it.
        needed_by: String,
    },
    /// The value doesn't fit the setting.
    #[error("{origin}: invalid value '{value}' for {name}: {reason}")]
    Value {
        /// Path of the file, or name of the environment variable.
        origin: String,
        /// Name of the setting.
        name: String,
        /// The rejected value.
        value: String,
        /// Values that would fit.
        reason: String,
    },
    /// The file has several errors.
    #[error("{}", lines(.0))]
    Several(Vec<ConfigError>),
}

impl ConfigError {
    /// Joins errors to one. Returns `None` if there are none.
    pub(super) fn join(mut errors: Vec<ConfigError>) -> Option<Self> {
        match errors.len() {
            0 | 1 => errors.pop(),
            _ => Some(ConfigError::Several(errors)),
        }
    }
}

fn lines(errors: &[ConfigError]) -> String {
    errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
}

/// Returns the most similar setting as advice, or how to list all of them. `origin` is a file or an environment variable.
fn advice(name: &str, origin: &str) -> String {
    let nearest = KEYS.iter().max_by(|a, b| similarity(name, a).total_cmp(&similarity(name, b)));
    match nearest.filter(|key| similarity(name, key) > MIN_SIMILARITY) {
        Some(key) if origin.to_uppercase().starts_with(VARIABLES) => {
            let variable = key.environment_variable();
            format!("; did you mean '{}', which is {variable}?", key.name)
        }
        Some(key) => format!("; did you mean '{}'?", key.name),
        None => "; `tidegate config show` lists all settings".to_owned(),
    }
}

/// Compares a name with a setting, from 0 to 1. The first words of the setting may be missing, as in `checkpoint.dir`.
fn similarity(name: &str, key: &Key) -> f64 {
    let whole = strsim::normalized_damerau_levenshtein(name, key.name);
    key.name
        .match_indices('.')
        .map(|(dot, _)| &key.name[dot + 1..])
        .map(|suffix| SUFFIX_WEIGHT * strsim::normalized_damerau_levenshtein(name, suffix))
        .fold(whole, f64::max)
}
