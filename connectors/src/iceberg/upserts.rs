//! Finds the rows that upserts replace, and decides which files leave the table with them.
//!
//! Each commit scans the key's columns. An index would be faster, but a compaction would spoil it. Equality deletes would need no
//! scan, but some readers can't read them, and all others get slow.

use super::compaction::{Candidate, Compactor};
use super::deletes::{self, Positions};
use super::inventory::{Inventory, Listed, Partition};
use super::keys::{Keys, may_have_any};
use super::readings::{Origin, Reading, Readings};
use super::scan::Scan;
use super::snapshot::NewSnapshot;
use super::store::in_parallel;
use super::table::Table;
use crate::kit::advice::READ_AGAIN;
use iceberg::spec::{DataFile, NestedFieldRef};
use std::collections::{HashMap, HashSet};
use tidegate_engine::error::Result;
use tidegate_engine::sync::Mutex;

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

    pub fn may_be_in(&self, file: &DataFile, first_column: i32) -> bool {
        self.sorted.iter().any(|keys| may_have_any(file, first_column, keys))
    }

    fn find_rows(&self, scan: Scan<'_>, key: &[NestedFieldRef]) -> Result<Positions> {
        let mut found = Positions::default();
        let mut buffer = Vec::new();
        let mut position = 0;

        scan.read(key, |columns| {
            let keys = Keys::of_file(columns, key)?;
            for row in 0..columns[0].len() {
                if keys.encode(row, &mut buffer).is_some_and(|key| self.keys.contains(key)) {
                    found.insert(position);
                }
                position += 1;
            }
            Ok(())
        })?;
        Ok(found)
    }
}

/// The removals of one snapshot. Afterwards, each data file in a changed partition has at most one delete file.
pub(super) struct Removal<'a, 't> {
    table: &'t Table,
    snapshot: &'a mut NewSnapshot<'t>,
    inventory: &'a Inventory,
    /// The data files that stay, by their URLs.
    staying: HashMap<&'a str, &'a Listed>,
    /// The deleted rows of those that need a new delete file.
    deleted: HashMap<&'a str, Positions>,
    changed_partitions: HashSet<Partition>,
}

impl<'a, 't> Removal<'a, 't> {
    pub fn new(snapshot: &'a mut NewSnapshot<'t>, inventory: &'a Inventory) -> Result<Self> {
        Ok(Removal {
            table: snapshot.table,
            changed_partitions: snapshot.added_partitions()?,
            snapshot,
            inventory,
            staying: inventory.data.iter().map(|file| (&*file.url, file)).collect(),
            deleted: HashMap::new(),
        })
    }

    fn remove(&mut self, file: &Listed) {
        self.staying.remove(&*file.url);
        self.deleted.remove(&*file.url);
        self.snapshot.remove(file);
    }

    /// Drops the files with rows that a reading has not brought.
    pub fn sweep(&mut self, reading: Reading) {
        let mut mixed = 0;
        for file in &self.inventory.data {
            match Origin::of(&file.url) {
                Origin::Reading(id) if id == reading.id => {}
                Origin::Unknown if file.added_at >= reading.since => mixed += 1,
                _ => {
                    self.changed_partitions.insert(file.partition.clone());
                    self.remove(file);
                }
            }
        }

        if mixed > 0 {
            tracing::warn!(
                "another engine has written {mixed} files of the table {} while its source was read again, so deleted rows may stay in \
                 them; pause that engine, and raise {READ_AGAIN}",
                self.table.name
            );
        }
    }

    /// Deletes the rows with the changed keys, and drops the files that have no others.
    pub fn delete_old_rows(&mut self, changed: &Changed<'_>, key: &[NestedFieldRef]) -> Result {
        let table = self.table;
        let files: Vec<_> =
            self.staying.values().copied().filter(|file| file.may_have_changed_key).collect();
        let found = in_parallel(&files, |file| changed.find_rows(Scan::open(table, file)?, key))?;

        for (file, rows) in files.into_iter().zip(found).filter(|(_, rows)| rows.count() > 0) {
            self.changed_partitions.insert(file.partition.clone());
            self.deleted.insert(&file.url, rows);
        }
        self.fold_shared_deletes()?;
        self.fold_own_deletes()
    }

    fn fold_shared_deletes(&mut self) -> Result {
        let shared = self.inventory.shared_deletes.iter();
        let shared: Vec<_> =
            shared.filter(|file| self.changed_partitions.contains(&file.partition)).collect();

        let deleted = Mutex::new(&mut self.deleted);
        in_parallel(&shared, |listed| {
            deletes::read(self.table, listed, |url, row| {
                if let Some(file) = self.staying.get(url)
                    && file.partition == listed.partition
                    && deletes::applies(listed, file, row)
                {
                    deleted.lock().entry(&file.url).or_default().insert(row as usize);
                }
            })
        })?;

        shared.into_iter().for_each(|file| self.snapshot.remove(file));
        Ok(())
    }

    fn fold_own_deletes(&mut self) -> Result {
        let files: Vec<_> = self.deleted.keys().map(|url| self.staying[url]).collect();
        let folded = in_parallel(&files, |file| {
            let mut rows = self.deleted[&*file.url].clone();
            rows.add_deleted(self.table, file, self.inventory.deletes_of(file))?;
            Ok(rows)
        })?;

        for (file, rows) in files.into_iter().zip(folded) {
            if rows.count() >= file.rows {
                self.remove(file);
            } else {
                self.deleted.insert(&file.url, rows);
            }
        }
        Ok(())
    }

    /// Rewrites small files and those with many deleted rows, in the changed partitions.
    pub fn compact(&mut self, compactor: &mut Compactor, readings: &Readings) -> Result {
        // In a new file, a row would escape the deletes that the sink can't read.
        let files = self.staying.values().filter(|file| {
            self.changed_partitions.contains(&file.partition)
                && Some(file.sequence) > self.inventory.last_unread_delete
        });
        let candidates = files.filter_map(|file| {
            let origin = readings.after_compaction(Origin::of(&file.url))?;
            Some(Candidate::new(
                file,
                origin,
                self.inventory.deletes_of(file),
                self.deleted.get(&*file.url),
            ))
        });

        for url in compactor.run(self.snapshot, candidates.collect())? {
            self.remove(self.staying[&*url]);
        }
        Ok(())
    }

    /// Writes the new delete files, and drops those that they replace or that have lost their data file.
    pub fn finish(self) -> Result {
        let files: Vec<_> = self.deleted.keys().map(|url| self.staying[url]).collect();
        let written = in_parallel(&files, |file| {
            deletes::write(self.table, file, &self.deleted[&*file.url])
        })?;
        for (file, deletes) in files.iter().zip(written) {
            self.snapshot.add_own(file.partition.0, deletes);
        }

        for (url, deletes) in &self.inventory.own_deletes {
            if self.deleted.contains_key(&**url) || !self.staying.contains_key(&**url) {
                deletes.iter().for_each(|file| self.snapshot.remove(file));
            }
        }
        Ok(())
    }
}
