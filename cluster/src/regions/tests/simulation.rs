//! Regions that vanish and return, while leaders change, copies fail, commands are late or lost, and users move jobs. The
//! record and all decisions are the real ones. A seed determines everything, so a failure can be reproduced.

use super::{Leader, NAMES, SLOTS};
use crate::regions::*;
use crate::registry::Command;
use fastrand::Rng;
use std::collections::{BTreeSet, VecDeque};
use tidegate_actors::cluster_client::{
    CheckpointEntry, CopyEnd, CopyOrder, CopyReport, CopyTask, FetchTask, RegionMove,
};
use tidegate_actors::ledger::Recording;

/// The seeds that `make test` runs. `TIDEGATE_SEED` selects one.
const SEEDS: u64 = 200;

const TICK_MS: i64 = 500;
/// The ticks with faults.
const FAULTY_TICKS: u64 = 200;
/// The ticks without faults after that, in which all jobs must run and have copies again.
const HEALTHY_TICKS: u64 = 90;

/// The silence after which a TaskManager is lost.
const TIMEOUT_MS: i64 = 2000;

/// The job whose output waits for its copies.
const PROTECTED: &str = "protected";

/// The jobs, with the region that they name and the reason why they are bound.
const JOBS: [(&str, Option<&str>, Option<&str>); 4] = [
    (PROTECTED, None, None),
    ("free", None, None),
    ("western", Some("west"), None),
    ("bound", None, Some("sink 'totals' writes files")),
];

/// The TaskManager of a region.
#[derive(Default)]
struct Site {
    /// The ticks until it reports again.
    away: u64,
    /// Time of its last report.
    reported: i64,
    /// Its orders, with the ticks until each one ends, and its progress.
    work: Vec<(CopyOrder, u64, CopyReport)>,
}

/// The master of a run. It doesn't know when it was replaced.
struct Master {
    job: &'static str,
    run: u64,
    region: String,
    /// The location of its checkpoints, without their number.
    prefix: String,
    /// The number of its latest checkpoint.
    last: u64,
    /// `true` while that checkpoint is not recorded and released.
    waits: bool,
}

struct World {
    dice: Rng,
    leader: Leader,
    leads_since: i64,
    sites: BTreeMap<&'static str, Site>,
    masters: Vec<Master>,
    /// The runs whose master was started.
    started: BTreeSet<(&'static str, u64)>,
    /// The locations of all whole checkpoints and copies.
    stored: BTreeSet<String>,
    /// Commands that are not applied yet, in the order of the log.
    proposed: VecDeque<Command>,
    held: BTreeSet<String>,
    /// The highest recorded checkpoint of each job. Unless it is protected, sinks may have committed that output.
    committed: BTreeMap<String, u64>,
    /// The highest checkpoint that a master of the protected job was told to commit, and that no consent has covered.
    visible: u64,
    /// `true` if a user has allowed the next move of the protected job to repeat output.
    has_consent: bool,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut dice = Rng::with_seed(seed);
        let mut leader = Leader::without_reports();
        let settings = &mut leader.settings;
        settings.auto_fail_back = dice.u64(..2) == 0;
        settings.region_timeout = Duration::from_secs(10);
        settings.copy_retention = Duration::from_secs(dice.u64(..8));
        settings.replication_interval = Duration::from_secs(dice.u64(..2) * 4);
        let mut world = World {
            dice,
            leads_since: leader.now,
            leader,
            sites: NAMES.map(|name| (name, Site::default())).into(),
            masters: Vec::new(),
            started: BTreeSet::new(),
            stored: BTreeSet::new(),
            proposed: VecDeque::new(),
            held: BTreeSet::new(),
            committed: BTreeMap::new(),
            visible: 0,
            has_consent: false,
        };
        (0..3).for_each(|_| world.step(false));
        for (job, region, bound) in JOBS {
            world.leader.submit(job, region, bound);
        }
        let standby_timeout_ms = [None, Some(1000), Some(4000)][world.dice.usize(..3)];
        world.leader.protect(PROTECTED, standby_timeout_ms);
        world
    }

    fn is_up(&self, region: &str) -> bool {
        self.sites[region].away == 0
    }

