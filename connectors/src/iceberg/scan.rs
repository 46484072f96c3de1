//! Reads some columns of a table's Parquet files.

use super::table::Table;
use crate::kit::bucket::wait;
use arrow_array::ArrayRef;
use bytes::Bytes;
use iceberg::spec::{DataFile, DataFileFormat, NestedFieldRef};
use parquet::DecodeResult;
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::ArrowReaderOptions;
use parquet::arrow::push_decoder::ParquetPushDecoderBuilder;
use parquet::file::metadata::{PageIndexPolicy, ParquetMetaData, ParquetMetaDataPushDecoder};
use parquet::schema::types::{SchemaDescriptor, TypePtr};
use std::fmt::Display;
use std::ops::Range;
use tidegate_engine::error::{Error, Result};

/// The first request reads this much of a file's end. That is the footer, or all of a small file.
const TAIL_BYTES: u64 = 256 << 10;
const BATCH_ROWS: usize = 8192;

pub(super) struct Scan<'a> {
    table: &'a Table,
    file: &'a DataFile,
    tail_start: u64,
    tail: Bytes,
}

impl<'a> Scan<'a> {
    pub fn open(table: &'a Table, file: &'a DataFile) -> Result<Self> {
        let size = file.file_size_in_bytes();
        let mut scan =
            Scan { table, file, tail_start: size.saturating_sub(TAIL_BYTES), tail: Bytes::new() };
        if file.file_format() != DataFileFormat::Parquet {
            return Err(scan.refuse("it is not Parquet"));
        }

        scan.tail = scan.fetch(&(scan.tail_start..size))?;
        Ok(scan)
    }

    /// Calls `visit` with each batch of these columns, in the order of the rows.
    pub fn read(
        &self,
        columns: &[NestedFieldRef],
        mut visit: impl FnMut(&[ArrayRef]) -> Result,
    ) -> Result {
        let footer = self.footer()?;
        let schema = footer.file_metadata().schema_descr_ptr();
        let positions: Vec<_> =
            columns.iter().map(|column| self.find(column, &schema)).collect::<Result<_>>()?;

        let options = ArrowReaderOptions::new().with_skip_arrow_metadata(true);
        let projection = ProjectionMask::roots(&schema, positions.iter().copied());
        let mut decoder =
            ParquetPushDecoderBuilder::try_new_decoder_with_options(footer.into(), options)
                .and_then(|builder| {
                    builder.with_projection(projection).with_batch_size(BATCH_ROWS).build()
                })
                .map_err(|error| self.refuse(error))?;

        loop {
            match decoder.try_decode().map_err(|error| self.refuse(error))? {
                DecodeResult::NeedsData(ranges) => {
                    let parts = self.fetch_all(&ranges)?;
                    decoder.push_ranges(ranges, parts).map_err(|error| self.refuse(error))?;
                }
                DecodeResult::Data(batch) => {
                    let names = positions
                        .iter()
                        .map(|position| schema.root_schema().get_fields()[*position].name());
                    visit(&Vec::from_iter(names.map(|name| batch[name].clone())))?;
                }
                DecodeResult::Finished => return Ok(()),
            }
        }
    }

    fn find(&self, column: &NestedFieldRef, schema: &SchemaDescriptor) -> Result<usize> {
        // Files that were written for another purpose, and added later, have no ids.
        let is_wanted = |field: &TypePtr| match field.get_basic_info() {
            info if info.has_id() => info.id() == column.id,
            info => info.name() == column.name,
        };
        schema
            .root_schema()
            .get_fields()
            .iter()
            .position(is_wanted)
            .ok_or_else(|| self.refuse(format_args!("it lacks the column '{}'", column.name)))
    }

    fn footer(&self) -> Result<ParquetMetaData> {
        let decoder = ParquetMetaDataPushDecoder::try_new(self.file.file_size_in_bytes())
            .map_err(|error| self.refuse(error))?;
        let mut decoder = decoder.with_page_index_policy(PageIndexPolicy::Skip);

        loop {
            match decoder.try_decode().map_err(|error| self.refuse(error))? {
                DecodeResult::NeedsData(ranges) => {
                    let parts = self.fetch_all(&ranges)?;
                    decoder.push_ranges(ranges, parts).map_err(|error| self.refuse(error))?;
                }
                DecodeResult::Data(footer) => return Ok(footer),
                DecodeResult::Finished => return Err(self.refuse("it has no footer")),
            }
        }
    }

    fn fetch_all(&self, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        ranges.iter().map(|range| self.fetch(range)).collect()
    }

    fn fetch(&self, range: &Range<u64>) -> Result<Bytes> {
        let length = range.end.saturating_sub(range.start) as usize;
        let in_tail = range
            .start
            .checked_sub(self.tail_start)
            .and_then(|start| self.tail.get(start as usize..)?.get(..length));
        if let Some(bytes) = in_tail {
            return Ok(self.tail.slice_ref(bytes));
        }

        let url = self.file.file_path();
        let bytes = self
            .table
            .access("read", url, |bucket| wait(bucket.fetch(url, Some(range.clone())))?)?;
        if bytes.len() != length {
            return Err(self.refuse("it ends too early"));
        }
        Ok(bytes)
    }

    pub fn refuse(&self, reason: impl Display) -> Error {
        Error::user(format_args!(
            "could not find the old rows of {} in {}: {reason}; rewrite that file with another engine",
            self.table.name,
            self.file.file_path()
        ))
    }
}
