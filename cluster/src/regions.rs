//! Decides what happens between the regions of a cluster. All decisions are pure: they follow from the settings, the
//! cluster state, and the silence of each region.
//!
//! A job runs in one region. Its *standby* pulls copies of its checkpoints, and takes it over: by a planned move from its
//! newest checkpoint, or by a failover from the newest copy.
//!
//! | module | decides |
//! |---|---|
//! | `planner` | which regions are lost or excluded, and which jobs move now |
//! | `protection` | when output stops waiting for its copy |
//! | `switch` | if an order to change the active region is accepted |
//! | `copies` | which TaskManager copies or deletes what |
//! | `status` | what users see |

mod copies;
mod planner;
mod protection;
mod status;
mod switch;
#[cfg(test)]
pub(crate) mod tests;

pub(crate) use copies::{Copier, Copies};
pub(crate) use planner::{Plan, Planner};
pub(crate) use protection::suspend_without_regions;
pub(crate) use status::{StatusDetails, status_without_regions};
pub(crate) use switch::Switch;

use crate::registry::{ClusterState, JobRecord, Region};
use std::collections::BTreeMap;
use std::time::Duration;
use tidegate_actors::cluster_client::RegionEndpoint;
use tidegate_engine::checkpoint::Checksum;

/// The reason why a cluster rejects everything about regions.
pub(crate) const NO_REGIONS: &str =
    "this cluster has no regions; set cross-region.enabled and cross-region.known-regions";

/// The settings of a cluster with regions. Those of the leader count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegionSettings {
    /// The region that is active at first.
    pub primary: String,
    /// The regions in the order in which they take over, including the primary one.
    pub known: Vec<String>,
    /// `true` if the jobs of a lost region move without an order.
    pub auto_failover: bool,
    /// `true` if jobs return to the primary region without an order.
    pub auto_fail_back: bool,
    /// The silence after which a region is lost.
    pub failover_delay: Duration,
    /// The silence after which a region is excluded, and the time for which it must answer before a fail-back.
    pub region_timeout: Duration,
    /// The time between two copies of a job's checkpoints.
    pub replication_interval: Duration,
    /// The bytes per second that are copied into each region at most.
    pub replication_rate: Option<u64>,
    /// The time after which folders of earlier epochs and copies of ended jobs are deleted.
    pub copy_retention: Duration,
    /// The time between two checks of the endpoints.
    pub health_check_interval: Duration,
    /// The endpoints by region. One that is registered in the cluster state overrides them.
    pub endpoints: BTreeMap<String, RegionEndpoint>,
    /// The paths at which endpoints are checked, by region.
    pub health_check_paths: BTreeMap<String, String>,
}

impl RegionSettings {
    /// Returns a text that differs between JobManagers with different settings. Each may know other endpoints.
    pub(crate) fn hash(&self) -> String {
        let compared = (
            (&self.primary, &self.known),
            (self.auto_failover, self.auto_fail_back),
            (self.failover_delay, self.region_timeout, self.copy_retention),
            (self.replication_interval, self.replication_rate),
        );
        Checksum::of(&serde_json::to_vec(&compared).unwrap_or_default()).to_string()
    }

    /// Returns the active region. Until the cluster state has regions, it is the primary one.
    pub(crate) fn active<'a>(&'a self, cluster_state: &'a ClusterState) -> &'a str {
        match cluster_state.regions.active.as_str() {
            "" => &self.primary,
            active => active,
        }
    }

