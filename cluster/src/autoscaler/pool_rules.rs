//! The rules for the number of TaskManagers that the cluster starts itself.

use super::AutoscalerSettings;
use super::job_rules::is_within;
use super::sentences::{self, count};
use std::collections::BTreeMap;
use tidegate_actors::cluster_client::{ScalingAction, ScalingDecision};

/// The leader's view of the TaskManagers that it may start and stop.
#[derive(Clone, Debug)]
pub(crate) struct PoolView {
    /// The region in which they run; empty on a cluster without regions.
    pub region: String,
    pub settings: AutoscalerSettings,
    pub min: u32,
    pub max: u32,
    /// The slots of each.
    pub slots: u32,
    /// The slots of the region's jobs, waiting ones and next runs included.
    pub demand: u32,
    /// The slots of the region's other TaskManagers.
    pub other_slots: u32,
    /// The instances that stay, the latest first.
    pub instances: Vec<InstanceView>,
    pub last_decision: Option<ScalingDecision>,
}

/// The use of a TaskManager. Shares are from 0 to 1.
#[derive(Clone, Debug, Default)]
pub(crate) struct InstanceView {
    pub name: String,
    pub used_slots: u32,
    /// `true` if all its jobs can resume elsewhere.
    pub is_movable: bool,
    pub cpu: f64,
    /// The highest share of memory, of the memory for state, and of that for the network.
    pub memory: f64,
}

/// A decision about TaskManagers. In a dry run, it adds and drains none.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct PoolChange {
    pub add: u32,
    pub drain: Vec<String>,
    pub decision: ScalingDecision,
}

/// The results of the latest checks of the TaskManagers.
#[derive(Clone, Debug, Default)]
pub(super) struct PoolTrend {
    /// Their number at the latest check.
    present: u32,
    /// The time since which one of them is short of memory.
    full_since: Option<i64>,
    /// The time since which there are too many, and the highest number that was needed since.
    surplus: Option<(i64, u32)>,
    /// The time since which each one is hardly used.
    calm_since: BTreeMap<String, i64>,
}

impl PoolView {
    /// Checks the number of TaskManagers. Jobs are about to need `extra_slots` beside the demand.
    pub(super) fn check(
        &self,
        now: i64,
        extra_slots: u32,
        trend: &mut PoolTrend,
    ) -> Option<PoolChange> {
        let settings = &self.settings;
        let present = self.instances.len() as u32;
        let demand = self.demand.saturating_add(extra_slots);
        let by_slots = demand.saturating_sub(self.other_slots).div_ceil(self.slots.max(1));
        let full = self.observe(now, trend);
        // If an instance is short of memory, an idle one gives the next run of a job room.
        let busy = self.instances.iter().filter(|instance| instance.used_slots > 0).count() as u32;
        let by_memory = if full.is_some() { busy + 1 } else { 0 };
        let needed = by_slots.max(by_memory).max(self.min).min(self.max);

        if std::mem::replace(&mut trend.present, present) != present || needed >= present {
            trend.surplus = None;
        }

        let jobs = format!("The jobs need {}", count(demand, "slot"));
        if needed > present {
            let reason = match full {
                Some(instance) if by_memory > by_slots => {
                    format!(
                        "{} uses {} of its memory.",
                        instance.name,
                        sentences::percent(instance.memory)
                    )
                }
                _ if by_slots > present => format!("{jobs}, handovers included."),
                // The orchestrator itself keeps the minimum.
                _ => return None,
            };
            return self.conclude(now, needed - present, Vec::new(), &reason);
        }

        let (since, largest) = trend.surplus.unwrap_or((now, 0));
        let largest = largest.max(needed);
        trend.surplus = (needed < present).then_some((since, largest));
        if needed == present || is_within(now, since, settings.scale_down_delay) {
            return None;
        }

        trend.surplus = None;
        let (drain, pause) = self.choose(now, present - largest, trend);
        if drain.is_empty() {
            return None;
        }

        let delay = sentences::time(settings.scale_down_delay);
        let reason = format!(
            "{jobs}, and have needed no more than {} for {delay}.{pause}",
            count(largest, "TaskManager")
        );
        self.conclude(now, 0, drain, &reason)
    }

    /// Updates the trend. Returns an instance that has been short of memory for a whole window.
    fn observe(&self, now: i64, trend: &mut PoolTrend) -> Option<&InstanceView> {
        let earlier = std::mem::take(&mut trend.calm_since);
        for instance in &self.instances {
            if instance.cpu.max(instance.memory) < self.settings.min_utilization {
                let since = earlier.get(&instance.name).copied().unwrap_or(now);
                trend.calm_since.insert(instance.name.clone(), since);
            }
        }

        let full =
            self.instances.iter().find(|instance| instance.memory > self.settings.max_utilization);
        trend.full_since = full.map(|_| trend.full_since.unwrap_or(now));
        if is_within(now, trend.full_since?, self.settings.window) { None } else { full }
    }

    /// Chooses up to `surplus` instances without work, or else one that is hardly used. Returns a sentence about its jobs, too.
    fn choose(&self, now: i64, surplus: u32, trend: &PoolTrend) -> (Vec<String>, &'static str) {
        let name = |instance: &InstanceView| instance.name.clone();
        let idle: Vec<String> = self
            .instances
            .iter()
            .filter(|instance| instance.used_slots == 0)
            .take(surplus as usize)
            .map(name)
            .collect();
        if !idle.is_empty() {
            return (idle, "");
        }

        let is_calm = |instance: &&InstanceView| {
            let since = trend.calm_since.get(&instance.name);
            instance.is_movable
                && since
                    .is_some_and(|since| !is_within(now, *since, self.settings.scale_down_delay))
        };
        let calm = self.instances.iter().filter(is_calm).min_by_key(|instance| instance.used_slots);
        (calm.map(name).into_iter().collect(), " Its jobs move, with a pause.")
    }

    fn conclude(&self, now: i64, add: u32, drain: Vec<String>, reason: &str) -> Option<PoolChange> {
        let from = self.instances.len() as u32;
        let to = from + add - drain.len() as u32;
        let decision =
            |action, text| ScalingDecision { at: now, action, from, to, load: None, text };
        if !self.settings.is_dry_run {
            let action = if add > 0 { ScalingAction::ScaleUp } else { ScalingAction::ScaleDown };
            let decision = decision(action, format!("TaskManagers: {from} -> {to}. {reason}"));
            return Some(PoolChange { add, drain, decision });
        }

        let text =
            format!("TaskManagers: would go from {from} to {to}, but this is a dry run. {reason}");
        let decision = decision(ScalingAction::Advise, text);
        let is_known = self
            .last_decision
            .as_ref()
            .is_some_and(|last| (last.action, last.from, last.to) == (decision.action, from, to));
        (!is_known).then_some(PoolChange { add: 0, drain: Vec::new(), decision })
    }
}
