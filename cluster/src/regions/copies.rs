//! Decides which TaskManager copies which checkpoint, and which one deletes old folders. TaskManagers get their orders with
//! the answer to each report, so the next copy of a job follows the last one immediately.

use super::{RegionView, millis};
use crate::registry::{Command, JobRecord, Leftover};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tidegate_actors::cluster_client::{
    CopyEnd, CopyOrder, CopyReport, CopyTask, FetchTask, epoch_folder, storage_in,
};
use tidegate_actors::journal::shortened;
use tidegate_engine::checkpoint::Checksum;
use tidegate_engine::metrics::Histogram;

/// The copies that run at a time, beside those of protected jobs.
const MAX_RUNNING: usize = 16;

/// The whole copies of a job that may wait until they are recorded.
const MAX_RECORDING: usize = 2;

/// The shortest delay before a failed copy is retried.
const MIN_RETRY_DELAY_MS: i64 = 1000;
/// The longest such delay.
const MAX_RETRY_DELAY_MS: i64 = 60_000;

/// The checkpoints of a job whose time of completion is kept.
const MAX_COMPLETIONS: usize = 16;

/// The TaskManager whose report is answered.
#[derive(Clone, Copy)]
pub(crate) struct Copier<'a> {
    pub id: &'a str,
    pub region: &'a str,
    pub reports: &'a [CopyReport],
    /// Returns the URLs of the JobManagers, those of a region first.
    pub urls_for: &'a dyn Fn(&str) -> Vec<String>,
}

/// The copies into one region since this JobManager leads.
#[derive(Clone, Debug, Default)]
pub(crate) struct CopyStats {
    pub bytes: u64,
    pub failures: u64,
    /// Milliseconds from the completion of a checkpoint until its copy is recorded.
    pub times: Histogram,
    pub copies: u64,
}

/// An order that has not ended.
#[derive(Debug)]
struct Running {
    taskmanager: String,
    order: CopyOrder,
    /// Time of the TaskManager's last report.
    seen: i64,
    fetched_bytes: u64,
}

/// The copies of one job into its standby, in one epoch.
#[derive(Debug, Default)]
struct JobCopies {
    region: String,
    epoch: u32,
    running: Option<Running>,
    /// The time at which the checkpoint of the running copy was complete.
    completed: Option<i64>,
    /// Whole copies whose command has no answer yet, with the time at which their checkpoint was complete.
    recording: BTreeMap<u64, Option<i64>>,
    missing_bytes: u64,
    /// The failures since the last whole copy.
    failures: u32,
    /// The time and the reason of the last of them.
    failure: Option<(i64, String)>,
}

/// The deletions in one region. One runs at a time.
#[derive(Debug, Default)]
struct Deletions {
    running: Option<Running>,
    /// The time of the last failure, by folder.
    failed: BTreeMap<String, i64>,
}

/// The copies that one leader has ordered. Those of an earlier leader are cancelled, and resume with the missing files.
#[derive(Debug, Default)]
pub(crate) struct Copies {
    /// The leader's term, which makes the keys of its orders unique.
    term: u64,
    /// The silence after which another TaskManager gets an order.
    timeout_ms: i64,
    orders: u64,
    jobs: BTreeMap<String, JobCopies>,
    deletions: BTreeMap<String, Deletions>,
    /// The latest checkpoints of each job, with the time of their completion.
    completions: BTreeMap<String, VecDeque<(u64, i64)>>,
    pub stats: BTreeMap<String, CopyStats>,
}

impl Copies {
    pub fn new(term: u64, timeout: Duration) -> Self {
        Copies { term, timeout_ms: millis(timeout), ..Copies::default() }
    }

    /// Notes the time at which a checkpoint was recorded.
    pub fn note_completion(&mut self, job: &str, checkpoint: u64, at: i64) {
        let completions = self.completions.entry(job.to_owned()).or_default();
        completions.push_back((checkpoint, at));
        if completions.len() > MAX_COMPLETIONS {
            completions.pop_front();
        }
    }

    /// Notes the answer to a command that [`Copies::exchange`] has returned. A copy that isn't recorded is ordered again.
    pub fn note_answer(&mut self, command: &Command, is_applied: bool, now: i64) {
        let Command::RecordCopy { job, region, checkpoint, .. } = command else {
            return;
        };

        let copies = self.jobs.get_mut(job).filter(|copies| copies.region == *region);
        let completed = copies.and_then(|copies| copies.recording.remove(&checkpoint.id));
        if is_applied {
            let stats = self.stats.entry(region.clone()).or_default();
            stats.copies += 1;
            if let Some(completed) = completed.flatten() {
                stats.times.record((now - completed).max(0) as u64);
            }
        }
    }

