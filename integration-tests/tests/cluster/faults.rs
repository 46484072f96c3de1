//! Leaders that die while records flow, and a cluster of which random processes die or hang.
//!
//! `make failover KILLS=100` and `make chaos-cluster MINUTES=60` do more of it than CI.

use super::gaps::Gaps;
use super::witness::Witness;
use super::{Flights, pids, taskmanagers, wait};
use integration_tests::cluster::{Cluster, signal};
use integration_tests::dice::{Dice, number};
use integration_tests::limits;
use integration_tests::network::{ADVICE, Network, is_possible, with_machines};
use integration_tests::processes::{example, has_ended};
use integration_tests::this_test::skip;
use integration_tests::until;
use rustix::process::{Pid, Signal, kill_process};
use std::fs;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};
use tidegate::actors::cluster_client::JobManagers;

/// Returns the time below which this share of all times is.
pub(super) fn quantile(times: &mut [Duration], share: f64) -> Duration {
    times.sort_unstable();
    times[((times.len() as f64 * share).ceil() as usize).clamp(1, times.len()) - 1]
}

#[test]
fn another_jobmanager_leads_within_a_second_and_records_flow_meanwhile() {
    let kills = number("TIDEGATE_KILLS").unwrap_or(3);
    let cluster = Cluster::start(["--taskmanagers", "1", "--slots", "2"]);
    let (server, gaps) = Gaps::watch("127.0.0.1:0");
    let mut job = Command::new(example("ticks"));
    job.args(["--server", &server, "--parallelism", "2"]);
    let id = cluster.submit(&mut job);
    cluster.until(&id, "RUNNING");
    until("records arrive", || gaps.take() < Duration::from_millis(100));
    // The machine makes gaps of its own, with nobody killed.
    let mut quiet = Vec::new();
    let mut gaps_with_kills = Vec::new();
    let mut elections = Vec::new();
    let managers = cluster.managers();
    for _ in 0..kills {
        gaps.take();
        wait(Duration::from_secs(1));
        quiet.push(gaps.take());
        let leader = cluster.leader();
        let killed = Instant::now();
        signal(leader, Signal::KILL);
        // Whoever answers this leads, and has confirmed it with a majority.
        let listed: serde_json::Value = managers.get("/tidegate/v1/jobs").expect("one leads");
        elections.push(killed.elapsed());
        assert_eq!(listed[0]["status"], "RUNNING", "{listed}");
        wait(Duration::from_secs(1).saturating_sub(killed.elapsed()));
        gaps_with_kills.push(gaps.take());
        cluster.mend();
    }
    let now = cluster.job(&id);
    assert_eq!((&now["run"], &now["attempt"]), (&1.into(), &1.into()), "{now}");
    let (usual, longest) = (quantile(&mut quiet, 1.0), quantile(&mut gaps_with_kills, 1.0));
    let (half, most) = (quantile(&mut elections, 0.5), quantile(&mut elections, 0.99));
    println!(
        "failover: {kills} leaders killed; the next acts after {half:.0?} (p99 {most:.0?}); the longest gap in the output is \
         {longest:.0?}, and {usual:.0?} without kills; no attempt began"
    );
    // `make failover` sets tighter limits.
    let limit = |name: &str, default| {
        let usual = limits::at_most(Duration::from_millis(default));
        number(name).map_or(usual, Duration::from_millis)
    };
    assert!(most < limit("TIDEGATE_LEADS_MS", 5_000), "{elections:?}");
    assert!(longest < usual + limit("TIDEGATE_GAP_MS", 1_000), "{gaps_with_kills:?}");
}

#[test]
fn a_leader_that_wakes_up_does_not_answer_with_what_it_knew() {
    let cluster = Cluster::start(["--taskmanagers", "1", "--slots", "1"]);
    let leader = cluster.leader();
    let own = |number: &u16| cluster.ask(*number, "/tidegate/v1/members/self");
    let number = (1..=3).find(|number| own(number).is_ok_and(|own| own["pid"] == leader));
    let number = number.expect("it is one of three");
    signal(leader, Signal::STOP);
    // Who asks the others alone loses no time: a server refuses requests that seem to have waited for five seconds.
    let others = (1..=3).filter(|other| *other != number);
    let secret = fs::read_to_string(cluster.directory().join("token"));
    let others = JobManagers::new(others.map(|other| cluster.url(other)).collect(), secret.ok());
    let token = serde_json::json!({ "name": "newer", "role": "read" });
    let made = others.post("/tidegate/v1/tokens", &token);
    let _: String = made.expect("another one leads");
    let answer = thread::scope(|scope| {
        // The request waits for it, and is the first thing that it sees.
        let asked = scope.spawn(|| cluster.ask(number, "/tidegate/v1/tokens"));
        wait(Duration::from_millis(300));
        signal(leader, Signal::CONT);
        asked.join().expect("nobody panics")
    });
    let answer = answer.expect("it finds the new leader").to_string();
    assert!(answer.contains("newer"), "{answer}");
}

