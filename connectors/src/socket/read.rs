//! The thread that reads lines from a connection, and connects again if the policy asks for that.

use super::lines::Lines;
use super::source::Reconnect;
use crate::format::frames;
use crate::kit::dns;
use crate::kit::reader_thread::Outlet;
use socket2::{SockRef, TcpKeepalive};
use std::io::{self, Read};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::sync::Mutex;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Silence after which the system probes if the server is still reachable. A reader sends nothing, so it would never
/// notice a server that is gone.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(10);

/// Interval of the probes after the first one. The connection breaks after a few without a response.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

pub(super) const BLOCK: usize = 64 * 1024;

/// A message from the thread to its subtask.
pub(crate) enum Event {
    /// Whole frames, or lines with their newlines. Only the last line of a connection may have none.
    Lines(Vec<u8>),
    /// The beginning of a line that is too long, and the length of the line.
    TooLong(Vec<u8>, u64),
}

/// The state that the thread and its subtask share.
#[derive(Default)]
pub(crate) struct Shared {
    stopped: AtomicBool,
    connection: Mutex<Option<TcpStream>>,
}

impl Shared {
    pub(crate) fn is_connected(&self) -> bool {
        self.connection.lock().is_some()
    }

    /// Stops the thread, even while it waits for data. Returns `false` if it has no connection: it may be connecting,
    /// and stops after that.
    pub(crate) fn stop(&self) -> bool {
        // Before the lock: `keep` either sees the flag, or leaves its connection for this call.
        self.stopped.store(true, SeqCst);
        let connection = self.connection.lock().take();
        connection.is_some_and(|connection| connection.shutdown(Shutdown::Both).is_ok())
    }

    /// Keeps a handle to the connection for [`Shared::stop`]. Returns `false` if the thread must stop.
    fn keep(&self, stream: &TcpStream) -> io::Result<bool> {
        let mut connection = self.connection.lock();
        *connection = Some(stream.try_clone()?);
        Ok(!self.stopped.load(SeqCst))
    }
}

/// The reading thread.
pub(crate) struct Thread {
    pub(crate) address: String,
    pub(crate) reconnect: Reconnect,
    pub(crate) max_line_bytes: usize,
    /// `false` if each message follows its length.
    pub(crate) is_text: bool,
    pub(crate) outlet: Outlet<Event>,
    pub(crate) shared: Arc<Shared>,
}

/// The reason why a connection has no more lines.
enum Ended {
    /// The server closed the connection, or it broke with an error.
    Closed(Option<io::Error>),
    /// The subtask was dropped.
    Gone,
}

impl Thread {
    fn send(&self, event: Event) -> bool {
        self.outlet.send(event).is_ok()
    }

    /// Reads connection after connection.
    pub(crate) fn run(&self) -> Result {
        let mut failures = 0;
        loop {
            let ended = match connect(&self.address) {
                Ok(stream) => {
                    failures = 0;
                    self.read_connection(stream)
                }
                Err(error) => Ended::Closed(Some(error)),
            };
            let error = match ended {
                Ended::Gone => return Ok(()),
                Ended::Closed(error) => error,
            };

            failures += 1;
            let Some(pause) = self.reconnect.pause(failures) else {
                return error.map_or(Ok(()), |error| Err(self.lost(&error)));
            };
            tracing::info!(address = %self.address, ?error, "the connection ended; connecting again");
            self.outlet.pause(pause)?;
        }
    }

    #[cold]
    fn lost(&self, error: &io::Error) -> Error {
        Error::external(format_args!(
            "no lines from {}: {error}; is the server running there?",
            self.address
        ))
    }

    /// Forgets a connection that has ended. Returns `true` if `stop` has closed it, which must not look like the end of the input.
    fn release_connection(&self) -> bool {
        *self.shared.connection.lock() = None;
        self.shared.stopped.load(SeqCst)
    }

    fn read_frames(&self, stream: TcpStream) -> Ended {
        let mut input = io::BufReader::with_capacity(BLOCK, stream);
        let error = loop {
            match frames::read(&mut input, false, self.max_line_bytes) {
                Ok(frames) if !frames.is_empty() => {
                    if !self.send(Event::Lines(frames)) {
                        return Ended::Gone;
                    }
                }
                ended => break ended.err(),
            }
        };
        if self.release_connection() { Ended::Gone } else { Ended::Closed(error) }
    }

    fn read_connection(&self, mut stream: TcpStream) -> Ended {
        match self.shared.keep(&stream) {
            Ok(true) if !self.is_text => return self.read_frames(stream),
            Ok(true) => {}
            Ok(false) => return Ended::Gone,
            Err(error) => return Ended::Closed(Some(error)),
        }

        let mut lines = Lines::new(self.max_line_bytes);
        let mut piece = vec![0; BLOCK];
        let mut timeout = None;
        let error = loop {
            let wanted = lines.timeout();
            if wanted != timeout {
                if let Err(error) = stream.set_read_timeout(wanted) {
                    break Some(error);
                }
                timeout = wanted;
            }

            match stream.read(&mut piece) {
                Ok(0) => break None,
                Err(error) if timeout.is_some() && is_timeout(&error) => {
                    if !lines.end_with_returns(&mut |event| self.send(event)) {
                        return Ended::Gone;
                    }
                }
                Ok(count) => {
                    if !lines.push_bytes(&piece[..count], &mut |event| self.send(event)) {
                        return Ended::Gone;
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => break Some(error),
            }
        };

        if self.release_connection() {
            return Ended::Gone;
        }

        // No newline can come any more.
        if !lines.end_with_returns(&mut |event| self.send(event)) {
            return Ended::Gone;
        }

        // A connection that breaks may cut off its last line, and half a line may look like a good record.
        if error.is_some() || self.reconnect != Reconnect::Never {
            lines.drop_unfinished();
        }
        if !lines.finish(&mut |event| self.send(event)) {
            return Ended::Gone;
        }
        Ended::Closed(error)
    }
}

/// Returns `true` if no bytes came in time. Systems use either error.
fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut)
}

/// Returns the addresses of `HOST:PORT`.
fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = address.parse() {
        return Ok(vec![address]);
    }

    let (host, port) = address.rsplit_once(':').unwrap_or_default();
    let port = port
        .parse()
        .map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, "expected HOST:PORT"))?;
    dns::resolve(host, port)
}

/// Connects to the first address of a host that answers.
pub(crate) fn connect(address: &str) -> io::Result<TcpStream> {
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    for address in resolve(address)? {
        match TcpStream::connect_timeout(&address, CONNECT_TIMEOUT) {
            Ok(stream) => {
                probe_when_silent(&stream);
                return Ok(stream);
            }
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// Lets the system probe a silent connection, which breaks if the server is gone.
fn probe_when_silent(stream: &TcpStream) {
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE_IDLE).with_interval(KEEPALIVE_INTERVAL);
    if let Err(error) = SockRef::from(stream).set_tcp_keepalive(&keepalive) {
        tracing::warn!(
            "could not set the keepalive of a connection, so a lost server may go unnoticed: {error}"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    #[test]
    fn a_silent_connection_is_probed_after_ten_seconds() {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let stream = connect(&server.local_addr().unwrap().to_string()).unwrap();
        let socket = SockRef::from(&stream);
        assert!(socket.keepalive().unwrap());
        assert_eq!(socket.tcp_keepalive_time().unwrap(), KEEPALIVE_IDLE);
    }
}
