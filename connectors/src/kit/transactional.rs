//! Two-phase commit for sinks that users write: each checkpoint commits a transaction of an external system.

use crate::kit::buffered_writer::{BufferedWriter, FillBuffer, ThreadBuffer};
use crate::kit::writer_thread::{BlockingWriter, WriterThread};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt;
use tidegate_engine::build::{OpenContext, Prototype};
use tidegate_engine::checkpoint::marks::Step;
use tidegate_engine::checkpoint::schema::has_same_schema;
use tidegate_engine::checkpoint::{CheckpointId, StateParameters, codec, stored_name};
use tidegate_engine::error::Result;
use tidegate_engine::sink::Sink;

/// The committable of a transaction whose encoding is empty, such as `()`. The engine ignores an empty committable.
const WITHOUT_CONTENT: &[u8] = &[0];

fn decode<X: DeserializeOwned>(committable: &[u8]) -> Result<X> {
    // Other types have such an encoding too, but they can't be decoded from nothing.
    if committable == WITHOUT_CONTENT
        && let Ok(transaction) = codec::decode(&[])
    {
        return Ok(transaction);
    }
    codec::decode(committable)
}

/// The name of a transaction, such as `0-7-3`.
///
/// No other transaction of this sink that a checkpoint can cover has the same name. If the external system has an open
/// one of this name, an attempt that failed began it, and it can be aborted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TransactionId {
    /// The subtask that began it.
    pub subtask: u32,
    /// The checkpoint that the attempt restored, 0 for none.
    pub restored_from: CheckpointId,
    /// Its number in this attempt, from 0.
    pub number: u64,
}

impl fmt::Display for TransactionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}", self.subtask, self.restored_from, self.number)
    }
}

/// A client of an external system with transactions. Each subtask has its own clone on its own thread, so that all
/// methods may block.
///
/// The first record after a checkpoint begins a transaction, and the next checkpoint pre-commits it. The transaction is
/// committed once that checkpoint is complete. If the process dies before it can acknowledge the commit, the next
/// attempt commits the transaction again. A job without checkpoints commits one transaction per subtask, at the end of
/// the input.
///
/// A table in which each row counts once:
///
/// ```
/// use std::collections::BTreeMap;
/// use std::sync::{Arc, Mutex};
/// use tidegate::connectors::{TransactionId, Transactional, TransactionalSink};
/// use tidegate::{Error, Result};
///
/// /// The visible rows of a database, and the rows of its open transactions.
/// #[derive(Default)]
/// struct Database { rows: Vec<u64>, open: BTreeMap<String, Vec<u64>> }
///
/// #[derive(Clone)]
/// struct Table(Arc<Mutex<Database>>);
///
/// impl TransactionalSink<u64> for Table {
///     type Transaction = String;
///
///     fn begin_transaction(&mut self, id: TransactionId) -> Result<String> {
///         let name = format!("totals-{id}");
///         self.0.lock().unwrap().open.insert(name.clone(), Vec::new());
///         Ok(name)
///     }
///
///     fn write(&mut self, name: &mut String, row: u64) -> Result {
///         let mut database = self.0.lock().unwrap();
///         let open = database.open.get_mut(name);
///         open.ok_or_else(|| Error::external("the transaction timed out"))?.push(row);
///         Ok(())
///     }
///
///     // The database has the rows already: they survive a crash of this process.
///     fn pre_commit(&mut self, _name: &mut String) -> Result { Ok(()) }
///
///     // A transaction that is not open any more was committed before.
///     fn commit(&mut self, name: String) -> Result {
///         let mut database = self.0.lock().unwrap();
///         let rows = database.open.remove(&name).unwrap_or_default();
///         database.rows.extend(rows);
///         Ok(())
///     }
///
///     fn abort(&mut self, name: String) -> Result {
///         self.0.lock().unwrap().open.remove(&name);
///         Ok(())
///     }
///
///     fn recover(&mut self, pre_committed: Vec<String>) -> Result {
///         for name in pre_committed {
///             self.commit(name)?;
///         }
///         self.0.lock().unwrap().open.clear();
///         Ok(())
///     }
/// }
///
/// let database = Arc::new(Mutex::new(Database::default()));
/// // stream.sink("totals", Transactional::new(Table(database)))
/// let sink = Transactional::new(Table(database));
/// # fn is_sink(_: impl tidegate::operator::Sink<u64>) {}
/// # is_sink(sink);
/// ```
pub trait TransactionalSink<T>: Clone + Send + 'static {
    /// A handle with which another process can commit the transaction, such as its name. The checkpoint stores it.
    type Transaction: Serialize + DeserializeOwned + Send + 'static;

    /// Begins a transaction.
    fn begin_transaction(&mut self, id: TransactionId) -> Result<Self::Transaction>;

    /// Writes a record as part of the transaction.
    fn write(&mut self, transaction: &mut Self::Transaction, record: T) -> Result;

    /// Adds a step of a reading to the transaction.
    #[doc(hidden)]
    fn mark(&mut self, _transaction: &mut Self::Transaction, _step: Step, _reading: u64) {}

    /// Makes sure that the transaction can be committed even if this process dies. No record follows.
    ///
    /// Must fail if the external system will reject a record. After it, a checkpoint holds the transaction: each later
    /// attempt commits it, and no corrected program can leave the record out.
    fn pre_commit(&mut self, transaction: &mut Self::Transaction) -> Result;

    /// Commits the transaction. Must do nothing if the transaction was committed before.
    fn commit(&mut self, transaction: Self::Transaction) -> Result;

    /// Aborts the transaction. It was not pre-committed, so no checkpoint covers its records.
    fn abort(&mut self, transaction: Self::Transaction) -> Result;

    /// Commits the transactions of the restored checkpoint. Should also abort all other transactions that earlier
    /// attempts of this sink left open.
    ///
    /// Called once in each attempt, before any transaction begins. `pre_committed` is empty without a checkpoint.
    fn recover(&mut self, pre_committed: Vec<Self::Transaction>) -> Result {
        pre_committed.into_iter().try_for_each(|transaction| self.commit(transaction))
    }

    /// Returns the target of the transactions. A job refuses to resume with another one while the checkpoint holds some.
    fn state_parameters(&self) -> StateParameters {
        StateParameters::default()
    }
}

