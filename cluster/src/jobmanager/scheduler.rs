//! Decides where jobs run. The scheduler of the leader reconciles the cluster state, which is the desired one, with the actual
//! state that TaskManagers and masters report: it proposes a command for each difference.

mod actor;
mod decision_log;
mod errands;
mod handovers;
mod history;
mod masters;
mod orders;
mod regions;
mod timelines;

pub(super) use actor::{
    FetchLog, GetTimeline, MasterHeartbeat, RunErrand, Scheduler, TaskManagerHeartbeat,
};
pub(super) use decision_log::log_decision;
pub(super) use masters::has_live_master;
pub(super) use orders::{environment, runs_on};
pub(super) use timelines::TimelinePoint;

use super::state::{Alive, Sessions};
use crate::registry::{ClusterState, Command, JobRecord, TaskManagerRecord, WorkerSite};
use std::collections::{BTreeMap, HashMap, HashSet};
use tidegate_actors::journal::JobStatus;
use tidegate_engine::clock::Clock;

/// The characters of a job's id in messages about another job.
const SHORT_ID_CHARS: usize = 8;

/// A job that has run for this long may never end. So a new job that needs its slots doesn't keep later ones waiting.
const MAX_EXPECTED_RUN_MS: i64 = 60 * 60 * 1000;

/// The actual state of the cluster, as TaskManagers and masters have reported it.
#[derive(Clone)]
struct View<'a> {
    /// The slots of all live TaskManagers.
    slots: HashMap<&'a str, u32>,
    /// `true` once all live processes have had the time to report to this leader.
    has_all_reports: bool,
    sessions: &'a Sessions,
    /// The keys of all crashed processes.
    crashed: HashSet<String>,
    /// `true` if the cluster state counts crashes.
    counts_crashes: bool,
    /// The TaskManagers in the cluster state.
    taskmanagers: &'a BTreeMap<String, TaskManagerRecord>,
    /// The region to which `slots` is limited.
    region: Option<&'a str>,
    now: i64,
}

impl<'a> View<'a> {
    fn new(
        sessions: &'a Sessions,
        alive: &Alive<'a>,
        state: &'a ClusterState,
        has_all_reports: bool,
    ) -> Self {
        let slots = alive
            .iter()
            // A draining TaskManager gets no new work.
            .filter(|(_, (_, report))| !state.pool.is_leaving(&report.instance))
            .map(|(id, (_, report))| (id.as_str(), report.slots))
            // A TaskManager without slots is leaving, so its workers move immediately.
            .filter(|(_, slots)| *slots > 0);
        View {
            slots: slots.collect(),
            has_all_reports,
            sessions,
            crashed: sessions.crashed(),
            counts_crashes: state.counts_crashes(),
            taskmanagers: &state.taskmanagers,
            region: None,
            now: Clock::System.now().0,
        }
    }

    fn is_lost(&self, taskmanager: &str) -> bool {
        self.has_all_reports && !self.slots.contains_key(taskmanager)
    }

    /// Returns the commands that bring desired and actual state together. If nothing differs, there are none.
    fn decide(&self, state: &ClusterState) -> Vec<Command> {
        let running = running_jobs(state);
        let mut free = self.free_slots(&running);
        let mut commands = Vec::new();
        self.resume_jobs(&running, &mut free, &mut commands);
        self.start_jobs(&running, &mut free, &mut commands);
        commands
    }

