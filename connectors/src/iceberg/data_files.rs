//! Writes the data files of a bundle. They have new names, and nobody reads them before a snapshot lists them.

use super::layout::Layout;
use super::table::{Table, complete};
use crate::bucket::explained;
use crate::bundle::{Contents, Piece, Progress, random};
use crate::columns::blocks::BlockCache;
use crate::failpoints::failpoint;
use crate::files::parquet::writer_properties;
use iceberg::io::FileIO;
use iceberg::spec::{DataFile, DataFileBuilder, Struct};
use iceberg::writer::file_writer::{FileWriter, FileWriterBuilder, ParquetWriterBuilder};
use std::fs::File;
use std::os::fd::AsRawFd;
use tidegate_engine::error::{Error, Result};

/// Folders of partitions only help people, so those that would make a key too long are left out.
const MAX_FOLDER_BYTES: usize = 250;

/// Writes one file for each partition.
pub(super) fn write(
    table: &Table,
    layout: &Layout,
    contents: &Contents<'_>,
    progress: &Progress,
) -> Result<Vec<DataFile>> {
    let mut cache = BlockCache::default();
    let mut files = Vec::new();

    for pieces in contents.partitions.values() {
        let (file, mut statistics, partition) = encode(layout, contents, pieces, &mut cache)
            .map_err(|error| {
                explained(
                    format_args!("could not write a file in {}", std::env::temp_dir().display()),
                    &error,
                )
            })?;

        let mut folder = table.data_folder();
        let below = layout.spec.partition_to_path(&partition, layout.schema.clone());
        if (1..=MAX_FOLDER_BYTES).contains(&below.len()) {
            folder = format!("{folder}/{below}");
        }
        let url = format!("{folder}/{:016x}{:016x}.parquet", random(), random());

        failpoint!("iceberg::before_file");
        progress.retry(|| table.access("write", &url, |bucket| bucket.upload(&url, &file)))?;
        let file = statistics
            .file_path(url)
            .partition(partition)
            .partition_spec_id(layout.spec.spec_id())
            .build()
            .map_err(Error::internal)?;
        progress.count_file(file.file_size_in_bytes());
        files.push(file);
    }
    Ok(files)
}

/// Writes pieces into a temporary file. Returns it with its statistics and its partition.
fn encode(
    layout: &Layout,
    contents: &Contents<'_>,
    mut pieces: &[Piece],
    cache: &mut BlockCache,
) -> Result<(File, DataFileBuilder, Struct)> {
    // The library needs a path. A file with a name would stay behind after a kill.
    let file = tempfile::tempfile().map_err(Error::external)?;
    let output = FileIO::new_with_fs()
        .new_output(format!("/proc/self/fd/{}", file.as_raw_fd()))
        .map_err(Error::internal)?;
    let mut writer = complete(
        ParquetWriterBuilder::new(writer_properties(), layout.schema.clone()).build(output),
    )?;

    let first = cache.next_batch(contents, &mut pieces)?;
    complete(writer.write(&first))?;
    while !pieces.is_empty() {
        complete(writer.write(&cache.next_batch(contents, &mut pieces)?))?;
    }

    let statistics =
        complete(writer.close())?.pop().ok_or_else(|| Error::internal("it has no rows"))?;
    Ok((file, statistics, layout.partition_of(&first)?))
}