/// Runs a [`TransactionalSink`] as the sink of a stream.
pub struct Transactional<S>(Prototype<S>);

impl<S: Clone> Transactional<S> {
    /// Creates a sink of which each subtask writes with a clone of `sink`.
    ///
    /// ```
    /// # use std::{collections::BTreeSet, sync::{Arc, Mutex}};
    /// # use tidegate::{connectors::*, prelude::*};
    /// #[derive(Clone, Default)]
    /// struct Customers(Arc<Mutex<BTreeSet<u64>>>);
    ///
    /// impl TransactionalSink<u64> for Customers {
    ///     type Transaction = Vec<u64>; // small enough for the checkpoint
    ///
    ///     fn begin_transaction(&mut self, _: TransactionId) -> Result<Vec<u64>> { Ok(Vec::new()) }
    ///     fn write(&mut self, ids: &mut Vec<u64>, id: u64) -> Result { ids.push(id); Ok(()) }
    ///     fn pre_commit(&mut self, _: &mut Vec<u64>) -> Result { Ok(()) }
    ///     fn commit(&mut self, ids: Vec<u64>) -> Result { self.0.lock().unwrap().extend(ids); Ok(()) }
    ///     fn abort(&mut self, _: Vec<u64>) -> Result { Ok(()) }
    /// }
    ///
    /// let (env, customers) = (StreamEnv::with_parallelism(1), Customers::default());
    /// env.source("ids", Values::new([7, 3, 7])).sink("customers", Transactional::new(customers.clone()));
    /// env.execute("import")?;
    /// assert_eq!(*customers.0.lock().unwrap(), BTreeSet::from([3, 7]));
    /// # Ok::<(), Error>(())
    /// ```
    pub fn new(sink: S) -> Self {
        Transactional(Prototype::new(sink))
    }
}

