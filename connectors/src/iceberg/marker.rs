//! The table property that says which rows of a job are in the table.
//!
//! It is set in the same request as their snapshot, and that request fails if another snapshot came first. A property, unlike
//! the summary of a snapshot, survives the expiry of snapshots.

use super::history::{History, Order, Snapshot};
use super::readings::Readings;
use super::schema::IS_CREATED;
use super::table::Table;
use crate::kit::advice::ALLOW_REEMIT;
use crate::kit::bundle::{Committable, Run};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::hash::random;

const PREFIX: &str = "tidegate.";

/// The progress of the newest run that has committed. All rows of earlier generations are in the table: no checkpoint of a run
/// completes before it has committed what it has inherited.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Marker {
    pub generation: u64,
    attempt: u64,
    /// The number of committed segments, by subtask.
    segments: BTreeMap<u32, u64>,
    /// The snapshot with which it was set, and the place of the job's first one. Earlier versions have stored neither.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<(i64, Order)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first: Option<Order>,
    #[serde(default, skip_serializing_if = "Readings::is_empty")]
    pub readings: Readings,
}

impl Marker {
    pub fn property(run: Run) -> String {
        format!("{PREFIX}{:016x}", run.lineage)
    }

    /// Returns `true` if another job has written to the table, or this one before it started from scratch.
    pub fn has_others(run: Run, table: &Table) -> bool {
        let names = table.history.properties.keys();
        let mut lineages =
            names.filter_map(|name| u64::from_str_radix(name.strip_prefix(PREFIX)?, 16).ok());
        lineages.any(|lineage| lineage != run.lineage)
    }

    /// Returns `true` if the job owns the table without a declaration.
    pub fn is_creator(run: Run, table: &Table) -> bool {
        table.property(IS_CREATED) == Some(true) && !Marker::has_others(run, table)
    }

    pub fn parse(run: Run, history: &History) -> serde_json::Result<Option<Self>> {
        let json = history.properties.get(&Marker::property(run));
        json.map(|json| serde_json::from_str(json)).transpose()
    }

    /// Returns the marker of a job, whichever run has set it.
    pub fn stored(run: Run, table: &Table) -> Result<Option<Self>> {
        Marker::parse(run, &table.history).map_err(|error| {
            Error::user(format_args!(
                "invalid property {} of the table {}: {error}; put back its value",
                Marker::property(run),
                table.name
            ))
        })
    }

    /// Returns the progress of a run; `None` if another run has taken its place.
    pub fn of(run: Run, table: &Table) -> Result<Option<Self>> {
        Ok(Marker::for_run(Marker::stored(run, table)?, run))
    }

    pub fn for_run(stored: Option<Self>, run: Run) -> Option<Self> {
        match stored {
            Some(marker) if marker.generation >= run.generation => {
                (marker.attempt == run.attempt).then_some(marker)
            }
            earlier => Some(Marker {
                generation: run.generation,
                attempt: run.attempt,
                segments: BTreeMap::new(),
                ..earlier.unwrap_or_default()
            }),
        }
    }

    /// Returns the update that stores it.
    pub fn update(&self, run: Run) -> Value {
        json!({ "action": "set-properties", "updates": { Marker::property(run): json!(self).to_string() } })
    }

    /// Returns its copy for the summary of its snapshot, which a rollback brings back.
    pub fn for_summary(&self, run: Run) -> String {
        let progress =
            Marker { snapshot: None, first: None, readings: Readings::default(), ..self.clone() };
        json!((run.lineage, progress)).to_string()
    }

    pub fn of_snapshot(run: Run, snapshot: &Snapshot) -> Option<Self> {
        let (lineage, marker): (u64, Marker) =
            serde_json::from_str(snapshot.summary.tidegate.as_ref()?).ok()?;
        (lineage == run.lineage).then_some(Marker {
            snapshot: Some((snapshot.snapshot_id, snapshot.order())),
            ..marker
        })
    }

    pub fn committed(&self, subtask: u32) -> u64 {
        self.segments.get(&subtask).copied().unwrap_or(0)
    }

    pub fn advance(&mut self, subtask: u32, end: u64) {
        self.segments.insert(subtask, end);
    }
}

/// Returns the run of a new attempt. Fails if the table has rows from after the restored checkpoint.
pub(super) fn next_run(
    table: &Table,
    restored: &[Committable],
    may_reemit: bool,
    is_checkpointed: bool,
) -> Result<Run> {
    let anew = Run {
        attempt: random(),
        lineage: random(),
        generation: 0,
        table: table.metadata.uuid().as_u128(),
    };
    let Some(previous) = restored.first().map(|committable| committable.run) else {
        return Ok(anew);
    };

    // The newest committable of a subtask comes last.
    let ends: BTreeMap<_, _> =
        restored.iter().map(|committable| (committable.subtask, committable.end())).collect();
    let is_newest = Marker::of(previous, table)?
        .is_some_and(|marker| ends.iter().all(|(subtask, end)| marker.committed(*subtask) <= *end));
    if !is_newest && !may_reemit {
        return Err(Error::user(format_args!(
            "the table {} has rows that the job wrote after this checkpoint, and would get them again; resume from the newest \
             checkpoint, or set {ALLOW_REEMIT}",
            table.name
        )));
    }

    // Without checkpoints, a subtask may commit while another one still has inherited rows.
    Ok(if is_newest && is_checkpointed {
        Run { attempt: anew.attempt, generation: previous.generation + 1, ..previous }
    } else {
        anew
    })
}
