//! Tracks what the operators so far guarantee about the records of a stream, so that the next one knows what it receives.

use crate::graph::{
    ALIGNED_KIND, FOLLOWER_KIND, LEADER_KIND, PASS_KIND, WATERMARKS_KIND, adds_old_rows,
};
use crate::window::Results;

pub(super) const SORT_KIND: &str = "in_event_time_order";

/// The previous versions of rows in a stream of changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum OldRows {
    /// No operator has added them.
    #[default]
    Missing,
    /// User code has come between, which may have dropped them.
    Unknown,
    /// Each update and deletion has one.
    Present,
}

/// The guarantees of a stream. A source gives none.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Lineage {
    pub old_rows: OldRows,
    pub results: Results,
    /// `true` if the records are the unchanged results of a single operator for windows.
    pub is_from_windows: bool,
    /// `true` if the job has asked for records in the order of event time.
    pub is_sorted: bool,
}

impl Lineage {
    /// Returns the guarantees of records whose way is not known.
    pub fn unknown() -> Self {
        Lineage { old_rows: OldRows::Unknown, results: Results::Unknown, ..Lineage::default() }
    }

    /// Returns the guarantees after an operator of this kind.
    pub fn after(self, kind: &str) -> Self {
        let changed = Lineage {
            old_rows: self.old_rows.min(OldRows::Unknown),
            is_from_windows: false,
            ..self
        };

        match kind {
            PASS_KIND | "inspect" | "sampled" | "map_rows" | "rows_of" | "filter_rows" => self,
            LEADER_KIND | FOLLOWER_KIND => self,
            SORT_KIND => Lineage { is_sorted: true, ..self },
            WATERMARKS_KIND | ALIGNED_KIND => Lineage { is_sorted: false, ..self },
            _ if adds_old_rows(kind) => {
                Lineage { old_rows: OldRows::Present, results: Results::Final, ..changed }
            }
            "filter" => Lineage { is_from_windows: false, ..self },
            // A function of one record can't tell an early result from a final one.
            "map" | "filter_map" | "flat_map" | "async_map" | "try_map" | "try_filter"
            | "try_filter_map" | "try_flat_map" => changed,
            _ => changed.with_hidden_results(),
        }
    }

    /// Returns the guarantees after code that may keep the early results, or drop them.
    pub fn with_hidden_results(self) -> Self {
        let results = match self.results {
            Results::Final | Results::Corrected => Results::Final,
            Results::Unknown | Results::Early => Results::Unknown,
        };
        Lineage { results, is_from_windows: false, ..self }
    }

    /// Returns the guarantees of two streams together.
    pub fn and(self, other: Self) -> Self {
        // Both may have a result for the same key and window, so a second one proves nothing.
        let provable = |results| if results == Results::Unknown { Results::Final } else { results };

        Lineage {
            old_rows: self.old_rows.min(other.old_rows),
            results: provable(self.results).max(provable(other.results)),
            is_from_windows: false,
            is_sorted: self.is_sorted && other.is_sorted,
        }
    }

    /// Returns the guarantees of the last operator's side output.
    pub fn of_side_output(self) -> Self {
        Lineage { results: Results::Final, ..self.after("side output") }
    }
}
