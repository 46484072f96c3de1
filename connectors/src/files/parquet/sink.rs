//! Writes bundles as Parquet files.

use super::writer_properties;
use crate::files::bundled::{Output, PartFormat, Partitioner};
use crate::files::parquet::rows::ArrowRows;
use crate::files::{FileSink, PartitionedFileSink};
use crate::format::columns::blocks::BlockCache;
use crate::format::columns::schema::columns_of;
use crate::kit::bundle::{BundleWriter, Contents, Piece};
use crate::kit::dead_letters::OnError;
use arrow_schema::Fields;
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fs::File;
use std::path::PathBuf;
use tidegate_engine::build::OpenContext;
use tidegate_engine::checkpoint::StateParameters;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::sink::{LockContext, OutputLock, RecoveryContext, Sink};

/// The format of [`FileSink::parquet`].
pub struct ParquetOut {
    on_error: OnError,
    columns: Option<Fields>,
    left_out: Vec<String>,
}

impl ParquetOut {
    fn columns<T: Serialize + DeserializeOwned>(&self) -> Result<Fields> {
        self.columns.clone().map_or_else(columns_of::<T>, Ok)
    }

    /// Returns the positions of the columns that files get.
    fn written(&self, columns: &Fields) -> Result<Vec<usize>> {
        let names: Vec<_> = columns.iter().map(|column| column.name().clone()).collect();
        if let Some(unknown) = self.left_out.iter().find(|name| !names.contains(name)) {
            return Err(Error::user(format_args!(
                "could not leave out the column '{unknown}': the records have only {}; correct .without_columns(..)",
                names.join(", ")
            )));
        }

        let written: Vec<_> =
            (0..names.len()).filter(|at| !self.left_out.contains(&names[*at])).collect();
        if written.is_empty() {
            return Err(Error::user(
                "a Parquet file needs a column; name fewer in .without_columns(..)",
            ));
        }
        Ok(written)
    }
}

impl FileSink<ParquetOut> {
    /// Creates a sink that writes Parquet files with zstd. Each field of the records is a column.
    pub fn parquet(path: impl Into<PathBuf>) -> PartitionedFileSink<ParquetOut> {
        PartitionedFileSink {
            format: ParquetOut { on_error: OnError::Fail, columns: None, left_out: Vec::new() },
            partitioner: (),
            output: Output::new(path.into()),
        }
    }
}

impl<P> PartitionedFileSink<ParquetOut, P> {
    /// Sets the policy for records that can't be written. By default, the first one fails the job.
    pub fn on_error(mut self, policy: impl Into<OnError>) -> Self {
        self.format.on_error = policy.into();
        self
    }

    /// Leaves these columns out of the files. Use it for those whose value is in a folder such as `shop=7`: readers take it from
    /// there, and pandas and pyarrow refuse a column that is in both places.
    pub fn without_columns(mut self, names: impl IntoIterator<Item: Into<String>>) -> Self {
        self.format.left_out.extend(names.into_iter().map(Into::into));
        self
    }

    /// Names the columns of records whose type doesn't tell them, for SQL.
    #[doc(hidden)]
    pub fn with_columns(mut self, columns: Fields) -> Self {
        self.format.columns = Some(columns);
        self
    }
}

impl<T: Serialize + DeserializeOwned + 'static, P: Partitioner<T>> Sink<T>
    for PartitionedFileSink<ParquetOut, P>
{
    type Writer = BundleWriter<ArrowRows<T, P>>;

    fn check(&self) -> Result {
        self.format.written(&self.format.columns::<T>()?)?;
        self.format.on_error.check()?;
        self.output.check()
    }

    fn is_region_bound(&self) -> bool {
        self.output.is_region_bound()
    }

    fn lock(&self, context: &LockContext<'_>) -> Result<Option<OutputLock>> {
        self.output.lock(context)
    }

    fn recover_in(
        &self,
        context: &RecoveryContext<'_>,
        committables: Option<Vec<Vec<u8>>>,
    ) -> Result<Vec<u8>> {
        self.output.recover(context, committables, Vec::new())
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<Self::Writer> {
        let folder = self.output.path.display().to_string();
        self.output.open(ParquetFormat, context, |_| {
            let columns = self.format.columns::<T>()?;
            let written = self.format.written(&columns)?;
            let partitioner = self.partitioner.clone();

            let mut rows =
                ArrowRows::new(columns, partitioner, &self.format.on_error, folder, context)?;
            rows.written = Some(written);
            Ok(rows)
        })
    }

    fn state_parameters(&self) -> StateParameters {
        self.output.parameters("Parquet files")
    }
}

struct ParquetFormat;

impl PartFormat for ParquetFormat {
    const EXTENSION: &str = ".parquet";
    type Cache = BlockCache;

    fn write(
        &self,
        contents: &Contents<'_>,
        mut pieces: &[Piece],
        cache: &mut BlockCache,
        file: &File,
    ) -> Result {
        // The rows may be from an earlier program, so only they know their columns.
        let first = cache.next_batch(contents, &mut pieces)?;
        let options = ArrowWriterOptions::new()
            .with_properties(writer_properties())
            .with_skip_arrow_metadata(true);
        let mut writer = ArrowWriter::try_new_with_options(file, first.schema(), options)
            .map_err(Error::external)?;

        writer.write(&first).map_err(Error::external)?;
        while !pieces.is_empty() {
            writer.write(&cache.next_batch(contents, &mut pieces)?).map_err(Error::external)?;
        }
        writer.close().map(drop).map_err(Error::external)
    }
}
