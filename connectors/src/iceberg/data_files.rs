//! Writes Parquet files into a table. They have new names, and nobody reads them before a snapshot lists them.

use super::changes::LastChanges;
use super::layout::Layout;
use super::table::{Table, complete};
use crate::files::parquet::writer_properties;
use crate::format::columns::blocks::BlockCache;
use crate::kit::bucket::explained;
use crate::kit::bundle::{Contents, Progress};
use crate::kit::failpoints::failpoint;
use arrow_array::RecordBatch;
use iceberg::io::FileIO;
use iceberg::spec::{DataFile, DataFileBuilder, Datum, SchemaRef};
use iceberg::writer::file_writer::{FileWriter, FileWriterBuilder, ParquetWriterBuilder};
use std::collections::HashMap;
use std::fs::File;
use std::os::fd::AsRawFd;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::hash::random;

/// Folders of partitions only help people, so those that would make a key too long are left out.
const MAX_FOLDER_BYTES: usize = 250;
/// Longer bounds of a column would swell the manifests, which each query reads.
const MAX_BOUND_BYTES: usize = 64;

/// Writes one file for each partition of a bundle. For upserts, it has only the last row of each key.
pub(super) fn write(
    table: &Table,
    layout: &Layout,
    contents: &Contents<'_>,
    changes: Option<&LastChanges>,
    progress: &Progress,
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
            .filter(|rows| !rows.as_ref().is_ok_and(|rows| rows.num_rows() == 0));

        let Some(first) = batches.next().transpose()? else { continue };
        let partition = layout.partition_of(&first)?;
        let mut folder = table.data_folder();
        let below = layout.spec.partition_to_path(&partition, layout.schema.clone());
        if (1..=MAX_FOLDER_BYTES).contains(&below.len()) {
            folder = format!("{folder}/{below}");
        }

        let mut file =
            LocalFile::encode(&layout.schema, std::iter::once(Ok(first)).chain(batches))?;
        file.description.partition(partition).partition_spec_id(layout.spec.spec_id());
        file.drop_long_bounds()?;

        let file = progress.retry(|| file.upload(table, &folder))?;
        progress.count_file(file.file_size_in_bytes());
        files.push(file);
    }
    Ok(files)
}

/// A temporary file on its way into a table.
pub(super) struct LocalFile {
    file: File,
    pub description: DataFileBuilder,
}

impl LocalFile {
    pub fn encode(
        schema: &SchemaRef,
        batches: impl Iterator<Item = Result<RecordBatch>>,
    ) -> Result<Self> {
        Self::try_encode(schema, batches).map_err(|error| {
            explained(
                format_args!("could not write a file in {}", std::env::temp_dir().display()),
                &error,
            )
        })
    }

    fn try_encode(
        schema: &SchemaRef,
        batches: impl Iterator<Item = Result<RecordBatch>>,
    ) -> Result<Self> {
        // The library needs a path. A file with a name would stay behind after a kill.
        let file = tempfile::tempfile().map_err(Error::external)?;
        let output = FileIO::new_with_fs()
            .new_output(format!("/proc/self/fd/{}", file.as_raw_fd()))
            .map_err(Error::internal)?;

        // The library ignores a row group whose bound is truncated, so the file's bounds would exclude some of its rows.
        let properties =
            writer_properties().into_builder().set_statistics_truncate_length(None).build();
        let mut writer =
            complete(ParquetWriterBuilder::new(properties, schema.clone()).build(output))?;
        for batch in batches {
            complete(writer.write(&batch?))?;
        }

        let description =
            complete(writer.close())?.pop().ok_or_else(|| Error::internal("it has no rows"))?;
        Ok(LocalFile { file, description })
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

    pub fn upload(&mut self, table: &Table, folder: &str) -> Result<DataFile> {
        let url = format!("{folder}/{:016x}{:016x}.parquet", random(), random());

        failpoint!("iceberg::before_file");
        table.access("write", &url, |bucket| bucket.upload(&url, &self.file))?;
        self.description.file_path(url).build().map_err(Error::internal)
    }
}
