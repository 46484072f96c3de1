//! Jobs with `execution.checkpointing.regions: 2`, whose output waits for its copy.

use super::targets::Targets;
use super::{
    DEFAULT_TIMES, LATE_FAILOVER, QUICK_FAILOVER, job_processes, limit, metric, opposite,
    run_region,
};
use crate::faults::quantile;
use crate::wait;
use integration_tests::cluster::{Cluster, signal};
use integration_tests::dice::{Dice, number};
use integration_tests::processes::{example, run_command};
use integration_tests::regions::{Node, Regions};
use integration_tests::tally::Tally;
use integration_tests::tunnels::{Servers, with_servers};
use integration_tests::wan::Region::{self, East, West};
use integration_tests::wan::{Wan, with_wan};
use integration_tests::{PATIENCE, until};
use rustix::process::Signal;
use std::collections::HashMap;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, SystemTime};
use tidegate::checkpoint::LocalStorage;
use tidegate::engine::checkpoint::{CheckpointStorage, log};

const REGIONS: &str = "TIDEGATE__EXECUTION__CHECKPOINTING__REGIONS";
const STANDBY_TIMEOUT: &str = "TIDEGATE__EXECUTION__CHECKPOINTING__STANDBY_TIMEOUT";

/// The ways to lose a region.
#[derive(Clone, Copy, Debug)]
enum Loss {
    /// All of its processes die when its leader reaches this failpoint.
    KilledAt(&'static str),
    /// Its processes keep running, and still reach Kafka and PostgreSQL.
    CutOff,
    Killed,
}

const LOSSES: [Loss; 4] = [
    Loss::KilledAt("regions::before_record_copy"),
    Loss::CutOff,
    Loss::KilledAt("regions::after_record_copy"),
    Loss::Killed,
];

impl Loss {
    /// Loses a region, and returns the time of that.
    fn inflict(self, regions: &Regions, region: Region) -> SystemTime {
        match self {
            Loss::KilledAt(point) => lose_at(regions, region, point),
            Loss::CutOff => {
                regions.wan.isolate(region);
                SystemTime::now()
            }
            Loss::Killed => regions.lose(region),
        }
    }
}

fn lose_at(regions: &Regions, region: Region, point: &str) -> SystemTime {
    let nodes = [1, 2].map(|number| Node::JobManager(region, number));
    for node in nodes {
        regions.kill(node);
        // By the third copy, all processes have found the new leader.
        regions.set_variable(node, "FAILPOINTS", &format!("{point}=3*exit"));
        regions.launch(node);
        regions.set_variable(node, "FAILPOINTS", "");
    }

    // A request may hang when the leader dies, and the region must be gone before the next one records the copy.
    thread::scope(|scope| {
        let killer = scope.spawn(|| {
            until("the leader dies", || nodes.iter().any(|node| !regions.is_running(*node)));
            regions.lose(region)
        });
        regions.wait_until("the region is lost", || {
            if regions.leader().0.region() != region && !killer.is_finished() {
                regions.transfer_leadership(nodes[0]);
            }
            killer.is_finished()
        });
        killer.join().expect("the leader has died")
    })
}

/// Submits a protected job. An empty timeout is the default one.
fn submit<'a>(regions: &'a Regions, standby_timeout: &str, options: &[&str]) -> Tally<'a> {
    Tally::submit_with(regions, &[(REGIONS, "2"), (STANDBY_TIMEOUT, standby_timeout)], options)
}

fn wait_for_protection(job: &Tally<'_>) {
    job.wait_for_status("the job is protected", |status| status["is_protected"] == true);
}

fn wait_for_text(job: &Tally<'_>, words: &str) {
    job.wait_for_status(words, |status| status["text"].to_string().contains(words));
}

