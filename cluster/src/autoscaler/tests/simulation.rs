//! A job whose load changes, on a cluster whose TaskManagers come late, whose leaders change, and whose rescales fail. The
//! decisions are the real ones. A seed determines everything, so a failure can be reproduced.

use super::{CHECK_MS, KEY_GROUPS, RATE, cluster, pool};
use crate::autoscaler::*;
use fastrand::Rng;
use std::collections::VecDeque;
use std::f64::consts::TAU;
use tidegate_actors::cluster_client::{JobLoad, ScalingAction};

const SEEDS: u64 = 200;
const CHECK_SECONDS: f64 = CHECK_MS as f64 / 1000.0;
const CHECKS_PER_MINUTE: u64 = 12;
const WINDOW_CHECKS: usize = 6;

/// The records of one interval, and the cost of each in seconds.
struct Interval {
    arrived: f64,
    processed: f64,
    backlog: f64,
    cost: f64,
}

struct World {
    dice: Rng,
    view: ClusterView,
    trends: Trends,
    now: i64,
    has_faults: bool,
    instances: u32,
    backlog: f64,
    window: VecDeque<Interval>,
    /// The checks for which the job still processes nothing.
    outage: u64,
    /// The rescale in progress: the checks until its end, its size, and its extra slots.
    change: Option<(u64, u32, u32)>,
    /// The job's sizes, from the first one on.
    sizes: Vec<u32>,
}

/// Returns the cores that a job of this size can use: its fullest subtask limits it.
fn capacity(size: u32) -> f64 {
    f64::from(KEY_GROUPS) / f64::from(KEY_GROUPS.div_ceil(size))
}

impl World {
    fn new(seed: u64, size: u32, max_instances: u32) -> Self {
        let mut view = cluster(size);
        view.pool = Some(PoolView { max: max_instances, ..pool(&[]) });
        World {
            dice: Rng::with_seed(seed),
            view,
            trends: Trends::default(),
            now: 0,
            has_faults: false,
            instances: size.div_ceil(2),
            backlog: 0.0,
            window: VecDeque::new(),
            outage: 0,
            change: None,
            sizes: vec![size],
        }
    }

    fn size(&self) -> u32 {
        self.view.jobs[0].slots
    }

    fn is_unlucky(&mut self, one_in: u64) -> bool {
        self.has_faults && self.dice.u64(..one_in) == 0
    }

    /// Runs for some minutes, with a load in cores for each second of that time.
    fn run(&mut self, minutes: u64, cores: impl Fn(f64) -> f64) {
        for check in 0..minutes * CHECKS_PER_MINUTE {
            self.now += CHECK_MS;
            self.process(cores(check as f64 * CHECK_SECONDS));
            self.advance_change();
            if self.is_unlucky(40 * CHECKS_PER_MINUTE) {
                self.outage = 1 + self.dice.u64(..18);
            }
            if self.is_unlucky(40 * CHECKS_PER_MINUTE) {
                // A new leader knows only the record.
                (self.trends, self.change) = (Trends::default(), None);
            }
            self.check();
        }
    }

    fn process(&mut self, cores: f64) {
        let cost = (0.95 + self.dice.u64(..100) as f64 / 1000.0) / RATE;
        let arrived = cores * RATE * CHECK_SECONDS;
        self.backlog += arrived;
        if self.outage > 0 {
            self.outage -= 1;
            return self.window.clear();
        }
        let processed = self.backlog.min(capacity(self.size()) * CHECK_SECONDS / cost);
        self.backlog -= processed;
        self.window.push_back(Interval { arrived, processed, backlog: self.backlog, cost });
        if self.window.len() > WINDOW_CHECKS {
            self.window.pop_front();
        }
    }

    fn advance_change(&mut self) {
        match self.change.take() {
            Some((0, ..)) if self.is_unlucky(10) => {
                let last =
                    self.view.jobs[0].decisions.last().cloned().expect("it has started the change");
                let failure = ScalingDecision { at: self.now, action: ScalingAction::Fail, ..last };
                self.view.jobs[0].decisions.push(failure);
            }
            Some((0, size, _)) => {
                (self.view.jobs[0].slots, self.outage) = (size, self.dice.u64(..3));
                self.window.clear();
                self.sizes.push(size);
            }
            change => self.change = change.map(|(left, size, extra)| (left - 1, size, extra)),
        }
    }

    /// Returns the load as a master measures it.
    fn load(&self) -> Option<JobLoad> {
        let seconds = WINDOW_CHECKS as f64 * CHECK_SECONDS;
        let rate =
            |value: fn(&Interval) -> f64| self.window.iter().map(value).sum::<f64>() / seconds;
        let (arriving, processed) = (rate(|one| one.arrived), rate(|one| one.processed));
        let busy = rate(|one| one.processed * one.cost);
        let backlog = self.window.iter().rev().take(2).map(|one| one.backlog as u64).min();
        (self.window.len() == WINDOW_CHECKS).then(|| JobLoad {
            parallelism: self.size(),
            key_groups: KEY_GROUPS,
            arriving,
            processed,
            backlog,
            busy,
            busiest: busy / capacity(self.size()),
            needed_cores: busy * (arriving + backlog.unwrap_or(0) as f64 / 300.0) / processed,
            ..JobLoad::default()
        })
    }

