//! Members of a group on a simulated network, which loses, delays and repeats messages and cuts members off, while members
//! crash and restart. A seed determines everything, so a failure can be reproduced.

use super::super::config::{ELECTION_TICK, MAX_ELECTION_TICK};
use super::super::record::first_snapshot;
use super::*;
use crate::captured_log::capture;
use crate::registry::{Command, Member as JobManager};
use fastrand::Rng;
use rocksdb::{Env, Options};
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;
use std::sync::mpsc;
use tidegate_actors::cluster_client::JobSpec;
use tidegate_engine::testing::short_or_long;

/// The seeds that `make test` runs, and those with `LONG=1`. `TIDEGATE_SEED` selects one.
const SEEDS: u64 = 50;
const LONG_SEEDS: u64 = 200;

/// The ticks with faults.
const FAULTY_TICKS: u64 = 1500;
/// The ticks without faults after that, in which the group must agree again.
const HEALTHY_TICKS: u64 = 600;

/// A member and its disk, which survives crashes.
struct Machine {
    disk: Env,
    running: Option<(super::Member, Replica)>,
    /// The index at which the record was compared last.
    compared: u64,
}

/// A proposed change without an answer.
struct Proposed {
    job: String,
    answer: oneshot::Receiver<Applied>,
}

/// A linearizable read that waits for its confirmation, and the number of jobs that it must see.
struct Reading {
    member: usize,
    confirmed: oneshot::Receiver<()>,
    must_see: usize,
}

struct World {
    dice: Rng,
    machines: Vec<Machine>,
    outgoing: mpsc::Sender<WireMessage>,
    sent: mpsc::Receiver<WireMessage>,
    /// Messages in flight, with the tick of their arrival.
    network: Vec<(u64, WireMessage)>,
    /// Links on which no message arrives, as sender and receiver.
    cut: BTreeSet<(u64, u64)>,
    tick: u64,
    proposed: Vec<Proposed>,
    reading: Vec<Reading>,
    /// The jobs whose submission was confirmed.
    confirmed: Vec<String>,
    /// The leader of each term.
    leaders: HashMap<u64, u64>,
    /// The record after each index.
    records: HashMap<u64, u64>,
    jobs: u64,
    snapshots: u64,
    /// The regions of the members.
    regions: &'static [&'static str],
}

/// The regions of five members. Groups of three use the first ones.
const REGIONS: [&[&str]; 3] = [&["a"; 5], &["a", "b", "c", "a", "b"], &["b", "a", "a", "b", "c"]];

fn digest(cluster_state: &ClusterState) -> u64 {
    let mut hasher = DefaultHasher::new();
    serde_json::to_string(cluster_state).expect("it is JSON").hash(&mut hasher);
    hasher.finish()
}

/// Adds a handle that only reads, as the tests hand inputs to the member themselves.
fn with_replica(member: super::Member) -> (super::Member, Replica) {
    let replica = member.replica(crate::actor::mailbox().0);
    (member, replica)
}

impl World {
    fn new(seed: u64) -> Self {
        let (outgoing, sent) = mpsc::channel();
        let mut dice = Rng::with_seed(seed);
        let count = if dice.u64(..3) == 0 { 5 } else { 3 };
        let regions = REGIONS[dice.u64(..3) as usize];
        let machine = |_| Machine {
            disk: Env::mem_env().expect("memory is there"),
            running: None,
            compared: 0,
        };
        let mut world = World {
            machines: (0..count).map(machine).collect(),
            dice,
            outgoing,
            sent,
            network: Vec::new(),
            cut: BTreeSet::new(),
            tick: 0,
            proposed: Vec::new(),
            reading: Vec::new(),
            confirmed: Vec::new(),
            leaders: HashMap::new(),
            records: HashMap::new(),
            jobs: 0,
            snapshots: 0,
            regions,
        };
        (0..world.machines.len()).for_each(|index| world.start(index));
        world
    }

    fn start(&mut self, index: usize) {
        let members = (1..=self.machines.len() as u64).map(|id| {
            let region = self.regions[id as usize - 1].to_owned();
            let url = format!("http://{id}");
            (id, JobManager { url, region })
        });
        let first = ClusterState { members: members.collect(), ..ClusterState::default() };
        let machine = &mut self.machines[index];
        let mut options = Options::default();
        options.set_env(&machine.disk);
        let birth = || Some((index as u64 + 1, first_snapshot(&first)));
        let log = Log::open_with(options, Path::new("/record"), birth).expect("the disk is good");
        let sender = self.outgoing.clone();
        let send = move |message| drop(sender.send(message));
        let member =
            super::Member::new(log.expect("it has a beginning"), ELECTION_TICK, Box::new(send));
        machine.running = Some(with_replica(member.expect("the log is good")));
    }

