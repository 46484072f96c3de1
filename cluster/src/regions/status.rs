//! Describes the regions and their jobs for users, in numbers and in words.

use super::{
    Copies, NO_REGIONS, RegionView, failover_obstacle, lasting_obstacle, slot_obstacle, take_slots,
};
use crate::registry::JobRecord;
use std::collections::{BTreeMap, BTreeSet};
use tidegate_actors::cluster_client::{JobRegionStatus, RegionStatus, RegionsStatus};

/// The leader's knowledge that decisions don't depend on.
pub(crate) struct StatusDetails<'a> {
    pub copies: &'a Copies,
    /// The jobs whose planned move waits in vain for a copy of the newest checkpoint.
    pub overtaken: &'a BTreeSet<String>,
    /// The result of the last check of each region's endpoint.
    pub endpoints: &'a BTreeMap<String, bool>,
    /// The JobManagers whose settings for regions differ from the leader's.
    pub differing_members: &'a [u64],
}

/// Returns the status of a cluster that has no regions.
pub(crate) fn status_without_regions() -> RegionsStatus {
    let mut status = RegionsStatus::default();
    NO_REGIONS.clone_into(&mut status.summary);
    status
}

fn count_jobs(count: usize) -> String {
    match count {
        1 => "1 job".to_owned(),
        count => format!("{count} jobs"),
    }
}

impl<'a> RegionView<'a> {
    /// Returns the status of all regions and jobs.
    pub fn status(&self, details: &StatusDetails<'_>) -> RegionsStatus {
        let mut status = RegionsStatus::default();

        let mut free = self.free_slots();
        let mut needed = BTreeMap::<String, u32>::new();
        for (id, job) in self.jobs() {
            let shown = self.job_status(id, job, &mut free, details);
            if let Some(standby) = shown.standby.clone()
                && job.run > 0
                && lasting_obstacle(job).is_none()
            {
                let needed = needed.entry(standby).or_default();
                *needed = needed.saturating_add(job.spec.slots.max(1));
            }
            status.jobs.push(shown);
        }

        for name in self.names() {
            let mut region = self.region_status(name, &status.jobs);
            let needed = needed.get(name).copied().unwrap_or(0);
            region.missing_slots = needed.saturating_sub(region.free_slots);
            region.is_endpoint_up = details.endpoints.get(name).copied();
            status.healthy_regions += u32::from(region.is_healthy);
            status.total_regions += 1;
            status.regions.push(region);
        }

        status.enabled = true;
        status.primary_region.clone_from(&self.settings.primary);
        status.active_region = self.active().to_owned();
        status.is_failover_active = status.active_region != status.primary_region;
        status.summary = self.summarize(&status);
        status.warnings = self.warnings(details);
        status
    }

    /// Describes a job. If it could move now, it takes its slots from the `free` ones of its standby.
    fn job_status(
        &self,
        id: &str,
        job: &'a JobRecord,
        free: &mut BTreeMap<&str, u32>,
        details: &StatusDetails<'_>,
    ) -> JobRegionStatus {
        let placement = &job.placement;
        let standby = self.standby_for(job);
        let copy = standby.and_then(|standby| placement.copies.get(standby));

        let mut shown = JobRegionStatus::default();
        shown.id = id.to_owned();
        shown.name.clone_from(&job.spec.name);
        shown.region = self.settings.of_job(self.cluster_state, job).to_owned();
        shown.standby = standby.map(str::to_owned);
        shown.target_region = placement.target.as_ref().map(|to| to.region.clone());
        shown.checkpoint = Some(job.newest_checkpoint()).filter(|id| *id > 0);
        shown.copy_checkpoint = copy.map(|copy| copy.id);
        shown.copy_location = copy.map(|copy| copy.location.clone());
        shown.copy_age_ms = copy.map(|copy| (self.now - copy.created).max(0) as u64);
        shown.copy_error = details.copies.failure_of(id).map(str::to_owned);
        shown.is_protected = self.is_protected(job);
        shown.released_checkpoint = placement.protection.map(|protection| protection.released);
        shown.waits.clone_from(&job.waits);
        shown.last_move.clone_from(&placement.last_move);

        shown.obstacle = match &shown.target_region {
            // A planned move makes the copy that it needs.
            Some(target) if !self.is_lost(&shown.region) => lasting_obstacle(job)
                .or_else(|| slot_obstacle(job, target, free))
                .or_else(|| details.overtaken.contains(id).then(|| OVERTAKEN.to_owned())),
            _ => failover_obstacle(job, standby, free),
        };
        if let Some(standby) = standby
            && shown.obstacle.is_none()
            && job.run > 0
        {
            take_slots(job, standby, free);
        }

        shown.text = job_text(&shown);
        shown
    }

