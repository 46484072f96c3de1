//! A cluster whose processes know each other, their store and their brokers by names, while DNS fails or is slow.

use integration_tests::cluster::{Cluster, signal};
use integration_tests::dice::number;
use integration_tests::faulty_dns::FaultyDns;
use integration_tests::kafka::{Topic, broker};
use integration_tests::processes::{Running, example, run_command};
use integration_tests::s3_mock::{BUCKET, MockS3};
use integration_tests::{servers, until};
use postgres::{Client, NoTls};
use rustix::process::Signal;
use std::fs;
use std::process::Command;
use std::time::Instant;

/// Starts a cluster whose processes call their JobManagers by name.
fn start_cluster(dns: &FaultyDns) -> Cluster {
    let cluster = Cluster::start(["--taskmanagers=1", "--slots=2"]);
    let directory = cluster.directory();
    run_command(cluster.tidegate(["cluster", "stop", "--directory"]).arg(&directory)).well();

    let record = directory.join("cluster.json");
    let mut plan: serde_json::Value =
        serde_json::from_slice(&fs::read(&record).expect("it exists")).expect("it is JSON");
    let mut processes = plan["processes"].to_string();
    for n in 1..=3 {
        let url = cluster.url(n);
        let address = url.trim_start_matches("http://");
        processes = processes
            .replace(&format!("\"{address}\""), &format!("\"{address}\",\"--url={url}\""))
            .replace(&url, &url.replace("127.0.0.1", "localhost"));
        fs::remove_dir_all(directory.join(format!("jobmanager-{n}"))).expect("it exists");
    }
    plan["processes"] = serde_json::from_str(&processes).expect("it is JSON");
    fs::write(record, plan.to_string()).expect("there is room");

    run_command(
        cluster.tidegate(["cluster", "start", "--directory"]).arg(directory).envs(dns.variables()),
    )
    .well();
    cluster
}

/// Waits for this many seconds, in which all outputs must keep growing and the job must not restart.
fn keeps_writing(
    cluster: &Cluster,
    job: &str,
    seconds: u64,
    outputs: &mut impl FnMut() -> [i64; 2],
) {
    let began = Instant::now();
    let mut commits = 0;
    while began.elapsed().as_secs() < seconds || commits < 5 {
        let before = outputs();
        until("each sink commits", || {
            let now = cluster.job(job);
            assert!(now["status"] == "RUNNING" && now["attempt"] == 1, "{now}");
            outputs().iter().zip(before).all(|(now, before)| *now > before)
        });
        commits += 1;
    }
    println!("dns: {commits} commits in {:.0?}", began.elapsed());
}

/// `TIDEGATE_OUTAGE_SECONDS=600` makes the outage longer.
#[test]
fn a_cluster_runs_elects_and_starts_jobs_without_dns() {
    let Some((servers, url)) = broker().zip(servers::postgres()) else {
        return;
    };
    let dns = FaultyDns::compile();
    let cluster = start_cluster(&dns);
    let store = MockS3::start();
    let topic = Topic::new(servers, "dns", 1);
    let table = topic.name.replace('-', "_");
    let mut database = Client::connect(&url, NoTls).unwrap();
    database
        .batch_execute(&format!(
            "CREATE TABLE {table} (number bigint, is_right boolean, release bigint, at bigint)"
        ))
        .unwrap();

    let job = cluster.submit(&mut job_with_named_hosts(
        &format!("{servers}/{}", topic.name),
        &url,
        &table,
        &store,
    ));
    cluster.until(&job, "RUNNING");

    let mut counter = Client::connect(&url, NoTls).unwrap();
    let mut outputs = || {
        let rows = counter.query_one(&format!("SELECT count(*) FROM {table}"), &[]).unwrap();
        [rows.get(0), topic.end(0)]
    };
    keeps_writing(&cluster, &job, 6, &mut outputs);

    dns.answer(0, None);
    let disconnect =
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = $1";
    assert!(database.execute(disconnect, &[&table]).unwrap() > 0);
    keeps_writing(&cluster, &job, number("TIDEGATE_OUTAGE_SECONDS").unwrap_or(4), &mut outputs);
    signal(cluster.leader(), Signal::KILL);
    cluster.leader();
    cluster.until(
        &cluster.submit(visits().arg("--to=files=out").current_dir(cluster.folder())),
        "RUNNING",
    );

    dns.answer(5, Some("127.0.0.1"));
    keeps_writing(&cluster, &job, 6, &mut outputs);

    drop(cluster);
    database.batch_execute(&format!("DROP TABLE {table}")).unwrap();
}

/// Returns a job that reaches its database and its checkpoints by name, and not by address.
fn job_with_named_hosts(topic: &str, url: &str, table: &str, store: &MockS3) -> Command {
    let named = |text: String| text.replace("127.0.0.1", "localhost");
    let mut command = visits();
    command
        .arg(format!("--to=kafka={topic}"))
        .arg(named(format!("--to=postgres={url}?application_name={table}/{table}")))
        .args([&format!("--checkpoint-dir=s3://{BUCKET}"), "--checkpoint-interval=300"])
        .args(
            store.environment().iter().map(|(name, value)| named(format!("--env={name}={value}"))),
        )
        .envs(store.environment());
    command
}

fn visits() -> Command {
    let mut command = Command::new(example("visits"));
    command.args(["--from=generator", "--rate=100", "--parallelism=1", "--state-backend=memory"]);
    command
}

#[test]
fn a_changed_address_is_followed_although_dns_is_slow() {
    let cluster = Cluster::start(["--jobmanagers=1", "--taskmanagers=0"]);
    let dns = FaultyDns::compile();
    dns.answer(0, Some("127.0.0.2"));

    let folder = cluster.folder().join("taskmanager");
    let url = cluster.url(1).replace("127.0.0.1", "localhost");
    let mut command = cluster.tidegate(["taskmanager", "--jobmanager", &url, "--directory"]);
    command.arg(&folder).arg("--token-file").arg(cluster.directory().join("token"));
    let log = cluster.folder().join("log");
    let _taskmanager = Running(
        command.envs(dns.variables()).stderr(fs::File::create(&log).unwrap()).spawn().unwrap(),
    );
    until("nothing listens at the old address", || {
        fs::read_to_string(&log).unwrap().contains("no JobManager answers")
    });
    assert!(!folder.join("ready").exists());

    dns.answer(5, Some("127.0.0.1"));
    until("it reports", || super::taskmanagers(&cluster).len() == 1);
    until("its probe succeeds", || folder.join("ready").exists());
}
