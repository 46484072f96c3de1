//! Exactly once through a real Kafka broker that is killed, restarted and paused while a job writes to it: at any
//! moment, and by design while a commit is under way.
//!
//! `make chaos-kafka BROKER_KILLS=10` also kills it ten times at random moments, and pauses it for a minute.

use crate::topics::{self, Orders, verify};
use crate::worker::{Life, Worker};
use integration_tests::dice::number;
use integration_tests::kafka::Topic;
use integration_tests::{PATIENCE, until};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tidegate::actors::checkpoint_storage::LocalStorage;
use tidegate::actors::checkpointing::Checkpointing;
use tidegate::connectors::kafka::{DeliveryGuarantee, KafkaSink, KafkaSource};
use tidegate::connectors::{BlackHole, Collect, Generator};
use tidegate::engine::checkpoint::{CheckpointSettings, RestartStrategy};
use tidegate::operator::Clock;
use tidegate::prelude::WatermarkStrategy;
use tidegate::{RunningJob, StreamEnv};

const PORT: &str = "19092";

/// The time for which the broker is paused.
const BROKER_PAUSE: Duration = Duration::from_secs(60);

/// The broker of a test. It is stopped and its data are deleted when this value is dropped.
struct Own;

impl Own {
    /// Starts the broker. Returns `None` if that isn't possible on this machine.
    fn start() -> Option<Self> {
        topics::broker()?;
        topics::control(PORT, "start");
        Some(Own)
    }

    fn does(&self, what: &str) {
        topics::control(PORT, what);
    }

    /// Kills the broker and starts it again.
    fn restarts(&self) {
        self.does("kill");
        self.does("start");
    }

    fn orders(&self, count: u64) -> Orders {
        Orders::produce_at(&format!("localhost:{PORT}"), count)
    }
}

impl Drop for Own {
    fn drop(&mut self) {
        self.does("remove");
    }
}

/// Lets a process run for a moment. Fails if it exits.
fn alive(worker: &mut Worker, how_long: Duration) {
    if let Life::Ended(code, complaint) = worker.live_on(how_long) {
        panic!("ended with {code:?}: {complaint}");
    }
}

/// Waits until a process has completed two more checkpoints.
fn progresses(worker: &mut Worker, since: u64) {
    let began = Instant::now();
    while worker.checkpoint() < since + 2 {
        alive(worker, Duration::from_millis(50));
        assert!(began.elapsed() < PATIENCE, "no progress: {}", worker.complaint());
    }
}

/// Waits for the end of a process, and verifies its output.
fn ends(mut worker: Worker, orders: &Orders) {
    match worker.live(PATIENCE) {
        Life::Ended(code, complaint) => assert_eq!(code, Some(0), "{complaint}"),
        Life::Killed => panic!("it does not end: {}", worker.complaint()),
    }
    verify(orders);
}

/// One broker for all cases, because starting one takes longer than most of them.
#[test]
fn a_broker_that_dies_and_comes_back_or_stays_away() {
    let Some(broker) = Own::start() else { return };
    restarted_while_commits_are_under_way(&broker);
    loads_while_a_job_takes_over(&broker);
    paused_under_a_quiet_topic(&broker);
    if let Some(kills) = number("TIDEGATE_CHAOS_BROKER_KILLS") {
        killed_at_any_moment_and_paused(&broker, kills);
    }
    gone(&broker);
}

/// Records from the near future leave a sort when the clock reaches them, but not while the broker is silent.
fn paused_under_a_quiet_topic(broker: &Own) {
    let servers = format!("localhost:{PORT}");
    let topic = Topic::new(&servers, "quiet", 3);
    let start = Clock::System.now();
    (0..1000).for_each(|second| topic.append(0, None, Some(b"tick"), start.0 + 1000 * second));
    topic.flush();

    let env = StreamEnv::with_parallelism(2);
    let output = Collect::new();
    let source = KafkaSource::string()
        .bootstrap_servers(&servers)
        .topic(&topic.name)
        .build()
        .expect("it is sound");
    let by_clock = WatermarkStrategy::monotonous().follow_clock(Duration::from_millis(100));
    env.source("ticks", source)
        .watermarks(by_clock)
        .key_by(|_| 0)
        .in_event_time_order()
        .sink("sorted", output.clone());
    let job = env.start("quiet").expect("it starts");
    until("the empty partitions follow the clock", || !output.take().is_empty());

    broker.does("pause");
    let paused_at = Clock::System.now();
    until("the outage has lasted", || Clock::System.now() > paused_at + Duration::from_secs(3));
    let meanwhile = output.take();
    broker.does("resume");

    assert!(meanwhile.iter().all(|(at, _)| *at < paused_at), "{meanwhile:?}");
    until("event time continues", || output.take().iter().any(|(at, _)| *at > paused_at));
    job.cancel();
}

/// Restarts the broker while a commit is paused before and after the end of its transaction, and once while the request
/// that ends the transaction is in flight.
fn restarted_while_commits_are_under_way(broker: &Own) {
    let orders = broker.orders(120_000);
    let folder = tempfile::tempdir().expect("there is room for files");
    let holds = ["before_commit", "before_commit", "after_commit"];
    let mut worker = Worker::start_holding(&orders, folder.path(), 2, &holds);
    for (step, lost) in holds.into_iter().zip([false, true, false]) {
        worker.holds();
        if lost {
            broker.does("pause");
            worker.release();
            // The request was sent to a broker that no longer reads.
            alive(&mut worker, Duration::from_millis(300));
        }
        broker.restarts();
        if !lost {
            worker.release();
        }
        let checkpoint = worker.checkpoint();
        println!(
            "restarted while a commit was held {step}, request lost: {lost}, checkpoint {checkpoint}"
        );
    }
    ends(worker, &orders);
}

