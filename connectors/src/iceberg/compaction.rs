//! Merges the small files of a table of upserts, and rewrites those with many deleted rows.
//!
//! It is a part of the sink's own commit, so no upsert can come in between. Rows stream from one file at a time into another.

use super::data_files::LocalFile;
use super::deletes::Positions;
use super::dialect;
use super::inventory::Listed;
use super::layout::Layout;
use super::projection::project;
use super::readings::Origin;
use super::scan::Scan;
use super::snapshot::NewSnapshot;
use super::table::Table;
use crate::kit::failpoints::failpoint;
use arrow_array::{BooleanArray, RecordBatch};
use arrow_select::filter::filter_record_batch;
use iceberg::spec::{DataFile, Transform};
use std::collections::{HashMap, HashSet};
use tidegate_engine::error::{Error, ErrorKind, Result};
use tidegate_engine::metrics::Counter;

/// The size of the files that a merge aims at, unless the table asks for smaller ones.
const TARGET_BYTES: u64 = 128 << 20;
const MIN_TARGET_BYTES: u64 = 1 << 20;
/// A request costs as much as reading these bytes, so no file counts as smaller.
const MIN_BYTES: u64 = 128 << 10;
const MIN_MERGED_FILES: usize = 3;
/// A file is rewritten once one in so many of its rows is deleted.
const DELETED_SHARE: u64 = 3;
/// A commit may rewrite one full file, and this many bytes for each that it adds.
const BYTES_PER_NEW_BYTE: u64 = 4;

/// A data file that may be rewritten.
pub(super) struct Candidate<'a> {
    file: &'a Listed,
    origin: Origin,
    deletes: &'a [Listed],
    /// All its deleted rows, if they have been read.
    positions: Option<&'a Positions>,
    is_worn: bool,
    live_bytes: u64,
}

impl<'a> Candidate<'a> {
    pub fn new(
        file: &'a Listed,
        origin: Origin,
        deletes: &'a [Listed],
        positions: Option<&'a Positions>,
    ) -> Self {
        let deleted =
            positions.map_or_else(|| deletes.iter().map(|file| file.rows).sum(), Positions::count);
        let live_share = 1.0 - deleted as f64 / file.rows.max(1) as f64;
        let live_bytes = MIN_BYTES.max((file.bytes as f64 * live_share) as u64);
        Candidate {
            file,
            origin,
            deletes,
            positions,
            is_worn: deleted > file.rows / DELETED_SHARE,
            live_bytes,
        }
    }

    /// Returns the rows that are not deleted, with the present columns of the table.
    fn live_rows(
        &self,
        table: &'a Table,
        layout: &'a Layout,
    ) -> Result<impl Iterator<Item = Result<RecordBatch>> + use<'a>> {
        let mut deleted = self.positions.cloned().unwrap_or_default();
        if self.positions.is_none() {
            deleted.add_deleted(table, self.file, self.deletes)?;
        }

        // Readers fill these columns in if a file lacks them, and would find nulls in the new one.
        let scan = Scan::open(table, self.file)?;
        let defaults = dialect::defaults(&layout.partitioning.schema_json, "initial-default");
        let spec = table.partitioning(self.file.partition.0)?.spec;
        let constants = spec.fields().iter().filter(|field| field.transform == Transform::Identity);
        for id in constants
            .map(|field| field.source_id.to_string())
            .chain(defaults.into_iter().map(|(id, _)| id))
        {
            scan.expect_column(&id)?;
        }

        let mut positions = 0..;
        Ok(scan.map(move |batch| {
            let batch = batch?;
            let is_live: Vec<_> = positions
                .by_ref()
                .take(batch.num_rows())
                .map(|row| !deleted.contains(row))
                .collect();
            project(
                filter_record_batch(&batch, &BooleanArray::from(is_live))
                    .map_err(Error::internal)?,
                &layout.columns,
            )
        }))
    }
}

pub(super) struct Compactor {
    /// The files that this attempt has failed to read.
    unreadable: HashSet<String>,
    rewritten_bytes: Counter,
}

impl Compactor {
    pub fn new(rewritten_bytes: Counter) -> Self {
        Compactor { unreadable: HashSet::new(), rewritten_bytes }
    }

