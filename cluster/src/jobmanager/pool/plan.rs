//! Compares the desired TaskManagers with those that exist. It has no clock and sends no request.

use crate::orchestrator::{InstancePhase, InstanceStatus};
use crate::registry::{Instance, TaskManagerPool};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The number of TaskManagers in a row that may fail soon after their start. The next one waits for [`START_WINDOW_MS`].
pub(super) const MAX_ATTEMPTS: u32 = 3;

/// The time in which a TaskManager must start. A failure within it counts as a failed attempt.
pub(super) const START_WINDOW_MS: i64 = 5 * 60 * 1000;

/// The next change towards the desired TaskManagers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Create(String),
    /// Drains an instance, and adds another one with a new name.
    Replace {
        name: String,
        reason: String,
    },
    /// Adds instances, up to the minimum.
    Add(u32),
    /// Drains the instances above the maximum.
    Drain(Vec<String>),
    /// Removes an instance that has ended from the cluster state.
    Dismiss(String),
    /// Deletes an instance that the cluster state doesn't have any more.
    Delete(String),
}

/// The leader's knowledge of the TaskManagers. All sets and maps have the names of instances.
#[derive(Clone, Debug, Default)]
pub(super) struct View {
    pub pool: TaskManagerPool,
    pub min: usize,
    pub max: usize,
    pub actual: BTreeMap<String, InstanceStatus>,
    /// The used slots of the instances that report.
    pub reporting: BTreeMap<String, u32>,
    /// Instances that have received SIGTERM.
    pub stopping: BTreeSet<String>,
    /// Instances that have stopped reporting.
    pub lost: BTreeSet<String>,
    /// Instances that run according to their platform, and have not reported for a long time.
    pub abandoned: BTreeSet<String>,
    /// `true` if a job waits for slots.
    pub lacks_slots: bool,
    /// The failed attempts before each instance.
    pub failures: BTreeMap<String, u32>,
    /// The hash of the template, if all JobManagers have the same.
    pub template_hash: Option<String>,
    pub now: i64,
}

impl View {
    /// Returns the steps that bring desired and actual state together. If nothing differs, there are none.
    pub fn next_steps(&self) -> Vec<Step> {
        // Instances with numbers that this cluster state doesn't know stay: a later leader has started them.
        let removed = self
            .actual
            .keys()
            .filter(|name| self.pool.has_removed(name) && !self.actual[*name].is_deleted);
        let mut steps: Vec<Step> = removed.cloned().map(Step::Delete).collect();

        let kept = self.pool.kept().count();
        if kept > self.max {
            steps.push(Step::Drain(least_used(&self.pool, &self.reporting, kept - self.max)));
            return steps;
        }

        let mut room = self.max.saturating_sub(self.count_live());
        for (name, instance) in &self.pool.instances {
            match self.step_for(name, instance) {
                Some(Step::Create(_)) if room == 0 => {}
                Some(step @ Step::Create(_)) => {
                    room -= 1;
                    steps.push(step);
                }
                step => steps.extend(step),
            }
        }

        if kept < self.min {
            steps.push(Step::Add((self.min - kept) as u32));
        }
        if steps.is_empty() { self.replace_outdated() } else { steps }
    }

    fn count_live(&self) -> usize {
        let is_live = |status: &&InstanceStatus| {
            matches!(status.phase, InstancePhase::Pending | InstancePhase::Running)
                && !self.lost.contains(&status.name)
                && !status.is_deleted
        };
        self.actual.values().filter(is_live).count()
    }

