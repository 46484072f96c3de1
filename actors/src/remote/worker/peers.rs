//! Connects the workers of an attempt with each other.

use super::Worker;
use crate::network::frame::Link;
use crate::network::protocol::{AttemptOrder, encode_control};
use crate::remote::connection::{Acceptor, Frames, Greeting, connect, connect_locally};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tidegate_engine::error::{Error, Result};
use tokio::time::timeout;

/// The time in which other workers must connect to this one.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The first frame on a connection between workers.
#[derive(Serialize, Deserialize)]
pub(super) struct PeerHello {
    token: String,
    attempt: u32,
    worker: u32,
}

impl Greeting for PeerHello {
    // The buffer is for small frames. Large ones bypass it.
    const READ_BUFFER_BYTES: usize = 8 << 10;
    const MAX_BYTES: usize = 4 << 10;

    fn token(&self) -> &str {
        &self.token
    }
}

/// A worker of the same attempt.
pub(super) struct Peer {
    pub link: Link,
    /// The frames that it sends; `None` for this worker itself.
    pub frames: Option<Frames>,
}

impl Worker {
    /// Connects to each worker with a higher number, and waits for connections of the others. Returns all workers by
    /// number.
    pub(super) async fn connect_to_peers(
        &self,
        order: &AttemptOrder,
        acceptor: &mut Acceptor<PeerHello>,
    ) -> Result<Vec<Peer>> {
        let mut peers: Vec<Option<Peer>> = Vec::new();
        for (worker, address) in order.workers.iter().enumerate() {
            let worker = worker as u32;
            peers.push(match worker.cmp(&self.assignment.worker) {
                Ordering::Less => None,
                Ordering::Equal => Some(Peer { link: Link::without_connection().0, frames: None }),
                Ordering::Greater => {
                    let peer = self.connect_to(*address).await.map_err(|error| {
                        Error::external(format_args!("could not reach worker {worker}: {error}"))
                    })?;
                    peer.link.send(encode_control(&PeerHello {
                        token: self.assignment.token.clone(),
                        attempt: order.number,
                        worker: self.assignment.worker,
                    })?);
                    Some(peer)
                }
            });
        }

        while let Some(missing) = peers.iter().position(Option::is_none) {
            let Ok(Some(incoming)) = timeout(CONNECT_TIMEOUT, acceptor.next()).await else {
                return Err(Error::external(format_args!(
                    "worker {missing} has not connected within {CONNECT_TIMEOUT:?}"
                )));
            };

            // Connections of earlier attempts are dropped.
            if incoming.greeting.attempt == order.number
                && let Some(peer) = peers.get_mut(incoming.greeting.worker as usize)
            {
                *peer = Some(Peer { link: incoming.link, frames: Some(incoming.frames) });
            }
        }

        Ok(peers.into_iter().flatten().collect())
    }

    async fn connect_to(&self, address: SocketAddr) -> io::Result<Peer> {
        let settings = self.connection_settings();
        let buffer = PeerHello::READ_BUFFER_BYTES;
        let (link, frames) = match connect_locally(address, buffer, &settings).await {
            Some(connected) => connected,
            None => {
                let (link, frames, _) =
                    connect(address, CONNECT_TIMEOUT, buffer, &settings).await?;
                (link, frames)
            }
        };
        Ok(Peer { link, frames: Some(frames) })
    }
}
