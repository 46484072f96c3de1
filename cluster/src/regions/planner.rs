//! Decides which regions are lost or excluded, which one is active, and which jobs move now.

use super::protection::OutputWaits;
use super::{RegionView, Switch, failover_obstacle, lasting_obstacle, slot_obstacle, take_slots};
use crate::registry::{Activation, Command, JobRecord, MoveTarget, RegionChange};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use tidegate_actors::cluster_client::{JobOrder, OrderAction, RegionMove};
use tidegate_actors::journal::JobStatus;

/// The copies that newer checkpoints may overtake, before a planned move holds checkpoints back.
const MAX_LATE_COPIES: u32 = 2;

/// The longest time for which a planned move holds the checkpoints of a job back, and so its output.
const MAX_HOLD_MS: i64 = 30_000;

/// The decisions of one pass.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Plan {
    pub commands: Vec<Command>,
    /// The jobs that start their next run in another region now. Their slots are free there.
    pub moves: Vec<(String, RegionMove)>,
    /// The jobs of lost regions that can't move, with the reason.
    pub waits: BTreeMap<String, String>,
    /// The jobs whose new checkpoints are not recorded, so that a copy can catch up.
    pub held: BTreeSet<String>,
    /// The jobs whose copy has not caught up in that time.
    pub overtaken: BTreeSet<String>,
}

/// The progress of a planned move that only waits for its copy.
#[derive(Debug, Default)]
struct Chase {
    /// Time of the order.
    since: i64,
    /// The checkpoint of the latest copy.
    copy: Option<u64>,
    /// The copies that were made since the order, and are not the newest checkpoint.
    late_copies: u32,
    held_since: Option<i64>,
}

/// Plans moves. It only remembers how late copies are, so a new leader can start with an empty one.
#[derive(Debug, Default)]
pub(crate) struct Planner {
    chases: BTreeMap<String, Chase>,
    output_waits: OutputWaits,
}

impl Planner {
    /// Returns the decisions that follow from this view. If nothing has changed, there are none.
    pub fn plan(&mut self, view: &RegionView<'_>) -> Plan {
        let mut plan = Plan::default();
        if !view.cluster_state.knows_regions() {
            return plan;
        }

        let settings = view.settings;
        let recorded = &view.cluster_state.regions;
        if (&recorded.primary, &recorded.known) != (&settings.primary, &settings.known) {
            plan.commands.push(Command::ConfigureRegions {
                primary: settings.primary.clone(),
                known: settings.known.clone(),
            });
            return plan;
        }

        for region in view.names() {
            view.update_region(region, &mut plan.commands);
        }
        plan.commands.extend(view.change_active());
        self.output_waits.suspend_overdue(view, &mut plan.commands);

        let mut free = view.free_slots();
        // Jobs that don't run get the free slots first.
        let (lost, others): (Vec<_>, Vec<_>) =
            view.placed_jobs().partition(|(_, job)| view.is_lost(&job.placement.region));
        for (id, job) in lost.iter().chain(&others) {
            plan.commands.extend(view.cancel_lost_move(id, job));
        }
        for (id, job) in lost {
            view.fail_over(id, job, &mut free, &mut plan);
        }

        let mut chases = std::mem::take(&mut self.chases);
        for (id, job) in others {
            if let Some(target) = view.reserve_target(job, &mut free) {
                let chase = chases.remove(id).filter(|chase| chase.since == target.since);
                let chase = view.chase(id, job, target, chase, &mut plan);
                self.chases.insert(id.clone(), chase);
            }
        }

        plan
    }
}

impl<'a> RegionView<'a> {
    /// Records that a region has reported, is lost, is excluded, or is back.
    fn update_region(&self, region: &str, commands: &mut Vec<Command>) {
        let state = self.state(region).cloned().unwrap_or_default();
        let mut update = |change, at| {
            commands.push(Command::UpdateRegion { region: region.to_owned(), change, at });
        };

        if self.reports(region) && (!state.has_reported || state.lost.is_some()) {
            update(RegionChange::Reports, self.now);
        }
        if self.is_lost(region) && state.lost.is_none() {
            update(RegionChange::Lost, self.silent_since(region));
        }

        let Some(contact) = self.contact(region) else {
            return;
        };
        let answers = contact.live_members > 0 || self.reports(region);
        let silence = contact.silence.min(contact.member_silence);
        let is_gone = self.contacts.has_all_reports && silence >= self.settings.region_timeout;
        match (state.is_excluded, answers) {
            (true, true) => update(RegionChange::Included, self.now),
            (false, false) if is_gone => update(RegionChange::Excluded, self.now),
            _ => {}
        }
    }