    /// Returns the slots that these jobs leave on each TaskManager.
    fn free_slots(&self, running: &[(&String, &JobRecord)]) -> BTreeMap<&'a str, u32> {
        let mut free: BTreeMap<&str, u32> = self.slots.iter().map(|(id, s)| (*id, *s)).collect();
        for (id, job) in running {
            // A run that is over occupies no slots, though the cluster state still lists its workers. During a back-off, the
            // next run keeps them reserved.
            let is_over = job.is_replaced || self.has_lost_master(id, job);
            if !is_over || job.must_back_off(self.now) {
                subtract_slots(job, &mut free);
            }
        }
        free
    }

    /// Schedules the jobs that have had a run.
    fn resume_jobs(
        &self,
        running: &[(&String, &JobRecord)],
        free: &mut BTreeMap<&str, u32>,
        commands: &mut Vec<Command>,
    ) {
        for (id, job) in running.iter().filter(|(_, job)| job.run > 0) {
            if !self.roll_back(id, job, commands) {
                self.schedule_job(id, job, free, commands);
            }
        }
        for (id, job) in running {
            self.schedule_next_run(id, job, free, commands);
        }
    }

    /// Schedules the jobs that wait for their first run.
    fn start_jobs(
        &self,
        running: &[(&String, &JobRecord)],
        free: &mut BTreeMap<&str, u32>,
        commands: &mut Vec<Command>,
    ) {
        // The TaskManagers of a running job may not have reported to a new leader yet, so their slots seem missing.
        let has_reported = |site: &String| self.slots.contains_key(site.as_str());
        let knows_slots = self.has_all_reports
            || running.iter().all(|(_, job)| {
                let workers = job.workers.iter().map(|site| &site.taskmanager);
                workers.chain(&job.master).all(has_reported)
            });
        if !knows_slots {
            return;
        }

        let reservable = self.reservable_slots(running);
        let mut first_waiting = None::<(&String, u32)>;
        for (id, job) in running.iter().filter(|(_, job)| job.run == 0) {
            if let Some((earlier, slots)) = first_waiting {
                let earlier = earlier.get(..SHORT_ID_CHARS).unwrap_or(earlier);
                let reason =
                    format!("job {earlier} was submitted earlier, and waits for {slots} slots");
                wait(id, job, Some(reason), commands);
            } else {
                let needed = job.spec.slots.max(1);
                if free.values().sum::<u32>() < needed && needed <= reservable {
                    first_waiting = Some((id, needed));
                }
                self.schedule_job(id, job, free, commands);
            }
        }
    }

    /// Returns the slots that a waiting job may get soon. While it waits, later ones don't start: many small jobs would
    /// otherwise keep a large one waiting forever.
    fn reservable_slots(&self, running: &[(&String, &JobRecord)]) -> u32 {
        let all: u32 = self.slots.values().sum();
        let lasts = |job: &JobRecord| job.run > 0 && self.now - job.submitted > MAX_EXPECTED_RUN_MS;
        let occupied: u32 =
            running.iter().filter(|(_, job)| lasts(job)).map(|(_, job)| job.spec.slots).sum();
        all.saturating_sub(occupied)
    }

    fn schedule_job(
        &self,
        id: &str,
        job: &JobRecord,
        free: &mut BTreeMap<&str, u32>,
        commands: &mut Vec<Command>,
    ) {
        if job.run > 0 {
            if !self.has_lost_master(id, job) && !job.is_replaced {
                self.count_crash(id, job, commands);
                return self.replace_workers(id, job, free, commands);
            }
            if self.handle_loss(id, job, commands).is_break() {
                return;
            }
        }

        let all_free: u32 = free.values().sum();
        let needed = job.spec.slots.max(1);
        if all_free < needed {
            // Until another run can replace it, the present one keeps its slots.
            if job.is_replaced && !self.has_lost_master(id, job) {
                subtract_slots(job, free);
            }
            let count = self.slots.len();
            let region = self.region.map(|region| format!(" in {region}"));
            let reason = format!(
                "it needs {needed} slots, and {all_free} are free on {count} TaskManagers{}",
                region.unwrap_or_default()
            );
            return self.wait_for_master(id, job, reason, commands);
        }

        let workers = place_workers(needed, free);
        self.explain_freeze(id, job, commands);
        commands.push(Command::Begin {
            job: id.to_owned(),
            run: job.next_run(),
            // The master has no subtasks, so it needs no slot.
            master: workers[0].taskmanager.clone(),
            workers,
            loss: self.describe_loss(id, job),
            region: None,
            at: self.now,
        });
    }

    /// Records why a job waits for its next master. The lost one can't report that the job no longer runs.
    fn wait_for_master(
        &self,
        id: &str,
        job: &JobRecord,
        reason: String,
        commands: &mut Vec<Command>,
    ) {
        if job.status == JobStatus::Running && !job.is_replaced {
            commands.push(Command::Report {
                job: id.to_owned(),
                run: job.run,
                status: JobStatus::Restarting,
                attempt: job.attempt,
                checkpoints: job.spec.checkpoints,
                address: job.address,
                call: job.call.clone(),
                answers: Vec::new(),
                restart: None,
                at: self.now,
            });
        }
        wait(id, job, Some(reason), commands);
    }

    /// Moves the workers of lost TaskManagers to others.
    fn replace_workers(
        &self,
        id: &str,
        job: &JobRecord,
        free: &mut BTreeMap<&str, u32>,
        commands: &mut Vec<Command>,
    ) {
        let call = job.call.as_ref();
        let lost: Vec<_> = job
            .workers
            .iter()
            .enumerate()
            .filter(|(worker, site)| {
                // A worker with a connection to its master is alive, even if its TaskManager doesn't answer.
                let is_connected =
                    call.is_some_and(|call| call.connected.contains(&(*worker as u32)));
                !is_connected && self.is_lost(&site.taskmanager)
            })
            .collect();
        let needed: u32 = lost.iter().map(|(_, site)| site.slots).sum();
        let all_free: u32 = free.values().sum();

        let mut reason = None;
        for (worker, site) in lost {
            match free.iter_mut().find(|(_, free)| **free >= site.slots) {
                Some((taskmanager, free)) => {
                    *free -= site.slots;
                    commands.push(Command::Move {
                        job: id.to_owned(),
                        run: job.run,
                        worker: worker as u32,
                        taskmanager: (*taskmanager).to_owned(),
                    });
                }
                // A worker can't be split between TaskManagers, so another run distributes all slots anew.
                None if job.spec.checkpoints && all_free >= needed => {
                    commands.push(Command::rescale(id, job.run, &job.spec));
                    return;
                }
                None => {
                    let slots = site.slots;
                    reason = Some(format!(
                        "worker {worker} was lost, and no TaskManager has {slots} free slots for it"
                    ));
                }
            }
        }

        wait(id, job, reason, commands);
    }
}

