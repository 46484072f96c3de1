//! The thread that reads the present rows of a table, in short transactions and in the order of its key. One long transaction
//! would hold back vacuum, and would have to start again after each failure.

use super::Settings;
use super::catalog::Catalog;
use super::database::Database;
use super::definition::WITH_FAMILY;
use super::key_order::KeyOrder;
use super::table::Table;
use crate::kit::reader_thread::{Outlet, ReaderThread};
use crate::postgres::connection::Session;
use crate::postgres::failure::Failure;
use crate::postgres::kinds::{RAW_BYTES, TEXT_SETTINGS};
use crate::postgres::shape::{Row, Shape};
use crate::postgres::statements::{quote, quote_all, quote_table};
use postgres::{SimpleQueryMessage, SimpleQueryRow};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tidegate_engine::error::Result;
use tidegate_engine::hash::random;
use tidegate_engine::waker::Waker;

const CHUNK_ROWS: usize = 10_000;
const CHUNK_BYTES: usize = 8 << 20;
/// The first fetch of a chunk tells how large its rows are.
const FIRST_FETCH_ROWS: usize = 16;
const MAX_FETCH_ROWS: usize = 1000;

const WRITERS_INTERVAL: Duration = Duration::from_millis(100);
const CHANGE_INTERVAL: Duration = Duration::from_millis(250);
const WARNING_TRIES: u32 = 100;

const WRITERS: &str = "
    SELECT own.transactionid::text FROM pg_locks written JOIN pg_locks own USING (virtualtransaction)
    WHERE written.relation IN (SELECT oid FROM family) AND written.mode = 'RowExclusiveLock'
        AND own.locktype = 'transactionid' AND own.mode = 'ExclusiveLock'";

/// Without `row_security`, a policy would hide rows silently. Without `synchronous_commit`, the mark would wait for a standby.
const CHUNK_SETTINGS: &str = "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SET LOCAL row_security = off; \
    SET LOCAL synchronous_commit = local";

/// Tells whether a table was altered while the transaction waited for its lock. After a rewrite, it would look empty. Functions
/// see the present catalog, and queries that of the transaction's start.
const IS_ALTERED: &str = "
    SELECT NOT EXISTS (SELECT FROM pg_class WHERE oid = to_regclass($1))
        OR EXISTS (SELECT FROM pg_class JOIN family USING (oid) WHERE nullif(relfilenode, 0) IS DISTINCT FROM pg_relation_filenode(oid))
        OR EXISTS (SELECT FROM pg_attribute WHERE attrelid = to_regclass($1) AND attnum > 0 AND NOT attisdropped
            AND attname IS DISTINCT FROM (pg_identify_object_as_address('pg_class'::regclass, attrelid, attnum)).object_names[3])";

/// The log has only the lower half of a transaction's id.
const VISIBILITY: &str = "
    SELECT pg_snapshot_xmax(s)::xid::text::oid, ARRAY(SELECT pg_snapshot_xip(s)::xid::text::oid) FROM pg_current_snapshot() s";

/// The transactions whose changes a query has seen.
pub(super) struct Visibility {
    first_unseen: u32,
    running: Vec<u32>,
}

impl Visibility {
    pub fn of(session: &mut Session) -> Result<Self, Failure> {
        let seen = session.client()?.query_one(VISIBILITY, &[])?;
        Ok(Visibility { first_unseen: seen.try_get(0)?, running: seen.try_get(1)? })
    }

    pub fn sees(&self, transaction: u32) -> bool {
        // The ids wrap around.
        transaction.wrapping_sub(self.first_unseen).cast_signed() < 0
            && !self.running.contains(&transaction)
    }
}

pub(super) struct Chunk {
    /// The content of its mark in the log. Tries that have failed may have left other marks.
    pub mark: String,
    pub visibility: Visibility,
    pub shape: Shape,
    pub rows: VecDeque<SimpleQueryRow>,
    pub is_last: bool,
}

#[derive(Clone)]
pub(super) struct Request {
    pub catalog: Arc<Catalog>,
    pub table: usize,
    pub after: Vec<String>,
    /// The prefix of its marks in the log.
    pub prefix: String,
}

impl Request {
    /// Starts the thread. It ends after the last chunk, or once nobody receives them.
    pub fn start(mut self, database: &Database, waker: Waker) -> Result<ReaderThread<Chunk>> {
        let mut database = database.clone();
        ReaderThread::start("tidegate-snapshot", 1, waker, move |outlet| {
            self.read_all(&mut database, &outlet)
        })
    }

    fn read_all(&mut self, database: &mut Database, outlet: &Outlet<Chunk>) -> Result {
        self.wait_for_writers(database)?;
        loop {
            let request = self.clone();
            let Some(chunk) =
                database.run(move |session, settings| request.read(session, settings))?
            else {
                outlet.pause(CHANGE_INTERVAL)?;
                continue;
            };
            if chunk.is_last {
                return outlet.send(chunk);
            }

            let last =
                chunk.rows.iter().map(Row::Queried).rfind(|row| chunk.shape.has_readable_key(*row));
            let last = last.ok_or_else(|| {
                database.settings.refuse("the keys of a whole chunk are not UTF-8; correct them")
            })?;
            self.after = chunk.shape.owned_key(last);
            outlet.send(chunk)?;
        }
    }