    /// Replaces a lost active region, or returns to the primary one. A region that comes back takes nothing back otherwise,
    /// so a link that comes and goes moves each job once.
    fn change_active(&self) -> Option<Command> {
        if !self.contacts.has_all_reports {
            return None;
        }

        let settings = self.settings;
        let active = self.active();
        if self.is_lost(active) {
            if !settings.auto_failover {
                return None;
            }
            let standby = self.standby_of(active)?;
            return Some(Command::MoveJobs {
                jobs: Vec::new(),
                region: standby.to_owned(),
                activation: Some(Activation::Loss),
                allows_repeats: false,
                at: self.now,
            });
        }

        // A region that a user has chosen stays active.
        let was_forced = self.cluster_state.regions.activation == Some(Activation::Loss);
        let returns = settings.auto_fail_back && was_forced && active != settings.primary;
        if returns { self.switch(Switch::FailBack, &settings.primary).ok() } else { None }
    }

    /// Lets a job stay whose target is lost.
    fn cancel_lost_move(&self, id: &str, job: &JobRecord) -> Option<Command> {
        let target = job.placement.target.as_ref()?;
        self.is_lost(&target.region).then(|| Command::MoveJobs {
            jobs: vec![id.to_owned()],
            region: job.placement.region.clone(),
            activation: None,
            allows_repeats: false,
            at: self.now,
        })
    }

    /// Moves a job out of its lost region, or says why it waits.
    fn fail_over(
        &self,
        id: &str,
        job: &'a JobRecord,
        free: &mut BTreeMap<&str, u32>,
        plan: &mut Plan,
    ) {
        // The region may be back, and not have reported to this leader yet.
        if !self.contacts.has_all_reports {
            plan.waits.extend(job.waits.clone().map(|reason| (id.to_owned(), reason)));
            return;
        }

        let from = &job.placement.region;
        let standby = self.standby_for(job);
        let is_ordered = job.placement.target.is_some();
        let found = self
            .destinations(job, standby)
            .into_iter()
            .find(|to| failover_obstacle(job, Some(to), free).is_none());
        let reason = match found {
            Some(to) if is_ordered || self.settings.auto_failover => {
                take_slots(job, to, free);
                let change = self.describe_move(job, to, self.silent_since(from), true);
                return plan.moves.push((id.to_owned(), change));
            }
            Some(to) => format!(
                "cross-region.auto-failover is off; `tidegate region failover {to}` moves the job"
            ),
            None => failover_obstacle(job, standby, free).unwrap_or_default(),
        };

        let reason = format!("region {from} is lost, and {reason}");
        plan.waits.insert(id.to_owned(), reason);
    }

    /// Returns the regions in which a job may resume after a loss, the best first. A standby that has just come back may have
    /// an older copy than the region that has replaced it.
    fn destinations(&self, job: &'a JobRecord, standby: Option<&'a str>) -> Vec<&'a str> {
        let copies = &job.placement.copies;
        let in_standby = standby.and_then(|standby| copies.get(standby));
        let is_newer = |id: u64| in_standby.is_none_or(|copy| id > copy.id);