    /// Adds new files to a snapshot, and returns the URLs of those that they replace.
    pub fn run(
        &mut self,
        snapshot: &mut NewSnapshot<'_>,
        mut candidates: Vec<Candidate<'_>>,
    ) -> Result<Vec<String>> {
        let table = snapshot.table;
        let target = table
            .property("write.target-file-size-bytes")
            .unwrap_or(TARGET_BYTES)
            .clamp(MIN_TARGET_BYTES, TARGET_BYTES);
        let layout = Layout::of(table)?;
        candidates.retain(|candidate| {
            layout.unwritable.is_empty() && !self.unreadable.contains(&candidate.file.url)
        });

        let added: u64 =
            snapshot.added_files().map(|file| MIN_BYTES.max(file.file_size_in_bytes())).sum();
        let mut budget = TARGET_BYTES + BYTES_PER_NEW_BYTE * added;
        let mut replaced = Vec::new();

        let mut groups = plan(candidates, target);
        while let Some(mut group) = groups.pop().filter(|_| budget > 0) {
            match self.rewrite(table, &layout, &group) {
                Ok(file) => {
                    budget = budget.saturating_sub(bytes_of(&group));
                    file.into_iter()
                        .for_each(|file| snapshot.add_own(group[0].file.partition.0, file));
                    replaced.extend(group.iter().map(|candidate| candidate.file.url.clone()));
                }
                Err(error)
                    if let Some(position) = group
                        .iter()
                        .position(|candidate| self.unreadable.contains(&candidate.file.url)) =>
                {
                    let url = &group.remove(position).file.url;
                    if self.unreadable.len() == 1 {
                        tracing::warn!(
                            "compactions of the table {} leave out files such as {url}: {error}",
                            table.name
                        );
                    }
                    budget = budget.saturating_sub(MIN_BYTES);
                    groups.extend((group.len() > 1).then_some(group));
                }
                // The commit is right without it, and must not wait for a timeout of each group.
                Err(error) => {
                    tracing::warn!("could not compact the table {}: {error}", table.name);
                    break;
                }
            }
        }
        Ok(replaced)
    }

    /// Writes the live rows of some files into one; `None` if they have none.
    fn rewrite(
        &mut self,
        table: &Table,
        layout: &Layout,
        group: &[Candidate<'_>],
    ) -> Result<Option<DataFile>> {
        let batches = group.iter().flat_map(|candidate| {
            let rows: Box<dyn Iterator<Item = _>> = match candidate.live_rows(table, layout) {
                Ok(rows) => Box::new(rows),
                Err(error) => Box::new(std::iter::once(Err(error))),
            };
            rows.map(|batch| (&candidate.file.url, batch))
        });
        let batches = batches.filter_map(|(url, batch)| match batch {
            Ok(rows) if rows.num_rows() == 0 => None,
            Err(error) if error.kind() != ErrorKind::External => {
                self.unreadable.insert(url.clone());
                Some(Err(error))
            }
            batch => Some(batch),
        });

        let mut batches = batches.peekable();
        if batches.peek().is_none() {
            return Ok(None);
        }

        let (spec, partition) = group[0].file.partition.clone();
        let mut local = LocalFile::of_rows(layout, group[0].origin, batches)?;
        local.set_partition(&table.partitioning(spec)?, partition);
        let file = local.upload(table)?;
        failpoint!("iceberg::after_compaction");

        self.rewritten_bytes.add(file.file_size_in_bytes());
        Ok(Some(file))
    }
}

fn bytes_of(group: &[Candidate<'_>]) -> u64 {
    group.iter().map(|candidate| candidate.live_bytes).sum()
}

/// Returns the groups of files that each become one. Those that save the most files come last.
fn plan(mut candidates: Vec<Candidate<'_>>, target: u64) -> Vec<Vec<Candidate<'_>>> {
    candidates.sort_by_key(|candidate| candidate.live_bytes);
    let mut partitions = HashMap::<_, Vec<_>>::new();
    for candidate in candidates {
        partitions
            .entry((&candidate.file.partition, candidate.origin))
            .or_default()
            .push(candidate);
    }

    let mut groups = Vec::<Vec<_>>::new();
    for mut files in partitions.into_values() {
        while let count @ 1.. = merged_count(files.iter().map(|file| file.live_bytes), target) {
            groups.push(files.drain(..count).collect());
        }
        groups.extend(files.into_iter().filter(|file| file.is_worn).map(|file| vec![file]));
    }

    // Keys that grow over time stay in their order.
    groups.iter_mut().for_each(|group| group.sort_by_key(|candidate| candidate.file.sequence));
    groups.sort_by_key(Vec::len);
    groups
}

/// Returns the number of the smallest files that are merged. A row is only rewritten if the size of its file doubles by that.
fn merged_count(ascending_sizes: impl Iterator<Item = u64>, target: u64) -> usize {
    let mut total = 0;
    let mut merged = 0;
    for (count, bytes) in (1..).zip(ascending_sizes) {
        if total >= target {
            break;
        }
        if count >= MIN_MERGED_FILES && bytes <= total {
            merged = count;
        }
        total += bytes;
    }
    merged
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_year_of_small_commits_leaves_few_files_and_rewrites_each_row_few_times() {
        const COMMITS: u64 = 100_000;
        let mut files = Vec::new();
        let mut rewritten = 0;

        for _ in 0..COMMITS {
            let merged: u64 =
                files.drain(..merged_count(files.iter().copied(), TARGET_BYTES)).sum();
            rewritten += merged;
            files.extend([merged, MIN_BYTES].into_iter().filter(|bytes| *bytes > 0));
            files.sort_unstable();
            assert!(files.partition_point(|bytes| *bytes < TARGET_BYTES / 2) <= 12, "{files:?}");
        }
        assert!(rewritten <= 10 * COMMITS * MIN_BYTES);
    }
}
