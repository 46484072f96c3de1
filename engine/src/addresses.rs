//! The addresses of names, kept so that clients can connect while DNS fails or is slow.
//!
//! The engine starts no threads and sends no requests, so the owner of a cache runs its lookups.

use crate::clock::Clock;
use crate::sync::Mutex;
use crate::time::Timestamp;
use parking_lot::Condvar;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// The age after which the use of a name starts another lookup.
const REFRESH_AGE: Duration = Duration::from_secs(1);

/// The longest wait for the lookup of a name that has addresses. They may be hours old, and healthy DNS answers sooner.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(100);

/// The time for which addresses outlast failed lookups. Those of a deleted name may be given to a stranger.
const MAX_OUTAGE: Duration = Duration::from_secs(3600);

/// The longest wait for a new name, for callers without a timeout of their own.
pub const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);

/// The latest addresses of the names in a process's settings.
pub struct AddressCache {
    clock: Clock,
    start_lookup: fn(String) -> io::Result<()>,
    names: Mutex<BTreeMap<String, Name>>,
    answered: Condvar,
}

#[derive(Default)]
struct Name {
    addresses: Vec<IpAddr>,
    is_pending: bool,
    /// The number of lookups that have ended, and the time of the latest.
    lookups: u64,
    looked_up: Option<Timestamp>,
    /// The time since which lookups fail, and the latest error.
    failure: Option<(Timestamp, String)>,
}

/// Parses a host that is an IP address. URLs put IPv6 addresses in brackets.
fn literal(host: &str) -> Option<IpAddr> {
    host.trim_matches(['[', ']']).parse().ok()
}

impl AddressCache {
    /// Creates a cache. `start_lookup` must pass its result to [`Self::record`] on another thread.
    pub const fn new(clock: Clock, start_lookup: fn(String) -> io::Result<()>) -> Self {
        AddressCache {
            clock,
            start_lookup,
            names: Mutex::new(BTreeMap::new()),
            answered: Condvar::new(),
        }
    }

    /// Returns at least one address of a host. A lookup that exceeds `timeout` continues, and serves later calls.
    pub fn resolve(&self, host: &str, timeout: Duration) -> io::Result<Vec<IpAddr>> {
        if let Some(address) = literal(host) {
            return Ok(vec![address]);
        }

        let mut names = self.names.lock();
        let name = names.entry(host.to_owned()).or_default();
        let timeout = if name.addresses.is_empty() {
            self.start(host, name);
            timeout
        } else if self.is_due(name) {
            self.start(host, name);
            REFRESH_TIMEOUT.min(timeout / 2)
        } else {
            Duration::ZERO
        };

        let lookups = name.lookups;
        self.answered.wait_while_for(
            &mut names,
            |names| names[host].is_pending && names[host].lookups == lookups,
            timeout,
        );

        let name = &names[host];
        if name.addresses.is_empty() {
            let cause = name.failure.as_ref().map_or("DNS does not answer", |(_, error)| error);
            return Err(io::Error::other(format!("could not look up {host}: {cause}")));
        }
        Ok(name.addresses.clone())
    }

    /// Looks up a host without known addresses in the background, as DNS may fail when it is needed.
    pub fn prefetch(&self, host: &str) {
        if literal(host).is_some() {
            return;
        }

        let mut names = self.names.lock();
        let name = names.entry(host.to_owned()).or_default();
        if name.addresses.is_empty() && self.is_due(name) {
            self.start(host, name);
        }
    }

    fn is_due(&self, name: &Name) -> bool {
        !name.is_pending
            && name.looked_up.is_none_or(|at| at + REFRESH_AGE <= self.clock.monotonic())
    }

    fn start(&self, host: &str, name: &mut Name) {
        if name.is_pending {
            return;
        }
        match (self.start_lookup)(host.to_owned()) {
            Ok(()) => name.is_pending = true,
            Err(error) => self.fail(host, name, &error),
        }
    }

    /// Records the result of a lookup.
    pub fn record(&self, host: &str, found: io::Result<impl IntoIterator<Item = SocketAddr>>) {
        let mut names = self.names.lock();
        let name = names.entry(host.to_owned()).or_default();
        match found {
            Ok(found) => {
                name.addresses = found.into_iter().map(|address| address.ip()).collect();
                name.failure = None;
            }
            Err(error) => self.fail(host, name, &error),
        }

        name.is_pending = false;
        name.lookups += 1;
        name.looked_up = Some(self.clock.monotonic());
        self.answered.notify_all();
    }

    fn fail(&self, host: &str, name: &mut Name, error: &io::Error) {
        if name.failure.is_none() && !name.addresses.is_empty() {
            tracing::warn!("could not look up {host}, so its last addresses stay in use: {error}");
        }

        let now = self.clock.monotonic();
        let since = name.failure.take().map_or(now, |(since, _)| since);
        if since + MAX_OUTAGE <= now {
            name.addresses.clear();
        }
        name.failure = Some((since, error.to_string()));
    }

    /// Returns the known addresses as text, for [`Self::import`] in another process.
    pub fn export(&self) -> String {
        let names = self.names.lock();
        let known: BTreeMap<_, _> =
            names.iter().map(|(host, name)| (host, &name.addresses)).collect();
        serde_json::to_string(&known).unwrap_or_default()
    }

    /// Adopts the addresses of [`Self::export`] until a lookup succeeds. Ignores any other text.
    pub fn import(&self, text: &str) {
        let known: BTreeMap<String, Vec<IpAddr>> = serde_json::from_str(text).unwrap_or_default();
        for (host, addresses) in known {
            self.names.lock().entry(host).or_default().addresses = addresses;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    thread_local!(static STARTED: Cell<u32> = const { Cell::new(0) });

    fn cache() -> AddressCache {
        AddressCache::new(Clock::manual(Timestamp(0)), |_| {
            STARTED.set(STARTED.get() + 1);
            Ok(())
        })
    }

    fn answer(cache: &AddressCache, last_byte: Option<u8>) {
        let found = last_byte.map(|byte| [SocketAddr::from(([127, 0, 0, byte], 0))]);
        cache.record("db", found.ok_or(io::Error::other("no server")));
    }

    fn resolve(cache: &AddressCache) -> String {
        match cache.resolve("db", Duration::ZERO) {
            Ok(addresses) => addresses[0].to_string(),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn addresses_outlast_an_hour_without_dns() {
        let cache = cache();
        answer(&cache, Some(1));

        for _ in 0..60 {
            answer(&cache, None);
            cache.clock.advance(Duration::from_secs(60));
            assert_eq!(resolve(&cache), "127.0.0.1");
        }

        answer(&cache, None);
        assert_eq!(resolve(&cache), "could not look up db: no server");
    }

    #[test]
    fn a_name_has_one_lookup_at_a_time_and_late_answers_count() {
        let cache = cache();
        assert!(resolve(&cache).ends_with("DNS does not answer"));
        answer(&cache, Some(1));
        assert_eq!(resolve(&cache), "127.0.0.1");
        assert_eq!(STARTED.get(), 1);

        for _ in 0..5 {
            cache.clock.advance(REFRESH_AGE);
            assert_eq!(resolve(&cache), "127.0.0.1");
        }
        answer(&cache, Some(2));
        assert_eq!(resolve(&cache), "127.0.0.2");
        assert_eq!(STARTED.get(), 2);
    }
}
