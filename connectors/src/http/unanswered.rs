//! Remembers the idempotency keys of requests without a final answer, because the service may still process them.

use std::collections::HashSet;
use tidegate_engine::sync::Mutex;

/// Limit for the remembered keys. Requests that were given up leave theirs.
const MAX_KEYS: usize = 10_000;

/// The keys of one client's requests without a final answer.
#[derive(Debug, Default)]
pub(super) struct UnansweredKeys(Mutex<HashSet<String>>);

impl UnansweredKeys {
    /// Adds the key of a request. Returns `true` if an earlier request with this key has no final answer.
    pub(super) fn insert(&self, key: &str) -> bool {
        let mut keys = self.0.lock();
        if keys.len() >= MAX_KEYS {
            keys.clear();
        }
        !keys.insert(key.to_owned())
    }

    /// Removes the key of a request that has its final answer.
    pub(super) fn remove(&self, key: &str) {
        self.0.lock().remove(key);
    }
}
