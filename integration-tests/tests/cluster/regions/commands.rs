//! The status of regions, their endpoints and health checks, and commands with wrong arguments.

use super::{LATE_FAILOVER, files_below, metric, run_region};
use integration_tests::processes::example;
use integration_tests::regions::{Node, Regions};
use integration_tests::tally::Tally;
use integration_tests::wan::Region::{self, East, Europe, West};
use integration_tests::wan::with_wan;
use serde_json::Value;

fn check_mistakes(regions: &Regions) {
    let tally = example("tally");
    let tally = tally.to_string_lossy();
    let unknown = ["run", "--region", "mars", &tally, "--server", "none"];
    for (words, why) in [
        (&["region", "failover", "mars"][..], "region 'mars' not found"),
        (&["region", "failover", "us-east-1"], "is the active region already"),
        (&["region", "failover", "eu-west-1"], "eu-west-1 has no TaskManager that reports"),
        (&["region", "fail-back", "mars"], "region 'mars' not found"),
        (&["region", "register", "us-west-2", "ftp://127.0.0.1"], "invalid"),
        (&["region", "register", "no name", "http://127.0.0.1:1"], "invalid"),
        (&unknown, "region 'mars' not found"),
    ] {
        let ended = regions.cluster.run(words);
        assert!(ended.code != Some(0) && ended.stderr.contains(why), "{words:?}: {ended:#?}");
    }
}

/// Waits until `/health?active` succeeds in this region alone.
fn wait_until_active(regions: &Regions, active: Region) {
    regions.wait_until(&format!("only {active} is active"), || {
        Node::JOBMANAGERS.into_iter().all(|node| {
            let is_well = |path| regions.client(node).get::<Value>(path).is_ok();
            is_well("/health") && is_well("/health?active") == (node.region() == active)
        })
    });
}

#[test]
fn the_status_follows_endpoints_and_moves_and_mistakes_are_named() {
    with_wan(|wan| {
        let regions = Regions::start(
            wan,
            &[
                LATE_FAILOVER,
                ("cross-region.health-check-interval", "500 ms"),
                ("cross-region.copy-retention", "1 s"),
            ],
        );
        let job = Tally::submit(&regions, &[]);
        job.wait_for_copy();
        let status = run_region(&regions, &["status"]);
        println!("{status}");
        for words in
            ["us-west-2 can take over 1 of 1 jobs", "a loss would repeat", "has only JobManagers"]
        {
            assert!(status.contains(words), "{status}");
        }
        check_mistakes(&regions);

        // Nothing listens at Europe's second port.
        for (region, number, is_up) in [(West, 1, true), (Europe, 2, false)] {
            run_region(
                &regions,
                &["register", region.name(), &regions.url(Node::JobManager(region, number))],
            );
            regions.wait_until("its endpoint is checked", || {
                regions.status_of(region)["is_endpoint_up"] == is_up
            });
        }
        regions.wait_until("all regions are up", || metric(&regions, "tidegate_region_up{") == 3.0);

        wait_until_active(&regions, East);
        let client = regions.cluster.managers();
        assert_eq!(client.trigger_failover(East.name()), Ok(false));
        assert_eq!(client.trigger_failover(West.name()), Ok(true));
        wait_until_active(&regions, West);
        assert_eq!(job.wait_for_output(West), 0);
        let status = client.region_status().expect("one leads");
        assert!(status.is_failover_active && status.primary_region == East.name());
        let events = regions.cluster.get(&format!("/tidegate/v1/jobs/{}/events", job.id));
        assert!(events.to_string().contains("has moved from us-east-1 to us-west-2"), "{events}");
        regions.wait_until("the folders from before the move are deleted", || {
            let folder = |region| regions.disk(region).join("checkpoints").join(&job.id);
            [East, West].into_iter().all(|region| files_below(&folder(region)).is_empty())
        });
    });
}
