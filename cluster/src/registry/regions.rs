//! The regions of a cluster: which one is active, which ones are lost, and the folders that wait for their deletion there.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tidegate_actors::cluster_client::RegionEndpoint;

/// The folders that the cluster state keeps until their deletion. A region that is lost for good never deletes its own.
const MAX_LEFTOVERS: usize = 5000;

/// The regions in the cluster state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Regions {
    /// The region that was active at first.
    pub primary: String,
    /// The regions in the leader's settings, in the order in which they take over; empty if the cluster has none.
    pub known: Vec<String>,
    /// The region of jobs that name none, and of the leader if possible.
    pub active: String,
    /// The reason why it has become active; `None` if it was from the start.
    pub activation: Option<Activation>,
    /// The regions that have reported or were registered, by name.
    pub states: BTreeMap<String, Region>,
    /// The number of planned moves of jobs so far.
    pub planned_moves: u64,
    /// The number of failovers of jobs so far.
    pub failovers: u64,
    /// The folders that no run writes any more, oldest first.
    pub leftovers: Vec<Leftover>,
}

/// A region in the cluster state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Region {
    /// The endpoint that a user or one of its JobManagers has registered.
    pub endpoint: Option<RegionEndpoint>,
    /// `true` once one of its TaskManagers has reported. A region with only JobManagers has nothing to lose.
    pub has_reported: bool,
    /// The time at which it fell silent, while it is lost.
    pub lost: Option<i64>,
    /// The time at which it came back after its latest loss.
    pub returned: Option<i64>,
    /// `true` if its JobManagers must not vote.
    pub is_excluded: bool,
}

/// A change of a region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RegionChange {
    /// Its TaskManagers report, for the first time or again.
    Reports,
    /// Its TaskManagers and masters are silent.
    Lost,
    /// All of its processes have been silent for so long that the others decide without it.
    Excluded,
    /// An excluded region answers again.
    Included,
    /// It has a new endpoint.
    Registered(RegionEndpoint),
}

/// The reasons for which a region becomes the active one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Activation {
    /// A user has ordered it, or the primary region is back.
    Planned,
    /// The active region was lost.
    Loss,
}

/// A job's folder that a region deletes after some time: that of an earlier epoch, or the copies of a job that has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leftover {
    /// The job's id.
    pub job: String,
    /// The region that has the folder.
    pub region: String,
    /// The parent of the folder.
    pub storage: String,
    /// The name of the folder.
    pub folder: String,
    /// `true` if the job has not run in this region, so the folder should only have copies.
    pub only_copies: bool,
    /// The time since which no run writes it.
    pub since: i64,
}

impl Regions {
    pub(super) fn is_unused(&self) -> bool {
        *self == Regions::default()
    }

    /// Returns `true` if the latest leader had regions in its settings.
    pub fn is_enabled(&self) -> bool {
        !self.known.is_empty()
    }

    /// Returns the regions that users have registered beside the `known` ones.
    pub fn registered<'a>(&'a self, known: &'a [String]) -> impl Iterator<Item = &'a String> {
        self.states
            .iter()
            .filter(|(_, region)| region.endpoint.is_some())
            .map(|(name, _)| name)
            .filter(|name| !known.contains(name))
    }

    /// Returns `true` if the leader has recorded the loss of a region, and not yet its return.
    pub fn is_lost(&self, region: &str) -> bool {
        self.is_enabled() && self.states.get(region).is_some_and(|region| region.lost.is_some())
    }

    /// Returns `true` if the JobManagers of a region must not vote.
    pub fn is_excluded(&self, region: &str) -> bool {
        self.is_enabled() && self.states.get(region).is_some_and(|region| region.is_excluded)
    }

    pub(super) fn configure(&mut self, primary: String, known: Vec<String>) {
        self.known = known;
        // A leader without the settings must not undo a failover.
        if !self.is_enabled() {
            return;
        }

        let is_registered = self.registered(&[]).any(|name| *name == self.active);
        if !is_registered && !self.known.contains(&self.active) {
            self.active.clone_from(&primary);
            self.activation = None;
        }
        self.primary = primary;
    }

    pub(super) fn update(&mut self, name: String, change: RegionChange, at: i64) {
        let region = self.states.entry(name).or_default();
        match change {
            RegionChange::Reports => {
                region.has_reported = true;
                if region.lost.take().is_some() {
                    region.returned = Some(at);
                }
            }
            RegionChange::Lost => region.lost = region.lost.or(Some(at)),
            RegionChange::Excluded => region.is_excluded = true,
            RegionChange::Included => region.is_excluded = false,
            RegionChange::Registered(endpoint) => region.endpoint = Some(endpoint),
        }
    }

    pub(super) fn add_leftovers(&mut self, leftovers: Vec<Leftover>) {
        self.leftovers.extend(leftovers);
        let surplus = self.leftovers.len().saturating_sub(MAX_LEFTOVERS);
        self.leftovers.drain(..surplus);
    }

    pub(super) fn forget_folder(&mut self, region: &str, folder: &str) {
        self.leftovers.retain(|leftover| leftover.region != region || leftover.folder != folder);
    }
}
