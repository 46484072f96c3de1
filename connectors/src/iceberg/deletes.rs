//! Finds the rows that upserts replace, and writes their positions into delete files.
//!
//! Each commit scans the key's columns. An index would be faster, but a compaction would spoil it. Equality deletes would need no
//! scan, but some readers can't read them, and all others get slow.

use super::data_files::LocalFile;
use super::keys::{Keys, may_have_any};
use super::scan::Scan;
use super::table::Table;
use arrow_array::cast::AsArray;
use arrow_array::types::Int64Type;
use arrow_array::{ArrayRef, Int64Array, RecordBatch, StringArray};
use iceberg::arrow::schema_to_arrow_schema;
use iceberg::metadata_columns::{delete_file_path_field, delete_file_pos_field};
use iceberg::spec::{
    DataContentType, DataFile, DataFileFormat, ManifestEntryRef, NestedFieldRef, Schema, Struct,
};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::thread;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::sync::Mutex;

/// Most of the time for a small file is the latency of the store.
const CONCURRENT_FILES: usize = 4;
/// The words of a bit set that become one batch.
const BATCH_WORDS: usize = 64;

/// Delete files, by the id of their partitioning.
pub(super) type Deletes = BTreeMap<i32, Vec<DataFile>>;

/// The id of a partitioning, and the values of one partition.
type Partition = (i32, Struct);

/// A bit for each row, by the URL of its file. Keys that often change have many old rows, so lists would need more memory.
type Positions = BTreeMap<String, Vec<u64>>;

/// A file of the table.
struct Listed {
    partition: Partition,
    sequence_number: i64,
    entry: ManifestEntryRef,
}

/// The keys that a snapshot changes.
#[derive(Default)]
pub(super) struct Changed<'a> {
    keys: HashSet<&'a [u8]>,
    sorted: Vec<&'a [Vec<u8>]>,
}

impl<'a> Changed<'a> {
    /// Adds the sorted keys of a bundle. Returns `false` if another bundle has one of them: both rows would stay.
    pub fn add(&mut self, sorted: &'a [Vec<u8>]) -> bool {
        if sorted.iter().any(|key| self.keys.contains(&key[..])) {
            return false;
        }

        self.keys.extend(sorted.iter().map(Vec::as_slice));
        self.sorted.push(sorted);
        true
    }

    pub fn has_bundles(&self) -> bool {
        !self.sorted.is_empty()
    }

    /// Writes the files that delete the rows with these keys from this version of the table.
    pub fn delete_old_rows(&self, table: &Table, key: &[NestedFieldRef]) -> Result<Deletes> {
        let Some(first_column) = key.first() else { return Ok(Deletes::new()) };
        let (data, mut earlier): (Vec<_>, Vec<_>) = self
            .relevant_files(table, first_column.id)?
            .into_iter()
            .partition(|file| file.entry.content_type() == DataContentType::Data);

        let found = Mutex::new(HashMap::<Partition, Positions>::new());
        let oldest = AtomicI64::new(i64::MAX);
        in_parallel(&data, |Listed { partition, sequence_number, entry }| {
            let rows = self.find_rows(&Scan::open(table, entry.data_file())?, key)?;
            if !rows.is_empty() {
                oldest.fetch_min(*sequence_number, Relaxed);
                found
                    .lock()
                    .entry(partition.clone())
                    .or_default()
                    .insert(entry.file_path().to_owned(), rows);
            }
            Ok(())
        })?;

        // Otherwise each commit would delete all earlier versions of its rows again. Deletes apply to no newer files.
        let oldest = oldest.into_inner();
        earlier.retain(|file| {
            file.sequence_number >= oldest && found.lock().contains_key(&file.partition)
        });
        in_parallel(&earlier, |Listed { partition, entry, .. }| {
            Scan::open(table, entry.data_file())?.read(&position_columns(), |columns| {
                found
                    .lock()
                    .entry(partition.clone())
                    .and_modify(|positions| remove_deleted(positions, columns));
                Ok(())
            })
        })?;

        let mut deletes = Deletes::new();
        for (partition, positions) in found
            .lock()
            .drain()
            .filter(|(_, positions)| positions.values().flatten().any(|word| *word != 0))
        {
            deletes.entry(partition.0).or_default().push(write(table, partition, &positions)?);
        }
        Ok(deletes)
    }