/// Loses the active region of one cluster until `next_loss` has no more. Returns the times until the first commits.
fn lose_in_turns(
    wan: Wan,
    servers: &Servers,
    next_loss: impl Fn() -> Option<Loss>,
) -> Vec<Duration> {
    let mut dice = Dice::new("protection");
    let targets = Targets::create(servers);
    let regions = Regions::start(wan, &DEFAULT_TIMES);
    let mut options = targets.options();
    options.extend(["--parallelism", "2", "--kilobytes", "1024", "--checkpoint-interval", "1000"]);
    // The job must commit after each failover, although its only standby is gone.
    let job = submit(&regions, "never", &options);

    let mut active = East;
    let mut times = Vec::new();
    while let Some(loss) = next_loss() {
        let next = opposite(active);
        regions.restore(next);
        regions.lead_from(active);
        wait_for_protection(&job);
        wait(Duration::from_millis(dice.below(1000)));

        let lost = loss.inflict(&regions, active);
        assert_eq!(job.wait_for_output(next), 0, "records came twice after {loss:?}");
        let took = job.time_to_commit(next, lost);
        let started = job.time_to_records(next, lost);
        println!("regions: {loss:?}: records after {started:.2?}, their commit after {took:.2?}");
        times.push(took);
        active = next;
    }

    let end = job.receiver.output().complete();
    assert_eq!(targets.repeats_in_topic(end), 0);
    assert_eq!(targets.repeats_in_table(end), 0);
    println!("regions: Kafka and PostgreSQL have each of {end} records once");
    times
}

#[test]
fn kafka_and_postgres_get_each_record_once_through_the_loss_of_a_region() {
    let clusters = number("TIDEGATE_CLUSTERS").unwrap_or(1).clamp(1, 16);
    let count = number("TIDEGATE_LOSSES").unwrap_or(2).max(1) as usize;
    let turns = AtomicUsize::new(0);
    let next_loss = || LOSSES.into_iter().cycle().take(count).nth(turns.fetch_add(1, Relaxed));

    with_servers(clusters as u8, |wans, servers| {
        let mut times: Vec<Duration> = thread::scope(|scope| {
            let start = |wan| scope.spawn(move || lose_in_turns(wan, servers, next_loss));
            let clusters: Vec<_> = wans.into_iter().map(start).collect();
            let results = clusters.into_iter().map(|cluster| cluster.join());
            results.flat_map(|times| times.expect("each cluster passes")).collect()
        });

        let [half, most, longest] = [0.5, 0.99, 1.0].map(|share| quantile(&mut times, share));
        println!(
            "region-failover: {count} losses with checkpoints in 2 regions: new output committed after {half:.2?} (p99 \
             {most:.2?}, longest {longest:.2?}); no record was lost or repeated in Kafka or PostgreSQL"
        );
        assert!(most < limit("TIDEGATE_FAILOVER_MS", PATIENCE.as_secs()), "{times:?}");
    });
}

#[test]
fn a_job_resumes_from_the_copy_of_a_growing_log() {
    with_wan(|wan| {
        let regions = Regions::start(wan, &[QUICK_FAILOVER]);
        let options = ["--small-keys", "4000", "--checkpoint-interval", "100"];
        let job = submit(&regions, "never", &[&options[..], &["--source-rate", "300"]].concat());
        wait_for_protection(&job);

        let standby = LocalStorage::new(regions.disk(West).join("checkpoints"));
        let mut first_lengths = HashMap::new();
        until("the copy of a log has grown", || {
            let files = standby.list("").expect("it is readable");
            let mut logs = files.into_iter().filter(|file| file.path.ends_with(log::SUFFIX));
            logs.any(|log| *first_lengths.entry(log.path).or_insert(log.length) < log.length)
        });
        job.wait_for_copy();

        regions.lose(East);
        assert_eq!(job.wait_for_output(West), 0);
        job.receiver.wait_for_each_key();
    });
}

