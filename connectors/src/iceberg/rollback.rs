//! Notices that a table was rolled back. That takes rows away, and leaves the marker as it is.

use super::catalog::Catalog;
use super::history::{History, Order};
use super::marker::Marker;
use super::table::Table;
use crate::kit::advice::READ_AGAIN;
use crate::kit::bundle::{Committable, Run, find_bundles};
use serde_json::json;
use std::collections::BTreeMap;
use tidegate_engine::error::{Error, Result};

/// The answer to rows that a rollback has taken, and that the job no longer has.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum OnLoss {
    /// People roll a table of appends back to get rid of bad rows.
    Warn,
    Fail,
}

impl OnLoss {
    fn report(self, table: &Table, run: Run, snapshot: i64) -> Result {
        let loss = format!(
            "the table {} was rolled back, and lacks rows that the job has written",
            table.name
        );
        if self == OnLoss::Warn {
            tracing::warn!("{loss}");
            return Ok(());
        }
        Err(Error::user(format_args!(
            "{loss}; make its snapshot {snapshot} current again, resume from a checkpoint of the time that it has now, or remove its \
             property {} to go on without them (a mirror gets them back with {READ_AGAIN})",
            Marker::property(run)
        )))
    }

    /// Looks for a rollback while the job runs.
    pub fn check(self, catalog: &mut Catalog, table: &Table, run: Run, marker: &Marker) -> Result {
        let Some((id, order)) = marker.snapshot.filter(|(id, _)| !is_ancestor(&table.history, *id))
        else {
            return Ok(());
        };

        // After two commits of other writers, only the whole history tells. A shared table needs it for each commit, which a mere
        // warning isn't worth.
        let is_lost = is_rolled_back(&table.history, id, order)
            || self == OnLoss::Fail && is_rolled_back(&catalog.load_history()?, id, order);
        if is_lost { self.report(table, run, id) } else { Ok(()) }
    }
}

/// Sets the marker back after a rollback, so that the rows that wait in the restored checkpoint are written again.
pub(super) fn recover(
    catalog: &mut Catalog,
    table: Table,
    restored: &[Committable],
    on_loss: OnLoss,
) -> Result<Table> {
    let run = restored[0].run;
    let stored = Marker::stored(run, &table)?.unwrap_or_default();
    let Some((id, order)) = stored.snapshot.filter(|(id, _)| table.version().0 != Some(*id)) else {
        return Ok(table);
    };
    let history = catalog.load_history()?;
    if !is_rolled_back(&history, id, order) {
        return Ok(table);
    }

    let surviving = history.main_branch().find_map(|snapshot| Marker::of_snapshot(run, snapshot));
    let is_known =
        surviving.is_some() || stored.first.is_some_and(|first| reaches_before(&history, first));
    if !is_known || lacks_rows(&history, surviving.clone(), restored) {
        return on_loss.report(&table, run, id).map(|()| table);
    }

    tracing::warn!(
        "the table {} was rolled back; writes the rows that wait in the checkpoint again",
        table.name
    );
    let update = match surviving {
        Some(mut marker) => {
            marker.first = stored.first;
            marker.readings = stored
                .readings
                .rolled_back_to(marker.snapshot.map_or(0, |(_, (sequence, _))| sequence));
            marker.update(run)
        }
        None => json!({ "action": "remove-properties", "removals": [Marker::property(run)] }),
    };
    if catalog.commit(&table, vec![table.same_main_branch()], json!([update]))?.is_none() {
        return Err(table.conflict());
    }
    catalog.load_same(run.table)
}

fn is_ancestor(history: &History, id: i64) -> bool {
    history
        .main_branch()
        .any(|snapshot| snapshot.snapshot_id == id || snapshot.parent_snapshot_id == Some(id))
}

fn is_rolled_back(history: &History, id: i64, order: Order) -> bool {
    !is_ancestor(history, id) && reaches_before(history, order)
}

/// Returns `true` unless expiry hides what the main branch had at some time.
fn reaches_before(history: &History, order: Order) -> bool {
    history.main_branch().last().is_none_or(|oldest| oldest.order() < order)
}

/// Returns `true` if rows are neither in the table, up to the surviving marker, nor in the checkpoint.
fn lacks_rows(history: &History, surviving: Option<Marker>, restored: &[Committable]) -> bool {
    let run = restored[0].run;
    let since = surviving.as_ref().and_then(|marker| marker.snapshot).map(|(_, order)| order);
    let undone = history.snapshots.iter().filter(|snapshot| Some(snapshot.order()) > since);
    if undone
        .filter_map(|snapshot| Marker::of_snapshot(run, snapshot))
        .any(|marker| marker.generation < run.generation)
    {
        return true;
    }

    // The last entry of a subtask stays: its oldest bundle that waits, or else its end.
    let ends = restored.iter().map(|committable| (committable.subtask, committable.end()));
    let starts = find_bundles(restored)
        .into_iter()
        .rev()
        .map(|(subtask, segments)| (subtask, segments.start));
    let first_waiting: BTreeMap<_, _> = ends.chain(starts).collect();
    Marker::for_run(surviving, run).is_some_and(|marker| {
        first_waiting.iter().any(|(subtask, first)| marker.committed(*subtask) < *first)
    })
}
