//! The resolver of all clients of JobManagers, platforms and stores. It works while DNS fails or is slow.

use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::LazyLock;
use std::{io, thread};
use tidegate_engine::addresses::{AddressCache, LOOKUP_TIMEOUT};
use tidegate_engine::clock::Clock;
use ureq::config::Config;
use ureq::http::Uri;
use ureq::unversioned::resolver::{ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::NextTimeout;

/// The variable in which a process passes its addresses on to its children.
const VARIABLE: &str = "TIDEGATE_ADDRESSES";

/// The most addresses that ureq takes.
const MAX_ADDRESSES: usize = 16;

static CACHE: LazyLock<AddressCache> = LazyLock::new(|| {
    let cache = AddressCache::new(Clock::System, start_lookup);
    cache.import(&std::env::var(VARIABLE).unwrap_or_default());
    cache
});

fn start_lookup(host: String) -> io::Result<()> {
    let look_up = move || CACHE.record(&host, (host.as_str(), 0).to_socket_addrs());
    thread::Builder::new().name("tidegate-dns".into()).spawn(look_up).map(drop)
}

/// Returns the variable with which a child process reaches the same hosts without DNS.
pub fn environment() -> (String, String) {
    (VARIABLE.to_owned(), CACHE.export())
}

/// Looks up the hosts of URLs that a failover will need.
pub fn prefetch(urls: &[String]) {
    for url in urls.iter().filter_map(|url| url.parse::<Uri>().ok()) {
        if let Some(host) = url.host() {
            CACHE.prefetch(host);
        }
    }
}

/// Resolves names with the addresses that this process has seen.
#[derive(Clone, Copy, Debug)]
pub struct CachingResolver;

/// Unlike other clients, ureq also resolves the name for each request over an open connection.
impl Resolver for CachingResolver {
    fn resolve(
        &self,
        url: &Uri,
        _: &Config,
        timeout: NextTimeout,
    ) -> Result<ResolvedSocketAddrs, ureq::Error> {
        let (host, default_port) = match (url.host(), url.scheme_str()) {
            (Some(host), Some("http")) => (host, 80),
            (Some(host), Some("https")) => (host, 443),
            _ => {
                return Err(ureq::Error::BadUri("expected http://HOST or https://HOST".to_owned()));
            }
        };
        let port = url.port_u16().unwrap_or(default_port);
        let found = CACHE.resolve(host, LOOKUP_TIMEOUT.min(*timeout.after))?;

        let mut addresses = self.empty();
        for address in found.into_iter().take(MAX_ADDRESSES) {
            addresses.push(SocketAddr::new(address, port));
        }
        Ok(addresses)
    }
}

#[cfg(any(feature = "otel", feature = "s3"))]
async fn resolve(host: String) -> io::Result<Vec<std::net::IpAddr>> {
    tokio::task::spawn_blocking(move || CACHE.resolve(&host, LOOKUP_TIMEOUT)).await?
}

#[cfg(any(feature = "otel", feature = "s3"))]
impl reqwest::dns::Resolve for CachingResolver {
    fn resolve(&self, name: reqwest::dns::Name) -> reqwest::dns::Resolving {
        Box::pin(async move {
            let found = resolve(name.as_str().to_owned()).await?;
            Ok(Box::new(found.into_iter().map(|address| SocketAddr::new(address, 0))) as _)
        })
    }
}

#[cfg(feature = "s3")]
impl object_store::client::DnsResolver for CachingResolver {
    fn resolve(&self, host: &str) -> object_store::client::DnsFuture {
        use std::hash::{BuildHasher, RandomState};

        let found = resolve(host.to_owned());
        Box::pin(async {
            // Connections to several servers of a store have more throughput.
            let order = RandomState::new();
            let mut found = found.await?;
            found.sort_by_key(|address| order.hash_one(address));
            Ok(found)
        })
    }
}
