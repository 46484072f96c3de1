//! The rows of one subtask between two checkpoints, and their transaction.

use super::connection::Session;
use super::failure::Failure;
use super::recovery::Attempt;
use super::statements::{DELETE_MARKERS, MARK, delete_and_upsert, insert};
use super::table::Column;
use super::transactions::Target;
use super::value::Value;
use postgres::types::{ToSql, Type};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;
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

    /// Commits all rows in one transaction, unless they were committed before. With `cleans`, it also
    /// deletes the markers of earlier attempts.
    pub(super) fn commit(&self, session: &mut Session, cleans: bool) -> Result<(), Failure> {
        session.begin("")?;
        // An earlier try, or another process, has committed these rows.
        if !self.mark(session)? {
            return Ok(session.client()?.batch_execute("ROLLBACK")?);
        }

        self.insert(session, 0..self.count())?;
        if cleans {
            let Attempt { id, sink } = &self.attempt;
            let parameters: [(&(dyn ToSql + Sync), Type); 2] =
                [(sink, Type::TEXT), (id, Type::TEXT)];
            session.client()?.execute_typed(DELETE_MARKERS, &parameters)?;
        }
        Ok(session.client()?.batch_execute("COMMIT")?)
    }

    /// Inserts some of the rows within the open transaction, many with each statement.
    pub(super) fn insert(&self, session: &mut Session, rows: Range<usize>) -> Result<(), Failure> {
        let columns = session.columns(&self.target)?;
        let sql = insert(&self.target, &columns);

        // `chunks_exact` panics at 0.
        let width = columns.len().max(1);
        let values = &self.rows[rows.start * width..rows.end * width];
        let mut rows = values.chunks_exact(width).peekable();
        while rows.peek().is_some() {
            let mut texts: Vec<Vec<Option<Cow<'_, str>>>> = vec![Vec::new(); columns.len()];
            let mut deleted = Vec::new();
            let mut bytes = 0;
            while deleted.len() < STATEMENT_ROWS && bytes < STATEMENT_BYTES {
                let Some(row) = rows.next() else { break };
                for ((value, column), texts) in row.iter().zip(&columns).zip(&mut texts) {
                    let text = value.to_text(column.kind);
                    if text.is_none() && column.required && !value.is_deleted() {
                        return Err(self.null(column));
                    }
                    bytes += value.size();
                    texts.push(text);
                }
                deleted.push(row[0].is_deleted());
            }

            // With its types, the statement needs no name in the server, and no separate round trip.
            let mut parameters: Vec<(&(dyn ToSql + Sync), Type)> =
                texts.iter().map(|texts| (texts as _, Type::TEXT_ARRAY)).collect();
            if deleted.contains(&true) {
                parameters.push((&deleted, Type::BOOL_ARRAY));
                for sql in delete_and_upsert(&self.target, &columns) {
                    session.client()?.execute_typed(&sql, &parameters)?;
                }
            } else {
                session.client()?.execute_typed(&sql, &parameters)?;
            }
        }
        Ok(())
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
