//! The history of a job: the requests that have changed it, and what has happened to it.
//!
//! A request is recorded together with its command, so the history also tells a repetition from another request with the same id.

#[cfg(test)]
mod tests;

use super::savepoints::Savepoint;
use super::{ClusterState, Command, JobRecord, Refused};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tidegate_actors::cluster_client::{HandoverStatus, RegionMove};
use tidegate_actors::journal::{JobRestart, JobStatus, shortened};

/// The entries that a job keeps.
const MAX_ENTRIES: usize = 300;

/// The most restarts and checkpoints among them. A night of restarts must not push out the upgrade that has caused it.
const MAX_ROUTINE_ENTRIES: usize = 100;

/// The kinds of entries in a job's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum HistoryKind {
    /// The start of the job.
    Submission,
    /// A handover to another program.
    Upgrade,
    /// A handover to the program before the latest upgrade.
    Rollback,
    /// The check whether a program could take over.
    Check,
    /// A change of the parallelism.
    Rescale,
    /// A checkpoint that a user has ordered.
    Checkpoint,
    /// A savepoint.
    Savepoint,
    /// The deletion of a savepoint.
    Disposal,
    /// A restart after a failure.
    Restart,
    /// A move to another region, or away from a TaskManager.
    Move,
    /// An end with a savepoint.
    Stop,
    /// An end without one.
    Cancellation,
    /// The end itself.
    End,
}

impl HistoryKind {
    fn is_order(self) -> bool {
        matches!(self, Self::Checkpoint | Self::Savepoint | Self::Stop | Self::Cancellation)
    }

    fn is_handover(self) -> bool {
        matches!(self, Self::Upgrade | Self::Rollback | Self::Check | Self::Rescale)
    }

    /// Returns `true` if the ids of both kinds must differ. A handover may have the id of its job or of an order.
    fn shares_ids_with(self, other: Self) -> bool {
        self == other
            || self.is_order() && other.is_order()
            || self.is_handover() && other.is_handover()
    }
}

/// The progress of an entry in a job's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum HistoryStatus {
    /// It has no result yet.
    Running,
    /// It has ended well.
    Done,
    /// It has failed, or is a failure.
    Failed,
}

/// An entry in a job's history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HistoryEntry {
    /// Time of the request or of the event, in milliseconds since 1970.
    pub at: i64,
    /// Its kind.
    pub kind: HistoryKind,
    /// The caller, as in the audit log, or the part of the cluster that has decided; empty if nobody has, or if that is unknown.
    pub by: String,
    /// The id of the job, order or handover.
    pub id: Option<String>,
    /// The particulars of the request.
    pub detail: String,
    /// Its progress.
    pub status: HistoryStatus,
    /// Its result, such as the location of a savepoint, or the reason for its failure.
    pub result: String,
}

impl HistoryEntry {
    fn set_result(&mut self, result: Result<String, String>) {
        self.status = if result.is_ok() { HistoryStatus::Done } else { HistoryStatus::Failed };
        self.result = shortened(result.unwrap_or_else(|reason| reason));
    }

    /// Returns the result; `None` until there is one.
    pub(crate) fn outcome(&self) -> Option<Result<String, String>> {
        match self.status {
            HistoryStatus::Running => None,
            HistoryStatus::Done => Some(Ok(self.result.clone())),
            HistoryStatus::Failed => Some(Err(self.result.clone())),
        }
    }
}

/// An entry as the cluster state keeps it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The part that users see.
    pub entry: HistoryEntry,
    /// The hash of the request's content, which may have secrets; empty if it is unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub digest: String,
}

impl Request {
    pub(crate) fn new(kind: HistoryKind, by: &str, at: i64) -> Self {
        let entry = HistoryEntry {
            at,
            kind,
            by: by.to_owned(),
            id: None,
            detail: String::new(),
            status: HistoryStatus::Running,
            result: String::new(),
        };
        Request { entry, digest: String::new() }
    }

    /// Returns the id that [`HistoryEntry::id`] has, or an empty one.
    pub(crate) fn id(&self) -> &str {
        self.entry.id.as_deref().unwrap_or_default()
    }

    pub(crate) fn with_detail(mut self, detail: String) -> Self {
        self.entry.detail = shortened(detail);
        self
    }

    pub(crate) fn with_result(mut self, result: Result<String, String>) -> Self {
        self.entry.set_result(result);
        self
    }
}

