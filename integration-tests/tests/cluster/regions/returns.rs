//! Regions that stay away for long, come back with old data, or get another version.

use super::{LATE_FAILOVER, QUICK_FAILOVER, run_region};
use crate::upgrades::PRESENT;
use integration_tests::cluster::signal;
use integration_tests::regions::{Node, Regions};
use integration_tests::tally::Tally;
use integration_tests::wan::Region::{East, Europe, West};
use integration_tests::wan::with_wan;
use rustix::process::Signal;
use serde_json::json;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

const EASTERN: [Node; 2] = [Node::JobManager(East, 1), Node::JobManager(East, 2)];

/// The value of `cross-region.region-timeout`.
const REGION_TIMEOUT: Duration = Duration::from_secs(6);

/// The last version of the record without regions.
const BEFORE_REGIONS: &str = "3";

/// Returns the folders with East's records and checkpoints.
fn eastern_folders(regions: &Regions) -> [PathBuf; 3] {
    let [first, second] = EASTERN.map(|node| regions.directory(node));
    [first, second, regions.disk(East).join("checkpoints")]
}

/// Copies East's folders while its JobManagers don't run.
fn back_up_east(regions: &Regions) {
    EASTERN.into_iter().for_each(|node| regions.kill(node));
    for folder in eastern_folders(regions) {
        let backup = folder.with_extension("backup");
        // The job may delete a checkpoint meanwhile, which makes `cp` fail.
        let _ = Command::new("cp").arg("-a").args([&folder, &backup]).output();
        assert!(backup.is_dir());
    }
    regions.found();
}

/// Kills the leader after East was excluded. Two of the five JobManagers are left.
fn lose_one_more_jobmanager(regions: &Regions, job: &Tally<'_>) {
    regions.wait_until("East's JobManagers don't vote", || {
        let members = regions.members();
        let voters = members.iter().filter(|member| member["votes"] == true);
        voters.count() == 3 && regions.status_of(East)["is_excluded"] == true
    });
    regions.lead_from(West);
    let (leader, _) = regions.leader();
    regions.kill(leader);
    job.wait_for_output(West);
    println!(
        "regions: {East} is {}; without {leader:?}, {:?} leads",
        regions.status_of(East)["text"],
        regions.leader().0
    );
    regions.launch(leader);
}

/// Starts East from its backup. Its JobManagers notice their old records, and join anew with empty folders.
fn return_with_old_data(regions: &Regions) {
    for folder in eastern_folders(regions) {
        fs::remove_dir_all(&folder).expect("it is there");
        fs::rename(folder.with_extension("backup"), folder).expect("it is there");
    }
    regions.wan.heal(East);
    Node::all().for_each(|node| regions.launch(node));
    for node in EASTERN {
        let is_ready = || regions.client(node).get::<serde_json::Value>("/ready").is_ok();
        regions.wait_until("it catches up or exits", || !regions.is_running(node) || is_ready());
        if !regions.is_running(node) {
            let log = regions.log(node);
            assert!(log.contains("it is an older copy") && !log.contains("panicked"), "{log}");
            println!("regions: {}", log.lines().last().unwrap_or_default());
            fs::remove_dir_all(regions.directory(node)).expect("it is there");
        }
    }
    regions.mend();
}

#[test]
fn a_region_is_excluded_returns_with_old_data_and_takes_its_jobs_back_by_command() {
    with_wan(|wan| {
        let regions =
            Regions::start(wan, &[QUICK_FAILOVER, ("cross-region.region-timeout", "6 s")]);
        let job = Tally::submit(&regions, &[]);
        job.wait_for_copy();
        back_up_east(&regions);
        let token = json!({ "name": "today", "role": "read" });
        let _: String =
            regions.cluster.managers().post("/tidegate/v1/tokens", &token).expect("one leads");
        job.wait_for_copy();
        regions.lose(East);
        let repeated = job.check_failover(East, West, 0);
        lose_one_more_jobmanager(&regions, &job);
        let fail_back = || regions.cluster.run(["region", "fail-back", East.name()]);
        println!("regions: {}", fail_back().badly(1, &[East.name()]));

        let (returned, moved) =
            (Instant::now(), job.wait_for_status("it is listed", |_| true)["last_move"].clone());
        return_with_old_data(&regions);
        assert_eq!(job.wait_for_copy()["last_move"], moved, "East takes nothing back");
        assert_eq!(job.wait_for_output(West), repeated);
        assert!(regions.cluster.get("/tidegate/v1/tokens").to_string().contains("today"));

        regions.wait_until("East may take its jobs back", || {
            let ended = fail_back();
            assert!(
                ended.code == Some(0) || ended.stderr.contains("has answered for"),
                "{ended:#?}"
            );
            ended.code == Some(0)
        });
        assert!(returned.elapsed() > REGION_TIMEOUT);
        assert_eq!(job.wait_for_output(East), repeated, "the way back is exact");
        println!("{}", run_region(&regions, &["status"]));
    });
}

/// Stops a process, and starts it as today's version.
fn upgrade(regions: &Regions, node: Node) {
    signal(regions.pid(node), Signal::TERM);
    regions.wait_until("it exits", || !regions.is_running(node));
    regions.set_variable(node, "TIDEGATE_TEST_VERSION", PRESENT);
    regions.mend();
}

#[test]
fn no_job_notices_an_upgrade_region_by_region() {
    with_wan(|wan| {
        let regions = Regions::new(wan, &[LATE_FAILOVER]);
        Node::all()
            .for_each(|node| regions.set_variable(node, "TIDEGATE_TEST_VERSION", BEFORE_REGIONS));
        regions.found();
        let job = Tally::submit(&regions, &[]);
        job.wait_for_output(East);
        let in_region = |region| Node::all().filter(move |node| node.region() == region);
        in_region(Europe).chain(in_region(West)).for_each(|node| upgrade(&regions, node));
        let status = job.wait_for_status("it is listed", |_| true);
        assert!(status["copy_checkpoint"].is_null(), "older JobManagers can't read this: {status}");
        let mut eastern = EASTERN;
        let (leader, _) = regions.leader();
        eastern.sort_by_key(|node| *node == leader);
        eastern.into_iter().for_each(|node| upgrade(&regions, node));
        job.wait_for_copy();
        job.check_undisturbed(East);
        println!("regions: the job noticed no upgrade, and its copies started after the last one");
    });
}
