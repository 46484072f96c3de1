//! Keeps the rows of an epoch, and commits them in one database transaction together with a marker.

use super::budget::RowBudget;
use super::connection::{Connection, Session};
use super::epoch::Epoch;
use super::failure::{Failure, lacks_reference};
use super::recovery::Begun;
use super::row;
use super::rules::Rules;
use super::statements::{CREATE_MARKERS, FIND_MARKERS, HAS_MARKERS, quote_all, quote_table};
use super::trial::{examine, try_rows};
use super::value::Value;
use crate::kit::failpoints::failpoint;
use crate::kit::transactional::{TransactionId, TransactionalSink};
use postgres::error::SqlState;
use postgres::types::Type;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Instant;
use tidegate_engine::checkpoint::Checksum;
use tidegate_engine::checkpoint::marks::Step;
use tidegate_engine::copies::{Mirror, Ownership};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::observe::RecordTap;

/// The size from which rows leave the memory in a job without checkpoints.
const STREAMED_BYTES: usize = 4 << 20;

/// The most that a checkpoint can hold of one subtask and epoch, with a reserve for the encoding.
const MAX_EPOCH_BYTES: usize = 1 << 30;

/// The table and the columns that rows are written to. Stored with the rows, because a later version of the program may
/// have others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Target {
    pub(super) table: String,
    pub(super) columns: Vec<String>,
    /// The columns to upsert on; empty for plain inserts.
    pub(super) key: Vec<String>,
}

impl Target {
    /// Returns a checksum of the table's name and key.
    pub(super) fn identity(&self) -> u64 {
        let names = format!("{} ({})", self.table, quote_all(&self.key));
        Checksum::of(names.as_bytes()).0
    }
}

/// The kind of records that a sink takes.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Input {
    Rows,
    Changes { is_owned: bool },
}

