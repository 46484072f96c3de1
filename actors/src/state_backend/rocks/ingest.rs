//! Writes sorted changes into one file for each column family, and lets RocksDB ingest the files.
//!
//! This costs a fraction of writes through RocksDB's buffers. Each file is ingested atomically, as newer than all
//! other entries. Ingesting the same changes again does no harm.

use super::database::Database;
use super::error::failed;
use super::layout::PREFETCH_KEYS;
use super::layout::ShardLayout;
use super::shards::Shards;
use super::shards::growth::Written;
use super::sorted_run::{Change, SortedRun};
use crate::system::failpoints::failpoint;
use rocksdb::{IngestExternalFileOptions, Options, SstFileWriter};
use std::fs;
use std::path::PathBuf;
use std::time::Duration;
use tidegate_engine::error::Result;

/// Name of the file that is being written, in the database's folder. A state has one ingestion at a time.
const FILE_NAME: &str = "ingested.tmp";
/// Interval at which a delayed ingestion checks if compaction has caught up. It waits once for each file too many.
const DELAY_INTERVAL: Duration = Duration::from_millis(100);
/// Intervals that an ingestion waits at most, because a turn of the subtask may be waiting for it.
const MAX_DELAY_INTERVALS: u64 = 40;

/// Gives compaction time to catch up. RocksDB doesn't delay ingestions, so files would pile up.
fn wait_for_compaction(shards: &Shards) {
    let allowed = shards.growth.max_undelayed_files();
    for waited in 0..MAX_DELAY_INTERVALS {
        if shards.database.level_zero_files() <= allowed + waited {
            return;
        }
        std::thread::park_timeout(DELAY_INTERVAL);
    }
}

/// Ingests the runs that `fill` adds. If the state is being divided, it first moves entries in proportion to `bytes`.
/// Returns the number of entries and deletions.
pub(super) fn ingest(
    shards: &Shards,
    bytes: usize,
    fill: impl FnOnce(&mut SortedFiles<'_>) -> Result,
) -> Result<Written> {
    let database = &*shards.database;
    wait_for_compaction(shards);
    shards.move_entries(bytes)?;

    let layout = shards.layout().clone();
    let options = database.backend.resources.file_options();
    let mut files = SortedFiles {
        database,
        layout: &layout,
        options: &options,
        path: database.path().join(FILE_NAME),
        current: None,
        written: Written::default(),
    };

    let ingested = fill(&mut files).and_then(|()| files.ingest_current());
    if ingested.is_err() {
        // An incomplete file must not keep a full disk full.
        drop(fs::remove_file(&files.path));
    }
    ingested.map(|()| files.written)
}

/// The files of one ingestion.
pub(super) struct SortedFiles<'a> {
    database: &'a Database,
    layout: &'a ShardLayout,
    options: &'a Options,
    path: PathBuf,
    /// The open file, and its column family.
    current: Option<(&'a str, SstFileWriter<'a>)>,
    written: Written,
}

impl SortedFiles<'_> {
    /// Adds a sorted run, whose keys come after those of all earlier runs.
    pub fn add(&mut self, run: &SortedRun) -> Result {
        let database = self.database;
        let layout = self.layout;
        let error = |error| failed("write a sorted file", database.path(), error);

        for piece in layout.family_ranges(&[], &[]) {
            let numbers = run.position(&piece.from)..run.position(&piece.until);
            let changes = numbers.clone().step_by(PREFETCH_KEYS).flat_map(|first| {
                let chunk = first..numbers.end.min(first + PREFETCH_KEYS);
                run.prefetch(chunk.clone());
                run.iter(chunk)
            });
            // RocksDB rejects a file without entries.
            let mut changes = changes.filter(|(_, change)| *change != Change::Cancel).peekable();
            if changes.peek().is_none() {
                continue;
            }

            if self.current.as_ref().is_some_and(|(family, _)| *family != piece.family) {
                self.ingest_current()?;
            }
            let (_, file) = match &mut self.current {
                Some(current) => current,
                none => {
                    let file = SstFileWriter::create(self.options);
                    file.open(&self.path).map_err(error)?;
                    none.insert((piece.family, file))
                }
            };

            for (key, change) in changes {
                self.written.entries += 1;
                self.written.removed += u64::from(change == Change::Delete);
                match change {
                    Change::Put(value) => file.put(key, value).map_err(error)?,
                    _ => file.delete(key).map_err(error)?,
                }
            }
        }
        Ok(())
    }

    fn ingest_current(&mut self) -> Result {
        let Some((family, mut file)) = self.current.take() else {
            return Ok(());
        };

        let database = self.database;
        let error = |error| failed("write a sorted file", database.path(), error);
        file.finish().map_err(error)?;

        let family = database.family_to_write(family)?;
        let mut options = IngestExternalFileOptions::default();
        options.set_move_files(true);
        failpoint!("state_backend::before_ingest");
        #[cfg(test)]
        database.fail_if_planned()?;
        database
            .db
            .ingest_external_file_cf_opts(&family, &options, vec![&self.path])
            .map_err(error)?;
        failpoint!("state_backend::after_ingest");
        database.compactor.count_ingested(file.file_size());

        // RocksDB has linked the file. If this name remained, the next file would overwrite its content.
        match fs::remove_file(&self.path) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(failed("delete a file", &self.path, error))
            }
            _ => Ok(()),
        }
    }
}
