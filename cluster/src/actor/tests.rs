//! Mailboxes and rounds, and the runtime on which all actors are tested.

use super::*;
use actix::{ActorFutureExt, WrapFuture};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

/// Runs a test with a clock that stands still while any actor has work. `sleep` moves it.
pub(crate) fn with_clock(test: impl Future<Output = ()>) {
    let runtime = || {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().start_paused(true).build().expect("a runtime")
    };
    actix_rt::System::with_tokio_rt(runtime).block_on(test);
}

pub(crate) fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Notes the beginnings of its rounds, each of which takes 100 ms and asks for a pause of a second.
#[derive(Default)]
struct Worker {
    news: Arc<Notify>,
    rounds: Vec<Instant>,
}

struct Wake;
struct GetRounds;
struct Panic;

messages!(Worker {
    Wake => wake,
    GetRounds => rounds -> Vec<Instant>,
    Panic => panic,
});

impl Worker {
    fn wake(&mut self, _: Wake) {
        self.news.notify_one();
    }

    fn rounds(&mut self, _: GetRounds) -> Vec<Instant> {
        self.rounds.clone()
    }

    fn panic(&mut self, _: Panic) {
        panic!("a test wants this");
    }
}

start_rounds!(Worker);

impl Rounds for Worker {
    fn news(&self) -> News {
        Box::pin(self.news.clone().notified_owned())
    }

    fn round(&mut self) -> Round<Self> {
        self.rounds.push(Instant::now());
        Box::pin(sleep(ms(100)).into_actor(self).map(|(), _, _| Some(ms(1000))))
    }
}

#[test]
fn a_full_mailbox_refuses_clients_and_has_room_for_the_cluster() {
    with_clock(async {
        let (worker, inbox) = mailbox::<Worker>();
        let admitted = (0..2 * CAPACITY).filter(|_| worker.tell(GetRounds).is_ok()).count();
        assert_eq!(admitted, CAPACITY);
        assert_eq!(worker.ask(GetRounds).await, Err(Busy("Worker")));

        actix_rt::spawn(inbox.run(Worker::default()));
        assert!(worker.reserved().ask(GetRounds).await.is_ok());
        assert!(worker.ask(GetRounds).await.is_ok(), "handled messages make room");
    });
}

#[test]
fn the_end_of_an_actor_has_its_name() {
    with_clock(async {
        let (worker, inbox) = mailbox::<Worker>();
        let running = actix_rt::spawn(inbox.run(Worker::default()));
        assert_eq!(worker.ask(Panic).await, Err(Busy("Worker")));

        let text = running.await.unwrap().to_string();
        assert!(text.starts_with("the actor Worker has panicked: "), "{text}");
        assert!(text.contains("a test wants this"), "{text}");
    });
}

#[test]
fn a_round_follows_news_or_a_pause_and_rounds_never_overlap() {
    with_clock(async {
        let (worker, inbox) = mailbox::<Worker>();
        actix_rt::spawn(inbox.run(Worker::default()));
        let began = Instant::now();

        // The first news comes during a round, and the second one during a pause.
        for wait in [50, 450] {
            sleep(ms(wait)).await;
            worker.tell(Wake).unwrap();
        }
        sleep(ms(1500)).await;

        let rounds = worker.ask(GetRounds).await.unwrap();
        assert_eq!(rounds, [0, 100, 500, 1600].map(|at| began + ms(at)));
    });
}