    /// Injects a fault or an order at random.
    fn disturb(&mut self) {
        let region = NAMES[self.dice.u64(..3) as usize];
        match self.dice.u64(..60) {
            0..3 => {
                let site = self.sites.get_mut(region).expect("it exists");
                site.away = 1 + self.dice.u64(..40);
                // Otherwise it is only cut off.
                if self.dice.u64(..2) == 0 {
                    site.work.clear();
                    self.masters.retain(|master| master.region != region);
                }
            }
            3..5 => {
                let switches = [Switch::Failover, Switch::FailoverWithRepeats, Switch::FailBack];
                let switch = switches[self.dice.usize(..3)];
                self.proposed.extend(self.leader.view().switch(switch, region));
            }
            5 => self.replace_leader(),
            _ => {}
        }
    }

    /// A new leader applies what its predecessor has committed, and remembers nothing else.
    fn replace_leader(&mut self) {
        let committed = self.dice.u64(..self.proposed.len() as u64 + 1);
        self.apply_first(committed as usize);
        self.proposed.clear();
        self.held.clear();
        self.leads_since = self.leader.now;
        self.leader.planner = Planner::default();
        let timeout = Duration::from_millis(TIMEOUT_MS as u64);
        self.leader.copies = Copies::new(self.leader.now as u64, timeout);
    }

    fn step(&mut self, is_faulty: bool) {
        self.leader.now += TICK_MS;
        if is_faulty {
            self.disturb();
        }
        self.update_contacts();
        self.run_masters();
        for region in NAMES {
            self.run_taskmanager(region, is_faulty);
        }
        let plan = self.leader.plan();
        self.proposed.extend(plan.commands);
        for (job, change) in plan.moves {
            let silence = self.leader.now - self.sites[&*change.from].reported;
            assert!(!change.is_failover || silence >= 5000, "{change:?}");
            let begin = self.leader.begin(&job, &change.to.clone(), Some(change));
            self.proposed.push_back(begin);
        }
        self.held = plan.held;
        let late = if is_faulty { self.dice.u64(..4) } else { 0 };
        self.apply_first(self.proposed.len().saturating_sub(late as usize));
        self.check_copies();
    }

    fn update_contacts(&mut self) {
        let Leader { contacts, cluster_state, now, .. } = &mut self.leader;
        contacts.has_all_reports = *now - self.leads_since > TIMEOUT_MS;
        for (name, site) in &mut self.sites {
            site.away = site.away.saturating_sub(1);
            if site.away == 0 {
                site.reported = *now;
            }
            let silence =
                Duration::from_millis((*now - site.reported.max(self.leads_since)) as u64);
            let has_reported = site.reported >= self.leads_since;
            let is_live = has_reported && *now - site.reported < TIMEOUT_MS;
            let jobs = cluster_state.jobs.values().filter(|job| job.placement.region == *name);
            let contact = Contact {
                silence,
                has_reported,
                member_silence: silence,
                live_members: u32::from(is_live),
                taskmanagers: is_live.then(|| (*name).to_owned()).into_iter().collect(),
                slots: SLOTS,
                free: u32::from(is_live) * (SLOTS - jobs.count() as u32),
            };
            contacts.regions.insert((*name).to_owned(), contact);
        }
    }

    /// Starts and kills masters as the record says, and lets them take checkpoints.
    fn run_masters(&mut self) {
        let mut masters = std::mem::take(&mut self.masters);
        let jobs = &self.leader.cluster_state.jobs;
        masters.retain(|master| !self.is_up(&master.region) || jobs[master.job].run == master.run);
        for (id, job) in JOBS.iter().filter_map(|(id, ..)| Some((*id, jobs.get(*id)?))) {
            let region = job.placement.region.clone();
            if !self.is_up(&region) {
                continue;
            }
            if !masters.iter().any(|master| (master.job, master.run) == (id, job.run)) {
                // A run whose master has died is replaced.
                if !self.started.insert((id, job.run)) {
                    self.proposed.push_back(self.leader.begin(id, &region, None));
                    continue;
                }
                masters.push(self.start_master(id));
            }
            self.proposed.push_back(self.leader.report(id));
        }
        for master in &mut masters {
            self.take_checkpoint(master);
        }
        self.masters = masters;
    }

    fn start_master(&self, job: &'static str) -> Master {
        let record = &self.leader.cluster_state.jobs[job];
        let region = record.placement.region.clone();
        if let Some(newest) = record.checkpoints.last() {
            let is_here = newest.location.starts_with(&format!("/{region}/"));
            assert!(is_here && self.stored.contains(&newest.location), "{newest:?} in {region}");
        }
        let start = record.newest_checkpoint();
        assert!(job != PROTECTED || start >= self.visible, "it repeats output: {record:#?}");
        let first = self.leader.entry(job, &region, 0).location;
        let prefix = first.trim_end_matches('0').to_owned();
        let last = self.numbers(&prefix).pop().unwrap_or(0);
        Master {
            job,
            run: record.run,
            region,
            prefix,
            last: last.max(record.placement.last_checkpoint),
            // A checkpoint that was stored and never recorded counts from now on.
            waits: last > 0,
        }
    }