    /// Returns the reason why the last copy of a job has failed.
    pub fn failure_of(&self, job: &str) -> Option<&str> {
        let (_, reason) = self.jobs.get(job)?.failure.as_ref()?;
        Some(reason)
    }

    /// Returns the bytes that unfinished copies into a region lack.
    pub fn missing_bytes(&self, region: &str) -> u64 {
        self.jobs
            .values()
            .filter(|copies| copies.region == region)
            .fold(0, |sum, copies| sum.saturating_add(copies.missing_bytes))
    }

    /// Handles the report of a TaskManager. Returns all of its orders, and the commands for those that have ended.
    pub fn exchange(
        &mut self,
        view: &RegionView<'_>,
        copier: Copier<'_>,
    ) -> (Vec<CopyOrder>, Vec<Command>) {
        let mut commands = Vec::new();
        self.cancel_outdated(view);
        self.receive_copies(view.now, copier, &mut commands);
        self.receive_deletion(view.now, copier, &mut commands);

        self.start_copies(view, copier);
        // The cluster state has the folder until the command is applied.
        if commands.is_empty() {
            self.start_deletion(view, copier);
        }

        // All running copies into the region share its rate, on whichever TaskManager they run.
        let copies: Vec<&Running> = self
            .jobs
            .values()
            .filter(|copies| copies.region == copier.region)
            .flat_map(|copies| &copies.running)
            .collect();
        let rate =
            view.settings.replication_rate.map(|rate| (rate / copies.len().max(1) as u64).max(1));

        let deletion =
            self.deletions.get(copier.region).and_then(|deletions| deletions.running.as_ref());
        let mut orders: Vec<CopyOrder> = copies
            .into_iter()
            .chain(deletion)
            .filter(|running| running.taskmanager == copier.id)
            .map(|running| running.order.clone())
            .collect();
        for order in &mut orders {
            if let CopyTask::Fetch(task) = &mut order.task {
                task.rate = rate;
            }
        }
        (orders, commands)
    }

    /// Cancels the copies of jobs that have ended, have moved, or have another standby, and those of silent TaskManagers.
    fn cancel_outdated(&mut self, view: &RegionView<'_>) {
        let running = |id: &String| view.cluster_state.jobs.get(id).filter(|job| job.end.is_none());
        self.completions.retain(|id, _| running(id).is_some());
        self.jobs.retain(|id, copies| {
            running(id).is_some_and(|job| {
                // A standby that is silent for a moment keeps its copies in progress.
                let standby = view.standby_for(job).unwrap_or(&copies.region);
                job.placement.epoch == copies.epoch && standby == copies.region
            })
        });

        let copies = self.jobs.values_mut().map(|copies| &mut copies.running);
        let deletions = self.deletions.values_mut().map(|deletions| &mut deletions.running);
        for running in copies.chain(deletions) {
            running.take_if(|running| (view.now - running.seen).abs() > self.timeout_ms);
        }
    }

    fn receive_copies(&mut self, now: i64, copier: Copier<'_>, commands: &mut Vec<Command>) {
        for (job, copies) in &mut self.jobs {
            let Some((running, report)) = find_report(&mut copies.running, copier, now) else {
                continue;
            };

            let stats = self.stats.entry(copies.region.clone()).or_default();
            let fetched = report.fetched_bytes.saturating_sub(running.fetched_bytes);
            stats.bytes = stats.bytes.saturating_add(fetched);
            running.fetched_bytes = report.fetched_bytes;
            copies.missing_bytes = report.missing_bytes;

            match &report.end {
                None | Some(CopyEnd::Deleted) => continue,
                Some(CopyEnd::Copied(checkpoint)) => {
                    copies.failures = 0;
                    copies.failure = None;
                    copies.recording.insert(checkpoint.id, copies.completed);
                    commands.push(Command::RecordCopy {
                        job: job.clone(),
                        epoch: copies.epoch,
                        region: copies.region.clone(),
                        checkpoint: checkpoint.clone(),
                    });
                }
                Some(CopyEnd::Failed(reason)) => {
                    stats.failures += 1;
                    copies.failures += 1;
                    copies.failure = Some((now, shortened(reason.clone())));
                }
            }
            copies.running = None;
        }
    }

