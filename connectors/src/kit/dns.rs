//! The resolver of connectors. It works while DNS fails or is slow.

use std::net::{SocketAddr, ToSocketAddrs};
use std::{io, thread};
use tidegate_engine::addresses::{AddressCache, LOOKUP_TIMEOUT};
use tidegate_engine::clock::Clock;

static CACHE: AddressCache = AddressCache::new(Clock::System, start_lookup);

fn start_lookup(host: String) -> io::Result<()> {
    thread::Builder::new()
        .name("tidegate-dns".into())
        .spawn(move || CACHE.record(&host, (host.as_str(), 0).to_socket_addrs()))
        .map(drop)
}

/// Returns at least one address of a host. It may block.
pub(crate) fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let found = CACHE.resolve(host, LOOKUP_TIMEOUT)?;
    Ok(found.into_iter().map(|address| SocketAddr::new(address, port)).collect())
}

/// Calls [`resolve`] for HTTP clients.
#[derive(Debug)]
pub(crate) struct CachingResolver;

#[cfg(feature = "http-client")]
impl reqwest::dns::Resolve for CachingResolver {
    fn resolve(&self, name: reqwest::dns::Name) -> reqwest::dns::Resolving {
        Box::pin(async {
            let found = tokio::task::spawn_blocking(move || resolve(name.as_str(), 0)).await??;
            Ok(Box::new(found.into_iter()) as _)
        })
    }
}

#[cfg(feature = "s3")]
impl object_store::client::DnsResolver for CachingResolver {
    fn resolve(&self, host: &str) -> object_store::client::DnsFuture {
        let host = host.to_owned();
        Box::pin(async {
            let found = tokio::task::spawn_blocking(move || resolve(&host, 0)).await??;
            Ok(found.iter().map(SocketAddr::ip).collect())
        })
    }
}
