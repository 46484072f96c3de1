//! Prepares the snapshot for some bundles, on top of one version of the table.

use super::compaction::Compactor;
use super::inventory::Inventory;
use super::keys::key_columns;
use super::layout::Layout;
use super::lists::FileList;
use super::marker::Marker;
use super::readings::{Reading, Readings};
use super::snapshot::NewSnapshot;
use super::table::Table;
use super::upserts::{Changed, Removal};
use crate::kit::advice::OWNS_TABLE;
use crate::kit::bundle::Run;
use serde_json::{Value, json};
use std::time::Instant;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::metrics::Gauge;

/// The table property that turns compaction off, for catalogs that do it themselves.
const COMPACTS: &str = "tidegate.compact";

/// A compaction makes a commit slower, so one that keeps losing to other writers goes without.
const MAX_TRIES_WITH_COMPACTION: u32 = 2;

/// The bundles of one commit.
pub(super) struct Bundles<'a> {
    pub run: Run,
    pub lists: &'a [FileList],
    pub layout: &'a Layout,
    /// The number of snapshots that were prepared for them in vain.
    pub lost_tries: u32,
}

/// A snapshot whose files are stored. It is sent again as it is while the table stays the same.
pub(super) struct Proposal {
    pub base: (Option<i64>, i64),
    pub snapshot: i64,
    pub updates: Value,
    pub manifests: usize,
    pub own_files: Vec<String>,
}

pub(super) struct Proposer {
    /// The columns that identify a row; none for appends.
    pub key: Vec<String>,
    pub is_declared_owner: bool,
    pub compactor: Compactor,
    pub scan_seconds: Gauge,
}

impl Proposer {
    /// Prepares the commit of those bundles of which the table has no rows; `None` if there are none.
    pub fn propose(
        &mut self,
        table: &Table,
        mut marker: Marker,
        bundles: &Bundles<'_>,
    ) -> Result<Option<Proposal>> {
        let Bundles { run, lists, layout, .. } = *bundles;
        let mut files = Vec::new();
        let mut changed = Changed::default();
        let mut swept = None;
        for list in lists {
            if marker.committed(list.subtask) <= list.segments.start && changed.add(&list.keys) {
                marker.advance(list.subtask, list.segments.end);
                files.extend(list.files(layout)?);
                swept = swept.or(list.reading.and_then(|step| {
                    marker.readings.note(step, table.metadata.next_sequence_number())
                }));
            }
        }
        if !changed.has_bundles() {
            return Ok(None);
        }

        let mut snapshot = NewSnapshot::new(table)?;
        files.into_iter().for_each(|file| snapshot.add(layout.partitioning.spec.spec_id(), file));
        let stored = self
            .remove_old_rows(&mut snapshot, &changed, swept, &marker.readings, bundles)
            .and_then(|()| snapshot.store());
        let mut description = stored.inspect_err(|_| table.store.discard(&snapshot.own_files))?;

        marker.snapshot = Some((snapshot.id, snapshot.order));
        if Marker::stored(run, table)?.is_none() {
            marker.first = Some(snapshot.order);
        }
        description["summary"]["tidegate"] = marker.for_summary(run).into();

        Ok(Some(Proposal {
            base: table.version(),
            snapshot: snapshot.id,
            updates: json!([{ "action": "add-snapshot", "snapshot": description }, table.move_main_branch(snapshot.id), marker.update(run)]),
            manifests: snapshot.manifests.len(),
            own_files: snapshot.own_files,
        }))
    }

    fn remove_old_rows(
        &mut self,
        snapshot: &mut NewSnapshot<'_>,
        changed: &Changed<'_>,
        swept: Option<Reading>,
        readings: &Readings,
        bundles: &Bundles<'_>,
    ) -> Result {
        let table = snapshot.table;
        let key = key_columns(bundles.layout.schema(), &self.key)?;
        let Some(first_column) = key.first() else { return Ok(()) };

        let began = Instant::now();
        let inventory = Inventory::load(table, &snapshot.manifests, |file| {
            changed.may_be_in(file, first_column.id)
        })?;
        let mut removal = Removal::new(snapshot, &inventory)?;
        if let Some(reading) = swept {
            self.check_owner(table, bundles.run)?;
            removal.sweep(reading);
        }
        removal.delete_old_rows(changed, &key)?;
        self.scan_seconds.set(began.elapsed().as_secs_f64());

        if bundles.lost_tries < MAX_TRIES_WITH_COMPACTION && table.property(COMPACTS) != Some(false)
        {
            removal.compact(&mut self.compactor, readings)?;
        }
        removal.finish()
    }

    /// The job has owned the table when it began its repair, but the table or the program may have changed since.
    fn check_owner(&self, table: &Table, run: Run) -> Result {
        if self.is_declared_owner || Marker::is_creator(run, table) {
            return Ok(());
        }
        Err(Error::user(format_args!(
            "could not delete the rows of the table {} that its source has lost: it may have rows of others; set {OWNS_TABLE} to \
             delete those too, or start from scratch to keep all",
            table.name
        )))
    }
}