/// Kills a process, or stops it for some seconds.
fn harm(dice: &mut Dice, process: u64) {
    let Some(pid) = Pid::from_raw(process as i32) else {
        return;
    };
    // It may have ended by itself.
    if dice.below(4) > 0 {
        let _ = kill_process(pid, Signal::KILL);
        return until("it ends", || has_ended(process));
    }
    let _ = kill_process(pid, Signal::STOP);
    wait(Duration::from_millis(500 + dice.below(3500)));
    let _ = kill_process(pid, Signal::CONT);
}

/// Cuts some links for some seconds: all of a machine, both directions between two, or one.
fn cut(dice: &mut Dice, network: &Network) {
    let machines = u64::from(network.machines());
    let mut machine = || 1 + dice.below(machines) as u8;
    let (one, other) = (machine(), machine());
    match dice.below(3) {
        0 => network.isolate(one),
        1 => network.cut_both(one, other),
        _ => network.cut(one, other),
    }
    wait(Duration::from_millis(200 + dice.below(4000)));
    network.heal_all();
}

/// Waits until the job runs and has another complete checkpoint, or has ended. Returns how long that took.
fn recovers(cluster: &Cluster, job: &Flights<'_>) -> Duration {
    let began = Instant::now();
    let newest = || {
        let checkpoints = cluster.managers().get(&format!("/jobs/{}/checkpoints", job.id));
        let checkpoints: serde_json::Value = checkpoints.unwrap_or_default();
        checkpoints["latest"]["completed"]["id"].as_u64()
    };
    let before = newest();
    until("the job goes on", || {
        let now = cluster.job(&job.id);
        !now["ended"].is_null() || now["status"] == "RUNNING" && newest() > before
    });
    began.elapsed()
}

#[test]
fn jobs_give_the_right_answer_while_random_processes_die_and_links_are_cut() {
    match is_possible() {
        true => with_machines(6, |network| chaos(&Cluster::spread(network, 2))),
        false => {
            skip("cut links", ADVICE);
            chaos(&Cluster::start(["--taskmanagers", "3", "--slots", "2"]));
        }
    }
}

/// Stops the threads that watch this flag when it is dropped.
pub(super) struct Stops<'a>(pub &'a AtomicBool);

impl Drop for Stops<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

fn chaos(cluster: &Cluster) {
    let minutes = number("TIDEGATE_CHAOS_MINUTES");
    let duration = minutes.map_or(Duration::from_secs(15), |n| Duration::from_secs(60 * n));
    let mut dice = Dice::new("chaos-cluster");
    let began = Instant::now();
    let (mut killed, mut cuts, mut jobs) = (0, 0, 0);
    let mut longest = Duration::ZERO;
    let stop = AtomicBool::new(false);
    let witness = thread::scope(|scope| {
        let witness = scope.spawn(|| Witness::watch(cluster, &stop));
        // The scope waits for the witness, also after a panic.
        let _stops = Stops(&stop);
        while jobs == 0 || began.elapsed() < duration {
            let output = format!("out-{jobs}");
            // The job ends by itself, so that faults can hit its end, too.
            let job = Flights::submit_to(cluster, &output, &["--source-rate", "1500"]);
            while began.elapsed() < duration && cluster.job(&job.id)["ended"].is_null() {
                wait(Duration::from_millis(200 + dice.below(1500)));
                let kind = dice.below(14);
                // Without namespaces, `mend` fails unless a JobManager or TaskManager has ended.
                let mut needs_mend = cluster.network().is_some();
                let all = match kind {
                    0..4 => pids(cluster, "members"),
                    4..6 => taskmanagers(cluster),
                    6..9 => job.processes("TIDEGATE_WORKER="),
                    9 => job.processes("TIDEGATE_MASTER="),
                    _ => Vec::new(),
                };
                if !all.is_empty() {
                    let victim = all[dice.below(all.len() as u64) as usize];
                    harm(&mut dice, victim);
                    needs_mend |= kind < 6 && has_ended(victim);
                    killed += 1;
                } else if let Some(network) = cluster.network() {
                    cut(&mut dice, network);
                    cuts += 1;
                }
                if needs_mend {
                    cluster.mend();
                }
                longest = longest.max(recovers(cluster, &job));
            }
            job.ends_well();
            jobs += 1;
        }
        stop.store(true, Relaxed);
        witness.join()
    });
    let witness = witness.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    let (terms, looks) = witness.seen();
    println!(
        "chaos-cluster: {killed} processes killed or stopped, {cuts} times links cut, {jobs} jobs, and each answer is right; \
         {looks} looks found nothing wrong in {terms} terms; the longest recovery took {longest:.1?}"
    );
    // Somebody else may need the machine, too.
    assert!(longest < Duration::from_secs(60), "{longest:?}");
}