/// The history of a job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct JobHistory {
    /// The submission, and the latest entries after it.
    requests: Vec<Request>,
    /// The latest savepoints, oldest first.
    pub(super) savepoints: Vec<Savepoint>,
    /// The restarts since the newest checkpoint.
    pub(super) restarts_in_a_row: u32,
}

impl JobHistory {
    fn add(&mut self, request: Request) {
        self.requests.push(request);

        let is_routine = |known: &Request| {
            matches!(known.entry.kind, HistoryKind::Restart | HistoryKind::Checkpoint)
        };
        if self.requests.iter().filter(|known| is_routine(known)).count() > MAX_ROUTINE_ENTRIES
            && let Some(oldest) = self.requests.iter().position(is_routine)
        {
            self.requests.remove(oldest);
        }
        if self.requests.len() > MAX_ENTRIES {
            self.requests.remove(1);
        }
    }

    /// Adds a restart. It replaces the entry of `symptom`, which has seen the same restart without its cause.
    pub(super) fn add_restart(&mut self, restart: &JobRestart, symptom: Option<&JobRestart>) {
        match symptom {
            Some(symptom) => self.requests.retain(|known| *known != entry_of(symptom)),
            None => self.restarts_in_a_row += 1,
        }
        self.add(entry_of(restart));
    }

    /// Adds a move to another region, unless it has the entry of its order.
    pub(super) fn add_move(&mut self, change: &RegionMove) {
        let is_ordered = |Request { entry, .. }: &Request| {
            (entry.kind, entry.status) == (HistoryKind::Move, HistoryStatus::Running)
                && entry.detail == change.to
        };
        if !self.requests.iter().any(is_ordered) {
            let moved = Request::new(HistoryKind::Move, "", change.at);
            self.add(moved.with_detail(change.to.clone()).with_result(Ok(change.text.clone())));
        }
    }
}

fn entry_of(restart: &JobRestart) -> Request {
    Request::new(HistoryKind::Restart, "", restart.at).with_result(Err(restart.reason.clone()))
}

impl JobRecord {
    /// Returns the history, oldest entry first.
    pub(crate) fn history_entries(&self, id: &str) -> Vec<HistoryEntry> {
        let mut job = self.clone();
        // Until all JobManagers keep histories, it has only what the rest of the record shows.
        job.update_history(id);
        job.requests().map(|request| request.entry.clone()).collect()
    }

    /// Returns the request that has this id, among those that share their ids with `kind`.
    pub(crate) fn find_request(&self, kind: HistoryKind, id: &str) -> Option<&Request> {
        self.requests().find(|Request { entry, .. }| {
            entry.id.as_deref() == Some(id) && entry.kind.shares_ids_with(kind)
        })
    }

    /// Returns `true` if the history has this request. Fails if it has another one with the same id.
    pub(crate) fn has_request(&self, request: &Request) -> Result<bool, Refused> {
        let HistoryEntry { at, kind, id, .. } = &request.entry;
        let Some(id) = id else {
            // Only a leader repeats such a request, after a proposal without an answer.
            let is_same =
                |known: &HistoryEntry| (known.at, known.kind, &known.id) == (*at, *kind, id);
            return Ok(self.requests().any(|known| is_same(&known.entry)));
        };

        match self.find_request(*kind, id).filter(|known| !known.digest.is_empty()) {
            Some(known) if known.digest != request.digest => Err(Refused::UsedId(id.clone())),
            known => Ok(known.is_some()),
        }
    }

    /// Returns the progress of a handover, also of one that has ended long ago.
    pub(crate) fn handover_status(&self, id: &str) -> Option<HandoverStatus> {
        self.handovers.status(id).or_else(|| {
            let outcome = self.find_request(HistoryKind::Upgrade, id)?.entry.outcome()?;
            Some(outcome.map_or_else(HandoverStatus::Failed, HandoverStatus::Done))
        })
    }

    /// Returns the history for a change; `None` until all JobManagers keep one.
    pub(super) fn history_mut(&mut self) -> Option<&mut JobHistory> {
        self.history.as_mut().map(Arc::make_mut)
    }

    fn requests(&self) -> impl Iterator<Item = &Request> {
        self.history.iter().flat_map(|history| &history.requests)
    }

    /// Begins the history with what the record shows.
    fn begin_history(&mut self, id: &str) {
        let mut submission = Request::new(HistoryKind::Submission, "", self.submitted);
        submission.entry.id = Some(id.to_owned());

        let requests = [submission].into_iter().chain(self.restarts.iter().map(entry_of)).collect();
        let savepoints = self.savepoints().into_owned();
        self.history = Some(Arc::new(JobHistory { requests, savepoints, restarts_in_a_row: 0 }));
    }

