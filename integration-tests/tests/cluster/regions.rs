//! Clusters over three regions, with a round trip of 100 ms between them.
//!
//! `make region-failover` and `make region-faults` set the variables that make these tests long and their limits strict.

mod commands;
mod copies;
mod links;
mod losses;
mod moves;
mod protection;
mod returns;
mod targets;
mod traffic;

use integration_tests::dice::number;
use integration_tests::processes::children;
use integration_tests::regions::{Node, Regions};
use integration_tests::wan::Region;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A setting with which tests wait less for a failover.
const QUICK_FAILOVER: (&str, &str) = ("cross-region.failover-delay", "4 s");

/// A setting for tests that lose no region, so that a busy machine moves no job.
const LATE_FAILOVER: (&str, &str) = ("cross-region.failover-delay", "30 s");

/// The settings of a cluster whose figures are measured: the defaults of the product.
const DEFAULT_TIMES: [(&str, &str); 2] =
    [("cross-region.failover-delay", "5 s"), ("heartbeat.timeout", "2 s")];

/// The variable with which a program chooses West for its job.
const IN_WEST: (&str, &str) = ("TIDEGATE_JOB_REGION", "us-west-2");

/// Returns the duration of faults that `make region-faults` asks for. With it, tests expect a quiet machine.
fn long_fault() -> Option<Duration> {
    number("TIDEGATE_FAULT_SECONDS").map(Duration::from_secs)
}

/// Returns the limit in a variable of milliseconds, or one that a busy machine meets.
fn limit(variable: &str, seconds: u64) -> Duration {
    number(variable).map_or(Duration::from_secs(seconds), Duration::from_millis)
}

/// Returns the other region with a TaskManager.
fn opposite(region: Region) -> Region {
    match region {
        Region::East => Region::West,
        _ => Region::East,
    }
}

/// Returns the processes of jobs in a region that have a variable in their environment.
fn job_processes(regions: &Regions, region: Region, variable: &str) -> Vec<u64> {
    let all = children(regions.pid(Node::TaskManager(region)) as u32);
    all.into_iter().filter(|pid| crate::has_variable(*pid, variable)).map(u64::from).collect()
}

/// Returns the value of the leader's series whose line starts with this text; 0 without one.
fn metric(regions: &Regions, series: &str) -> f64 {
    let mut metrics = None;
    regions.wait_until("the leader has its metrics", || {
        metrics = regions.client(regions.leader().0).get_text("/metrics").ok();
        metrics.is_some()
    });
    crate::monitoring::sum(metrics.as_slice(), series)
}

/// Runs `tidegate region` with these words, and returns what it has printed.
fn run_region(regions: &Regions, words: &[&str]) -> String {
    let ended = regions.cluster.run(["region"].iter().chain(words));
    assert_eq!(ended.code, Some(0), "{ended:#?}");
    ended.stdout
}

/// Returns the paths of all files below a folder.
fn files_below(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}
