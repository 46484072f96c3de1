//! Cut links between the machines of a cluster, which are network namespaces.
//!
//! The election time is 0.3 s. Machines 1 to 3 have JobManagers, the others TaskManagers.

use super::{Flights, wait};
use integration_tests::cluster::Cluster;
use integration_tests::network::{Network, with_machines};
use integration_tests::processes::children;
use integration_tests::until;
use serde_json::{Value, json};
use std::fs;
use std::thread;
use std::time::{Duration, Instant};

/// Twice the time after which a leader without followers steps down. A busy machine takes longer: each test says what it
/// took.
const STEPS_DOWN: Duration = Duration::from_millis(600);
const SLACK: Duration = Duration::from_secs(2);

fn links(cluster: &Cluster) -> &Network {
    cluster.network().expect("each process has a machine")
}

/// Returns the machine of the leader, and its term, if a JobManager leads now.
fn find_leader(cluster: &Cluster) -> Option<(u8, u64)> {
    (1..=3).find_map(|machine| {
        let own = cluster.ask(machine, "/tidegate/v1/members/self").ok()?;
        (own["leader"] == true).then(|| (machine as u8, own["term"].as_u64().unwrap_or(0)))
    })
}

/// Waits for a leader, as a busy machine may cause an election at any time. Returns its machine and its term.
fn leader(cluster: &Cluster) -> (u8, u64) {
    let mut found = None;
    until("a JobManager leads", || {
        found = find_leader(cluster);
        found.is_some()
    });
    found.expect("one leads")
}

fn others(machine: u8) -> [u8; 2] {
    match machine {
        1 => [2, 3],
        2 => [1, 3],
        _ => [1, 2],
    }
}

/// Waits until a JobManager doesn't lead any more, and returns how long that took.
fn steps_down(cluster: &Cluster, machine: u8) -> Duration {
    let began = Instant::now();
    until("the leader steps down", || {
        let own = cluster.ask(machine.into(), "/tidegate/v1/members/self");
        own.expect("it answers for itself")["leader"] == false
    });
    began.elapsed()
}

/// Waits until each JobManager has the job's program: the one that received it may die next. A lost copy is replaced.
fn wait_for_copies_of_the_program(cluster: &Cluster) {
    let programs = |machine: u8| {
        let folder = format!("programs-{machine}");
        let found = fs::read_dir(cluster.directory().join(folder)).expect("it is there");
        let found = found.map(|entry| entry.expect("it can be read").path());
        found.filter(|path| path.extension().is_none()).collect::<Vec<_>>()
    };
    let copied = || (1..=3).all(|machine| programs(machine).len() == 1);
    until("each JobManager has the program", copied);
    fs::remove_file(&programs(2)[0]).expect("it is there");
    until("the second one has it again", copied);
}

/// Asserts that a JobManager without a majority answers no request that needs the latest record.
fn assert_answers_nothing(cluster: &Cluster, machine: u8, job: &str) {
    let summary = format!("jobs/{job}/summary");
    let paths = ["tokens", "members", "jobs", "taskmanagers", &summary];
    // It looks for a leader for three seconds: longer than a TaskManager may be silent, which has to find the others.
    thread::scope(|scope| {
        for path in paths {
            scope.spawn(move || {
                let answer = cluster.ask(machine.into(), &format!("/tidegate/v1/{path}"));
                let refusal = answer.expect_err("it can't know the latest record");
                let refusal = refusal.to_string();
                assert!(refusal.contains("no JobManager leads"), "{refusal}");
            });
        }
    });
}

#[test]
fn a_leader_that_is_cut_off_steps_down_and_the_majority_goes_on() {
    with_machines(5, |network| {
        let cluster = Cluster::spread(network, 1);
        let job = Flights::submit(&cluster, &[]).flows();
        wait_for_copies_of_the_program(&cluster);
        let (old, term) = leader(&cluster);
        links(&cluster).isolate(old);
        let cut = Instant::now();
        let took = steps_down(&cluster, old);
        println!("links: a leader that was cut off stepped down after {took:.0?}");
        assert!(took < STEPS_DOWN + SLACK, "{took:?}");
        let [second, third] = others(old);
        until("the others have a leader", || {
            let (new, _) = leader(&cluster);
            new == second || new == third
        });
        until("both TaskManagers have found it", || {
            // The old leader would look for another one for three seconds.
            let known = cluster.ask(second.into(), "/tidegate/v1/taskmanagers");
            known.is_ok_and(|known| known.as_array().is_some_and(|all| all.len() == 2))
        });
        println!("links: the next one knew all {:.1?} after the cut", cut.elapsed());
        assert!(cut.elapsed() < Duration::from_secs(4), "{:?}", cut.elapsed());
        // Only the majority can make a change, and nobody may answer without it.
        let token = json!({ "name": "new", "role": "read" });
        let made: Value =
            cluster.managers().post("/tidegate/v1/tokens", &token).expect("a majority is there");
        assert!(made.is_string(), "{made}");
        assert_answers_nothing(&cluster, old, &job.id);
        links(&cluster).heal_all();
        until("all agree again", || {
            let members = cluster.members();
            members.len() == 3 && members.iter().all(|member| member["alive"] == true)
        });
        let (_, now) = leader(&cluster);
        assert!(now <= term + 3, "from term {term} to {now}");
        assert_eq!(job.ends_well(), (1, 1), "the job has noticed something");
    });
}