    /// Injects a fault or a request at random.
    fn disturb(&mut self) {
        let count = self.machines.len() as u64;
        let index = self.dice.u64(..count) as usize;
        match self.dice.u64(..400) {
            0 => self.machines[index].running = None,
            1..=3 if self.machines[index].running.is_none() => self.start(index),
            4 => {
                // One direction or both.
                let (one, other) = (1 + self.dice.u64(..count), 1 + self.dice.u64(..count));
                self.cut.insert((one, other));
                if self.dice.u64(..2) == 0 {
                    self.cut.insert((other, one));
                }
            }
            5 => {
                let cut_off = index as u64 + 1;
                let others = (1..=count).filter(|id| *id != cut_off);
                self.cut.extend(others.flat_map(|id| [(cut_off, id), (id, cut_off)]));
            }
            6..=8 => self.cut.clear(),
            9 => {
                if let Some((member, _)) = &mut self.machines[index].running {
                    let heir = 1 + self.dice.u64(..count);
                    member.handle(Input::Transfer(heir)).expect("it is fine");
                }
            }
            10..60 => self.propose(index),
            60..70 => self.read(index),
            _ => {}
        }
    }

    fn propose(&mut self, index: usize) {
        let Some((member, _)) = &mut self.machines[index].running else {
            return;
        };
        self.jobs += 1;
        let job = format!("{:06}", self.jobs);
        let command = Command::Submit { job: job.clone(), spec: JobSpec::default(), at: 1 };
        let (reply, answer) = oneshot::channel();
        let command = serde_json::to_vec(&command).expect("it is JSON");
        let proposed = member.handle(Input::Propose(command, reply));
        proposed.expect("it is fine");
        self.proposed.push(Proposed { job, answer });
    }

    fn read(&mut self, index: usize) {
        if let Some((member, _)) = &mut self.machines[index].running {
            let (reply, confirmed) = oneshot::channel();
            member.handle(Input::Confirm(reply)).expect("it is fine");
            self.reading.push(Reading { member: index, confirmed, must_see: self.confirmed.len() });
        }
    }

    fn deliver(&mut self, is_faulty: bool) {
        for message in self.sent.try_iter() {
            let is_lost = self.cut.contains(&(message.from, message.to))
                || is_faulty && self.dice.u64(..20) == 0;
            // The sender of a snapshot receives the outcome.
            if message.has_snapshot() {
                self.snapshots += 1;
                let sender = &mut self.machines[message.from as usize - 1].running;
                if let Some((sender, _)) = sender {
                    let report = Input::SnapshotSent(message.to, !is_lost);
                    sender.handle(report).expect("it is fine");
                }
            }
            if is_lost {
                continue;
            }
            let delay = if is_faulty { self.dice.u64(..8) } else { 1 };
            if is_faulty && self.dice.u64(..30) == 0 {
                self.network.push((self.tick + 1 + self.dice.u64(..30), message.clone()));
            }
            self.network.push((self.tick + delay, message));
        }
        let now = self.tick;
        let arrived: Vec<_> = self.network.extract_if(.., |(at, _)| *at <= now).collect();
        for (_, message) in arrived {
            if let Some((member, _)) = &mut self.machines[message.to as usize - 1].running {
                let handled = member.handle(Input::Message(Box::new(message)));
                handled.expect("no member has lost what it has confirmed");
            }
        }
    }

    /// Runs all members for one tick, and checks the invariants.
    fn step(&mut self, is_faulty: bool) {
        self.tick += 1;
        self.deliver(is_faulty);
        for machine in &mut self.machines {
            let Some((member, replica)) = &mut machine.running else {
                continue;
            };
            let id = member.node.raft.id;
            member.tick();
            member.process_ready().expect("the disk is good");
            member.update_leadership();
            if member.leads() {
                let leader = *self.leaders.entry(term_of(member)).or_insert(id);
                assert_eq!(leader, id, "two leaders in one term");
            }
            if machine.compared != member.applied {
                machine.compared = member.applied;
                let record = replica.read(digest);
                let known = *self.records.entry(member.applied).or_insert(record);
                let index = member.applied;
                assert_eq!(known, record, "records differ after index {index}");
            }
        }
        for proposed in self.proposed.extract_if(.., |proposed| !proposed.answer.is_empty()) {
            let mut answer = proposed.answer;
            if let Ok(applied) = answer.try_recv() {
                assert_eq!(applied, Ok(()));
                self.confirmed.push(proposed.job);
            }
        }
        for reading in self.reading.extract_if(.., |reading| !reading.confirmed.is_empty()) {
            let mut confirmed = reading.confirmed;
            if let (Ok(()), Some((_, replica))) =
                (confirmed.try_recv(), &self.machines[reading.member].running)
            {
                let must_see = &self.confirmed[..reading.must_see];
                replica.read(|cluster_state| {
                    let missing =
                        must_see.iter().find(|job| !cluster_state.jobs.contains_key(*job));
                    assert_eq!(missing, None, "a confirmed read misses a confirmed change");
                });
            }
        }
    }