#[test]
fn output_waits_for_a_lost_standby_until_its_timeout() {
    with_wan(|wan| {
        let settings = [LATE_FAILOVER, ("cross-region.replication-interval", "1 h")];
        let regions = Regions::start(wan, &settings);
        let jobs = ["", "never", "never"].map(|timeout| submit(&regions, timeout, &[]));
        jobs.iter().for_each(wait_for_protection);
        let [usual, strict, cancelled] = &jobs;
        let series = format!("tidegate_replication_protected{{job_id=\"{}\"", usual.id);
        regions.wait_until("the metric shows it", || metric(&regions, &series) == 1.0);
        println!("{}", run_region(&regions, &["status"]));

        let program = example("tally").display().to_string();
        let unprotected = ["upgrade", &usual.id, &program, "--server", "127.0.0.1:1"];
        let refused = regions.cluster.run(unprotected);
        assert!(refused.code == Some(1) && refused.stderr.contains("in 2 regions"), "{refused:?}");

        regions.lose(West);
        let lost = SystemTime::now();
        wait_for_text(cancelled, "its output waits for a copy");
        regions.cluster.run(["cancel", &cancelled.id]).well();
        regions.cluster.until(&cancelled.id, "CANCELED");

        // The next master must send the checkpoint to the standby before it may resume from it.
        wait_for_text(strict, "its output waits for a copy");
        let role = format!("TIDEGATE_MASTER={{\"job\":\"{}\"", strict.id);
        signal(job_processes(&regions, East, &role)[0], Signal::KILL);

        assert_eq!(usual.wait_for_output(East), 0);
        let pause = usual.receiver.output().longest_gap(lost);
        println!("region-failover: a lost standby paused the output for {pause:.2?}");
        assert!(pause < limit("TIDEGATE_STANDBY_GAP_MS", PATIENCE.as_secs()));
        wait_for_text(usual, "unprotected");
        assert_eq!(metric(&regions, &series), 0.0);
        let commits = strict.receiver.output().commits.clone();
        assert!(commits.iter().all(|commit| commit.prepared < lost), "{commits:?}");
        println!("{}", run_region(&regions, &["status"]));

        regions.restore(West);
        wait_for_protection(usual);
        assert_eq!(strict.wait_for_output(East), 0);

        // The pause of a handover waits for its copy, and the savepoint of a stop for none.
        regions.cluster.run(["rescale", &strict.id, "2"]).well();
        assert_eq!(strict.wait_for_output(East), 0);
        regions.cluster.run(["stop", &strict.id]).well();
        regions.cluster.until(&strict.id, "FINISHED");
    });
}

#[test]
fn an_unprotected_job_repeats_output_in_kafka_and_postgres_only_with_consent() {
    with_servers(1, |mut wans, servers| {
        let targets = Targets::create(servers);
        let regions = Regions::start(wans.remove(0), &[QUICK_FAILOVER]);
        let job = submit(&regions, "2 s", &targets.options());
        job.wait_for_copy();

        regions.kill(Node::TaskManager(West));
        assert_eq!(job.wait_for_output(East), 0);
        let end = job.receiver.output().complete();
        assert_eq!((targets.repeats_in_topic(end), targets.repeats_in_table(end)), (0, 0));

        regions.lose(East);
        let _blocker = targets.abandon_commit(&job.id);
        regions.launch(Node::TaskManager(West));
        wait_for_text(&job, "region us-east-1 is lost, and its output is ahead of the copy");
        let refusal = run_region(&regions, &["failover", West.name()]);
        assert!(refusal.contains("--allow-repeats"), "{refusal}");

        let moved = run_region(&regions, &["failover", West.name(), "--allow-repeats"]);
        assert!(moved.contains("may appear twice"), "{moved}");
        assert!(job.check_failover(East, West, 0) > 0);
        let end = job.receiver.output().complete();
        assert!(targets.repeats_in_topic(end) > 0 && targets.repeats_in_table(end) > 0);
    });
}

#[test]
fn a_protection_that_is_invalid_or_impossible_is_an_error() {
    let cluster = Cluster::start(["--jobmanagers", "1", "--taskmanagers", "1"]);
    for (variable, value, reason) in [
        (REGIONS, "2", "the cluster has no regions"),
        (REGIONS, "3", "expected 1 or 2"),
        (STANDBY_TIMEOUT, "soon", "expected a time of at least 1 s, or never"),
    ] {
        let mut program = Command::new(example("tally"));
        program.args(["--server", "127.0.0.1:1", "--parallelism", "1"]).env(variable, value);
        program.args(["--jobmanager", &cluster.url(1), "--checkpoint-dir"]).arg(cluster.folder());
        cluster.prepare(&mut program);

        let ended = run_command(&mut program);
        assert!(ended.code != Some(0) && ended.stderr.contains(reason), "{ended:#?}");
    }
}
