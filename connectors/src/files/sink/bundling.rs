//! Lets a [`FileSink`] write bundles: for partitions, and for a path in a bucket.

use super::FileSink;
use super::writer::LocalWriter;
use crate::files::Encode;
use crate::files::bundled::{Output, PartitionedFileSink, TextOut, TextRows};
use crate::files::source::objects::is_object;
use crate::kit::bundle::BundleWriter;
use std::time::Duration;
use tidegate_engine::error::Result;
use tidegate_engine::sink::{SinkWriter, TwoPhaseCommit};
use tidegate_engine::time::Timestamp;

impl<E: Clone> FileSink<E> {
    /// Puts each record into the folder that `folder` names; see [`PartitionedFileSink::partition_by`].
    pub fn partition_by<T, N: Fn(&T) -> String>(
        self,
        folder: N,
    ) -> PartitionedFileSink<TextOut<E>, ((), N)> {
        self.bundled().partition_by(folder)
    }

    /// Sets how long the job waits for a bucket that fails. The default is 2 minutes.
    pub fn outage_timeout(mut self, timeout: Duration) -> Self {
        self.outage_timeout = timeout;
        self
    }

    /// Does the same as [`Self::outage_timeout`].
    #[deprecated(note = "all connectors call it `outage_timeout`")]
    pub fn commit_timeout(self, timeout: Duration) -> Self {
        self.outage_timeout(timeout)
    }

    /// Returns the sink that does the work if the path is in a bucket.
    pub(super) fn in_bucket(&self) -> Option<PartitionedFileSink<TextOut<E>>> {
        is_object(&self.path).then(|| self.bundled())
    }

    /// Returns a sink with the same options whose parts span checkpoints.
    #[doc(hidden)]
    pub fn bundled(&self) -> PartitionedFileSink<TextOut<E>> {
        let mut output = Output {
            overwrite: self.overwrite,
            outage_timeout: self.outage_timeout,
            is_in_all_regions: self.is_in_all_regions,
            single: self.single,
            ..Output::new(self.path.clone())
        };

        let limits = &mut output.limits;
        limits.records = self.rolling.records;
        limits.every = self.rolling.every.unwrap_or(limits.every);
        if self.rolling.bytes < u64::MAX {
            limits.bytes = self.rolling.bytes;
        }

        PartitionedFileSink { format: TextOut(self.encode.clone()), partitioner: (), output }
    }
}

/// The writer for either kind of path.
pub enum AnyWriter<E> {
    /// Ends a part at each checkpoint.
    Local(Box<LocalWriter<E>>),
    /// Keeps rows until a part is due.
    Bucket(Box<BundleWriter<TextRows<E, ()>>>),
}

macro_rules! delegate {
    ($writer:ident.$method:ident($($argument:ident),*)) => {
        match $writer {
            AnyWriter::Local(local) => local.$method($($argument),*),
            AnyWriter::Bucket(bucket) => bucket.$method($($argument),*),
        }
    };
}

impl<T: 'static, E: Encode<T>> SinkWriter<T> for AnyWriter<E> {
    #[inline]
    fn write(&mut self, at: Timestamp, record: T) -> Result {
        delegate!(self.write(at, record))
    }

    fn has_room(&self) -> bool {
        delegate!(self.has_room())
    }

    fn turn(&mut self, now: Timestamp) -> Result<Timestamp> {
        delegate!(self.turn(now))
    }

    fn flush(&mut self) -> Result {
        delegate!(self.flush())
    }

    fn flushed(&mut self) -> Result<bool> {
        delegate!(self.flushed())
    }

    fn two_phase(&mut self) -> Option<&mut dyn TwoPhaseCommit> {
        delegate!(self.two_phase())
    }

    fn close(&mut self) -> Result {
        delegate!(self.close())
    }

    fn closed(&self) -> bool {
        delegate!(self.closed())
    }
}
