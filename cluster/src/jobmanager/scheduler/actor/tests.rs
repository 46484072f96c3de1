//! The scheduler through its messages.

use super::*;
use crate::actor::CAPACITY;
use crate::actor::tests::{ms, with_clock};
use crate::jobmanager::tests::{Setup, TIMEOUT, report};
use actix_web::ResponseError;
use actix_web::test::TestRequest;

#[test]
fn a_job_starts_on_a_taskmanager_and_moves_when_that_has_been_silent_for_the_timeout() {
    with_clock(async {
        let leader = Setup::new().lead().await;
        leader.submit().await;
        leader.pass(2 * TIMEOUT, &["one"]).await;
        leader.pass(TIMEOUT, &["one", "other"]).await;
        assert_eq!(leader.job().master.as_deref(), Some("one"));

        let orders = leader.hear("one", report(&[])).await;
        let keys: Vec<_> = orders.processes.iter().map(|order| &order.key).collect();
        assert_eq!(keys, [&master_key("a", 1)]);

        leader.pass(TIMEOUT - ms(200), &["other"]).await;
        assert_eq!(leader.job().run, 1);
        leader.pass(ms(400), &["other"]).await;
        assert_eq!((leader.job().run, leader.job().master.as_deref()), (2, Some("other")));
    });
}

#[test]
fn a_full_mailbox_gives_a_client_503_and_still_takes_heartbeats() {
    with_clock(async {
        let leader = Setup::new().lead().await;
        let scheduler = leader.parts.scheduler.clone();
        let request = TestRequest::default().app_data(actix_web::web::Data::new(scheduler.clone()));
        let request = request.to_http_request();

        (0..CAPACITY).for_each(|_| scheduler.tell(GetSessions).unwrap());
        let refusal = Sessions::extract(&request).await.err().expect("the mailbox is full");
        assert_eq!(refusal.status_code(), 503);

        leader.hear("one", report(&[])).await;
        assert!(Sessions::extract(&request).await.unwrap().report_of("one").is_some());
    });
}

#[test]
fn a_heartbeat_is_as_old_as_its_arrival() {
    with_clock(async {
        let leader = Setup::new().lead().await;
        let seen = Instant::now();
        tokio::time::sleep(ms(300)).await;

        let heartbeat = TaskManagerHeartbeat { id: "one".to_owned(), report: report(&[]), seen };
        leader.parts.scheduler.ask(heartbeat).await.unwrap();
        let sessions = leader.parts.scheduler.sessions().await.unwrap();
        assert_eq!(sessions.alive().values().next().unwrap().0, ms(300));
    });
}

#[test]
fn a_process_and_a_log_are_ordered_for_as_long_as_somebody_waits() {
    with_clock(async {
        let leader = Setup::new().lead().await;
        let scheduler = &leader.parts.scheduler;
        let errand = || {
            RunErrand(ProcessOrder {
                key: "plan/1".to_owned(),
                job: String::new(),
                artifact: String::new(),
                arguments: Vec::new(),
                environment: Vec::new(),
                folder: String::new(),
            })
        };
        assert!(scheduler.ask(errand()).await.unwrap().is_none(), "no TaskManager reports");

        leader.hear("one", report(&[])).await;
        let end = scheduler.ask(errand()).await.unwrap().unwrap();
        assert_eq!(leader.hear("one", report(&[])).await.processes.len(), 1);

        let mut ended = report(&["plan/1"]);
        let status = ProcessEnd { status: "exit status: 0".to_owned(), last_words: String::new() };
        ended.processes[0].end = Some(status.clone());
        leader.hear("one", ended.clone()).await;
        assert_eq!(*end.borrow(), Some(status));

        let log = scheduler.ask(FetchLog("plan/1".to_owned())).await.unwrap().unwrap();
        assert_eq!(leader.hear("one", ended.clone()).await.logs, ["plan/1"]);
        ended.logs.push(("plan/1".to_owned(), "text".to_owned()));
        drop(end);
        let orders = leader.hear("one", ended).await;
        assert_eq!((orders.logs, orders.processes), (Vec::new(), Vec::new()));
        assert_eq!(log.await.unwrap(), "text");
    });
}
