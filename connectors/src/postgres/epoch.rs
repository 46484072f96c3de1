//! The rows of one subtask between two checkpoints, and their transaction.

use super::connection::Session;
use super::failure::Failure;
use super::recovery::Attempt;
use super::rules::{AS_REPLICA, Rules};
use super::statements::{
    DELETE_MARKERS, END_ABANDONED_COMMITS, MARK, delete_and_upsert, insert, note_keys,
    stale_identities,
};
use super::sweep::SeenKeys;
use super::table::Column;
use super::transactions::Target;
use super::value::Value;
use crate::kit::advice::OWNS_TABLE;
use postgres::types::{ToSql, Type};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::cell::LazyCell;
use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;
use tidegate_engine::checkpoint::marks::Step;
use tidegate_engine::error::Error;

/// The most rows of a statement.
pub(super) const STATEMENT_ROWS: usize = 1000;

/// The size at which a statement ends earlier.
const STATEMENT_BYTES: usize = 8 << 20;

/// The most characters of a value that an error shows.
const MAX_SHOWN: usize = 60;

/// The rows of one subtask between two checkpoints.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Epoch {
    pub(super) target: Target,
    pub(super) attempt: Attempt,
    pub(super) subtask: u32,
    pub(super) number: u64,
    /// The values of all rows, one after the other. Shared with the trials of later epochs.
    pub(super) rows: Arc<Vec<Value>>,
    pub(super) bytes: usize,
    /// The last step of the reading that the rows belong to, with its id.
    pub(super) reading: Option<(Step, u64)>,
    /// `None` unless the rows are changes. They are those of the attempt that commits, so a corrected program gets further.
    #[serde(skip)]
    pub(super) rules: Option<Rules>,
}

impl Epoch {
    /// Completes the sentence "could not ..".
    pub(super) fn action(&self) -> String {
        format!("write rows to table '{}'", self.target.table)
    }

    /// Returns the attempt, the subtask and the number, as the marker has them.
    pub(super) fn id(&self) -> (&str, i64, i64) {
        let number = i64::try_from(self.number).unwrap_or(i64::MAX);
        (&self.attempt.id, self.subtask.into(), number)
    }

    /// Returns the number of rows.
    pub(super) fn count(&self) -> usize {
        self.rows.len() / self.target.columns.len().max(1)
    }

    /// Writes the marker. Returns `false` if the epoch was committed before.
    pub(super) fn mark(&self, session: &mut Session) -> Result<bool, Failure> {
        let (attempt, subtask, number) = self.id();
        let marker: [(&(dyn ToSql + Sync), Type); 4] = [
            (&attempt, Type::TEXT),
            (&subtask, Type::INT8),
            (&number, Type::INT8),
            (&self.attempt.sink, Type::TEXT),
        ];
        Ok(session.client()?.execute_typed(MARK, &marker)? > 0)
    }

    /// Rolls back the commits that this epoch's attempt has left open. A lost machine closes no connection, so they would
    /// block the recovery until their timeout. A client that is still alive retries, and finds the marker.
    pub(super) fn end_abandoned_commits(&self, session: &mut Session) -> Result<(), Failure> {
        let attempt: [(&(dyn ToSql + Sync), Type); 1] = [(&self.attempt.id, Type::TEXT)];
        match session.client()?.execute_typed(END_ABANDONED_COMMITS, &attempt) {
            // A server may forbid this, which only costs time.
            Err(error) if error.as_db_error().is_some() => {
                tracing::debug!("could not end the open commits of an earlier attempt: {error}");
                Ok(())
            }
            ended => Ok(ended.map(drop)?),
        }
    }

    /// Commits all rows in one transaction, unless they were committed before. With `cleans`, it also
    /// deletes the markers of earlier attempts.
    pub(super) fn commit(&self, session: &mut Session, cleans: bool) -> Result<(), Failure> {
        let reading = self.reading.map(|(step, id)| (step, SeenKeys::new(id, &self.target)));
        if let Some((step, seen)) = &reading {
            if *step == Step::Close { seen.drop(session)? } else { seen.create(session)? }
        }

        session.begin("")?;
        // An earlier try, or another process, has committed these rows.
        if !self.mark(session)? {
            return Ok(session.client()?.batch_execute("ROLLBACK")?);
        }

        self.insert(session, 0..self.count())?;
        if let Some((step, seen)) = reading.filter(|(step, _)| *step != Step::Close) {
            self.take_step(session, step, &seen)?;
        }
        if cleans {
            let Attempt { id, sink } = &self.attempt;
            let parameters: [(&(dyn ToSql + Sync), Type); 2] =
                [(sink, Type::TEXT), (id, Type::TEXT)];
            session.client()?.execute_typed(DELETE_MARKERS, &parameters)?;
        }
        Ok(session.client()?.batch_execute("COMMIT")?)
    }

