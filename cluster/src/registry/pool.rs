//! The TaskManagers that the cluster starts and stops itself, and the commands that change their number.

use super::job::EVICTION;
use super::{ClusterState, Refused};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tidegate_actors::journal::JobRestart;

/// The desired TaskManagers that the cluster starts itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskManagerPool {
    /// The number of the latest instance. No name is used twice, so a replaced leader can't delete a later one.
    pub last_instance: u64,
    /// The instances by name.
    pub instances: BTreeMap<String, Instance>,
}

/// A TaskManager that the cluster starts itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Instance {
    /// Time of the decision to start it, in milliseconds since 1970.
    pub created: i64,
    /// Time of the decision to stop it. It gets no new work from then on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub draining: Option<i64>,
}

/// The end of an instance by a decision of its platform.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Eviction {
    /// The reason, in the words of the platform.
    pub message: String,
    /// The attempts that ran there.
    pub attempts: Vec<JobAttempt>,
    /// The time at which it became known, in milliseconds since 1970.
    pub at: i64,
}

/// One attempt of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobAttempt {
    /// The job's id.
    pub job: String,
    /// The run.
    pub run: u64,
    /// The number of the attempt in that run.
    pub attempt: u32,
}

impl TaskManagerPool {
    /// Returns `true` if the pool has never had an instance.
    pub(super) fn is_unused(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the instances that stay.
    pub fn kept(&self) -> impl Iterator<Item = &String> {
        self.instances
            .iter()
            .filter(|(_, instance)| instance.draining.is_none())
            .map(|(name, _)| name)
    }

    /// Returns `true` for an instance that gets no new work, because it is to stop.
    pub fn is_leaving(&self, name: &str) -> bool {
        let instance = self.instances.get(name);
        instance.is_some_and(|instance| instance.draining.is_some()) || self.has_removed(name)
    }

    /// Returns `true` for an instance that this cluster state once had.
    pub fn has_removed(&self, name: &str) -> bool {
        let number = Self::number_of(name);
        !self.instances.contains_key(name)
            && number.is_some_and(|number| number <= self.last_instance)
    }

    /// Returns the name of the instance with this number.
    pub fn name_of(number: u64) -> String {
        format!("{PREFIX}{number}")
    }

    /// Returns the number in the name of an instance.
    pub fn number_of(name: &str) -> Option<u64> {
        name.strip_prefix(PREFIX)?.parse().ok()
    }
}

/// The names of instances are this and a number.
const PREFIX: &str = "tm-";

impl ClusterState {
    /// Returns `true` if a job waits, as it does without enough slots.
    pub fn lacks_slots(&self) -> bool {
        self.jobs.values().any(|job| job.end.is_none() && job.waits.is_some())
    }

    /// Adds instances, and drains others. `last_instance` is the latest one that the proposer knew.
    pub(super) fn resize_pool(
        &mut self,
        last_instance: u64,
        add: u32,
        drain: &[String],
        at: i64,
    ) -> Result<(), Refused> {
        let pool = &mut self.pool;
        // The proposer repeats the command if it gets no answer, and must not add instances twice. Nor may it replace
        // an instance that a user has just removed.
        if pool.last_instance != last_instance || drain.iter().any(|name| pool.is_leaving(name)) {
            return Err(Refused::Resized);
        }

        for _ in 0..add {
            pool.last_instance += 1;
            let instance = Instance { created: at, draining: None };
            let name = TaskManagerPool::name_of(pool.last_instance);
            pool.instances.insert(name, instance);
        }

        for name in drain {
            if let Some(instance) = pool.instances.get_mut(name) {
                instance.draining.get_or_insert(at);
            }
        }
        Ok(())
    }

    pub(super) fn remove_instance(&mut self, name: &str, eviction: Option<Eviction>) {
        self.pool.instances.remove(name);
        let Some(Eviction { message, attempts, at }) = eviction else {
            return;
        };

        for JobAttempt { job, run, attempt } in attempts {
            if let Some(job) = self.jobs.get_mut(&job) {
                let reason = format!("{EVICTION} {name}: {message}");
                job.add_restart(JobRestart { run, attempt, at, reason, operator: None });
            }
        }
    }
}