    /// Returns all regions, in the order in which they take over.
    pub(crate) fn names<'a>(
        &'a self,
        cluster_state: &'a ClusterState,
    ) -> impl Iterator<Item = &'a str> {
        let registered = cluster_state.regions.registered(&self.known);
        self.known.iter().chain(registered).map(String::as_str)
    }

    /// Returns the region of a TaskManager that has reported this one. Its machine stays where it is after a failover, so
    /// one without a region belongs to the primary one.
    pub(crate) fn of_taskmanager<'a>(&'a self, reported: &'a str) -> &'a str {
        match reported {
            "" => &self.primary,
            region => region,
        }
    }

    /// Returns the region of a JobManager that has joined with this one.
    pub(crate) fn of_member<'a>(
        &'a self,
        cluster_state: &'a ClusterState,
        joined: &'a str,
    ) -> &'a str {
        match joined {
            "" => self.active(cluster_state),
            region => region,
        }
    }

    /// Returns the region in which a job runs, or would start now.
    pub(crate) fn of_job<'a>(
        &'a self,
        cluster_state: &'a ClusterState,
        job: &'a JobRecord,
    ) -> &'a str {
        if job.run > 0 && !job.placement.region.is_empty() {
            return &job.placement.region;
        }
        job.spec.region().unwrap_or_else(|| self.active(cluster_state))
    }

    /// Returns the endpoint of a region.
    pub(crate) fn endpoint<'a>(
        &'a self,
        cluster_state: &'a ClusterState,
        region: &str,
    ) -> Option<&'a RegionEndpoint> {
        let state = cluster_state.regions.states.get(region);
        let registered = state.and_then(|state| state.endpoint.as_ref());
        registered.or_else(|| self.endpoints.get(region))
    }
}

/// The leader's contact with one region.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Contact {
    /// The time without a report of its TaskManagers and masters.
    pub silence: Duration,
    /// `true` if one of them has reported to this leader.
    pub has_reported: bool,
    /// The time without a message of its JobManagers.
    pub member_silence: Duration,
    /// The number of its JobManagers that answer.
    pub live_members: u32,
    /// The ids of its TaskManagers that take work, sorted.
    pub taskmanagers: Vec<String>,
    /// The slots of these TaskManagers.
    pub slots: u32,
    /// The slots that none of its jobs needs.
    pub free: u32,
}

/// The leader's contact with all regions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Contacts {
    pub regions: BTreeMap<String, Contact>,
    /// `true` once all live processes have had the time to report to this leader.
    pub has_all_reports: bool,
}

/// Everything on which decisions about regions are based.
#[derive(Clone, Copy)]
pub(crate) struct RegionView<'a> {
    pub settings: &'a RegionSettings,
    pub cluster_state: &'a ClusterState,
    pub contacts: &'a Contacts,
    pub now: i64,
}

impl<'a> RegionView<'a> {
    fn active(&self) -> &'a str {
        self.settings.active(self.cluster_state)
    }

    fn names(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        self.settings.names(self.cluster_state)
    }

    fn contact(&self, region: &str) -> Option<&'a Contact> {
        self.contacts.regions.get(region)
    }

    fn state(&self, region: &str) -> Option<&'a Region> {
        self.cluster_state.regions.states.get(region)
    }

    fn free_slots(&self) -> BTreeMap<&'a str, u32> {
        self.contacts.regions.iter().map(|(name, contact)| (&**name, contact.free)).collect()
    }

    /// Returns the jobs that have not ended, those that were submitted first at the start.
    fn jobs(&self) -> Vec<(&'a String, &'a JobRecord)> {
        let mut jobs: Vec<_> = self.cluster_state.open_jobs().collect();
        jobs.sort_by_key(|(_, job)| job.submitted);
        jobs
    }

    /// Returns the jobs that have had a run in a region.
    fn placed_jobs(&self) -> impl Iterator<Item = (&'a String, &'a JobRecord)> + use<'a> {
        self.jobs().into_iter().filter(|(_, job)| job.run > 0 && !job.placement.region.is_empty())
    }

    /// Returns `true` if a TaskManager or master of a region has reported within the failover delay.
    fn reports(&self, region: &str) -> bool {
        self.contact(region).is_some_and(|contact| {
            contact.has_reported && contact.silence < self.settings.failover_delay
        })
    }

    /// Returns `true` if a region has had TaskManagers, and neither they nor its masters report.
    fn is_lost(&self, region: &str) -> bool {
        let Some(state) = self.state(region).filter(|state| state.has_reported) else {
            return false;
        };

        let is_silent = self.contacts.has_all_reports
            && self
                .contact(region)
                .is_some_and(|contact| contact.silence >= self.settings.failover_delay);
        // A recorded loss holds until the region reports, also under a new leader.
        is_silent || state.lost.is_some() && !self.reports(region)
    }

    /// Returns the time at which a lost region fell silent.
    fn silent_since(&self, region: &str) -> i64 {
        let silence = self.contact(region).map_or(0, |contact| millis(contact.silence));
        let recorded = self.state(region).and_then(|state| state.lost);
        recorded.unwrap_or(self.now - silence)
    }

    /// Returns `true` if a region can run jobs now.
    fn is_live(&self, region: &str) -> bool {
        self.reports(region)
            && self.contact(region).is_some_and(|contact| !contact.taskmanagers.is_empty())
    }

    /// Returns the region that takes over from this one: the active one, or else the first one that is live.
    fn standby_of(&self, region: &str) -> Option<&'a str> {
        std::iter::once(self.active())
            .chain(self.names())
            .find(|other| *other != region && self.is_live(other))
    }

    /// Returns the region that gets the copies of a job.
    fn standby_for(&self, job: &'a JobRecord) -> Option<&'a str> {
        let target = job.placement.target.as_ref().map(|to| to.region.as_str());
        let region = self.settings.of_job(self.cluster_state, job);
        target.filter(|target| self.is_live(target)).or_else(|| self.standby_of(region))
    }

    /// Returns the programs of the jobs that a region would take over.
    pub fn standby_programs(&self, region: &str) -> Vec<String> {
        let mut programs: Vec<String> = self
            .placed_jobs()
            .filter(|(_, job)| self.standby_for(job) == Some(region))
            .map(|(_, job)| job.spec.artifact.clone())
            .collect();
        programs.sort_unstable();
        programs.dedup();
        programs
    }
}

