//! The addresses that a request may go to. A URL often comes from configuration or from users, and must not reach the
//! services that only this machine can see, such as a cloud's metadata with its passwords.

use crate::kit::dns::CachingResolver;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Metadata services outside of the link-local range: of Alibaba, Azure, Oracle and Google.
const METADATA: [IpAddr; 4] = [
    IpAddr::V4(Ipv4Addr::new(100, 100, 100, 200)),
    IpAddr::V4(Ipv4Addr::new(168, 63, 129, 16)),
    IpAddr::V4(Ipv4Addr::new(192, 0, 0, 192)),
    IpAddr::V6(Ipv6Addr::new(0xfd20, 0xce, 0, 0, 0, 0, 0, 0x254)),
];

/// An address that is refused unless local addresses are allowed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LocalAddress {
    host: String,
    address: IpAddr,
    kind: &'static str,
}

impl fmt::Display for LocalAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LocalAddress { host, address, kind } = self;
        if address.to_string() != *host {
            write!(f, "{host} is ")?;
        }
        write!(f, "{address}, a {kind} address; call .allow_local(true) if the service is there")
    }
}

impl std::error::Error for LocalAddress {}

/// Returns the IPv4 address that an IPv6 address stands for.
fn embedded(address: Ipv6Addr) -> Option<Ipv4Addr> {
    let from = |high: u16, low: u16| Ipv4Addr::from_bits(u32::from(high) << 16 | u32::from(low));
    match address.segments() {
        // `::` and `::1` don't contain an IPv4 address.
        [0, 0, 0, 0, 0, 0, high, low] if high > 0 => Some(from(high, low)),
        // Mapped and translated addresses, NAT64 and 6to4.
        [0, 0, 0, 0, 0, 0xffff, high, low]
        | [0, 0, 0, 0, 0xffff, 0, high, low]
        | [0x64, 0xff9b, 0, 0, 0, 0, high, low]
        | [0x2002, high, low, ..] => Some(from(high, low)),
        _ => None,
    }
}

/// Returns the kind of an address that only this machine or its host can reach; `None` for all others.
fn local_kind(address: IpAddr) -> Option<&'static str> {
    if METADATA.contains(&address) {
        return Some("metadata");
    }

    match address {
        // The whole network 0.0.0.0/8 means this machine.
        IpAddr::V4(address) if address.octets()[0] == 0 => Some("unspecified"),
        IpAddr::V4(address) if address.is_loopback() => Some("loopback"),
        IpAddr::V4(address) if address.is_link_local() => Some("link-local"),
        IpAddr::V4(_) => None,
        IpAddr::V6(address) if address.is_unspecified() => Some("unspecified"),
        IpAddr::V6(address) if address.is_loopback() => Some("loopback"),
        IpAddr::V6(address) if address.is_unicast_link_local() => Some("link-local"),
        // `fd00:ec2::/32`: the services of AWS for its machines, such as metadata and the passwords of containers.
        IpAddr::V6(address) if address.segments()[..2] == [0xfd00, 0xec2] => Some("metadata"),
        IpAddr::V6(address) => embedded(address).and_then(|inner| local_kind(inner.into())),
    }
}

/// Fails if an address of `host` is local.
pub(super) fn check(host: &str, address: IpAddr) -> Result<(), LocalAddress> {
    match local_kind(address) {
        Some(kind) => Err(LocalAddress { host: host.to_owned(), address, kind }),
        None => Ok(()),
    }
}

/// Resolves names for each new connection, and returns no local address. The connection goes to one of the returned
/// addresses, so a name can't be changed between the check and the connection.
pub(super) struct PublicResolver;

impl Resolve for PublicResolver {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move {
            let host = &name.as_str().to_owned();
            let mut allowed = Vec::new();
            let mut refused = None;
            for address in CachingResolver.resolve(name).await? {
                match check(host, address.ip()) {
                    Ok(()) => allowed.push(address),
                    Err(local) => refused = Some(local),
                }
            }

            match refused {
                Some(local) if allowed.is_empty() => Err(local.into()),
                _ => Ok(Box::new(allowed.into_iter()) as Addrs),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kind(address: &str) -> Option<&'static str> {
        local_kind(address.parse().unwrap())
    }

    #[test]
    fn local_addresses_are_found_in_each_notation() {
        for (address, expected) in [
            ("127.0.0.1", "loopback"),
            ("127.9.9.9", "loopback"),
            ("::1", "loopback"),
            ("::ffff:127.0.0.1", "loopback"),
            ("::127.0.0.1", "loopback"),
            ("64:ff9b::7f00:1", "loopback"),
            ("2002:7f00:1::", "loopback"),
            ("0.0.0.0", "unspecified"),
            ("::", "unspecified"),
            ("::ffff:0.0.0.0", "unspecified"),
            ("169.254.169.254", "link-local"),
            ("::ffff:169.254.169.254", "link-local"),
            ("fe80::1", "link-local"),
            ("fd00:ec2::254", "metadata"),
            ("fd00:ec2::23", "metadata"),
            ("fd00:ec2:ffff::1", "metadata"),
            ("100.100.100.200", "metadata"),
        ] {
            assert_eq!(kind(address), Some(expected), "{address}");
        }
    }

    #[test]
    fn private_and_public_networks_are_allowed() {
        let allowed = ["10.0.0.1", "192.168.1.1", "172.16.0.1", "93.184.216.34"];
        let allowed = allowed.into_iter().chain(["fd12::1", "fd00:ec3::1", "2606:2800::1"]);
        for address in allowed {
            assert_eq!(kind(address), None, "{address}");
        }
    }
}