/// Appends the values of a record. It gets the columns, and the names of those in the key.
pub(super) type Encode<T> =
    fn(&T, row::Columns<'_>, &[String], &mut Vec<Value>) -> Result<(), String>;

pub(super) fn encode_row<T: Serialize>(
    record: &T,
    columns: row::Columns<'_>,
    _: &[String],
    rows: &mut Vec<Value>,
) -> Result<(), String> {
    row::encode(record, columns, rows)
}

/// Restored epochs that wait for rows to which their foreign keys refer.
pub(super) struct BlockedEpochs {
    pub(super) epochs: Vec<Epoch>,
    /// The error of the first one.
    pub(super) error: Error,
}

/// Writes rows into the table.
pub(super) struct Rows<T> {
    target: Target,
    pub(super) begun: Begun,
    pub(super) connection: Connection,
    /// `true` if the user has chosen the columns.
    pub(super) selected: bool,
    /// The fields whose strings are JSON strings, whatever they contain.
    pub(super) json: Vec<String>,
    pub(super) checkpointed: bool,
    /// `None` if no checkpoint could make room.
    pub(super) budget: Option<RowBudget>,
    /// Epochs that a checkpoint may hold and that are not committed yet, oldest first.
    prepared: Vec<Epoch>,
    /// `true` while a database transaction is open that has some of the rows.
    streams: bool,
    /// `true` if the markers of earlier attempts were deleted.
    cleaned: bool,
    reading: Option<u64>,
    pub(super) encode: Encode<T>,
    pub(super) tap: RecordTap,
}

impl<T: Serialize> Clone for Rows<T> {
    fn clone(&self) -> Self {
        Rows {
            encode: self.encode,
            tap: self.tap.clone(),
            selected: self.selected,
            json: self.json.clone(),
            checkpointed: self.checkpointed,
            budget: self.budget.clone(),
            ..Rows::new(self.target.clone(), self.begun.clone(), self.connection.clone())
        }
    }
}

impl<T: Serialize> Rows<T> {
    pub(super) fn new(target: Target, begun: Begun, connection: Connection) -> Self {
        Rows {
            target,
            begun,
            connection,
            selected: false,
            json: Vec::new(),
            checkpointed: true,
            budget: None,
            prepared: Vec::new(),
            streams: false,
            cleaned: false,
            reading: None,
            encode: encode_row,
            tap: RecordTap::default(),
        }
    }

    /// Creates the table of markers if it is missing.
    pub(super) fn create_markers(&mut self) -> Result {
        self.connection.run("create table 'tidegate_commits'", |session| {
            // Even with IF NOT EXISTS, creating it needs a privilege that the user may lack.
            if has_markers(session)? {
                return Ok(());
            }
            match session.client()?.batch_execute(CREATE_MARKERS) {
                // Another job has created it at the same time.
                Err(error) if !has_markers(session)? => Err(error.into()),
                _ => Ok(()),
            }
        })
    }

    /// Finds the rules for the table, if the rows are changes.
    pub(super) fn find_rules(&mut self, input: Input) -> Result {
        let Input::Changes { is_owned } = input else { return Ok(()) };
        let (table, others) = (self.target.table.clone(), self.begun.others.clone());

        let action = format!("read the constraints of '{table}'");
        self.begun.rules = Some(
            self.connection
                .run(action, move |session| Rules::load(session, &table, &others, is_owned))?,
        );
        self.begun.mirror.ownership = is_owned.then_some(Ownership::Declared);
        self.begun.mirror.identity = self.target.identity();
        Ok(())
    }

    /// Finds out whether the table of a sink of changes has rows.
    pub(super) fn look_for_rows(&mut self) -> Result {
        let Begun { attempt, mirror, rules: Some(_), .. } = self.begun.clone() else {
            return Ok(());
        };
        let query =
            format!("{HAS_MARKERS}, EXISTS (SELECT FROM {})", quote_table(&self.target.table));

        self.begun.mirror = self.connection.run(
            format!("look for rows in '{}'", self.target.table),
            move |session| {
                let row =
                    session.client()?.query_typed_one(&query, &[(&attempt.sink, Type::TEXT)])?;
                Ok(Mirror { has_markers: row.get(0), has_rows: row.get(1), ..mirror })
            },
        )?;
        Ok(())
    }

    /// Commits epochs of a restored checkpoint, oldest first. Returns those that have to wait.
    pub(super) fn commit_restored(&mut self, epochs: Vec<Epoch>) -> Result<Option<BlockedEpochs>> {
        let mut blocked: Vec<Epoch> = Vec::new();
        let mut first_error = None;
        for mut epoch in epochs {
            let has_same_subtask = |other: &Epoch| {
                (&other.attempt.id, other.subtask) == (&epoch.attempt.id, epoch.subtask)
            };
            // Markers and upserts need the order of their subtask.
            if blocked.iter().any(has_same_subtask) {
                blocked.push(epoch);
                continue;
            }

            self.adopt(&mut epoch);
            let written = epoch.clone();
            let committed = self.connection.retry(epoch.action(), move |session| {
                written.end_abandoned_commits(session)?;
                written
                    .commit(session, false)
                    .map_err(|failure| examine(session, failure, &[], &written, &[]).held())
            });
            let Err(failure) = committed else { continue };

            let is_blocked = matches!(&failure, Failure::Rejected(rejection) if lacks_reference(&rejection.error));
            let error = self.connection.explain(epoch.action(), failure);
            if !is_blocked {
                return Err(error);
            }
            first_error.get_or_insert(error);
            blocked.push(epoch);
        }
        Ok(first_error.map(|error| BlockedEpochs { epochs: blocked, error }))
    }

    /// Upserts the rows of a restored epoch if this program does so. That resolves conflicts with rows in the table.
    fn adopt(&self, epoch: &mut Epoch) {
        epoch.rules = self.begun.rules.filter(|_| epoch.target.table == self.target.table);

        // A deletion has only the values of its own key, and so has a reading.
        if epoch.reading.is_some() || epoch.rows.iter().any(Value::is_deleted) {
            return;
        }

        let Target { table, columns, key } = &mut epoch.target;
        let is_known = self.target.key.iter().all(|key| columns.contains(key));
        if *table == self.target.table && is_known && !self.target.key.is_empty() {
            key.clone_from(&self.target.key);
        }
    }

    /// Sends the rows so far within an open transaction. If the transaction is lost, the job must restart.
    fn stream(&mut self, epoch: &mut Epoch) -> Result {
        let begins = !std::mem::replace(&mut self.streams, true);
        let written = epoch.clone();
        // Never tried again: a new connection would lack the rows that were sent before.
        let streamed = self.connection.run_once(move |session| {
            if begins {
                // The input may pause for as long as it likes.
                session.begin("SET LOCAL idle_in_transaction_session_timeout = 0")?;
            }
            written.insert(session, 0..written.count())
        });

        epoch.rows = Arc::default();
        epoch.bytes = 0;
        streamed.map_err(|failure| self.connection.explain(epoch.action(), failure))
    }

    fn commit_streamed(&mut self, epoch: &Epoch) -> Result {
        let written = epoch.clone();
        let committed = self.connection.run_once(move |session| {
            written.insert(session, 0..written.count())?;
            written.mark(session)?;
            Ok(session.client()?.batch_execute("COMMIT")?)
        });
        let Err(failure) = committed else {
            return Ok(());
        };

        let error = self.connection.explain(epoch.action(), failure);
        if self.is_marked(epoch)? { Ok(()) } else { Err(error) }
    }

    /// Returns `true` if an epoch was committed although there was an error: the answer may have been lost, or is still to
    /// come. A second marker waits for the first one.
    fn is_marked(&mut self, epoch: &Epoch) -> Result<bool> {
        loop {
            let written = epoch.clone();
            let found = self.connection.retry(epoch.action(), move |session| {
                session.begin("")?;
                let is_new = written.mark(session)?;
                session.client()?.batch_execute("ROLLBACK")?;
                Ok(!is_new)
            });

            match found {
                // The server is still at the commit, which holds the marker.
                Err(Failure::Database(error))
                    if error.code() == Some(&SqlState::LOCK_NOT_AVAILABLE)
                        && !self.connection.is_closed() => {}
                found => {
                    return found
                        .map_err(|failure| self.connection.explain(epoch.action(), failure));
                }
            }
        }
    }
}

/// Returns `true` if the table of markers exists.
pub(super) fn has_markers(session: &mut Session) -> Result<bool, Failure> {
    let found = session.client()?.query_typed_one(FIND_MARKERS, &[])?;
    Ok(found.get(0))
}

impl<T: Serialize + Send + 'static> TransactionalSink<T> for Rows<T> {
    type Transaction = Epoch;

    fn begin_transaction(&mut self, id: TransactionId) -> Result<Epoch> {
        Ok(Epoch {
            target: self.target.clone(),
            attempt: self.begun.attempt.clone(),
            subtask: id.subtask,
            number: id.number,
            rows: Arc::default(),
            bytes: 0,
            reading: self.reading.map(|id| (Step::Begin, id)),
            rules: self.begun.rules,
        })
    }

    fn mark(&mut self, epoch: &mut Epoch, step: Step, reading: u64) {
        epoch.reading = Some((step, reading));
        self.reading = (step != Step::Close).then_some(reading);
    }

    fn write(&mut self, epoch: &mut Epoch, record: T) -> Result {
        self.tap.offer(&record);
        let Target { table, columns, key } = &self.target;
        let fields = row::Columns { names: columns, json: &self.json, selected: self.selected };
        // The rows are shared only after the epoch has ended.
        let rows = Arc::make_mut(&mut epoch.rows);
        let begin = rows.len();
        (self.encode)(&record, fields, key, rows).map_err(|cause| {
            Error::user(format_args!(
                "could not turn a record into a row of table '{table}': {cause}"
            ))
        })?;

        let bytes: usize = rows[begin..].iter().map(Value::size).sum();
        epoch.bytes += bytes;
        if let Some(budget) = &mut self.budget {
            budget.add(bytes);
        }

        // A long transaction with upserts could wait for that of another subtask, whose input waits for this one.
        let may_stream = !self.checkpointed && self.target.key.is_empty();
        if may_stream && epoch.bytes >= STREAMED_BYTES {
            return self.stream(epoch);
        }
        if epoch.bytes > MAX_EPOCH_BYTES {
            let table = &self.target.table;
            return Err(Error::user(format_args!(
                "could not keep the rows for table '{table}' until the next checkpoint: they take more than 1 GiB; take \
                 checkpoints more often"
            )));
        }
        Ok(())
    }

    /// Tries the rows. If a checkpoint held a row that the table rejects, no later program could leave it out.
    fn pre_commit(&mut self, epoch: &mut Epoch) -> Result {
        // The commit follows immediately and finds bad rows itself.
        if !self.checkpointed {
            return Ok(());
        }

        let earlier = self.prepared.clone();
        let others = self.begun.others.clone();
        let tried = epoch.clone();
        self.connection
            .run(epoch.action(), move |session| try_rows(session, &earlier, &tried, &others))?;
        self.prepared.push(epoch.clone());
        if let Some(budget) = &mut self.budget {
            budget.prepare(epoch.number);
        }
        Ok(())
    }

    fn commit(&mut self, mut epoch: Epoch) -> Result {
        epoch.rules = self.begun.rules;
        if std::mem::take(&mut self.streams) {
            return self.commit_streamed(&epoch);
        }

        let Begun { attempt, others, .. } = self.begun.clone();
        // A checkpoint of this attempt is complete, so no restart returns to an earlier attempt.
        let is_own = epoch.attempt.id == attempt.id;
        let cleans = is_own && epoch.subtask == 0 && !self.cleaned;

        let checkpointed = self.checkpointed;
        let written = epoch.clone();
        let began = Instant::now();
        let committed = self.connection.run(epoch.action(), move |session| {
            written.commit(session, cleans).map_err(|failure| {
                let failure = examine(session, failure, &[], &written, &others);
                if checkpointed { failure.held() } else { failure }
            })
        });

        // Without a checkpoint, a restart would write the rows again.
        if let Err(error) = committed
            && (checkpointed || !self.is_marked(&epoch)?)
        {
            return Err(error);
        }

        self.cleaned |= cleans;
        self.prepared.retain(|prepared| prepared.number > epoch.number);
        if let Some(budget) = &mut self.budget {
            budget.release(epoch.number, epoch.bytes, began.elapsed());
        }
        failpoint!("postgres_sink::committed");
        Ok(())
    }

    fn abort(&mut self, _: Epoch) -> Result {
        if std::mem::take(&mut self.streams) {
            self.connection.close();
        }
        Ok(())
    }
}
