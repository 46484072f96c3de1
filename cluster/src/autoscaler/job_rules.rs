//! The rules for the size of one job. `docs/cluster/autoscaling.md` has their table.

use super::sentences::{self, count, rate};
use super::{AutoscalerSettings, Verdict};
use std::time::Duration;
use tidegate_actors::cluster_client::{JobLoad, ScalingAction, ScalingDecision};

/// Checks in a row that must find a job overloaded.
const OVERLOADED_CHECKS: u32 = 3;

/// The seconds of input from which on waiting records are a backlog.
const MIN_BACKLOG_SECONDS: f64 = 1.0;

/// The ratio of arriving to processed records from which on a backlog grows.
const MIN_GROWTH: f64 = 1.02;

/// The share of its slots that a job keeps at least in one scale-down.
const MIN_KEPT_SHARE: f64 = 0.4;

/// The share of the remaining memory that a job may need after a scale-down.
const MAX_MEMORY_SHARE: f64 = 0.6;

/// The share of the expected gain below which a scale-up had no effect. It is also the smallest expected gain, as a share of
/// the rate, that can be told from noise.
const MIN_GAIN_SHARE: f64 = 0.1;

/// The leader's view of a job.
#[derive(Clone, Debug)]
pub(crate) struct JobView {
    pub id: String,
    pub name: String,
    pub region: String,
    pub settings: AutoscalerSettings,
    pub slots: u32,
    /// The load that its master reports.
    pub load: Option<JobLoad>,
    /// The reason why its size can't be decided now, as a sentence.
    pub hindrance: Option<String>,
    /// The cores of the machines on which it runs.
    pub cores: u32,
    /// The share of its slots' memory that it uses, without caches.
    pub memory: f64,
    /// Its recorded decisions, oldest first.
    pub decisions: Vec<ScalingDecision>,
}

/// The results of a job's latest checks.
#[derive(Clone, Debug, Default)]
pub(super) struct JobTrend {
    /// Checks in a row that have found the job overloaded.
    overloaded_checks: u32,
    /// The time since which its load is low, and the largest size that it has wanted since.
    low: Option<(i64, u32)>,
    /// The time of the latest scale-up whose effect has been confirmed.
    confirmed: Option<i64>,
}

/// Returns the parallelism at which the fullest subtask has the target utilization, or less.
pub(super) fn size_for(needed_cores: f64, key_groups: u32, target: f64) -> u32 {
    let groups = f64::from(key_groups.max(1));
    let per_subtask = (target * groups / needed_cores).floor().clamp(1.0, groups);
    ((groups / per_subtask).ceil() as u32).max(1)
}

/// Returns `true` if less than `time` has passed since `at`.
pub(super) fn is_within(now: i64, at: i64, time: Duration) -> bool {
    // Recorded times come from the wall clocks of all leaders. One that was set back must not prolong the wait.
    u128::from(now.abs_diff(at)) < time.as_millis()
}

impl JobView {
    /// Checks the job, which may get `room` more slots.
    pub(super) fn check(&self, now: i64, room: u32, trend: &mut JobTrend) -> Verdict {
        let check = self.load.as_ref().map(|load| Check::new(self, load, now, room));
        let utilization = check.as_ref().map(Check::utilization);
        let verdict = match (self.find_hindrance(now), check) {
            (None, Some(check)) => check.decide(trend),
            (hindrance, _) => {
                trend.overloaded_checks = 0;
                trend.low = None;
                let window = sentences::time(self.settings.window);
                let text = hindrance
                    .unwrap_or_else(|| format!("The load is being measured over {window}."));
                Verdict { text, ..Verdict::default() }
            }
        };
        Verdict { utilization, ..verdict }
    }

    fn find_hindrance(&self, now: i64) -> Option<String> {
        let has = |property: fn(&JobLoad) -> bool| self.load.as_ref().is_some_and(property);
        let changed = self.decisions.iter().rfind(|decision| decision.action.is_change());

        let text = if self.hindrance.is_some() {
            return self.hindrance.clone();
        } else if !self.settings.is_enabled {
            "The autoscaler is off; job.autoscaler.enabled turns it on."
        } else if has(|load| load.is_bounded) {
            "The job keeps its size, because its input has an end."
        } else if has(|load| load.parallelism == 0) {
            "The job keeps its size, because all its operators name their own parallelism."
        } else if has(|load| load.has_failing_checkpoints) {
            "The job keeps its size while its checkpoints fail."
        } else if changed
            .is_some_and(|decision| is_within(now, decision.at, self.settings.stabilization))
        {
            "The job has just been rescaled."
        } else {
            return None;
        };
        Some(text.to_owned())
    }
}

/// One check of a job whose load is known.
struct Check<'a> {
    job: &'a JobView,
    settings: &'a AutoscalerSettings,
    load: &'a JobLoad,
    now: i64,
    room: u32,
    size: u32,
    needed_cores: f64,
    has_backlog: bool,
    /// `true` if the backlog grows.
    falls_behind: bool,
}

