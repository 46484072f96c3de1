//! Commits the bundles of all subtasks in one snapshot, exactly once.
//!
//! Each subtask stores the list of its files beside the table's data. The first one that has a list commits all lists, and
//! deletes them. Lists are only messages: a subtask waits until the marker covers its bundle, and commits if nobody else does.

use super::catalog::Catalog;
use super::changes::LastChanges;
use super::data_files;
use super::deletes::Changed;
use super::keys::key_columns;
use super::layout::Layout;
use super::marker::Marker;
use super::snapshot::NewSnapshot;
use super::table::Table;
use crate::kit::bundle::{Bundle, Cause, Contents, Progress, Run, Target};
use crate::kit::failpoints::failpoint;
use iceberg::spec::{
    DataFile, FormatVersion, NestedFieldRef, read_data_files_from_avro, write_data_files_to_avro,
};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::ops::Range;
use std::time::{Duration, Instant};
use tidegate_engine::build::OpenContext;
use tidegate_engine::checkpoint::codec;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::hash::random;
use tidegate_engine::metrics::{Counter, Gauge};

/// The longest wait for the lists of other subtasks, which may have no rows.
const MAX_GATHER_TIME: Duration = Duration::from_secs(10);
/// The time that the first subtask gets for its commit, before the others try.
const TAKEOVER_TIME: Duration = Duration::from_secs(10);
/// The commit of upserts includes a scan of the table.
const UPSERT_TAKEOVER_TIME: Duration = Duration::from_secs(60);
/// Bounds the memory of a commit. Subtasks whose lists are left out commit them afterwards.
const MAX_KEYS: usize = 1_000_000;
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The files of one bundle.
#[derive(Clone, Serialize, Deserialize)]
struct FileList {
    subtask: u32,
    segments: Range<u64>,
    avro: Vec<u8>,
    /// For upserts: the changed keys, sorted.
    keys: Vec<Vec<u8>>,
}

impl FileList {
    fn new(
        subtask: u32,
        segments: Range<u64>,
        files: Vec<DataFile>,
        changes: Option<LastChanges>,
        layout: &Layout,
    ) -> Result<Self> {
        let mut avro = Vec::new();
        write_data_files_to_avro(&mut avro, files, &layout.partition_type, FormatVersion::V2)
            .map_err(Error::internal)?;
        let keys = changes.map(LastChanges::into_sorted_keys).unwrap_or_default();
        Ok(FileList { subtask, segments, avro, keys })
    }

    fn files(&self, layout: &Layout) -> Result<Vec<DataFile>> {
        read_data_files_from_avro(
            &mut &self.avro[..],
            &layout.schema,
            layout.spec.spec_id(),
            &layout.partition_type,
            FormatVersion::V2,
        )
        .map_err(Error::internal)
    }
}

/// The target of one subtask.
pub(super) struct TableTarget {
    catalog: Catalog,
    run: Run,
    /// The columns that this program fills.
    columns: Vec<NestedFieldRef>,
    /// The columns that identify a row; none for appends.
    key: Vec<String>,
    parallelism: usize,
    gather_time: Duration,
    conflicts: Counter,
    manifests: Gauge,
    scan_seconds: Gauge,
}

impl TableTarget {
    pub fn new(
        catalog: Catalog,
        run: Run,
        columns: Vec<NestedFieldRef>,
        key: Vec<String>,
        roll_every: Duration,
        context: &OpenContext<'_>,
    ) -> Self {
        let metrics = context.metrics().add_group("iceberg");
        TableTarget {
            catalog,
            run,
            columns,
            key,
            parallelism: context.parallelism() as usize,
            gather_time: MAX_GATHER_TIME.min(roll_every / 2),
            conflicts: metrics.counter("conflicts"),
            manifests: metrics.gauge("manifests"),
            scan_seconds: metrics.gauge("scan.seconds"),
        }
    }

    /// Returns the table, and the progress of a run in it; `None` if a later run has committed all its rows.
    fn load(&mut self, run: Run) -> Result<Option<(Table, Marker)>> {
        let table = self.catalog.load_same(run.table)?;
        if !self.key.is_empty() {
            table.check_upserts()?;
        }

        let name = &table.name;
        if let Some(column) = self
            .columns
            .iter()
            .find(|column| table.metadata.current_schema().field_by_id(column.id).is_none())
        {
            return Err(Error::user(format_args!(
                "the table {name} has lost its column '{}'; remove that field from the records, and resume from the checkpoint",
                column.name
            )));
        }

        match Marker::of(run, &table)? {
            None if run == self.run => Err(Error::fenced(format_args!(
                "another run of this job has taken over the table {name}"
            ))),
            marker => Ok(marker.map(|marker| (table, marker))),
        }
    }

