//! The end of a Parquet file, which describes its columns.

use super::chunks::Chunks;
use crate::format::columns::meaning::Meaning;
use crate::format::columns::schema::{parts_of, with_parts};
use crate::mapping::calendar::{Calendar, SPARK_KEYS};
use crate::mapping::times::Form;
use crate::mapping::tree::Spelling;
use arrow_schema::{DataType, Field, FieldRef, Fields, Schema, TimeUnit};
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{
    ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReader,
    ParquetRecordBatchReaderBuilder,
};
use parquet::basic::{ConvertedType, Encoding, LogicalType, Type};
use parquet::errors::Result;
use parquet::file::metadata::{ColumnChunkMetaData, FileMetaData, RowGroupMetaData};
use parquet::file::statistics::Statistics;
use parquet::schema::types::ColumnDescriptor;

/// The limits of the rows that are decoded together.
const BATCH_ROWS: i64 = 2048;
const BATCH_BYTES: i64 = 4 << 20;

pub(crate) struct Footer {
    pub arrow: ArrowReaderMetadata,
    /// One for each column.
    pub meanings: Vec<Meaning>,
}

/// A footer that decodes one column as a dictionary.
pub(crate) struct DictionaryFooter {
    footer: Footer,
    leaf: usize,
}

impl DictionaryFooter {
    /// Returns the footer if a row group has stored the column as a dictionary.
    pub fn for_group(&self, group: &RowGroupMetaData) -> Option<&Footer> {
        is_dictionary(group.column(self.leaf)).then_some(&self.footer)
    }
}

impl Footer {
    pub fn read(chunks: &Chunks) -> Result<Self> {
        // The schema that Arrow's writers add would only bring more kinds of arrays for the same values.
        let options = ArrowReaderOptions::new().with_skip_arrow_metadata(true);
        let mut arrow = ArrowReaderMetadata::load(chunks, options.clone())?;

        // Spark's old timestamps would become nanoseconds, which overflow silently after the year 2262.
        let columns = with_leaves(arrow.schema().fields(), |leaf, _| {
            let is_old = arrow.parquet_schema().column(leaf).physical_type() == Type::INT96;
            is_old.then_some(DataType::Timestamp(TimeUnit::Microsecond, None))
        });
        if columns != *arrow.schema().fields() {
            let options = options.with_schema(Schema::new(columns.clone()).into());
            arrow = ArrowReaderMetadata::try_new(arrow.metadata().clone(), options)?;
        }

        let meanings = meanings_of(&columns, arrow.metadata().file_metadata(), &mut 0);
        Ok(Footer { arrow, meanings })
    }

    /// Returns a footer that decodes a column as a dictionary; `None` unless that is one of text.
    pub fn with_dictionary(&self, column: usize) -> Option<DictionaryFooter> {
        let stored = self.arrow.schema().fields();
        let leaves = self.arrow.parquet_schema();
        let leaf =
            (0..leaves.num_columns()).find(|leaf| leaves.get_column_root_idx(*leaf) == column)?;
        // JSON is text too, but the library would fill its dictionary with bytes.
        if *stored[column].data_type() != DataType::Utf8
            || leaves.column(leaf).converted_type() != ConvertedType::UTF8
        {
            return None;
        }

        let dictionary = || DataType::Dictionary(DataType::Int32.into(), DataType::Utf8.into());
        let columns = with_leaves(stored, |other, _| (other == leaf).then(dictionary));
        let options = ArrowReaderOptions::new().with_schema(Schema::new(columns).into());
        let arrow = ArrowReaderMetadata::try_new(self.arrow.metadata().clone(), options).ok()?;
        Some(DictionaryFooter { footer: Footer { arrow, meanings: self.meanings.clone() }, leaf })
    }

    /// Returns the batches with some columns of a row group that has rows.
    pub fn decode(
        &self,
        chunks: &Chunks,
        group: usize,
        columns: &[usize],
        skipped_rows: u64,
    ) -> Result<ParquetRecordBatchReader> {
        let sizes = self.arrow.metadata().row_group(group);
        let ranges = sizes.columns().iter().map(ColumnChunkMetaData::byte_range);
        chunks.enter(ranges.map(|(start, length)| start + length));

        // A dictionary stores a long text once, and a batch once for each row.
        let text_bytes =
            sizes.columns().iter().filter_map(|column| column.unencoded_byte_array_data_bytes());
        let bytes = text_bytes.fold(0, i64::saturating_add).max(sizes.total_byte_size());
        let row_bytes = (bytes / sizes.num_rows()).max(1);

        ParquetRecordBatchReaderBuilder::new_with_metadata(chunks.clone(), self.arrow.clone())
            .with_row_groups(vec![group])
            .with_projection(ProjectionMask::roots(
                self.arrow.parquet_schema(),
                columns.iter().copied(),
            ))
            .with_offset(skipped_rows as usize)
            .with_batch_size((BATCH_BYTES / row_bytes).clamp(1, BATCH_ROWS) as usize)
            .build()
    }

