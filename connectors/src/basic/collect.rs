//! A sink that keeps all records in memory, for tests and small results.

use std::sync::Arc;
use tidegate_engine::build::OpenContext;
use tidegate_engine::error::Result;
use tidegate_engine::sink::{Sink, SinkWriter};
use tidegate_engine::sync::Mutex;
use tidegate_engine::time::Timestamp;

/// Keeps all records in memory. Clones share them, so keep one to read the records after the job.
///
/// After a recovery, the records after the checkpoint are added again.
pub struct Collect<T> {
    records: Arc<Mutex<Vec<(Timestamp, T)>>>,
}

impl<T> Clone for Collect<T> {
    fn clone(&self) -> Self {
        Collect { records: self.records.clone() }
    }
}

impl<T> Default for Collect<T> {
    fn default() -> Self {
        Collect { records: Arc::default() }
    }
}

impl<T> Collect<T> {
    /// Creates an empty collection.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let (even, odd) = (Collect::new(), Collect::new());
    /// let env = StreamEnv::with_parallelism(1);
    /// env.source("numbers", Values::new([1, 2, 3])).filter(|n| n % 2 == 0).sink("even", even.clone());
    /// env.source("more numbers", Values::new([4, 5])).filter(|n| n % 2 == 1).sink("odd", odd.clone());
    /// env.execute("numbers")?;
    /// assert_eq!((even.values(), odd.values()), (vec![2], vec![5]));
    /// # Ok::<(), Error>(())
    /// ```
    pub fn new() -> Self {
        Collect::default()
    }

    /// Takes the records so far, with their timestamps.
    ///
    /// The records of one subtask are in order; those of several subtasks are mixed.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let logins = Collect::new();
    /// let env = StreamEnv::with_parallelism(1);
    /// env.source("logins", Values::timestamped([(5_000, "ann")])).sink("output", logins.clone());
    /// env.execute("logins")?;
    /// assert_eq!(logins.take(), [(Timestamp(5_000), "ann")]);
    /// assert!(logins.take().is_empty(), "they were taken");
    /// # Ok::<(), Error>(())
    /// ```
    pub fn take(&self) -> Vec<(Timestamp, T)> {
        std::mem::take(&mut self.records.lock())
    }

    /// Takes the records so far, without their timestamps.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let shouts = Collect::new();
    /// let env = StreamEnv::with_parallelism(1);
    /// env.source("words", Values::new(["ahoy"])).map(str::to_uppercase).sink("shouts", shouts.clone());
    /// env.execute("shouts")?;
    /// assert_eq!(shouts.values(), ["AHOY"]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn values(&self) -> Vec<T> {
        self.take().into_iter().map(|(_, value)| value).collect()
    }
}

impl<T: Send + 'static> Sink<T> for Collect<T> {
    type Writer = CollectWriter<T>;

    fn local_only(&self) -> Option<&'static str> {
        // A worker would fill a collection in its own memory, which the user never sees.
        Some("write the records with FileSink")
    }

    fn open(&self, _context: &mut OpenContext<'_>) -> Result<CollectWriter<T>> {
        Ok(CollectWriter { kept: Vec::new(), into: self.clone() })
    }
}

/// Collects the records of one subtask.
pub struct CollectWriter<T> {
    kept: Vec<(Timestamp, T)>,
    into: Collect<T>,
}

impl<T: Send + 'static> SinkWriter<T> for CollectWriter<T> {
    fn write(&mut self, at: Timestamp, value: T) -> Result {
        self.kept.push((at, value));
        Ok(())
    }

    fn turn(&mut self, _now: Timestamp) -> Result<Timestamp> {
        // One lock per turn, not one per record.
        if !self.kept.is_empty() {
            self.into.records.lock().append(&mut self.kept);
        }
        Ok(Timestamp::MAX)
    }

    fn flush(&mut self) -> Result {
        self.turn(Timestamp::MIN).map(drop)
    }
}