    /// Returns the numbers of the stored checkpoints whose location starts like this, the lowest first.
    fn numbers(&self, prefix: &str) -> Vec<u64> {
        let all = self.stored.iter().filter_map(|location| location.strip_prefix(prefix));
        let mut numbers: Vec<u64> = all.filter_map(|number| number.parse().ok()).collect();
        numbers.sort_unstable();
        numbers
    }

    /// Deletes all but the last two checkpoints of a folder, and the `kept` ones.
    fn delete_subsumed(&mut self, prefix: &str, kept: &[u64]) {
        let old = self.numbers(prefix).into_iter().rev().skip(2);
        for id in old.filter(|id| !kept.contains(id)) {
            self.stored.remove(&format!("{prefix}{id}"));
        }
    }

    fn take_checkpoint(&mut self, master: &mut Master) {
        let state = &self.leader.cluster_state;
        let is_released = state.jobs[master.job].newest_checkpoint() >= master.last
            && state.answer_for(master.job, master.run, master.last) == Some(Recording::Recorded);
        if master.waits && is_released && master.job == PROTECTED {
            self.visible = self.visible.max(master.last);
        }
        master.waits &= !is_released;

        if !master.waits && self.dice.u64(..2) == 0 {
            (master.last, master.waits) = (master.last + 1, true);
            self.stored.insert(format!("{}{}", master.prefix, master.last));
            let work = self.sites.values().flat_map(|site| &site.work);
            let read = work.filter_map(|(order, ..)| match &order.task {
                CopyTask::Fetch(task) if task.job == master.job => Some(task.checkpoint),
                _ => None,
            });
            self.delete_subsumed(&master.prefix, &read.collect::<Vec<_>>());
        }
        if master.waits && self.is_up(&master.region) && !self.held.contains(master.job) {
            let checkpoint = CheckpointEntry {
                run: master.run,
                id: master.last,
                location: format!("{}{}", master.prefix, master.last),
                created: 0,
            };
            let job = master.job.to_owned();
            self.proposed.push_back(Command::Complete { job, checkpoint });
        }
    }

    /// Lets a TaskManager work on its orders, which a cut doesn't stop, and report.
    fn run_taskmanager(&mut self, region: &'static str, is_faulty: bool) {
        let mut work = std::mem::take(&mut self.sites.get_mut(region).expect("it exists").work);
        for (order, ticks, report) in &mut work {
            *ticks = ticks.saturating_sub(1);
            if *ticks == 0 && report.end.is_none() {
                let fails = is_faulty && self.dice.u64(..8) == 0;
                let folder = format!("{}/{}/", order.storage, order.folder);
                report.end = Some(match &order.task {
                    _ if fails => CopyEnd::Failed("the disk is full".to_owned()),
                    CopyTask::Fetch(task) => self.fetch(task, &order.folder, &folder),
                    CopyTask::Delete { .. } => {
                        self.stored.retain(|location| !location.starts_with(&folder));
                        CopyEnd::Deleted
                    }
                });
            }
        }
        if self.is_up(region) {
            let reports: Vec<CopyReport> = work.iter().map(|(.., report)| report.clone()).collect();
            let (orders, commands) = self.leader.exchange(region, &reports);
            self.proposed.extend(commands);
            work.retain(|(known, ..)| orders.iter().any(|order| order.key == known.key));
            for order in orders {
                if work.iter().all(|(known, ..)| known.key != order.key) {
                    let key = order.key.clone();
                    let report = CopyReport { key, ..CopyReport::default() };
                    work.push((order, 1 + self.dice.u64(..4), report));
                }
            }
        }
        self.sites.get_mut(region).expect("it exists").work = work;
    }

    fn fetch(&mut self, task: &FetchTask, name: &str, folder: &str) -> CopyEnd {
        let (origin, id) = (&task.jobmanagers[0], task.checkpoint);
        if !self.is_up(origin) || !self.stored.contains(&format!("/{origin}/{name}/chk-{id}")) {
            return CopyEnd::Failed("its master does not answer".to_owned());
        }
        let location = format!("{folder}chk-{id}");
        self.stored.insert(location.clone());
        self.delete_subsumed(&format!("{folder}chk-"), &task.kept);
        CopyEnd::Copied(CheckpointEntry { run: task.run, id, location, created: self.leader.now })
    }

