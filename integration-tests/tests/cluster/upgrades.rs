//! JobManagers of two versions in one cluster. The newer one is the same program, which says that it understands one
//! version more.

use super::Flights;
use integration_tests::cluster::{Cluster, signal};
use integration_tests::processes::{Ended, has_ended, run_command};
use integration_tests::until;
use rustix::process::Signal;
use tidegate::actors::cluster_client::JobReport;

/// The version that this program understands, and a later one.
pub(super) const PRESENT: &str = "7";
const NEWER: &str = "8";

/// Ends a JobManager, and starts it as a program of some version.
fn replace(cluster: &Cluster, jobmanager: u16, version: &str) -> Ended {
    let own = cluster.ask(jobmanager, "/tidegate/v1/members/self");
    if let Some(process) = own.ok().and_then(|own| own["pid"].as_u64()) {
        signal(process, Signal::TERM);
        until("it ends", || has_ended(process));
    }
    let mut command = cluster.tidegate(["cluster", "start"]);
    command.env("TIDEGATE_TEST_VERSION", version);
    run_command(command.arg("--directory").arg(cluster.directory()))
}

/// Returns the versions of the records of all JobManagers.
fn versions(cluster: &Cluster) -> Vec<u64> {
    let members = cluster.members();
    let versions = members.iter().filter_map(|member| member["version"].as_u64());
    versions.collect()
}

#[test]
fn jobmanagers_are_upgraded_one_by_one_and_go_back_until_the_last_one_is() {
    let cluster = Cluster::start([""; 0]);
    let job = Flights::submit(&cluster, &[]).flows();
    until("they know each other's version", || versions(&cluster) == [7, 7, 7]);
    for (jobmanager, version) in [(1, NEWER), (2, NEWER), (1, PRESENT), (1, NEWER)] {
        let started = replace(&cluster, jobmanager, version);
        assert_eq!(started.code, Some(0), "{started:#?}");
        assert_eq!(versions(&cluster), [7, 7, 7], "one is older");
    }
    assert_eq!(replace(&cluster, 3, NEWER).code, Some(0));
    until("the record has the new version", || versions(&cluster) == [8, 8, 8]);
    let refused = replace(&cluster, 2, PRESENT);
    let why = "the cluster was upgraded; start its JobManagers with the newer program";
    assert!(refused.code == Some(1) && refused.stderr.contains(why), "{refused:#?}");
    assert_eq!(replace(&cluster, 2, NEWER).code, Some(0));
    assert_eq!(job.ends_well(), (1, 1), "the job has noticed something");
}

#[test]
fn the_report_of_a_job_that_an_older_version_ran_can_be_read() {
    // A field that is new since then needs a default. Otherwise no JobManager could read its record after an upgrade.
    let report = include_str!("report-0.1.0.json");
    let read = serde_json::from_str::<JobReport>(report);
    assert_eq!(read.expect("it is whole").description.job.name, "flights");
}
