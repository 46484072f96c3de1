//! Commits the bundles of one subtask exactly once, together with those of the others.

use super::catalog::Catalog;
use super::changes::LastChanges;
use super::compaction::Compactor;
use super::expiry::{self, EXPIRES};
use super::history::History;
use super::layout::Layout;
use super::lists::{Exchange, FileList};
use super::marker::Marker;
use super::proposal::{Bundles, Proposal, Proposer};
use super::rollback::OnLoss;
use super::schema::lost_column;
use super::table::Table;
use super::{IcebergSink, data_files};
use crate::kit::bundle::{Bundle, Contents, Progress, Run, Target};
use crate::kit::failpoints::failpoint;
use iceberg::spec::NestedFieldRef;
use std::sync::Arc;
use tidegate_engine::build::OpenContext;
use tidegate_engine::error::{Error, ErrorKind, Result};
use tidegate_engine::metrics::{Counter, Gauge};

/// The target of one subtask.
pub(super) struct TableTarget {
    catalog: Catalog,
    run: Run,
    /// The columns that this program fills.
    columns: Vec<NestedFieldRef>,
    /// The version for the present bundle, until a step fails.
    loaded: Option<Arc<Table>>,
    exchange: Exchange,
    proposer: Proposer,
    on_loss: OnLoss,
    expires: Option<bool>,
    has_warned_of_expiry: bool,
    conflicts: Counter,
    expired: Counter,
    manifests: Gauge,
}

impl TableTarget {
    pub fn new(
        sink: &IcebergSink,
        run: Run,
        columns: Vec<NestedFieldRef>,
        context: &OpenContext<'_>,
    ) -> Result<Self> {
        let metrics = context.metrics().add_group("iceberg");
        Ok(TableTarget {
            catalog: Catalog::new(&sink.access)?,
            run,
            columns,
            loaded: None,
            exchange: Exchange {
                attempt: run.attempt,
                parallelism: context.parallelism(),
                roll_every: sink.interval(),
                has_upserts: !sink.key.is_empty(),
            },
            proposer: Proposer {
                key: sink.key.clone(),
                is_declared_owner: sink.is_declared_owner,
                compactor: Compactor::new(metrics.counter("compacted.bytes")),
                scan_seconds: metrics.gauge("scan.seconds"),
            },
            on_loss: sink.on_loss(),
            expires: sink.expires,
            has_warned_of_expiry: false,
            conflicts: metrics.counter("conflicts"),
            expired: metrics.counter("expired.snapshots"),
            manifests: metrics.gauge("manifests"),
        })
    }

    fn load(&mut self) -> Result<Table> {
        let table = self.catalog.load_same(self.run.table)?;
        if self.exchange.has_upserts {
            table.check_upserts()?;
        }

        let schema = table.metadata.current_schema();
        match self.columns.iter().find(|column| schema.field_by_id(column.id).is_none()) {
            Some(column) => Err(lost_column(&table, &column.name)),
            None => Ok(table),
        }
    }

    /// Repeats a step until it succeeds, and loads the table again after each failure.
    fn with_table<R>(
        &mut self,
        progress: &Progress,
        mut step: impl FnMut(&mut Self, &Arc<Table>) -> Result<R>,
    ) -> Result<R> {
        let mut refused_version = None;
        progress.retry(|| {
            progress.client.pause(self.catalog.requested_pause())?;
            let table = match self.loaded.take() {
                Some(table) => table,
                None => self.load()?.into(),
            };

            // A refusal may be due to the old version: its keys expire, its files too, and another branch takes its next number.
            match step(self, &table) {
                Err(error)
                    if error.kind() == ErrorKind::User
                        && refused_version != Some(table.version()) =>
                {
                    refused_version = Some(table.version());
                    Err(Error::external(error.message()))
                }
                result => result.inspect(|_| self.loaded = Some(table)),
            }
        })
    }

    /// Returns the progress of a run; `None` if a later run has committed all its rows.
    fn marker(&self, run: Run, table: &Table) -> Result<Option<Marker>> {
        match Marker::of(run, table)? {
            None if run == self.run => Err(Error::fenced(format_args!(
                "another run of this job has taken over the table {}",
                table.name
            ))),
            marker => Ok(marker),
        }
    }