    fn apply_first(&mut self, count: usize) {
        for command in self.proposed.drain(..count).collect::<Vec<_>>() {
            let newest =
                |leader: &Leader, job: &str| leader.cluster_state.jobs[job].newest_checkpoint();
            let before = match &command {
                Command::Complete { job, .. } | Command::Begin { job, .. } => {
                    newest(&self.leader, job)
                }
                _ => 0,
            };
            let is_applied = self.leader.cluster_state.apply(command.clone()).is_ok();
            self.leader.copies.note_answer(&command, is_applied, self.leader.now);
            match command {
                Command::Complete { job, checkpoint } if is_applied && checkpoint.id > before => {
                    let highest = self.committed.insert(job, checkpoint.id).unwrap_or(0);
                    assert!(checkpoint.id > highest, "{checkpoint:?} reuses a number");
                }
                Command::Begin { job, region: Some(change), .. } if is_applied => {
                    self.check_move(&job, &change, before);
                    if job == PROTECTED {
                        self.check_protected_move(&change);
                    }
                }
                Command::MoveJobs { jobs, allows_repeats, .. }
                    if jobs.iter().any(|job| job == PROTECTED) =>
                {
                    self.has_consent = allows_repeats;
                }
                _ => {}
            }
        }
    }

    /// Checks a move of a job whose newest checkpoint was `newest`.
    fn check_move(&self, job: &str, change: &RegionMove, newest: u64) {
        assert_ne!(job, "bound");
        assert!(change.is_failover || change.checkpoint == newest, "{change:?}");
        let committed = self.committed.get(job).copied().unwrap_or(0);
        assert_eq!(change.last_checkpoint, committed, "it names all that may repeat");
    }

    /// Checks that the protected job resumes below its visible output only with consent, and that its sinks know it.
    fn check_protected_move(&mut self, change: &RegionMove) {
        let has_consent = std::mem::take(&mut self.has_consent);
        let job = &self.leader.cluster_state.jobs[PROTECTED];
        if change.checkpoint < self.visible {
            assert!(has_consent && job.can_repeat_output(), "it repeats output: {job:#?}");
            self.visible = change.checkpoint;
        }
        assert!(has_consent || !change.is_failover || !job.can_repeat_output(), "{job:#?}");
    }

    /// Checks that the record names no copy that can't be restored.
    fn check_copies(&self) {
        for job in self.leader.cluster_state.jobs.values() {
            let placement = &job.placement;
            for copy in placement.copies.values().chain(&placement.restore_from) {
                assert!(self.stored.contains(&copy.location), "{copy:?} is gone");
            }
        }
    }

    /// Runs all ticks, and returns the numbers of planned moves and failovers.
    fn run(mut self) -> (u64, u64) {
        (0..FAULTY_TICKS).for_each(|_| self.step(true));
        self.sites.values_mut().for_each(|site| site.away = 0);
        let before = self.committed.clone();
        (0..HEALTHY_TICKS).for_each(|_| self.step(false));
        let view = self.leader.view();
        for (id, job) in &view.cluster_state.jobs {
            let standby = view.standby_for(job).expect("all regions are live");
            let copy = job.placement.copies.get(standby).map(|copy| copy.id);
            assert!(copy > before.get(id).copied(), "{id} has no new copy: {job:#?}");
            assert!(id == "bound" || job.placement.target.is_none(), "{job:#?}");
        }
        assert!(Some(&self.visible) > before.get(PROTECTED), "its output still waits");
        let regions = &view.cluster_state.regions;
        let mut states = regions.states.values();
        assert!(states.all(|region| region.lost.is_none() && !region.is_excluded));
        (regions.planned_moves, regions.failovers)
    }
}

#[test]
fn jobs_resume_from_checkpoints_that_exist_while_regions_vanish_and_return() {
    let chosen = std::env::var("TIDEGATE_SEED").ok();
    let chosen = chosen.and_then(|seed| seed.parse::<u64>().ok());
    let (mut planned_moves, mut failovers) = (0, 0);
    for seed in chosen.map_or(0..SEEDS, |seed| seed..seed + 1) {
        println!("seed {seed}");
        let (planned, forced) = World::new(seed).run();
        planned_moves += planned;
        failovers += forced;
    }
    println!("{planned_moves} planned moves, {failovers} failovers");
    assert!(chosen.is_some() || planned_moves.min(failovers) > SEEDS);
}
