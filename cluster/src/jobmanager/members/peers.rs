//! Sends Raft messages to the other JobManagers. Each has its own actor, so a slow one doesn't delay the others.

#[cfg(test)]
mod tests;

use crate::actor::{
    Busy, Ended, Mailbox, Meters, News, Round, Rounds, mailbox, messages, start_rounds,
};
use crate::jobmanager::state::Cluster;
use crate::raft::WireMessage;
use crate::version;
use actix::{Actor, ActorFutureExt, AsyncContext, Context, WrapFuture};
use reqwest::{Method, StatusCode};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tidegate_engine::checkpoint::codec;
use tokio::sync::Notify;

/// The path at which a JobManager receives the messages.
pub(crate) const PATH: &str = "/tidegate/v1/internal/raft";

/// The header with the latest version of the cluster state that the sender supports.
pub(crate) const VERSION: &str = "x-tidegate-version";

/// The most messages that wait for a member. Later ones are dropped, because Raft sends them again.
const MAX_QUEUED: usize = 1000;

/// The longest wait for a member to receive messages without a snapshot.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The time for which the peer of a member stays after that member has left.
const RETIREMENT_DELAY: Duration = Duration::from_secs(1);

/// The actor that hands each message to the [`Peer`] of its receiver. It starts peers, and ends those of former members.
pub(crate) struct Peers {
    cluster: Arc<Cluster>,
    removed: Arc<Notify>,
    meters: Arc<Meters>,
    peers: HashMap<u64, Mailbox<Peer>>,
}

/// The actor that sends to one member, one request at a time. It ends when [`Peers`] has dropped its mailbox.
struct Peer {
    cluster: Arc<Cluster>,
    removed: Arc<Notify>,
    member: u64,
    queue: Vec<WireMessage>,
    is_sending: bool,
}

/// A message on its way to the peer of its receiver.
pub(crate) struct Route(WireMessage);

messages!(Peers {
    Route => route(context),
});

messages!(Peer {
    WireMessage => enqueue(context),
});

impl Mailbox<Peers> {
    /// Sends a message to its receiver, or drops it if too many wait.
    pub(crate) fn send(&self, message: WireMessage) -> Result<(), Busy> {
        // Raft sends a member nothing more until it learns the outcome of a snapshot, so that must find room.
        if message.has_snapshot() {
            return self.reserved().tell(Route(message));
        }
        self.tell(Route(message))
    }
}

impl Peers {
    /// Creates the actor. `removed` is notified if a member answers that this JobManager was removed.
    pub fn new(cluster: Arc<Cluster>, removed: Arc<Notify>, meters: Arc<Meters>) -> Self {
        Peers { cluster, removed, meters, peers: HashMap::new() }
    }

    fn route(&mut self, Route(message): Route, context: &mut Context<Self>) {
        let member = message.to;
        if !self.peers.contains_key(&member) {
            self.start_peer(member, context);
        }

        let has_snapshot = message.has_snapshot();
        if self.peers[&member].tell(message).is_err() && has_snapshot {
            self.cluster.replica.snapshot_sent(member, false);
        }
    }

    fn start_peer(&mut self, member: u64, context: &mut Context<Self>) {
        let (mailbox, inbox) = mailbox();
        self.meters.add(&format!("Peer {member}"), &mailbox.meter);
        self.peers.insert(member, mailbox);

        let (cluster, removed) = (self.cluster.clone(), self.removed.clone());
        let peer = Peer { cluster, removed, member, queue: Vec::new(), is_sending: false };
        let ended = actix_rt::spawn(inbox.run(peer)).into_actor(self);
        context.spawn(ended.map(move |ended, peers, _| {
            if let Ok(panic @ Ended::Panicked(..)) = ended {
                tracing::error!(member, "{panic}; a new one takes its place");
                peers.peers.remove(&member);
                peers.cluster.replica.snapshot_sent(member, false);
            }
        }));
    }
}

start_rounds!(Peers);

impl Rounds for Peers {
    fn news(&self) -> News {
        self.cluster.replica.news(RETIREMENT_DELAY)
    }

    fn round(&mut self) -> Round<Self> {
        self.peers.retain(|member, _| !self.cluster.is_former_member(*member));
        Self::pause(None)
    }
}

impl Peer {
    fn enqueue(&mut self, message: WireMessage, context: &mut Context<Self>) {
        if self.queue.len() < MAX_QUEUED {
            self.queue.push(message);
        } else if message.has_snapshot() {
            self.cluster.replica.snapshot_sent(self.member, false);
        }

        if !std::mem::replace(&mut self.is_sending, true) {
            // This runs when the mailbox is empty.
            context.spawn(actix::fut::ready(()).map(|(), peer, context| Peer::send(peer, context)));
        }
    }

    /// Sends all waiting messages in one request, so a slow member receives fewer and larger ones.
    fn send(&mut self, context: &mut Context<Self>) {
        let batch = std::mem::take(&mut self.queue);
        self.is_sending = !batch.is_empty();
        if batch.is_empty() {
            return;
        }

        let has_snapshot = batch.iter().any(WireMessage::has_snapshot);
        let status = post(self.cluster.clone(), self.member, batch).into_actor(self);
        context.spawn(status.map(move |status, peer, context| {
            peer.report(status, has_snapshot);
            peer.send(context);
        }));
    }

    /// Tells Raft the outcome of a request.
    fn report(&self, status: Option<StatusCode>, has_snapshot: bool) {
        // The receiver knows that this JobManager was removed.
        if status == Some(StatusCode::GONE) {
            self.removed.notify_one();
        }

        let has_arrived = status.is_some_and(|status| status.is_success());
        if has_snapshot {
            self.cluster.replica.snapshot_sent(self.member, has_arrived);
        }
        if !has_arrived {
            self.cluster.replica.unreachable(self.member);
        }
    }
}

impl Actor for Peer {
    type Context = Context<Self>;
}

/// Sends messages to a member. Returns the status of its answer, if there is one.
async fn post(cluster: Arc<Cluster>, member: u64, batch: Vec<WireMessage>) -> Option<StatusCode> {
    let url = cluster.url(member)?;
    let mut request = cluster
        .request(Method::POST, format!("{url}{PATH}"))
        .body(codec::encode(&batch).ok()?)
        .header(VERSION, version::supported());

    // A snapshot of the whole cluster state may take longer.
    if !batch.iter().any(WireMessage::has_snapshot) {
        request = request.timeout(REQUEST_TIMEOUT);
    }
    Some(request.send().await.ok()?.status())
}