    /// Waits for the transactions that are writing to the table now. The reader may never see their changes: they may precede
    /// the table's publication, or lie behind it in the log while their commit waits for a standby.
    fn wait_for_writers(&self, database: &mut Database) -> Result {
        let table = self.table;
        let find = move |session: &mut Session, settings: &Settings| {
            let name = quote_table(&settings.tables[table].0);
            let rows = session.client()?.query(&format!("{WITH_FAMILY}{WRITERS}"), &[&name])?;
            Ok(rows.iter().map(|row| row.try_get(0)).collect::<Result<Vec<String>, _>>()?)
        };

        let mut writers = database.run(find)?;
        let mut tries = 0;
        while !writers.is_empty() {
            tries += 1;
            if tries % WARNING_TRIES == 0 {
                tracing::warn!(
                    "the snapshot of '{}' waits for the transactions {writers:?}",
                    self.catalog.tables[table].name
                );
            }

            database.pause(WRITERS_INTERVAL)?;
            let present = database.run(find)?;
            writers.retain(|writer| present.contains(writer));
        }
        Ok(())
    }

    /// Begins a transaction that locks the table. Returns its definition, unless the follower must hear of a change first.
    fn lock(&self, session: &mut Session, settings: &Settings) -> Result<Option<Table>, Failure> {
        let known = &self.catalog.tables[self.table];
        let row_type = &settings.tables[self.table].1;
        known.check_access(row_type).map_err(|reason| settings.refuse(reason))?;

        // Unlike `LOCK`, a query needs only the right to read some columns.
        let from = known.in_statement();
        session.begin(&format!(
            "{CHUNK_SETTINGS}; {TEXT_SETTINGS}; {RAW_BYTES}; SELECT FROM {from} LIMIT 0"
        ))?;
        let is_altered: bool = session
            .client()?
            .query_one(&format!("{WITH_FAMILY}{IS_ALTERED}"), &[&quote_table(&known.name)])?
            .try_get(0)?;

        let table =
            if is_altered { None } else { Some(Table::load(session, settings, self.table)?) };
        let needed = |table: &Table| -> Vec<_> {
            table
                .needed_columns(row_type)
                .iter()
                .map(|column| (column.number, column.name.clone(), column.type_oid))
                .collect()
        };
        Ok(table.filter(|table| table.identity == known.identity && needed(table) == needed(known)))
    }

    fn read(&self, session: &mut Session, settings: &Settings) -> Result<Option<Chunk>, Failure> {
        let Some(table) = self.lock(session, settings)? else {
            session.client()?.batch_execute("ROLLBACK")?;
            return Ok(None);
        };
        let visibility = Visibility::of(session)?;

        let from = table.in_statement();
        let shape = table
            .shape(&settings.tables[self.table].1, &self.catalog.kinds)
            .map_err(|reason| settings.refuse(reason))?;
        let columns =
            Vec::from_iter(shape.needed_names().map(|name| name.map_or("NULL".to_owned(), quote)))
                .join(", ");
        let key = quote_all(&table.key);

        let mut fetched = Fetched::default();
        let mut is_last = true;
        for range in KeyOrder::load(session, table.identity.oid)?.ranges_after(&self.after) {
            let query = format!(
                "SELECT {columns} FROM {from} WHERE {range} ORDER BY {key} LIMIT {CHUNK_ROWS}"
            );
            is_last = is_last && fetched.add(session, &query)?;
        }

        let mark = random().to_string();
        session.client()?.batch_execute(&format!(
            "SELECT pg_logical_emit_message(true, '{}', '{mark}'); COMMIT",
            self.prefix
        ))?;
        Ok(Some(Chunk { mark, visibility, shape, rows: fetched.rows, is_last }))
    }
}

/// The rows of a chunk so far.
#[derive(Default)]
struct Fetched {
    rows: VecDeque<SimpleQueryRow>,
    bytes: usize,
}

impl Fetched {
    /// Adds rows of a query until the chunk is full. Returns `true` if the query has no more.
    fn add(&mut self, session: &mut Session, query: &str) -> Result<bool, Failure> {
        let client = session.client()?;
        client.batch_execute(&format!("CLOSE ALL; DECLARE chunk NO SCROLL CURSOR FOR {query}"))?;

        while let wanted @ 1.. = self.next_fetch_rows() {
            let expected = self.rows.len() + wanted;
            for message in client.simple_query(&format!("FETCH {wanted} FROM chunk"))? {
                if let SimpleQueryMessage::Row(row) = message {
                    self.bytes += (0..row.len())
                        .filter_map(|column| row.try_get(column).ok()?.map(str::len))
                        .sum::<usize>();
                    self.rows.push_back(row);
                }
            }
            if self.rows.len() < expected {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the number of further rows that probably fit.
    fn next_fetch_rows(&self) -> usize {
        if self.rows.is_empty() {
            return FIRST_FETCH_ROWS;
        }
        let fitting = CHUNK_BYTES.saturating_sub(self.bytes) * self.rows.len() / self.bytes.max(1);
        fitting.min(MAX_FETCH_ROWS).min(CHUNK_ROWS.saturating_sub(self.rows.len()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_of_transactions_wrap_around() {
        let visibility = Visibility { first_unseen: 5, running: vec![u32::MAX] };

        assert_eq!(
            [u32::MAX - 1, u32::MAX, 4, 5].map(|id| visibility.sees(id)),
            [true, false, true, false]
        );
    }
}