    /// Writes the segments of a bundle from `first` on, and commits them. Returns `true` if the catalog has confirmed that.
    fn publish_from(&mut self, first: u64, bundle: &Bundle, progress: &Progress) -> Result<bool> {
        let contents = Contents::of(&bundle.segments[(first - bundle.first) as usize..])?;
        let layout = Layout::parse(&contents.description)?;
        let changes = self.exchange.has_upserts.then(|| LastChanges::of(&contents)).transpose()?;
        let files = data_files::write(&layout, &contents, changes.as_ref(), |file| {
            self.with_table(progress, |_, table| file.upload(table))
        })?;
        files.iter().for_each(|file| progress.count_file(file.file_size_in_bytes()));

        let own = FileList::new(bundle.subtask, first..bundle.end(), files, changes, &layout)?;
        let gathered = self
            .table(progress)
            .and_then(|table| self.exchange.gather(&table, bundle, own, progress))?;
        if gathered.is_late {
            self.loaded = None;
        }

        let mut bundles =
            Bundles { run: bundle.run, lists: &gathered.lists, layout: &layout, lost_tries: 0 };
        let mut proposal = None;
        let answer = self.with_table(progress, |target, table| {
            target.commit(table, &mut bundles, &mut proposal)
        })?;
        let table = self.table(progress)?;
        table.store.discard(&gathered.urls);

        let Some(history) = answer else { return Ok(false) };
        self.loaded = None;
        self.expire(&table, &history);
        let marker = Marker::parse(bundle.run, &history).unwrap_or_default();
        Ok(Marker::for_run(marker, bundle.run)
            .is_some_and(|marker| marker.committed(bundle.subtask) >= bundle.end()))
    }

    fn table(&mut self, progress: &Progress) -> Result<Arc<Table>> {
        self.with_table(progress, |_, table| Ok(table.clone()))
    }

    /// Tries to commit, and returns the catalog's answer; `None` if the table has the bundles. The marker decides after an error.
    fn commit(
        &mut self,
        table: &Table,
        bundles: &mut Bundles<'_>,
        proposal: &mut Option<Proposal>,
    ) -> Result<Option<History>> {
        let Some(marker) = self.marker(bundles.run, table)? else { return Ok(None) };
        self.on_loss.check(&mut self.catalog, table, bundles.run, &marker)?;

        if let Some(outdated) = proposal.take_if(|proposal| proposal.base != table.version()) {
            bundles.lost_tries += 1;
            if self.has_lost(&outdated, table, &marker, bundles) {
                table.store.discard(&outdated.own_files);
            }
        }
        if proposal.is_none() {
            *proposal = self.proposer.propose(table, marker, bundles)?;
        }
        let Some(proposal) = proposal else { return Ok(None) };

        failpoint!("iceberg::before_commit");
        let Some(history) =
            self.catalog.commit(table, vec![table.same_main_branch()], proposal.updates.clone())?
        else {
            self.conflicts.inc();
            return Err(table.conflict());
        };
        failpoint!("iceberg::after_commit");
        self.manifests.set(proposal.manifests as f64);
        Ok(Some(history))
    }

    /// Returns `true` if a proposal has surely never been in the table. Its answer tells nothing: a proxy may have repeated a
    /// request that has succeeded. And its snapshot may have expired since, while others still have its files.
    fn has_lost(
        &mut self,
        proposal: &Proposal,
        table: &Table,
        marker: &Marker,
        bundles: &Bundles<'_>,
    ) -> bool {
        if table.history.get(proposal.snapshot).is_some() {
            return false;
        }
        let is_open = |list: &FileList| marker.committed(list.subtask) <= list.segments.start;
        if marker.snapshot.is_some() && bundles.lists.iter().all(is_open) {
            return true;
        }

        // Another subtask may have committed the same rows. No two snapshots get the same sequence number.
        let (_, last_sequence) = proposal.base;
        let has_winner = |history: &History| {
            let winner = history
                .snapshots
                .iter()
                .find(|snapshot| snapshot.sequence_number == last_sequence + 1);
            winner.is_some_and(|winner| winner.snapshot_id != proposal.snapshot)
        };
        has_winner(&table.history) || self.catalog.load_history().is_ok_and(|all| has_winner(&all))
    }

    /// Expires snapshots if that is wanted. No row depends on it, so a failure leaves it to the next commit.
    fn expire(&mut self, table: &Table, history: &History) {
        if self.expires.or(history.property(EXPIRES)) != Some(true) {
            return;
        }

        match expiry::expire(&mut self.catalog, table, history) {
            Ok(count) => self.expired.add(count as u64),
            Err(_) if self.has_warned_of_expiry => {}
            Err(error) => {
                self.has_warned_of_expiry = true;
                tracing::warn!(
                    "could not expire snapshots: {error}; if the catalog does that itself, set the table's {EXPIRES} to false"
                );
            }
        }
    }
}

impl Target for TableTarget {
    fn publish(&mut self, bundle: &Bundle, progress: &Progress) -> Result {
        self.loaded = None;
        let mut written_from = None;

        // There is a second round only if an older run has committed the start of this bundle meanwhile.
        while let Some(marker) =
            self.table(progress).and_then(|table| self.marker(bundle.run, &table))?
            && marker.committed(bundle.subtask) < bundle.end()
        {
            let first = marker.committed(bundle.subtask).max(bundle.first);
            if written_from.replace(first) == Some(first) {
                return Err(Error::user(format_args!(
                    "the table {} has not kept the property {}, without which rows would be written twice",
                    self.catalog.access.table,
                    Marker::property(bundle.run)
                )));
            }
            if self.publish_from(first, bundle, progress)? {
                break;
            }
        }
        Ok(())
    }
}
