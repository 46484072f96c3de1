//! The checkpoints and restarts of a year, in minutes.

use super::job::{Job, PATIENCE, Size, kilobytes_in};
use crate::wait;
use integration_tests::dice::number;
use integration_tests::growth::Usage;
use integration_tests::until_within;
use std::time::{Duration, Instant};

const RESTARTS: u64 = 200;

/// The parts of the run, for each of which a line is printed.
const PARTS: u64 = 10;

/// The names of the costs, and the growth of each that counts as level: memory and logs are reused in cycles.
const COSTS: [(&str, u64); 7] = [
    ("JobManager kB", 16_000),
    ("master kB", 4_000),
    ("worker kB", 8_000),
    ("JobManager's disk kB", 32_000),
    ("worker's disk kB", 8_000),
    ("checkpoints kB", 16_000),
    ("restart ms", 1_000),
];

#[test]
#[ignore = "make growth-cluster"]
fn an_old_job_costs_no_more_than_a_young_one() {
    let checkpoints = number("TIDEGATE_GROWTH_CHECKPOINTS").unwrap_or(100_000);
    let size = Size { taskmanagers: 1, parallelism: 1, accounts: 20_000, bytes: 100 };
    let options = [
        "--state-backend=rocksdb",
        "--state-memory=1",
        "--checkpoint-interval=1",
        "--restart=fixed:1000:0",
    ];
    let mut job = Job::start(size, &options);

    println!("growth: checkpoints; {}", COSTS.map(|(name, _)| name).join("; "));
    let mut parts = Vec::new();
    for _ in 0..PARTS {
        let samples: Vec<_> =
            (0..RESTARTS / PARTS).map(|_| age(&mut job, checkpoints / RESTARTS)).collect();
        let medians: [u64; COSTS.len()] = std::array::from_fn(|cost| {
            let mut values: Vec<u64> = samples.iter().map(|sample| sample[cost]).collect();
            values.sort_unstable();
            values[values.len() / 2]
        });
        println!(
            "growth: {}; {}",
            job.newest_number(),
            medians.map(|value| value.to_string()).join("; ")
        );
        parts.push(medians);
    }
    job.check_all_accounts();

    let (young, old) = parts.split_at(parts.len() / 2);
    for (cost, (name, allowance)) in COSTS.into_iter().enumerate() {
        let most =
            |parts: &[[u64; COSTS.len()]]| parts.iter().map(|part| part[cost]).max().unwrap();
        assert!(most(old) <= most(young) + allowance, "{name} grows");
    }
}

/// Lets the job change all accounts, take checkpoints and fail. Returns its [`COSTS`].
fn age(job: &mut Job, checkpoints: u64) -> [u64; COSTS.len()] {
    job.allow_a_round();
    let last = job.newest_number() + checkpoints;
    until_within(PATIENCE, "it takes checkpoints", || {
        // A listing takes as long as a checkpoint.
        wait(Duration::from_millis(100));
        job.newest_number() >= last
    });

    let jobmanager = Usage::of(job.cluster.leader() as u32);
    let (master, worker) = (job.largest("TIDEGATE_MASTER="), job.largest("TIDEGATE_WORKER="));
    let disks = [job.cluster.directory(), job.path("tables"), job.path("storage")];
    let [record, tables, storage] = disks.map(|folder| kilobytes_in(&folder));

    let attempt = job.attempt();
    std::fs::write(job.path("failure"), "").expect("there is room for it");
    until_within(PATIENCE, "it fails", || !job.path("failure").exists());
    let failed = Instant::now();
    until_within(PATIENCE, "it runs again", || job.runs_after(&attempt));
    let restart = failed.elapsed().as_millis() as u64;

    [
        jobmanager.own_kilobytes,
        master.own_kilobytes,
        worker.own_kilobytes,
        record,
        tables,
        storage,
        restart,
    ]
}