    /// Notes the keys of the rows, and takes the step of the reading.
    fn take_step(
        &self,
        session: &mut Session,
        step: Step,
        seen: &SeenKeys<'_>,
    ) -> Result<(), Failure> {
        let columns = session.columns(&self.target)?;
        let sql = [note_keys(&self.target, &columns, &seen.name)];
        let mut batches = self.batches(0..self.count(), false);
        SeenKeys::add(session, |session| {
            batches.try_for_each(|rows| self.execute(session, &sql, &columns, rows).map(drop))
        })?;

        if step != Step::Sweep {
            return Ok(());
        }
        let Some(rules) = self.rules else {
            tracing::warn!(
                "leaves the repair of '{}' unfinished, because the sink no longer keeps that table",
                self.target.table
            );
            return Ok(());
        };
        if !rules.is_owned {
            return Err(Error::user(format_args!(
                "could not finish the repair of '{}' that waits in the checkpoint: the sink may no longer delete rows; set {OWNS_TABLE} \
                 again, or start from scratch to keep them",
                self.target.table
            )).into());
        }
        seen.sweep(session)
    }

    /// Inserts some of the rows within the open transaction, many with each statement.
    pub(super) fn insert(&self, session: &mut Session, rows: Range<usize>) -> Result<(), Failure> {
        let columns = session.columns(&self.target)?;
        let Rules { keeps_order, is_replica, .. } = self.rules.unwrap_or_default();
        if is_replica {
            session.client()?.batch_execute(AS_REPLICA)?;
        }

        let plain = [insert(&self.target, &columns, self.rules)];
        let mixed = LazyCell::new(|| delete_and_upsert(&self.target, &columns));
        let stale = stale_identities(&self.target, &columns);
        for rows in self.batches(rows, keeps_order) {
            let statements = if rows.iter().any(Value::is_deleted) { &mixed[..] } else { &plain };
            self.execute(session, statements, &columns, rows)?;

            if stale.is_some() && self.execute(session, stale.as_slice(), &columns, rows)? > 0 {
                return Err(Error::user(format_args!(
                    "could not give a row of '{}' the new value of its identity column; alter that column with SET GENERATED BY DEFAULT",
                    self.target.table
                )).into());
            }
        }
        Ok(())
    }

    /// Returns the values for each statement. In order, one has either deletions or upserts, and each key once.
    fn batches(&self, rows: Range<usize>, keeps_order: bool) -> impl Iterator<Item = &[Value]> {
        // `chunks_exact` panics at 0.
        let width = self.target.columns.len().max(1);
        let mut rest = &self.rows[rows.start * width..rows.end * width];

        std::iter::from_fn(move || {
            let deletes = rest.first()?.is_deleted();
            let mut keys = HashSet::new();
            let mut bytes = 0;
            let fitting = rest.chunks_exact(width).take(STATEMENT_ROWS).take_while(|row| {
                let has_room = bytes < STATEMENT_BYTES;
                bytes += row.iter().map(Value::size).sum::<usize>();
                has_room
                    && (!keeps_order
                        || row[0].is_deleted() == deletes && keys.insert(self.key_of(row)))
            });

            let end = fitting.count() * width;
            rest.split_off(..end)
        })
    }

    fn key_of<'a>(&self, row: &'a [Value]) -> Vec<&'a Value> {
        let Target { columns, key, .. } = &self.target;
        columns
            .iter()
            .zip(row)
            .filter(|(name, _)| key.contains(name))
            .map(|(_, value)| value)
            .collect()
    }

    /// Runs statements with an array for each column, and one that marks the deletions if there are any. Counts their rows.
    fn execute(
        &self,
        session: &mut Session,
        statements: &[String],
        columns: &[Column],
        rows: &[Value],
    ) -> Result<u64, Failure> {
        let mut texts: Vec<Vec<Option<Cow<'_, str>>>> = vec![Vec::new(); columns.len()];
        let mut deleted = Vec::new();
        for row in rows.chunks_exact(columns.len()) {
            for ((value, column), texts) in row.iter().zip(columns).zip(&mut texts) {
                let text = value.to_text(column.kind);
                if text.is_none() && column.required && !value.is_deleted() {
                    return Err(self.null(column));
                }
                texts.push(text);
            }
            deleted.push(row[0].is_deleted());
        }

        // With its types, the statement needs no name in the server, and no separate round trip.
        let mut parameters: Vec<(&(dyn ToSql + Sync), Type)> =
            texts.iter().map(|texts| (texts as _, Type::TEXT_ARRAY)).collect();
        if deleted.contains(&true) {
            parameters.push((&deleted, Type::BOOL_ARRAY));
        }
        statements.iter().map(|sql| Ok(session.client()?.execute_typed(sql, &parameters)?)).sum()
    }

    #[cold]
    fn null(&self, column: &Column) -> Failure {
        Failure::Final(Error::user(format_args!(
            "could not write a row to table '{}': column '{}' can't be NULL, and the record has no value for it; filter \
             such records, or change the column",
            self.target.table, column.name
        )))
    }

    /// Returns the values of a row with this number of columns.
    pub(super) fn row(&self, width: usize, row: usize) -> &[Value] {
        self.rows.chunks_exact(width.max(1)).nth(row).unwrap_or_default()
    }

    /// Returns the names and values of a row, for an error.
    pub(super) fn show(&self, columns: &[Column], row: usize) -> String {
        columns
            .iter()
            .zip(self.row(columns.len(), row))
            .map(|(column, value)| {
                let text = value.to_text(column.kind).unwrap_or("NULL".into());
                match text.char_indices().nth(MAX_SHOWN) {
                    Some((end, _)) => format!("{} = {}..", column.name, &text[..end]),
                    None => format!("{} = {text}", column.name),
                }
            })
            .collect::<Vec<_>>()
            .join(", ")
    }
}
