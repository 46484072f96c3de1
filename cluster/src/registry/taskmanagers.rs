//! The TaskManagers of a cluster, so that users see which ones were lost, also after the loss of the leader.

use super::ClusterState;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// The lost TaskManagers that the cluster state keeps.
const MAX_LOST: usize = 50;

/// A TaskManager in the cluster state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskManagerRecord {
    /// The address of its machine.
    pub host: IpAddr,
    /// The folder of its logs.
    pub folder: String,
    /// Its name, if the cluster has started it; otherwise empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub instance: String,
    /// Time of its first report, in milliseconds since 1970.
    pub since: i64,
    /// Its loss; `None` while it reports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost: Option<TaskManagerLoss>,
}

impl TaskManagerRecord {
    /// Returns `true` for a TaskManager with this folder on this machine. Older programs don't report their folder.
    fn is_at(&self, host: IpAddr, folder: &str) -> bool {
        !folder.is_empty() && (self.host, self.folder.as_str()) == (host, folder)
    }
}

/// The loss of a TaskManager.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskManagerLoss {
    /// Time of the loss, in milliseconds since 1970.
    pub at: i64,
    /// The reason.
    pub reason: String,
}

impl ClusterState {
    pub(super) fn add_taskmanager(
        &mut self,
        id: String,
        host: IpAddr,
        folder: String,
        instance: String,
        at: i64,
    ) {
        // A lost TaskManager that was started again has another id, and the same folder.
        self.taskmanagers.retain(|_, known| known.lost.is_none() || !known.is_at(host, &folder));

        let known = self.taskmanagers.entry(id).or_insert(TaskManagerRecord {
            host,
            folder,
            instance,
            since: at,
            lost: None,
        });
        known.lost = None;
    }

    /// Removes a TaskManager, or keeps it with the reason of its loss.
    pub(super) fn remove_taskmanager(&mut self, id: &str, loss: Option<String>, at: i64) {
        let Some(mut gone) = self.taskmanagers.remove(id) else {
            return;
        };
        let Some(reason) = loss else {
            return;
        };
        let is_replaced =
            self.taskmanagers.values().any(|other| other.is_at(gone.host, &gone.folder));
        if is_replaced {
            return;
        }

        gone.lost.get_or_insert(TaskManagerLoss { at, reason });
        self.taskmanagers.insert(id.to_owned(), gone);

        let mut lost: Vec<(i64, String)> = self
            .taskmanagers
            .iter()
            .filter_map(|(id, known)| Some((known.lost.as_ref()?.at, id.clone())))
            .collect();
        lost.sort_unstable();
        let surplus = lost.len().saturating_sub(MAX_LOST);
        for (_, id) in &lost[..surplus] {
            self.taskmanagers.remove(id);
        }
    }
}