    fn step_for(&self, name: &String, instance: &Instance) -> Option<Step> {
        let status = self.actual.get(name);
        let phase = status.map_or(InstancePhase::Incomplete, |status| status.phase);
        let is_abandoned = self.abandoned.contains(name);
        // A TaskManager may report and get work before its platform knows that it runs.
        let runs = phase == InstancePhase::Running
            || phase == InstancePhase::Pending && self.reporting.contains_key(name);
        if instance.draining.is_some() {
            return (!runs || is_abandoned).then(|| Step::Dismiss(name.clone()));
        }

        let message = status.map_or("", |status| &status.message);
        let reason = match phase {
            InstancePhase::Incomplete => return Some(Step::Create(name.clone())),
            _ if self.must_back_off(name) => return None,
            InstancePhase::Failed => format!("it has failed: {message}"),
            InstancePhase::Stopped => "it was stopped".to_owned(),
            // The platform says only after the exit whether this is one more eviction.
            _ if self.stopping.contains(name) && self.is_last_attempt(name) => return None,
            _ if self.stopping.contains(name) => "it has received SIGTERM".to_owned(),
            // A short silence is no reason to move jobs that still run.
            _ if is_abandoned || self.lacks_slots && self.lost.contains(name) => {
                "it does not report".to_owned()
            }
            _ if !runs && !self.is_young(name) => {
                format!("it has not started within 5 min: {message}")
            }
            _ => return None,
        };
        Some(Step::Replace { name: name.clone(), reason })
    }

    fn is_young(&self, name: &str) -> bool {
        self.pool
            .instances
            .get(name)
            .is_some_and(|instance| self.now - instance.created < START_WINDOW_MS)
    }

    fn is_last_attempt(&self, name: &str) -> bool {
        self.is_young(name)
            && self.failures.get(name).is_some_and(|before| before + 1 >= MAX_ATTEMPTS)
    }

    /// Returns the number of failed attempts in a row that ends with this instance.
    pub fn failed_attempts(&self, name: &str) -> u32 {
        let has_failed =
            self.actual.get(name).is_some_and(|status| status.phase == InstancePhase::Failed);
        if (has_failed || self.abandoned.contains(name)) && self.is_young(name) {
            self.failures.get(name).unwrap_or(&0) + 1
        } else {
            0
        }
    }

    /// Returns `true` if a failed instance stays for now. Users can inspect it meanwhile.
    pub fn must_back_off(&self, name: &str) -> bool {
        self.failed_attempts(name) >= MAX_ATTEMPTS
    }

    /// Returns `true` for an instance with another template than that of all JobManagers.
    pub fn is_outdated(&self, name: &str) -> bool {
        let hashes = self.actual.get(name).zip(self.template_hash.as_ref());
        hashes.is_some_and(|(status, current)| status.template_hash != *current)
    }

    /// Replaces one outdated instance, which shows that the new template works. The others follow together, so that a job
    /// doesn't restart once for each.
    fn replace_outdated(&self) -> Vec<Step> {
        let (outdated, current): (Vec<_>, Vec<_>) =
            least_used(&self.pool, &self.reporting, usize::MAX)
                .into_iter()
                .partition(|name| self.is_outdated(name));
        if !current.iter().all(|name| self.reporting.contains_key(name)) {
            return Vec::new();
        }

        // A busy instance stays until its replacement runs, so both count towards the maximum.
        let is_idle = |name: &&String| self.reporting.get(*name).is_none_or(|used| *used == 0);
        let room = self.max.saturating_sub(self.pool.instances.len())
            + outdated.iter().filter(is_idle).count();
        let count = if current.is_empty() { room.min(1) } else { room };

        outdated
            .into_iter()
            .take(count)
            .map(|name| Step::Replace {
                name,
                reason: "its image or settings are outdated".to_owned(),
            })
            .collect()
    }
}