/// The coordinator of a single node never moves. For a client, a move looks like a coordinator that loads its log,
/// apart from NOT_COORDINATOR, and a restarted broker does that too. A transaction was open when both died.
fn loads_while_a_job_takes_over(broker: &Own) {
    let orders = broker.orders(10_000);
    let folder = tempfile::tempdir().expect("there is room for files");
    let mut worker = Worker::start_dying(&orders, folder.path(), 2, "before_commit", 3);
    assert!(matches!(worker.live(PATIENCE), Life::Ended(None, _)), "{}", worker.complaint());
    broker.does("kill");
    let mut worker = Worker::start(&orders, folder.path(), 3, false);
    alive(&mut worker, Duration::from_millis(100));
    broker.does("start");
    ends(worker, &orders);
}

fn killed_at_any_moment_and_paused(broker: &Own, kills: u64) {
    // Enough records for the whole test at this rate.
    let orders = broker.orders(60_000 + 40_000 * kills);
    let folder = tempfile::tempdir().expect("there is room for files");
    let mut worker = Worker::start(&orders, folder.path(), 2, true);
    progresses(&mut worker, 0);
    for kill in 1..=kills {
        let before = worker.checkpoint();
        alive(&mut worker, Duration::from_millis(kill * 371 % 1000));
        broker.restarts();
        println!("broker killed and restarted for the {kill}. time, checkpoint {before}");
        progresses(&mut worker, before);
    }
    broker.does("pause");
    let before = worker.checkpoint();
    alive(&mut worker, BROKER_PAUSE);
    broker.does("resume");
    progresses(&mut worker, before);
    println!("broker paused for {BROKER_PAUSE:?}, checkpoint {before}");
    ends(worker, &orders);
    println!(
        "chaos-kafka: the broker was killed {kills} times and paused for {BROKER_PAUSE:?}: everything is there once"
    );
}

/// Starts jobs that read, and that write with each delivery guarantee, with this broker timeout.
fn jobs(folder: &Path, topic: &str, bears: Duration) -> Vec<(&'static str, RunningJob)> {
    let address = format!("localhost:{PORT}");
    let source = KafkaSource::bytes()
        .bootstrap_servers(&address)
        .topic(topic)
        .outage_timeout(bears)
        .build()
        .expect("it is sound");
    let sink = || {
        KafkaSink::<String>::string().bootstrap_servers(&address).topic(topic).outage_timeout(bears)
    };
    let env = StreamEnv::with_parallelism(1);
    env.source("records", source).sink("nothing", BlackHole);
    let reads = env.start("reads").expect("it starts");
    let endless = |env: &StreamEnv, sink: KafkaSink<String>| {
        let numbers = Generator::new(u64::MAX, |n| n.to_string()).per_second(500.0);
        env.source("numbers", numbers).sink("out", sink);
    };
    let env = StreamEnv::with_parallelism(1);
    endless(&env, sink().build().expect("it is sound"));
    let writes = env.start("writes").expect("it starts");
    let env = StreamEnv::with_parallelism(1);
    let lossy = sink().delivery_guarantee(DeliveryGuarantee::None);
    endless(&env, lossy.build().expect("it is sound"));
    let loses = env.start("loses").expect("it starts");
    let mut env = StreamEnv::with_parallelism(1);
    env.settings_mut().checkpoints = Some(CheckpointSettings::every(Duration::from_millis(100)));
    let mut checkpointing = Checkpointing::new(Arc::new(LocalStorage::new(folder)));
    checkpointing.restart = RestartStrategy::None;
    env.run_settings_mut().checkpointing = Some(checkpointing);
    endless(&env, sink().exactly_once(topic).build().expect("it is sound"));
    let commits = env.start("commits").expect("it starts");
    vec![("reads", reads), ("writes", writes), ("loses", loses), ("commits", commits)]
}

/// Returns for how long a job has had no answer, in milliseconds.
fn silence(job: &RunningJob) -> u64 {
    let subtasks = job.stats().snapshot();
    subtasks.iter().map(|s| s.silence_ms).max().unwrap_or(0)
}

/// Jobs wait for a silent broker, show that, and fail after the timeout.
fn gone(broker: &Own) {
    let folder = tempfile::tempdir().expect("there is room for files");
    let orders = broker.orders(1);
    let jobs = jobs(folder.path(), &orders.input, Duration::from_secs(5));
    for (what, job) in &jobs {
        until(what, || {
            let subtasks = job.stats().snapshot();
            job.ended() || subtasks.iter().any(|s| s.records_out + s.records_in > 0)
        });
    }
    let committed = || folder.path().read_dir().map_or(0, Iterator::count) > 2;
    until("checkpoints", committed);
    // Jobs survive a short outage, and show it.
    broker.does("kill");
    for (what, job) in &jobs {
        until(what, || silence(job) > 0 || job.ended());
        assert!(!job.ended(), "{what}: the job survives");
    }
    broker.does("start");
    for (what, job) in &jobs {
        until(what, || silence(job) == 0 || job.ended());
    }
    broker.does("kill");
    let began = Instant::now();
    for (what, job) in jobs {
        until(what, || job.ended());
        let error = job.wait().expect_err("it fails").to_string();
        println!("{what}, after {:?}: {error}", began.elapsed());
        assert!(error.contains("refused") && !error.contains('\n'), "{what}: {error}");
        // A record may time out before the broker does.
        let words: &[&str] = match what {
            "reads" | "loses" => &["has answered for"],
            "writes" => &["could not be delivered", "has answered for"],
            _ => &["can't be committed to Kafka"],
        };
        assert!(words.iter().any(|w| error.contains(w)), "{what}: {error}");
    }
    assert!(began.elapsed() < Duration::from_secs(30), "{:?}", began.elapsed());
}
