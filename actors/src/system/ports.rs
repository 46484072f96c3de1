//! Opens listening sockets: for both versions of IP, and within the ports that a firewall allows.

use socket2::{Domain, Socket, Type};
use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::str::FromStr;
use std::{fmt, io};

/// The variable in which a TaskManager gives its processes their ports.
const VARIABLE: &str = "TIDEGATE_PORTS";

const MAX_WAITING_CONNECTIONS: i32 = 1024;

/// A range of ports with both its ends. Port 0 lets the system choose.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PortRange {
    first: u16,
    last: u16,
}

impl FromStr for PortRange {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        match (first.trim().parse(), last.trim().parse()) {
            (Ok(0), Ok(0)) => Ok(PortRange::default()),
            (Ok(first @ 1..), Ok(last)) if first < last => Ok(PortRange { first, last }),
            _ => Err("expected a range such as 50100-50200, or 0 for any port"),
        }
    }
}

impl fmt::Display for PortRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.first, self.last)
    }
}

impl PortRange {
    /// Returns the variable that keeps a child process within this range.
    pub fn environment(self) -> (String, String) {
        (VARIABLE.to_owned(), self.to_string())
    }

    fn listen(self, host: IpAddr) -> io::Result<TcpListener> {
        // Peers of a process that has just ended still call its port, so the lowest free one would be a bad choice.
        let count = u64::from(self.last - self.first) + 1;
        let start = self.first + (RandomState::new().hash_one(host) % count) as u16;

        for port in (start..=self.last).chain(self.first..start) {
            match listen_at(SocketAddr::new(host, port)) {
                Err(error) if error.kind() == io::ErrorKind::AddrInUse && port > 0 => {}
                listener => return listener,
            }
        }

        let reason = format!("the ports {self} are all in use; widen taskmanager.data.bind-port");
        Err(io::Error::new(io::ErrorKind::AddrInUse, reason))
    }
}

/// Listens at an address. Port 0 is any of this process's range, and `::` is each address of IPv4 and IPv6.
pub fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    if address.port() > 0 {
        return listen_at(address);
    }

    let range: Option<PortRange> = std::env::var(VARIABLE).ok().and_then(|text| text.parse().ok());
    range.unwrap_or_default().listen(address.ip())
}

/// Listens at any port of this process's range, within a runtime.
pub(crate) fn listen_async(host: IpAddr) -> io::Result<tokio::net::TcpListener> {
    let listener = listen(SocketAddr::new(host, 0))?;
    listener.set_nonblocking(true)?;
    tokio::net::TcpListener::from_std(listener)
}

fn listen_at(address: SocketAddr) -> io::Result<TcpListener> {
    if address.ip() != Ipv6Addr::UNSPECIFIED {
        return TcpListener::bind(address);
    }
    let Ok(socket) = Socket::new(Domain::IPV6, Type::STREAM, None) else {
        // This kernel has no IPv6.
        return TcpListener::bind((Ipv4Addr::UNSPECIFIED, address.port()));
    };

    socket.set_only_v6(false)?;
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    socket.listen(MAX_WAITING_CONNECTIONS)?;
    Ok(socket.into())
}
