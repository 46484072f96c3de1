//! Random numbers for the names of runs and files.

use std::hash::{BuildHasher, RandomState};

pub(crate) fn random() -> u64 {
    // `RandomState` has new keys each time.
    RandomState::new().hash_one(())
}
