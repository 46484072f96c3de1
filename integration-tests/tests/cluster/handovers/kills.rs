//! Processes die at each failpoint of a handover.

use super::{Visits, assert_has, start_cluster};
use crate::taskmanagers;
use integration_tests::cluster::Cluster;
use integration_tests::dice::{Dice, number};
use integration_tests::processes::children;
use integration_tests::until;
use integration_tests::visits::{REACHED, handover_points};
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::thread;

/// Kills the process that waits at a failpoint, another one of the job, or a JobManager. Returns which.
fn kill(cluster: &Cluster, waiting: u64, dice: &mut Dice) -> &'static str {
    let of_job = taskmanagers(cluster).into_iter().flat_map(|pid| children(pid as u32));
    let others: Vec<u64> = of_job.map(u64::from).filter(|pid| *pid != waiting).collect();
    let (victim, name) = match dice.below(5) {
        0 | 1 => (waiting, "the master at the failpoint"),
        2 => (cluster.leader(), "the leader"),
        _ => (others[dice.below(others.len() as u64) as usize], "another process of the job"),
    };
    kill_pid(victim);
    name
}

fn kill_pid(pid: u64) {
    // It may have ended by itself.
    let _ = kill_process(Pid::from_raw(pid as i32).expect("it has one"), Signal::KILL);
}

/// Hands the job over, and kills a process at a failpoint. Returns the victim and the end; `None` if the point wasn't reached.
fn hand_over(
    job: &Visits<'_>,
    folder: &Path,
    round: u64,
    dice: &mut Dice,
) -> Option<(&'static str, &'static str)> {
    let (reached, parallelism) = (folder.join(REACHED), 1 + dice.below(3));
    let upgrades = dice.below(2) == 0 || job.cluster.job(&job.id)["slots"] == parallelism;
    thread::scope(|scope| {
        let command = scope.spawn(|| match upgrades {
            true => job.upgrade(&["--trial", "never"], &["--release", &(round + 2).to_string()]),
            false => job.cluster.run(["rescale", &job.id, &parallelism.to_string()]),
        });
        until("the failpoint is reached", || reached.exists() || command.is_finished());
        let waiting = fs::read_to_string(&reached).ok();
        let victim = waiting.map(|pid| kill(job.cluster, pid.parse().expect("a number"), dice));
        let _ = fs::remove_file(&reached);
        let ended = command.join().unwrap_or_else(|_| {
            let logs = job.cluster.run(["logs", &job.id]).stdout;
            panic!("after the death of {victim:?}: {}\n{logs}", job.cluster.job(&job.id))
        });
        let end = match ended.code {
            Some(0) => "finished",
            _ if ended.stderr.contains("rolled back") => "rolled back",
            _ => "aborted",
        };
        assert!(matches!(ended.code, Some(0 | 1)), "{ended:#?}");
        victim.map(|victim| (victim, end))
    })
}

/// `TIDEGATE_HANDOVERS=200` does it more often, and `TIDEGATE_BACKEND=rocksdb` with another backend.
#[test]
fn a_kill_at_any_failpoint_of_a_handover_loses_and_doubles_nothing() {
    let points = handover_points();
    let rounds = number("TIDEGATE_HANDOVERS").unwrap_or(points.len() as u64);
    let (cluster, mut dice) = (start_cluster(), Dice::new("handovers"));
    let folder = cluster.folder().join("failpoints");
    fs::create_dir(&folder).expect("a folder");
    let more = [
        "--failpoints",
        folder.to_str().expect("text"),
        "--rate",
        "300",
        "--keys",
        "400",
        "--state-backend",
        &std::env::var("TIDEGATE_BACKEND").unwrap_or_else(|_| "memory".to_owned()),
    ];
    let job = Visits::submit(&cluster, &more);
    let mut ends = BTreeMap::<_, u32>::new();
    for (round, point) in (0..rounds).zip(points.iter().cycle()) {
        fs::write(folder.join(point), "").expect("a file");
        let mut end = None;
        // A job that is still restarting rejects the request.
        until(point, || {
            cluster.until(&job.id, "RUNNING");
            end = hand_over(&job, &folder, round, &mut dice);
            end.is_some()
        });
        *ends.entry(end).or_default() += 1;
        if end.is_some_and(|(victim, _)| victim == "the leader") {
            cluster.mend();
        }
    }
    let before = job.output().len();
    until("the job continues", || job.output().len() > before);
    job.ends_exactly_once();
    for ((victim, end), count) in ends.into_iter().filter_map(|(end, count)| Some((end?, count))) {
        println!("killed {victim}: {count} handovers {end}");
    }
    println!("{rounds} handovers, {} records: 0 lost, 0 doubled", job.output().len());
}

/// The checkpoints of a handover have no files of RocksDB, and subsume those that have.
#[test]
fn a_job_in_rocksdb_takes_checkpoints_again_after_an_aborted_handover() {
    let cluster = start_cluster();
    let folder = cluster.folder().join("failpoints");
    fs::create_dir(&folder).expect("a folder");
    let more = ["--failpoints", folder.to_str().expect("text"), "--state-backend", "rocksdb"];
    let job = Visits::submit(&cluster, &[&more[..], &["--rate", "300"]].concat());
    let reached = folder.join(REACHED);
    let wait_at = |point: &str| {
        fs::write(folder.join(point), "").expect("a file");
        let _ = fs::remove_file(&reached);
        until(point, || reached.exists());
    };
    let newest = || {
        let folders = fs::read_dir(job.checkpoints()).expect("it exists").flatten();
        let complete = folders.map(|entry| entry.path().join("_metadata"));
        complete.filter_map(|path| Some((path.metadata().ok()?.modified().ok()?, path))).max()
    };
    job.flows(1);
    thread::scope(|scope| {
        fs::write(folder.join("handover::before_load"), "").expect("a file");
        let upgrade = scope.spawn(|| job.upgrade(&["--trial", "never"], &["--release", "2"]));
        until("the next run starts to load", || reached.exists());
        (0..2).for_each(|_| job.flows(1));
        wait_at("handover::before_changes");
        job.flows(1);
        let (_, metadata) = newest().expect("the job has a checkpoint");
        until("all checkpoints with files are subsumed", || !metadata.exists());
        let waiting = fs::read_to_string(&reached).expect("it waits");
        kill_pid(waiting.parse().expect("a number"));
        let ended = upgrade.join().expect("it ends");
        assert_has(&ended, 1, &["The job keeps running as before"]);
    });
    (0..3).for_each(|_| job.flows(1));
    assert_eq!(job.ends_exactly_once(), [1]);
}
