//! The source for files that are not lines of text. A thread reads their blocks, and the subtask turns them into records.

mod reader;
mod thread;

pub use reader::BlockReader;

use super::source::Paths;
use super::source::inputs::Inputs;
use super::source::objects::Version;
use super::source::plan;
use super::source::source_file::SourceFile;
use crate::format::blocks::BlockFormat;
use crate::kit::advice::SKIP_FILE;
use crate::kit::dead_letters::OnError;
use serde::{Deserialize, Serialize};
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use tidegate_engine::build::OpenContext;
use tidegate_engine::checkpoint::{StateParameters, codec};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::source::Source;

/// A file, and the position of its next record. Checkpoints store it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Split {
    /// The path. A zero byte and the ETag follow that of an object.
    path: Vec<u8>,
    /// The size of the file, which must not change.
    length: u64,
    /// The offset of the record's block in the file, and of the record in the decompressed block.
    block: u64,
    offset: u64,
    /// The earlier records in the block, and in the file.
    in_block: u64,
    in_file: u64,
    has_good_record: bool,
}

impl Split {
    fn path(&self) -> &Path {
        Path::new(OsStr::from_bytes(self.path.split(|byte| *byte == 0).next().unwrap_or_default()))
    }

    fn open(&self) -> io::Result<SourceFile> {
        let etag = self
            .path
            .split(|byte| *byte == 0)
            .nth(1)
            .map(|etag| String::from_utf8_lossy(etag).into_owned());
        let version = Some(Version { size: self.length, etag });
        SourceFile::open(&plan::Split { version, ..plan::Split::new(self.path().into(), None) })
    }

    #[cold]
    fn damaged(&self, block: u64, reason: impl std::fmt::Display) -> Error {
        Error::user(format_args!(
            "could not read {} at byte {block}: {reason}; check its format, or {SKIP_FILE}",
            self.path().display()
        ))
    }
}

/// Reads Avro files, or files of messages: see [`FileSource::decoder`](super::FileSource::decoder).
///
/// Each file is read once, by one subtask. A job resumes after its last record, with any parallelism.
pub struct BlockFileSource<F> {
    format: F,
    inputs: Inputs,
    on_error: OnError,
    /// `true` if the paths lead to the same files in all regions.
    is_in_all_regions: bool,
}

impl<F> BlockFileSource<F> {
    pub(super) fn new(format: F, paths: Paths) -> Self {
        BlockFileSource {
            format,
            inputs: Inputs::new(paths.0),
            on_error: OnError::Fail,
            is_in_all_regions: false,
        }
    }

    /// Sets the policy for records that don't fit the type. A damaged file, or one without a good record, always fails the job.
    pub fn on_error(mut self, policy: impl Into<OnError>) -> Self {
        self.on_error = policy.into();
        self
    }

    /// Promises that the paths lead to the same files in all regions of a cluster. Otherwise the job stays in its region.
    ///
    /// ```
    /// use tidegate::connectors::{FileSource, format::CsvRow};
    ///
    /// let pairs = FileSource::decoder(CsvRow::<(u32, u32)>::new(["x", "y"]), "/mnt/global/points/").in_all_regions();
    /// ```
    pub fn in_all_regions(mut self) -> Self {
        self.is_in_all_regions = true;
        self
    }

    /// See [`FileSource::skip_files`](super::FileSource::skip_files).
    pub fn skip_files(mut self, paths: impl Into<Paths>) -> Self {
        self.inputs.skipped.add(paths.into().0);
        self
    }

    /// See [`FileSource::trust_files`](super::FileSource::trust_files).
    pub fn trust_files(mut self, paths: impl Into<Paths>) -> Self {
        self.inputs.trusted.add(paths.into().0);
        self
    }

    /// Returns a split of a checkpoint as this run reads it, unless it is skipped.
    fn resumed(&self, mut split: Split) -> Option<Split> {
        if self.inputs.trusted.entry_for(split.path()).is_some() {
            split.path = split.path().as_os_str().as_bytes().to_vec();
        }
        (!self.inputs.skips(split.path())).then_some(split)
    }

    fn list(&self) -> Result<Vec<Split>> {
        let mut splits = Vec::new();
        for file in self.inputs.files(false)? {
            let mut split =
                Split { path: file.path.as_os_str().as_bytes().to_vec(), ..Split::default() };
            split.length =
                file.size().ok_or_else(|| split.damaged(0, "it is not a regular file"))?;
            if let Some(etag) = file.version.and_then(|version| version.etag) {
                split.path.push(0);
                split.path.extend(etag.as_bytes());
            }
            splits.push(split);
        }
        Ok(splits)
    }
}

impl<F: BlockFormat> Source for BlockFileSource<F> {
    type Item = F::Item;
    type Reader = BlockReader<F>;

    fn check(&self) -> Result {
        self.list()?;
        self.on_error.check()
    }

    fn is_region_bound(&self) -> bool {
        !self.is_in_all_regions && !self.inputs.are_objects()
    }

    fn begin(&self) -> Result<Vec<u8>> {
        self.format.check()?;
        codec::encode(&self.list()?)
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<BlockReader<F>> {
        let splits = match context.restored_splits()? {
            Some(restored) => {
                let splits = restored
                    .iter()
                    .map(|split| codec::decode(split))
                    .collect::<Result<Vec<_>>>()?;
                splits.into_iter().filter_map(|split| self.resumed(split)).collect()
            }
            None => {
                let all = context.begun().map_or_else(|| self.list(), codec::decode)?;
                all.into_iter()
                    .skip(context.subtask() as usize)
                    .step_by(context.parallelism() as usize)
                    .collect()
            }
        };

        let mut format = self.format.clone();
        format.open(context)?;
        BlockReader::new(format, splits, self.on_error.open_in(context)?, context)
    }

    fn bounded(&self) -> bool {
        true
    }

    fn replayable(&self) -> bool {
        true
    }

    fn state_parameters(&self) -> StateParameters {
        StateParameters::of_kind("files of blocks").and(self.inputs.parameters())
    }
}