    fn receive_deletion(&mut self, now: i64, copier: Copier<'_>, commands: &mut Vec<Command>) {
        let deletions = self.deletions.entry(copier.region.to_owned()).or_default();
        deletions.failed.retain(|_, at| (now - *at).abs() < MAX_RETRY_DELAY_MS);
        let Some((running, report)) = find_report(&mut deletions.running, copier, now) else {
            return;
        };

        let region = copier.region.to_owned();
        let folder = running.order.folder.clone();
        match report.end {
            None => return,
            Some(CopyEnd::Deleted) => commands.push(Command::ForgetFolder { region, folder }),
            Some(_) => drop(deletions.failed.insert(folder, now)),
        }
        deletions.running = None;
    }

    /// Orders the copies that are due on a TaskManager: those of moves first, and then those with the oldest copy.
    fn start_copies(&mut self, view: &RegionView<'_>, copier: Copier<'_>) {
        let mut due: Vec<(&String, &JobRecord)> = view.placed_jobs().collect();
        due.retain(|(id, job)| {
            view.standby_for(job) == Some(copier.region)
                && is_responsible(view, copier, id)
                && needs_copy(view, job, copier.region)
                && self.jobs.get(*id).is_none_or(|copies| copies.is_ready(view, job))
        });
        due.sort_by_key(|(_, job)| {
            let copy = job.placement.copies.get(copier.region);
            (job.placement.target.is_none(), copy.map(|copy| copy.created))
        });

        // The output of a protected job must not wait for the large copies of others.
        let is_urgent = |job: &JobRecord| job.placement.protection.is_some();
        let (urgent, others): (Vec<_>, Vec<_>) =
            due.into_iter().partition(|(_, job)| is_urgent(job));
        let running = self.jobs.iter().filter(|(id, copies)| {
            copies.running.is_some() && !view.cluster_state.jobs.get(*id).is_some_and(is_urgent)
        });
        let room = MAX_RUNNING.saturating_sub(running.count());

        for (id, job) in urgent.into_iter().chain(others.into_iter().take(room)) {
            self.start_copy(id, job, copier, view.now);
        }
    }

    fn start_copy(&mut self, id: &str, job: &JobRecord, copier: Copier<'_>, now: i64) {
        let placement = &job.placement;
        let Some((newest, storage)) = job.checkpoints.last().zip(placement.storage()) else {
            return;
        };

        let key = self.next_key();
        let copies = self.jobs.entry(id.to_owned()).or_default();
        copies.region = copier.region.to_owned();
        copies.epoch = placement.epoch;
        copies.completed = self
            .completions
            .get(id)
            .into_iter()
            .flatten()
            .find(|(checkpoint, _)| *checkpoint == newest.id)
            .map(|(_, at)| *at);

        let recorded = placement.copies.get(copier.region).map(|copy| copy.id);
        let task = FetchTask {
            job: id.to_owned(),
            run: newest.run,
            checkpoint: newest.id,
            jobmanagers: (copier.urls_for)(&placement.region),
            kept: copies.recording.keys().copied().chain(recorded).collect(),
            rate: None,
        };
        let order = CopyOrder {
            key,
            storage: storage_in(storage, copier.region),
            folder: epoch_folder(id, placement.epoch),
            task: CopyTask::Fetch(task),
        };
        copies.running = Some(Running::new(copier, order, now));
    }

    /// Orders the deletion of the oldest folder whose time is over.
    fn start_deletion(&mut self, view: &RegionView<'_>, copier: Copier<'_>) {
        let deletions = self.deletions.entry(copier.region.to_owned()).or_default();
        if deletions.running.is_some() || !is_responsible(view, copier, copier.region) {
            return;
        }

        let limit = view.now.saturating_sub(millis(view.settings.copy_retention));
        let due = view.cluster_state.regions.leftovers.iter().find(|leftover| {
            leftover.region == copier.region
                && leftover.since <= limit
                && !deletions.failed.contains_key(&leftover.folder)
                && !is_needed(view, leftover)
        });
        let Some(leftover) = due else {
            return;
        };

        let order = CopyOrder {
            key: self.next_key(),
            storage: leftover.storage.clone(),
            folder: leftover.folder.clone(),
            task: CopyTask::Delete { only_copies: leftover.only_copies },
        };
        let deletions = self.deletions.entry(copier.region.to_owned()).or_default();
        deletions.running = Some(Running::new(copier, order, view.now));
    }

