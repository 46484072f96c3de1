//! The snapshots of a table, with no more of each than expiry and the search for a rollback need.

use serde::Deserialize;
use std::collections::{BTreeMap, HashMap};
use std::str::FromStr;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(super) struct History {
    pub snapshots: Vec<Snapshot>,
    pub refs: BTreeMap<String, Reference>,
    pub properties: BTreeMap<String, String>,
    pub current_snapshot_id: Option<i64>,
    statistics: Option<Vec<Statistics>>,
    partition_statistics: Option<Vec<Statistics>>,
    /// The position of each snapshot, by its id.
    #[serde(skip)]
    positions: HashMap<i64, usize>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(super) struct Snapshot {
    pub snapshot_id: i64,
    pub parent_snapshot_id: Option<i64>,
    pub sequence_number: i64,
    pub timestamp_ms: i64,
    pub manifest_list: String,
    pub summary: Summary,
}

/// A file in which another engine has described a snapshot.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(super) struct Statistics {
    pub snapshot_id: i64,
    pub statistics_path: String,
}

/// The sequence number and the time of a snapshot. In format version 1, all sequence numbers are 0.
pub(super) type Order = (i64, i64);

impl Snapshot {
    pub fn order(&self) -> Order {
        (self.sequence_number, self.timestamp_ms)
    }
}

#[derive(Default, Deserialize)]
pub(super) struct Summary {
    /// The marker that was set with the snapshot.
    pub tidegate: Option<String>,
}

/// A branch or a tag.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Reference {
    pub snapshot_id: i64,
    #[serde(rename = "type")]
    pub kind: String,
    pub min_snapshots_to_keep: Option<usize>,
    pub max_snapshot_age_ms: Option<i64>,
}

impl History {
    /// Reads the answer of a catalog to a load or a commit.
    pub fn parse(answer: &[u8]) -> serde_json::Result<Self> {
        #[derive(Deserialize)]
        struct Answer {
            metadata: History,
        }

        let mut history = serde_json::from_slice::<Answer>(answer)?.metadata;
        history.positions =
            history.snapshots.iter().map(|snapshot| snapshot.snapshot_id).zip(0..).collect();
        Ok(history)
    }

    pub fn property<T: FromStr>(&self, name: &str) -> Option<T> {
        self.properties.get(name)?.trim().to_lowercase().parse().ok()
    }

    /// Returns the files of statistics, each with the action that removes it from the table.
    pub fn statistics(&self) -> impl Iterator<Item = (&Statistics, &'static str)> {
        let kinds = [
            (&self.statistics, "remove-statistics"),
            (&self.partition_statistics, "remove-partition-statistics"),
        ];
        kinds
            .into_iter()
            .flat_map(|(files, action)| files.iter().flatten().map(move |file| (file, action)))
    }

    pub fn position_of_current(&self) -> Option<usize> {
        self.positions.get(&self.current_snapshot_id?).copied()
    }

    pub fn get(&self, id: i64) -> Option<&Snapshot> {
        Some(&self.snapshots[*self.positions.get(&id)?])
    }

    /// Returns a snapshot and its ancestors, as far as they are kept.
    pub fn ancestry(&self, id: Option<i64>) -> impl Iterator<Item = &Snapshot> {
        let first = id.and_then(|id| self.get(id));
        // Damaged metadata may have a cycle.
        std::iter::successors(first, |child| self.get(child.parent_snapshot_id?))
            .take(self.snapshots.len())
    }

    pub fn main_branch(&self) -> impl Iterator<Item = &Snapshot> {
        self.ancestry(self.current_snapshot_id)
    }
}
