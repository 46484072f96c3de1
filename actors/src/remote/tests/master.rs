//! Tests the master with workers that are lost between two of its steps.

use crate::execution::supervisor::{Outcome, SupervisionTimeouts, Supervisor};
use crate::monitoring::telemetry::Telemetry;
use crate::network::frame::Link;
use crate::network::protocol::{Hello, VERSION, encode_control};
use crate::remote::calls::{WorkerCalls, WorkerEnd};
use crate::remote::master::{AttemptPlan, Receivers, Workers};
use crate::remote::settings::WorkerSettings;
use crate::subtask::addresses::SubtaskAddresses;
use crate::system::program;
use actix::prelude::*;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tidegate_engine::build::Begun;
use tidegate_engine::clock::Clock;
use tidegate_engine::graph::JobSettings;
use tidegate_engine::job::{GraphRef, Job};
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedReadHalf;
use tokio::sync::oneshot;
use tokio::task::yield_now;
use tokio::time::timeout;

/// The longest time that a test may take.
const TEST_TIMEOUT: Duration = Duration::from_secs(20);

fn job() -> Arc<Job> {
    let graph = GraphRef::default();
    graph.edit(|g| {
        let task = g.add_task();
        let vertex = g.add_vertex(task);
        g.add_operator(vertex, "numbers", "source");
        g.set_factory(task, Arc::new(|_| unreachable!("nothing runs")));
    });
    let settings = JobSettings { parallelism: 1, ..JobSettings::default() };
    Arc::new(graph.finish("lost", settings).expect("a sound graph"))
}

/// Connects as worker 0 once the master expects it. Dropping the returned connection ends the worker.
async fn connect(job: &Job, calls: &WorkerCalls) -> (Link, OwnedReadHalf) {
    let call = loop {
        match calls.wanted() {
            Some(call) => break call,
            None => yield_now().await,
        }
    };
    let stream = TcpStream::connect(call.master).await;
    let (reader, writer) = stream.expect("the master listens").into_split();
    let hello = Hello {
        earlier_graph: None,
        token: call.token,
        version: VERSION.to_owned(),
        worker: 0,
        program: program::identifier().map(str::to_owned),
        graph: job.graph().as_ref().clone(),
        data: call.master,
    };
    let link = Link::over(Box::new(writer));
    link.send(encode_control(&hello).expect("encodes"));
    (link, reader)
}

#[test]
fn an_attempt_fails_if_its_worker_was_lost_just_before() {
    System::new().block_on(async {
        let (job, calls) = (job(), WorkerCalls::default());
        let settings = WorkerSettings { calls: Some(calls.clone()), ..WorkerSettings::new(1) };
        let workers = Workers::new(job.clone(), settings).expect("it has a subtask");
        let (ready, connection) = tokio::join!(workers.ready(), connect(&job, &calls));
        ready.expect("the worker has said hello");
        calls.report(vec![WorkerEnd {
            worker: 0,
            life: 1,
            status: "signal: 9 (SIGKILL)".to_owned(),
            last_words: String::new(),
        }]);
        drop(connection);
        while calls.wanted().is_some_and(|c| !c.connected.is_empty()) {
            yield_now().await;
        }
        let (telemetry, (sender, ended)) =
            (Telemetry::new(job.clone(), Clock::System), oneshot::channel());
        let supervisor = Supervisor::new(
            job,
            telemetry.stats.clone(),
            SubtaskAddresses::default(),
            SupervisionTimeouts::default(),
            Instant::now(),
            move |outcome| drop(sender.send(outcome)),
        );
        let plan =
            AttemptPlan { number: 1, restored: None, begun: Begun::default(), rehearsal: None };
        let receivers = Receivers::new(1, supervisor.start(), None, telemetry);
        workers.begin(plan, receivers);
        let outcome = timeout(TEST_TIMEOUT, ended).await.expect("the attempt ends");
        let error = match outcome.expect("the supervisor tells how") {
            Outcome::Failed { fault, .. } => fault.to_string(),
            other => panic!("{other:?}"),
        };
        assert_eq!(error, "worker 0 at 127.0.0.1 ended: signal: 9 (SIGKILL)");
    });
}

#[test]
fn a_process_of_the_cluster_that_never_says_hello_is_started_again() {
    System::new().block_on(async {
        let (job, calls) = (job(), WorkerCalls::default());
        let settings = WorkerSettings { calls: Some(calls.clone()), ..WorkerSettings::new(1) };
        let mut workers = Workers::new(job.clone(), settings).expect("it has a subtask");
        workers.start_timeout = Duration::from_millis(1);
        let second = async {
            while calls.wanted().is_none_or(|call| call.lives[&0] < 2) {
                yield_now().await;
            }
            connect(&job, &calls).await
        };
        let both = async { tokio::join!(workers.ready(), second) };
        let (ready, _connection) = timeout(TEST_TIMEOUT, both).await.expect("it is called again");
        ready.expect("the second process has said hello");
    });
}
