//! A write batch that finds the column family of each change.

use super::database::Database;
use super::error::failed;
use super::layout::{LAYOUT_FAMILY, LAYOUT_KEY, ShardLayout};
use rocksdb::{BoundColumnFamily, WriteBatch, WriteOptions};
use std::sync::Arc;
use tidegate_engine::error::Result;

/// Changes to one state, written atomically to all of its column families.
pub(super) struct Batch<'a> {
    database: &'a Database,
    batch: WriteBatch,
    /// Column family of the last change, cached because the next change often has the same.
    last: Option<(&'a str, Arc<BoundColumnFamily<'a>>)>,
}

impl<'a> Batch<'a> {
    pub fn new(database: &'a Database) -> Self {
        Batch { database, batch: WriteBatch::default(), last: None }
    }

    fn family(&mut self, name: &'a str) -> Result<Arc<BoundColumnFamily<'a>>> {
        if let Some((last, family)) = &self.last
            && *last == name
        {
            return Ok(family.clone());
        }

        let family = self.database.family_to_write(name)?;
        self.last = Some((name, family.clone()));
        Ok(family)
    }

    /// Returns the size of the batch in bytes.
    pub fn bytes(&self) -> usize {
        self.batch.size_in_bytes()
    }

    pub fn put(&mut self, family: &'a str, key: &[u8], value: &[u8]) -> Result {
        let family = self.family(family)?;
        self.batch.put_cf(&family, key, value);
        Ok(())
    }

    pub fn delete(&mut self, family: &'a str, key: &[u8]) -> Result {
        let family = self.family(family)?;
        self.batch.delete_cf(&family, key);
        Ok(())
    }

    pub fn delete_range(&mut self, layout: &ShardLayout, from: &[u8], until: &[u8]) {
        for piece in layout.family_ranges(from, until) {
            // A column family that doesn't exist yet has no entries to delete.
            if let Some(family) = self.database.family_to_read(piece.family) {
                self.batch.delete_range_cf(&family, piece.from, piece.until);
            }
        }
    }

    /// Stores the layout, so that a reopened database knows which entries were moved.
    pub fn put_layout(&mut self, layout: &ShardLayout) -> Result {
        self.put(LAYOUT_FAMILY, LAYOUT_KEY, &layout.encode())
    }

    pub fn write(self, options: &WriteOptions) -> Result {
        self.database
            .db
            .write_opt(self.batch, options)
            .map_err(|error| failed("write", self.database.path(), error))
    }
}
