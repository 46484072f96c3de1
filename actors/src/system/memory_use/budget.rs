//! The division of a worker's memory, as in Flink: a fraction for state, one for the network, and the rest for the program.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

/// The fractions of a worker's memory that state and network get.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct MemoryFractions {
    managed: f64,
    network: f64,
}

impl MemoryFractions {
    /// The valid values of each fraction, and of their sum.
    pub const RANGE: RangeInclusive<f64> = 0.001..=0.9;

    /// Returns the fractions for state and network; `None` if they leave the program less than a tenth.
    pub fn new(managed: f64, network: f64) -> Option<Self> {
        // 0.7 + 0.2 must not fail because of rounding.
        let sum = ((managed + network) * 1e6).round() / 1e6;
        let is_valid = [managed, network, sum].iter().all(|part| Self::RANGE.contains(part));
        is_valid.then_some(MemoryFractions { managed, network })
    }

    /// Returns the budget of a worker, or of a TaskManager, with `total` bytes.
    pub fn divide(self, total: u64) -> MemoryBudget {
        let part = |fraction: f64| (total as f64 * fraction).round() as u64;
        MemoryBudget { total, state: part(self.managed), network: part(self.network) }
    }
}

impl Default for MemoryFractions {
    /// Returns Flink's defaults.
    fn default() -> Self {
        MemoryFractions { managed: 0.4, network: 0.1 }
    }
}

impl fmt::Display for MemoryFractions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{},{}", self.managed, self.network)
    }
}

impl FromStr for MemoryFractions {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let (managed, network) = text.split_once(',')?;
            Self::new(managed.parse().ok()?, network.parse().ok()?)
        };
        parse().ok_or("expected two fractions that add up to at most 0.9, such as 0.4,0.1")
    }
}

/// The bytes that a worker may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryBudget {
    /// All memory.
    pub total: u64,
    /// The part for keyed state.
    pub state: u64,
    /// The part for frames between workers.
    pub network: u64,
}

impl MemoryBudget {
    /// Returns the part for the program: its code, its records, and its own allocations.
    pub fn program(&self) -> u64 {
        self.total.saturating_sub(self.state + self.network)
    }
}

impl fmt::Display for MemoryBudget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = [self.total, self.state, self.network, self.program()];
        let [total, state, network, program] = all.map(|bytes| bytes >> 20);
        write!(
            f,
            "{total} MiB: {state} for state, {network} for the network, {program} for the program"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_program_gets_the_rest_and_at_least_a_tenth() {
        assert_eq!(
            MemoryFractions::default().divide(2000 << 20).to_string(),
            "2000 MiB: 800 for state, 200 for the network, 1000 for the program"
        );
        for valid in ["0.4,0.1", "0.7,0.2", "0.8,0.1", "0.001,0.001"] {
            let fractions: MemoryFractions = valid.parse().expect(valid);
            assert_eq!(fractions.to_string(), valid);
        }
        for invalid in ["0.8,0.11", "0,0.1", "NaN,0.1", "-0.1,0.5", "0.4", ""] {
            assert!(invalid.parse::<MemoryFractions>().is_err(), "{invalid}");
        }
    }
}
