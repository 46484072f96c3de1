//! A job that sends its records to an HTTP service and is killed repeatedly: each record arrives, and its repetitions
//! have its key. `TIDEGATE_KILLS=50` kills it more often; `TIDEGATE_CHAOS_SEED` selects other moments.

#[path = "../../../connectors/src/http/tests/server.rs"]
#[allow(dead_code, reason = "some of it is for the connector's own tests")]
mod server;

use integration_tests::dice::{Dice, number};
use integration_tests::victims::{Victim, recovering};
use server::{Server, status};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use tidegate::connectors::OnError;
use tidegate::connectors::http::{HttpClient, HttpSink};
use tidegate::engine::checkpoint::RestartStrategy;
use tidegate::pipeline::{FinalSink, PipelineStages};
use tidegate::prelude::*;

const RECORDS: u64 = 4_000;
/// Records per second of each subtask.
const RATE: f64 = 1_500.0;
/// The service rejects every n-th request.
const REJECT_EVERY: usize = 50;

/// Not a test: the process that the test below kills.
#[test]
#[ignore = "it is started by the test below"]
fn victim() {
    let variable = |name: &str| std::env::var(name).expect("the test below sets it");
    let folder = variable("TIDEGATE_VICTIM_FOLDER");
    let mut env = recovering(2, Path::new(&folder));
    env.settings_mut().slice = 16;
    env.run_settings_mut().source_rate = Some(RATE);
    let service = HttpClient::json(variable("TIDEGATE_VICTIM_URL")).allow_local(true);
    let numbers = env.source("numbers", Generator::new(RECORDS, |n| n));
    let sink = HttpSink::new(service).retries(10);
    match variable("TIDEGATE_VICTIM_STAGE").as_str() {
        "final sink" => numbers.final_sink("callback", FinalSink::new(), sink),
        _ => numbers.sink("callback", sink),
    };
    env.execute("callbacks").expect("it comes to a good end");
}

#[test]
fn each_record_arrives_and_its_repetitions_have_its_key() {
    kill_while_delivering("sink");
}

#[test]
fn each_record_of_a_pipeline_arrives_too() {
    kill_while_delivering("final sink");
}

fn kill_while_delivering(stage: &str) {
    let kills = number("TIDEGATE_KILLS").unwrap_or(5);
    let mut dice = Dice::new("HTTP");
    let (mut killed, mut rounds) = (0, 0);
    while killed < kills {
        let folder = tempfile::tempdir().expect("a folder");
        let server = Server::start(|_, before| match before % REJECT_EVERY {
            0 => status("503 Busy", ""),
            _ => status("200 OK", ""),
        });
        let victim = Victim::new(module_path!(), "victim")
            .variable("TIDEGATE_VICTIM_FOLDER", folder.path().to_string_lossy())
            .variable("TIDEGATE_VICTIM_URL", &server.url)
            .variable("TIDEGATE_VICTIM_STAGE", stage)
            // It would lose every request if it followed the environment.
            .variable("HTTP_PROXY", "http://127.0.0.1:1")
            .variable("http_proxy", "http://127.0.0.1:1");
        killed += victim.run(kills - killed, Duration::from_millis(900), &mut dice);
        rounds += 1;

        let requests = server.requests();
        // Keys begin with an id that a new job without a checkpoint chooses. The last such job has sent all records.
        let run = |key: &str| key.split('-').next().map(str::to_owned);
        let last = requests.last().and_then(|request| run(request.key()));
        let mut keys = BTreeMap::<u64, BTreeSet<&str>>::new();
        for (number, request) in requests.iter().enumerate() {
            if number % REJECT_EVERY > 0 && run(request.key()) == last {
                let record = request.body.parse().expect("a number");
                keys.entry(record).or_default().insert(request.key());
            }
        }
        let seed = dice.seed;
        assert!(keys.keys().copied().eq(0..RECORDS), "seed {seed}: {} records", keys.len());
        let changed = keys.iter().find(|(_, keys)| keys.len() > 1);
        assert_eq!(changed, None, "seed {seed}");
        let more = requests.len() as u64 - RECORDS;
        println!(
            "{killed} kills so far: {RECORDS} records arrived, each under one key, in {more} more requests"
        );
    }
    println!("{killed} kills in {rounds} runs");
}

/// Returns the number of the newest complete checkpoint.
fn newest(checkpoints: &Path) -> u64 {
    let folders = std::fs::read_dir(checkpoints).into_iter().flatten().flatten();
    let whole = folders.filter(|folder| folder.path().join("_metadata").is_file());
    let number = |name: &str| name.strip_prefix("chk-")?.parse().ok();
    let numbers = whole.filter_map(|folder| number(folder.file_name().to_str()?));
    numbers.max().unwrap_or(0)
}

#[test]
fn a_job_resumes_without_a_record_that_the_service_rejects() {
    let folder = tempfile::tempdir().expect("a folder");
    let checkpoints = folder.path().to_owned();
    let server = Server::start(move |request, _| {
        if request.body != "5" {
            return status("200 OK", "");
        }
        // Checkpoints hold the record while the service thinks.
        let before = newest(&checkpoints);
        integration_tests::until("two checkpoints", || newest(&checkpoints) >= before + 2);
        status("422 Unprocessable", "")
    });
    let run = |policy: OnError| {
        let mut env = recovering(1, folder.path());
        let checkpointing = env.run_settings_mut().checkpointing.as_mut();
        checkpointing.expect("it was set").restart = RestartStrategy::None;
        let service = HttpClient::json(&server.url).allow_local(true);
        let sink = HttpSink::new(service).timeout(Duration::from_secs(60));
        env.source("numbers", Generator::new(400, |n| n).per_second(400.0))
            .sink("callback", sink.on_error(policy));
        env.execute("rejected").map(drop)
    };
    let error = run(OnError::Fail).expect_err("a record is rejected").to_string();
    assert!(error.contains("422") && error.contains(".on_error(OnError::Skip)"), "{error}");
    let before = server.requests();
    run(OnError::Skip).expect("the others are delivered");
    let all = server.requests();
    let key = |requests: &[server::Request]| {
        let mut keys = requests.iter().filter(|request| request.body == "5");
        keys.next().map(|request| request.key().to_owned())
    };
    assert_eq!(key(&all[before.len()..]), key(&before), "the checkpoint held it");
    let delivered: BTreeSet<u64> = all.iter().filter_map(|r| r.body.parse().ok()).collect();
    assert!(delivered.into_iter().eq(0..400));
}