    fn run(mut self) -> (usize, u64, u64) {
        for _ in 0..FAULTY_TICKS {
            self.disturb();
            self.step(true);
        }
        self.cut.clear();
        for index in 0..self.machines.len() {
            if self.machines[index].running.is_none() {
                self.start(index);
            }
        }
        for _ in 0..HEALTHY_TICKS {
            self.step(false);
        }
        let running = self.machines.iter().flat_map(|machine| &machine.running);
        let records: Vec<ClusterState> =
            running.map(|(_, replica)| replica.read(ClusterState::clone)).collect();
        assert!(records.windows(2).all(|pair| pair[0] == pair[1]), "members don't agree again");
        let lost = self.confirmed.iter().find(|job| !records[0].jobs.contains_key(*job));
        assert_eq!(lost, None, "a confirmed change is lost");
        let running = self.machines.iter().flat_map(|machine| &machine.running);
        let leading = running.filter(|(_, replica)| replica.leadership().leads).count();
        assert_eq!(leading, 1, "one member leads after the faults");
        (self.confirmed.len(), self.leaders.len() as u64, self.snapshots)
    }
}

fn term_of(member: &super::Member) -> u64 {
    member.node.raft.term
}

#[test]
fn confirmed_changes_survive_lost_messages_cut_links_and_deaths() {
    let chosen = std::env::var("TIDEGATE_SEED").ok().and_then(|seed| seed.parse().ok());
    let count = short_or_long(SEEDS, LONG_SEEDS);
    let seeds = chosen.map_or(1..=count, |seed| seed..=seed);

    let (mut changes, mut terms, mut snapshots) = (0, 0, 0);
    for seed in seeds {
        println!("seed {seed}");
        let (confirmed, leaders, sent) = World::new(seed).run();
        (changes, terms, snapshots) = (changes + confirmed, terms + leaders, snapshots + sent);
    }
    println!(
        "{changes} changes were confirmed under {terms} leaders; {snapshots} snapshots were sent"
    );
    assert!(
        chosen.is_some()
            || changes > 5 * count as usize && terms > 2 * count && snapshots > count / 4
    );
}

#[test]
fn a_member_from_another_region_campaigns_late_as_soon_as_it_has_joined() {
    let disk = Env::mem_env().expect("memory is there");
    let mut options = Options::default();
    options.set_env(&disk);
    // The member starts with an empty record, which the leader replaces.
    let birth = || Some((4, first_snapshot(&ClusterState::default())));
    let log = Log::open_with(options, Path::new("/record"), birth).expect("the disk is good");
    let log = log.expect("it has a beginning");
    let (mut member, replica) = with_replica(
        super::Member::new(log, ELECTION_TICK, Box::new(drop)).expect("the log is good"),
    );
    let members = ["a", "a", "a", "b"].into_iter().zip(1..).map(|(region, id)| {
        let (url, region) = (format!("http://{id}"), region.to_owned());
        (id, JobManager { url, region })
    });
    replica.cluster_state.write().members = members.collect();
    member.tick();
    let time = member.node.raft.randomized_election_timeout();
    let near = |id| replica.read(|r| election_timeout(r, ELECTION_TICK, id, 0));
    assert!(time > *near(3).end(), "it campaigns after {time} ticks");
}

#[test]
fn the_debug_log_shows_an_election() {
    let disk = Env::mem_env().expect("memory is there");
    let mut options = Options::default();
    options.set_env(&disk);
    let (url, region) = ("http://1".to_owned(), String::new());
    let first = ClusterState {
        members: [(1, JobManager { url, region })].into(),
        ..ClusterState::default()
    };
    let birth = || Some((1, first_snapshot(&first)));
    let log = Log::open_with(options, Path::new("/record"), birth).expect("the disk is good");
    let messages = capture(tracing::Level::DEBUG, || {
        let log = log.expect("it has a first snapshot");
        let (mut member, replica) = with_replica(
            super::Member::new(log, ELECTION_TICK, Box::new(drop)).expect("the log is good"),
        );
        for _ in 0..MAX_ELECTION_TICK {
            member.tick();
            member.process_ready().expect("the disk is good");
            member.update_leadership();
        }
        assert!(replica.leadership().leads);
    });
    for expected in [
        "starting a new election",
        "became leader at term 2",
        "this JobManager leads member=1 term=2",
    ] {
        let lines = messages.iter().filter(|line| line.contains(expected));
        assert_eq!(lines.count(), 1, "{expected}: {messages:#?}");
    }
}
