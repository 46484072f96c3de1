//! The source for Parquet files, and its options.

use super::chunks::Chunks;
use super::reader::ParquetReader;
use super::thread::{not_parquet, read_footer};
use crate::files::source::listing::Listing;
use crate::files::source::objects::Version;
use crate::files::source::plan::{Inputs, Split, unreadable};
use crate::files::source::source_file::SourceFile;
use crate::files::{FileSource, Paths, read_positions};
use crate::kit::dead_letters::OnError;
use arrow_schema::Fields;
use serde::de::DeserializeOwned;
use std::marker::PhantomData;
use std::path::PathBuf;
use std::time::Duration;
use tidegate_engine::build::OpenContext;
use tidegate_engine::checkpoint::{StateParameters, codec};
use tidegate_engine::error::{Error, Result, catch};
use tidegate_engine::source::Source;

/// The size of a split. It has the row groups that begin in it, so a plan needs no footers.
const RANGE_BYTES: u64 = 32 << 20;

/// Reads Parquet files: see [`FileSource::parquet`].
///
/// Subtasks share the files and their row groups. A job resumes after its last row, with any parallelism.
pub struct ParquetSource<T> {
    inputs: Inputs,
    follow: Option<Duration>,
    on_error: OnError,
    is_in_all_regions: bool,
    record: PhantomData<fn() -> T>,
}

impl FileSource {
    /// Creates a source of Parquet files. It reads only the columns that `T` has. Folders such as `date=2026-03-01` fill the
    /// fields that a file lacks.
    pub fn parquet<T: DeserializeOwned + 'static>(paths: impl Into<Paths>) -> ParquetSource<T> {
        ParquetSource {
            inputs: Inputs::new(paths.into().0),
            follow: None,
            on_error: OnError::Fail,
            is_in_all_regions: false,
            record: PhantomData,
        }
    }
}

impl<T> ParquetSource<T> {
    /// Also reads new files, for ever. Each name is read once, so a file must be complete when it gets its name.
    pub fn follow(mut self) -> Self {
        self.follow = Some(self.inputs.poll_interval());
        self
    }

    /// Follows the files and looks for new ones at this interval. The default is 200 ms, and 10 s for buckets.
    pub fn poll_interval(mut self, every: Duration) -> Self {
        self.follow = Some(every);
        self
    }

    /// Sets the policy for rows that don't fit the type. A damaged file always fails the job.
    pub fn on_error(mut self, policy: impl Into<OnError>) -> Self {
        self.on_error = policy.into();
        self
    }

    /// Promises that local paths lead to the same files in all regions of a cluster. Otherwise the job stays in its region.
    pub fn in_all_regions(mut self) -> Self {
        self.is_in_all_regions = true;
        self
    }

    /// Returns the path and the columns of the first file, for SQL.
    #[doc(hidden)]
    pub fn first_columns(&self) -> Result<Option<(PathBuf, Fields)>> {
        let Some(mut split) = self.inputs.files(false)?.into_iter().next() else { return Ok(None) };
        let size = pin_size(&mut split)?;
        let file = SourceFile::open(&split).map_err(|error| unreadable(&split.path, &error))?;

        let footer = catch(|| read_footer(&Chunks::new(file, size)).map_err(Error::user))
            .map_err(|error| not_parquet(&split.path, &error))?;
        Ok(Some((split.path.to_path_buf(), footer.schema().fields().clone())))
    }

    fn encoded_plan(&self) -> Result<Vec<Vec<u8>>> {
        let mut splits = Vec::new();
        for mut file in self.inputs.files(false)? {
            let size = pin_size(&mut file)?;
            splits.extend(file.into_ranges(size, RANGE_BYTES));
        }
        splits.iter().map(read_positions::encode).collect()
    }
}

/// Returns the size of a file, and notes it in the split. A file that is replaced later is then refused.
pub(super) fn pin_size(file: &mut Split) -> Result<u64> {
    let size = file.size().ok_or_else(|| {
        Error::user(format_args!(
            "could not read {} as Parquet: it is not a regular file",
            file.path.display()
        ))
    })?;
    file.version.get_or_insert(Version { size, etag: None });
    Ok(size)
}

impl<T: DeserializeOwned + 'static> Source for ParquetSource<T> {
    type Item = T;
    type Reader = ParquetReader<T>;

    fn check(&self) -> Result {
        self.inputs.files(self.follow.is_some())?;
        self.on_error.check()
    }

    fn is_region_bound(&self) -> bool {
        !self.is_in_all_regions && !self.inputs.are_objects()
    }

    fn begin(&self) -> Result<Vec<u8>> {
        if self.bounded() { codec::encode(&self.encoded_plan()?) } else { Ok(Vec::new()) }
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<ParquetReader<T>> {
        let (listing, splits) = match self.follow {
            Some(every) => Listing::restore(&self.inputs, every, context)
                .map(|(listing, splits)| (Some(listing), splits))?,
            None => (None, read_positions::share_of(context, || self.encoded_plan())?),
        };
        ParquetReader::new(splits, listing, self.on_error.open_in(context)?, context)
    }

    fn bounded(&self) -> bool {
        self.follow.is_none()
    }

    fn replayable(&self) -> bool {
        true
    }

    fn state_parameters(&self) -> StateParameters {
        self.inputs.parameters_by_name("Parquet files", self.follow.is_some())
    }
}
