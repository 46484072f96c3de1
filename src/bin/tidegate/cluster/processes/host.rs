//! The address at which other machines reach a TaskManager.

use std::collections::BTreeSet;
use std::net::{IpAddr, TcpStream, ToSocketAddrs};
use std::str::FromStr;
use std::time::{Duration, Instant};
use tidegate::actors::pause::pause;

/// The longest wait for any JobManager, which may start at the same time.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The value of `--host`.
#[derive(Clone, Copy)]
pub(super) enum Host {
    /// The local address of a connection to a JobManager.
    Auto,
    Fixed(IpAddr),
}

impl FromStr for Host {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "auto" => Ok(Host::Auto),
            _ => text.parse().map(Host::Fixed).map_err(|_| "expected an IP address, or auto"),
        }
    }
}

impl Host {
    /// Returns the address of a TaskManager that reports to these URLs.
    pub fn resolve(self, jobmanagers: &[String]) -> Result<IpAddr, String> {
        if let Host::Fixed(address) = self {
            return Ok(address);
        }

        let began = Instant::now();
        while began.elapsed() < SEARCH_TIMEOUT {
            let local = jobmanagers
                .iter()
                .flat_map(|url| host_and_port(url).to_socket_addrs())
                .flatten()
                .find_map(|address| {
                    TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).ok()?.local_addr().ok()
                });
            if let Some(local) = local {
                return Ok(local.ip());
            }
            pause(RETRY_DELAY);
        }

        Err(format!(
            "could not find this machine's address: no JobManager answers at {}; start one, or give --host IP",
            jobmanagers.join(", ")
        ))
    }
}

fn host_and_port(url: &str) -> (&str, u16) {
    let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
    let address = rest.split('/').next().unwrap_or_default();
    let with_port =
        address.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let (host, port) = with_port.unwrap_or((address, if scheme == "https" { 443 } else { 80 }));
    (host.trim_matches(['[', ']']), port)
}

/// Returns `true` if all of these URLs lead to the same machine.
pub(super) fn is_one_machine(urls: &[String]) -> bool {
    let is_local =
        |host: &str| host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    let remote_hosts: BTreeSet<_> =
        urls.iter().map(|url| host_and_port(url).0).filter(|host| !is_local(host)).collect();
    remote_hosts.len() <= 1
}
