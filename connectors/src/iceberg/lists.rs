//! Brings the files of all subtasks together, for one snapshot.
//!
//! Each subtask stores the list of its files beside the table's data. The first one that has a list commits all lists, and
//! deletes them. Lists are only messages: a subtask waits until the marker covers its bundle, and commits if nobody else does.

use super::changes::LastChanges;
use super::layout::Layout;
use super::partitioning::Partitioning;
use super::table::Table;
use crate::kit::bundle::{Bundle, Cause, Progress};
use crate::kit::failpoints::failpoint;
use iceberg::spec::{DataFile, FormatVersion, read_data_files_from_avro, write_data_files_to_avro};
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::time::{Duration, Instant};
use tidegate_engine::checkpoint::codec;
use tidegate_engine::checkpoint::marks::Step;
use tidegate_engine::error::{Error, ErrorKind, Result};
use tidegate_engine::hash::random;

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
#[derive(Serialize, Deserialize)]
pub(super) struct FileList {
    pub subtask: u32,
    pub segments: Range<u64>,
    avro: Vec<u8>,
    /// For upserts: the changed keys, sorted.
    pub keys: Vec<Vec<u8>>,
    pub reading: Option<(Step, u64)>,
}

impl FileList {
    pub fn new(
        subtask: u32,
        segments: Range<u64>,
        files: Vec<DataFile>,
        changes: Option<LastChanges>,
        layout: &Layout,
    ) -> Result<Self> {
        let mut avro = Vec::new();
        write_data_files_to_avro(
            &mut avro,
            files,
            &layout.partitioning.value_type,
            FormatVersion::V2,
        )
        .map_err(Error::internal)?;
        let keys = changes.map(LastChanges::into_sorted_keys).unwrap_or_default();
        Ok(FileList { subtask, segments, avro, keys, reading: layout.reading })
    }

    pub fn files(&self, layout: &Layout) -> Result<Vec<DataFile>> {
        let Partitioning { schema, spec, value_type, .. } = &layout.partitioning;
        read_data_files_from_avro(
            &mut &self.avro[..],
            schema,
            spec.spec_id(),
            value_type,
            FormatVersion::V2,
        )
        .map_err(Error::internal)
    }
}

/// The lists that a subtask must commit, its own first.
pub(super) struct Gathered {
    pub lists: Vec<FileList>,
    /// The stored lists that it must delete afterwards.
    pub urls: Vec<String>,
    /// `true` if another subtask has probably committed meanwhile.
    pub is_late: bool,
}

/// One subtask's part in the exchange of lists.
pub(super) struct Exchange {
    pub attempt: u64,
    pub parallelism: u32,
    pub roll_every: Duration,
    pub has_upserts: bool,
}

impl Exchange {
    pub fn gather(
        &self,
        table: &Table,
        bundle: &Bundle,
        own: FileList,
        progress: &Progress,
    ) -> Result<Gathered> {
        let mut gathered = Gathered { lists: vec![own], urls: Vec::new(), is_late: false };
        if self.parallelism == 1 {
            return Ok(gathered);
        }

        match self.wait_for_turn(table, bundle, &gathered.lists[0], progress) {
            Ok(urls) => gathered.read_lists(table, urls),
            // Where the bucket allows no listing or no deletion, the subtasks commit one after the other.
            Err(refusal) if refusal.kind() == ErrorKind::User => {
                progress.client.pause(
                    self.gather_time(bundle) * (bundle.subtask % self.parallelism)
                        / self.parallelism,
                )?;
            }
            Err(error) => return Err(error),
        }
        gathered.is_late = gathered.urls.is_empty();
        Ok(gathered)
    }

    fn gather_time(&self, bundle: &Bundle) -> Duration {
        if bundle.cause == Cause::Clock {
            MAX_GATHER_TIME.min(self.roll_every / 2)
        } else {
            Duration::ZERO
        }
    }

    /// Stores a list, and waits. Returns the URLs of the lists that this subtask must commit, its own first.
    fn wait_for_turn(
        &self,
        table: &Table,
        bundle: &Bundle,
        list: &FileList,
        progress: &Progress,
    ) -> Result<Vec<String>> {
        // The lists of a folder have the same run, and so the same layout.
        let folder =
            format!("{}/{:016x}-{:016x}", table.own_folder(), self.attempt, bundle.run.attempt);
        let own = format!("{folder}/{:05}-{:016x}", list.subtask, random());

        // These only try the rights, so that no list stays behind.
        progress.retry(|| table.store.list(&folder))?;
        progress.retry(|| table.store.delete(&format!("{folder}/probe")))?;

        failpoint!("iceberg::before_list");
        progress.retry(|| table.store.write(&own, codec::encode(list)?))?;
        failpoint!("iceberg::after_list");

        let began = Instant::now();
        let gather_time = self.gather_time(bundle);
        let takeover_time = if self.has_upserts { UPSERT_TAKEOVER_TIME } else { TAKEOVER_TIME };
        loop {
            let mut lists = progress.retry(|| table.store.list(&folder))?;
            let waited = began.elapsed();
            match lists.iter().position(|url| *url == own) {
                None => return Ok(Vec::new()),
                Some(0) if lists.len() >= self.parallelism as usize || waited >= gather_time => {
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
}

impl Gathered {
    /// Adds the lists of other subtasks, as far as they fit into one commit.
    fn read_lists(&mut self, table: &Table, mut urls: Vec<String>) {
        let mut taken = 1;
        while let Some(url) = urls.get(taken)
            && self.lists.iter().map(|list| list.keys.len()).sum::<usize>() < MAX_KEYS
        {
            // A list that can't be read is left to its subtask.
            self.lists
                .extend(table.store.read(url).ok().and_then(|bytes| codec::decode(&bytes).ok()));
            taken += 1;
        }

        urls.truncate(taken);
        self.urls = urls;
    }
}
