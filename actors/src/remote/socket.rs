//! TCP connections that notice an unreachable machine: a broken link closes no connection.

use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The timeout of one attempt to connect. The system itself retries with a growing delay, and would notice late that a
/// machine is back.
const CONNECT_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);

/// The interval at which the system checks a silent connection.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// Connects to an address. Retries until `retry_time` has passed if the machine does not answer.
pub(super) async fn connect(address: SocketAddr, retry_time: Duration) -> io::Result<TcpStream> {
    let began = Instant::now();
    loop {
        match timeout(CONNECT_ATTEMPT_TIMEOUT, TcpStream::connect(address)).await {
            Ok(connected) => return connected,
            Err(late) if began.elapsed() >= retry_time => return Err(late.into()),
            Err(_) => {}
        }
    }
}

/// Sets the options of a connection: it breaks if the other machine has not confirmed anything for `timeout`, and sends
/// small messages immediately.
pub(super) fn set_options(connection: &TcpStream, timeout: Duration) {
    let _ = connection.set_nodelay(true);

    let socket = SockRef::from(connection);
    let keepalive =
        TcpKeepalive::new().with_time(KEEPALIVE_INTERVAL).with_interval(KEEPALIVE_INTERVAL);
    let set = socket
        .set_tcp_keepalive(&keepalive)
        .and_then(|()| socket.set_tcp_user_timeout(Some(timeout)));
    if let Err(error) = set {
        tracing::warn!(
            "could not set a connection's timeout, so a lost machine may be noticed late: {error}"
        );
    }
}