/// Returns the jobs that have not ended, in the order in which they get free slots: those that ran before, and then those that
/// were submitted first.
fn running_jobs(state: &ClusterState) -> Vec<(&String, &JobRecord)> {
    let mut running: Vec<_> = state.open_jobs().collect();
    running.sort_by_key(|(_, job)| (job.run == 0, !job.is_replaced, job.submitted));
    running
}

/// Removes the slots of a job's workers, those of its next run too, from the free ones.
fn subtract_slots(job: &JobRecord, free: &mut BTreeMap<&str, u32>) {
    for site in job.workers.iter().chain(job.handovers.next_workers()) {
        if let Some(free) = free.get_mut(site.taskmanager.as_str()) {
            *free = free.saturating_sub(site.slots);
        }
    }
}

/// Distributes workers with this many slots over the free ones, which must be enough.
fn place_workers(needed: u32, free: &mut BTreeMap<&str, u32>) -> Vec<WorkerSite> {
    let mut workers: Vec<WorkerSite> = Vec::new();
    let mut missing = needed;
    while missing > 0 {
        // The TaskManager with the most free slots comes first, so few processes share a job.
        let emptiest = free.iter_mut().max_by_key(|(_, free)| **free);
        let Some((taskmanager, free)) = emptiest.filter(|(_, free)| **free > 0) else {
            break;
        };

        let slots = missing.min(*free);
        *free -= slots;
        missing -= slots;
        workers.push(WorkerSite { taskmanager: (*taskmanager).to_owned(), slots });
    }
    workers
}

/// Records why a job waits, if the reason has changed.
fn wait(id: &str, job: &JobRecord, reason: Option<String>, commands: &mut Vec<Command>) {
    if job.waits != reason {
        commands.push(Command::Wait { job: id.to_owned(), reason });
    }
}

#[cfg(test)]
mod tests;
