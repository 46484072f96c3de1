//! Environment variables: finds those that were meant as settings, but have no effect because of a typing error.

use super::keys::KEYS;
use super::regions::parse_name;
use super::values::check;
use super::{ConfigError, Key};

/// Start of the variables that are settings. Tidegate's other variables have a single underscore there.
const PREFIX: &str = "TIDEGATE__";

/// Returns an error for each of these variables that looks like a setting and isn't one.
pub(super) fn find_misspelled(
    variables: impl Iterator<Item = (String, String)>,
) -> Vec<ConfigError> {
    let is_setting = |name: &str| {
        KEYS.iter().any(|key| key.environment_variable() == name) || region_setting(name).is_some()
    };
    let mut misspelled: Vec<String> = variables
        .filter(|(name, value)| is_meant_as_setting(name, value) && !is_setting(name))
        .map(|(name, _)| name)
        .collect();
    misspelled.sort_unstable();

    misspelled
        .into_iter()
        .map(|variable| ConfigError::Unknown { name: setting_name(&variable), origin: variable })
        .collect()
}

/// Returns `true` for variables with the prefix of settings, and for `TIDEGATE_PARALLELISM_DEFAULT=4`: it has the words of
/// a setting and a value that fits. Kubernetes sets `TIDEGATE_REST_PORT` to a URL for a service of that name.
fn is_meant_as_setting(variable: &str, value: &str) -> bool {
    let name = variable.to_uppercase();
    let has_words_of = |key: &&Key| {
        let setting = key.environment_variable();
        setting.replace("__", "_") == name.replace("__", "_")
    };
    let fits = |key: &Key| !value.is_empty() && check(key.kind, value.trim()).is_ok();
    name.starts_with(PREFIX) || KEYS.iter().find(has_words_of).is_some_and(fits)
}

/// Returns the name of the setting of a single region, if a variable is one.
pub(super) fn region_setting(variable: &str) -> Option<String> {
    variable
        .starts_with(PREFIX)
        .then(|| setting_name(variable))
        .filter(|name| parse_name(name).is_some())
}

/// Returns the name that a variable would have in a file.
fn setting_name(variable: &str) -> String {
    let name = variable.to_lowercase();
    let name = name.trim_start_matches("tidegate").trim_start_matches('_');
    name.replace("__", ".").replace('_', "-")
}