    /// Enters the results that are new, and the end of the job.
    fn update_history(&mut self, id: &str) {
        if self.history.is_none() {
            self.begin_history(id);
        }

        let entries = self.requests().map(|request| &request.entry).enumerate();
        let open = entries.filter(|(_, entry)| entry.status == HistoryStatus::Running);
        let results: Vec<_> =
            open.filter_map(|(index, entry)| Some((index, self.result_of(entry)?))).collect();
        for (index, result) in results {
            if let Some(history) = self.history_mut() {
                history.requests[index].entry.set_result(result);
            }
        }

        if let Some((ended, result)) = self.ended.zip(self.result_of_job())
            && !self.requests().any(|request| request.entry.kind == HistoryKind::End)
            && let Some(history) = self.history_mut()
        {
            history.add(Request::new(HistoryKind::End, "", ended).with_result(result));
        }
    }

    fn result_of_job(&self) -> Option<Result<String, String>> {
        let end = self.end.as_ref()?;
        Some(end.error.as_ref().map_or(Ok(end.status.to_string()), |error| Err(error.to_string())))
    }

    /// Returns the result of a request, once it has one.
    fn result_of(&self, entry: &HistoryEntry) -> Option<Result<String, String>> {
        let id = entry.id.as_deref().unwrap_or_default();
        let has_run = || self.times.contains_key(&JobStatus::Running.to_string());
        let answer = || self.orders.iter().find(|known| known.order.id == id)?.answer.clone();
        let savepoint = || Some(answer()?.map(|location| self.savepoint_at(&location).location));

        let result = match entry.kind {
            HistoryKind::Submission if has_run() => Some(Ok(String::new())),
            HistoryKind::Submission => self.result_of_job(),
            // The master answers before the job has ended.
            HistoryKind::Cancellation => {
                (self.status == JobStatus::Canceled).then(|| Ok(String::new()))
            }
            HistoryKind::Savepoint => savepoint(),
            HistoryKind::Stop => savepoint().or_else(|| self.unanswered_stop().map(Ok)),
            HistoryKind::Move => self.result_of_move(&entry.detail),
            HistoryKind::Checkpoint => answer(),
            _ => match self.handovers.status(id) {
                Some(HandoverStatus::Done(text)) => Some(Ok(text)),
                Some(HandoverStatus::Failed(reason)) => Some(Err(reason)),
                Some(HandoverStatus::Running(_)) | None => None,
            },
        };
        result.or_else(|| self.end.as_ref().map(|_| Err("the job ended before that".to_owned())))
    }

    fn result_of_move(&self, region: &str) -> Option<Result<String, String>> {
        let placement = &self.placement;
        if placement.region == region {
            let moved = placement.last_move.as_ref().filter(|change| change.to == region);
            return Some(Ok(moved.map(|change| change.text.clone()).unwrap_or_default()));
        }

        let is_wanted = placement.target.as_ref().is_some_and(|target| target.region == region);
        (!is_wanted).then(|| Err("another order has replaced this one".to_owned()))
    }
}

impl ClusterState {
    /// Applies the command of a request, and enters that into the histories of its jobs. A repetition changes nothing.
    pub(super) fn apply_request(
        &mut self,
        jobs: &[String],
        request: &Request,
        command: Command,
    ) -> Result<(), Refused> {
        let is_submission = request.entry.kind == HistoryKind::Submission;
        for record in jobs.iter().filter_map(|job| self.jobs.get(job)) {
            if record.has_request(request)? || is_submission {
                return Ok(());
            }
        }

        self.execute(command)?;

        for job in jobs {
            let Some(record) = self.jobs.get_mut(job) else { continue };
            if is_submission {
                let history =
                    JobHistory { requests: vec![request.clone()], ..JobHistory::default() };
                record.history = Some(Arc::new(history));
            } else if let Some(history) = record.history_mut() {
                history.add(request.clone());
            }
        }
        Ok(())
    }

    /// Brings the histories of some jobs up to date with their records.
    pub(super) fn update_histories(&mut self, jobs: &[String]) {
        // Older JobManagers keep none, and all must have the same cluster state.
        if !self.knows_requests() {
            return;
        }
        for id in jobs {
            if let Some(record) = self.jobs.get_mut(id) {
                record.update_history(id);
            }
        }
    }
}
