//! Reads a table's Parquet files, with the limits of the source for such files.

use super::inventory::Listed;
use super::layout::id_of;
use super::table::Table;
use crate::files::parquet::chunks::Chunks;
use crate::files::parquet::footer::Footer;
use crate::kit::bucket::{failure, wait};
use arrow_array::{ArrayRef, RecordBatch};
use arrow_schema::{FieldRef, Fields};
use iceberg::spec::NestedFieldRef;
use parquet::arrow::arrow_reader::ParquetRecordBatchReader;
use std::cell::LazyCell;
use std::fmt::Display;
use std::io;
use std::ops::Range;
use tidegate_engine::error::{Error, Result, catch};

/// An open file. It yields the batches of all its columns, in the order of the rows.
pub(super) struct Scan<'a> {
    table: &'a Table,
    url: &'a str,
    chunks: Chunks,
    footer: Footer,
    positions: Vec<usize>,
    next_group: usize,
    batches: Option<ParquetRecordBatchReader>,
}

impl<'a> Scan<'a> {
    pub fn open(table: &'a Table, file: &'a Listed) -> Result<Self> {
        let bucket = table.store.access("read", &file.url, Ok)?;
        let url = file.url.clone();
        let fetch = move |range: Range<u64>| {
            let bytes = wait(bucket.fetch(&url, Some(range.clone())))??;
            let is_whole = bytes.len() as u64 == range.end - range.start;
            is_whole
                .then_some(bytes)
                .ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "it ends too early"))
        };

        let chunks = Chunks::fetched_by(fetch, file.bytes);
        if !file.is_parquet {
            return Err(explain(&file.url, &chunks, "it is not Parquet"));
        }
        let footer = catch(|| Footer::read(&chunks).map_err(Error::user))
            .map_err(|error| explain(&file.url, &chunks, error))?;

        let positions = (0..footer.arrow.schema().fields().len()).collect();
        Ok(Scan { table, url: &file.url, chunks, footer, positions, next_group: 0, batches: None })
    }

    fn columns(&self) -> &Fields {
        self.footer.arrow.schema().fields()
    }

    /// Calls `visit` with each batch of some columns.
    pub fn read(
        mut self,
        columns: &[NestedFieldRef],
        mut visit: impl FnMut(&[ArrayRef]) -> Result,
    ) -> Result {
        self.positions = columns.iter().map(|column| self.find(column)).collect::<Result<_>>()?;
        while let Some(batch) = self.next().transpose()? {
            let arrays: Vec<_> = self
                .positions
                .iter()
                .map(|position| batch[self.columns()[*position].name()].clone())
                .collect();
            visit(&arrays).map_err(|error| self.refuse(error))?;
        }
        Ok(())
    }

    /// Fails unless the file has a plain column with this id, at any depth.
    pub fn expect_column(&self, id: &str) -> Result {
        let mut leaves = self
            .footer
            .arrow
            .parquet_schema()
            .columns()
            .iter()
            .map(|leaf| leaf.self_type().get_basic_info());
        if leaves.any(|leaf| leaf.has_id() && leaf.id().to_string() == id) {
            return Ok(());
        }
        Err(self.refuse(format_args!("it lacks the column with the id {id}")))
    }

    fn find(&self, column: &NestedFieldRef) -> Result<usize> {
        // Files that were written for another purpose, and added later, have no ids.
        let imported = LazyCell::new(|| self.table.imported_names(column));
        let is_wanted = |field: &FieldRef| match id_of(field) {
            Some(id) => *id == column.id.to_string(),
            None => imported.contains(field.name()),
        };
        self.columns()
            .iter()
            .position(is_wanted)
            .ok_or_else(|| self.refuse(format_args!("it lacks the column '{}'", column.name)))
    }

    fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        loop {
            if let Some(batch) = self.batches.as_mut().and_then(Iterator::next) {
                return batch.map(Some).map_err(Error::user);
            }
            let Some(group) = self.footer.arrow.metadata().row_groups().get(self.next_group) else {
                return Ok(None);
            };

            if group.num_rows() > 0 {
                self.batches = Some(
                    self.footer
                        .decode(&self.chunks, self.next_group, &self.positions, 0)
                        .map_err(Error::user)?,
                );
            }
            self.next_group += 1;
        }
    }

    fn refuse(&self, reason: impl Display) -> Error {
        explain(self.url, &self.chunks, reason)
    }
}

impl Iterator for Scan<'_> {
    type Item = Result<RecordBatch>;

    fn next(&mut self) -> Option<Self::Item> {
        // The library panics on some damaged files.
        catch(|| self.next_batch()).map_err(|error| self.refuse(error)).transpose()
    }
}

fn explain(url: &str, chunks: &Chunks, reason: impl Display) -> Error {
    match chunks.take_error() {
        Some(error) => failure("read", url)(error),
        None => Error::user(format_args!(
            "could not find the old rows in {url}: {reason}; rewrite that file with another engine"
        )),
    }
}
