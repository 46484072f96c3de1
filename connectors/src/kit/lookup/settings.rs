//! The cache of a lookup, and its patience.

use crate::kit::dead_letters::OnError;
use std::time::Duration;

/// Flink's timeout for a lookup. A table without an index may need much of it.
const DEFAULT_OUTAGE_TIMEOUT: Duration = Duration::from_secs(180);

/// No machine has the memory for more, and the cache calculates with the number.
const MAX_CACHED_KEYS: usize = 1 << 30;

/// The settings of [`lookup_with`](super::LookupStream::lookup_with).
///
/// ```
/// use tidegate::prelude::*;
///
/// let settings = LookupSettings::new().cache(10_000, Duration::from_secs(60)).on_error(OnError::Skip);
/// ```
#[derive(Clone, Debug)]
pub struct LookupSettings {
    pub(super) cached_keys: usize,
    pub(super) time_to_live: Duration,
    pub(super) caches_missing_keys: bool,
    pub(super) retries: Option<u32>,
    pub(super) outage_timeout: Duration,
    pub(super) on_error: OnError,
}

impl Default for LookupSettings {
    fn default() -> Self {
        LookupSettings {
            cached_keys: 0,
            time_to_live: Duration::ZERO,
            caches_missing_keys: true,
            retries: None,
            outage_timeout: DEFAULT_OUTAGE_TIMEOUT,
            on_error: OnError::Fail,
        }
    }
}

impl LookupSettings {
    /// Creates settings without a cache.
    pub fn new() -> Self {
        Self::default()
    }

    /// Keeps the rows of up to `keys` keys for some time, in each process. A key with more than 100 rows is not kept.
    pub fn cache(mut self, keys: usize, time_to_live: Duration) -> Self {
        self.cached_keys = keys.min(MAX_CACHED_KEYS);
        self.time_to_live = time_to_live;
        self
    }

    /// Chooses whether the cache also remembers that a key has no row. By default, it does.
    pub fn cache_missing_keys(mut self, is_cached: bool) -> Self {
        self.caches_missing_keys = is_cached;
        self
    }

    /// Limits how often a request is repeated. By default, only the timeout does.
    pub fn retries(mut self, retries: u32) -> Self {
        self.retries = Some(retries);
        self
    }

    /// Sets how long the job waits for a system that is down. The default is 3 minutes. Each request may take as long, and at
    /// least 2 s.
    pub fn outage_timeout(mut self, timeout: Duration) -> Self {
        self.outage_timeout = timeout;
        self
    }

    /// Sets the policy for rows that can't be read. By default, the job fails.
    pub fn on_error(mut self, policy: impl Into<OnError>) -> Self {
        self.on_error = policy.into();
        self
    }
}