    fn next_key(&mut self) -> String {
        self.orders += 1;
        format!("{}/{}", self.term, self.orders)
    }
}

impl Running {
    fn new(copier: Copier<'_>, order: CopyOrder, now: i64) -> Self {
        Running { taskmanager: copier.id.to_owned(), order, seen: now, fetched_bytes: 0 }
    }
}

impl JobCopies {
    /// Returns `true` if the job's newest checkpoint may be ordered now.
    fn is_ready(&self, view: &RegionView<'_>, job: &JobRecord) -> bool {
        let delay = if is_awaited(job) {
            MIN_RETRY_DELAY_MS
        } else {
            MIN_RETRY_DELAY_MS << self.failures.saturating_sub(1).min(6)
        };
        let has_waited = |(at, _): &(i64, String)| {
            !(0..delay.min(MAX_RETRY_DELAY_MS)).contains(&(view.now - at))
        };

        // Until the last copy is recorded, the age of an older one makes the next one seem due.
        let wants_each = view.settings.replication_interval.is_zero();
        let max_recording = if wants_each { MAX_RECORDING } else { 1 };

        self.running.is_none()
            && self.recording.len() < max_recording
            && !self.recording.contains_key(&job.newest_checkpoint())
            && self.failure.as_ref().is_none_or(has_waited)
    }
}

/// Returns an order of this TaskManager with its progress, once it has started the work.
fn find_report<'a, 'b>(
    running: &'a mut Option<Running>,
    copier: Copier<'b>,
    now: i64,
) -> Option<(&'a mut Running, &'b CopyReport)> {
    let running = running.as_mut().filter(|running| running.taskmanager == copier.id)?;
    running.seen = now;
    let report = copier.reports.iter().find(|report| report.key == running.order.key)?;
    Some((running, report))
}

/// Returns `true` if this TaskManager of its region does the work on a subject. A job keeps its TaskManager, which
/// remembers the files that it has verified.
fn is_responsible(view: &RegionView<'_>, copier: Copier<'_>, subject: &str) -> bool {
    // Rendezvous hashing: when TaskManagers come and go, most subjects keep theirs.
    view.contact(copier.region)
        .into_iter()
        .flat_map(|contact| &contact.taskmanagers)
        .max_by_key(|id| Checksum::of(format!("{id}/{subject}").as_bytes()).0)
        .is_some_and(|id| id == copier.id)
}

/// Returns `true` if a move or the output of a job waits for its copies.
fn is_awaited(job: &JobRecord) -> bool {
    job.placement.target.is_some() || job.placement.protection.is_some()
}

/// Returns `true` if a region should get the newest checkpoint of a job now.
fn needs_copy(view: &RegionView<'_>, job: &JobRecord, region: &str) -> bool {
    let placement = &job.placement;
    let newest = job.newest_checkpoint();

    // A master only sends the checkpoints in the folder of its epoch.
    let can_send = job.address.is_some()
        && newest > placement.last_checkpoint
        && !job.has_stopped()
        && !view.is_lost(&placement.region);
    if !can_send {
        return false;
    }
    let Some(copy) = placement.copies.get(region) else {
        return true;
    };

    // A clock that was set back must not stop the copies.
    let age = (view.now - copy.created).abs();
    // A region may come back with an older state of its storage.
    let returned = view.state(region).and_then(|state| state.returned);
    let is_due = returned > Some(copy.created)
        || age >= millis(view.settings.replication_interval)
        || is_awaited(job)
        || copy.id <= placement.last_checkpoint.max(placement.upgraded_after);
    copy.id < newest && is_due
}

/// Returns `true` if a job may still resume from a checkpoint in this folder.
fn is_needed(view: &RegionView<'_>, leftover: &Leftover) -> bool {
    let Some(job) = view.cluster_state.jobs.get(&leftover.job) else {
        return false;
    };

    let folder = format!("/{}/", leftover.folder);
    let placement = &job.placement;
    let has_copy = placement.copies.values().any(|copy| copy.location.contains(&folder));
    let restores_from_it =
        placement.restore_from.as_ref().is_some_and(|copy| copy.location.contains(&folder));
    (has_copy && job.end.is_none()) || restores_from_it
}
