//! The settings that divide the memory of workers.

use super::{Config, ConfigError};
use tidegate_actors::memory_use::MemoryFractions;

pub(super) const MANAGED_FRACTION: &str = "taskmanager.memory.managed.fraction";
pub(super) const NETWORK_FRACTION: &str = "taskmanager.memory.network.fraction";

impl Config {
    /// Returns the fractions for state and network. Fails if they leave too little for the program.
    #[doc(hidden)]
    pub fn memory_fractions(&self) -> Result<MemoryFractions, ConfigError> {
        let all = self.with_defaults();
        let [managed, network] = [MANAGED_FRACTION, NETWORK_FRACTION].map(|name| &all.0[name]);

        format!("{},{}", managed.value, network.value).parse().map_err(|_| {
            let mut both = [(MANAGED_FRACTION, managed), (NETWORK_FRACTION, network)];
            // The error names the one that the user has set.
            both.sort_by_key(|(name, _)| self.text(name).is_none());
            let [(name, setting), (other, other_setting)] = both;
            ConfigError::Value {
                origin: setting.origin.clone(),
                name: name.to_owned(),
                value: setting.value.clone(),
                reason: format!(
                    "expected at most 0.9 together with {other}, which is {}",
                    other_setting.value
                ),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::find;
    use super::*;

    fn fractions(name: &str, value: &str) -> Result<MemoryFractions, ConfigError> {
        let mut config = Config::default();
        config.set(find(name, "a file")?, value, "a file")?;
        config.memory_fractions()
    }

    #[test]
    fn the_defaults_are_those_of_workers() {
        let defaults = Config::default().memory_fractions();
        assert_eq!(defaults.ok(), Some(MemoryFractions::default()));
        assert_eq!(fractions(MANAGED_FRACTION, "0.8").ok(), MemoryFractions::new(0.8, 0.1));
    }

    #[test]
    fn fractions_must_leave_a_tenth_for_the_program() {
        let error = |name, value| fractions(name, value).expect_err(value).to_string();
        assert_eq!(
            error(NETWORK_FRACTION, "0.6"),
            "a file: invalid value '0.6' for taskmanager.memory.network.fraction: expected at most 0.9 together with \
             taskmanager.memory.managed.fraction, which is 0.4"
        );
        for value in ["0", "1", "40%", "NaN"] {
            assert!(error(MANAGED_FRACTION, value).ends_with("a number from 0.001 to 0.9"));
        }
    }
}