impl<'a> Check<'a> {
    fn new(job: &'a JobView, load: &'a JobLoad, now: i64, room: u32) -> Self {
        let size = load.parallelism.max(1);
        // Advice names the size that the job needs.
        let room = if job.settings.is_dry_run { u32::MAX } else { room };

        // Containers on one machine report their quotas as its cores, so the job may use more.
        let cores = f64::from(job.cores.max(1)).max(load.cpu);
        // Busy time is wall time, so it includes the wait for a core.
        let mut needed_cores = load.needed_cores * (cores / load.busy).min(1.0);

        let backlog = load.backlog.unwrap_or(0) as f64;
        let has_backlog = backlog > (MIN_BACKLOG_SECONDS * load.arriving).max(1.0);
        let falls_behind = has_backlog && load.arriving > MIN_GROWTH * load.processed;
        let seems_idle = needed_cores <= job.settings.max_utilization * f64::from(size);
        if falls_behind && seems_idle && load.processed > 0.0 && load.obstacle.is_none() {
            // The cause is unknown, so the job's rate counts as its capacity.
            needed_cores = f64::from(size) * load.arriving / load.processed;
        }

        let settings = &job.settings;
        Check { job, settings, load, now, room, size, needed_cores, has_backlog, falls_behind }
    }

    fn utilization(&self) -> f64 {
        self.needed_cores / f64::from(self.size)
    }

    /// Returns the nearest size within the job's limits.
    fn limited(&self, size: u32) -> u32 {
        let AutoscalerSettings { min_parallelism, max_parallelism, .. } = *self.settings;
        size.max(min_parallelism).min(max_parallelism).min(self.load.key_groups.max(1))
    }

    fn wanted(&self) -> u32 {
        self.limited(size_for(self.needed_cores, self.load.key_groups, self.settings.target()))
    }

    fn describe_load(&self) -> String {
        if self.falls_behind {
            sentences::overload(self.load)
        } else if self.has_backlog {
            sentences::catching_up(self.load, self.utilization())
        } else {
            sentences::usage(self.load, self.utilization())
        }
    }

    fn decide(&self, trend: &mut JobTrend) -> Verdict {
        let futile = self.find_futile_scale_up(trend);
        let is_overloaded = futile.is_some()
            || self.utilization() > self.settings.max_utilization
            || self.falls_behind
            || self.load.obstacle.is_some();
        trend.overloaded_checks =
            if is_overloaded { trend.overloaded_checks.saturating_add(1) } else { 0 };

        let is_low = !is_overloaded
            && !self.has_backlog
            && self.utilization() < self.settings.min_utilization;
        let (since, largest) = trend.low.unwrap_or((self.now, 0));
        trend.low = is_low.then(|| (since, largest.max(self.wanted())));

        let limited = self.limited(self.size);
        if limited != self.size {
            let AutoscalerSettings { min_parallelism: min, max_parallelism: max, .. } =
                self.settings;
            return self.resize(limited, &format!("Its parallelism must be from {min} to {max}."));
        }

        if trend.overloaded_checks >= OVERLOADED_CHECKS {
            return match futile {
                Some((size, reason)) => self.change(ScalingAction::GoBack, size, &reason),
                None => self.scale_up(),
            };
        }
        if let Some((since, largest)) = trend.low
            && !is_within(self.now, since, self.settings.scale_down_delay)
        {
            // The next step down needs another period of low load.
            trend.low = None;
            return self.scale_down(largest);
        }
        Verdict { text: self.describe_load(), ..Verdict::default() }
    }

    /// Returns the size before the latest scale-up and the reason to go back, if that scale-up had no effect.
    fn find_futile_scale_up(&self, trend: &mut JobTrend) -> Option<(u32, String)> {
        let latest = self.job.decisions.iter().rfind(|decision| decision.action.is_change())?;
        let is_open = latest.action == ScalingAction::ScaleUp
            && latest.from < self.size
            && trend.confirmed != Some(latest.at)
            && is_within(self.now, latest.at, self.settings.scale_down_delay);
        if !is_open {
            return None;
        }

        let before = latest.load.as_ref()?.processed;
        let capacity = before * f64::from(self.size) / f64::from(latest.from.max(1));
        // A job that catches up can process more records than arrive.
        let waiting = self.load.backlog.unwrap_or(0) as f64 / self.settings.window.as_secs_f64();
        let expected = capacity.min(self.load.arriving + waiting) - before;
        let gain = self.load.processed - before;
        if !self.has_backlog
            || expected < MIN_GAIN_SHARE * before
            || gain >= MIN_GAIN_SHARE * expected
        {
            trend.confirmed = Some(latest.at);
            return None;
        }

        let reason = format!(
            "More slots had no effect: the job processed {} records per second before, and {} now. {}The next attempt waits for {}.",
            rate(before),
            rate(self.load.processed),
            self.load.obstacle.as_ref().map_or(String::new(), |text| format!("{text} ")),
            sentences::time(self.settings.block_time())
        );
        let size = self.limited(latest.from);
        (size < self.size).then_some((size, reason))
    }

