//! Part files that span checkpoints: those with partitions, in Parquet, or in a bucket.

mod folder;
mod partitioner;
mod parts;
mod text;

#[cfg(feature = "parquet")]
pub(crate) use partitioner::NULL_PARTITION;
pub use partitioner::Partitioner;
pub(crate) use parts::PartFormat;
pub use text::{TextOut, TextRows};

use super::Encode;
use super::source::objects::is_object;
use super::source::plan::path_parameter;
use crate::kit::bundle::{BundleWriter, COMMIT_TIMEOUT, Committable, Committer, Limits, Rows, Run};
use crate::kit::lost_checkpoints::{later_checkpoint, no_checkpoint};
use folder::Folder;
use parts::Parts;
use std::path::PathBuf;
use std::time::Duration;
use text::TextFormat;
use tidegate_engine::build::OpenContext;
use tidegate_engine::checkpoint::{StateParameters, codec};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::hash::random;
use tidegate_engine::location::without_file_scheme;
use tidegate_engine::sink::{LockContext, OutputLock, RecoveryContext, Sink};

/// Writes large files exactly once, at any checkpoint interval. [`FileSink::partition_by`](super::FileSink::partition_by) and
/// `FileSink::parquet` create it, for a local folder or for one in a bucket.
///
/// Rows wait in checkpoints until their files are due. Each subtask then writes one file for each partition that it has seen,
/// so send each partition to one subtask, with `partition_custom` or a keyed operator. A recovery
/// and the end of the job make all waiting rows due.
pub struct PartitionedFileSink<F, P = ()> {
    pub(crate) format: F,
    pub(crate) partitioner: P,
    pub(crate) output: Output,
}

impl<F, P> PartitionedFileSink<F, P> {
    /// Puts each record into the folder that `folder` names, such as `date=2026-03-01`. Each call adds a level of folders.
    ///
    /// Slashes and other special characters are escaped as in Hive, so no name leads out of the sink's folder. An empty value
    /// after the `=` stands for null.
    pub fn partition_by<T, N: Fn(&T) -> String>(self, folder: N) -> PartitionedFileSink<F, (P, N)> {
        PartitionedFileSink {
            format: self.format,
            partitioner: (self.partitioner, folder),
            output: self.output,
        }
    }

    /// Sets all levels of folders at once, for a number of them that is only known at run time.
    #[doc(hidden)]
    pub fn with_levels<N>(self, levels: Vec<N>) -> PartitionedFileSink<F, Vec<N>> {
        PartitionedFileSink { format: self.format, partitioner: levels, output: self.output }
    }

    /// Writes the files at each multiple of this time on the clock. The default is 10 minutes.
    pub fn roll_every(mut self, every: Duration) -> Self {
        self.output.limits.every = every;
        self
    }

    /// Writes a subtask's files once one of them has this size, which is an estimate for Parquet. The default is 128 MiB.
    pub fn roll_bytes(mut self, bytes: u64) -> Self {
        self.output.limits.bytes = bytes.max(1);
        self
    }

    /// Writes a subtask's files once one of them has this number of records.
    pub fn roll_records(mut self, records: u64) -> Self {
        self.output.limits.records = records.max(1);
        self
    }

    /// Lets a job from scratch delete the parts of earlier runs. By default, it refuses to start. Parts in hidden folders, such
    /// as `_backup`, stay and don't count.
    pub fn overwrite(mut self, overwrite: bool) -> Self {
        self.output.overwrite = overwrite;
        self
    }

    /// Sets how long the job waits for a store that fails. The default is 2 minutes.
    pub fn outage_timeout(mut self, timeout: Duration) -> Self {
        self.output.outage_timeout = timeout;
        self
    }

    /// Does the same as [`Self::outage_timeout`].
    #[deprecated(note = "all connectors call it `outage_timeout`")]
    pub fn commit_timeout(self, timeout: Duration) -> Self {
        self.outage_timeout(timeout)
    }

