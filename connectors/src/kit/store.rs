//! A sink for any system that keeps one value for each key.

mod batch;
mod claims;
mod held;
mod recovery;
mod writer;

pub use batch::{Batch, Row, Version};

use super::advice::OWNS_TABLE;
use super::buffered_writer::BufferedWriter;
use super::connect::{Connect, DEFAULT_OUTAGE_TIMEOUT, Link};
use super::dead_letters::OnError;
use recovery::{Begun, Run};
use std::sync::Arc;
use std::time::Duration;
use tidegate_engine::build::OpenContext;
use tidegate_engine::checkpoint::{Checksum, StateParameters, codec};
use tidegate_engine::copies::{Mirror, MirrorKind, Ownership};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::sink::{LockContext, OutputLock, RecoveryContext, Sink};
use tidegate_engine::sync::Mutex;
pub(crate) use writer::METRICS;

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

    /// Names the table, without its server or a secret. A job refuses to resume with another one while its checkpoint has rows.
    fn target(&self) -> Option<String> {
        None
    }

    /// Returns `true` if the table has a key. A source that starts from scratch then repairs it, or warns.
    fn has_rows(&self, _connection: &mut Self::Connection) -> Result<bool> {
        Ok(false)
    }

    /// Fails unless the sink may [own its table](StoreSink::owns_table). A store that allows it implements the next five methods.
    fn check_ownership(&self) -> Result {
        Err(Error::user(format_args!(
            "could not own a table in {}: its connector can't delete the keys that a source lacks; remove {OWNS_TABLE}",
            Self::SYSTEM
        )))
    }

    /// Returns a path for the keys that a sweep may delete, with their server. A job is refused if that of another sink starts with it.
    fn key_space(&self) -> Option<String> {
        None
    }

    /// Starts the notes of a *reading*, in which a source sends its whole table again. Each subtask calls it, but not after a
    /// restart. All subtasks and runs share those notes, so they must be in the store.
    fn begin(&self, _connection: &mut Self::Connection, _reading: u64) -> Result {
        Ok(())
    }

    /// Notes that a reading has brought the keys of these rows, which are written next.
    fn note(&self, _connection: &mut Self::Connection, _reading: u64, _rows: &[Row]) -> Result {
        Ok(())
    }

    /// Deletes some of the keys that a reading has not brought, while other subtasks note and write theirs. On a new
    /// connection, it begins anew.
    fn sweep(
        &self,
        _connection: &mut Self::Connection,
        _reading: u64,
        _version: &Version,
    ) -> Result<Sweep> {
        Ok(Sweep::Done)
    }

    /// Removes the notes of a reading.
    fn forget(&self, _connection: &mut Self::Connection, _reading: u64) -> Result {
        Ok(())
    }
}

/// The progress of a sweep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Sweep {
    /// It needs another call.
    Unfinished,
    /// Only the keys of the reading are left.
    Done,
    /// It has deleted nothing, because some notes are lost, or the reading is forgotten. The job warns.
    NotesAreGone,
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
    is_owned: bool,
    run: Mutex<Run>,
}

impl<S> StoreSink<S> {
    /// Writes records as they come. A checkpoint waits for the earlier ones, and a crash repeats the later ones.
    pub fn at_once(store: S) -> Self {
        StoreSink {
            store: Arc::new(store),
            is_committed: false,
            outage_timeout: DEFAULT_OUTAGE_TIMEOUT,
            on_error: OnError::Fail,
            is_owned: false,
            run: Mutex::default(),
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

    /// Promises that the table has only keys of this sink. Behind a `PostgresSource`, it then deletes all keys that the source
    /// lacks: after a `TRUNCATE`, when a table is read again, and when the job starts from scratch.
    pub fn owns_table(mut self) -> Self {
        self.is_owned = true;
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
        if self.is_owned {
            self.store.check_ownership()?;
        }
        Link::new(&self.store, self.outage_timeout).check()?;
        self.on_error.check()
    }

    fn lock(&self, context: &LockContext<'_>) -> Result<Option<OutputLock>> {
        // A job without checkpoints has no other runs.
        let run = context.run();
        let job = run.job_id.clone().unwrap_or_else(|| format!("{:016x}", run.id));
        *self.run.lock() = Run { job, is_mirror: context.is_mirror() };

        let Some(key_space) = self.store.key_space() else { return Ok(None) };
        claims::enter(context, key_space, self.is_owned).map(Some)
    }

    fn recover_in(
        &self,
        context: &RecoveryContext<'_>,
        committables: Option<Vec<Vec<u8>>>,
    ) -> Result<Vec<u8>> {
        codec::encode(&recovery::recover(self, &context.uid(), committables.unwrap_or_default())?)
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<Self::Writer> {
        let begun: Option<Begun> = context.begun().map(codec::decode).transpose()?;
        writer::open(self, begun.unwrap_or_default().version(context.subtask()), context)
    }

    fn state_parameters(&self) -> StateParameters {
        let targets = self.store.target().into_iter();
        targets
            .fold(StateParameters::of_kind(S::SYSTEM), |kind, target| kind.fixed("table", target))
    }

    fn mirror(&self, begun: &[u8]) -> Option<Mirror> {
        let can_sweep = self.store.check_ownership().is_ok();
        Some(Mirror {
            ownership: self.is_owned.then_some(Ownership::Declared),
            identity: Checksum::of(self.store.target().unwrap_or_default().as_bytes()).0,
            has_rows: codec::decode::<Begun>(begun).is_ok_and(|begun| begun.has_rows),
            kind: if can_sweep { MirrorKind::Store } else { MirrorKind::StoreWithoutSweeps },
            ..Mirror::default()
        })
    }
}