        let mut newer: Vec<_> = copies.iter().collect();
        newer.retain(|(region, copy)| is_newer(copy.id) && self.is_live(region));
        newer.sort_by_key(|(_, copy)| Reverse(copy.id));
        newer.into_iter().map(|(region, _)| region.as_str()).chain(standby).collect()
    }

    /// Returns the target of a job that only needs a copy to move, and keeps its slots there from later jobs.
    fn reserve_target(
        &self,
        job: &'a JobRecord,
        free: &mut BTreeMap<&str, u32>,
    ) -> Option<&'a MoveTarget> {
        let target = job.placement.target.as_ref()?;
        let obstacle = lasting_obstacle(job).or_else(|| slot_obstacle(job, &target.region, free));
        if obstacle.is_some() || !self.is_live(&target.region) {
            return None;
        }

        take_slots(job, &target.region, free);
        Some(target)
    }

    /// Moves a job as soon as its target has the newest checkpoint. The job keeps running meanwhile.
    fn chase(
        &self,
        id: &str,
        job: &JobRecord,
        target: &MoveTarget,
        chase: Option<Chase>,
        plan: &mut Plan,
    ) -> Chase {
        let copy = job.placement.copies.get(&target.region).map(|copy| copy.id);
        let since = target.since;
        let mut chase = chase.unwrap_or(Chase { since, copy, ..Chase::default() });
        if std::mem::replace(&mut chase.copy, copy) != copy {
            chase.late_copies += 1;
        }

        if !self.has_fresh_checkpoint(id, job, target, &mut plan.commands) {
            return chase;
        }
        if copy == Some(job.newest_checkpoint()) {
            let change = self.describe_move(job, &target.region, since, false);
            plan.moves.push((id.to_owned(), change));
        }

        // New checkpoints keep overtaking the copies. Hold them back for a limited time, so that a copy can catch up.
        if chase.late_copies >= MAX_LATE_COPIES {
            let held_since = *chase.held_since.get_or_insert(self.now);
            if (self.now - held_since).abs() < MAX_HOLD_MS {
                plan.held.insert(id.to_owned());
            } else {
                plan.overtaken.insert(id.to_owned());
            }
        }
        chase
    }

    /// Orders a checkpoint for a move, so that little work is repeated. Returns `true` once the job has answered.
    fn has_fresh_checkpoint(
        &self,
        id: &str,
        job: &JobRecord,
        target: &MoveTarget,
        commands: &mut Vec<Command>,
    ) -> bool {
        if job.status != JobStatus::Running {
            return true;
        }

        let order = format!("move-{}", target.since);
        if let Some(known) = job.orders.iter().find(|known| known.order.id == order) {
            return known.answer.is_some();
        }

        commands.push(Command::Order {
            job: id.to_owned(),
            order: JobOrder { id: order, action: OrderAction::Checkpoint },
            at: self.now,
        });
        false
    }

    /// Describes the move of a job from its copy in region `to`.
    fn describe_move(
        &self,
        job: &JobRecord,
        to: &str,
        since: i64,
        is_failover: bool,
    ) -> RegionMove {
        let copy = job.placement.copies.get(to);
        let stopped = if is_failover { since } else { self.now };

        let mut change = RegionMove::default();
        change.from.clone_from(&job.placement.region);
        change.to = to.to_owned();
        change.at = self.now;
        change.since = since;
        change.run = job.next_run();
        change.is_failover = is_failover;
        change.checkpoint = copy.map_or(0, |copy| copy.id);
        change.last_checkpoint = job.highest_checkpoint();
        let repeated = copy.map_or(0, |copy| stopped.saturating_sub(copy.created));
        change.repeated_ms = repeated.try_into().unwrap_or(0);
        change.text = move_text(&change, job);
        change
    }
}

/// Returns the event of a move.
fn move_text(change: &RegionMove, job: &JobRecord) -> String {
    let RegionMove { from, to, .. } = change;
    let checkpoint = change.checkpoint;
    if !change.is_failover {
        return format!(
            "the job has moved from {from} to {to}, and resumes from checkpoint {checkpoint}, its newest"
        );
    }
    if checkpoint == 0 {
        return format!("region {from} was lost before the job started; it starts in {to}");
    }

    let seconds = change.repeated_ms as f64 / 1000.0;
    let first = checkpoint + 1;
    let last = job.released_checkpoint();
    let doubled = match last.saturating_sub(checkpoint) {
        0 if job.placement.protection.is_some() => "; no committed output appears twice".to_owned(),
        0 => String::new(),
        1 => format!("; the output of checkpoint {last} may appear twice"),
        _ => format!("; the output of checkpoints {first} to {last} may appear twice"),
    };
    format!(
        "region {from} was lost; the job resumes in {to} from checkpoint {checkpoint}, and repeats {seconds:.1} s of \
         work{doubled}"
    )
}