    /// Promises that a local path leads to the same files in all regions of a cluster. Otherwise the job stays in its region.
    pub fn in_all_regions(mut self) -> Self {
        self.output.is_in_all_regions = true;
        self
    }
}

/// The options and the steps that all formats share.
pub(crate) struct Output {
    pub path: PathBuf,
    pub limits: Limits,
    pub overwrite: bool,
    pub outage_timeout: Duration,
    pub is_in_all_regions: bool,
    /// `true` if the program has asked for a single file, which is an error.
    pub single: bool,
}

impl Output {
    pub fn new(path: PathBuf) -> Self {
        Output {
            path: without_file_scheme(path),
            limits: Limits::default(),
            overwrite: false,
            outage_timeout: COMMIT_TIMEOUT,
            is_in_all_regions: false,
            single: false,
        }
    }

    pub fn check(&self) -> Result {
        if self.single {
            return Err(Error::user(
                "a single file can't have partitions or be in a bucket; remove .single_file() to write a folder of parts",
            ));
        }
        Folder::open(&self.path)?.check()
    }

    pub fn is_region_bound(&self) -> bool {
        !self.is_in_all_regions && !is_object(&self.path)
    }

    /// Fails before any sink changes its output. It takes no lock, because each attempt has other names.
    pub fn lock(&self, context: &LockContext<'_>) -> Result<Option<OutputLock>> {
        if context.misses_checkpoint()
            && let Some(part) = Folder::open(&self.path)?.first_part()?
        {
            return Err(no_checkpoint(context, &part));
        }
        if context.run().begins_anew && !self.overwrite {
            Folder::open(&self.path)?.expect_no_parts()?;
        }
        Ok(None)
    }

    /// Prepares the folder for an attempt. Subtasks get `format` back from [`Output::open`].
    pub fn recover(
        &self,
        context: &RecoveryContext<'_>,
        committables: Option<Vec<Vec<u8>>>,
        format: Vec<u8>,
    ) -> Result<Vec<u8>> {
        let folder = Folder::open(&self.path)?;
        match committables {
            None if self.overwrite => folder.delete_parts()?,
            None => folder.expect_no_parts()?,
            Some(covered) if context.presumed_newest().is_some() => {
                if let Some(part) = folder.later_part(&Committable::decode_all(&covered)?)? {
                    return Err(later_checkpoint(context, &part));
                }
            }
            Some(_) => {}
        }

        folder.prepare()?;
        codec::encode(&(Run { attempt: random(), ..Run::default() }, format))
    }

    pub fn open<R: Rows>(
        &self,
        format: impl PartFormat,
        context: &OpenContext<'_>,
        rows: impl FnOnce(Vec<u8>) -> Result<R>,
    ) -> Result<BundleWriter<R>> {
        let (run, begun) = context.begun().map(codec::decode).transpose()?.unwrap_or_default();
        let parts = Parts { folder: Folder::open(&self.path)?, format };
        let committer =
            Committer::start(parts, &self.path.to_string_lossy(), self.outage_timeout, context)?;
        BundleWriter::new(rows(begun)?, run, self.limits, committer, context)
    }

    /// Returns the parameters of the sink. Waiting rows know their partitions and their encoding, so these may change.
    pub fn parameters(&self, kind: &str) -> StateParameters {
        StateParameters::of_kind(kind).fixed("path", path_parameter(&self.path))
    }
}

impl<T: 'static, E: Encode<T>, P: Partitioner<T>> Sink<T> for PartitionedFileSink<TextOut<E>, P> {
    type Writer = BundleWriter<TextRows<E, P>>;

    fn check(&self) -> Result {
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
        self.output.recover(context, committables, self.format.0.begin_attempt()?)
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<Self::Writer> {
        self.output.open(TextFormat, context, |begun| {
            Ok(TextRows::new::<T>(
                self.format.0.clone(),
                begun,
                self.partitioner.clone(),
                context.record_tap(),
            ))
        })
    }

    fn state_parameters(&self) -> StateParameters {
        self.output.parameters("files with partitions or in a bucket")
    }
}
