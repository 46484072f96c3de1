//! Links between regions that are slow, lose packets, flap or are cut, while no region is lost.

use super::{DEFAULT_TIMES, IN_WEST, LATE_FAILOVER, long_fault};
use crate::wait;
use integration_tests::dice::Dice;
use integration_tests::regions::Regions;
use integration_tests::tally::Tally;
use integration_tests::wan::Region::{East, Europe, West};
use integration_tests::wan::{Wan, with_wan};
use std::time::{Duration, Instant, SystemTime};

/// The elections that a busy machine may cause in each part of a test.
const SPARE_TERMS: u64 = 3;

fn start(wan: Wan) -> Regions {
    match long_fault() {
        Some(_) => Regions::start(wan, &DEFAULT_TIMES),
        None => Regions::start(wan, &[LATE_FAILOVER]),
    }
}

/// Checks that other regions have called only JobManagers.
fn check_traffic(regions: &Regions) {
    let connections = regions.wan.connections();
    let is_jobmanager = |(region, port): &_| *port == 8081 || *port == 8082 && *region != Europe;
    assert!(connections.keys().all(is_jobmanager), "{connections:?}");
    assert_eq!(connections.len(), 5, "{connections:?}");
    println!("regions: connections between regions: {connections:?}");
}

#[test]
fn the_leader_stays_and_checkpoints_complete_over_slow_links_that_lose_packets() {
    with_wan(|wan| {
        let regions = start(wan);
        // The second job would fit better into the empty TaskManager of the other region.
        let jobs = [(); 2].map(|()| Tally::submit(&regions, &["--parallelism", "2"]));
        let western = Tally::submit_with(&regions, &[IN_WEST], &[]);
        western.wait_for_copy();
        regions.wan.set_loss(10);
        for round_trip in [60, 100, 150].map(Duration::from_millis) {
            regions.wan.set_round_trip(round_trip);
            let (began, (_, term)) = (SystemTime::now(), regions.leader());
            wait(long_fault().unwrap_or(Duration::from_secs(2)));
            // Europe forwards this request to the leader.
            let asked = Instant::now();
            regions.get("/tidegate/v1/jobs");
            assert!(asked.elapsed() >= round_trip, "the link has no delay");
            let terms = regions.leader().1 - term;
            jobs[0].wait_for_output(East);
            let gap = jobs[0].receiver.output().longest_gap(began);
            println!(
                "regions: {round_trip:?} and 1 % loss: {terms} elections, at most {gap:.1?} between two checkpoints"
            );
            assert!(terms <= long_fault().map_or(SPARE_TERMS, |_| 0));
        }
        jobs.iter().for_each(|job| job.check_undisturbed(East));
        western.check_undisturbed(West);
        // Dashboards reach a job in another region than the leader's, too.
        regions.wait_until("the job's master answers", || {
            regions.get(&format!("/tidegate/v1/jobs/{}/figures", western.id))["vertices"].is_array()
        });
        check_traffic(&regions);
    });
}

/// Cuts East from West with the leader on each side. Europe forwards the reports of the other side.
fn cut_one_link(regions: &Regions, job: &Tally<'_>) {
    for (near, far) in [(West, East), (East, West)] {
        regions.lead_from(near);
        regions.wan.cut(East, West);
        let cut = Instant::now();
        // The long run outlasts the delay of a failover.
        let duration = Duration::from_secs(long_fault().map_or(3, |_| 15));
        regions.wait_until(&format!("{far} reports through Europe"), || {
            let is_late = cut.elapsed() > duration;
            is_late && regions.status_of(far)["silent_ms"].as_u64().is_some_and(|ms| ms < 1000)
        });
        assert_eq!(job.wait_for_output(East), 0);
        println!("regions: {far} reports to the leader in {near} through {Europe}");
        regions.restore(East);
    }
}

/// Cuts East off for 3 s, and then again and again.
fn flap(regions: &Regions) {
    let mut dice = Dice::new("regions");
    regions.wan.isolate(East);
    wait(Duration::from_secs(3));
    regions.restore(East);
    let (began, (_, term)) = (Instant::now(), regions.leader());
    while began.elapsed() < long_fault().unwrap_or(Duration::from_secs(5)) {
        regions.wan.isolate(East);
        wait(Duration::from_millis(200 + dice.below(1300)));
        regions.wan.heal(East);
        wait(Duration::from_millis(500 + dice.below(1500)));
    }
    let (took, terms) = (began.elapsed(), regions.leader().1 - term);
    println!("regions: {terms} elections while {East} flapped for {took:.0?}");
    assert!(terms <= long_fault().map_or(SPARE_TERMS, |_| took.as_secs() / 60));
}

#[test]
fn no_job_moves_while_one_link_is_cut_or_a_region_flaps() {
    with_wan(|wan| {
        let regions = start(wan);
        let job = Tally::submit(&regions, &[]);
        job.wait_for_copy();
        cut_one_link(&regions, &job);
        flap(&regions);
        assert_eq!(job.wait_for_output(East), 0);
        let status = job.wait_for_copy();
        assert!(status["last_move"].is_null(), "{status}");
        check_traffic(&regions);
    });
}