    fn check(&mut self) {
        let (size, load) = (self.size(), self.load());
        let used = |instance: u32| size.saturating_sub(2 * instance).min(2);
        let max = self.view.pool.as_ref().map_or(0, |pool| pool.max);
        let demand = size + self.change.map_or(0, |change| change.2);
        let used: Vec<u32> = (0..self.instances).map(used).collect();
        self.view.pool = Some(PoolView { max, demand, ..pool(&used) });
        self.view.room = [(String::new(), 2 * max - demand)].into();
        let job = &mut self.view.jobs[0];
        (job.load, job.hindrance) =
            (load, self.change.map(|_| "The job is being rescaled.".to_owned()));
        let mut plan = decide_scaling(self.now, &self.view, &mut self.trends);
        if let Some(change) = plan.pool {
            self.instances = self.instances + change.add - change.drain.len() as u32;
        }
        let Verdict { decision, extra_slots, .. } = plan.verdicts.remove(0);
        if let Some(decision) = decision.as_ref().filter(|decision| decision.action.is_change()) {
            // TaskManagers take up to two minutes to start.
            self.change = Some((self.dice.u64(..2 * CHECKS_PER_MINUTE), decision.to, extra_slots));
        }
        self.view.jobs[0].decisions.extend(decision);
        let needed = size + self.change.map_or(0, |change| change.2);
        assert!(
            (needed.div_ceil(2)..=max).contains(&self.instances),
            "{} instances for {needed} slots",
            self.instances
        );
    }
}

#[test]
fn three_times_the_load_takes_at_most_three_steps() {
    for size in 1..=24 {
        let (mut world, cores) = (World::new(size.into(), size, 200), 0.55 * f64::from(size));
        world.run(5, |_| cores);
        world.run(60, |_| 3.0 * cores);
        let right =
            (1..=KEY_GROUPS).find(|size| capacity(*size) > 3.0 * cores).expect("one is enough");
        let sizes = &world.sizes;
        assert!(sizes.len() <= 4 && world.backlog == 0.0, "{sizes:?}");
        assert!((right..=3 * right).contains(&world.size()), "{sizes:?} for {right}");
    }
}

#[test]
fn a_sine_over_an_hour_takes_at_most_six_changes() {
    for size in 1..=24 {
        let (mut world, low) = (World::new(size.into(), size, 200), 0.5 * f64::from(size));
        for hour in 0..3 {
            // A rescale may pause the job at the end of the hour, which leaves a small backlog.
            let before = world.sizes.len();
            world.run(60, |second| low * (2.0 - (TAU * second / 3600.0).cos()));
            assert!(
                world.sizes.len() - before <= 6 && world.backlog < 20.0 * low * RATE,
                "hour {hour}: {:?}",
                world.sizes
            );
        }
    }
}

#[test]
fn random_loads_delays_and_failures_never_make_the_size_oscillate_or_leave_its_limits() {
    let mut changes = 0;
    for seed in 1..=SEEDS {
        let mut world = World::new(seed, 4, 8 + seed as u32 % 40);
        let (min, max) = (1 + seed as u32 % 4, 6 + seed as u32 % 50);
        let settings = &mut world.view.jobs[0].settings;
        (settings.min_parallelism, settings.max_parallelism, world.has_faults) = (min, max, true);
        for _ in 0..8 {
            let cores =
                0.2 + world.dice.u64(..100).pow(2) as f64 / 10_000.0 * 0.7 * f64::from(max.min(16));
            // The first decision may still be based on the previous load.
            world.run(3, |_| cores);
            let (first, minutes) = (world.sizes.len() - 1, 5 + world.dice.u64(..60));
            world.run(minutes, |_| cores);
            let sizes = &world.sizes[first..];
            assert!(
                sizes.windows(3).all(|three| three[0] != three[2]),
                "seed {seed}, {cores} cores: {sizes:?}"
            );
        }
        assert!(
            world.sizes.iter().all(|size| (min..=max).contains(size)),
            "seed {seed}: {:?}",
            world.sizes
        );
        let decisions = &world.view.jobs[0].decisions;
        let undone = decisions.iter().find(|decision| decision.action == ScalingAction::GoBack);
        assert_eq!(undone, None, "seed {seed}: more slots always help this job");
        changes += world.sizes.len() - 1;
    }
    println!("autoscaler: {SEEDS} seeds, {changes} changes");
    assert!(changes > 4 * SEEDS as usize, "{changes} changes");
}
