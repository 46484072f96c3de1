//! Seeds for tests with random faults.

use fastrand::Rng;
use std::time::SystemTime;

/// Random numbers that keep their seed, so that a failed test can name it.
pub struct Dice {
    /// The seed of all throws.
    pub seed: u64,
    numbers: Rng,
}

impl Dice {
    /// Begins with the seed in `TIDEGATE_CHAOS_SEED`, or else with the time, and prints it behind `what`.
    pub fn new(what: &str) -> Self {
        let now = SystemTime::UNIX_EPOCH.elapsed().map_or(1, |now| now.as_nanos() as u64);
        let seed = number("TIDEGATE_CHAOS_SEED").filter(|seed| *seed > 0).unwrap_or(now);
        println!("{what}: seed {seed}");
        Dice { seed, numbers: Rng::with_seed(seed) }
    }

    /// The next number, below `n`.
    pub fn below(&mut self, n: u64) -> u64 {
        self.numbers.u64(..n)
    }
}

/// The number in a variable of the environment.
pub fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}
