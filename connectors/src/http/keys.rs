//! Idempotency keys: the same for each try to send a record, and different for any two records.
//!
//! A service that remembers the keys of processed requests can ignore repetitions after a failure.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tidegate_engine::checkpoint::StateVisitor;
use tidegate_engine::error::Result;
use tidegate_engine::time::Timestamp;

/// The number of counters. With more of them, fewer records share one.
const COUNTERS: usize = 4096;

/// Makes the keys of one subtask.
///
/// A key is made of the record and of a number that tells equal records apart. So a record that is read again after a
/// recovery has its old key, even if others come between them in another order. The counters are part of the
/// checkpoint: a recovery that reads records again also counts them again.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Keys {
    /// The job since it began without a checkpoint. Another start sends equal records under other keys.
    run: u64,
    subtask: u32,
    parallelism: u32,
    /// The number of records whose hash chose this counter.
    counters: Vec<u32>,
}

impl Keys {
    pub(super) fn new(run: u64, subtask: u32, parallelism: u32) -> Self {
        Keys { run, subtask, parallelism, counters: vec![0; COUNTERS] }
    }

    /// Returns the key of the next record.
    pub(super) fn next(&mut self, at: Timestamp, body: &[u8]) -> String {
        // A cryptographic hash: an attacker who finds two records with the same hash could suppress one of them.
        let digest = Sha256::new().chain_update(at.0.to_le_bytes()).chain_update(body);
        let hash =
            digest.finalize()[..16].iter().fold(0, |hash, byte| hash << 8 | u128::from(*byte));

        let counter = &mut self.counters[hash as usize % COUNTERS];
        *counter = counter.wrapping_add(1);
        format!("{:016x}-{}-{hash:032x}-{counter}", self.run, self.subtask)
    }

    pub(super) fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        let (subtask, parallelism) = (self.subtask, self.parallelism);
        state.value("keys", self, |a: Keys, b: Keys| a.merge(b, (subtask, parallelism)))?;

        // Restored keys may be those of another subtask.
        self.subtask = subtask;
        self.parallelism = parallelism;
        Ok(())
    }

    /// Merges the saved keys of two subtasks, for the subtask `me`.
    fn merge(mut self, other: Keys, me: (u32, u32)) -> Keys {
        if (self.subtask, self.parallelism) == me {
            return self;
        }
        if (other.subtask, other.parallelism) == me {
            return other;
        }

        // At another parallelism, no counter may go back below one that this subtask's number has ever had.
        for (counter, other) in self.counters.iter_mut().zip(other.counters) {
            *counter = other.max(*counter);
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn next(keys: &mut Keys, body: &str) -> String {
        keys.next(Timestamp(5), body.as_bytes())
    }

    #[test]
    fn equal_records_have_different_keys_and_repeated_ones_the_same() {
        let mut keys = Keys::new(1, 0, 2);
        let first = next(&mut keys, "a");
        let saved = keys.clone();
        let (second, other) = (next(&mut keys, "a"), next(&mut keys, "b"));
        assert!(first != second && second != other);

        let mut restored = Keys::new(1, 1, 2).merge(saved, (0, 2));
        // In another order than before.
        assert_eq!(next(&mut restored, "b"), other);
        assert_eq!(next(&mut restored, "a"), second);
    }

    #[test]
    fn no_key_comes_again_after_a_change_of_the_parallelism() {
        let mut used = Vec::new();
        let mut saved = vec![Keys::new(1, 0, 1)];
        for parallelism in [3, 1, 2, 3] {
            let begin = |subtask| {
                let me = (subtask, parallelism);
                let merged = saved.clone().into_iter().reduce(|a, b| a.merge(b, me));
                Keys { subtask, parallelism, ..merged.unwrap() }
            };
            let mut all: Vec<Keys> = (0..parallelism).map(begin).collect();
            for keys in &mut all {
                used.extend((0..keys.subtask + 2).map(|_| next(keys, "a")));
            }
            saved = all;
        }
        let count = used.len();
        used.sort_unstable();
        used.dedup();
        assert_eq!(used.len(), count);
    }
}
