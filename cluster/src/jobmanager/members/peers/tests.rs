//! The peers through their messages, with a socket of the test as the other member.

use super::*;
use crate::actor::tests::with_clock;
use crate::jobmanager::tests::{Setup, accept_request, answer, member_at, until_without_time};
use futures_util::FutureExt;
use std::net::{TcpListener, TcpStream};

/// Accepts the next request, and returns its messages.
async fn receive(listener: &TcpListener) -> (TcpStream, Vec<WireMessage>) {
    let (stream, body) = accept_request(listener).await;
    (stream, codec::decode(&body).unwrap())
}

/// Starts the actor for a cluster whose other member is at `listener`. The other actors end, so only the test sends messages.
fn start(listener: &TcpListener, removed: Arc<Notify>, meters: Arc<Meters>) -> Mailbox<Peers> {
    let mut setup = Setup::new();
    setup.others.push(member_at(listener));
    let cluster = setup.start().parts.cluster;

    let (peers, inbox) = mailbox();
    actix_rt::spawn(inbox.run(Peers::new(cluster, removed, meters)));
    peers
}

#[test]
fn a_slow_member_gets_one_bounded_request_at_a_time_and_may_say_that_this_one_was_removed() {
    with_clock(async {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let removed = Arc::new(Notify::new());
        let peers = start(&listener, removed.clone(), Arc::default());
        let message = WireMessage::from(raft::eraftpb::Message { to: 2, ..Default::default() });

        peers.send(message.clone()).unwrap();
        let (first, messages) = receive(&listener).await;
        assert_eq!(messages.len(), 1);

        for _ in 0..MAX_QUEUED + 500 {
            peers.send(message.clone()).unwrap();
        }
        peers.ask(Route(message)).await.unwrap();
        answer(first, 200, "");
        let (second, messages) = receive(&listener).await;
        assert_eq!(messages.len(), MAX_QUEUED);

        answer(second, 410, "");
        until_without_time(|| removed.notified().now_or_never().is_some()).await;
    });
}

struct Panic;

/// Lets the peer of this member panic.
struct Break(u64);

messages!(Peer {
    Panic => panic,
});

messages!(Peers {
    Break => break_peer,
});

impl Peer {
    fn panic(&mut self, _: Panic) {
        panic!("a test wants this");
    }
}

impl Peers {
    fn break_peer(&mut self, Break(member): Break) {
        self.peers[&member].tell(Panic).unwrap();
    }
}

#[test]
fn a_peer_that_panics_is_replaced() {
    with_clock(async {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let meters = Arc::<Meters>::default();
        let peers = start(&listener, Arc::default(), meters.clone());
        let names = || meters.figures().into_iter().map(|actor| actor.name).collect::<Vec<_>>();

        let message = WireMessage::from(raft::eraftpb::Message { to: 2, ..Default::default() });
        peers.send(message.clone()).unwrap();
        let _unanswered = receive(&listener).await;
        assert_eq!(names(), ["Peer 2"]);

        peers.ask(Break(2)).await.unwrap();
        tokio::time::sleep(Duration::from_millis(1)).await;
        assert_eq!(names(), [""; 0]);

        peers.send(message).unwrap();
        assert_eq!(receive(&listener).await.1.len(), 1);
        assert_eq!(names(), ["Peer 2"]);
    });
}
