//! Reads and writes files with the positions of deleted rows.

use super::data_files::LocalFile;
use super::inventory::Listed;
use super::scan::Scan;
use super::table::Table;
use arrow_array::cast::AsArray;
use arrow_array::types::Int64Type;
use arrow_array::{Int64Array, RecordBatch, StringArray};
use iceberg::arrow::schema_to_arrow_schema;
use iceberg::metadata_columns::{delete_file_path_field, delete_file_pos_field};
use iceberg::spec::{DataContentType, DataFile, NestedFieldRef, Schema};
use std::sync::Arc;
use tidegate_engine::error::{Error, Result};

const BATCH_ROWS: usize = 4096;

/// A bit for each row of a file, up to the last one in the set.
#[derive(Clone, Default)]
pub(super) struct Positions(Vec<u64>);

impl Positions {
    pub fn insert(&mut self, row: usize) {
        self.0.resize(self.0.len().max(row / 64 + 1), 0);
        self.0[row / 64] |= 1 << (row % 64);
    }

    pub fn contains(&self, row: usize) -> bool {
        self.0.get(row / 64).is_some_and(|word| word >> (row % 64) & 1 == 1)
    }

    pub fn count(&self) -> u64 {
        self.0.iter().map(|word| u64::from(word.count_ones())).sum()
    }

    /// Adds the rows of a data file that some delete files have.
    pub fn add_deleted(&mut self, table: &Table, file: &Listed, deletes: &[Listed]) -> Result {
        for listed in deletes {
            read(table, listed, |url, row| {
                if url == file.url && applies(listed, file, row) {
                    self.insert(row as usize);
                }
            })?;
        }
        Ok(())
    }
}

/// Returns `true` if a delete file can delete this position of a data file.
pub(super) fn applies(deletes: &Listed, file: &Listed, row: u32) -> bool {
    deletes.sequence >= file.sequence && u64::from(row) < file.rows
}

fn position_columns() -> [NestedFieldRef; 2] {
    [delete_file_path_field().clone(), delete_file_pos_field().clone()]
}

/// Calls `visit` with the data file and the position of each deleted row.
pub(super) fn read(table: &Table, deletes: &Listed, mut visit: impl FnMut(&str, u32)) -> Result {
    Scan::open(table, deletes)?.read(&position_columns(), |columns| {
        let (Some(urls), Some(rows)) =
            (columns[0].as_string_opt::<i32>(), columns[1].as_primitive_opt::<Int64Type>())
        else {
            return Err(Error::user("its columns are not a path and a position"));
        };

        for (url, row) in urls.iter().zip(rows.values()) {
            let row = u32::try_from(*row)
                .map_err(|_| Error::user(format_args!("the position {row} is out of range")))?;
            visit(url.unwrap_or_default(), row);
        }
        Ok(())
    })
}

/// Writes the delete file of a data file.
pub(super) fn write(table: &Table, file: &Listed, positions: &Positions) -> Result<DataFile> {
    let schema =
        Schema::builder().with_fields(position_columns()).build().map_err(Error::internal)?;
    let columns = Arc::new(schema_to_arrow_schema(&schema).map_err(Error::internal)?);

    let batches = (0..positions.0.len() * 64).step_by(BATCH_ROWS).map(|first| {
        let rows = (first..first + BATCH_ROWS).filter(|row| positions.contains(*row));
        let rows = Int64Array::from_iter_values(rows.map(|row| row as i64));
        let urls = StringArray::new_repeated(&file.url, rows.len());
        RecordBatch::try_new(columns.clone(), vec![Arc::new(urls), Arc::new(rows)])
            .map_err(Error::internal)
    });

    let mut local = LocalFile::encode(&schema.into(), batches)?;
    local.folder = "deletes/".to_owned();
    local.description.content(DataContentType::PositionDeletes).partition(file.partition.1.clone());
    local.upload(table)
}