    /// Returns the data files that may have a key, and the position deletes.
    fn relevant_files(&self, table: &Table, first_column: i32) -> Result<Vec<Listed>> {
        let is_relevant = |file: &DataFile| match file.content_type() {
            DataContentType::Data => {
                self.sorted.iter().any(|keys| may_have_any(file, first_column, keys))
            }
            // It does no harm to delete a row twice, so other deletes need not be read.
            content => {
                content == DataContentType::PositionDeletes
                    && file.file_format() == DataFileFormat::Parquet
            }
        };

        let files = Mutex::new(Vec::new());
        in_parallel(&table.manifests()?, |manifest| {
            for entry in
                table.live_entries(manifest)?.filter(|entry| is_relevant(entry.data_file()))
            {
                let partition = (manifest.partition_spec_id, entry.data_file().partition().clone());
                let sequence_number = entry.sequence_number.unwrap_or(manifest.sequence_number);
                files.lock().push(Listed { partition, sequence_number, entry });
            }
            Ok(())
        })?;
        Ok(std::mem::take(&mut files.lock()))
    }

    /// Returns a bit for each row of a file, up to the last one that has a changed key.
    fn find_rows(&self, scan: &Scan<'_>, key: &[NestedFieldRef]) -> Result<Vec<u64>> {
        let mut words = Vec::new();
        let mut buffer = Vec::new();
        let mut position = 0;

        scan.read(key, |columns| {
            let keys = Keys::new(columns).map_err(|error| scan.refuse(error))?;
            for row in 0..columns[0].len() {
                if keys.encode(row, &mut buffer).is_some_and(|key| self.keys.contains(key)) {
                    words.resize(position / 64 + 1, 0);
                    words[position / 64] |= 1 << (position % 64);
                }
                position += 1;
            }
            Ok(())
        })?;
        Ok(words)
    }
}

fn position_columns() -> [NestedFieldRef; 2] {
    [delete_file_path_field().clone(), delete_file_pos_field().clone()]
}

/// Clears the bits of the rows in a batch of a delete file.
fn remove_deleted(positions: &mut Positions, columns: &[ArrayRef]) {
    let (Some(urls), Some(rows)) =
        (columns[0].as_string_opt::<i32>(), columns[1].as_primitive_opt::<Int64Type>())
    else {
        return;
    };

    for (url, row) in urls.iter().zip(rows.values().iter().map(|row| *row as usize)) {
        if let Some(word) = url.and_then(|url| positions.get_mut(url)?.get_mut(row / 64)) {
            *word &= !(1 << (row % 64));
        }
    }
}

fn write(
    table: &Table,
    (spec_id, partition): Partition,
    positions: &Positions,
) -> Result<DataFile> {
    let schema =
        Schema::builder().with_fields(position_columns()).build().map_err(Error::internal)?;
    let columns = Arc::new(schema_to_arrow_schema(&schema).map_err(Error::internal)?);

    let batch_of = |url: &str, nth: usize, words: &[u64]| {
        let bits = (0..words.len() * 64).filter(|bit| words[bit / 64] >> (bit % 64) & 1 == 1);
        let rows =
            Int64Array::from_iter_values(bits.map(|bit| (nth * BATCH_WORDS * 64 + bit) as i64));
        let urls = StringArray::new_repeated(url, rows.len());
        RecordBatch::try_new(columns.clone(), vec![Arc::new(urls), Arc::new(rows)])
            .map_err(Error::internal)
    };
    let batches = positions.iter().flat_map(|(url, words)| {
        words.chunks(BATCH_WORDS).enumerate().map(|(nth, words)| batch_of(url, nth, words))
    });

    let mut file = LocalFile::encode(&schema.into(), batches)?;
    file.description
        .content(DataContentType::PositionDeletes)
        .partition(partition)
        .partition_spec_id(spec_id);
    file.upload(table, &format!("{}/deletes", table.data_folder()))
}

fn in_parallel<T: Sync>(items: &[T], work: impl Fn(&T) -> Result + Sync) -> Result {
    let rest = Mutex::new(items.iter());
    let work_off = || std::iter::from_fn(|| rest.lock().next()).try_for_each(&work);

    thread::scope(|scope| {
        // Without further threads, this one does all the work.
        let others = Vec::from_iter(
            (1..CONCURRENT_FILES.min(items.len()))
                .flat_map(|_| thread::Builder::new().spawn_scoped(scope, work_off)),
        );
        let own = work_off();
        others
            .into_iter()
            .map(|other| other.join().unwrap_or_else(|panic| Err(Error::from_panic(&*panic))))
            .fold(own, Result::and)
    })
}