fn millis(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}

/// Returns the reason why a job can't run in any other region.
fn lasting_obstacle(job: &JobRecord) -> Option<String> {
    let placement = &job.placement;
    if let Some(bound) = placement.traits.as_ref().and_then(|traits| traits.bound.as_ref()) {
        return Some(format!("its {bound} of {}", placement.region));
    }
    if job.has_never_started() {
        return None;
    }
    if !job.spec.checkpoints {
        return Some("it takes no checkpoints".to_owned());
    }
    // Only its last output is missing, and an older checkpoint doesn't have that.
    if job.has_stopped() {
        return Some("a savepoint has stopped it".to_owned());
    }

    let is_old = placement.traits.is_some() && placement.storage().is_none();
    let name = &job.spec.name;
    is_old.then(|| format!("its program is too old for copies; build job {name} anew"))
}

/// Returns the reason why a job doesn't fit into the free slots of a region.
fn slot_obstacle(job: &JobRecord, region: &str, free: &BTreeMap<&str, u32>) -> Option<String> {
    let needed = job.spec.slots.max(1);
    let free = free.get(region).copied().unwrap_or(0);
    (free < needed).then(|| format!("it needs {needed} slots, and {free} are free in {region}"))
}

/// Returns the reason why a job could not resume in a region if it lost its own now.
fn failover_obstacle(
    job: &JobRecord,
    region: Option<&str>,
    free: &BTreeMap<&str, u32>,
) -> Option<String> {
    lasting_obstacle(job).or_else(|| {
        let Some(region) = region else {
            return Some("no other region has TaskManagers".to_owned());
        };
        match job.placement.copies.get(region) {
            None if !job.has_never_started() => {
                Some(format!("{region} has no copy of its checkpoints"))
            }
            Some(copy) if !job.can_fail_over_from(copy.id) => Some(format!(
                "its output is ahead of the copy in {region}; `tidegate region failover {region} --allow-repeats` \
                 accepts that some appears twice"
            )),
            _ => slot_obstacle(job, region, free),
        }
    })
}

/// Removes the slots of a job from the free ones of a region.
fn take_slots(job: &JobRecord, region: &str, free: &mut BTreeMap<&str, u32>) {
    if let Some(free) = free.get_mut(region) {
        *free = free.saturating_sub(job.spec.slots.max(1));
    }
}
