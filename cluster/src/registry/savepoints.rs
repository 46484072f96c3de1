//! The savepoints of a job.

use super::{ClusterState, JobRecord};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::path::{Path, PathBuf};
use tidegate_actors::checkpoint_storage::Location;
use tidegate_actors::cluster_client::{JobSpec, OrderAction};

/// The savepoints that a job keeps: those of each night for almost three years.
const MAX_SAVEPOINTS: usize = 1000;

/// A savepoint of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Savepoint {
    /// Its absolute path, or its URL.
    pub location: String,
    /// Time of its completion, in milliseconds since 1970; `null` if it is from before version 0.2.
    pub at: Option<i64>,
    /// The size of its state; `null` if the job's program is from before version 0.2.
    pub bytes: Option<u64>,
    /// `true` if the cluster has deleted it. Routes don't list those.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[schemars(skip)]
    pub is_deleted: bool,
}

/// Returns one spelling of a location in a job's arguments or reports.
pub(crate) fn absolute(spec: &JobSpec, location: &str) -> PathBuf {
    match Location::parse(location.as_ref()) {
        Ok(Location::Local(path)) => Path::new(&spec.folder).join(path),
        Ok(Location::Bucket(url)) => url.into(),
        Err(_) => location.into(),
    }
}

pub(super) fn is_savepoint(location: &str) -> bool {
    location.rsplit('/').next().is_some_and(|name| name.starts_with("savepoint-"))
}

impl JobRecord {
    /// Returns the savepoints that users have requested, oldest first, also those that were deleted.
    pub(crate) fn savepoints(&self) -> Cow<'_, [Savepoint]> {
        if let Some(history) = &self.history {
            return Cow::Borrowed(&history.savepoints);
        }

        let orders = self.orders.iter().filter(|known| known.order.action.takes_savepoint());
        let locations = orders.filter_map(|known| known.answer.as_ref()?.as_ref().ok());
        locations.map(|location| self.savepoint_at(location)).collect()
    }

    /// Returns the savepoints that were not deleted, oldest first.
    pub(crate) fn kept_savepoints(&self) -> Vec<Savepoint> {
        self.savepoints().iter().filter(|savepoint| !savepoint.is_deleted).cloned().collect()
    }

    /// Returns the savepoint at a location, which may be relative to the job's folder.
    pub(crate) fn find_savepoint(&self, location: &str) -> Option<Savepoint> {
        let wanted = absolute(&self.spec, location);
        self.savepoints().iter().rfind(|known| wanted == Path::new(&known.location)).cloned()
    }

    /// Returns the savepoint of a stop whose master has died before its answer, once the job has ended.
    pub(super) fn unanswered_stop(&self) -> Option<String> {
        let is_open = self.orders.iter().any(|known| {
            matches!(known.order.action, OrderAction::Stop { .. }) && known.answer.is_none()
        });
        let newest = self.checkpoint_location().filter(|location| is_savepoint(location))?;
        let has_finished = self.end.as_ref().is_some_and(|end| end.error.is_none());
        (is_open && has_finished).then(|| self.savepoint_at(newest).location)
    }

    pub(super) fn add_savepoint(&mut self, location: &str, bytes: Option<u64>, at: i64) {
        let savepoint = Savepoint { at: Some(at), bytes, ..self.savepoint_at(location) };
        let Some(history) = self.history_mut() else { return };

        let savepoints = &mut history.savepoints;
        savepoints.retain(|known| known.location != savepoint.location);
        savepoints.push(savepoint);
        if savepoints.len() > MAX_SAVEPOINTS {
            let oldest = savepoints.iter().position(|known| known.is_deleted);
            savepoints.remove(oldest.unwrap_or(0));
        }
    }

    pub(super) fn savepoint_at(&self, location: &str) -> Savepoint {
        let location = absolute(&self.spec, location).to_string_lossy().into_owned();
        Savepoint { location, at: None, bytes: None, is_deleted: false }
    }
}

impl ClusterState {
    pub(super) fn record_disposal(&mut self, job: &str, location: &str) {
        let history = self.jobs.get_mut(job).and_then(JobRecord::history_mut);
        for savepoint in history.into_iter().flat_map(|history| &mut history.savepoints) {
            savepoint.is_deleted |= savepoint.location == location;
        }
    }
}
