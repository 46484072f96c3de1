//! A job with a backlog that is larger than its memory slows down, and finishes.

use integration_tests::cluster::Cluster;
use integration_tests::dice::number;
use integration_tests::kafka::{Topic, broker};
use integration_tests::processes::example;
use integration_tests::servers;
use postgres::{Client, NoTls};
use std::process::Command;
use std::time::{Duration, Instant};

const PARTITIONS: i32 = 32;
const TASKMANAGER_BYTES: u64 = 300 << 20;

/// Each of these takes ten times its size in the memory of Kafka's client.
const SHORT_RECORDS: i32 = 1_500_000;

/// Returns a topic with short records, and then `rows` of 1 kB.
fn write_backlog(servers: &str, rows: i32) -> Topic {
    let input = Topic::new(servers, "backlog", PARTITIONS);
    for n in 0..SHORT_RECORDS {
        input.append(n % PARTITIONS, None, Some(&[b'x'; 26]), 1);
    }
    let padding = " ".repeat(990);
    for n in 0..rows {
        input.append(n % PARTITIONS, None, Some(format!("{n:10}{padding}").as_bytes()), 1);
    }
    input.flush();
    input
}

/// `make backlog MEGABYTES=n`.
#[test]
fn sources_and_sinks_stay_within_the_memory_of_a_small_taskmanager() {
    let Some((servers, url)) = broker().zip(servers::postgres()) else {
        return;
    };
    let megabytes = number("TIDEGATE_BACKLOG_MEGABYTES").unwrap_or(300);
    let rows = megabytes as i32 * 1000;

    let input = write_backlog(servers, rows);
    let output = Topic::new(servers, "copy", 1);
    let table = output.name.replace('-', "_");
    let mut database = Client::connect(&url, NoTls).unwrap();
    // PostgreSQL cuts the padding off, which saves the disk.
    database.batch_execute(&format!("CREATE TABLE {table} (text varchar(10))")).unwrap();

    let memory = TASKMANAGER_BYTES.to_string();
    let cluster = Cluster::start_with(
        &[("TIDEGATE_MEMORY", &memory)],
        ["--jobmanagers=1", "--taskmanagers=1", "--slots=1"],
    );
    let mut command = Command::new(example("backlog"));
    command.args([servers, &input.name, &output.name, &url, &table]).current_dir(cluster.folder());
    command.args([
        "--parallelism=1",
        "--checkpoint-interval=600000",
        "--checkpoint-dir=checkpoints",
        "--state-dir=state",
    ]);

    let began = Instant::now();
    let id = cluster.submit(&mut command);
    let mut job = cluster.job(&id);
    while job["ended"].is_null() && job["attempt"].as_u64() <= Some(1) {
        assert!(began.elapsed().as_secs() < 180 + megabytes, "the job is stuck: {job}");
        crate::wait(Duration::from_millis(200));
        job = cluster.job(&id);
    }
    println!("backlog: {megabytes} MB in {:.0?}", began.elapsed());

    let counts = database
        .query_one(
            &format!("SELECT count(*)::int, count(DISTINCT text::int)::int FROM {table}"),
            &[],
        )
        .unwrap();
    database.batch_execute(&format!("DROP TABLE {table}")).unwrap();
    assert!(
        job["status"] == "FINISHED" && job["attempt"] == 1,
        "{job}: {}",
        cluster.run(["logs", &id]).stdout
    );
    assert_eq!((counts.get(0), counts.get(1)), (rows, rows));
}