impl<T: Send + 'static, S: TransactionalSink<T>> Sink<T> for Transactional<S> {
    type Writer = TransactionalWriter<T>;

    fn recover(&self, committables: Option<Vec<Vec<u8>>>) -> Result {
        // Without a checkpoint, too: earlier attempts may have left transactions open.
        let committables = committables.unwrap_or_default();
        let transactions = committables
            .iter()
            .map(|bytes| decode(bytes))
            .collect::<Result<Vec<S::Transaction>>>()?;
        self.0.get().recover(transactions)
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<TransactionalWriter<T>> {
        let checkpointed = context.checkpointed();
        let transactions = Transactions {
            sink: self.0.get(),
            next: TransactionId {
                subtask: context.subtask(),
                restored_from: context.restored_from(),
                number: 0,
            },
            open: None,
            checkpointed,
        };

        let thread = WriterThread::start(transactions, context.waker())?;
        let writer = BufferedWriter::new(Batches, thread);
        // Without checkpoints, `Transactions::end` commits.
        Ok(if checkpointed { writer.with_two_phase(|_, _| ()) } else { writer })
    }

    fn state_parameters(&self) -> StateParameters {
        let transaction = stored_name::<S::Transaction>();
        let is_readable = move |saved: &str| has_same_schema(saved, transaction);

        StateParameters::of_kind("transactional sink")
            .changeable("type of transaction", transaction, is_readable)
            .and(self.0.get().state_parameters())
    }
}

/// Writes the transactions of one subtask, on its thread.
struct Transactions<T, S: TransactionalSink<T>> {
    sink: S,
    next: TransactionId,
    open: Option<S::Transaction>,
    checkpointed: bool,
}

impl<T, S: TransactionalSink<T>> Transactions<T, S> {
    /// Returns the sink with its open transaction.
    fn opened(&mut self) -> Result<(&mut S, &mut S::Transaction)> {
        let transaction = match self.open.take() {
            Some(transaction) => transaction,
            // Only now, so that a subtask without records leaves the external system alone.
            None => {
                let begun = self.sink.begin_transaction(self.next)?;
                self.next.number += 1;
                begun
            }
        };
        Ok((&mut self.sink, self.open.insert(transaction)))
    }
}

impl<T: Send + 'static, S: TransactionalSink<T>> BlockingWriter<T> for Transactions<T, S> {
    fn write(&mut self, records: &mut Vec<T>) -> Result {
        let (sink, transaction) = self.opened()?;
        records.drain(..).try_for_each(|record| sink.write(transaction, record))
    }

    fn mark(&mut self, step: Step, reading: u64) -> Result {
        // Each checkpoint commits all rows anyway.
        if step != Step::Flush {
            let (sink, transaction) = self.opened()?;
            sink.mark(transaction, step, reading);
        }
        Ok(())
    }

    fn prepare(&mut self) -> Result<Vec<u8>> {
        let Some(transaction) = &mut self.open else {
            // No record came since the last barrier. The engine ignores an empty committable.
            return Ok(Vec::new());
        };

        self.sink.pre_commit(transaction)?;
        let mut committable = codec::encode(transaction)?;
        if committable.is_empty() {
            committable.extend(WITHOUT_CONTENT);
        }

        // Not earlier: after an error, dropping the sink must abort the transaction.
        self.open = None;
        Ok(committable)
    }

    fn commit(&mut self, committable: Vec<u8>, _last: bool) -> Result {
        self.sink.commit(decode(&committable)?)
    }

    fn end(&mut self) -> Result {
        // The job's last checkpoint comes after this and commits the transaction.
        if self.checkpointed {
            return Ok(());
        }

        if let Some(transaction) = &mut self.open {
            self.sink.pre_commit(transaction)?;
        }
        // Not earlier, as in `prepare`.
        match self.open.take() {
            Some(transaction) => self.sink.commit(transaction),
            None => Ok(()),
        }
    }
}

impl<T, S: TransactionalSink<T>> Drop for Transactions<T, S> {
    fn drop(&mut self) {
        // No checkpoint covers an open transaction, because `prepare` takes it out.
        if let Some(transaction) = self.open.take()
            && let Err(error) = self.sink.abort(transaction)
        {
            tracing::warn!(%error, "could not abort a transaction");
        }
    }
}

/// Hands the records of one subtask to its thread.
pub type TransactionalWriter<T> = BufferedWriter<Batches, T>;

/// Collects records unchanged: the thread needs them as they are.
pub struct Batches;

impl<T: Send + 'static> FillBuffer<T, T> for Batches {
    const BUFFER_ITEMS: usize = 1024;

    fn write(&mut self, record: T, buffer: &mut ThreadBuffer<T>) -> Result {
        buffer.push(record)
    }
}

#[cfg(test)]
mod tests;
