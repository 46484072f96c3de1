//! Planned moves between regions, and regions that are lost during one.

use super::copies::IN_ROCKSDB;
use super::{
    LATE_FAILOVER, QUICK_FAILOVER, files_below, job_processes, limit, opposite, run_region,
};
use crate::faults::quantile;
use crate::wait;
use integration_tests::dice::{Dice, number};
use integration_tests::regions::Regions;
use integration_tests::tally::Tally;
use integration_tests::wan::Region::{self, East};
use integration_tests::wan::with_wan;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// Checks that the published files of a folder have each of the numbers 0, 1, 2, .. once. Returns their count.
fn check_files(folder: &Path) -> usize {
    let is_published = |path: &&PathBuf| {
        path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("part-"))
    };
    let mut numbers: Vec<u64> = Vec::new();
    for file in files_below(folder).iter().filter(is_published) {
        let text = fs::read_to_string(file).expect("it is readable");
        numbers.extend(text.lines().map(|line| line.parse::<u64>().expect("it is a number")));
    }
    numbers.sort_unstable();
    let wrong = (0..).zip(&numbers).find(|(expected, number)| expected != *number);
    assert_eq!(wrong, None, "a line is lost or doubled");
    assert!(!numbers.is_empty());
    numbers.len()
}

#[test]
fn planned_moves_lose_and_double_nothing() {
    with_wan(|wan| {
        let moves = number("TIDEGATE_MOVES").unwrap_or(2);
        let rate = number("TIDEGATE_SOURCE_RATE").unwrap_or(10_000).to_string();
        let regions = Regions::start(wan, &[LATE_FAILOVER]);
        let fast = Tally::submit(&regions, &["--parallelism", "2", "--source-rate", &rate]);
        let files = regions.cluster.folder().join("files");
        let shared = files.to_string_lossy();
        let stored = Tally::submit(
            &regions,
            &[&IN_ROCKSDB[..], &["--files", &shared, "--in-all-regions"]].concat(),
        );
        stored.wait_for_copy();
        fast.wait_for_output(East);
        let (began, first) = (SystemTime::now(), fast.receiver.output().complete());
        let (mut active, mut gaps) = (East, Vec::new());
        for _ in 0..moves {
            let ordered = SystemTime::now();
            active = opposite(active);
            run_region(&regions, &["failover", active.name()]);
            let both = [&fast, &stored];
            assert_eq!(both.map(|job| job.wait_for_output(active)), [0, 0], "records came twice");
            let gap = both.map(|job| job.receiver.output().longest_gap(ordered));
            gaps.push(gap[0].max(gap[1]));
        }
        let records = fast.receiver.output().complete() - first;
        let rate = records as f64 / began.elapsed().unwrap_or_default().as_secs_f64();
        regions.cluster.run(["stop", &stored.id]).well();
        let (lines, half, longest) =
            (check_files(&files), quantile(&mut gaps, 0.5), quantile(&mut gaps, 1.0));
        println!(
            "region-failover: {moves} planned moves at {rate:.0} records a second: none of {records} records and {lines} \
             lines of files was lost or doubled; commits paused for {half:.1?} (longest {longest:.1?})"
        );
        assert!(longest < limit("TIDEGATE_MOVE_GAP_MS", 60), "{gaps:?}");
    });
}

/// Orders a move to `target`, and loses a region up to 3 s later: before, during or after the job's restart.
fn lose_during_a_move(
    regions: &Regions,
    job: &Tally<'_>,
    target: Region,
    lost: Region,
    dice: &mut Dice,
) {
    job.wait_for_copy();
    let (repeated, next) = (job.wait_for_output(opposite(target)), opposite(lost));
    run_region(regions, &["failover", target.name(), "--detach"]);
    let delay = Duration::from_millis(dice.below(3000));
    wait(delay);
    regions.lose(lost);
    regions.wait_until("the region is lost", || regions.status_of(lost)["is_lost"] == true);
    let added = job.wait_for_output(next) - repeated;
    let status = job.wait_for_status("the job stays", |status| {
        status["region"] == next.name() && status["target_region"].is_null()
    });
    let moved = &status["last_move"];
    println!(
        "regions: {lost} was lost {delay:?} after the order to move; {added} records came twice; {}",
        moved["text"]
    );
    match moved["is_failover"] == true {
        true => _ = job.check_failover(lost, next, repeated),
        false => assert_eq!(added, 0, "{moved}"),
    }
    regions.restore(lost);
}

#[test]
fn a_job_has_one_run_after_a_region_is_lost_during_its_move() {
    with_wan(|wan| {
        let mut dice = Dice::new("regions");
        let regions = Regions::start(wan, &[QUICK_FAILOVER]);
        let job = Tally::submit(&regions, &[]);
        let mut active = East;
        for _ in 0..number("TIDEGATE_MOVES").unwrap_or(2) / 2 {
            let target = opposite(active);
            lose_during_a_move(&regions, &job, target, target, &mut dice);
            lose_during_a_move(&regions, &job, target, active, &mut dice);
            active = target;
        }
        job.wait_for_output(active);
        let masters = job_processes(&regions, opposite(active), "TIDEGATE_MASTER=");
        assert_eq!(masters, [0; 0], "the job has another run");
    });
}
