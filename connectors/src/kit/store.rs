//! A sink for any system that keeps one value for each key.

mod batch;
mod held;
mod writer;

pub use batch::{Batch, Row, Version};

use super::buffered_writer::BufferedWriter;
use super::connect::{Connect, Link};
use super::dead_letters::OnError;
use std::sync::Arc;
use std::time::Duration;
use tidegate_engine::build::OpenContext;
use tidegate_engine::checkpoint::{StateParameters, codec};
use tidegate_engine::error::Result;
use tidegate_engine::sink::{LockContext, OutputLock, RecoveryContext, Sink};
use tidegate_engine::sync::Mutex;
pub(crate) use writer::METRICS;

/// Long enough for a restart or a failover of most stores.
const DEFAULT_OUTAGE_TIMEOUT: Duration = Duration::from_secs(60);

/// A system that sets and deletes keys. A write must be harmless if it is repeated.
pub trait Store<T>: Connect {
    /// Fills an empty row with a record. It must not block. An error makes it a bad record, whose dead letter has the row's
    /// value.
    fn encode(&self, record: &T, row: &mut Row) -> Result<(), String>;

    /// Writes a batch, and returns the outcome of each row, in their order.
    fn write(&self, connection: &mut Self::Connection, batch: &Batch) -> Result<Vec<Outcome>>;

    /// Returns the fencing token for a new attempt of a sink, before that writes anything. From then on, the store should
    /// refuse its batches with a lower [`Version`]. By default, nothing stops a replaced run that wakes up.
    fn take_over(&self, _connection: &mut Self::Connection, _sink: &str) -> Result<u64> {
        Ok(0)
    }
}

/// The store's answer to one row.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Outcome {
    /// The store has the row.
    Written,
    /// It can't take the row now, for this reason. The row is sent again, on a new connection.
    Again(String),
    /// It will never take the row, for this reason. The sink's `on_error` decides.
    Rejected(String),
}

/// Writes records to a [`Store`], so that each key ends with its last one.
///
/// A subtask has one batch under way, with the last change of each key. So no retry can reorder a key, if all its records
/// reach the same subtask, as they do after `key_by`. `docs/connectors/custom.md` has a whole example.
pub struct StoreSink<S> {
    store: Arc<S>,
    is_committed: bool,
    outage_timeout: Duration,
    on_error: OnError,
    /// Identifies the job in all of its runs, once it is known.
    job: Mutex<String>,
}

impl<S> StoreSink<S> {
    /// Writes records as they come. A checkpoint waits for the earlier ones, and a crash repeats the later ones.
    pub fn at_once(store: S) -> Self {
        StoreSink {
            store: Arc::new(store),
            is_committed: false,
            outage_timeout: DEFAULT_OUTAGE_TIMEOUT,
            on_error: OnError::Fail,
            job: Mutex::default(),
        }
    }

    /// Holds rows back until their checkpoint is complete, if the job takes any. Checkpoints store them as they are encoded.
    ///
    /// Use it if a repetition may change other keys than the first time, as that of a top N does. Otherwise a key that was set or
    /// deleted just before a crash may stay so.
    pub fn committed(mut self) -> Self {
        self.is_committed = true;
        self
    }

    /// Sets how long the job waits for a store that is down. The default is one minute. Each call may take as long, and at
    /// least 2 s.
    pub fn outage_timeout(mut self, timeout: Duration) -> Self {
        self.outage_timeout = timeout;
        self
    }

    /// Sets the policy for records that can't be encoded, or that the store rejects. By default, the job fails.
    pub fn on_error(mut self, policy: impl Into<OnError>) -> Self {
        self.on_error = policy.into();
        self
    }
}

impl<T: 'static, S: Store<T>> Sink<T> for StoreSink<S> {
    type Writer = BufferedWriter<writer::RowEncoder<S>>;

    fn check(&self) -> Result {
        Link::new(&self.store, self.outage_timeout).check()?;
        self.on_error.check()
    }

    fn lock(&self, context: &LockContext<'_>) -> Result<Option<OutputLock>> {
        // A job without checkpoints has no other runs.
        let run = context.run();
        *self.job.lock() = run.job_id.clone().unwrap_or_else(|| format!("{:016x}", run.id));
        Ok(None)
    }

    fn recover_in(
        &self,
        context: &RecoveryContext<'_>,
        committables: Option<Vec<Vec<u8>>>,
    ) -> Result<Vec<u8>> {
        let sink = format!("{}:{}", *self.job.lock(), context.uid());
        let token =
            Link::new(&self.store, self.outage_timeout).retry("begin to write", |link| {
                let sink = sink.clone();
                link.call_alone(move |store, connection| store.take_over(connection, &sink))
            })?;

        let begun = (sink, token);
        writer::write_restored(
            self,
            &context.uid(),
            begun.clone(),
            committables.unwrap_or_default(),
        )?;
        codec::encode(&begun)
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<Self::Writer> {
        let begun = context.begun().map(codec::decode).transpose()?;
        let (sink, token) = begun.unwrap_or_default();
        writer::open(self, Version { sink, token, subtask: context.subtask(), number: 0 }, context)
    }

    fn state_parameters(&self) -> StateParameters {
        StateParameters::of_kind(S::SYSTEM)
    }
}
