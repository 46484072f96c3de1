//! The source for Parquet files, and its options.

use super::columns::ColumnReader;
use super::folders::partitions_of;
use super::opening::{pin_size, with_file};
use super::reader::ParquetReader;
use crate::files::source::inputs::Inputs;
use crate::files::source::listing::Listing;
use crate::files::{FileSource, Paths, read_positions};
use crate::kit::dead_letters::OnError;
use arrow_schema::Fields;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use std::time::Duration;
use tidegate_engine::build::OpenContext;
use tidegate_engine::checkpoint::{StateParameters, codec};
use tidegate_engine::error::Result;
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
    column_reader: Option<Arc<dyn ColumnReader<T>>>,
}

/// The columns of a file, if it was sampled, and the names and values of its folders.
#[doc(hidden)]
pub struct SurveyedFile {
    pub columns: Fields,
    pub partitions: Vec<(String, Option<String>)>,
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
            column_reader: None,
        }
    }
}

impl<T> ParquetSource<T> {
    /// Also reads new files, for ever. Each name is read once, as soon as its file has its footer.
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

    /// See [`FileSource::skip_files`].
    pub fn skip_files(mut self, paths: impl Into<Paths>) -> Self {
        self.inputs.skipped.add(paths.into().0);
        self
    }

    /// See [`FileSource::trust_files`].
    pub fn trust_files(mut self, paths: impl Into<Paths>) -> Self {
        self.inputs.trusted.add(paths.into().0);
        self
    }

    /// Offers the rows to `reader` as whole columns first.
    #[doc(hidden)]
    pub fn read_columns(mut self, reader: impl ColumnReader<T> + 'static) -> Self {
        self.column_reader = Some(Arc::new(reader));
        self
    }

    /// Describes each file for SQL, and reads the columns of at most `sampled` of them, from the first to the last.
    #[doc(hidden)]
    pub fn survey(&self, sampled: usize) -> Result<Vec<SurveyedFile>> {
        let mut files = self.inputs.files(false)?;
        files.retain(|file| file.size() != Some(0));
        let last = files.len().saturating_sub(1);
        let chosen: Vec<_> = (0..sampled).map(|nth| nth * last / (sampled - 1).max(1)).collect();

        let mut surveyed = Vec::new();
        for (position, mut file) in files.into_iter().enumerate() {
            let mut columns = Fields::empty();
            if chosen.contains(&position) {
                pin_size(&mut file)?;
                columns = with_file(&file, |footer, _| Ok(footer.natural_columns()))?;
            }
            surveyed.push(SurveyedFile { columns, partitions: partitions_of(&file.path) });
        }
        Ok(surveyed)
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
            None => {
                (None, read_positions::share_of(&self.inputs, context, || self.encoded_plan())?)
            }
        };
        let bad = self.on_error.open_in(context)?;
        ParquetReader::new(splits, listing, bad, self.column_reader.clone(), context)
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