#[test]
fn jobs_go_on_without_a_majority_and_commands_say_why_they_do_not() {
    with_machines(5, |network| {
        let cluster = Cluster::spread(network, 1);
        let job = Flights::submit(&cluster, &[]).flows();
        links(&cluster).isolate(2);
        links(&cluster).isolate(3);
        until("nobody leads", || find_leader(&cluster).is_none());
        let listed = cluster.run(["list"]);
        assert_eq!(listed.code, Some(1), "{listed:#?}");
        for words in ["no JobManager leads", "its running jobs keep running"] {
            assert!(listed.stderr.contains(words), "{listed:#?}");
        }
        // The job's processes neither end nor begin anew.
        let processes = || [4, 5].map(|machine| children(cluster.process(machine) as u32));
        let before = processes();
        wait(Duration::from_secs(4));
        assert_eq!(processes(), before);
        links(&cluster).heal_all();
        assert_eq!(job.ends_well(), (1, 1), "the job has noticed something");
    });
}

#[test]
fn terms_do_not_grow_while_links_are_cut_in_one_direction_or_flap() {
    with_machines(5, |network| {
        let cluster = Cluster::spread(network, 1);
        let job = Flights::submit(&cluster, &[]).flows();
        let (first, term) = leader(&cluster);
        let [second, third] = others(first);
        let grown = |since: u64, what: &str| {
            let (_, now) = leader(&cluster);
            println!("links: {} terms while {what}", now - since);
            now - since
        };
        // The leader sends, and hears nothing.
        links(&cluster).cut(second, first);
        links(&cluster).cut(third, first);
        steps_down(&cluster, first);
        wait(Duration::from_secs(2));
        links(&cluster).heal_all();
        assert!(grown(term, "the leader was deaf") <= 3);
        // One of them reaches both others, which don't reach each other.
        let (bridged, term) = leader(&cluster);
        let [other, _] = others(bridged);
        links(&cluster).cut_both(bridged, other);
        wait(Duration::from_secs(4));
        assert!(grown(term, "one link was cut") <= 2);
        links(&cluster).heal_all();
        let (flapping, term) = leader(&cluster);
        let [other, _] = others(flapping);
        for pause in [100, 700, 200, 500, 300, 900, 100, 400] {
            links(&cluster).cut_both(flapping, other);
            wait(Duration::from_millis(pause));
            links(&cluster).heal_all();
            wait(Duration::from_millis(pause));
        }
        assert!(grown(term, "a link flapped") <= 3);
        assert_eq!(job.ends_well(), (1, 1), "the job has noticed something");
    });
}

#[test]
fn taskmanagers_that_lose_each_other_end_the_attempt_and_the_job_goes_on() {
    with_machines(6, |network| {
        let cluster = Cluster::spread(network, 1);
        let job = Flights::submit(&cluster, &["--parallelism", "3"]).flows();
        let master = job.processes("TIDEGATE_MASTER=")[0];
        let home = |machine: &u8| {
            let process = cluster.process(*machine) as u32;
            children(process).contains(&(master as u32))
        };
        let apart: Vec<u8> = (4..=6).filter(|machine| !home(machine)).collect();
        assert_eq!(apart.len(), 2, "the third has the master");
        links(&cluster).cut_both(apart[0], apart[1]);
        let cut = Instant::now();
        until("the attempt ends", || cluster.job(&job.id)["status"] != "RUNNING");
        println!("links: the attempt ended {:.0?} after the cut", cut.elapsed());
        assert!(cut.elapsed() < Duration::from_secs(30));
        links(&cluster).heal_all();
        let healed = Instant::now();
        cluster.until(&job.id, "RUNNING");
        println!("links: the job went on {:.0?} after it healed", healed.elapsed());
        assert!(healed.elapsed() < Duration::from_secs(30));
        let (attempts, runs) = job.ends_well();
        assert!(attempts > 1 && runs == 1, "attempt {attempts} of run {runs}");
    });
}
