//! Writes Parquet files into a table. They have new names, and nobody reads them before a snapshot lists them.

use super::changes::LastChanges;
use super::layout::Layout;
use super::partitioning::Partitioning;
use super::projection::project;
use super::readings::Origin;
use super::store::complete;
use super::table::Table;
use super::{dialect, uuids};
use crate::files::parquet::writer_properties;
use crate::format::columns::blocks::BlockCache;
use crate::kit::bucket::explained;
use crate::kit::bundle::Contents;
use crate::kit::failpoints::failpoint;
use arrow_array::RecordBatch;
use iceberg::io::FileIO;
use iceberg::spec::{
    DataFile, DataFileBuilder, Datum, PrimitiveLiteral, PrimitiveType, SchemaRef, Struct,
};
use iceberg::writer::file_writer::{FileWriter, FileWriterBuilder, ParquetWriterBuilder};
use std::collections::HashMap;
use std::fs::File;
use std::os::fd::AsRawFd;
use tidegate_engine::error::{Error, Result};

/// Folders of partitions only help people, so those that would make a key too long are left out.
const MAX_FOLDER_BYTES: usize = 250;
/// Longer bounds of a column would swell the manifests, which each query reads.
const MAX_BOUND_BYTES: usize = 64;

/// Writes one file for each partition of a bundle. For upserts, it has only the last row of each key.
pub(super) fn write(
    layout: &Layout,
    contents: &Contents<'_>,
    changes: Option<&LastChanges>,
    mut upload: impl FnMut(&mut LocalFile) -> Result<DataFile>,
) -> Result<Vec<DataFile>> {
    let mut cache = BlockCache::default();
    let mut files = Vec::new();

    for mut pieces in contents.partitions.values().map(Vec::as_slice) {
        let stored = std::iter::from_fn(|| {
            (!pieces.is_empty()).then(|| cache.next_batch(contents, &mut pieces))
        });
        let mut batches = stored
            .map(|batch| match changes {
                Some(changes) => changes.surviving_rows(&batch?),
                None => batch,
            })
            // Rows in the checkpoints of earlier versions may have columns that no file can have.
            .map(|rows| project(rows?, &layout.columns))
            .filter(|rows| !rows.as_ref().is_ok_and(|rows| rows.num_rows() == 0));

        let Some(first) = batches.next().transpose()? else { continue };
        let partition = layout.partition_of(&first)?;
        let origin = layout.reading.map_or(Origin::Bundle, |(_, id)| Origin::Reading(id));
        let mut file =
            LocalFile::of_rows(layout, origin, std::iter::once(Ok(first)).chain(batches))?;

        file.set_partition(&layout.partitioning, partition);
        files.push(upload(&mut file)?);
    }
    Ok(files)
}

/// A temporary file on its way into a table.
pub(super) struct LocalFile {
    file: File,
    pub description: DataFileBuilder,
    /// Its path below the folder of the table's data, without its name.
    pub folder: String,
    origin: Origin,
}

impl LocalFile {
    /// Encodes rows with the columns of a layout.
    pub fn of_rows(
        layout: &Layout,
        origin: Origin,
        batches: impl Iterator<Item = Result<RecordBatch>>,
    ) -> Result<Self> {
        let mut local = LocalFile { origin, ..LocalFile::encode(layout.schema(), batches)? };
        local.drop_long_bounds()?;

        let uuids = dialect::uuid_ids(&layout.partitioning.schema_json);
        if !uuids.is_empty() {
            local
                .description
                .file_size_in_bytes(uuids::annotate(&local.file, &uuids).map_err(Error::external)?);
        }
        Ok(local)
    }

    pub fn set_partition(&mut self, partitioning: &Partitioning, partition: Struct) {
        self.folder = folder_of(partitioning, &partition).unwrap_or_default();
        self.description.partition(partition);
    }

    pub fn encode(
        schema: &SchemaRef,
        batches: impl Iterator<Item = Result<RecordBatch>>,
    ) -> Result<Self> {
        let failed = |error| {
            explained(
                format_args!("could not write a file in {}", std::env::temp_dir().display()),
                &error,
            )
        };

        // The library needs a path. A file with a name would stay behind after a kill.
        let file = tempfile::tempfile().map_err(Error::external).map_err(failed)?;
        let output = FileIO::new_with_fs()
            .new_output(format!("/proc/self/fd/{}", file.as_raw_fd()))
            .map_err(Error::internal)?;

        // The library ignores a row group whose bound is truncated, so the file's bounds would exclude some of its rows.
        let properties =
            writer_properties().into_builder().set_statistics_truncate_length(None).build();
        let mut writer =
            complete(ParquetWriterBuilder::new(properties, schema.clone()).build(output))
                .map_err(failed)?;
        for batch in batches {
            complete(writer.write(&batch?)).map_err(failed)?;
        }

        let description = complete(writer.close())
            .map_err(failed)?
            .pop()
            .ok_or_else(|| Error::internal("it has no rows"))?;
        Ok(LocalFile { file, description, folder: String::new(), origin: Origin::Bundle })
    }

    fn drop_long_bounds(&mut self) -> Result {
        let short = |bounds: &HashMap<i32, Datum>| {
            let mut bounds = bounds.clone();
            bounds.retain(|_, bound| {
                bound.to_bytes().is_ok_and(|bytes| bytes.len() <= MAX_BOUND_BYTES)
            });
            bounds
        };

        let whole = self.description.build().map_err(Error::internal)?;
        self.description
            .lower_bounds(short(whole.lower_bounds()))
            .upper_bounds(short(whole.upper_bounds()));
        Ok(())
    }

    pub fn upload(&mut self, table: &Table) -> Result<DataFile> {
        let url = format!("{}/{}{}", table.data_folder(), self.folder, self.origin.new_name());

        failpoint!("iceberg::before_file");
        table.store.access("write", &url, |bucket| bucket.upload(&url, &self.file))?;
        self.description.file_path(url).build().map_err(Error::internal)
    }
}

fn folder_of(partitioning: &Partitioning, partition: &Struct) -> Option<String> {
    for (value, field) in partition.iter().zip(partitioning.value_type.fields()) {
        if let Some(value) = value
            && !is_printable(&value.as_primitive_literal()?, field.field_type.as_primitive_type()?)
        {
            return None;
        }
    }

    let path = partitioning.spec.partition_to_path(partition, partitioning.schema.clone());
    (1..=MAX_FOLDER_BYTES).contains(&path.len()).then(|| path + "/")
}

/// The library panics when it prints some times before 1970 or after 9999, and long decimals.
fn is_printable(value: &PrimitiveLiteral, value_type: &PrimitiveType) -> bool {
    const DAYS_TO_10000: i64 = 2_932_897;
    const DAY_MICROS: i64 = 86_400_000_000;

    match (value, value_type) {
        (PrimitiveLiteral::Int(days), PrimitiveType::Date) => {
            i64::from(*days).abs() < DAYS_TO_10000
        }
        (PrimitiveLiteral::Long(_), PrimitiveType::Long) => true,
        (PrimitiveLiteral::Long(micros), PrimitiveType::Time) => (0..DAY_MICROS).contains(micros),
        (PrimitiveLiteral::Long(time), _) => (0..DAYS_TO_10000 * DAY_MICROS).contains(time),
        (_, PrimitiveType::Decimal { precision, .. }) => *precision <= 28,
        _ => true,
    }
}
