//! Ingests the entries of the state log that RocksDB doesn't have yet, with each changed key once.
//!
//! The entries may need more memory than sorting has. So they are read several times, for some key groups each time.
//! The pages of a large key are all in one group, so only their keys are sorted.

use super::file::{LogReader, Segments};
use crate::state_backend::rocks::ingest::{SortedFiles, ingest};
use crate::state_backend::rocks::layout::group_of;
use crate::state_backend::rocks::memory::SORT_BYTES;
use crate::state_backend::rocks::shards::Shards;
use crate::state_backend::rocks::shards::growth::Written;
use crate::state_backend::rocks::sorted_run::{Change, SortedRun};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tidegate_engine::error::Result;

/// The average size from which it pays to read each entry on its own, instead of sorting it with its value.
const MIN_LOCATED_BYTES: usize = 256;
/// The bytes of such entries that are in memory together.
const LOCATED_BATCH_BYTES: usize = 256 << 10;

/// The entries of a log up to one position. A background job ingests them.
pub(in crate::state_backend) struct Backlog {
    pub(super) segments: Segments,
    /// RocksDB has all changes before this position.
    pub(super) ingested: Arc<AtomicU64>,
    pub(super) end: u64,
    /// The number of keys that the entries add to RocksDB's, at least.
    pub(super) new_keys: u64,
}

/// The changes of some key groups.
#[derive(Clone, Default)]
struct Changes {
    groups: Range<u32>,
    count: usize,
    /// The size of their keys and values.
    bytes: usize,
}

impl Changes {
    fn memory(&self) -> u64 {
        (self.count * SortedRun::ENTRY_BYTES + self.bytes) as u64
    }

    fn has_large_entries(&self) -> bool {
        self.bytes >= self.count * MIN_LOCATED_BYTES
    }
}

impl Backlog {
    /// Returns the positions of the entries. Earlier jobs must have ended.
    fn positions(&self) -> Range<u64> {
        self.ingested.load(Ordering::Acquire)..self.end
    }

    /// Returns the size of the entries, which their sorted files hardly exceed.
    pub fn bytes(&self) -> u64 {
        self.end - self.positions().start
    }

    /// Ingests the entries. After an error, the next backlog includes all of them again.
    pub fn ingest(&self, shards: &Shards) -> Result {
        let memory = &shards.database.backend.resources.memory;
        // A larger buffer than that of RocksDB would be of no use.
        let buffer = shards.database.backend.resources.settings.write_buffer_size;
        let max_memory = SORT_BYTES.min(buffer);
        let rounds = self.plan_rounds(max_memory)?;
        let bytes = rounds.iter().map(|round| round.bytes).sum();

        let mut written = Written::default();
        if !rounds.is_empty() {
            shards.divide_if_large(bytes);
            written = ingest(shards, bytes, |files| {
                rounds.iter().try_for_each(|round| {
                    memory.with_sort_memory(round.memory(), || {
                        if round.memory() > max_memory && round.has_large_entries() {
                            self.write_located(round, files)
                        } else {
                            self.write_round(round, files)
                        }
                    })
                })
            })?;
        }

        self.ingested.store(self.end, Ordering::Release);
        written.added = self.new_keys;
        shards.growth.count_written(shards, written);
        Ok(())
    }

    /// Divides the key groups into ranges whose changes fit into `max_memory`. A single key group may exceed it.
    fn plan_rounds(&self, max_memory: u64) -> Result<Vec<Changes>> {
        let mut reader = LogReader::new(self.positions());
        let mut groups = Vec::new();
        while let Some((entry, _)) = reader.next(&self.segments)? {
            let bytes = match entry.change() {
                None => continue,
                Some(Change::Put(value)) => entry.key.len() + value.len(),
                Some(_) => entry.key.len(),
            };

            let group = group_of(entry.key) as usize;
            if group >= groups.len() {
                groups.resize(group + 1, Changes::default());
            }
            groups[group].count += 1;
            groups[group].bytes += bytes;
        }

        let mut rounds: Vec<Changes> = Vec::new();
        for (group, changes) in (0..).zip(groups).filter(|(_, changes)| changes.count > 0) {
            match rounds.last_mut() {
                Some(round) if round.memory() + changes.memory() <= max_memory => {
                    round.groups.end = group + 1;
                    round.count += changes.count;
                    round.bytes += changes.bytes;
                }
                _ => rounds.push(Changes { groups: group..group + 1, ..changes }),
            }
        }
        Ok(rounds)
    }

    fn write_round(&self, round: &Changes, files: &mut SortedFiles<'_>) -> Result {
        let mut run = SortedRun::with_capacity(round.count, round.bytes);
        self.each_change(round, |key, change, _| run.push(key, change))?;
        run.sort();
        files.add(&run)
    }

    /// Does the same, but sorts the positions of the entries, and reads them again in the order of their keys.
    fn write_located(&self, round: &Changes, files: &mut SortedFiles<'_>) -> Result {
        let mut sorted = SortedRun::default();
        self.each_change(round, |key, _, positions| {
            let location = [positions.start, positions.end].map(u64::to_le_bytes);
            sorted.push(key, Change::Put(location.as_flattened()));
        })?;
        sorted.sort();

        let mut batch = SortedRun::default();
        for (key, location) in sorted.iter(0..sorted.len()) {
            let Change::Put(location) = location else { continue };
            let (bounds, _) = location.as_chunks();
            let positions = u64::from_le_bytes(bounds[0])..u64::from_le_bytes(bounds[1]);

            let mut reader = LogReader::new(positions);
            if let Some(change) = reader.next(&self.segments)?.and_then(|(entry, _)| entry.change())
            {
                batch.push(key, change);
            }
            if batch.bytes() >= LOCATED_BATCH_BYTES {
                files.add(&batch)?;
                batch.clear();
            }
        }
        files.add(&batch)
    }

    /// Calls `visit` with each change of a round, its key and its positions, in the order of the log.
    fn each_change(
        &self,
        round: &Changes,
        mut visit: impl FnMut(&[u8], Change<'_>, Range<u64>),
    ) -> Result {
        let mut reader = LogReader::new(self.positions());

        // `plan_rounds` has checked all entries, so those that this round skips need no second check.
        while let (position, Some((header, bytes))) =
            (reader.position, reader.next_unchecked(&self.segments)?)
        {
            if round.groups.contains(&group_of(header.unchecked_key(bytes))) {
                let entry = header.entry(bytes).ok_or_else(|| self.segments.damaged(position))?;
                if let Some(change) = entry.change() {
                    visit(entry.key, change, position..position + bytes.len() as u64);
                }
            }
        }
        Ok(())
    }
}
