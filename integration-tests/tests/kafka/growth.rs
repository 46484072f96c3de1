//! The start of an exactly-once job between two topics, when it is wide and when it is old. `make growth` prints both.

use integration_tests::growth::Usage;
use integration_tests::kafka::{Topic, broker};
use integration_tests::until;
use std::sync::Arc;
use std::time::Instant;
use tidegate::actors::journal::JobStatus;
use tidegate::checkpoint::{CheckpointSettings, Checkpointing, LocalStorage};
use tidegate::connectors::kafka::{ClientSettings, KafkaAdmin, KafkaSink, KafkaSource};
use tidegate::prelude::*;

/// Starts a job that copies a topic, and prints what it needs until it runs.
fn start(case: &str, broker: &str, [input, output]: &[Topic; 2], parallelism: u32) {
    let folder = tempfile::tempdir().expect("there is room for files");
    let mut env = StreamEnv::with_parallelism(parallelism);
    env.settings_mut().checkpoints = Some(CheckpointSettings::every(Duration::from_secs(1)));
    let storage = Arc::new(LocalStorage::new(folder.path()));
    env.run_settings_mut().checkpointing = Some(Checkpointing::new(storage));

    let source = KafkaSource::string().bootstrap_servers(broker).topic(&input.name);
    let sink = KafkaSink::string()
        .bootstrap_servers(broker)
        .topic(&output.name)
        .exactly_once(&output.name)
        .progress_topic(format!("{}-progress", output.name));
    env.source("in", source.build().expect("it is sound"))
        .sink("out", sink.build().expect("it is sound"))
        .uid("out");

    let began = Instant::now();
    let job = env.start("copy").expect("it starts");
    until("it runs", || job.telemetry().journal.status().0 == JobStatus::Running || job.ended());
    let took = began.elapsed();
    until("it has a checkpoint", || {
        job.telemetry().checkpoints.latest().counts.completed > 0 || job.ended()
    });
    assert!(!job.ended(), "{:?}", job.wait().map(drop));

    let threads = Usage::of(std::process::id()).threads;
    println!("growth: Kafka, {case}, P = {parallelism}: starts in {took:.2?}; {threads} threads");
    job.cancel();
    drop(job.wait());
}

#[test]
#[ignore = "it measures times: make growth"]
fn measure_the_start_of_a_wide_job() {
    let Some(broker) = broker() else { return };
    for parallelism in [3, 32] {
        let topics = ["in", "out"].map(|name| Topic::new(broker, name, 8));
        start("first start", broker, &topics, parallelism);
        start("next start", broker, &topics, parallelism);
    }
}

#[test]
#[ignore = "it measures times: make growth"]
fn measure_a_start_with_a_gigabyte_in_the_progress_topic() {
    let Some(broker) = broker() else { return };
    let topics = ["in", "out"].map(|name| Topic::new(broker, name, 1));
    let progress = Topic::existing(broker, &format!("{}-progress", topics[1].name));
    let mut settings = ClientSettings::new();
    settings.bootstrap_servers(broker);
    let uncompacted = [("cleanup.policy", "compact"), ("min.compaction.lag.ms", "86400000")];
    let admin = KafkaAdmin::new(&settings).expect("it is sound");
    admin.create(&progress.name, 1, &uncompacted).expect("it is new");
    start("no progress yet", broker, &topics, 1);

    // Markers as an earlier version wrote them, without any summary.
    let key = format!("{}-out-0", topics[1].name);
    let marker = format!("{:230}", r#"{"checkpoint":0,"owner":"00000000000000aa"}"#);
    let now = tidegate::operator::Clock::System.now().0;
    for _ in 0..4_000_000 {
        progress.append(0, Some(&key), Some(marker.as_bytes()), now);
    }
    progress.flush();

    start("1 GB of progress from an earlier version", broker, &topics, 1);
    start("1 GB of progress", broker, &topics, 1);
    admin.remove(&progress.name).expect("it can be removed");
}