    /// Returns the columns with the types that a reader should ask for, if it has none of its own.
    pub fn natural_columns(&self) -> Fields {
        let groups = self.arrow.metadata().row_groups();
        with_leaves(self.arrow.schema().fields(), |leaf, stored| match stored {
            DataType::UInt64 if groups.iter().all(|group| fits_signed(group.column(leaf))) => {
                Some(DataType::Int64)
            }
            DataType::UInt64 => Some(DataType::Decimal128(20, 0)),
            _ => spelling_of(&self.arrow.parquet_schema().column(leaf)).map(|_| DataType::Utf8),
        })
    }
}

/// Replaces some of the types that have no parts. Parquet stores only these leaves, and numbers them in this order.
fn with_leaves(columns: &Fields, replace: impl Fn(usize, &DataType) -> Option<DataType>) -> Fields {
    fn visit(
        column: &Field,
        next: &mut usize,
        replace: &impl Fn(usize, &DataType) -> Option<DataType>,
    ) -> Field {
        if column.data_type().is_nested() {
            return with_parts(column, |part| visit(part, next, replace));
        }

        let replaced = replace(*next, column.data_type());
        *next += 1;
        replaced.into_iter().fold(column.clone(), Field::with_data_type)
    }

    let mut next = 0;
    columns.iter().map(|column| visit(column, &mut next, &replace)).collect()
}

fn meanings_of(columns: &[FieldRef], file: &FileMetaData, next: &mut usize) -> Vec<Meaning> {
    let meanings = columns.iter().map(|column| {
        if column.data_type().is_nested() {
            return Meaning::Parts(meanings_of(parts_of(column.data_type()), file, next));
        }

        let leaf = file.schema_descr().column(*next);
        *next += 1;
        let spelled = spelling_of(&leaf).map(Meaning::Spelled);
        let time = calendar_of(&leaf, column.data_type(), file).map(Meaning::Time);
        spelled.or(time).unwrap_or(Meaning::Plain)
    });
    meanings.collect()
}

fn spelling_of(leaf: &ColumnDescriptor) -> Option<Spelling> {
    match (leaf.logical_type_ref(), leaf.converted_type()) {
        (Some(LogicalType::Uuid), _) => Some(Spelling::Uuid),
        (Some(LogicalType::Enum), _) | (_, ConvertedType::ENUM) => Some(Spelling::Utf8),
        _ => None,
    }
}

fn calendar_of(
    leaf: &ColumnDescriptor,
    stored: &DataType,
    file: &FileMetaData,
) -> Option<Calendar> {
    let form = match stored {
        DataType::Date32 => Form::Date,
        DataType::Timestamp(_, Some(_)) => Form::Instant,
        DataType::Timestamp(_, None) => Form::Local,
        _ => return None,
    };

    let values = SPARK_KEYS.map(|key| {
        let pair = file.key_value_metadata()?.iter().find(|pair| pair.key == key)?;
        Some(pair.value.as_deref().unwrap_or_default())
    });
    Some(Calendar::of_file(values, form, leaf.physical_type() == Type::INT96))
}

/// Returns `false` also if the writer gave its dictionary up halfway. The library would then build one for each batch.
fn is_dictionary(chunk: &ColumnChunkMetaData) -> bool {
    let has_no_other_pages = chunk.page_encoding_stats_mask().is_none_or(|pages| {
        pages.is_only(Encoding::RLE_DICTIONARY) || pages.is_only(Encoding::PLAIN_DICTIONARY)
    });
    chunk.dictionary_page_offset().is_some() && has_no_other_pages
}

/// Returns `true` if statistics show that no unsigned number has its highest bit set.
fn fits_signed(chunk: &ColumnChunkMetaData) -> bool {
    let Some(Statistics::Int64(bounds)) = chunk.statistics() else {
        return chunk.num_values() == 0;
    };
    let is_all_null = bounds.null_count_opt() == Some(chunk.num_values() as u64);
    is_all_null || bounds.min_opt() >= Some(&0) && bounds.max_opt() >= Some(&0)
}