    /// Stores a list, and waits for this subtask's turn. Returns the URLs of the lists that it must commit, its own first.
    fn gather(
        &self,
        table: &Table,
        bundle: &Bundle,
        list: &FileList,
        progress: &Progress,
    ) -> Result<Vec<String>> {
        if self.parallelism == 1 {
            return Ok(Vec::new());
        }

        // The lists of a folder have the same run, and so the same layout.
        let folder = format!(
            "{}/_tidegate/{:016x}-{:016x}",
            table.data_folder(),
            self.run.attempt,
            bundle.run.attempt
        );
        let own = format!("{folder}/{:05}-{:016x}", list.subtask, random());
        failpoint!("iceberg::before_list");
        progress.retry(|| table.write(&own, codec::encode(list)?))?;
        failpoint!("iceberg::after_list");

        let began = Instant::now();
        let gather_time =
            if bundle.cause == Cause::Clock { self.gather_time } else { Duration::ZERO };
        let takeover_time = if self.key.is_empty() { TAKEOVER_TIME } else { UPSERT_TAKEOVER_TIME };
        loop {
            let mut lists = progress.retry(|| table.list(&folder))?;
            let waited = began.elapsed();
            match lists.iter().position(|url| *url == own) {
                None => return Ok(Vec::new()),
                Some(0) if lists.len() >= self.parallelism || waited >= gather_time => {
                    return Ok(lists);
                }
                Some(position) if waited >= gather_time + takeover_time => {
                    lists.swap(0, position);
                    return Ok(lists);
                }
                Some(_) => progress.client.pause(MIN_POLL_INTERVAL.max(waited / 4))?,
            }
        }
    }

    /// Commits those lists of which the table has no rows. After an error it may be called again: the marker decides.
    fn commit(&mut self, run: Run, lists: &[FileList], layout: &Layout) -> Result {
        let Some((table, mut marker)) = self.load(run)? else {
            return Ok(());
        };

        let mut files = Vec::new();
        let mut changed = Changed::default();
        for list in lists {
            if marker.committed(list.subtask) <= list.segments.start && changed.add(&list.keys) {
                marker.advance(list.subtask, list.segments.end);
                files.extend(list.files(layout)?);
            }
        }
        if !changed.has_bundles() {
            return Ok(());
        }

        // Positions hold for one version of the table, so each try looks for them again.
        let began = Instant::now();
        let deletes = changed.delete_old_rows(&table, &key_columns(&layout.schema, &self.key)?)?;
        self.scan_seconds.set(began.elapsed().as_secs_f64());

        let mut snapshot = NewSnapshot::new(&table, layout);
        let description = snapshot.add(files, deletes)?;
        let parent = json!({ "type": "assert-ref-snapshot-id", "ref": "main", "snapshot-id": table.metadata.current_snapshot_id() });
        let updates = json!([
            { "action": "add-snapshot", "snapshot": description },
            table.move_main_branch(snapshot.id),
            { "action": "set-properties", "updates": { Marker::property(run): json!(marker).to_string() } },
        ]);

        failpoint!("iceberg::before_commit");
        if !self.catalog.commit(&table, vec![parent], updates)? {
            // The manifests stay: a proxy may have repeated a request that has succeeded.
            self.conflicts.inc();
            return Err(Error::external(format_args!(
                "another writer has changed the table {} first",
                table.name
            )));
        }
        failpoint!("iceberg::after_commit");
        self.manifests.set(snapshot.manifests as f64);
        Ok(())
    }
}

impl Target for TableTarget {
    fn publish(&mut self, bundle: &Bundle, progress: &Progress) -> Result {
        let mut written_from = None;

        // There is a second round only if an older run has committed the start of this bundle meanwhile.
        while let Some((table, marker)) = progress.retry(|| self.load(bundle.run))?
            && marker.committed(bundle.subtask) < bundle.end()
        {
            let first = marker.committed(bundle.subtask).max(bundle.first);
            if written_from.replace(first) == Some(first) {
                return Err(Error::user(format_args!(
                    "the table {} has not kept the property {}, without which rows would be written twice",
                    table.name,
                    Marker::property(bundle.run)
                )));
            }

            let contents = Contents::of(&bundle.segments[(first - bundle.first) as usize..])?;
            let layout = Layout::parse(contents.description.clone())?;
            let changes = (!self.key.is_empty()).then(|| LastChanges::of(&contents)).transpose()?;
            let files = data_files::write(&table, &layout, &contents, changes.as_ref(), progress)?;
            let own = FileList::new(bundle.subtask, first..bundle.end(), files, changes, &layout)?;

            let mut urls = self.gather(&table, bundle, &own, progress)?;
            let lists = read_lists(&table, own, &mut urls);
            progress.retry(|| self.commit(bundle.run, &lists, &layout))?;
            urls.iter().for_each(|url| table.discard(url));
        }
        Ok(())
    }
}

/// Returns the lists of a commit, and removes the URLs of those that have to wait for the next one.
fn read_lists(table: &Table, own: FileList, urls: &mut Vec<String>) -> Vec<FileList> {
    let mut lists = vec![own];
    let mut taken = 1;
    while let Some(url) = urls.get(taken)
        && lists.iter().map(|list| list.keys.len()).sum::<usize>() < MAX_KEYS
    {
        // A list that can't be read is left to its subtask.
        lists.extend(table.read(url).ok().and_then(|bytes| codec::decode(&bytes).ok()));
        taken += 1;
    }

    urls.truncate(taken);
    lists
}