    fn scale_up(&self) -> Verdict {
        if let Some(obstacle) = &self.load.obstacle {
            return self.stay(&format!("{obstacle} More subtasks don't make it faster."));
        }
        if let Some(limit) = &self.load.partition_limit
            && self.wanted() > limit.parallelism
        {
            let reason = format!("{} {}", self.describe_load(), limit.reason);
            return if limit.parallelism > self.size {
                self.resize(limit.parallelism, &reason)
            } else {
                self.stay(&reason)
            };
        }

        match self.wanted() {
            wanted if wanted > self.size => self.resize(wanted, &self.describe_load()),
            _ if self.limited(u32::MAX) > self.size => self.stay(&self.describe_load()),
            _ => self.stay(&format!("{} This is its highest parallelism.", self.describe_load())),
        }
    }

    fn scale_down(&self, largest: u32) -> Verdict {
        let size = f64::from(self.size);
        let gentle = largest.max((MIN_KEPT_SHARE * size).ceil() as u32);
        // A hot key stays on one subtask, which also gets more of the others.
        let fits_busiest = |to: &u32| {
            let more = self.needed_cores / f64::from(*to) - self.utilization();
            self.load.busiest + more <= self.settings.max_utilization
        };
        let fits_memory = |to: &u32| self.job.memory * size / f64::from(*to) <= MAX_MEMORY_SHARE;
        let mut smaller = (gentle..self.size).filter(fits_busiest).peekable();
        if smaller.peek().is_none() {
            return Verdict { text: self.describe_load(), ..Verdict::default() };
        }

        let delay = sentences::time(self.settings.scale_down_delay);
        let low = sentences::percent(self.settings.min_utilization);
        let reason = format!("{} That was below {low} for {delay}.", self.describe_load());
        match smaller.find(fits_memory) {
            Some(to) => self.resize(to, &reason),
            None => self
                .stay(&format!("{reason} Its state would not fit into the memory of fewer slots.")),
        }
    }

    /// Changes the size as far as the cluster has room, unless an earlier decision blocks that.
    fn resize(&self, wanted: u32, reason: &str) -> Verdict {
        let blocks = |decision: &&ScalingDecision| {
            let is_relevant = decision.action == ScalingAction::Fail
                || decision.action == ScalingAction::GoBack && wanted > self.size;
            is_relevant && is_within(self.now, decision.at, self.settings.block_time())
        };
        if let Some(block) = self.job.decisions.iter().rfind(blocks) {
            let cause =
                if block.action == ScalingAction::Fail { "has failed" } else { "had no effect" };
            let time = sentences::time(self.settings.block_time());
            return self.stay(&format!(
                "{reason} The last change {cause}, so the next one waits for {time}."
            ));
        }

        let full = format!("{reason} It needs {wanted}, and the cluster can't get more slots.");
        match wanted.min(self.room.saturating_add(self.job.slots)) {
            to if to < self.size => self.change(ScalingAction::ScaleDown, to, reason),
            to if to == self.size => self.stay(&full),
            to => self.change(ScalingAction::ScaleUp, to, if to < wanted { &full } else { reason }),
        }
    }

    fn change(&self, action: ScalingAction, to: u32, reason: &str) -> Verdict {
        let name = &self.job.name;
        let from = self.size;
        let slots = count(to, "slot");
        if self.settings.is_dry_run {
            let text =
                format!("{name}: would go from {from} to {slots}, but this is a dry run. {reason}");
            return self.conclude(ScalingAction::Advise, to, text);
        }

        // Operators with a fixed parallelism may be wider than the others.
        let needed = if self.job.slots > from { to.max(self.job.slots) } else { to };
        // A handover needs room for both runs. Without it, the job restarts in place and reuses its slots.
        let (pause, extra_slots) = if needed <= self.room {
            ("", needed)
        } else {
            (", with a pause", needed.saturating_sub(self.job.slots))
        };
        let text = format!("{name}: {from} -> {slots}{pause}. {reason}");
        Verdict { extra_slots, ..self.conclude(action, to, text) }
    }

    fn stay(&self, reason: &str) -> Verdict {
        let text = format!("{}: stays at {}. {reason}", self.job.name, count(self.size, "slot"));
        self.conclude(ScalingAction::Stay, self.size, text)
    }

    /// Returns the verdict with a decision. One that changes nothing is not recorded again while it is recent.
    fn conclude(&self, action: ScalingAction, to: u32, text: String) -> Verdict {
        let is_repeated = self.job.decisions.last().is_some_and(|last| {
            let had_obstacle = last.load.as_ref().is_some_and(|load| load.obstacle.is_some());
            let is_same =
                (last.action, last.to, had_obstacle) == (action, to, self.load.obstacle.is_some());
            let time =
                if is_same { self.settings.block_time() } else { self.settings.stabilization };
            !action.is_change() && is_within(self.now, last.at, time)
        });

        let decision = ScalingDecision {
            at: self.now,
            action,
            from: self.size,
            to,
            load: Some(self.load.clone()),
            text: text.clone(),
        };
        Verdict { text, decision: (!is_repeated).then_some(decision), ..Verdict::default() }
    }
}