/// Chooses instances to stop: those that don't report, then those with the fewest used slots, and the latest among them.
pub(super) fn least_used(
    pool: &TaskManagerPool,
    reporting: &BTreeMap<String, u32>,
    count: usize,
) -> Vec<String> {
    let mut kept: Vec<&String> = pool.kept().collect();
    kept.sort_by_key(|name| (reporting.get(*name), Reverse(TaskManagerPool::number_of(name))));
    kept.into_iter().take(count).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::InstancePhase::{Failed, Incomplete, Pending, Running, Stopped};
    use super::*;

    /// Returns a view of the desired instances `tm-1`, `tm-2` and so on. Those that run are busy.
    fn view(phases: &[InstancePhase]) -> View {
        let mut view = View { max: 10, ..View::default() };
        for phase in phases.iter().copied() {
            view.pool.last_instance += 1;
            let name = format!("tm-{}", view.pool.last_instance);
            view.pool.instances.insert(name.clone(), Instance { created: 0, draining: None });
            if phase == Running {
                view.reporting.insert(name.clone(), 1);
            }
            view.actual
                .insert(name.clone(), InstanceStatus { name, phase, ..InstanceStatus::default() });
        }
        view
    }

    fn drain(view: &mut View, name: &str) {
        view.pool.instances.get_mut(name).expect(name).draining = Some(0);
    }

    fn steps(view: &View) -> String {
        let steps = view.next_steps().into_iter().map(|step| match step {
            Step::Replace { name, .. } => format!("Replace({name})"),
            step => format!("{step:?}").replace('"', ""),
        });
        steps.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn each_difference_leads_to_one_step() {
        let mut view = view(&[Running, Failed, Incomplete, Running, Stopped, Stopped, Pending]);
        drain(&mut view, "tm-4");
        drain(&mut view, "tm-5");
        view.pool.instances.remove("tm-6");
        assert_eq!(steps(&view), "Delete(tm-6) Replace(tm-2) Create(tm-3) Dismiss(tm-5)");
    }

    #[test]
    fn a_replaced_leader_deletes_nothing_that_its_successor_has_created() {
        let mut old = view(&[Running]);
        old.actual = view(&[Running, Running]).actual;
        old.actual.insert("notes".to_owned(), InstanceStatus::default());
        assert_eq!(steps(&old), "");
    }

    #[test]
    fn the_number_stays_within_its_limits() {
        let mut view = view(&[Running, Running, Incomplete]);
        view.min = 5;
        assert_eq!(steps(&view), "Create(tm-3) Add(2)");
        (view.min, view.max) = (1, 2);
        assert_eq!(steps(&view), "Drain([tm-3])");
        drain(&mut view, "tm-1");
        assert_eq!(steps(&view), "", "tm-1 counts until it has exited");
    }

    #[test]
    fn the_fourth_attempt_waits_for_five_minutes() {
        let mut view = view(&[Failed, Failed, Pending]);
        view.failures = [("tm-1".to_owned(), 1), ("tm-2".to_owned(), 2)].into();
        assert_eq!(steps(&view), "Replace(tm-1)");
        view.now = START_WINDOW_MS;
        assert_eq!(steps(&view), "Replace(tm-1) Replace(tm-2) Replace(tm-3)");
    }

    #[test]
    fn a_silent_instance_is_replaced_as_soon_as_a_job_needs_its_slots() {
        let mut view = view(&[Running]);
        view.lost.insert("tm-1".to_owned());
        assert_eq!(steps(&view), "");
        view.lacks_slots = true;
        assert_eq!(steps(&view), "Replace(tm-1)");
        drain(&mut view, "tm-1");
        assert_eq!(steps(&view), "", "its workers may still run");
        view.abandoned.insert("tm-1".to_owned());
        assert_eq!(steps(&view), "Dismiss(tm-1)");
    }

    #[test]
    fn a_new_template_is_tried_on_one_instance_first() {
        let mut view = view(&[Running, Running, Running]);
        assert_eq!(steps(&view), "", "the JobManagers don't agree yet");
        view.template_hash = Some("new".to_owned());
        assert_eq!(steps(&view), "Replace(tm-3)");
        view.actual.get_mut("tm-3").expect("it exists").template_hash = "new".to_owned();
        assert_eq!(steps(&view), "Replace(tm-2) Replace(tm-1)");
        view.max = 4;
        assert_eq!(steps(&view), "Replace(tm-2)");
        view.reporting.remove("tm-3");
        assert_eq!(steps(&view), "");
    }

    #[test]
    fn the_third_eviction_in_a_row_is_not_replaced_at_its_signal() {
        let mut view = view(&[Running, Running]);
        view.stopping = view.actual.keys().cloned().collect();
        view.failures = [("tm-2".to_owned(), 2)].into();
        assert_eq!(steps(&view), "Replace(tm-1)");
    }

    #[test]
    fn a_pod_that_a_finalizer_keeps_holds_up_no_update() {
        let mut view = view(&[Running, Stopped]);
        view.pool.instances.remove("tm-2");
        view.actual.get_mut("tm-2").expect("it exists").is_deleted = true;
        view.template_hash = Some("new".to_owned());
        assert_eq!(steps(&view), "Replace(tm-1)");
    }
}