    fn region_status(&self, name: &str, jobs: &[JobRegionStatus]) -> RegionStatus {
        let contact = self.contact(name).cloned().unwrap_or_default();
        let state = self.state(name).cloned().unwrap_or_default();
        let members =
            self.cluster_state.members.values().filter(|member| {
                self.settings.of_member(self.cluster_state, &member.region) == name
            });

        let mut shown = RegionStatus::default();
        name.clone_into(&mut shown.name);
        let role = match self.active() {
            active if active == name => "active",
            active if self.standby_of(active) == Some(name) => "standby",
            _ => "other",
        };
        role.clone_into(&mut shown.role);

        let has_taskmanagers = state.has_reported || contact.has_reported;
        shown.is_lost = self.is_lost(name);
        shown.is_excluded = state.is_excluded;
        shown.is_healthy = self.is_live(name) || !has_taskmanagers && contact.live_members > 0;
        shown.silent_ms = match (shown.is_lost, has_taskmanagers) {
            (true, _) => (self.now - self.silent_since(name)).max(0) as u64,
            (false, true) => contact.silence.as_millis() as u64,
            (false, false) => contact.member_silence.as_millis() as u64,
        };

        shown.jobmanagers = members.count() as u32;
        shown.live_jobmanagers = contact.live_members;
        shown.taskmanagers = contact.taskmanagers.len() as u32;
        shown.slots = contact.slots;
        shown.free_slots = contact.free;
        shown.jobs = jobs.iter().filter(|job| job.region == name).count() as u32;
        shown.endpoint = self.settings.endpoint(self.cluster_state, name).map(ToString::to_string);

        let copied = jobs
            .iter()
            .filter(|job| job.copy_checkpoint.is_some() && job.standby.as_deref() == Some(name));
        shown.text = region_text(&shown, has_taskmanagers, copied.count());
        shown
    }

    fn summarize(&self, status: &RegionsStatus) -> String {
        let is_stranded = |job: &&JobRegionStatus| self.is_lost(&job.region);
        let active = self.active();
        let first = status.jobs.iter().find(is_stranded).map(|job| &*job.region);
        if let Some(lost) = first.or(self.is_lost(active).then_some(active)) {
            return match status.jobs.iter().filter(|job| job.region == lost).count() {
                1 => format!("{lost} is lost; 1 job waits"),
                count => format!("{lost} is lost; {count} jobs wait"),
            };
        }

        let movable = status.jobs.iter().filter(|job| job.obstacle.is_none());
        let targets: Vec<&String> = movable.flat_map(|job| &job.target_region).collect();
        match targets[..] {
            [] => {}
            [target] => return format!("1 job moves to {target}"),
            [target, ..] => return format!("{} jobs move to {target}", targets.len()),
        }

        let Some(standby) = status.regions.iter().find(|region| region.role == "standby") else {
            return "no region can take over: no other one has TaskManagers".to_owned();
        };
        let jobs = status.jobs.iter().filter(|job| job.region == active);
        let ready = jobs.clone().filter(|job| job.obstacle.is_none()).count();
        let lack = match standby.missing_slots {
            0 => String::new(),
            1 => "; it lacks 1 slot".to_owned(),
            slots => format!("; it lacks {slots} slots"),
        };
        let name = &standby.name;
        let all = jobs.count();
        format!("{name} can take over {ready} of {all} jobs{lack}")
    }

    fn warnings(&self, details: &StatusDetails<'_>) -> Vec<String> {
        let mut warnings = Vec::new();
        if !self.cluster_state.knows_regions() {
            let text = "nothing is copied or moved until all JobManagers run this version";
            warnings.push(text.to_owned());
        }

        for id in details.differing_members {
            warnings
                .push(format!("JobManager {id} has other cross-region settings than the leader"));
        }

        for (name, contact) in &self.contacts.regions {
            if !contact.taskmanagers.is_empty() && self.names().all(|known| known != name) {
                warnings.push(format!(
                    "the TaskManagers of region '{name}' get no jobs; add it to cross-region.known-regions"
                ));
            }
        }
        warnings
    }
}

/// The obstacle of a planned move whose copy never catches up.
const OVERTAKEN: &str = "its checkpoints complete faster than they are copied; raise its checkpoint interval or \
                         cross-region.replication-rate, and order the move again";

fn job_text(job: &JobRegionStatus) -> String {
    let text = match (&job.waits, &job.obstacle, &job.target_region, job.copy_age_ms) {
        (Some(reason), ..) => format!("waits: {reason}"),
        (_, Some(obstacle), ..) => format!("can't move: {obstacle}"),
        (_, _, Some(target), _) => format!("moves to {target}"),
        _ if job.is_protected == Some(true) => "a loss would repeat no output".to_owned(),
        (.., Some(age)) => format!("a loss would repeat {} s", age / 1000),
        (.., None) => "has not started yet".to_owned(),
    };

    // Each checkpoint waits for a moment, which is only worth a word while no copy can come.
    let is_stuck = job.standby.is_none() || job.copy_error.is_some();
    let protection = match job.is_protected {
        Some(_) if is_stuck && job.checkpoint > job.released_checkpoint => {
            "its output waits for a copy; "
        }
        Some(false) => "unprotected; ",
        _ => "",
    };

    match &job.copy_error {
        Some(error) => format!("{protection}{text}; its last copy failed: {error}"),
        None => format!("{protection}{text}"),
    }
}

fn region_text(region: &RegionStatus, has_taskmanagers: bool, copied: usize) -> String {
    let silence = format!("silent for {} s", region.silent_ms / 1000);
    match region {
        _ if region.is_excluded => format!("excluded: {silence}"),
        _ if region.is_lost => format!("lost: {silence}"),
        _ if !has_taskmanagers && region.jobmanagers == 0 => "has never reported".to_owned(),
        _ if !region.is_healthy => silence,
        _ if !has_taskmanagers => "has only JobManagers".to_owned(),
        _ if region.jobs > 0 => format!("runs {}", count_jobs(region.jobs as usize)),
        _ if copied > 0 => format!("holds copies of {}", count_jobs(copied)),
        _ => "ready".to_owned(),
    }
}
